"""`twinledger consortium recover`: a new epoch, after a quorum was lost for good."""

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from twinledger.cli.nodes.backup import doubt_warnings, require_content_choice, restored_text
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.failures import storage_errors
from twinledger.cli.shell.options import DIRECTORY, FILE, listen_options
from twinledger.cli.shell.output import (
    print_answer,
    print_fields,
    print_json,
    print_table,
    print_warnings,
    wants_json,
    warnings_json,
)
from twinledger.cli.shell.passphrases import ask_passphrase
from twinledger.client import Identity
from twinledger.client.internal.governing import node_faults
from twinledger.core.consortium.recovery.file import RecoveryFile
from twinledger.core.consortium.recovery.judging import double_signers
from twinledger.core.consortium.recovery.statement import SignedStatement, StatedHead
from twinledger.core.inputs.findings import Finding, findings
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import record_to_json
from twinledger.core.ledger.keys import MessageSigner
from twinledger.core.proofs.verify import at_fork
from twinledger.core.proofs.wording.phrases import plural
from twinledger.server.maintenance.joining import read_join_file
from twinledger.server.maintenance.recovery_files import (
    profile_of,
    read_recovery,
    signatures_missing,
    with_signature,
)
from twinledger.system.files.signed_files import load_statement
from twinledger.system.files.user_files import replace_file, write_new_file
from twinledger.system.warning import warn

if TYPE_CHECKING:
    from twinledger.server.maintenance.recovery import FreshNode

_EXAMPLE = """
twinledger consortium recover statement --config utility-1/node.toml --out utility-1.statement
twinledger consortium recover draft recovery.json --config utility-1/node.toml \\
    --statement utility-1.statement --join utility/join.json --join maker/join.json
twinledger consortium recover sign recovery.json --key utility.admin.key
twinledger consortium recover apply recovery.json --dir utility --genesis genesis.json \\
    --data utility-1/data
"""
_REPEAT_ERASURES = "Once it runs, repeat every erasure and unsharing that was in a lost block."
_CONTENT_COPIED = (
    "Copied {items} of private values, files and series. No erasure reaches the old node, so"
    " destroy its folders content and content-keys once the fresh node serves them"
    " (docs/operations/content.md)."
)
_CONFIG = click.option("--config", type=FILE, help="The survivor's node.toml. It must be down.")
_DATA = click.option("--data", type=DIRECTORY, help="Instead of --config: a backup.")


@click.group(cls=ExampledGroup, example=_EXAMPLE)
def recover() -> None:
    """Restarts the ledger after too many nodes were lost for good.

    It works offline. As many members as must sign the ledger sign one recovery file. The ledger
    then goes on with fresh nodes and keys, from the newest state that enough members had signed and
    a surviving node (a survivor) or a backup still has. See docs/operations/quorum-loss.md.
    """


@recover.command(
    example="""
twinledger consortium recover statement --config utility-1/node.toml --out utility-1.statement
"""
)
@_CONFIG
@_DATA
@click.option("--out", type=FILE, required=True, help="Where to write the statement.")
@click.option(
    "--key",
    type=FILE,
    help="Sign with this key file of an admin of its member, not with the node's own key.",
)
def statement(config: Path | None, data: Path | None, out: Path, key: Path | None) -> None:
    """Writes a signed statement of how much of the ledger a surviving node or a backup has."""
    from twinledger.server.configuration import load
    from twinledger.server.maintenance.recovery import make_statement
    from twinledger.system.credentials.node_keys import newest_log_key

    folder = _survivor_folder(config, data)
    signer: Identity | MessageSigner
    if key is not None:
        signer = Identity.load(key, ask_passphrase)
    elif config is not None:
        signer = newest_log_key(load(config).keys.folder, ask_passphrase)
    else:
        raise click.UsageError("a backup holds no keys: name your admin's key file with --key")
    with storage_errors():
        signed = make_statement(folder, signer)
    write_new_file(out, signed.raw)
    if wants_json():
        print_json(statement_json(signed))
    else:
        print_statement(signed)
        click.echo(f"Wrote {out}. Hand it to whoever drafts the recovery.")


@recover.command(
    name="draft",
    example="""
twinledger consortium recover draft recovery.json --config utility-1/node.toml \\
    --statement utility-1.statement --join utility/join.json
""",
)
@click.argument("file", type=FILE)
@_CONFIG
@_DATA
@click.option(
    "--statement",
    "statements",
    type=FILE,
    multiple=True,
    required=True,
    help="A surviving node's statement. Repeat it for several.",
)
@click.option(
    "--join",
    "joins",
    type=FILE,
    multiple=True,
    required=True,
    help="A member's join file. Repeat it for several.",
)
def draft_file(
    file: Path,
    config: Path | None,
    data: Path | None,
    statements: tuple[Path, ...],
    joins: tuple[Path, ...],
) -> None:
    """Drafts the recovery file, from the surviving node or backup with the newest signed ledger.

    Give every survivor's statement, and the join file of every member that brings a fresh node
    (made by `consortium join init --key` with the existing admin's key).
    """
    from twinledger.server.maintenance.recovery import make_draft

    folder = _survivor_folder(config, data)
    signed = [load_statement(each) for each in statements]
    with storage_errors():
        recovery = make_draft(folder, signed, [read_join_file(each) for each in joins])
    write_new_file(file, recovery.raw)
    _print(recovery)


@recover.command(example="twinledger consortium recover sign recovery.json --key utility.admin.key")
@click.argument("file", type=FILE)
@click.option("--key", type=FILE, required=True, help="The key file of an admin.")
@click.option("--data", type=DIRECTORY, help="A survivor's data folder, or a backup.")
def sign(file: Path, key: Path, data: Path | None) -> None:
    """Signs a recovery for a member. Read it first with `show`.

    Give a survivor's data folder if you have one: a recovery that reuses a node id or a key is
    useless, and only the ledger can reveal that.

    A member must never sign two different recoveries from the same outage: the two signatures are
    evidence against it.
    """
    recovery = read_recovery(file)
    if signatures_missing(recovery) <= 0:
        raise LedgerError(Code.RECOVERY_SEALED)
    if data is not None:
        from twinledger.server.maintenance.recovery import check_unused

        with storage_errors():
            check_unused(recovery, data)
        warn(findings("RECOVERY_DOUBTFUL", doubt_warnings(data)))
    signed = with_signature(recovery, Identity.load(key, ask_passphrase))
    replace_file(file, signed.raw)
    _print(signed)


@recover.command(example="twinledger consortium recover show recovery.json")
@click.argument("file", type=FILE)
def show(file: Path) -> None:
    """Shows a recovery file in full, after checking its parts."""
    _print(read_recovery(file))


@recover.command(
    example="""
twinledger consortium recover apply recovery.json --dir utility --genesis genesis.json --data D/data
"""
)
@click.argument("file", type=FILE)
@click.option("--dir", "folder", type=DIRECTORY, required=True, help="The folder from `join init`.")
@click.option("--genesis", type=FILE, required=True, help="The genesis file.")
@click.option("--data", type=DIRECTORY, help="A survivor's data folder, or a backup; only read.")
@click.option(
    "--content",
    type=click.Path(path_type=Path),
    metavar="NODE_TOML|BACKUP",
    help="Your member's old node or backup, whose private values, files and series the node gets."
    " It also gets those of the node of --data, if that is your member's.",
)
@click.option("--no-content", is_flag=True, help="Bring none; get only what other members hold.")
@listen_options
def apply(
    *,
    file: Path,
    folder: Path,
    genesis: Path,
    data: Path | None,
    content: Path | None,
    no_content: bool,
    listen_client: str | None,
    listen_peer: str | None,
) -> None:
    """Prepares a member's fresh node to run the restarted ledger.

    With a surviving node's data folder, the ledger is copied from it up to the point of the
    restart. At least one node needs a folder that reaches that point; the others catch up from that
    node.

    Private values, files and series are copied from your member's old node or backup. If your
    member may hold some and the command finds none, it makes nothing.
    """
    from twinledger.server.configuration import load
    from twinledger.server.maintenance.content_backup import restore_content, unlock_content
    from twinledger.server.maintenance.recovery import content_source, make_folder

    require_content_choice(data, content, no_content, f"--content {data}")
    recovery = read_recovery(file)
    with storage_errors():
        source = content_source(content) if content else None
        backup = unlock_content(source, ask_passphrase) if source and source.is_dir() else None
        fresh = make_folder(
            recovery,
            folder,
            genesis,
            data,
            (listen_client, listen_peer),
            old_config=None if backup else source,
            backup=source if backup else None,
            no_content=no_content,
        )
        restored_items = restore_content(backup, load(fresh.config)) if backup else None
    _print_applied(fresh, folder, restored_items)


def _print_applied(fresh: "FreshNode", folder: Path, restored_items: int | None) -> None:
    if wants_json():
        made = {"config": fresh.config, "node_id": fresh.node_id, "log_height": fresh.height}
        counts = [count for count in (fresh.copied_items, restored_items) if count is not None]
        content = {"content_items": sum(counts)} if counts else {}
        print_json(made | content | warnings_json([_REPEAT_ERASURES]))
        return
    print_warnings([_REPEAT_ERASURES])
    click.echo(f"Made {folder}: its log ends at height {fresh.height}.")
    if fresh.copied_items:
        click.echo(_CONTENT_COPIED.format(items=plural(fresh.copied_items, "item")))
    if restored_items is not None:
        click.echo(restored_text(restored_items))
    click.echo(f"Next: {next_command(Step.RUN_NODE, node_toml=fresh.config)}")


@recover.command(example="twinledger consortium recover profile recovery.json --out profile.toml")
@click.argument("file", type=FILE)
@click.option("--out", type=FILE, required=True, help="Where to write the profile.")
@click.option("--key", type=FILE, help="Your key file; whoever uses the profile signs with it.")
def profile(file: Path, out: Path, key: Path | None) -> None:
    """Writes a profile with which commands and programs connect to the fresh nodes."""
    recovery = read_recovery(file)
    write_new_file(out, profile_of(recovery, key).to_toml().encode())
    print_answer(
        {"profile": out, "chain_id": recovery.chain_id, "epoch": recovery.epoch},
        f"Wrote {out}, for epoch {recovery.epoch} of chain {recovery.chain_id.hex()}.",
    )


@recover.command(example="twinledger consortium recover compare recovery.json other.json")
@click.argument("file", type=FILE)
@click.argument("other", type=FILE)
def compare(file: Path, other: Path) -> None:
    """Names the members that signed two rival recoveries; exits 1 if there are any."""
    one, two = read_recovery(file), read_recovery(other)
    both = double_signers((one, at_fork(one).consortium), (two, at_fork(two).consortium))
    if both:
        raise LedgerError(Code.RECOVERY_TWICE, ", ".join(both))
    print_answer({"signed_both": []}, "No member signed both.")


def _survivor_folder(config: Path | None, data: Path | None) -> Path:
    from twinledger.server.configuration import load

    if config is not None and data is None:
        return load(config).node.data_dir
    if data is not None and config is None:
        warn(findings("RECOVERY_DOUBTFUL", doubt_warnings(data)))
        return data
    raise click.UsageError("name a surviving node with --config, or a backup with --data")


def _print(recovery: RecoveryFile) -> None:
    left, before = signatures_missing(recovery), at_fork(recovery).consortium
    after = replace(before, members=tuple(join.member for join in recovery.members))
    advice = "Make that join file anew, and draft again before anybody signs."
    for fault in node_faults(before, after):
        warn([Finding("NODE_ADDRESS", f"A node would be unreachable: {fault}. {advice}")])
    if wants_json():
        print_json(recovery_json(recovery, left))
    else:
        print_recovery(recovery, left)


def statement_json(signed: SignedStatement) -> Any:
    """Returns a statement as a JSON object, with the names of its signers."""
    return record_to_json(signed.statement, signed_by=[line.name for line in signed.file.lines])


def print_statement(signed: SignedStatement) -> None:
    """Prints a statement for a person."""
    stated = signed.statement
    print_fields(
        [
            ("node", f"{stated.node_id} of {stated.member}"),
            ("chain id", stated.chain_id.hex()),
            ("epoch that ended", stated.epoch),
            ("log ends at height", stated.log_height),
            ("committed up to height", stated.committed_height),
            ("newest head signed", _head_text(stated.signed)),
            ("newest head certified", _head_text(stated.certified)),
        ]
    )


def recovery_json(recovery: RecoveryFile, left: int) -> dict[str, Any]:
    """Returns a recovery file as a JSON object; `left` members must still sign."""
    lost = recovery.may_be_lost
    return {
        "recovery_id": recovery.id,
        "chain_id": recovery.chain_id,
        "epoch": recovery.epoch,
        "fork": {"height": recovery.fork.height, "root": recovery.fork.root},
        "may_be_lost": {"first": lost[0], "last": lost[-1]} if lost else None,
        "statements": [statement_json(each) for each in recovery.statements],
        "nodes": [
            {
                "member": join.member.name,
                "node_id": node.node_id,
                "peer_address": node.peer_address,
                "client_address": node.client_address,
            }
            for join in recovery.members
            for node in join.member.nodes
        ],
        "signed_by": recovery.signed_by,
        "signatures_missing": left,
    }


def print_recovery(recovery: RecoveryFile, left: int) -> None:
    """Prints a recovery file for a person."""
    lost, fork = recovery.may_be_lost, recovery.fork.height
    # A backup, or a survivor that was behind, knows nothing of the blocks that followed.
    known = f"heights {lost[0]} to {lost[-1]}, and any" if lost else "any"
    missing = plural(left, "member") if left > 0 else "nobody: it is complete"
    print_fields(
        [
            ("recovery id", recovery.id.hex()),
            ("chain id", recovery.chain_id.hex()),
            ("opens epoch", f"{recovery.epoch}; sign only if the ledger has never been in it"),
            ("goes on from height", fork),
            ("may be lost", f"{known} later block; the statements may not know of all"),
            ("signed by", ", ".join(recovery.signed_by) or "nobody"),
            ("must still sign", missing),
        ]
    )
    click.echo()
    print_table(
        ("SURVIVOR", "MEMBER", "LOG", "COMMITTED", "SIGNED", "CERTIFIED"),
        [
            (
                stated.node_id,
                stated.member,
                stated.log_height,
                stated.committed_height,
                _height(stated.signed),
                _height(stated.certified),
            )
            for stated in (each.statement for each in recovery.statements)
        ],
    )
    click.echo()
    print_table(
        ("MEMBER", "FRESH NODE", "PEER ADDRESS", "CLIENT ADDRESS"),
        [
            (join.member.name, node.node_id, node.peer_address, node.client_address)
            for join in recovery.members
            for node in join.member.nodes
        ],
    )


def _height(head: StatedHead | None) -> int | None:
    return None if head is None else head.size - 1


def _head_text(head: StatedHead | None) -> str | None:
    return None if head is None else f"of height {head.size - 1}, root {head.root.hex()}"

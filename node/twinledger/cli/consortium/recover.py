"""`twinledger consortium recover`: a new epoch, after a quorum was lost for good."""

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from twinledger.cli.nodes.backup import content_json, require_content_choice, restored_text
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.failures import storage_errors
from twinledger.cli.shell.options import DIRECTORY, FILE, listen_options
from twinledger.cli.shell.output import (
    fields_text,
    table_text,
)
from twinledger.cli.shell.passphrases import ask_passphrase
from twinledger.client import Identity
from twinledger.core.consortium.recovery.file import RecoveryFile
from twinledger.core.consortium.recovery.judging import double_signers
from twinledger.core.consortium.recovery.statement import SignedStatement, StatedHead
from twinledger.core.inputs.findings import findings
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import record_to_json
from twinledger.core.ledger.keys import MessageSigner
from twinledger.core.proofs.verify import at_fork
from twinledger.core.proofs.wording.phrases import plural
from twinledger.server.maintenance.joining import read_join_file
from twinledger.server.maintenance.recovery_files import (
    address_warnings,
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
def statement(config: Path | None, data: Path | None, out: Path, key: Path | None) -> Answer:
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
    lines = [_statement_text(signed), f"Wrote {out}. Hand it to whoever drafts the recovery."]
    return Answer(statement_json(signed), lines, is_bare=True)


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
) -> Answer:
    """Drafts the recovery file, from the surviving node or backup with the newest signed ledger.

    Give every survivor's statement, and the join file of every member that brings a fresh node
    (made by `consortium join init --key` with the existing admin's key).
    """
    from twinledger.server.maintenance.recovery import make_draft

    folder = _survivor_folder(config, data)
    signed = [load_statement(path) for path in statements]
    with storage_errors():
        recovery = make_draft(folder, signed, [read_join_file(path) for path in joins])
    write_new_file(file, recovery.raw)
    return _recovery_answer(recovery)


@recover.command(example="twinledger consortium recover sign recovery.json --key utility.admin.key")
@click.argument("file", type=FILE)
@click.option("--key", type=FILE, required=True, help="The key file of an admin.")
@click.option("--data", type=DIRECTORY, help="A survivor's data folder, or a backup.")
def sign(file: Path, key: Path, data: Path | None) -> Answer:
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
        _warn_if_doubtful(data)
    signed = with_signature(recovery, Identity.load(key, ask_passphrase))
    replace_file(file, signed.raw)
    return _recovery_answer(signed)


@recover.command(example="twinledger consortium recover show recovery.json")
@click.argument("file", type=FILE)
def show(file: Path) -> Answer:
    """Shows a recovery file in full, after checking its parts."""
    return _recovery_answer(read_recovery(file))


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
) -> Answer:
    """Prepares a member's fresh node to run the restarted ledger.

    With a surviving node's data folder, the ledger is copied from it up to the point of the
    restart. At least one node needs a folder that reaches that point; the others catch up from that
    node.

    Private values, files and series are copied from your member's old node or backup. If your
    member may hold some and the command finds none, it makes nothing.
    """
    from twinledger.server.maintenance.recovery import apply_recovery

    require_content_choice(data, content, no_content, f"--content {data}")
    recovery = read_recovery(file)
    with storage_errors():
        fresh = apply_recovery(
            recovery,
            folder,
            genesis,
            data,
            (listen_client, listen_peer),
            content=content,
            no_content=no_content,
            ask=ask_passphrase,
        )
    counts = [count for count in (fresh.copied_items, fresh.restored_items) if count is not None]
    record = {"config": fresh.config, "node_id": fresh.node_id, "log_height": fresh.height}
    record |= content_json(sum(counts) if counts else None)
    return Answer(record, _applied_lines(fresh, folder), [_REPEAT_ERASURES])


def _applied_lines(fresh: "FreshNode", folder: Path) -> Iterator[str]:
    yield f"Made {folder}: its log ends at height {fresh.height}."
    if fresh.copied_items:
        yield _CONTENT_COPIED.format(items=plural(fresh.copied_items, "item"))
    if fresh.restored_items is not None:
        yield restored_text(fresh.restored_items)
    yield f"Next: {next_command(Step.RUN_NODE, node_toml=fresh.config)}"


@recover.command(example="twinledger consortium recover profile recovery.json --out profile.toml")
@click.argument("file", type=FILE)
@click.option("--out", type=FILE, required=True, help="Where to write the profile.")
@click.option("--key", type=FILE, help="Your key file; whoever uses the profile signs with it.")
def profile(file: Path, out: Path, key: Path | None) -> Answer:
    """Writes a profile with which commands and programs connect to the fresh nodes."""
    recovery = read_recovery(file)
    write_new_file(out, profile_of(recovery, key).to_toml().encode())
    return Answer(
        {"profile": out, "chain_id": recovery.chain_id, "epoch": recovery.epoch},
        f"Wrote {out}, for epoch {recovery.epoch} of chain {recovery.chain_id.hex()}.",
    )


@recover.command(example="twinledger consortium recover compare recovery.json other.json")
@click.argument("file", type=FILE)
@click.argument("other", type=FILE)
def compare(file: Path, other: Path) -> Answer:
    """Names the members that signed two rival recoveries; exits 1 if there are any."""
    one = read_recovery(file)
    two = read_recovery(other)
    both = double_signers((one, at_fork(one).consortium), (two, at_fork(two).consortium))
    if both:
        raise LedgerError(Code.RECOVERY_TWICE, ", ".join(both))
    return Answer({"signed_both": []}, "No member signed both.")


def _survivor_folder(config: Path | None, data: Path | None) -> Path:
    from twinledger.server.configuration import load

    if config is not None and data is None:
        return load(config).node.data_dir
    if data is not None and config is None:
        _warn_if_doubtful(data)
        return data
    raise click.UsageError("name a surviving node with --config, or a backup with --data")


def _warn_if_doubtful(data: Path) -> None:
    from twinledger.server.maintenance.node_backup import doubt_warnings

    warn(findings("RECOVERY_DOUBTFUL", doubt_warnings(data)))


def _recovery_answer(recovery: RecoveryFile) -> Answer:
    left = signatures_missing(recovery)
    warn(address_warnings(recovery))
    return Answer(recovery_json(recovery, left), _recovery_lines(recovery, left), is_bare=True)


def statement_json(signed: SignedStatement) -> Any:
    """Returns a statement as a JSON object, with the names of its signers."""
    return record_to_json(signed.statement, signed_by=[line.name for line in signed.file.lines])


def _statement_text(signed: SignedStatement) -> str:
    stated = signed.statement
    return fields_text(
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
        "statements": [statement_json(signed) for signed in recovery.statements],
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


def _recovery_lines(recovery: RecoveryFile, left: int) -> Iterator[str]:
    lost, fork = recovery.may_be_lost, recovery.fork.height
    # A backup, or a survivor that was behind, knows nothing of the blocks that followed.
    known = f"heights {lost[0]} to {lost[-1]}, and any" if lost else "any"
    missing = plural(left, "member") if left > 0 else "nobody: it is complete"
    yield fields_text(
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
    yield ""
    yield table_text(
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
            for stated in (signed.statement for signed in recovery.statements)
        ],
    )
    yield ""
    yield table_text(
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

"""`twinledger consortium recover`: a new epoch, after a quorum was lost for good."""

from pathlib import Path
from typing import Any

import click

from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.failures import storage_errors
from twinledger.cli.shell.options import DIRECTORY, FILE, json_option
from twinledger.cli.shell.output import print_fields, print_json, print_table
from twinledger.cli.shell.passphrases import ask_passphrase
from twinledger.client import Identity
from twinledger.consortium.recovery.file import RecoveryFile
from twinledger.consortium.recovery.judging import double_signers
from twinledger.consortium.recovery.statement import SignedStatement, StatedHead
from twinledger.files.user_files import read_file, replace_file, write_new_file
from twinledger.ledger.errors import Code, LedgerError
from twinledger.maintenance.joining import read_join_file
from twinledger.maintenance.recovery_files import (
    check_complete,
    profile_of,
    read_recovery,
    signatures_missing,
    with_part,
    with_signature,
)
from twinledger.proofs.verify import at_fork

_EXAMPLE = """
twinledger consortium recover statement --config utility-1/node.toml --out utility-1.statement
twinledger consortium recover draft recovery.json --config utility-1/node.toml \\
    --statement utility-1.statement --join utility/join.json --join maker/join.json
twinledger consortium recover sign recovery.json --identity utility.admin.key
twinledger consortium recover check recovery.json
twinledger consortium recover apply recovery.json --dir utility --genesis genesis.json
"""
_CONFIG = click.option(
    "--config", type=FILE, required=True, help="The survivor's node.toml. The node must be down."
)


_JUDGE = click.option(
    "--data",
    type=DIRECTORY,
    help="A survivor's data folder: it knows which ids and keys were used before.",
)


@click.group(cls=ExampledGroup, example=_EXAMPLE)
def recover() -> None:
    """Goes on after so many nodes are lost for good that no quorum is left.

    Offline. A certificate quorum of the members signs one file; it opens a new epoch with fresh
    nodes and keys, from the newest certified head that a survivor has. The drill stands in
    docs/operations/quorum-loss.md.
    """


@recover.command(
    example="""
twinledger consortium recover statement --config utility-1/node.toml --out utility-1.statement
"""
)
@_CONFIG
@click.option("--out", type=FILE, required=True, help="Where to write the statement.")
@click.option("--identity", type=FILE, help="Sign as an admin of its member, not with its log key.")
@json_option
def statement(config: Path, out: Path, identity: Path | None, as_json: bool) -> None:
    """Writes what a survivor says of itself: its log's end, and the newest heads it has."""
    from twinledger.maintenance.recovery import make_statement

    admin = Identity.load(identity, ask_passphrase) if identity else None
    with storage_errors():
        made = make_statement(config, admin, ask_passphrase)
    write_new_file(out, made.raw)
    if as_json:
        print_json(statement_json(made))
    else:
        print_statement(made)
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
@click.option("--statement", "statements", type=FILE, multiple=True, required=True)
@click.option("--join", "joins", type=FILE, multiple=True, required=True)
@json_option
def draft_file(
    file: Path, config: Path, statements: tuple[Path, ...], joins: tuple[Path, ...], as_json: bool
) -> None:
    """Drafts the recovery file, from the survivor that has the newest certified head.

    Every survivor's statement goes in, and the join file of every member that brings a fresh node
    (`consortium join init`, with the admin's key that there is).
    """
    from twinledger.maintenance.recovery import make_draft

    signed = [SignedStatement.parse(read_file(each, Code.STATEMENT_INVALID)) for each in statements]
    with storage_errors():
        made = make_draft(config, signed, [read_join_file(each) for each in joins])
    write_new_file(file, made.raw)
    _tell(made, as_json)


@recover.command(example="twinledger consortium recover add recovery.json maker-1.statement")
@click.argument("file", type=FILE)
@click.argument("part", type=FILE)
@json_option
def add(file: Path, part: Path, as_json: bool) -> None:
    """Adds a survivor's statement or a member's join file; refused once somebody has signed."""
    after = with_part(read_recovery(file), part)
    replace_file(file, after.raw)
    _tell(after, as_json)


@recover.command(
    example="twinledger consortium recover sign recovery.json --identity utility.admin.key"
)
@click.argument("file", type=FILE)
@click.option("--identity", "key", type=FILE, required=True, help="The key file of an admin.")
@_JUDGE
@json_option
def sign(file: Path, key: Path, data: Path | None, as_json: bool) -> None:
    """Signs a recovery for a member. Read it before: `show` tells all that it says.

    Name a survivor's data folder if you have one: with a node whose id or key is dead the file is
    good for nothing, and only a ledger can tell.

    A member signs one recovery of an epoch and never another: two signatures convict it.
    """
    found = read_recovery(file)
    if signatures_missing(found) <= 0:
        raise LedgerError(Code.RECOVERY_SEALED)
    _check_unused(found, data)
    signed = with_signature(found, Identity.load(key, ask_passphrase))
    replace_file(file, signed.raw)
    _tell(signed, as_json)


@recover.command(example="twinledger consortium recover show recovery.json")
@click.argument("file", type=FILE)
@json_option
def show(file: Path, as_json: bool) -> None:
    """Shows all that a recovery file says, after checking that its parts are right."""
    _tell(read_recovery(file), as_json)


@recover.command(example="twinledger consortium recover check recovery.json")
@click.argument("file", type=FILE)
@_JUDGE
@json_option
def check(file: Path, data: Path | None, as_json: bool) -> None:
    """Checks that a recovery is complete, and exits 1 when it is not."""
    found = read_recovery(file)
    _check_unused(found, data)
    check_complete(found)
    if as_json:
        print_json(recovery_json(found, 0))
    else:
        click.echo(f"Complete. Recovery {found.id.hex()} opens epoch {found.epoch}.")


@recover.command(
    example="""
twinledger consortium recover apply recovery.json --dir utility --genesis genesis.json --data D/data
"""
)
@click.argument("file", type=FILE)
@click.option("--dir", "folder", type=DIRECTORY, required=True, help="What `join init` made.")
@click.option("--genesis", type=FILE, required=True, help="The genesis file.")
@click.option("--data", type=DIRECTORY, help="A survivor's data folder, which stays as it is.")
@click.option("--listen-client", metavar="HOST:PORT", help="Where to listen, if elsewhere.")
@click.option("--listen-peer", metavar="HOST:PORT", help="The same for other nodes.")
@json_option
def apply(
    file: Path,
    folder: Path,
    genesis: Path,
    data: Path | None,
    listen_client: str | None,
    listen_peer: str | None,
    as_json: bool,
) -> None:
    """Makes the fresh node of a member ready to run in the new epoch.

    With a survivor's data folder, its log up to the fork is taken over. At least one node needs one
    that has the fork; the others come on by what that one sends them.
    """
    from twinledger.maintenance.recovery import make_folder

    found = read_recovery(file)
    with storage_errors():
        made = make_folder(found, folder, genesis, data, (listen_client, listen_peer))
    if as_json:
        print_json({"config": str(made.config), "node_id": made.node_id, "log_height": made.height})
    else:
        click.echo(f"Made {folder}: its log ends at height {made.height}.")
        click.echo(f"Next: twinledger node run --config {made.config}")


@recover.command(example="twinledger consortium recover profile recovery.json --out profile.toml")
@click.argument("file", type=FILE)
@click.option("--out", type=FILE, required=True, help="Where to write the profile.")
@click.option("--key", type=FILE, help="The key file that the profile names to sign with.")
@json_option
def profile(file: Path, out: Path, key: Path | None, as_json: bool) -> None:
    """Writes the profile of the fresh nodes: whom a client trusts from now on."""
    found = read_recovery(file)
    write_new_file(out, profile_of(found, key).to_toml().encode())
    if as_json:
        print_json({"profile": str(out), "chain_id": found.chain_id.hex(), "epoch": found.epoch})
    else:
        click.echo(f"Wrote {out}, for epoch {found.epoch} of chain {found.chain_id.hex()}.")


@recover.command(example="twinledger consortium recover compare recovery.json other.json")
@click.argument("file", type=FILE)
@click.argument("other", type=FILE)
@json_option
def compare(file: Path, other: Path, as_json: bool) -> None:
    """Names the members that signed two recoveries of one epoch, and then exits 1."""
    one, two = read_recovery(file), read_recovery(other)
    both = double_signers((one, at_fork(one).consortium), (two, at_fork(two).consortium))
    if both:
        raise LedgerError(Code.RECOVERY_TWICE, ", ".join(both))
    if as_json:
        print_json({"signed_both": []})
    else:
        click.echo("No member signed both.")


def _check_unused(found: RecoveryFile, data: Path | None) -> None:
    if data is not None:
        from twinledger.maintenance.recovery import check_unused

        with storage_errors():
            check_unused(found, data)


def _tell(found: RecoveryFile, as_json: bool) -> None:
    left = signatures_missing(found)
    if as_json:
        print_json(recovery_json(found, left))
    else:
        print_recovery(found, left)


def statement_json(made: SignedStatement) -> dict[str, Any]:
    """A statement for programs."""
    said = made.statement
    return {
        "chain_id": said.chain_id.hex(),
        "epoch": said.epoch,
        "member": said.member,
        "node_id": said.node_id,
        "log_height": said.log_height,
        "committed_height": said.committed_height,
        "signed": _head_json(said.signed),
        "certified": _head_json(said.certified),
        "signed_by": [line.name for line in made.file.lines],
    }


def print_statement(made: SignedStatement) -> None:
    """A statement for people."""
    said = made.statement
    print_fields(
        [
            ("node", f"{said.node_id} of {said.member}"),
            ("chain id", said.chain_id.hex()),
            ("epoch that ended", said.epoch),
            ("log ends at height", said.log_height),
            ("committed up to height", said.committed_height),
            ("newest head signed", _head_text(said.signed)),
            ("newest head certified", _head_text(said.certified)),
        ]
    )


def recovery_json(found: RecoveryFile, left: int) -> dict[str, Any]:
    """A recovery file for programs; `left` members must still sign."""
    lost = found.may_be_lost
    return {
        "recovery_id": found.id.hex(),
        "chain_id": found.chain_id.hex(),
        "epoch": found.epoch,
        "fork": {"height": found.fork.height, "root": found.fork.root.hex()},
        "may_be_lost": {"first": lost[0], "last": lost[-1]} if lost else None,
        "statements": [statement_json(each) for each in found.statements],
        "nodes": [
            {
                "member": join.member.name,
                "node_id": node.node_id,
                "peer_address": node.peer_address,
                "client_address": node.client_address,
            }
            for join in found.members
            for node in join.member.nodes
        ],
        "signed_by": list(found.signed_by),
        "signatures_missing": left,
    }


def print_recovery(found: RecoveryFile, left: int) -> None:
    """A recovery file for people."""
    lost = found.may_be_lost
    print_fields(
        [
            ("recovery id", found.id.hex()),
            ("chain id", found.chain_id.hex()),
            ("opens epoch", found.epoch),
            ("goes on from height", found.fork.height),
            ("may be lost", f"heights {lost[0]} to {lost[-1]}" if lost else "nothing is known of"),
            ("signed by", ", ".join(found.signed_by) or "nobody"),
            ("must still sign", f"{left} members" if left else "nobody: it is complete"),
        ]
    )
    click.echo()
    print_table(
        ("SURVIVOR", "MEMBER", "LOG", "COMMITTED", "SIGNED", "CERTIFIED"),
        [
            (
                said.node_id,
                said.member,
                said.log_height,
                said.committed_height,
                _height(said.signed),
                _height(said.certified),
            )
            for said in (each.statement for each in found.statements)
        ],
    )
    click.echo()
    print_table(
        ("MEMBER", "FRESH NODE", "PEER ADDRESS", "CLIENT ADDRESS"),
        [
            (join.member.name, node.node_id, node.peer_address, node.client_address)
            for join in found.members
            for node in join.member.nodes
        ],
    )


def _height(head: StatedHead | None) -> int | None:
    return None if head is None else head.size - 1


def _head_text(head: StatedHead | None) -> str | None:
    return None if head is None else f"of height {head.size - 1}, root {head.root.hex()}"


def _head_json(head: StatedHead | None) -> dict[str, Any] | None:
    return None if head is None else {"size": head.size, "root": head.root.hex()}

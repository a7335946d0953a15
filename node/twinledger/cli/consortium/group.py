"""`twinledger consortium`: members and their nodes."""

import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import click

from twinledger.cli.consortium import allowances, changes, evidence, own_node, upgrading, voting
from twinledger.cli.consortium.recover import recover
from twinledger.cli.consortium.rendering import basis_json, basis_text
from twinledger.cli.shell.answers import Answer, narrate
from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.options import DIRECTORY, FILE, valid_days_option
from twinledger.cli.shell.output import (
    table_text,
    time_text,
)
from twinledger.cli.shell.passphrases import ask_passphrase, new_passphrase, sealed_option
from twinledger.client import ConsortiumState, Identity, Ledger, Member, Profile
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.maintenance.joining import JOIN_FILE, NewMember, make_join
from twinledger.system.files.user_files import start_of

_PROFILE_LINE = re.compile(rb"^\s*(chain_id\s*=|\[\[nodes?]])", re.MULTILINE)
_JOIN_EXAMPLE = """
twinledger consortium join init D --member utility --node utility-1 \\
    --peer-address 10.0.0.1:7201 --client-address 10.0.0.1:7101
"""
_PROFILE_EXAMPLE = """
twinledger consortium profile --out fresh.toml --profile profile.toml
twinledger consortium profile --out admin.toml --profile fresh.toml --key plant/plant.admin.key
"""


@click.group(
    cls=ExampledGroup,
    everyday="show proposals vote plan propose profile",
    example="twinledger consortium show --devnet D",
)
def consortium() -> None:
    """Shows and changes the consortium: the companies that share the ledger.

    Each company is a member, with one node and one vote. To admit or remove a member or change a
    setting, look at the effect (`plan`), put it to the vote (`propose`), and let all `vote`.
    """


for command in (
    changes.plan,
    changes.propose,
    voting.proposals,
    voting.vote,
    voting.withdraw,
    upgrading.activate,
    allowances.allowances,
    own_node.update_node,
    own_node.replace_node,
    own_node.bring_node,
    evidence.evidence,
    recover,
):
    consortium.add_command(command)


@consortium.group(cls=ExampledGroup, example=_JOIN_EXAMPLE)
def join() -> None:
    """Prepares a company to become a member."""


@join.command(example=_JOIN_EXAMPLE)
@click.argument("folder", type=DIRECTORY)
@click.option("--member", required=True, help="The company's name in the consortium.")
@click.option(
    "--node", "node_id", required=True, help="Its node's id, MEMBER-SUFFIX; never used twice."
)
@click.option(
    "--peer-address",
    required=True,
    metavar="HOST:PORT",
    help="Where other nodes will reach its node.",
)
@click.option(
    "--client-address",
    required=True,
    metavar="HOST:PORT",
    help="Where commands and programs will reach its node.",
)
@click.option("--admin", default="admin", show_default=True, help="Its first admin's name.")
@click.option("--key", type=FILE, help="The key file of an existing admin.")
@valid_days_option
@sealed_option
def init(folder: Path, key: Path | None, sealed: bool, **about: Any) -> Answer:
    """Creates your company's keys, and the join file that introduces it to the others.

    The folder gets MEMBER.ADMIN.key, the node's keys in keys/, and join.json. Hand over only
    join.json: a founder puts it into the genesis file (`genesis create`), or a member of a running
    consortium proposes it (`consortium propose admit`). Later the folder becomes the node's (`node
    setup`).
    """
    new = NewMember(**about)
    admin = Identity.load(key, ask_passphrase) if key else None
    join_file = make_join(folder, new, new_passphrase(folder, sealed), admin)
    file = folder / JOIN_FILE
    return Answer(
        {"join_file": file, "member": join_file.member.name, "node_id": new.node_id},
        f"Made {file}. Hand it over; keep everything else in {folder} to yourself.",
    )


@consortium.command(example="twinledger consortium show --devnet D")
@connection_options
def show(connection: Connection) -> Answer:
    """Shows the protocol, the members and their nodes as the ledger has them."""

    async def work(ledger: Ledger) -> tuple[ConsortiumState, bytes]:
        return await ledger.consortium(allow_uncertified=True), ledger.chain_id

    now, chain_id = connection.run(work)
    current = now.consortium
    narrate(basis_text(now), err=True)
    record = {
        "chain_id": chain_id,
        "name": current.name,
        "height": now.height,
        "members": current.members,
        "namespaces": dict(current.namespaces),
        **upgrading.protocol_json(now.protocol, now.height),
        "basis": basis_json(now),
    }
    return Answer(record, _consortium_lines(now, chain_id))


def _consortium_lines(now: ConsortiumState, chain_id: bytes) -> Iterator[str]:
    current = now.consortium
    yield f"{current.name}, chain {chain_id.hex()}, at height {now.height}"
    if now.protocol is not None:
        yield upgrading.protocol_text(now.protocol, now.height)
    yield table_text(
        ("MEMBER", "NODE", "PEER ADDRESS", "CLIENT ADDRESS", "VOTER", "CERTIFICATE UNTIL"),
        [row for member in current.members for row in _rows(member)],
    )
    if current.namespaces:
        yield ""
        yield table_text(("NAMESPACE OF MODELS", "GRANTED TO"), current.namespaces)
    for member, node in current.nodes:
        if node.disqualified:
            yield (
                f"Disqualified: {member}/{node.node_id} signed two histories with the key "
                f"{node.witness_key.hex()}; it counts no more."
            )


@consortium.command(example=_PROFILE_EXAMPLE)
@click.option("--out", type=FILE, required=True, help="Where to write the profile.")
@click.option("--key", type=FILE, help="Call with this key file, and name it in the new profile.")
@connection_options
def profile(out: Path, key: Path | None, connection: Connection) -> Answer:
    """Writes a fresh profile: the nodes as the ledger has them now, with their certificates.

    Without --key it names no key and can be handed over: to a newcomer, to a client whose profile
    is outdated, or to a node that was down while others changed their certificates (`node run
    --peers`). Whoever receives it makes a profile of their own from it, with --key. A profile that
    is written over itself keeps its key, zone and trust. It gets the ledger's addresses, also in
    place of a tunnel's.
    """
    if (start := start_of(out)).strip() and not _PROFILE_LINE.search(start):
        raise LedgerError(
            Code.CONFIG_INVALID, f"{out} exists and is no profile; name another --out"
        )
    target = connection.target
    if key is not None:
        caller = Identity.load(key, ask_passphrase)
        connection = replace(connection, target=replace(target, identity=caller))

    async def work(ledger: Ledger) -> Profile:
        now = await ledger.consortium()
        return target.trusted.with_nodes(now.trusted_nodes, now.height)

    fresh = connection.run(work)
    source = connection.profile_file
    if source is None or source.resolve() != out.resolve():
        fresh = fresh.for_others()
    if key is not None:
        fresh = replace(fresh, key=key.resolve())
    fresh.save(out)
    record = {"profile": out, "height": fresh.height, "key": fresh.key}
    return Answer(record, _profile_lines(out, fresh, target.trusted))


def _profile_lines(out: Path, fresh: Profile, used: Profile) -> Iterator[str]:
    yield f"Wrote {out}: {len(fresh.nodes)} nodes as of height {fresh.height}."
    addresses = {node.node_id: node.client_address for node in used.nodes}
    for node in fresh.nodes:
        if (address := addresses.get(node.node_id)) not in (None, node.client_address):
            yield f"It has {node.node_id} at {node.client_address}, instead of {address}."
    if fresh.key is None:
        yield "It names no key. Whoever receives it adds their own with --key; see --help."


def _rows(member: Member) -> list[tuple[object, ...]]:
    """Returns a row for each of a member's nodes, or one row for a member without a node."""
    return [
        (
            member.name,
            node.node_id,
            node.peer_address,
            node.client_address,
            node.voter,
            time_text(node.certificates[-1].valid_until_us) if node.certificates else "-",
        )
        for node in member.nodes
    ] or [(member.name, *("-",) * 5)]

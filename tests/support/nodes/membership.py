"""A devnet whose members join, leave and replace nodes by transactions that their admins sign."""

import asyncio
import shutil
import time
from dataclasses import dataclass, replace

from tests.support.nodes.single_node import free_address
from twinledger.cli.shell.connection import Connection, find_target
from twinledger.client import Identity, Ledger, Operation, connect
from twinledger.client.operations import propose, replace_node, vote
from twinledger.core.consortium.files.join_file import JoinFile
from twinledger.core.consortium.governance.changes import AdmitMember, Change, RemoveMember
from twinledger.core.ledger.names import MemberName
from twinledger.core.ledger.receipt import EventKind
from twinledger.devnet.control import Devnet
from twinledger.devnet.layout import Layout, NodeEntry, profile_path
from twinledger.devnet.process import PROGRAM
from twinledger.server.configuration import Configuration, load
from twinledger.server.maintenance.joining import JOIN_FILE, NewMember, make_join
from twinledger.server.maintenance.node_folder import make_node_folder

WITHIN_S = 180
SLOW_TICKS = {"consensus": {"tick_ms": 60}}
"""Slow ticks: a node must catch up within an election timeout to vote, even on a busy machine."""
VALID_DAYS = 730


@dataclass(slots=True)
class Membership:
    """Changes the membership of a devnet, and keeps its layout in step with the ledger."""

    devnet: Devnet
    ledger: Ledger

    async def admit(self, member: str) -> NodeEntry:
        """Admits a company by vote, and starts its node."""
        entry = self._entry(member, f"{member}-1")
        join_file = self._make_join(entry)
        folder = self.devnet.layout.node_folder(entry)
        key = self.devnet.layout.key_file(f"{member}/admin")
        shutil.copy(folder / f"{member}.admin.key", key)
        await self.decide(AdmitMember(join_file))
        await self._start(entry)
        return entry

    async def remove(self, member: str) -> NodeEntry:
        """Votes a member out; its node keeps running until `end`."""
        await self.decide(RemoveMember(MemberName(member)), voters_not=member)
        (gone,) = (node for node in self.devnet.layout.nodes if node.member == member)
        remaining = tuple(node for node in self.devnet.layout.nodes if node != gone)
        self.devnet = Devnet(replace(self.devnet.layout, nodes=remaining))
        await self._refresh()
        return gone

    async def replace(self, *olds: NodeEntry, suffix: str) -> list[NodeEntry]:
        """Replaces members' nodes, all in one transaction that only those members sign."""
        successors = [self._entry(old.member, f"{old.member}-{suffix}") for old in olds]
        operations = [
            await self._replacement(old, new) for old, new in zip(olds, successors, strict=True)
        ]
        authors = [self._admin(old.member) for old in olds]
        await self.ledger.submit(*operations, authors=authors, timeout_seconds=WITHIN_S)
        remaining = tuple(node for node in self.devnet.layout.nodes if node not in olds)
        self.devnet = Devnet(replace(self.devnet.layout, nodes=remaining))
        for new in successors:
            await self._start(new)
        return successors

    async def voting(self, *entries: NodeEntry) -> None:
        """Waits until exactly the devnet's nodes are on the ledger, and the given ones vote."""
        wanted = {node.name for node in self.devnet.layout.nodes}
        deadline = time.monotonic() + WITHIN_S
        while True:
            current = await self.ledger.consortium(timeout_seconds=WITHIN_S)
            votes = {str(node.node_id): node.voter for _, node in current.consortium.nodes}
            if set(votes) == wanted and all(votes[entry.name] for entry in entries):
                return
            assert time.monotonic() < deadline, f"{votes}, not {wanted}"
            await asyncio.sleep(0.2)

    def end(self, entry: NodeEntry) -> None:
        """Stops the process of a removed node."""
        process = self.devnet.process(entry)
        process.ask_to_stop()
        process.end(time.monotonic() + 30)

    def _entry(self, member: str, name: str) -> NodeEntry:
        return NodeEntry(name, member, free_address(), free_address())

    def _admin(self, member: str) -> Identity:
        return self.devnet.layout.identity(f"{member}/admin")

    def _make_join(self, entry: NodeEntry, admin: Identity | None = None) -> bytes:
        addresses = (entry.peer_address, entry.client_address)
        new = NewMember(entry.member, entry.name, "admin", *addresses, VALID_DAYS)
        folder = self.devnet.layout.node_folder(entry)
        make_join(folder, new, None, admin)
        return (folder / JOIN_FILE).read_bytes()

    async def _replacement(self, old: NodeEntry, new: NodeEntry) -> Operation:
        admin = self._admin(old.member)
        raw = self._make_join(new, admin)
        (joining,) = JoinFile.parse(raw).member.nodes
        endorsement = await self.ledger.endorse(
            old.name, joining.witness_key, successor_id=new.name, admin=admin
        )
        return replace_node(old.name, raw, endorsement)

    async def _start(self, entry: NodeEntry) -> None:
        layout = self.devnet.layout
        self.devnet = Devnet(replace(layout, nodes=(*layout.nodes, entry)))
        await self._refresh()
        folder = layout.node_folder(entry)
        make_node_folder(folder, entry.name, layout.genesis, (None, None), folder / JOIN_FILE)
        peers = ("--peers", str(profile_path(layout.path)))
        self.devnet.process(entry).start((*PROGRAM, *peers))

    async def _refresh(self) -> None:
        layout = self.devnet.layout
        # A plain read, because new nodes must be known even while nothing is certified yet.
        async with connect(
            profile=layout.profile, identity=layout.identity(), verify=False
        ) as ledger:
            await ledger.linearize(timeout_seconds=WITHIN_S)
            now = await ledger.consortium(timeout_seconds=WITHIN_S)
        fresh = layout.profile.with_nodes(now.trusted_nodes, now.height)
        fresh.save(profile_path(layout.path))

    async def decide(self, change: Change, voters_not: str = "") -> None:
        """Proposes a change and has the members vote for it until it passes."""
        members = [m for m in self.devnet.layout.members if m != voters_not]
        planned = (
            await self.ledger.consortium(allow_uncertified=True, timeout_seconds=WITHIN_S)
        ).plan(change)
        receipt = await self.ledger.submit(
            propose(planned.ground, planned.change),
            authors=[self._admin(members[0])],
            timeout_seconds=WITHIN_S,
        )
        number = int(receipt.events[0].subject)
        for member in members[1:]:
            (open_one,) = (p for p in await self.ledger.proposals() if p.number == number)
            voted = await self.ledger.submit(
                vote(number, open_one.plan, approve=True),
                authors=[self._admin(member)],
                timeout_seconds=WITHIN_S,
            )
            if voted.events[0].kind == EventKind.PROPOSAL_PASSED:
                return
        raise AssertionError(f"proposal {number} did not pass")


def of_operator(layout: Layout, node: NodeEntry) -> tuple[Configuration, Connection]:
    """Returns the inputs of `node rotate-key`: the node's settings and its admin's connection."""
    config = layout.node_folder(node) / "node.toml"
    target = find_target(layout.path, f"{node.member}/admin", None)
    return load(config), Connection(target, timeout_seconds=120)

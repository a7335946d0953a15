"""A whole consortium in one thread and in virtual time, driven by its operators' commands.

Everything is real except threads, sockets and clocks, which `virtual_time` and `virtual_network`
replace.

PYTEST_DONT_REWRITE: the messages of its asserts are reports, which tests match.
"""

import asyncio
import gc
import json
import logging
import os
import random
import shlex
import shutil
import tempfile
import time
import tomllib
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    AsyncExitStack,
    ExitStack,
    contextmanager,
)
from contextvars import Context, copy_context
from dataclasses import dataclass, field, replace
from functools import lru_cache
from pathlib import Path
from typing import Any, Final
from unittest.mock import patch

import nacl.bindings
from click.testing import CliRunner

from tests.support.walks.virtual_network import DELAY_S, Network, virtual_network
from tests.support.walks.virtual_time import ON, REAL_MONOTONIC, Machine, VirtualLoop, virtual_time
from tests.support.walks.walk import Kind, Step
from twinledger.cli.root import root
from twinledger.client import Identity, Ledger, Profile, connect, proofs
from twinledger.client import operations as op
from twinledger.client.operations import put_rule, rule
from twinledger.client.proofs import TrustedHead
from twinledger.consensus import Configuration, NodeId
from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.consortium.files.join_file import JoinFile
from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.recovery.file import RecoveryFile
from twinledger.core.consortium.rules import default_quorum
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.proofs import verify
from twinledger.core.proofs.checking import trust
from twinledger.core.twins.access_rules import Permission
from twinledger.devnet import creation
from twinledger.server.calls.cpu_quota import CpuQuota
from twinledger.server.calls.rate_limits import Rates
from twinledger.server.clock import WRONG_US
from twinledger.server.configuration import load
from twinledger.server.maintenance import key_rotation
from twinledger.server.monitoring.clock_watch import clock_warnings
from twinledger.server.monitoring.leader_watch import LeaderWatch
from twinledger.server.ordering import preparation
from twinledger.server.ordering.pool import Pool
from twinledger.server.running import RunningNode
from twinledger.server.storage.folder.data_folder import DataFolder

FOUNDERS: Final = 4
NEWCOMERS_MAX: Final = 2
MEMBERS_MIN: Final = 4
WITHIN_S: Final = 120.0
"""The timeout, in virtual time, for anything that involves other nodes."""
TWIN: Final = "pump-7"

_MEMORY: Final = Path("/dev/shm")
_TICK_MS: Final = 60
_MINUTE_S: Final = 60.0
_DAY_S: Final = 86_400.0
_PAUSES_S: Final = (5.0, 30.0, _MINUTE_S, 3_600.0, _DAY_S, 14 * _DAY_S, 800 * _DAY_S)
"""The lengths of pauses. The last exceeds the validity of transport certificates."""
_AHEAD_S: Final = (1.5, 15.0, _MINUTE_S, 3_600.0, _DAY_S, 365 * _DAY_S)
_RULES: Final = {
    "max_clock_lead_us": (10_000_000, 5_000_000, 20_000_000),
    "max_lifetime_us": (3_600_000_000, 600_000_000, 7_200_000_000),
    "max_block_transactions": (2_000, 100),
    "proposal_lifetime_us": (604_800_000_000, 86_400_000_000),
    "remove_member_percent": (50, 66),
}
"""The rules that a vote may change, with their values; the first is the initial one."""


class Errors(logging.Handler):
    """Collects the errors that nodes log: an honest consortium should log none."""

    def __init__(self) -> None:
        super().__init__(logging.ERROR)
        self.messages: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        machine = ON.get()
        self.messages.append(f"{machine.name if machine else 'a client'}: {self.format(record)}")


@dataclass(eq=False, slots=True)
class Site:
    """A member's machine with its node.

    Attributes:
        signs: Whether it cosigns heads; a node restored from a backup does not.
    """

    member: str
    node_id: str
    folder: Path
    address: str
    machine: Machine
    signs: bool = True
    node: RunningNode | None = None
    stop: asyncio.Event = field(default_factory=asyncio.Event)
    running: "asyncio.Task[None] | None" = None

    @property
    def up(self) -> bool:
        return self.running is not None

    def context(self) -> Context:
        """Returns a context in which code runs on this machine, with its clock."""
        context = copy_context()
        context.run(ON.set, self.machine)
        return context

    def wrong_clocks(self) -> set[str]:
        """Returns the nodes whose clocks this node warns of."""
        assert self.node is not None
        return {node or self.node_id for node in clock_warnings(self.node.components.replica.clock)}

    async def run(self, peers: Profile | None, tick_ms: int) -> None:
        """Runs the node as its process would. A killed node does not shut down cleanly."""
        settings = load(self.folder / "node.toml")
        consensus = settings.consensus.model_copy(update={"tick_ms": tick_ms})
        settings = settings.model_copy(update={"consensus": consensus})
        with DataFolder.open(settings.node.data_dir, min_free_bytes=1) as folder:
            again = True
            while again:
                self.node = await RunningNode.start(folder, settings, peer_profile=peers)
                try:
                    again = await self.node.run_until(self.stop)
                    await self.node.close()
                except BaseException:
                    self.node.resources.stores.close()
                    raise


@dataclass(slots=True)
class SimulatedWorld:
    """The `World` that runs in virtual time."""

    folder: Path
    loop: VirtualLoop
    network: Network
    errors: Errors
    members_max: int
    tick_ms: int
    sites: dict[str, Site] = field(default_factory=dict)
    _typed: list[str] = field(default_factory=list)
    """The commands of the current step so far."""
    _heads: list[TrustedHead] = field(default_factory=list)
    """The heads verified after earlier steps."""
    _serial: int = 0
    _written: list[bytes] = field(default_factory=list)
    """The ids of the transactions that incremented the counter."""
    _rules: dict[str, int] = field(default_factory=lambda: {n: v[0] for n, v in _RULES.items()})

    # Operator actions.

    def command(self, *words: object) -> Any:
        """Runs a twinledger command and returns its JSON output."""
        self._typed.append(self._plain(shlex.join(["twinledger", *map(str, words)])))
        done = CliRunner().invoke(root, [*map(str, words), "--json"])
        if done.exception is not None and not isinstance(done.exception, SystemExit):
            raise AssertionError(repr(done.exception)) from done.exception
        assert done.exit_code == 0, self._plain(done.stderr)
        return json.loads(done.stdout)

    def _note(self, what: str) -> None:
        """Records an action that has no twinledger command."""
        self._typed.append(f"# {what}")

    def _plain(self, text: str) -> str:
        return text.replace(f"{self.folder}/", "")

    def profile(self, member: str) -> Path:
        """Writes and returns the profile of a member's admin; its trusted head stays beside it."""
        path = self.folder / f"{member}.toml"
        replace(self.trusted, key=self.key(member)).save(path)
        return path

    def key(self, member: str) -> Path:
        return self.folder / "keys" / f"{member}.admin.key"

    @property
    def followed(self) -> Path:
        """The profile file of a client that has existed since the beginning."""
        return self.folder / "profile.toml"

    @property
    def trusted(self) -> Profile:
        return Profile.load(self.followed)

    def start(self, site: Site, peers: Profile | None = None) -> None:
        self._note(f"{site.node_id} starts")
        site.stop = asyncio.Event()
        site.running = self.loop.create_task(site.run(peers, self.tick_ms), context=site.context())

    def end(self, site: Site, *, killed: bool) -> None:
        """Stops or kills a node."""
        self._note(f"{site.node_id} {'is killed' if killed else 'stops'}")
        running, site.running = site.running, None
        assert running is not None
        self.run(self._end(site, running, killed=killed))
        site.node = None

    async def _end(self, site: Site, running: "asyncio.Task[None]", *, killed: bool) -> None:
        if killed:
            await self.network.cut_off(site.machine)
            running.cancel()
        else:
            site.stop.set()
        await asyncio.wait([running])
        await self.network.cut_off(site.machine)
        if not running.cancelled():
            running.result()

    def run(self, work: Awaitable[Any]) -> Any:
        async def whole() -> Any:
            return await work

        return self.loop.run_until_complete(whole())

    def until(self, condition: Callable[[], object], description: str) -> None:
        """Advances time until a condition is true."""
        deadline = self.loop.now_s + WITHIN_S
        while not condition():
            self._look_for_faults()
            assert self.loop.now_s < deadline, (
                f"not within {WITHIN_S:g} s: {description}; {self._newest_heads()}"
            )
            self.run(asyncio.sleep(0.1))

    # The current state.

    @property
    def up(self) -> list[Site]:
        return [site for site in self.sites.values() if site.up]

    @property
    def leader(self) -> Site:
        return next(site for site in self.up if site.node and site.node.components.replica.leads)

    @property
    def follower(self) -> Site:
        return next(site for site in self.up if site is not self.leader)

    @property
    def down(self) -> list[Site]:
        return [site for site in self.sites.values() if not site.up]

    @property
    def spare(self) -> int:
        """How many more nodes may fail while everything is still certified."""
        signing = sum(site.signs for site in self.up)
        return signing - default_quorum(len(self.sites))

    def _caller(self) -> str:
        """Returns a member whose admin can make calls."""
        return next(iter(self.sites))

    def do(self, step: Step) -> str:
        self._typed.clear()
        try:
            _STEPS[step.kind](self, step)
        except AssertionError as failure:
            raise AssertionError("\n".join([*self._typed, str(failure)])) from failure
        return "\n".join(self._typed)

    def _join(self, step: Step) -> None:
        if len(self.sites) >= self.members_max or self.spare < 1:
            return
        self._serial += 1
        member = f"company{self._serial}"
        site = self._new_site(member, f"{member}-1")
        shutil.copy(site.folder / f"{member}.admin.key", self.key(member))
        self._decide("admit", site.folder / "join.json")
        self._bring(site)

    def _remove(self, step: Step) -> None:
        gone = self._pick(list(self.sites.values()), step)
        others = [site for site in self.up if site is not gone and site.signs]
        # The remaining nodes must be able to certify it, with one to spare afterwards.
        if len(self.sites) <= MEMBERS_MIN or len(others) < default_quorum(len(self.sites)):
            return
        self._decide("remove", gone.member, but=gone.member)
        del self.sites[gone.member]
        if gone.up:
            self.until(lambda: self._ordering_without(gone), f"{gone.node_id} orders no more")
            self.end(gone, killed=False)

    def _ordering_without(self, gone: Site) -> bool:
        nodes = [site.node for site in self.up if site.node]
        return all(
            not node.components.replica.core.configuration.is_voter(NodeId(gone.node_id))
            for node in nodes
        )

    def _replace(self, step: Step) -> None:
        old = self._pick(list(self.sites.values()), step)
        self._replace_site(old)

    def _restore(self, step: Step) -> None:
        """Replaces a node whose disk is lost with one restored from a backup, which cannot sign."""
        if self.spare < 1:
            return
        old = self._pick([site for site in self.up if site.signs], step)
        backup = self.folder / f"{old.node_id}.backup"
        profile = self.profile(old.member)
        self.command("node", "backup", "--node", old.node_id, "--profile", profile, backup)
        self.end(old, killed=True)
        self._replace_site(old, backup)

    def _replace_site(self, old: Site, backup: Path | None = None) -> None:
        """Replaces a member's node, and starts the new one."""
        self._serial += 1
        new = self._new_site(old.member, f"{old.member}-{self._serial + 1}", own=True)
        join, profile = new.folder / "join.json", self.profile(old.member)
        self.command("consortium", "replace-node", old.node_id, join, "--profile", profile)
        self._bring(new, backup)
        if old.up:
            self.end(old, killed=False)

    def _new_site(self, member: str, node_id: str, *, own: bool = False) -> Site:
        """Creates a node's keys and join file; `own` means that the member already has an admin."""
        port = 20_000 + 2 * self._serial
        site = Site(member, node_id, self.folder / node_id, f"127.0.0.1:{port}", Machine(node_id))
        words: list[object] = ["--member", member, "--node", node_id]
        words += ["--client-address", site.address, "--peer-address", f"127.0.0.1:{port + 1}"]
        if own:
            words += ["--key", self.key(member)]
        self.command("consortium", "join", "init", site.folder, *words)
        return site

    def _bring(self, site: Site, backup: Path | None = None) -> None:
        """Starts a node that is registered on the ledger, and waits until it votes."""
        join, genesis = site.folder / "join.json", self.folder / "genesis.json"
        fresh = self.folder / "fresh.toml"
        self.command(
            "consortium", "profile", "--out", fresh, "--profile", self.profile(self._caller())
        )
        words = ("--id", site.node_id, "--genesis", genesis, "--dir", site.folder, "--join", join)
        self.command("node", "init", *words)
        if backup is not None:
            shutil.rmtree(site.folder / "data")
            data = site.folder / "data"
            self.command("node", "restore", backup, "--id", site.node_id, "--dir", data)
            site.signs = False
        self.sites[site.member] = site
        self.start(site, Profile.load(fresh))
        self.until(lambda: self._votes(site), f"{site.node_id} votes")

    def _votes(self, site: Site) -> bool:
        """Returns whether every running node has this one recorded as a voter."""
        records = [
            each.node.ports.authenticator.consortium().nodes for each in self.up if each.node
        ]
        voters = [{node.node_id for _, node in nodes if node.voter} for nodes in records]
        return all(site.node_id in ids for ids in voters)

    def _decide(self, *change: object, but: str = "") -> None:
        """Proposes a change and has the other members vote for it until it passes."""
        first, *others = [member for member in self.sites if member != but]
        propose = ("consortium", "propose", *change, "--profile", self.profile(first))
        result = self.command(*propose)
        number = result["events"][0]["subject"]
        for member in others:
            vote = ("consortium", "vote", number, "--approve", "--profile", self.profile(member))
            if any("PASSED" in str(event) for event in self.command(*vote)["events"]):
                return
        raise AssertionError(f"proposal {number} did not pass")

    def _rotate(self, step: Step) -> None:
        site, what = self._pick(self.up, step), step.amount % 6
        profile = self.profile(site.member)
        config = ("--config", site.folder / "node.toml", "--profile", profile)
        if what == 0:
            name = f"{site.member}/admin"
            new = self.folder / "keys" / "new.key"
            self.command("identity", "rotate", name, "--out", new, "--profile", profile)
            new.replace(self.key(site.member))
            return
        words = ((), ("--witness",), ("--log",), ("--drop-old",), ("--renew",))[what - 1]
        if words == ("--witness",) and not site.signs:
            return
        self.command("node", "rotate-key", *config, *words)

    def _vote(self, step: Step) -> None:
        name = list(_RULES)[step.which % len(_RULES)]
        others = [value for value in _RULES[name] if value != self._rules[name]]
        self._rules[name] = others[step.amount % len(others)]
        # Sometimes switch off so many nodes that the others can order but not certify.
        off = [site for site in self.up if site.signs][: self.spare + 1]
        if step.amount % 3 or 2 * (len(self.up) - len(off)) <= len(self.sites):
            off = []
        for site in off:
            self.end(site, killed=True)
        self._decide("rules", f"{name}={self._rules[name]}")
        for site in off:
            self.start(site, self.trusted)

    def _kill(self, step: Step) -> None:
        if self.spare < 1:
            return
        site, killed = self._pick(self.up, step), step.amount % 3 > 0
        with self.connected(site, discover=True) as ledger:
            self._note(f"a client begins a write through {site.node_id}")
            writing = self.loop.create_task(self.write(ledger))
            hop_s = DELAY_S + self.network.round_trip_s / 2
            self.run(asyncio.sleep(step.amount % 7 * hop_s))
            self.end(site, killed=killed)
            self.run(writing)

    def _start(self, step: Step) -> None:
        """Starts a node that is down; if all are up, restarts one."""
        site = self._pick(self.down or self.up, step)
        if site.up:
            if self.spare < 1:
                return
            self.end(site, killed=False)
        self.start(site, self.trusted)

    def _pause(self, step: Step) -> None:
        """Freezes one node while the others continue, or freezes all."""
        pause_s = _PAUSES_S[step.amount % len(_PAUSES_S)]
        still = self.up if step.which % 2 else [self._pick(self.up, step)]
        if pause_s > _MINUTE_S:
            still = self.up
        elif len(still) == 1 and self.spare < 1:
            return
        for site in still:
            self.loop.stand_still(site.machine)
        self.run(asyncio.sleep(pause_s))
        for site in still:
            self.loop.go_on(site.machine)
        names = "all nodes" if len(still) > 1 else still[0].node_id
        self._note(f"{names} stand still for {pause_s:g} s")

    def _clock(self, step: Step) -> None:
        site = self._pick(self.up, step)
        ahead_s = _AHEAD_S[step.amount % len(_AHEAD_S)] * (1 if step.amount % 5 > 1 else -1)
        wrong = [each for each in self.sites.values() if each.machine.ahead_s]
        if wrong:
            site, ahead_s = wrong[0], 0.0
        site.machine.ahead_s = ahead_s
        self._note(f"the clock of {site.node_id} is {ahead_s:+g} s off")

    def _recover(self, step: Step) -> None:
        """Destroys all nodes but one, and recovers the consortium from the survivor."""
        members = list(self.sites)
        needed = default_quorum(len(members))
        old = dict(self.sites)
        signing = [site for site in self.up if site.signs]
        survivor = signing[step.which % len(signing)]
        self.run(asyncio.sleep(2.0))  # lets the newest certificate reach its disk
        for site in self.up:
            self.end(site, killed=site is not survivor)
        self._note(f"all nodes are lost but {survivor.node_id}")
        statement = self.folder / f"{self._serial}.statement"
        recovery = self.folder / f"{self._serial}.recovery"
        config = ("--config", survivor.folder / "node.toml")
        recover = ("consortium", "recover")
        self.command(*recover, "statement", *config, "--out", statement)
        new, joins = list[Site](), list[object]()
        for member in members:
            self._serial += 1
            new.append(self._new_site(member, f"{member}-{self._serial + 1}", own=True))
            joins += ["--join", new[-1].folder / "join.json"]
        self.command(*recover, "draft", recovery, *config, "--statement", statement, *joins)
        for member in members[:needed]:
            self.command(*recover, "sign", recovery, "--key", self.key(member))
        for site in new:
            words = [recovery, "--dir", site.folder, "--genesis", self.folder / "genesis.json"]
            if site.member == survivor.member:
                words += ["--data", survivor.folder / "data"]
            else:
                words.append("--no-content")
            self.command(*recover, "apply", *words)
        fresh = self.folder / f"{self._serial}.toml"
        self.command(*recover, "profile", recovery, "--out", fresh)
        Profile.load(fresh).save(self.followed)
        for site in new:
            self.sites[site.member] = site
            self.start(site)
        for site in old.values():
            shutil.rmtree(site.folder)

    @staticmethod
    def _pick(sites: list[Site], step: Step) -> Site:
        return sites[step.which % len(sites)]

    # The checks after every step.

    def check(self) -> None:
        self.until(lambda: all(site.node for site in self.up), "all nodes are up")
        self._read_as_oldest_client()  # while some may still be behind
        self._certified()
        self.run(self.write_and_read(*self.up))
        self._certified()
        self.until(self._clocks_are_named, "all nodes name the wrong clocks, and no others")
        self._look_for_faults()

    def _clocks_are_named(self) -> bool:
        wrong = {site.node_id for site in self.up if abs(site.machine.ahead_s) * 1e6 > WRONG_US}
        return all(site.context().run(site.wrong_clocks) == wrong for site in self.up)

    def _certified(self) -> None:
        self.until(self._agree, "all nodes agree on one head and have it certified")

    def client(self, site: Site, *, discover: bool = False) -> AbstractAsyncContextManager[Ledger]:
        """Returns a client with only a profile, of one node or, with `discover`, starting there."""
        return connect(
            site.address,
            profile=self.trusted,
            identity=Identity.load(self.key(site.member)),
            timeout_seconds=WITHIN_S,
            discover=discover,
        )

    @contextmanager
    def connected(self, site: Site, *, discover: bool = False) -> Iterator[Ledger]:
        """Keeps such a client open for the duration of the block."""
        stack = AsyncExitStack()
        try:
            yield self.run(stack.enter_async_context(self.client(site, discover=discover)))
        finally:
            self.run(stack.aclose())

    async def write(self, ledger: Ledger, *, certified: bool = False) -> None:
        """Increments the counter of a twin, which the first write creates."""
        changes = [op.update_twin(TWIN, [op.increment_property("count", 1)])]
        if not self._written:
            allowed = put_rule(TWIN, rule("everyone", [Permission.READ, Permission.WRITE]))
            changes = [op.create_twin(TWIN, [op.set_property("count", 1)]), allowed]
        self._written.append((await ledger.submit(*changes, certified=certified)).transaction_id)

    async def write_and_read(self, *sites: Site) -> None:
        """Writes through these nodes at once; checks at each that no write is lost or doubled."""
        async with AsyncExitStack() as stack:
            ledgers = [await stack.enter_async_context(self.client(site)) for site in sites]
            if not self._written:
                await self.write(ledgers[0])
            await asyncio.gather(*map(self.write, ledgers))
            await asyncio.gather(*(ledger.linearize() for ledger in ledgers))
            for site, ledger in zip(sites, ledgers, strict=True):
                (count,) = (each.value for each in (await ledger.twins.get(TWIN)).properties)
                written = len(self._written)
                assert count == written, f"{site.node_id} counts {count!r} of {written} writes"

    def _newest_heads(self) -> dict[str, tuple[str, int, int]]:
        """Returns each running node's newest block hash, height and certified height."""
        heads = dict[str, tuple[str, int, int]]()
        for site in self.up:
            if site.node is not None:
                feed, chain = site.node.components.notifier, site.node.resources.stores.chain
                newest = chain.header(feed.height).hash().hex()[:8]
                heads[site.node_id] = (newest, feed.height, feed.certified_height)
        return heads

    def _agree(self) -> bool:
        heads = set(self._newest_heads().values())
        return len(heads) == 1 and all(height == certified for _, height, certified in heads)

    def _read_as_oldest_client(self) -> None:
        """Updates the oldest client's trust, and proves an old head and an old write again."""

        async def read() -> None:
            identity = Identity.load(self.key(self._caller()))
            to_any: dict[str, Any] = {"identity": identity, "timeout_seconds": WITHIN_S}
            async with connect(profile=self.followed, **to_any) as ledger:
                await ledger.linearize()
                await ledger.head()
                earlier = self._heads[len(self._heads) // 2] if self._heads else None
                proof = await ledger.prove(proofs.head(), trusted=earlier)
                assert proof.trusted_head is not None
                self._heads.append(proof.trusted_head)
                if self._written:
                    old = proofs.transaction(self._written[len(self._written) // 2])
                    await ledger.prove(old, trusted=proof.trusted_head)

        try:
            self.run(read())
        except LedgerError as error:
            raise AssertionError(f"the oldest client: {error}") from error

    def _look_for_faults(self) -> None:
        assert not self.errors.messages, "\n".join(map(self._plain, self.errors.messages))
        for site in self.up:
            assert site.running is not None
            if site.running.done():
                cause = site.running.exception()
                raise AssertionError(f"{site.node_id} ended: {cause!r}") from cause


_STEPS: Final[Mapping[Kind, Callable[[SimulatedWorld, Step], None]]] = {
    Kind.JOIN: SimulatedWorld._join,
    Kind.REMOVE: SimulatedWorld._remove,
    Kind.REPLACE: SimulatedWorld._replace,
    Kind.ROTATE: SimulatedWorld._rotate,
    Kind.VOTE: SimulatedWorld._vote,
    Kind.KILL: SimulatedWorld._kill,
    Kind.START: SimulatedWorld._start,
    Kind.RESTORE: SimulatedWorld._restore,
    Kind.RECOVER: SimulatedWorld._recover,
    Kind.PAUSE: SimulatedWorld._pause,
    Kind.CLOCK: SimulatedWorld._clock,
}


@contextmanager
def simulated(
    founders: int = FOUNDERS, round_trip_s: float = 0.0, tick_ms: int = _TICK_MS
) -> Iterator[SimulatedWorld]:
    """Runs a new consortium whose nodes are all `round_trip_s` apart."""
    errors, logger = Errors(), logging.getLogger("twinledger")
    with ExitStack() as stack:
        parent = str(_MEMORY) if _MEMORY.is_dir() else None
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=parent)))
        loop = stack.enter_context(virtual_time())
        network = stack.enter_context(virtual_network())
        network.round_trip_s = round_trip_s
        stack.callback(gc.set_threshold, *gc.get_threshold())
        gc.set_threshold(100_000, 2)  # fewer collections, for speed
        level = logger.level
        logger.addHandler(errors)
        logger.setLevel(logging.ERROR)
        stack.callback(logger.removeHandler, errors)
        stack.callback(logger.setLevel, level)
        for patched in _patches(loop, network):
            stack.enter_context(patched)
        layout = creation.create(folder / "D", founders)
        world = SimulatedWorld(
            folder / "D", loop, network, errors, founders + NEWCOMERS_MAX, tick_ms
        )
        for node in layout.nodes:
            site = Site(
                node.member,
                node.name,
                layout.node_folder(node),
                node.client_address,
                Machine(node.name),
            )
            world.sites[node.member] = site
            world.start(site)
        yield world


def _patches(loop: VirtualLoop, network: Network) -> Iterator[AbstractContextManager[Any]]:
    """Yields the patches that replace a process's own event loop, threads, ports and disk space."""
    drawn = random.Random(0)  # so that the same steps give the same run
    yield patch.object(random, "SystemRandom", lambda: drawn)
    yield patch.object(random, "uniform", drawn.uniform)
    yield patch.object(asyncio, "run", loop.run_until_complete)
    yield patch.object(time, "sleep", lambda s: loop.run_until_complete(asyncio.sleep(s)))
    yield patch.object(preparation, "MAX_INLINE", 1 << 30)
    yield patch.object(preparation, "MAX_INLINE_BYTES", 1 << 40)
    yield patch.object(creation, "free_ports", lambda count: list(range(10_000, 10_000 + count)))
    yield patch.object(key_rotation, "probe", network.probe)
    # Cache these: each node and client would verify and parse the same bytes 100 times an hour.
    for module, name in (
        (nacl.bindings, "crypto_sign_open"),
        (nacl.bindings, "crypto_core_ed25519_is_valid_point"),
        (Genesis, "parse"),
        (JoinFile, "parse"),
        (RecoveryFile, "parse"),
        (Configuration, "decode"),
        (Consortium, "decode"),
        (tomllib, "loads"),
        (preparation, "prepare_all"),
        (trust, "read_genesis"),
        (verify, "head_from_genesis"),
    ):
        yield patch.object(module, name, staticmethod(lru_cache(10_000)(getattr(module, name))))
    for kind in (LeaderWatch, Pool, Rates, CpuQuota):  # their clock is a default argument
        bound = kind.__init__.__defaults__
        clocks = tuple(time.monotonic if each is REAL_MONOTONIC else each for each in bound or ())
        yield patch.object(kind.__init__, "__defaults__", clocks)
    yield patch.object(os, "posix_fallocate", lambda file, _, size: os.ftruncate(file, size))

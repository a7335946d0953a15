"""`TestLedger`: starts a consortium, hands out its clients and keys, and advances its clock."""

import math
import tempfile
import threading
from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager, ExitStack, suppress
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path
from typing import Self

from twinledger.client import Identity, Ledger, Rejected, Role, SyncLedger, connect, connect_sync
from twinledger.client.internal.connection import TEST_LEDGERS, LoopThread
from twinledger.client.internal.writing import sender_of
from twinledger.client.operations import withdraw
from twinledger.core.consortium.governance.protocol import KNOWN_VERSIONS, NEWEST_VERSION
from twinledger.core.consortium.identities import find_identity
from twinledger.core.consortium.members import load_consortium
from twinledger.core.inputs.times import microseconds
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.names import IdentityName, MemberName
from twinledger.core.ledger.untrusted import excerpt
from twinledger.devnet.creation import check_members
from twinledger.devnet.layout import DEFAULT_IDENTITY, key_path
from twinledger.mirror.triggers.schedule import Schedule
from twinledger.server.open_files import raise_limit
from twinledger.system.arguments.checking import checked
from twinledger.system.arguments.forms import Time
from twinledger.system.files import platform
from twinledger.testing import folder
from twinledger.testing.nodes import Nodes
from twinledger.testing.triggers import Advance
from twinledger.v1.operation_pb2 import Operation


class TestLedger:
    """A new consortium inside this process, with one real node for each member. Use it in `with`.

    Where a call takes a `name`, that is an identity (member/name), or a member for its admin. The
    default is the first member. Every client in this process follows the ledger's clock, and sees
    the writes of all others at once.

    Args:
        members: The members' names.
        protocol: The protocol version in force. Under 1, approvals, corrections and rules with
            `for` raise PROTOCOL_TOO_OLD. A rule that only reads `now` is added with a warning, and
            only a write fires it. Private series and custody need 3.

    Attributes:
        members: The members that it began with.
    """

    __test__ = False  # pytest would collect a class of this name

    @checked
    def __init__(
        self, members: Sequence[str] = ("utility", "maintenance"), *, protocol: int = NEWEST_VERSION
    ) -> None:
        if not members:
            raise LedgerError(Code.CONFIG_INVALID, "a test ledger needs at least one member")
        check_members(members)
        if protocol not in KNOWN_VERSIONS:
            known = " or ".join(map(str, sorted(KNOWN_VERSIONS)))
            raise LedgerError(Code.CONFIG_INVALID, f"protocol is {known}, not {protocol}")
        self.members: tuple[str, ...] = tuple(members)
        self._protocol = protocol
        self._opened: ExitStack | None = None
        self._lock = threading.RLock()

    def __enter__(self) -> Self:
        """Starts the nodes, in a temporary folder."""
        if self._opened is not None:
            raise LedgerError(Code.BAD_REQUEST, "this test ledger is running already")
        self._opened = ExitStack()
        try:
            self._start(self._opened)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        """Closes the clients, stops the nodes and deletes their folder."""
        opened, self._opened = self._opened, None
        if opened is not None:
            opened.close()

    def _start(self, stack: ExitStack) -> None:
        if not platform.is_linux():
            raise_limit()  # macOS begins with 256 open files
        self._folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="twinledger-")))
        admins = [Identity.generate(f"{member}/{DEFAULT_IDENTITY}") for member in self.members]
        self._identities = {admin.name: admin for admin in admins}
        self._clients: dict[str, SyncLedger] = {}
        self._senders: dict[str, Ledger] = {}
        self._schedule = Schedule(None)
        self._profile, configurations = folder.create(self._folder, admins, self._protocol, stack)
        self._thread, self._nodes = stack.enter_context(LoopThread()), Nodes()
        stack.enter_context(self._thread.enter(self._nodes.running(configurations)))
        TEST_LEDGERS[self._profile.chain_id] = self._nodes.attach
        stack.callback(TEST_LEDGERS.pop, self._profile.chain_id)

    # Clients and keys.

    @checked
    def client(self, name: str | None = None) -> SyncLedger:
        """Returns the blocking client of an identity. It stays open as long as the ledger."""
        identity = self.identity(name)
        with self._lock:
            if identity.name not in self._clients:
                node = f"{identity.member}-1"
                connector = connect_sync(node, profile=self._profile, identity=identity)
                self._clients[identity.name] = self._running().enter_context(connector)
            return self._clients[identity.name]

    @checked
    def connect(self, name: str | None = None) -> AbstractAsyncContextManager[Ledger]:
        """Opens an asynchronous client of an identity, for use in `async with`."""
        identity = self.identity(name)
        return connect(f"{identity.member}-1", profile=self._profile, identity=identity)

    @checked
    def admit(self, name: str, role: Role = Role.OPERATOR) -> Identity:
        """Creates an identity (member/name), has its member's admin admit it, and returns it."""
        new = Identity.generate(name)
        key_proof = new.key_proof if role is Role.ADMIN else b""
        self.client(new.member).identities.admit(name, new.public_key, role, key_proof=key_proof)
        self._identities[name] = new
        return new

    @checked
    def identity(self, name: str | None = None) -> Identity:
        """Returns an admin, or an identity from `admit`, with its key."""
        self._running()
        name = self.members[0] if name is None else name
        identity = self._identities.get(name if "/" in name else f"{name}/{DEFAULT_IDENTITY}")
        if identity is None:
            is_member = name.partition("/")[0] in self.members
            members = f"its members are {', '.join(self.members)}"
            advice = "create it with `admit`" if is_member else members
            detail = f"the test ledger has no key for {excerpt(name)}; {advice}"
            raise LedgerError(Code.BAD_REQUEST, detail)
        return identity

    @checked
    def key_file(self, name: str | None = None) -> Path:
        """Returns an identity's key file, for `Identity.load`."""
        identity = self.identity(name)
        # In a folder of its member: a.b/c and a/b.c would have one file name.
        path = key_path(self._folder / "members" / identity.member, identity.name)
        with self._lock:
            if not path.exists():
                identity.save(path)
        return path

    @checked
    def profile_file(self, name: str | None = None) -> Path:
        """Returns a profile for `connect` or the command line, which names an identity's key."""
        key = self.key_file(name)
        node = f"{self.identity(name).member}-1"
        path = key.with_suffix(".toml")
        with self._lock:
            if not path.exists():
                replace(self._profile, key=key, first_node=node).save(path)
        return path

    # Time.

    @property
    def now(self) -> datetime:
        """The ledger's time, in UTC. It runs like a real clock, and `advance` adds to it."""
        self._running()
        return Timestamp(self._nodes.now_us).to_datetime()

    @checked
    def advance(
        self,
        span: timedelta = timedelta(),
        *,
        days: float = 0,
        hours: float = 0,
        minutes: float = 0,
        seconds: float = 0,
    ) -> None:
        """Moves the clock forward, and triggers each rule when a mirror of its twin's owner would.

        Commands, approvals, proposals and identities expire as usual. Without arguments it only
        does what is due now, such as the rest of a rule's action on each related twin.

        Raises:
            Rejected: the ledger refuses a trigger, as it would refuse a mirror's.
            LedgerError: BAD_REQUEST for a negative span, one beyond 100 years in all, or one in
                which rules need more than 20,000 stops or 600,000 comparisons minute by minute.
        """
        span_s = ((days * 24 + hours) * 60 + minutes) * 60 + seconds + span.total_seconds()
        if not 0 <= span_s * 1e6 < math.inf:
            raise LedgerError(Code.BAD_REQUEST, f"the clock cannot advance by {span_s:g} s")
        with self._lock:
            self._advance(microseconds(self.now) + round(span_s * 1e6))

    @checked
    def advance_to(self, time: Time) -> None:
        """As `advance`, up to a time. A time that has passed is BAD_REQUEST."""
        with self._lock:
            if microseconds(time) < microseconds(now := self.now):
                detail = f"the clock cannot go back: it is {now.isoformat()} already"
                raise LedgerError(Code.BAD_REQUEST, detail)
            self._advance(microseconds(time))

    def _advance(self, end_us: int) -> None:
        nodes = self._nodes
        if nodes.skipped_us + end_us - nodes.now_us > folder.DAYS_MAX * DAY_US:
            detail = f"the clock advances by at most {folder.DAYS_MAX:,} days in all"
            raise LedgerError(Code.BAD_REQUEST, detail)
        Advance(
            nodes,
            self._schedule,
            end_us,
            lambda to: self._thread.run(nodes.skip_to(to)),
            self._submit,
        ).run()
        # Proofs and other processes know only block time. There is no proposal 0, so this makes a
        # block and changes nothing.
        with suppress(Rejected):
            self._submit([withdraw(0)])

    def _submit(self, operations: Sequence[Operation]) -> None:
        """Sends a transaction as the first admin whose key the test has left in force."""
        with self._nodes.snapshot() as state:
            consortium = load_consortium(state)
            for admin in self._identities.values():
                record = find_identity(state, IdentityName(admin.name))
                if (
                    record is not None
                    and (record.role, record.public_key) == (Role.ADMIN, admin.public_key)
                    and not record.revoked
                    and consortium.member(MemberName(admin.member))
                ):
                    break
            else:
                detail = "the test ledger needs the key of an admin to advance; `admit` one first"
                raise LedgerError(Code.BAD_REQUEST, detail)
        self._thread.run(sender_of(self._sender(admin)).commit(operations))

    def _sender(self, admin: Identity) -> Ledger:
        """Returns a client for the ledger's own transactions."""
        if admin.name not in self._senders:
            opening = self._thread.enter(self.connect(admin.name))
            self._senders[admin.name] = self._running().enter_context(opening)
        return self._senders[admin.name]

    def _running(self) -> ExitStack:
        if self._opened is None:
            detail = "the test ledger is not running; write `with TestLedger(...) as test_ledger:`"
            raise LedgerError(Code.BAD_REQUEST, detail)
        return self._opened

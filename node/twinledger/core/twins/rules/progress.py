"""The records in which a rule of the second edition keeps its progress with one twin.

watch/ID/MEMBER/NAME        since when the condition of a `when` is true, and when it last fired
fan-out/ID/MEMBER/NAME      how far its action on each related twin has come
skipped/ID/MEMBER/NAME/PART a related twin that has refused that action, under protocol 3

All versions of a rule share them. Those who administer the twin may read them.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final, final

from twinledger.core.ledger.canonical import CanonicalValue, MapForm
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.state import StateView, split_leaf
from twinledger.core.twins.rules.old_data import NO_DEBT, Debt

WATCHES: Final[bytes] = b"watch/"
FAN_OUTS: Final[bytes] = b"fan-out/"
SKIPPED: Final[bytes] = b"skipped/"

_WATCH: Final = MapForm(acceptance=int, failing=bool, fired=list, late=list, run=list, salt=bytes)
_WATCH_WITH_DEBT: Final = MapForm(
    acceptance=int, debt=list, failing=bool, fired=list, late=list, run=list, salt=bytes
)
_SKIPPED: Final = MapForm(salt=bytes)
_FAN_OUT: Final = MapForm(
    cursor=str,
    done=int,
    failed=int,
    finished=bool,
    salt=bytes,
    time_us=int,
    total=int,
    values=list,
    version=int,
)


@final
class Run:
    """A stretch of time in which a condition is true.

    Attributes:
        since_us: Its beginning, by the writer's clock if the cause had a time of its own.
        until_us: The block time at which it is due. Of a late run, the time of its last sample.
        acted_us: The block time at which it had lasted long enough; 0 until then.
    """

    __slots__ = ("acted_us", "since_us", "until_us")

    def __init__(self, since_us: int, until_us: int, acted_us: int = 0) -> None:
        self.since_us: int = since_us
        self.until_us: int = until_us
        self.acted_us: int = acted_us


@final
class Watch:
    """The memory of a `when` for one twin.

    Attributes:
        acceptance: The position in the chain of the acceptance under which its runs began.
        failing: Whether the condition of a timed rule failed the last time.
        run: The present run of a timed rule. Other rules find it out from the earlier state.
        late: The run among samples that arrived after later ones.
        fired_us: The time of the last firing, if the rule has a dead time.
        late_fired_us: The time of the last firing that a late sample caused, under a dead time.
        debt: What its firings have left out for their age, and still owe.
    """

    __slots__ = ("acceptance", "debt", "failing", "fired_us", "late", "late_fired_us", "run")

    def __init__(self) -> None:
        self.acceptance: int = 0
        self.failing: bool = False
        self.run: Run | None = None
        self.late: Run | None = None
        self.fired_us: int | None = None
        self.late_fired_us: int | None = None
        self.debt: Debt = NO_DEBT

    def content(self) -> list[CanonicalValue]:
        """Returns the values that decide whether it has changed; none if it needs no record."""
        has_fired = self.fired_us is not None or self.late_fired_us is not None
        has_run = self.run is not None or self.late is not None
        if not (has_run or self.failing or has_fired or self.debt != NO_DEBT):
            return []
        fired: list[CanonicalValue] = [self.fired_us, self.late_fired_us]
        debt: list[CanonicalValue] = [self.debt.unsent_us, self.debt.is_unset]
        return [debt, self.failing, fired, _items(self.late), _items(self.run)]

    def encode(self, salt: bytes) -> bytes:
        """Returns the canonical leaf of one that has content."""
        if self.debt != NO_DEBT:
            return _WATCH_WITH_DEBT.encode(self.acceptance, *self.content(), salt)
        return _WATCH.encode(self.acceptance, *self.content()[1:], salt)

    @staticmethod
    def decode(raw: bytes) -> Watch:
        """Reads the record in the state, or raises DATA_DAMAGED."""
        watch = Watch()
        fields = split_leaf(_WATCH_WITH_DEBT if has_debt(raw) else _WATCH, raw)
        watch.acceptance = fields[0]
        watch.failing, fired, late, run, _ = fields[-5:]
        try:
            if has_debt(raw):
                unsent_us, is_unset = fields[1]
                watch.debt = Debt(unsent_us, is_unset)
            watch.fired_us, watch.late_fired_us = fired
            watch.late, watch.run = _run(late), _run(run)
        except TypeError, ValueError:
            raise LedgerError(Code.DATA_DAMAGED, "the record of a rule's condition") from None
        return watch


def has_debt(raw: bytes) -> bool:
    """Returns whether the record of a `Watch` has the entry that protocol 3 adds."""
    return _WATCH_WITH_DEBT.has_size_of(raw)


def _items(run: Run | None) -> list[CanonicalValue]:
    return [] if run is None else [run.since_us, run.until_us, run.acted_us]


def _run(items: list[Any]) -> Run | None:
    if not items:
        return None
    since_us, until_us, acted_us = items
    return Run(since_us, until_us, acted_us)


@dataclass(frozen=True, slots=True)
class FanOut:
    """A rule's last action on each related twin. It takes them in the order of their ids.

    Attributes:
        version: The number of the rule's version that fired.
        time_us: The time of the cause.
        values: The canonical values of the action, as they were computed at the firing. That of
            an assignment that is left out is empty.
        total: The number of related twins at the firing.
        cursor: The last twin that it has reached or tried again; empty before the first.
        done: The twins on which it has acted.
        failed: The twins for which the action was refused, and has not succeeded since.
        finished: Whether no twin is left.
    """

    version: int
    time_us: int
    values: tuple[bytes, ...]
    total: int
    cursor: str = ""
    done: int = 0
    failed: int = 0
    finished: bool = False

    def goes_on(self, version: int) -> bool:
        """Returns whether a trigger continues it while this version of its rule binds the twin."""
        return not self.finished and self.version == version

    def encode(self, salt: bytes) -> bytes:
        """Returns the canonical leaf."""
        values: list[CanonicalValue] = [*self.values]
        return _FAN_OUT.encode(
            self.cursor,
            self.done,
            self.failed,
            self.finished,
            salt,
            self.time_us,
            self.total,
            values,
            self.version,
        )

    @staticmethod
    def decode(raw: bytes) -> FanOut:
        """Reads the record in the state, or raises DATA_DAMAGED."""
        cursor, done, failed, finished, _, time_us, total, values, version = split_leaf(
            _FAN_OUT, raw
        )
        return FanOut(version, time_us, tuple(values), total, cursor, done, failed, finished)


def watch_key(twin_id: str, rule: str) -> bytes:
    """Returns the state key of a `Watch`, given a rule's name without a version."""
    return WATCHES + f"{twin_id}/{rule}".encode()


def fan_out_key(twin_id: str, rule: str) -> bytes:
    """Returns the state key of a `FanOut`, given a rule's name without a version."""
    return FAN_OUTS + f"{twin_id}/{rule}".encode()


def skipped_prefix(twin_id: str, rule: str) -> bytes:
    """Returns the state key of a twin that has refused a `FanOut`, without that twin's id."""
    return SKIPPED + f"{twin_id}/{rule}/".encode()


def encode_skipped(salt: bytes) -> bytes:
    """Returns the record of such a twin. Its key says all."""
    return _SKIPPED.encode(salt)


def decode_skipped(raw: bytes) -> bytes:
    """Returns the salt in that record, or raises DATA_DAMAGED."""
    salt: bytes = split_leaf(_SKIPPED, raw)[0]
    return salt


def find_fan_out(state: StateView, twin_id: str, rule: str) -> FanOut | None:
    """Returns a rule's last fan-out from a twin, or None."""
    raw = state.get(fan_out_key(twin_id, rule))
    return None if raw is None else FanOut.decode(raw)

"""Finds the private series that a name stands for, and the operations that change their readers."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Final, NamedTuple

from twinledger.client import operations
from twinledger.client.operations import Operation
from twinledger.client.records.twins import Twin
from twinledger.core.inputs.findings import Finding, findings
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import MemberName, is_within
from twinledger.core.twins.operations.private_series import SERIES_MAX
from twinledger.core.twins.private.bindings import PrivateSeries, SeriesBinding
from twinledger.core.twins.private.collections import is_custodian, named_holders
from twinledger.core.twins.private.legs import LEGS_WORK_MAX

TOP: Final = "telemetry/"


class Costed(NamedTuple):
    """An operation, and more than the work that it causes."""

    operation: Operation
    work: int


def series_named(twin: Twin, name: str) -> list[PrivateSeries]:
    """Returns the private series at or below a name. As a full path, it means nothing else."""
    exact = [
        series for series in twin.private_series if not name or is_within(TOP + series.name, name)
    ]
    if exact and "/" in name:
        return exact
    return [series for series in twin.private_series if is_within(series.name, name)] or exact


def _readers(binding: SeriesBinding) -> set[str]:
    """Returns the readers that a binding can lose."""
    return {*binding.present_readers, *binding.standing_readers}


class NamedSeries:
    """The private series at or below a name, as one member changes them.

    Attributes:
        owner: The member whose periods it reaches: its own if it has any, and else the twin's.
        periods: The periods of that member that are not erased, by series.
        departed: The readers whose members have left. No new period may name them.
    """

    def __init__(self, twin: Twin, name: str, member: str, limits: Limits, authors: int) -> None:
        self._twin = twin
        self._name = name.removeprefix(TOP)
        self._authors = authors
        self._work_max = limits.max_block_work // 4
        self.records: dict[str, PrivateSeries] = {
            private_series.name: private_series for private_series in series_named(twin, name)
        }
        named_bindings = [
            (record.name, series_binding)
            for record in self.records.values()
            for series_binding in record.bindings
        ]
        self.owner: str = (
            member
            if any(series_binding.owner == member for _, series_binding in named_bindings)
            else twin.owner
        )
        self.periods: dict[str, list[SeriesBinding]] = {}
        self._of_others: list[SeriesBinding] = []
        for series, binding in named_bindings:
            if not binding.erased:
                is_reached = binding.owner == self.owner
                (self.periods.setdefault(series, []) if is_reached else self._of_others).append(
                    binding
                )
        self.departed: set[str] = set()
        self.former_owner: str = "" if self.owner == twin.owner else self.owner

    @property
    def readers(self) -> set[str]:
        """The present readers of the periods that it reaches."""
        return {
            reader
            for bindings in self.periods.values()
            for binding in bindings
            for reader in _readers(binding)
        }

    def note_members(self, members: set[MemberName]) -> None:
        """Takes the consortium's present members."""
        self.departed = {reader for reader in self.readers if named_holders([reader]) - members}

    def share_operations(
        self, readers: set[str], keep_days: int | None, *, adds: bool
    ) -> list[Costed]:
        """Returns the bindings with more readers. With `adds`, the name becomes a private series.

        An erased series is bound again only by its own name. With `adds` its erased period takes
        samples again too.
        """
        alike = defaultdict[tuple[frozenset[str], int, bool], list[str]](list)
        owner = self._twin.owner
        for name in dict.fromkeys([*self.records, *([self._name] if adds else [])]):
            series = self.records.get(name)
            own = series.latest if series and series.latest.owner == owner else None
            current = series.current if series else None
            is_erased = bool(own and own.erased and not current)
            if is_erased and name != self._name:
                continue
            before = frozenset(current.standing_readers if current else [f"member:{owner}"])
            days = own.keep_days if own else 0
            after = before | readers, days if keep_days is None else keep_days
            if current is None or after != (before, days):
                named = (before - self.departed) | readers
                alike[named, after[1], adds and is_erased].append(name)
        bind = partial(operations.bind_series, replaces=True, as_of=self._twin.height)
        return [
            part
            for (named, days, reopens), names in alike.items()
            for part in self._in_parts(
                partial(bind, readers=named, keep_days=days, reopens=reopens),
                names,
                looks_back=any(map(is_custodian, named)),
            )
        ]

    def unshare_operations(self, readers: frozenset[str]) -> list[Costed]:
        """Returns the operations that remove readers."""
        names = [
            name
            for name, periods in self.periods.items()
            if any(not readers.isdisjoint(_readers(period)) for period in periods)
        ]
        build = partial(operations.unshare_series, readers=readers, former_owner=self.former_owner)
        return [*self._in_parts(build, names)]

    def erase_operations(self) -> list[Costed]:
        """Returns the operations that erase its periods."""
        build = partial(operations.erase_series, former_owner=self.former_owner)
        return [*self._in_parts(build, self.periods)]

    def other_owner_warnings(self, readers: frozenset[str] | None = None) -> list[Finding]:
        """Warns of other owners' periods; with `readers`, only of periods with one of them."""
        periods = [
            binding for binding in self._of_others if not readers or readers & _readers(binding)
        ]
        texts = [
            f"the private samples of the time in which {owner} has owned {self._twin.id} stay as"
            f" they are. Only {owner} can unshare or erase them."
            for owner in sorted({period.owner for period in periods})
        ]
        return findings("STILL_STORED", texts, twin=self._twin.id)

    def require_periods(self) -> None:
        """Raises SERIES_ERASED or ACCESS_DENIED if it has series, and reaches nothing of them."""
        if self.records and not self.periods:
            if left := self.other_owner_warnings():
                raise LedgerError(Code.ACCESS_DENIED, left[0].rstrip("."))
            raise LedgerError(Code.SERIES_ERASED, f"{self._name or 'all'} of {self._twin.id}")

    def _in_parts(
        self,
        build: Callable[[str, Sequence[str]], Operation],
        names: Iterable[str],
        *,
        looks_back: bool = False,
    ) -> Iterator[Costed]:
        """Yields operations that each fit a transaction. One for a single series always does."""
        all_series = self._twin.private_series
        lists = {
            (binding.owner, binding.readers, binding.keep_days)
            for series in all_series
            for binding in series.bindings
        }
        base = 3_000 + 750 * len(lists) + sum(len(series.name) + 5 for series in all_series) // 8
        part = list[str]()
        work = base
        for name in names:
            record = self.records[name].encode(bytes(16)) if name in self.records else b""
            more = 160 + self._authors * (75 + 25 * name.count("/")) + len(record) // 4
            if looks_back and not (record and self.records[name].current):
                more += LEGS_WORK_MAX
            more += 4 * len(name)  # which keeps a transaction within the least limit on its bytes
            if part and (work + more > self._work_max or len(part) == SERIES_MAX):
                yield Costed(build(self._twin.id, part), work)
                part = []
                work = base
            part.append(name)
            work += more
        if part:
            yield Costed(build(self._twin.id, part), work)


def in_transactions(
    others: list[list[Operation]], costed: Sequence[Costed], limits: Limits
) -> list[list[Operation]]:
    """Returns transactions with these operations after the others; a single one if that fits."""
    transactions = [[*other] for other in others if other]
    work = 2_000 * len(transactions[-1]) if transactions else limits.max_block_work
    for part in costed:
        work += part.work
        if work > limits.max_block_work // 4 or len(transactions[-1]) >= limits.max_operations:
            transactions.append([])
            work = part.work
        transactions[-1].append(part.operation)
    return transactions

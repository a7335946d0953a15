"""Checks transactions before they are sent: their form, and that they disclose no private value."""

import asyncio
from collections import Counter, deque
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

from twinledger.client.content.contents import Contents
from twinledger.client.content.private_paths import TWINS_MAX
from twinledger.client.operations import Operation
from twinledger.client.plans.rehearsing.history_guard import has_acceptance, old_series, stop
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.twin_lists import for_each
from twinledger.client.sending.guards import check_operations
from twinledger.client.sending.path_checks import private_names
from twinledger.client.sending.plain_values import PlainValues, TwinPath
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import overlap
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.operations.exposure import path_of
from twinledger.core.twins.operations.registry import read_operation
from twinledger.system.consent import OLD_US, current_consent
from twinledger.v1.operation_pb2 import UpdateTwin

if TYPE_CHECKING:
    from twinledger.client.plans.rehearsing.rehearsal import Rehearsal

type _Line = tuple[int, Sequence[Operation]]

_GROUP: Final = 32
"""How many lines have their twins looked up at once."""
_REBINDING: Final = ("accept_rule", "migrate_twin", "transfer_twin")
_PATHS_AT_ONCE: Final = 1_000
_LINKS_MAX: Final = 200_000
"""How many of a file's relationships are remembered."""
_UNREHEARSED_MAX: Final = 2_048
"""Twice as many lines as `submit_many` keeps in flight by default."""


class Screening:
    """Finds the lines of a file of transactions that must not be sent; see `Ledger.screening`.

    Call `check_file` first if the input can be read twice, and `check` before sending each line. It
    asks about each twin once, so it misses a property that becomes private during the run.
    """

    def __init__(self, writer: Writer, contents: Contents, *, is_dry_run: bool) -> None:
        self._session = writer.session
        self._history = writer.planner.history
        self._contents = contents
        self._is_dry_run = is_dry_run
        self._rehearsal: Rehearsal | None = None
        self._is_begun = self._is_whole_file = self._accepts_rules = False
        self._had_history = self._has_new_rules = False
        self._unrehearsed = deque[Sequence[Operation]](maxlen=_UNREHEARSED_MAX)
        """The last lines before the first old sample. The ledger may not have them yet."""
        self._private: dict[str, list[str]] = {}

    async def check_file(
        self, read_lines: Callable[[], Iterable[tuple[int, Sequence[Operation]]]]
    ) -> None:
        """Checks a whole file. Each call of `read_lines` gives all its lines, with their numbers.

        The lines are read in the event loop, so reading them must not wait for input.

        Raises:
            LedgerError: A line is invalid, or would disclose a private value. The error names it.
        """
        self._is_whole_file = True
        try:
            has_history = await self._check_lines(read_lines())
            if has_history:
                await self._rehearse_file(read_lines())
        except LedgerError as error:
            error.detail = f"{error.detail.rstrip('.')}. Nothing was sent".removeprefix(". ")
            raise

    async def look_up(self, transactions: Iterable[Sequence[Operation]]) -> None:
        """Reads ahead for `check`: asks about the twins of several lines at a time."""
        if len(self._private) >= TWINS_MAX:
            self._private.clear()
        changed = {update.twin_id for line in transactions for update in _updates(line)}
        if unknown := [twin_id for twin_id in changed if twin_id not in self._private]:
            await for_each(unknown, self._look_up)

    async def check(self, transaction: Sequence[Operation], line_number: int | None = None) -> None:
        """Raises PROPERTY_IS_PRIVATE if a change lies at, above or below a private property.

        It also raises what `Ledger.submit` would before signing, but names the line.
        """
        with _naming_line(line_number):
            check_operations(transaction, self._session.time.now_us)
            if has_acceptance(transaction):  # it may be the first rule that commands
                self._accepts_rules, self._is_begun = True, self._rehearsal is not None
            if not self._is_whole_file:
                await self._rehearse_line(transaction)
        await self.look_up([transaction])
        if current_consent().public:
            return
        for update in _updates(transaction):
            for path in map(path_of, update.changes):
                if any(overlap(path, private) for private in self._private[update.twin_id]):
                    line = f"line {line_number}" if line_number else "it"
                    detail = f"{excerpt(path)} of {update.twin_id}; {line} was not sent"
                    raise LedgerError(Code.PROPERTY_IS_PRIVATE, detail)

    async def _look_up(self, twin_id: str) -> None:
        try:
            names.twin_id(twin_id)
        except LedgerError:
            self._private[twin_id] = []  # no node accepts the line, and that is its outcome
        else:
            self._private[twin_id] = await self._contents.private_paths(twin_id)

    async def _check_lines(self, lines: Iterable[_Line]) -> bool:
        """Checks all but what old samples would cause; returns whether there are old samples."""
        limits = self._session.limits
        links = _Links(limits)
        first_lines = dict[TwinPath, int]()
        has_history = False
        async for group in _groups(lines):
            await self.look_up(transaction for _, transaction in group)
            for number, transaction in group:
                with _naming_line(number):
                    _check_form(transaction, limits)
                    links.add(transaction)
                await self.check(transaction, number)
                for path in PlainValues(transaction, is_public=current_consent().public).paths:
                    first_lines.setdefault(path, number)
                has_history = has_history or self._has_history(transaction)
            if len(first_lines) >= _PATHS_AT_ONCE:
                await self._check_names(first_lines)
                first_lines.clear()
        await self._check_names(first_lines)
        return has_history

    async def _check_names(self, first_lines: Mapping[TwinPath, int]) -> None:
        """Raises for the first line that nodes would refuse for the name of a value."""
        refusals = await private_names(self._session, first_lines, None)
        if refusals:
            path = min(refusals, key=first_lines.__getitem__)
            with _naming_line(first_lines[path]):
                raise refusals[path]

    def _has_history(self, transaction: Sequence[Operation]) -> bool:
        old_before_us = self._session.time.now_us - OLD_US
        return any(old_series(operation, old_before_us) for operation in transaction)

    async def _rehearse_line(self, transaction: Sequence[Operation]) -> None:
        """Takes a line through the rules. Standard input may end after any line, unlike a file."""
        has_history = self._has_history(transaction)
        self._had_history |= has_history
        rebinds = any(operation.WhichOneof("kind") in _REBINDING for operation in transaction)
        if self._had_history and rebinds:
            self._has_new_rules = True  # any line may now bring them to the old samples
        is_checked = has_history or self._has_new_rules
        self._unrehearsed.append(transaction)
        if is_checked and not self._is_begun:
            self._rehearsal = await self._history.begin(accepts_rules=self._accepts_rules)
            self._is_begun = True
        if self._rehearsal is not None:
            while self._unrehearsed:
                await self._rehearsal.take(self._unrehearsed.popleft())
            if is_checked:
                stop(self._rehearsal.firings(), dry_run=self._is_dry_run)

    async def _rehearse_file(self, lines: Iterable[_Line]) -> None:
        if rehearsal := await self._history.begin(accepts_rules=self._accepts_rules):
            async for group in _groups(lines):
                for number, transaction in group:
                    with _naming_line(number):
                        await rehearsal.take(transaction)
            stop(rehearsal.firings(), dry_run=self._is_dry_run)


async def _groups(lines: Iterable[_Line]) -> AsyncIterator[list[_Line]]:
    """Yields the lines in groups. The error of an invalid line follows the lines before it."""
    group: list[_Line] = []
    try:
        for line in lines:
            group.append(line)
            if len(group) == _GROUP:
                yield group
                group = []
                # Yield to the event loop, so that a long file can be cancelled.
                await asyncio.sleep(0)
    except LedgerError:
        yield group
        raise
    yield group


@contextmanager
def _naming_line(number: int | None) -> Iterator[None]:
    """Makes a LedgerError name a line, if its number is known."""
    try:
        yield
    except LedgerError as error:
        if not number:
            raise
        detail = f"line {number}: {error.detail}" if error.detail else f"line {number}"
        raise LedgerError(error.code, detail) from error


class _Links:
    """The relationships that a file adds, not counting any that the ledger has already."""

    def __init__(self, limits: Limits) -> None:
        self._most = limits.max_relationships
        self._added: set[tuple[str, str, str]] = set()
        self._counts = Counter[tuple[str, str]]()

    def add(self, transaction: Sequence[Operation]) -> None:
        """Raises TOO_MANY_RELATIONSHIPS if the file alone gives a twin more than it may have."""
        for operation in transaction:
            message = operation.relate if operation.HasField("relate") else operation.unrelate
            link = message.source_id, message.name, message.target_id
            ends = ("from", message.source_id), ("to", message.target_id)
            if operation.HasField("unrelate") and link in self._added:
                self._added.remove(link)
                self._counts.subtract(ends)
            elif operation.HasField("relate") and link not in self._added and self._has_room():
                self._added.add(link)
                self._counts.update(ends)
                for end in ends:
                    if self._counts[end] > self._most:
                        detail = (
                            f"the file has more than {self._most:,} {' '.join(end)}; the members"
                            " can raise max_relationships by a vote"
                        )
                        raise LedgerError(Code.TOO_MANY_RELATIONSHIPS, detail)

    def _has_room(self) -> bool:
        return max(len(self._added), len(self._counts)) < _LINKS_MAX


def _check_form(transaction: Sequence[Operation], limits: Limits) -> None:
    """Raises the error with which nodes would refuse a transaction, whatever the ledger holds."""
    if len(transaction) > limits.max_operations:
        detail = f"{len(transaction)} of {limits.max_operations}"
        raise LedgerError(Code.TOO_MANY_OPERATIONS, detail)
    if (
        size := sum(operation.ByteSize() for operation in transaction)
    ) > limits.max_transaction_bytes:
        raise LedgerError(Code.TOO_LARGE, f"{size} of {limits.max_transaction_bytes} bytes")
    for operation in transaction:
        read_operation(operation, limits)


def _updates(transaction: Sequence[Operation]) -> list[UpdateTwin]:
    """Returns a transaction's updates, with those that it puts up for approval."""
    waiting = [inner for outer in transaction for inner in outer.ask_approval.operations]
    updates = [operation.update_twin for operation in (*transaction, *waiting)]
    return [update for update in updates if update.changes]

"""Checks transactions before they are sent: their form, and that they disclose no private value."""

import io
from collections import Counter, deque
from collections.abc import Iterable, Mapping, Sequence
from contextlib import nullcontext
from typing import Final

from twinledger.cli.transactions.lines import errors_in_line, groups_of
from twinledger.client import Code, Ledger, LedgerError, Operation
from twinledger.client.internal.connection import session_of
from twinledger.client.internal.reading import TWINS_MAX, for_each, overlap
from twinledger.client.internal.writing import (
    OLD_US,
    WINDOW,
    PlainValues,
    Rehearsal,
    TwinPath,
    check_operations,
    current_consent,
    has_acceptance,
    old_series,
    planner_of,
    private_names,
    stop,
)
from twinledger.core.ledger import names
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.operations.exposure import path_of
from twinledger.core.twins.operations.registry import read_operation
from twinledger.v1.operation_pb2 import UpdateTwin

_GROUP: Final = 32
"""How many lines have their twins looked up at once."""
_REBINDING: Final = ("accept_rule", "migrate_twin", "transfer_twin")
_PATHS_AT_ONCE: Final = 1_000
_LINKS_MAX: Final = 200_000
"""How many of a file's relationships are remembered."""


class Screening:
    """Keeps plain values of private properties from being sent, before a file's first line is.

    It asks about each twin once, so it misses a property that becomes private during the run.
    """

    def __init__(self, ledger: Ledger, *, is_dry_run: bool = False) -> None:
        self._is_dry_run = is_dry_run
        self._rehearsal: Rehearsal | None = None
        self._is_begun = self._is_whole_file = self._accepts_rules = False
        self._had_history = self._has_new_rules = False
        self._unrehearsed = deque[Sequence[Operation]](maxlen=2 * WINDOW)
        """The last lines before the first old sample. The ledger may not have them yet."""
        self._ledger = ledger
        self._private: dict[str, list[str]] = {}

    async def look_up(self, transactions: Iterable[Sequence[Operation]]) -> None:
        """Learns the private properties of the twins that these update, several twins at a time."""
        if len(self._private) >= TWINS_MAX:
            self._private.clear()
        changed = {update.twin_id for each in transactions for update in _updates(each)}
        if unknown := [twin_id for twin_id in changed if twin_id not in self._private]:
            await for_each(unknown, self._look_up)

    async def _look_up(self, twin_id: str) -> None:
        try:
            names.twin_id(twin_id)
        except LedgerError:
            self._private[twin_id] = []  # no node accepts the line, and that is its outcome
        else:
            self._private[twin_id] = await self._ledger.content.private_paths(twin_id)

    async def check(self, transaction: Sequence[Operation], line_number: int | None = None) -> None:
        """Raises PROPERTY_IS_PRIVATE if a change lies at, above or below a private property.

        It also raises what the SDK's guards would, but names the line.
        """
        with errors_in_line(line_number) if line_number else nullcontext():
            check_operations(transaction, self._ledger.now_us)
            if has_acceptance(transaction):  # it may be the first rule that commands
                self._accepts_rules, self._is_begun = True, self._rehearsal is not None
            if not self._is_whole_file:
                await self._rehearse_line(transaction)
        await self.look_up([transaction])
        for update in () if current_consent().public else _updates(transaction):
            for path in map(path_of, update.changes):
                if any(overlap(path, each) for each in self._private[update.twin_id]):
                    line = f"line {line_number}" if line_number else "it"
                    detail = f"{excerpt(path)} of {update.twin_id}; {line} was not sent"
                    raise LedgerError(Code.PROPERTY_IS_PRIVATE, detail)

    def _has_history(self, transaction: Sequence[Operation]) -> bool:
        old_before_us = self._ledger.now_us - OLD_US
        return any(old_series(each, old_before_us) for each in transaction)

    async def _rehearse_line(self, transaction: Sequence[Operation]) -> None:
        """Takes a line through the rules. Standard input may end after any line, unlike a file."""
        has_history = self._has_history(transaction)
        self._had_history |= has_history
        if self._had_history and any(it.WhichOneof("kind") in _REBINDING for it in transaction):
            self._has_new_rules = True  # any line may now bring them to the old samples
        is_checked = has_history or self._has_new_rules
        self._unrehearsed.append(transaction)
        if is_checked and not self._is_begun:
            self._is_begun, self._rehearsal = (
                True,
                await planner_of(self._ledger).history.begin(accepts_rules=self._accepts_rules),
            )
        if self._rehearsal is not None:
            while self._unrehearsed:
                await self._rehearsal.take(self._unrehearsed.popleft())
            if is_checked:
                stop(self._rehearsal.firings(), dry_run=self._is_dry_run)

    async def _rehearse_file(self, file: io.BufferedIOBase) -> None:
        if rehearsal := await planner_of(self._ledger).history.begin(
            accepts_rules=self._accepts_rules
        ):
            async for group in groups_of(file, _GROUP):
                for line in group:
                    with errors_in_line(line.number):
                        await rehearsal.take(line.operations)
            stop(rehearsal.firings(), dry_run=self._is_dry_run)

    async def _check_names(self, lines: Mapping[TwinPath, int]) -> None:
        """Raises for the first line that nodes would refuse for the name of a value."""
        refusals = await private_names(session_of(self._ledger), lines, None)
        if refusals:
            path = min(refusals, key=lines.__getitem__)
            with errors_in_line(lines[path]):
                raise refusals[path]

    async def check_file(self, file: io.BufferedIOBase) -> None:
        """Checks every line of a file, and goes back to where it began.

        Raises:
            LedgerError: A line is invalid, or would disclose a private value. The error names it.
        """
        start, limits = file.tell(), session_of(self._ledger).limits
        links, self._is_whole_file = _Links(limits), True
        paths, has_history = dict[TwinPath, int](), False
        try:
            async for group in groups_of(file, _GROUP):
                await self.look_up(line.operations for line in group)
                for line in group:
                    with errors_in_line(line.number):
                        _check_form(line.operations, limits)
                        links.add(line.operations)
                    await self.check(line.operations, line.number)
                    values = PlainValues(line.operations, is_public=current_consent().public)
                    for path in values.paths:
                        paths.setdefault(path, line.number)
                    has_history = has_history or self._has_history(line.operations)
                if len(paths) >= _PATHS_AT_ONCE:
                    await self._check_names(paths)
                    paths.clear()
            await self._check_names(paths)
            if has_history:
                file.seek(start)
                await self._rehearse_file(file)
        except LedgerError as error:
            error.detail = f"{error.detail.rstrip('.')}. Nothing was sent".removeprefix(". ")
            raise
        file.seek(start)


class _Links:
    """The relationships that a file adds. Those that the ledger has already are not counted."""

    def __init__(self, limits: Limits) -> None:
        self._most = limits.max_relationships
        self._added: set[tuple[str, str, str]] = set()
        self._counts = Counter[tuple[str, str]]()

    def add(self, transaction: Sequence[Operation]) -> None:
        """Raises TOO_MANY_RELATIONSHIPS if the file alone gives a twin more than it may have."""
        for each in transaction:
            message = each.relate if each.HasField("relate") else each.unrelate
            link = message.source_id, message.name, message.target_id
            ends = ("from", message.source_id), ("to", message.target_id)
            if each.HasField("unrelate") and link in self._added:
                self._added.remove(link)
                self._counts.subtract(ends)
            elif each.HasField("relate") and link not in self._added and self._has_room():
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
    if (size := sum(each.ByteSize() for each in transaction)) > limits.max_transaction_bytes:
        raise LedgerError(Code.TOO_LARGE, f"{size} of {limits.max_transaction_bytes} bytes")
    for operation in transaction:
        read_operation(operation, limits)


def _updates(transaction: Sequence[Operation]) -> list[UpdateTwin]:
    """Returns a transaction's updates, with those that it puts up for approval."""
    operations = [it for each in transaction for it in (each, *each.ask_approval.operations)]
    return [each.update_twin for each in operations if each.update_twin.changes]

"""Closes alarms, and counts them from the end of the twin's history: no state lists them."""

from collections.abc import Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from twinledger.client import missed_alarms, operations
from twinledger.client.missed_alarms import NO_CLOSING, Closing
from twinledger.client.plans.writer import Writer
from twinledger.client.reading import twin_requests
from twinledger.client.reading.best_effort import best_effort
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.twins import TwinUpdate
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.proofs.wording.phrases import moment
from twinledger.system.arguments.forms import Time
from twinledger.system.credentials.identity import Identity
from twinledger.system.warning import warn

EXAMINED_MAX = 5_000
"""The updates that are read to count alarms."""
_UPDATES_AT_ONCE: Final = 100


@frozen
class ClosedAlarms:
    """The result of `Twins.close_alarm`.

    Attributes:
        through_version: The alarms up to this version of the twin are closed.
        count: The alarms that were open until now. It is a lower bound, unless `is_exact`.
        is_exact: False if updates that matter were withheld, pruned or too many to read, or if the
            alarms had no event, so that only a mirror knows them.
        still_open: The later alarms of this name that were seen.
    """

    twin_id: str
    name: str
    through_version: int
    count: int
    is_exact: bool
    still_open: int
    receipt: TransactionReceipt


class ClosingRequest(NamedTuple):
    """The arguments of `Twins.close_alarm`, with names in the ledger's form."""

    twin_id: str
    name: str
    through_version: int | None
    reason: str
    seen_at: Time | None = None


@dataclass(slots=True)
class _Survey:
    """The alarms of one twin and name in its newest updates.

    Attributes:
        unread: The versions up to this one were not read; None before the first read.
        withheld: The newest version that this identity may not read, or 0.
        last: The newest of the closings that reach the furthest.
        times_us: The time of each alarm, by its version.
    """

    reads: Reads
    twin_id: str
    name: str
    unread: int | None = None
    withheld: int = 0
    last: Closing = NO_CLOSING
    times_us: dict[int, int] = field(default_factory=dict)

    async def read_back(self, version: int) -> None:
        """Reads from a version backwards, until no earlier alarm can be open."""
        self.unread = version
        while self.unread > max(self.closed, version - EXAMINED_MAX):
            after = max(self.closed, self.unread - _UPDATES_AT_ONCE)
            await self.read(after, self.unread)
            self.unread = after

    async def read(self, after: int, last: int) -> None:
        """Notes the updates of the versions above `after` up to `last`, all or none."""
        page: list[TwinUpdate] = []
        async with aclosing(self.reads.history(twin_requests.history(self.twin_id, after))) as each:
            async for update in each:
                page.append(update)
                if update.version >= last:
                    break
        for update in page:
            closing = update.operation.close_alarm
            if update.kind is None:
                self.withheld = max(self.withheld, update.version)
            elif update.operation.raise_event.name == self.name:
                self.times_us[update.version] = update.origin.effective_time_us
            elif closing.name == self.name:
                self.last = max(
                    self.last,
                    Closing(
                        closing.through_version,
                        update.version,
                        update.origin.block_time_us,
                        closing.HasField("observed_at_us"),
                    ),
                )

    @property
    def closed(self) -> int:
        """The version through which the closings that were read reach."""
        return self.last.through_version

    @property
    def is_complete(self) -> bool:
        """Whether every open alarm and every closing that matters was read."""
        return self.unread is not None and max(self.unread, self.withheld) <= self.closed

    def open_versions(self) -> list[int]:
        """Returns the alarms that are certainly open: no withheld update can have closed them."""
        return sorted(
            time_us for time_us in self.times_us if time_us > max(self.closed, self.withheld)
        )


async def closing(
    writer: Writer, request: ClosingRequest, timeout_seconds: float | None
) -> tuple[operations.Operation, _Survey, int]:
    """Returns the operation of `close`, the alarms that were read, and the twin's version."""
    session, reads = writer.session, writer.reads
    twin_id, name, given, reason, seen_at = request
    survey = _Survey(reads, twin_id, name)
    is_needless = False
    twin = await reads.twin(twin_id, timeout_seconds) if given is None else None
    through = twin.version if twin else given or 0
    async with best_effort(session, timeout_seconds):
        twin = twin or await reads.twin(twin_id, timeout_seconds)
        await survey.read_back(twin.version)
        is_known = seen_at is None and survey.is_complete and through <= twin.version
        if is_known and not any(version <= through for version in survey.open_versions()):
            is_open = await missed_alarms.may_be_open(writer, twin, name, through, survey.last)
            is_needless = not is_open
    if is_needless:
        detail = f"{name} of {twin_id}" + ("" if given is None else f" up to version {given}")
        raise LedgerError(Code.NO_OPEN_ALARM, detail)
    operation = operations.close_alarm(twin_id, name, through, reason, seen_at=seen_at)
    return operation, survey, twin.version if twin else 0


async def close(
    writer: Writer,
    request: ClosingRequest,
    timeout_seconds: float | None,
    authors: Sequence[Identity],
) -> ClosedAlarms:
    """Does the work of `Twins.close_alarm`, given its twin, name, version and reason."""
    (twin_id, name, given, *_), session = request, writer.session
    operation, survey, version = await closing(writer, request, timeout_seconds)
    through = operation.close_alarm.through_version
    receipt = await writer.commit(operation, timeout_seconds, authors)
    is_exact = False
    previous = receipt.events[0].version - 1
    async with best_effort(session, timeout_seconds):
        if version and previous > version:  # somebody else may have closed them meanwhile
            await survey.read(version, min(previous, version + EXAMINED_MAX))
        is_exact = survey.is_complete and previous <= version + EXAMINED_MAX
    closed = [open_version for open_version in survey.open_versions() if open_version <= through]
    if given is None:
        text = "no version was named, so this also closed any alarm that you have not seen."
        newest = f" The newest is dated {moment(survey.times_us[closed[-1]])}." if closed else ""
        warn([Finding("ALARMS_UNSEEN", text + newest, twin=twin_id, name=name)])
    later = len(survey.open_versions()) - len(closed)
    return ClosedAlarms(
        twin_id, name, through, len(closed), is_exact and bool(closed), later, receipt
    )

"""Sends a command, waits for its answer, and follows a twin's open requests.

The last two believe only the twin's state, which proves that no request is missing. A watch does
not prove that, so it merely tells them when to read the state again.
"""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from enum import StrEnum
from typing import Any, Final

from twinledger.client import operations
from twinledger.client.connection.failures import Rejected
from twinledger.client.connection.session import Session
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.streams import after_block
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import Twin
from twinledger.client.wire import PropertyValue
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.json_form import record_to_json, value_to_json
from twinledger.core.twins.commands import Command

_JUMP_POLL_SECONDS: Final = 0.2
"""How soon a caller that waits for an answer notices that a test ledger has been advanced."""
REREAD_SECONDS: Final = 10.0
"""The longest time between two reads, and so the longest delay by a watch that omits updates."""
_OUTLIVED: Final = (Code.EXPIRED, Code.OUTCOME_UNKNOWN)
"""How a transaction ends whose sender was suspended before or after it was sent."""

_RELEVANT: Final = (None, "send_command", "answer_command", "retire_twin", "transfer_twin")
"""The kinds of updates that change requests. None is a withheld one, which may be of any kind."""


class CommandStatus(StrEnum):
    """The kinds of outcome of a request."""

    SENT = "SENT"
    """It is on the ledger, and the call did not wait for more."""
    ANSWERED = "ANSWERED"
    """A device answered that it succeeded."""
    FAILED = "FAILED"
    """A device answered with an error."""
    EXPIRED = "EXPIRED"
    """Block time reached its deadline without an answer. A device may have acted nevertheless."""


@frozen
class CommandOutcome:
    """The outcome of a request.

    Attributes:
        status: Whether it was answered, failed or expired.
        number: The request's number.
        result: The answer's value; None if there is none.
        error: The device's text if it failed, else None.
        answered_by: The authors of the answer; empty if there is none.
    """

    status: CommandStatus
    number: int
    result: PropertyValue = None
    error: str | None = None
    answered_by: tuple[str, ...] = ()

    def to_json(self) -> Any:
        """Returns its JSON form, in which the result keeps its type."""
        return record_to_json(self, result=value_to_json(self.result))


async def open_requests(
    session: Session, reads: Reads, twin_id: str, *, follow: bool
) -> AsyncGenerator[Command]:
    """Yields each open request once, unless it names another device."""
    own_name = session.identity.name if session.identity else None
    yielded: dict[int, int] = {}  # deadlines by number
    while True:
        # Read again after each request: while the caller worked, others may have been answered.
        twin = await reads.complete_twin(twin_id)
        _require_active(twin)
        now_us = session.time.now_us
        yielded = {number: until for number, until in yielded.items() if until > now_us}
        for command in twin.commands:
            is_open = not command.answered and command.deadline_us > now_us
            if is_open and command.device in (None, own_name) and command.number not in yielded:
                yielded[command.number] = command.deadline_us
                yield command
                break
        else:
            if not follow:
                return
            await _until_changed(reads, twin, REREAD_SECONDS)


async def outcome(
    session: Session, writer: Writer, reads: Reads, twin_id: str, number: int
) -> CommandOutcome:
    """Waits until a request is answered, or until a block at its deadline has it unanswered."""
    has_failed = False
    while True:
        head = await reads.head(None)
        twin = await reads.complete_twin(twin_id)
        request = _request(twin, number)
        if request.answered:
            status = CommandStatus.ANSWERED if request.error is None else CommandStatus.FAILED
            authors = request.origin.authors
            return CommandOutcome(status, number, request.result, request.error, authors)
        if twin.height >= head.header.height and head.header.time_us >= request.deadline_us:
            return CommandOutcome(CommandStatus.EXPIRED, number)
        _require_active(twin)
        left_us = request.deadline_us - session.time.now_us
        if left_us <= 0:
            try:
                left_us = request.deadline_us - await _cause_block(writer, request)
                has_failed = False
            except LedgerError as error:
                # The machine may sleep past that transaction's lifetime, or a test ledger be
                # advanced past it. Its fate says nothing about the request's.
                may_jump = session.time.may_jump and error.code is Code.EXPIRED
                if error.code not in _OUTLIVED or (has_failed and not may_jump):
                    raise
                has_failed = True
        if left_us > 0:
            reread_seconds = _JUMP_POLL_SECONDS if session.time.may_jump else REREAD_SECONDS
            await _until_changed(reads, twin, min(left_us / 1e6, reread_seconds))


def _request(twin: Twin, number: int) -> Command:
    for command in twin.commands:
        if command.number == number:
            return command
    hidden = ", or this identity may not read it" if twin.partial else ""
    raise LedgerError(Code.COMMAND_NOT_FOUND, f"request {number} of {twin.id}{hidden}")


def _require_active(twin: Twin) -> None:
    if twin.retired:
        raise LedgerError(Code.TWIN_RETIRED, f"{twin.id}; no request to it can be answered")


async def _cause_block(writer: Writer, request: Command) -> int:
    """Returns the time of a new block: on an idle ledger, block time stands still.

    The transaction answers request 0, which never exists, so it is rejected and changes nothing.
    """
    operation = operations.answer_command(request.twin_id, request.name, 0)
    try:
        receipt = await writer.sender.commit([operation])
    except Rejected as rejected:
        receipt = rejected.receipt
    return receipt.block_time_us


async def _until_changed(reads: Reads, twin: Twin, seconds: float) -> None:
    """Returns when a twin's requests may have changed, or after `seconds`."""
    with suppress(TimeoutError):
        updates = reads.watch([twin.id], "", after_block(twin.height))
        async with aclosing(updates), asyncio.timeout(seconds):
            async for update in updates:
                if update.kind in _RELEVANT:
                    return

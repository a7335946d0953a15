"""Turns shipping events into offers, and receiving events into acceptances.

The importer signs only for its own member, and only if the event names that member on its side.
"""

from collections.abc import Iterable, Sequence
from contextlib import aclosing
from typing import Final, NamedTuple

from twinledger.bulk.importing.comparison import Comparison
from twinledger.bulk.importing.delivery import Delivery
from twinledger.bulk.importing.format_planner import Client
from twinledger.bulk.records import Position
from twinledger.client.approvals.approvals import Approvals
from twinledger.client.custody import CustodyChanges
from twinledger.client.reading.custody import custodians, read_custody
from twinledger.client.records.approvals import Approval
from twinledger.client.records.custody import Custody, limit_sentences
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import twin_name
from twinledger.core.ledger.names import member_of
from twinledger.core.proofs.wording.phrases import moment, plural
from twinledger.core.twins.approvals import OPEN_MAX, ApprovalStatus
from twinledger.plugins.epcis.documents.events import STEPS, Event
from twinledger.plugins.epcis.importing.log import Entry
from twinledger.plugins.epcis.importing.packing import PARTS_MAX, Packing
from twinledger.plugins.epcis.importing.parties import Parties
from twinledger.system.warning import redirected
from twinledger.v1.custody_pb2 import HandOver

NOTE: Final = "EPCIS shipping event"
"""The note of the hand-overs that an import offers."""
_DECLARED: Final = "An EPCIS error declaration"
_VOIDED: Final = "An EPCIS event has voided the shipping"
_CLOSED_MAX: Final = 2_000
_ENTRIES_MAX: Final = 100
_LINES_MAX: Final = 10
_UNSEEN: Final = Finding(
    Code.ALARM_UNSEEN, "an import accepts no twin that has an open alarm", Weight.STOP
)


class _NoHandOverError(Exception):
    """An event makes no hand-over of a twin. The argument says why."""


class Offer(NamedTuple):
    """The hand-over of a twin with its parts."""

    twin_id: str
    receiver: str
    time_us: int


def things_of(event: Event) -> Sequence[str]:
    """Returns the twins that an event ships or receives."""
    return [event.parent] if event.parent and event.type == "AggregationEvent" else event.objects


class Shipments:
    """The hand-overs of one comparison.

    Attributes:
        met: The twins in the hand-overs that this identity may read. They exist, even if hidden.
        unseen_alarm: The error for an acceptance that was refused because of an alarm, if any.
    """

    def __init__(
        self, member: str, parties: Parties, protocol: int, timeout_seconds: float | None
    ) -> None:
        self._has_custody = Feature.CUSTODY.is_in(protocol)
        self._member = member
        self._parties = parties
        self._timeout_seconds = timeout_seconds
        self.met: set[str] = set()
        self.unseen_alarm: LedgerError | None = None
        self._approvals: dict[str, list[tuple[Approval, HandOver]]] = {}
        self._withdrawals: dict[int, str] = {}
        self._acceptances: dict[int, Approval] = {}
        self._offers: dict[str, Offer] = {}
        self._arriving: dict[str, int] = {}
        self._alarmed: set[str] = set()
        self._open_count = 0
        self._lines: list[str] = []
        self._voided: dict[str, int] = {}

    async def read(self, client: Client) -> None:
        """Reads the open hand-overs, and the newest of the others."""
        if not self._has_custody:
            return
        approvals = Approvals(*client)
        known = dict[int, Approval]()
        async with aclosing(approvals.list(closed=True)) as newest:
            async for latest in newest:
                known[latest.number] = latest
                if len(known) == _CLOSED_MAX:
                    known |= {
                        older.number: older async for older in approvals.list(before=latest.number)
                    }
                    break
        for approval in known.values():
            is_own = member_of(approval.asked.identity) == self._member
            if is_own and approval.status is ApprovalStatus.OPEN:
                self._open_count += 1
            # An acceptance must not sign anything else.
            if all(operation.HasField("hand_over") for operation in approval.operations):
                for move in (operation.hand_over for operation in approval.operations):
                    self._approvals.setdefault(move.twin_id, []).append((approval, move))
        self.met.update(self._approvals)

    @property
    def accepts(self) -> bool:
        """Whether it accepts a hand-over."""
        return bool(self._acceptances)

    def comes_from_another(self, event: Event) -> bool:
        """Returns whether its twins are another member's to create."""
        return self._parties.member(event, "source")[0] not in ("", self._member)

    async def plan(
        self,
        client: Client,
        comparison: Comparison,
        entries: Sequence[Entry],
        wrong: Iterable[Event],
        packing: Packing,
    ) -> None:
        """Plans the hand-overs of events in the order of time, and says why others make none."""
        self._plan_withdrawals(entries, wrong)
        skipped: dict[str, list[str]] = {}
        for position, event, _ in (entry for entry in entries if entry.event.step in STEPS[:2]):
            twin_ids = packing.outermost(things_of(event))
            if not twin_ids:
                why = "it names only quantities, and a lot cannot be handed over"
                skipped.setdefault(why, []).append(f"{event.step} at {moment(event.time_us)}")
            for twin_id in twin_ids:
                try:
                    if event.step == "shipping":
                        await self._plan_offer(client, comparison, event, twin_id, packing)
                    else:
                        await self._plan_acceptance(client, comparison, event, twin_id, position)
                except _NoHandOverError as error:
                    subject = f"{event.step} of {twin_name(twin_id)} at {moment(event.time_us)}"
                    skipped.setdefault(error.args[0], []).append(subject)
        self._report(comparison, skipped)

    def _report(self, comparison: Comparison, skipped: dict[str, list[str]]) -> None:
        comparison.new["hand_overs"] += len(self._lines)
        comparison.notes += self._lines[:_LINES_MAX]
        if more := len(self._lines[_LINES_MAX:]):
            comparison.notes.append(f"and {plural(more, 'more hand-over')}")
        for why, (first, *others) in [*skipped.items()][:_LINES_MAX]:
            subject = f"{first}, and {len(others):,} more" if others else first
            text = f"No hand-over for the {subject}: {why}."
            comparison.warnings.append(Finding("NO_HAND_OVER", text))
        if count := sum(map(len, skipped.values())):
            comparison.losses["hand-overs of shipped or received things"] += count

    def _plan_withdrawals(self, entries: Sequence[Entry], wrong: Iterable[Event]) -> None:
        """Withdraws the open offers of events that are declared wrong or voided."""
        standing = {
            Offer(twin_id, self._parties.member(event, "destination")[0], event.time_us)
            for _, event, _ in entries
            if event.step == "shipping"
            for twin_id in things_of(event)
        }
        for event in (event for event in wrong if event.step == "shipping"):
            for approval, offer in self._own_offers(things_of(event)):
                if offer.time_us == event.time_us and offer not in standing:
                    self._withdraw(approval, offer, _DECLARED)
        for _, event, _ in entries:
            if event.step == "void_shipping" and not self.comes_from_another(event):
                self._voided |= dict.fromkeys(things_of(event), event.time_us)
                for approval, offer in self._own_offers(things_of(event)):
                    if offer.time_us <= event.time_us:
                        self._withdraw(approval, offer, _VOIDED)

    def _own_offers(self, twin_ids: Iterable[str]) -> list[tuple[Approval, Offer]]:
        return [
            (approval, Offer(move.twin_id, move.receiver, move.observed_at_us))
            for twin_id in twin_ids
            for approval, move in self._approvals.get(twin_id, ())
            if member_of(approval.asked.identity) == self._member and approval.reason == NOTE
        ]

    def _withdraw(self, approval: Approval, offer: Offer, reason: str) -> None:
        if approval.status is ApprovalStatus.OPEN and approval.number not in self._withdrawals:
            self._withdrawals[approval.number] = reason
            what = f"offers {twin_name(offer.twin_id)} to {offer.receiver}"
            self._lines.append(f"you withdraw approval {approval.number}, which {what}")

    def _sides(self, event: Event, own_side: str, other_side: str) -> tuple[str, str]:
        """Returns the other member or why it is unknown, if the importer is on its own side."""
        if not self._has_custody:
            raise _NoHandOverError(Feature.CUSTODY.missing().detail)
        own, why = self._parties.member(event, own_side)
        if own != self._member:
            raise _NoHandOverError(why or f"its {own_side} is {own}, for whom you cannot sign")
        other, why = self._parties.member(event, other_side)
        if other == own:
            raise _NoHandOverError(f"it stays with {own}")
        return other, why

    async def _plan_offer(
        self, client: Client, comparison: Comparison, event: Event, twin_id: str, packing: Packing
    ) -> None:
        receiver, why = self._sides(event, "source", "destination")
        if why:
            raise _NoHandOverError(why)
        offer = Offer(twin_id, receiver, event.time_us)
        custody = None if _is_new(comparison, twin_id) else await _custody(client, twin_id)
        if self._voided.get(twin_id, -1) >= event.time_us:
            raise _NoHandOverError("a later event voids it")
        if self._was_offered(offer, custody):
            comparison.present["hand_overs"] += 1
            return
        if not _is_new(comparison, twin_id):
            self._check_holder(offer, custody)
        if twin_id in self._offers or self._open(twin_id):
            raise _NoHandOverError("an earlier offer of it is still open")
        if self._open_count + len(self._offers) >= OPEN_MAX:
            raise _NoHandOverError(f"a member can have {OPEN_MAX} open offers; import again later")
        parts = packing.parts(twin_id)
        if await packing.has_changed([twin_id, *parts], event.time_us):
            raise _NoHandOverError("it was packed or unpacked since; hand it over yourself")
        await self._check_parts(client, offer, parts, comparison)
        self._offers[twin_id] = offer
        what = twin_name(twin_id) + (f" with {plural(len(parts), 'part')}" if parts else "")
        if custody is None and twin_id in self._arriving:
            what += " with its parts"
        when = moment(event.time_us)
        self._lines.append(f"you offer {what} to {receiver} as of {when}; {receiver} must accept")

    def _was_offered(self, offer: Offer, custody: Custody | None) -> bool:
        for entry in custody.entries if custody else ():
            if (entry.receiver, entry.since_us) == offer[1:]:
                return True
        for approval, move in self._approvals.get(offer.twin_id, ()):
            is_same = (move.giver, move.receiver, move.observed_at_us) == (self._member, *offer[1:])
            if not is_same or member_of(approval.asked.identity) != self._member:
                continue
            if approval.status in (ApprovalStatus.OPEN, ApprovalStatus.EXECUTED):
                return True
            if approval.closed and approval.closed.reason != _DECLARED:
                raise _NoHandOverError(f"approval {approval.number} was {approval.status}")
        return False

    def _check_holder(self, offer: Offer, custody: Custody | None) -> None:
        since_us = self._arriving.get(offer.twin_id)
        if since_us is None:
            if custody is None:
                raise _NoHandOverError("you do not have it")
            if custody.custodian != self._member:
                raise _NoHandOverError(f"it is with {custody.custodian}")
            since_us = custody.since_us or 0
        if since_us > offer.time_us:
            raise _NoHandOverError("it has changed hands since")

    async def _check_parts(
        self, client: Client, offer: Offer, parts: list[str], comparison: Comparison
    ) -> None:
        if len(parts) > PARTS_MAX:
            raise _NoHandOverError(f"it has over {PARTS_MAX} parts; hand them over in groups")
        older = [
            part for part in parts if not (_is_new(comparison, part) or part in self._arriving)
        ]
        for part, record in (await custodians(client.reads, older)).items():
            if not record or record.custodian != self._member or record.since_us > offer.time_us:
                raise _NoHandOverError(f"you did not have its part {twin_name(part)} at that time")

    def _open(self, twin_id: str) -> list[tuple[Approval, HandOver]]:
        """Returns the offers of a twin by their givers that stay open after this import."""
        return [
            (approval, move)
            for approval, move in self._approvals.get(twin_id, ())
            if approval.status is ApprovalStatus.OPEN
            and member_of(approval.asked.identity) == move.giver
            and approval.number not in (*self._withdrawals, *self._acceptances)
        ]

    async def _plan_acceptance(
        self, client: Client, comparison: Comparison, event: Event, twin_id: str, position: Position
    ) -> None:
        giver, _ = self._sides(event, "destination", "source")
        if twin_id in self._arriving or twin_id in self._alarmed:
            return
        for approval, move in self._open(twin_id):
            if move.receiver == self._member and giver in ("", move.giver):
                stated_us = move.observed_at_us or approval.asked.origin.block_time_us
                if stated_us <= event.time_us:
                    await self._accept(client, comparison, event, approval, position)
                    return
        if not await self._was_received(client, event, twin_id):
            raise _NoHandOverError("no offer to you of that time or earlier is open")
        comparison.present["hand_overs"] += 1

    async def _was_received(self, client: Client, event: Event, twin_id: str) -> bool:
        custody = await _custody(client, twin_id)
        moves = (
            [(str(entry.receiver), entry.since_us) for entry in custody.entries] if custody else []
        )
        moves += [
            (move.receiver, move.observed_at_us)
            for approval, move in self._approvals.get(twin_id, ())
            if approval.status is ApprovalStatus.EXECUTED and custody is None
        ]
        earlier = [(receiver, at_us) for receiver, at_us in moves if at_us <= event.time_us]
        if not earlier:
            return False
        last_receiver, _ = max(earlier, key=lambda move: move[1])
        return last_receiver == self._member

    async def _accept(
        self,
        client: Client,
        comparison: Comparison,
        event: Event,
        approval: Approval,
        position: Position,
    ) -> None:
        moves = [operation.hand_over for operation in approval.operations]
        number = approval.number
        named = {*things_of(event), *event.objects}
        look = Step.SHOW_APPROVAL.inline(number=number)
        if any(
            move.receiver != self._member or not (move.container or move.twin_id in named)
            for move in moves
        ):
            raise _NoHandOverError(f"approval {number} offers more than it names; see {look}")
        approvals = Approvals(*client)
        conditions = (
            await approvals.preview(number, timeout_seconds=self._timeout_seconds)
        ).conditions
        if alarms := " ".join(
            sentence for condition in conditions for sentence in condition.alarm_sentences
        ):
            self._alarmed.update(move.twin_id for move in moves)
            comparison.refuse(position, _UNSEEN, detail := alarms.removesuffix("."))
            step = f"Accept it with the command that {look} prints, and import again."
            self.unseen_alarm = LedgerError(Code.ALARM_UNSEEN, detail, next_step=step)
            return
        try:
            with redirected(lambda _: None):
                await approvals.approve(number, approval.hash, seen=0, dry_run=True)
        except LedgerError as error:
            if error.code is Code.CONNECTION_LOST:
                raise
            raise _NoHandOverError(error.summary.removesuffix(".")) from None
        comparison.warnings += (
            Finding("CONDITION", sentence, Weight.NOTE) for sentence in limit_sentences(conditions)
        )
        self._acceptances[number] = approval
        self._arriving |= {move.twin_id: move.observed_at_us or 2**62 for move in moves}
        parts = f" with {plural(len(moves) - 1, 'part')}" if moves[1:] else ""
        self._lines.append(
            f"you accept {twin_name(moves[0].twin_id)}{parts} from {moves[0].giver}"
            f" (approval {number}); the ledger shows no open alarm"
        )

    async def send_answers(self, client: Client, delivery: Delivery) -> None:
        """Withdraws and accepts. That comes first, since unpacking would spoil an offer."""
        approvals = Approvals(*client)
        timeout_seconds = self._timeout_seconds
        for number, reason in self._withdrawals.items():
            answer = await approvals.withdraw(number, reason, timeout_seconds=timeout_seconds)
            delivery.note_recorded("hand_overs", 1, [*filter(None, [answer.receipt])])
        for number, approval in self._acceptances.items():
            answer = await approvals.approve(
                number, approval.hash, seen=0, timeout_seconds=timeout_seconds
            )
            if not answer.executed:
                detail = (
                    f"approval {number} is signed, but not executed: {answer.code or 'it waits'}"
                )
                raise LedgerError(Code.BAD_HAND_OVER, detail)
            delivery.note_recorded("hand_overs", 1, [*filter(None, [answer.receipt])])

    async def send_offers(self, client: Client, delivery: Delivery) -> None:
        """Offers the twins, once they are packed."""
        for twin_id, receiver, time_us in self._offers.values():
            result = await CustodyChanges(client.writer).hand_over(
                twin_id,
                receiver,
                at=Timestamp(time_us),
                note=NOTE,
                with_parts=True,
                timeout_seconds=self._timeout_seconds,
            )
            receipt = result.approval.receipt if result.approval else result.receipt
            delivery.note_recorded("hand_overs", 1, [*filter(None, [receipt])])


def _is_new(comparison: Comparison, twin_id: str) -> bool:
    return twin_id in comparison.models and twin_id not in comparison.existing


async def _custody(client: Client, twin_id: str) -> Custody | None:
    with suppress_codes(Code.TWIN_NOT_FOUND):
        return await read_custody(client.reads, twin_id, _ENTRIES_MAX)
    return None

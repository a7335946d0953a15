"""`ledger.custody`: hands twins over, reads who has them, and records that one is lost."""

from collections.abc import Iterator, Sequence
from contextlib import aclosing
from dataclasses import replace
from pathlib import Path
from typing import Final, NamedTuple

from twinledger.client import operations
from twinledger.client.approvals.asker import Asker
from twinledger.client.approvals.conditions import require_no_alarm
from twinledger.client.approvals.reading import ApprovalReads
from twinledger.client.content.contents import Contents
from twinledger.client.content.opening import Opener
from twinledger.client.operations import Operation
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.custody import custodians, read_custody
from twinledger.client.reading.single_node import read_consortium
from twinledger.client.records.approvals import EXPIRES_SECONDS, AskedApproval, AskingTerms
from twinledger.client.records.custody import Custody
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.simulations import Simulation
from twinledger.client.records.twins import Twin
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger import names
from twinledger.core.ledger.content.reference import FILE
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.proofs.wording.phrases import moment, plural
from twinledger.core.queries.handing_over import CONTAINS
from twinledger.core.twins.access import CUSTODY_FILES
from twinledger.core.twins.custody import CLOCK_LEAD_US_MAX, CustodyRecord
from twinledger.core.twins.private.legs import legs_left
from twinledger.system.arguments.checking import checked_methods
from twinledger.system.arguments.forms import Count, FiniteSeconds, Seconds, Time
from twinledger.system.arguments.names import LinkName, TwinName
from twinledger.system.credentials.identity import Identity
from twinledger.system.warning import warn

PARTS_MAX: Final = 500
"""The parts that are looked for. An approval holds fewer, unless the limits were raised."""
_SUFFIX_LENGTH_MAX: Final = 8
_FEW_LEGS: Final = 10


@frozen
class HandOver:
    """The result of `CustodyChanges.hand_over`. It has exactly one of the last three.

    Attributes:
        parts: The twins that go with it.
        approval: The approval that waits for the receiver.
        receipt: The receipt, if all had signed, so that it has taken place.
        simulation: What such a hand-over would do, after a dry run.
    """

    twin_id: str
    giver: str
    receiver: str
    parts: tuple[str, ...]
    approval: AskedApproval | None = None
    receipt: TransactionReceipt | None = None
    simulation: Simulation | None = None


class HandOverRequest(NamedTuple):
    """The arguments of `CustodyChanges.hand_over`, with names in the ledger's form."""

    twin_id: str
    receiver: str
    at: Time | None = None
    note: str = ""
    with_parts: bool | None = None
    relationship: str = CONTAINS


@checked_methods
class CustodyChanges:
    """The custody of a ledger's twins, as `ledger.custody`. Changing it needs protocol 3."""

    def __init__(self, writer: Writer) -> None:
        self._writer = writer

    async def get(self, twin_id: TwinName, *, limit: Count = 100, before: Count = 0) -> Custody:
        """Returns who has a twin, with its newest entries, or those below the number `before`.

        Raises:
            LedgerError: TWIN_NOT_FOUND.
        """
        return await read_custody(self._writer.reads, twin_id, limit, before)

    async def hand_over(
        self,
        twin_id: TwinName,
        receiver: str,
        *,
        at: Time | None = None,
        note: str = "",
        photo: Path | str | None = None,
        with_parts: bool | None = None,
        relationship: LinkName = CONTAINS,
        expires_seconds: FiniteSeconds = EXPIRES_SECONDS,
        dry_run: bool = False,
        authors: Sequence[Identity] = (),
        timeout_seconds: Seconds | None = None,
    ) -> HandOver:
        """Offers a twin that this member has to another, whose operator then approves that.

        After a `report`, the owner can do so in place of the custodian.

        Args:
            twin_id: The twin.
            receiver: The member that takes it.
            at: When it changed hands. By default that is when the receiver accepts.
            note: A note for the record.
            photo: A file to attach, for the giver, the receiver and the owner.
            with_parts: Whether the twins that it contains go with it, and those that they contain.
                It must be given if there are any.
            relationship: The relationship from a twin to those that it contains.
            expires_seconds: How long it can be accepted; at most 30 days.
            dry_run: Only check it.
            authors: With an operator of the receiver among them, it takes place at once, if
                the ledger shows you that no twin has an open alarm; else ALARM_UNSEEN.
            timeout_seconds: The timeout of each read and transaction.

        Raises:
            LedgerError: NOT_CUSTODIAN, HAND_OVER_PENDING, PARTS_UNDECIDED, BAD_HAND_OVER,
                BAD_HAND_OVER_TIME or PROTOCOL_TOO_OLD among others, before anything is sent.
        """
        writer, seconds = self._writer, timeout_seconds
        request = HandOverRequest(twin_id, receiver, at, note, with_parts, relationship)
        signers = [*writer.co_authors(authors), *writer.sender.co_authors]
        custody, changes = await prepare_hand_over(writer, request, signers, seconds)
        parts = tuple(change.hand_over.twin_id for change in changes[1:])
        result = HandOver(twin_id, custody.custodian, receiver, parts)
        is_direct = receiver in {
            _own_member(writer),
            *(signer.partition("/")[0] for signer in signers),
        }
        if signers and not is_direct:
            advice = "Hand it over without one. The offer asks everybody who must agree."
            raise LedgerError(
                Code.BAD_HAND_OVER, f"no second key is {receiver}'s", next_step=advice
            )

        async def send(*, dry_run: bool) -> HandOver:
            if not is_direct:
                reason = reason_for(changes)
                terms = AskingTerms(reason, (), expires_seconds, dry_run, seconds)
                return replace(result, approval=await Asker(writer, terms).ask(changes))
            if signers and not (custody.report and receiver == custody.owner):
                previews = await ApprovalReads(writer.session, None).conditions(changes, seconds)
                require_no_alarm([twin_id, *parts], previews, receiver)
            outcome = await writer.apply(changes, seconds, authors, dry_run)
            if isinstance(outcome, Simulation):
                return replace(result, simulation=outcome)
            return replace(result, receipt=outcome)

        if photo is not None and not dry_run:
            await send(dry_run=True)  # a hand-over that cannot take place leaves no file
            await _attach(writer, changes[0], custody, Path(photo), seconds)
        return await send(dry_run=dry_run)

    async def report(
        self,
        twin_id: TwinName,
        reason: str,
        *,
        lost: bool,
        at: Time | None = None,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Records, as a twin's owner, that its custodian has `lost` it, or else does not answer.

        The custodian stays. From then on the owner can hand the twin over in its place.
        """
        operation = await prepare_report(self._writer, twin_id, reason, lost=lost, at=at)
        return await self._writer.commit(operation, timeout_seconds)


async def prepare_report(
    writer: Writer, twin_id: str, reason: str, *, lost: bool, at: Time | None = None
) -> Operation:
    """Returns the operation of `CustodyChanges.report`."""
    custodian = (await read_custody(writer.reads, twin_id)).custodian
    return operations.report_custody(twin_id, custodian, reason, lost=lost, at=at)


async def prepare_hand_over(
    writer: Writer, request: HandOverRequest, signers: Sequence[str], timeout_seconds: float | None
) -> tuple[Custody, list[Operation]]:
    """Returns a twin's custody, and the operations that hand it over with its parts.

    `signers` are the identities that sign besides this client's.
    """
    twin_id = request.twin_id
    receiver = names.member(request.receiver)
    state = await writer.session.read(read_consortium, timeout_seconds)
    Feature.CUSTODY.require(state.protocol_in_force)
    if state.consortium.member(receiver) is None:
        raise LedgerError(Code.MEMBER_NOT_FOUND, receiver)
    custody = await read_custody(writer.reads, twin_id)
    members = {_own_member(writer), *(signer.partition("/")[0] for signer in signers)}
    _require_giver(custody, members, receiver)
    first = operations.hand_over(
        twin_id, custody.custodian, receiver, at=request.at, note=request.note
    )
    if first.hand_over.observed_at_us > writer.session.time.now_us + CLOCK_LEAD_US_MAX:
        when = moment(first.hand_over.observed_at_us)
        raise LedgerError(Code.BAD_HAND_OVER_TIME, f"{when} is in the future")
    changes = [first]
    changes += await _parts(writer, first, request, timeout_seconds)
    await _refuse_pending(
        writer, custody, {change.hand_over.twin_id for change in changes}, timeout_seconds
    )
    return custody, changes


def reason_for(changes: Sequence[Operation]) -> str:
    """Returns the reason of the approval that holds a hand-over."""
    return changes[0].hand_over.note or "hand-over"


def _own_member(writer: Writer) -> str:
    return names.member_of(writer.sender.signer().identity)


def _require_giver(custody: Custody, members: set[str], receiver: str) -> None:
    detail = f"{custody.twin_id} is with {custody.custodian}"
    if receiver == custody.custodian:
        raise LedgerError(Code.BAD_HAND_OVER, f"{detail} already")
    if custody.custodian in members or (custody.report and custody.owner in members):
        return
    if custody.owner in members:
        detail += ". If that has lost it or does not answer, report so first"
    raise LedgerError(Code.NOT_CUSTODIAN, detail)


async def _parts(
    writer: Writer, first: Operation, request: HandOverRequest, timeout_seconds: float | None
) -> list[Operation]:
    """Returns the hand-overs of all that a twin contains, each after that of its container."""
    outermost, name = first.hand_over, request.relationship
    changes = list[Operation]()
    met = {outermost.twin_id}
    containers = [outermost.twin_id]
    for container in containers:  # the list grows
        twin = await writer.reads.twin(container, timeout_seconds)
        inside = [
            relationship.target_id
            for relationship in twin.relationships
            if relationship.name == name
        ]
        inside = [
            twin_id for twin_id in inside if twin_id not in met and request.with_parts is not False
        ]
        warn(_full_series(twin))
        if len(met) + len(inside) > PARTS_MAX and request.with_parts:
            detail = f"{outermost.twin_id} has over {PARTS_MAX} parts; hand them over in groups"
            raise LedgerError(Code.APPROVAL_TOO_LARGE, detail)
        met.update(inside)
        holders = await custodians(writer.reads, inside)
        if holders and not request.with_parts:
            detail = f"{container} contains {plural(len(holders), 'twin')}, such as {min(holders)}"
            raise LedgerError(Code.PARTS_UNDECIDED, detail)
        for part, holder in holders.items():
            _check_part(f"{part}, which {container} contains,", holder, first)
            changes.append(
                operations.hand_over(
                    part,
                    outermost.giver,
                    outermost.receiver,
                    at=request.at,
                    container=container,
                    relationship=name,
                )
            )
            containers.append(part)
    return changes


def _full_series(twin: Twin) -> Iterator[Finding]:
    """Yields a warning for each private series that can soon give no custodian its leg."""
    for series in twin.private_series:
        if (left := legs_left(series, twin.private_series)) is not None and left < _FEW_LEGS:
            text = (
                f"{series.name} of {twin.id} has room for {plural(left, 'more leg')}. Custodians"
                " after that cannot read it, so have its owner record under a new name."
            )
            yield Finding("SERIES_NEARLY_FULL", text, twin=twin.id, series=series.name)


def _check_part(part: str, record: CustodyRecord | None, first: Operation) -> None:
    outermost = first.hand_over
    if record is None or record.custodian != outermost.giver:
        holder = record.custodian if record else "somebody else"
        raise LedgerError(Code.NOT_CUSTODIAN, f"{part} is with {holder}")
    if outermost.HasField("observed_at_us") and outermost.observed_at_us < record.since_us:
        detail = f"{part} came to {outermost.giver} only on {moment(record.since_us)}"
        raise LedgerError(Code.BAD_HAND_OVER_TIME, detail)


async def _refuse_pending(
    writer: Writer, custody: Custody, twin_ids: set[str], timeout_seconds: float | None
) -> None:
    """Refuses a second offer. Of two that are made in the same moment, only one can be accepted."""
    reads = ApprovalReads(writer.session, None)
    # Anybody can ask about any twin, and must not hold it up by that. Nor must a custodian that
    # the owner has reported.
    if not custody.report:
        givers = {custody.custodian}
    elif _own_member(writer) == custody.owner:
        givers = {custody.owner}
    else:
        givers = {custody.custodian, custody.owner}
    async with aclosing(reads.many(0, open_only=True)) as approvals:
        async for approval in approvals:
            offers = (operation.hand_over for operation in approval.operations)
            offer = next((hand_over for hand_over in offers if hand_over.twin_id in twin_ids), None)
            if offer is None or names.member_of(approval.asked.identity) not in givers:
                continue
            _, preview = await reads.one(approval.number, timeout_seconds, with_preview=True)
            if not preview.outdated and offer.giver == custody.custodian:
                detail = f"approval {approval.number} offers {offer.twin_id} to {offer.receiver}"
                raise LedgerError(Code.HAND_OVER_PENDING, detail)


async def _attach(
    writer: Writer,
    operation: Operation,
    custody: Custody,
    photo: Path,
    timeout_seconds: float | None,
) -> None:
    """Attaches a photo, and names it in a hand-over."""
    message = operation.hand_over
    session = writer.session
    reads = writer.reads
    suffix = (
        photo.suffix.lower() if photo.suffix[1:].isascii() and photo.suffix[1:].isalnum() else ""
    )
    name = f"{custody.earlier + 1}/{message.receiver}/photo{suffix[:_SUFFIX_LENGTH_MAX]}"
    message.photo = f"{CUSTODY_FILES}/{name}".removeprefix(f"{FILE}/")
    readers = sorted(
        {f"member:{member}" for member in (custody.owner, message.giver, message.receiver)}
    )
    receipt = await Contents(session, writer, reads, Opener(session)).attach(
        message.twin_id, photo, name=message.photo, readers=readers, timeout_seconds=timeout_seconds
    )
    message.photo_version = receipt.events[0].version

"""What a receiver is shown before it takes a twin, and the check that no alarm has come since.

A node knows the ledger's alarms first, and whether some are hidden. Only the mirror knows their
figures, and the alarms of private series and of totals. So both are asked, and `Seen` names both.
"""

import asyncio
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from twinledger.client import Ledger, Operation, TwinCondition
from twinledger.client.internal.writing import check_seen, sender_of
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import record_to_json, refuse, value_to_json
from twinledger.core.ledger.names import TwinId, member_of
from twinledger.core.proofs.wording.phrases import moment
from twinledger.core.queries.handing_over import CONTAINS, moves_in
from twinledger.core.queries.seen_alarms import Seen, digest_of
from twinledger.core.twins.access_rules import EVENTS
from twinledger.core.twins.private.bindings import find_private_twin
from twinledger.mirror.alarms import coverage, marks, offered_alarms
from twinledger.mirror.alarms.answers import RaisedAlarm
from twinledger.mirror.alarms.marks import Mark
from twinledger.mirror.alarms.offered_alarms import Offered
from twinledger.mirror.approvals import queries
from twinledger.mirror.approvals.answers import ApprovalDetail, Standing
from twinledger.mirror.reading.mirror import Mirror
from twinledger.mirror.reading.view import View
from twinledger.portal.signing.outcomes import wait_for_block
from twinledger.system.warning import redirected, warn

_ASKING_S: Final = 6.0
_CHECKING_S: Final = 15.0
"""How long an acceptance waits until the mirror has checked the newest readings."""
_POLL_S: Final = 0.1
_POSTED_MAX: Final = 8
"""The approvals of one posted transaction that are checked."""
_NO_NODE: Final = "The node did not answer, so values and some alarms are missing."
_UNSEEN: Final = (
    "There may be more alarms on readings that are hidden from you."
    " Ask the giver, and whoever owned it during the trip."
)
_UNCHECKED: Final = "Its twins may have open alarms that you have not seen: {}."


def read_seen(text: str | None) -> Seen | None:
    """Reads `Inspection.seen`, or raises BAD_REQUEST."""
    if text is None:
        return None
    return Seen.parse(text) or refuse("seen", "expected the condition.seen of the approval")


@dataclass(frozen=True, slots=True)
class OfferedValue:
    """A property, or the latest sample of a public series.

    Attributes:
        key: Such as `reported/quality` or `telemetry/temperature`.
    """

    key: str
    value: CanonicalValue
    time_us: int

    def to_json(self) -> Any:
        """Returns its JSON form, in which the value keeps its type."""
        return record_to_json(self, value=value_to_json(self.value))


@dataclass(frozen=True, slots=True)
class OfferedAlarm:
    """The open alarms of one name.

    Attributes:
        time_us: The time of `newest`; without that, of the earliest.
        newest: The newest, with its figures. Null if the mirror lacks it, or has dismissed it.
    """

    name: str
    count: int
    time_us: int
    newest: RaisedAlarm | None


@dataclass(frozen=True, slots=True)
class OfferedTwin:
    """The condition of a twin that changes hands. A receiver sees it as its custodian would.

    Attributes:
        container: The twin with which it goes as a part; else null. A part has no `values`.
        has_hidden_alarms: Whether the ledger has open alarms of it that you may not read.
        has_other_values: Whether values are left out, as large, private or hidden ones are.
        parts_left: The twins that it contains, and that are not handed over with it.
        stays_with: In a sale, the member that keeps the thing, if that is not the buyer.
        marks: The constants that rules set together with an alarm, even if that is closed.
    """

    twin_id: str
    model: str
    container: str | None
    alarms: tuple[OfferedAlarm, ...]
    has_hidden_alarms: bool = False
    values: tuple[OfferedValue, ...] = ()
    has_other_values: bool = False
    parts_left: tuple[str, ...] = ()
    stays_with: str | None = None
    marks: tuple[OfferedValue, ...] = ()


@dataclass(frozen=True, slots=True)
class Inspection:
    """All that a receiver should see before it signs. It is not proven.

    Attributes:
        seen: Give it when you approve, to accept these alarms and no other.
        warnings: Why there may be more alarms.
    """

    seen: str
    twins: tuple[OfferedTwin, ...]
    warnings: tuple[str, ...]


async def inspect(mirror: Mirror, identity: str, approval: ApprovalDetail) -> Inspection | None:
    """Returns the condition of what an open approval moves; None if the identity may see none."""
    if approval.status is not Standing.OPEN or not moves_in(approval.operations):
        return None
    of_node = await _ask_node(mirror, identity, approval.number)
    return await mirror.ask(identity, _inspection, approval.number, of_node)


async def _ask_node(
    mirror: Mirror, identity: str, number: int
) -> Mapping[str, TwinCondition] | None:
    """Returns the conditions whole, as the mirror may read them; None without an answer."""
    if mirror.follower.progress.node is None:  # otherwise each offer of an inbox would wait for it
        return None
    try:
        async with mirror.at_node(identity) as ledger:
            with redirected(lambda _warning: None):
                preview = await ledger.approvals.preview(number, timeout_seconds=_ASKING_S)
    except LedgerError:
        return None
    if preview.conditions:
        await wait_for_block(mirror, preview.alarm_height, coverage.WAIT_S)
        await coverage.wait(mirror, identity)
    return {condition.twin_id: condition for condition in preview.conditions}


def _inspection(
    view: View, number: int, of_node: Mapping[str, TwinCondition] | None
) -> Inspection | None:
    offered, warnings = offered_alarms.of_approval(view, number)
    if not offered:
        return None
    conditions = _disclosed(offered, of_node or {})
    if len(conditions) < len({offer.move.twin_id for offer in offered}):
        warnings.append(_NO_NODE)
    if unchecked_us := max(
        (condition.unchecked_before_us or 0 for condition in conditions.values()), default=0
    ):
        warnings.append(f"Hidden alarms from before {moment(unchecked_us)} were not looked for.")
    unsure = {condition.twin_id for condition in conditions.values() if condition.has_mirror_alarms}
    if any(_may_hide_readings(view, offer) for offer in offered if offer.move.twin_id in unsure):
        warnings.append(_UNSEEN)
    height = max((condition.alarm_height for condition in conditions.values()), default=0)
    marked = marks.of_twins(view, [offer.move.twin_id for offer in offered])
    twins = tuple(
        _twin(offer, conditions.get(offer.move.twin_id), marked[offer.move.twin_id])
        for offer in offered
    )
    return Inspection(str(Seen(height, _digest(offered))), twins, tuple(warnings))


def _may_hide_readings(view: View, offered: Offered) -> bool:
    twin_id = offered.move.twin_id
    is_private = find_private_twin(view.state, twin_id) is not None
    return is_private or not offered.rights.reads_all_of(twin_id)


def _disclosed(
    offered: Sequence[Offered], of_node: Mapping[str, TwinCondition]
) -> dict[str, TwinCondition]:
    """Returns the node's conditions without the alarms and parts that the reader may not see."""
    conditions: dict[str, TwinCondition] = {}
    links = {CONTAINS, *(offer.move.relationship for offer in offered)} - {""}
    for move, _, rights, _ in offered:
        twin_id = move.twin_id
        if whole := of_node.get(twin_id):
            alarms = tuple(
                alarm for alarm in whole.alarms if rights.reads(twin_id, f"{EVENTS}/{alarm.name}")
            )
            parts = (
                part_id
                for part_id in whole.parts_left
                if all(rights.relates(twin_id, x, part_id) for x in links)
            )
            conditions[twin_id] = replace(
                whole,
                alarms=alarms,
                has_hidden_alarms=whole.has_hidden_alarms or len(alarms) < len(whole.alarms),
                parts_left=tuple(parts),
            )
    return conditions


def _twin(offered: Offered, condition: TwinCondition | None, marked: list[Mark]) -> OfferedTwin:
    move, twin, rights, own = offered
    alarms = {
        raised_alarm.name: OfferedAlarm(
            raised_alarm.name, count, raised_alarm.time_us, raised_alarm
        )
        for raised_alarm, count in own
    }
    model = twin.model if rights.shows(twin) else ""
    result = OfferedTwin(move.twin_id, model, move.container or None, tuple(alarms.values()))
    readable = (mark for mark in marked if rights.reads(TwinId(twin.twin_id), mark.key))
    result = replace(result, marks=tuple(OfferedValue(*mark[:3]) for mark in readable))
    if condition is None:
        return result
    for alarm in condition.alarms:
        alarms.setdefault(alarm.name, OfferedAlarm(alarm.name, alarm.count, alarm.first_us, None))
    all_values = [*_values(condition)]
    values = tuple(value for value in all_values if rights.reads(TwinId(twin.twin_id), value.key))
    return replace(
        result,
        alarms=tuple(alarms.values()),
        has_hidden_alarms=condition.has_hidden_alarms,
        values=values,
        has_other_values=len(values) < len(all_values)
        or bool(condition.twin and condition.twin.partial),
        parts_left=condition.parts_left,
        stays_with=condition.stays_with,
    )


def _values(condition: TwinCondition) -> Iterator[OfferedValue]:
    if twin := condition.twin:
        for prop in twin.properties:
            yield OfferedValue(
                f"{prop.section}/{prop.path}", prop.value, prop.origin.effective_time_us
            )
        yield from (OfferedValue(f"telemetry/{x.name}", x.value, x.latest_us) for x in twin.series)


def _digest(offered: Sequence[Offered]) -> str:
    return digest_of(offered_alarms.keys_of(offered))


def _check_mirror(view: View, number: int, member: str, seen: Seen | None) -> list[Finding]:
    """Does for the mirror's alarms what the SDK's `check_seen` does for the ledger's."""
    offered, warnings = offered_alarms.of_approval(view, number)
    findings = [Finding("NOT_CHECKED", warning, Weight.NOTE) for warning in warnings]
    if seen and seen.digest == _digest(offered):
        return findings
    for move, _, _, alarms in (offer for offer in offered if offer.move.receiver == member):
        if alarms and (seen or not move.is_sale):
            text = " ".join(alarm.summary for alarm, _ in alarms)
            raise LedgerError(Code.ALARM_UNSEEN, text.removesuffix("."))
        findings += [
            Finding("ALARM_OPEN", f"There is an open alarm for {alarm.summary}", twin=move.twin_id)
            for alarm, _ in alarms
            if not alarm.firings  # `check_seen` warns of the others
        ]
    return findings


async def _catch_up(
    mirror: Mirror, ledger: Ledger, identity: str, number: int, members: set[str]
) -> tuple[set[str], list[Finding]]:
    """Returns those members that take twins by an approval, once the mirror's alarms are current.

    Raises:
        LedgerError: MIRROR_NOT_READY if they stay behind, unless the twins are only sold.
    """
    moves = await mirror.ask(identity, offered_alarms.moves_of, number)
    if moves is None:  # it may be very new
        await wait_for_block(mirror, await ledger.linearize(), coverage.WAIT_S)
        moves = await mirror.ask(identity, offered_alarms.moves_of, number)
    if moves is None:
        text = f"Approval {number} was not checked for open alarms: this mirror does not show it."
        return set(), [Finding("NOT_CHECKED", text, Weight.NOTE)]
    taken = [move for move in moves if move.receiver in members]
    takers = {move.receiver for move in taken}
    is_sale = all(move.is_sale for move in taken)
    seconds = coverage.WAIT_S if is_sale else _CHECKING_S
    twin_ids = {move.twin_id for move in taken}
    if not taken or await _is_checked(mirror, await ledger.linearize(), twin_ids, seconds):
        return takers, []
    why = "the mirror has not checked all readings"
    if is_sale:
        return takers, [Finding("NOT_CHECKED", _UNCHECKED.format(why), Weight.NOTE)]
    raise LedgerError(Code.MIRROR_NOT_READY, f"it cannot tell the open alarms yet: {why}")


async def _is_checked(
    mirror: Mirror, height: int, twin_ids: set[TwinId], timeout_seconds: float
) -> bool:
    until_s = time.monotonic() + timeout_seconds
    own = mirror.follower.identity
    if not await wait_for_block(mirror, height, timeout_seconds):
        return False
    while not await mirror.ask(own, coverage.has_checked, height, twin_ids):
        if time.monotonic() > until_s:
            return False
        await asyncio.sleep(_POLL_S)
    return True


async def check_before_signing(
    mirror: Mirror, ledger: Ledger, number: int, seen: Seen | None
) -> None:
    """Raises ALARM_UNSEEN, or warns, for the mirror's alarms. The SDK checks the ledger's."""
    identity = sender_of(ledger).signer().identity
    takers, findings = await _catch_up(mirror, ledger, identity, number, {member_of(identity)})
    for member in takers:
        findings += await mirror.ask(identity, _check_mirror, number, member, seen)
    warn(findings)


async def check_posted(
    mirror: Mirror,
    identity: str,
    authors: Sequence[str],
    operations: Sequence[Operation],
    seen: Seen | None,
) -> list[Finding]:
    """Checks a transaction that its authors have signed themselves, as far as an identity may see.

    Raises:
        LedgerError: ALARM_UNSEEN or MIRROR_NOT_READY.
    """
    members = {author.partition("/")[0] for author in authors}
    findings = []
    all_operations = (
        step for operation in operations for step in (operation, *operation.ask_approval.operations)
    )
    if any(operation.hand_over.receiver in members for operation in all_operations):
        why = "they are checked only when a receiver approves an offer"
        findings.append(Finding("NOT_CHECKED", _UNCHECKED.format(why)))
    numbers = sorted(
        {operation.approve.approval for operation in operations if operation.HasField("approve")}
    )
    if numbers[_POSTED_MAX:]:
        text = f"Only {_POSTED_MAX} of its approvals were checked for open alarms."
        findings.append(Finding("NOT_CHECKED", text))
    for number in numbers[:_POSTED_MAX]:
        ledger = await mirror.follower.ledger()
        takers, notes = await _catch_up(mirror, ledger, identity, number, members)
        findings += notes
        if takers:
            of_node = await _ask_node(mirror, identity, number)
            findings += await mirror.ask(identity, _check_both, number, takers, of_node, seen)
    return findings


def _check_both(
    view: View,
    number: int,
    takers: set[str],
    of_node: Mapping[str, TwinCondition] | None,
    seen: Seen | None,
) -> list[Finding]:
    operations = queries.get(view, number).operations
    conditions = _disclosed(offered_alarms.of_approval(view, number)[0], of_node or {})
    findings: list[Finding] = []
    for member in takers:
        findings += _check_mirror(view, number, member, seen)
        findings += check_seen(operations, [*conditions.values()], member, seen and seen.height)
    if any(
        move.receiver in takers and move.twin_id not in conditions for move in moves_in(operations)
    ):
        why = "the node did not answer, or you may not see them"
        findings.append(Finding("NOT_CHECKED", _UNCHECKED.format(why)))
    return findings

"""Keeps a receiver from accepting a twin with an alarm that it has not seen."""

from collections.abc import Iterator, Sequence

from twinledger.client.operations import Operation
from twinledger.client.records.custody import TwinCondition
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.wording.phrases import listing, moment, name, names, plural, value
from twinledger.core.queries.handing_over import moves_in


def alarm_sentences(condition: TwinCondition) -> Iterator[str]:
    """Yields what is known of a twin's open alarms; nothing if it has none."""
    twin = name(condition.twin_id)
    for alarm in condition.alarms:
        text = f"{twin} has the open alarm {name(alarm.name)}, dated {moment(alarm.first_us)}"
        text += f" and raised {plural(alarm.count, 'time')}" if alarm.count > 1 else ""
        yield text + ("." if alarm.value is None else f", with the value {value(alarm.value)}.")
    if condition.has_hidden_alarms:
        yield f"{twin} has open alarms that are hidden from you. Ask its owner about them."


def limit_sentences(conditions: Sequence[TwinCondition]) -> Iterator[str]:
    """Yields what a node could not check, and what stays behind."""
    if unchecked := [each for each in conditions if each.unchecked_before_us]:
        time_us = max(each.unchecked_before_us or 0 for each in unchecked)
        yield (
            f"Alarms of {_twins(unchecked)} from before {moment(time_us)} were not looked for."
            " Your mirror lists them."
        )
    if unseen := [each for each in conditions if each.has_mirror_alarms]:
        yield (
            f"The ledger may have missed alarms of {_twins(unseen)}, as on private or late"
            " readings. A mirror has those of the readings that you may read. For others, ask the"
            " giver and the owner of that time."
        )
    for each in conditions:
        if each.parts_left:
            yield f"{name(each.twin_id)} contains {names(each.parts_left)}, which is not included."
        if each.stays_with:
            yield f"After the sale, {name(each.stays_with)} still has {name(each.twin_id)}."


def _twins(conditions: Sequence[TwinCondition]) -> str:
    first, others = name(conditions[0].twin_id), len(conditions) - 1
    return listing([first, plural(others, "other twin")]) if others else first


def require_conditions(
    operations: Sequence[Operation], conditions: Sequence[TwinCondition], member: str
) -> None:
    """Refuses to take a twin whose condition is not shown, as before its custodian has signed."""
    known = {each.twin_id for each in conditions}
    for each in moves_in(operations):
        if each.receiver == member and not each.is_sale and each.twin_id not in known:
            detail = f"whoever has {each.twin_id} has not signed, so you cannot see its condition"
            advice = "Accept it after that member has approved it too, or decline it."
            raise LedgerError(Code.BAD_HAND_OVER, detail, next_step=advice)


def require_no_alarm(
    twin_ids: Sequence[str], conditions: Sequence[TwinCondition], receiver: str
) -> None:
    """Checks a hand-over that both sides sign at once, so that nobody looks first.

    Raises:
        LedgerError: ALARM_UNSEEN if a twin has an open alarm, or if that cannot be told.
    """
    advice = f"Hand it over without a second key. Then {receiver} gets an offer, and looks first."
    if text := " ".join(it for each in conditions for it in alarm_sentences(each)):
        raise LedgerError(Code.ALARM_UNSEEN, text.removesuffix("."), next_step=advice)
    known = {it.twin_id: it for it in conditions}
    for twin_id in twin_ids:
        if (it := known.get(twin_id)) is None:
            detail = f"you may not read all of {twin_id}, so it may have open alarms"
        elif it.has_mirror_alarms or it.unchecked_before_us:
            detail = f"{twin_id} may have alarms that only a mirror knows"
        else:
            continue
        raise LedgerError(Code.ALARM_UNSEEN, detail, next_step=advice)


def check_seen(
    operations: Sequence[Operation],
    conditions: Sequence[TwinCondition],
    member: str,
    seen: int | None,
) -> list[Finding]:
    """Returns the warnings for a member that approves, or raises ALARM_UNSEEN.

    Without `seen`, a hand-over stops at any open alarm. A sale only warns, since programs that
    approve one may know nothing of conditions.
    """
    moves = [each for each in moves_in(operations) if each.receiver == member]
    taken = {each.twin_id for each in moves}
    held = {each.twin_id for each in moves if not each.is_sale}
    own, findings = [each for each in conditions if each.twin_id in taken], []
    for each in own:
        if each.alarm_height > (seen or 0):
            text = " ".join(alarm_sentences(each))
            if seen is not None or each.twin_id in held:
                raise LedgerError(Code.ALARM_UNSEEN, text.removesuffix("."))
            findings.append(Finding("ALARM_OPEN", text, twin=each.twin_id))
    if seen is None:
        findings += [Finding("CONDITION", it, Weight.NOTE) for it in limit_sentences(own)]
    return findings

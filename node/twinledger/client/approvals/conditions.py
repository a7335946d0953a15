"""Keeps a receiver from accepting a twin with an alarm that it has not seen."""

from collections.abc import Sequence

from twinledger.client.operations import Operation
from twinledger.client.records.custody import TwinCondition, limit_sentences
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.queries.handing_over import moves_in


def require_conditions(
    operations: Sequence[Operation], conditions: Sequence[TwinCondition], member: str
) -> None:
    """Refuses to take a twin whose condition is not shown, as before its custodian has signed."""
    known = {condition.twin_id for condition in conditions}
    for move in moves_in(operations):
        if move.receiver == member and not move.is_sale and move.twin_id not in known:
            detail = f"whoever has {move.twin_id} has not signed, so you cannot see its condition"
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
    if text := " ".join(line for condition in conditions for line in condition.alarm_sentences):
        raise LedgerError(Code.ALARM_UNSEEN, text.removesuffix("."), next_step=advice)
    known = {twin_condition.twin_id: twin_condition for twin_condition in conditions}
    for twin_id in twin_ids:
        if (condition := known.get(twin_id)) is None:
            detail = f"you may not read all of {twin_id}, so it may have open alarms"
        elif condition.has_mirror_alarms or condition.unchecked_before_us:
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
    moves = [move for move in moves_in(operations) if move.receiver == member]
    taken = {move.twin_id for move in moves}
    held = {move.twin_id for move in moves if not move.is_sale}
    own = [twin_condition for twin_condition in conditions if twin_condition.twin_id in taken]
    findings = []
    for condition in own:
        if condition.alarm_height > (seen or 0):
            text = " ".join(condition.alarm_sentences)
            if seen is not None or condition.twin_id in held:
                raise LedgerError(Code.ALARM_UNSEEN, text.removesuffix("."))
            findings.append(Finding("ALARM_OPEN", text, twin=condition.twin_id))
    if seen is None:
        findings += [
            Finding("CONDITION", sentence, Weight.NOTE) for sentence in limit_sentences(own)
        ]
    return findings

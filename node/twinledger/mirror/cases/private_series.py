"""Adds the totals of private series to a case. Only a node has the files that prove them."""

from collections.abc import Callable
from typing import Final

from twinledger.client import Proof, Question
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.proofs.series.scope import Scope as Period
from twinledger.core.proofs.wording.phrases import moment, name
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.mirror.cases import readable
from twinledger.mirror.cases.draft import Draft
from twinledger.mirror.cases.scope import LARGER, Scope
from twinledger.mirror.proofs.comparing import header_at
from twinledger.mirror.proofs.proving import series_attempt

AskNode = Callable[[Question], Proof]

_NO_ROOM: Final = f"there is no room. {LARGER}"
_REASONS: Final = {
    Code.SERIES_IS_PRIVATE: "private. Only its readers can show it.",
    Code.SERIES_ERASED: "private, and erased or expired in the period.",
    Code.PROOF_TOO_LARGE: _NO_ROOM,
}


def add_private_series(scope: Scope, draft: Draft, ask: AskNode | None, bytes_max: int) -> None:
    """Adds each chosen private series within its share, or says why it is left out."""
    floor = draft.room - bytes_max
    for position, series in enumerate(scope.private_series):
        share = (draft.room - floor) // (len(scope.private_series) - position)
        try:
            reason = _add(scope, draft, ask, series, share)
        except LedgerError as error:
            if error.code is Code.PROOF_DIFFERS:
                raise
            failure = f"private, and the node did not prove it ({error.code.value}). Try again."
            reason = _REASONS.get(error.code, failure)
        if reason:
            scope.left_out.append(f"The series {name(series)}: {reason}")


def _add(scope: Scope, draft: Draft, ask: AskNode | None, series: str, bytes_max: int) -> str:
    from_us, to_us = _hours(scope, series)
    attempts = [
        series_attempt(
            scope.view, scope.twin_id, series, Period(from_us, to_us, level), scope.newest
        )
        for level in ("hours", "totals")
    ]
    if ask is None:
        return "private, and only a node can prove it."
    if scope.last_height(scope.twin_id) < scope.newest:
        return "private, and its proof would show a sale or retirement from after the period."
    if to_us <= from_us:
        return "private, and the period has no whole hour of it."
    for attempt in attempts:
        proof = ask(attempt.question)
        attempt.check(claim := proof.proven.disclosed)
        if proof.series and draft.add(draft.series(scope.newest, series, claim), bytes_max):
            unit = "by hour" if proof.series.detail == "hours" else "by day, for lack of room"
            scope.choices.append(
                f"The PRIVATE series {name(series)} has totals {unit}, from"
                f" {moment(from_us)} to {moment(to_us)}."
            )
            scope.left_out += [f"Of {name(series)}: {gap}" for gap in proof.series.gaps]
            return ""
    return _NO_ROOM


def _hours(scope: Scope, series: str) -> tuple[int, int]:
    """Returns the whole hours within the period: no private sample from outside may come along."""
    view, from_us = scope.view, scope.request.from_us
    last_us = header_at(view, scope.newest).time_us + SAMPLE_LEAD_US_MAX
    if from_us is None:
        from_us = min([last_us, *readable.earliest_us(view, scope.twin_id, series)])
        from_us -= from_us % HOUR_US
    to_us = last_us + HOUR_US if scope.to_us > last_us else scope.to_us
    return max(from_us + -from_us % HOUR_US, 0), to_us - to_us % HOUR_US

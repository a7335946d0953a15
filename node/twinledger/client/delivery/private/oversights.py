"""Keeps a mistyped name, or forgotten readers, from beginning a public series beside private ones.

A call is refused. A stream may rightly have both kinds, in any order of arrival, so it is refused
only for a name that looks like a private one.
"""

from collections.abc import Collection, Iterable
from typing import Final

from twinledger.client.connection.public_paths import PATHS_MAX
from twinledger.client.connection.session import Session
from twinledger.client.connection.warning import warn
from twinledger.client.delivery.dividing import Series
from twinledger.client.sending.consent import current_consent
from twinledger.client.sending.write_terms import KnownTerms, KnownTwin, SeriesTerms, by_twin
from twinledger.inputs.findings import Finding
from twinledger.inputs.lookalikes import folded
from twinledger.ledger.errors import Code, LedgerError

_WARNINGS_MAX: Final = 8
_NEXT_STEP: Final = (
    "Check its name. Name its readers (--for, readers) to keep it private, or declare it public"
    " (--public, public) to show it to every member for ever."
)


def begins_in_public(terms: SeriesTerms) -> bool:
    """Returns whether terms that were read with `binds` are those of a new, public series."""
    return bool(terms.next and terms.next.owner and not (terms.is_private or terms.has_public))


async def check_call(session: Session, public: Collection[Series], seconds: float | None) -> None:
    """Raises BAD_REQUEST if one of some public series is new, on a twin with private ones."""
    for (twin_id, name), twin in (await _new_among(session, public, seconds)).items():
        if twin.number:
            raise _refusal(twin_id, name, "private series")


async def check_stream(
    session: Session,
    public: Collection[Series],
    seconds: float | None,
    waiting: Iterable[Series] = (),
) -> dict[Series, LedgerError]:
    """Returns the refused series, and warns of other new ones. `waiting` ones will be private."""
    new, refused, warnings = await _new_among(session, public, seconds), {}, []
    twin_ids = {twin_id for twin_id, _ in new}
    queued = by_twin([it for it in [*waiting] if it[0] in twin_ids] if new else ())
    for (twin_id, name), twin in new.items():
        alike = (it for it in queued.get(twin_id, ()) if folded(it) == folded(name))
        if private := twin.series[name].resembles or next(alike, ""):
            refused[twin_id, name] = _refusal(twin_id, name, f"the private series {private}")
        elif twin.number or twin_id in queued:
            text = f"{twin_id} has private series, but {name} begins in PUBLIC, for ever."
            warnings.append(Finding("BEGINS_PUBLIC", text, twin=twin_id))
    if rest := warnings[_WARNINGS_MAX:]:
        text = f"{len(rest):,} more series begin in PUBLIC beside private ones."
        warnings[_WARNINGS_MAX:] = [Finding("BEGINS_PUBLIC", text)]
    warn(warnings, may_raise=False)
    return refused


async def _new_among(
    session: Session, public: Collection[Series], seconds: float | None
) -> dict[Series, KnownTwin]:
    """Asks for each series only until it has public samples."""
    unknown = sorted(it for it in public if it not in session.begun_series)
    if not unknown or current_consent().public:
        return {}
    known = KnownTerms(session, seconds, binds=True)
    await known.refresh(by_twin(unknown), for_public=True)
    terms = {it: known.twins[it[0]].series[it[1]] for it in unknown}
    if len(session.begun_series) > PATHS_MAX:
        session.begun_series.clear()
    session.begun_series.update(it for it in unknown if terms[it].has_public)
    return {it: known.twins[it[0]] for it in unknown if begins_in_public(terms[it])}


def _refusal(twin_id: str, name: str, private: str) -> LedgerError:
    detail = f"{twin_id} has {private}, and {name} would be a new, public one"
    return LedgerError(Code.BAD_REQUEST, detail, next_step=_NEXT_STEP)

"""The sentences about corrected readings, shown beside updates and beside what rules did."""

from collections.abc import Sequence
from typing import Final

from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.untrusted import shortened
from twinledger.mirror.causes.answers import ExplainedFiring
from twinledger.mirror.causes.queries import corrected_firing
from twinledger.mirror.reading import history
from twinledger.mirror.reading.series.corrections import CorrectedSample
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, vocabulary, words
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.vocabulary import Vocabulary

LISTED_MAX: Final = 3
_REASON_MAX: Final = 240


def subject(change: CorrectedSample, model: Vocabulary) -> str:
    """Returns `State of health for 1 Jan 2026 00:00`."""
    return f"{model.name(change.key)} for {words.reading_time(change.time_us)}"


def values(change: CorrectedSample, model: Vocabulary) -> str:
    """Returns `58 % → 85 %`, or `58 % → withdrawn`."""

    def exact(value: CanonicalValue) -> str:
        if change.unit == model.unit(change.key):
            return model.exact(change.key, value)
        return words.exact(value, change.unit)  # it was recorded under another model

    return f"{exact(change.old)} → {'withdrawn' if change.withdrawn else exact(change.new)}"


def reason(change: CorrectedSample) -> str:
    """Returns the beginning of a reason, in quotes. The transaction's page has all of it."""
    return f"“{shortened(change.reason, _REASON_MAX)}”"


def sentence(change: CorrectedSample, model: Vocabulary) -> str:
    """Returns what changed, who changed it, when and why."""
    source = f"{words.authors(change.origin.authors)}, {words.moment(change.origin.block_time_us)}"
    return f"{subject(change, model)}: {values(change, model)}, by {source}: {reason(change)}"


def notes(changes: Sequence[CorrectedSample], count: int, model: Vocabulary) -> None:
    """Adds a line for each of the first changes, of `count` in all."""
    for change in changes[:LISTED_MAX]:
        elements.line(sentence(change, model), "note attention")
    elements.rest(count - LISTED_MAX, "note attention")


def of_firing(firing: ExplainedFiring, model: Vocabulary) -> None:
    """Adds the corrections of a firing's cause, first those of readings that the rule read."""
    ranked = sorted(firing.corrected, key=lambda corrected_cause: not corrected_cause.was_read)
    for cause in ranked[:LISTED_MAX]:
        other = "a later" if firing.edition == 1 else "another"
        unread = "" if cause.was_read else f" (the rule read {other} reading)"
        elements.line(sentence(cause.correction, model) + unread)
    elements.rest(firing.corrections - LISTED_MAX, "")


def creation(view: View, twin_id: str) -> tuple[ExplainedFiring, Vocabulary] | None:
    """Returns the firing that created a twin if its cause was corrected, with its twin's words."""
    firing = corrected_firing(view, twin_id)
    if firing is None:
        return None
    model = history.model_at(view, firing.twin_id, height=firing.height)
    return firing, vocabulary.of_model(view, model)


def of_alarm(view: View, twin_id: str, version: int) -> str:
    """Returns a sentence if the reading that raised an alarm was corrected; else an empty text."""
    firing = corrected_firing(view, twin_id, version)
    causes = firing.corrected if firing else ()
    read = next((cause.correction for cause in causes if cause.was_read), None)
    if firing is None or read is None:
        return ""
    model = vocabulary.of_model(view, history.model_at(view, firing.twin_id, height=firing.height))
    return f"Raised because of a reading that was corrected: {values(read, model)}"


def banner(answer: tuple[ExplainedFiring, Vocabulary] | None) -> None:
    """Adds the box at the top of the page of a twin that has such a `creation`."""
    if answer is None:
        return
    firing, model = answer
    headline = "Opened after a batch of readings of which some were corrected"
    if read := next((cause.correction for cause in firing.corrected if cause.was_read), None):
        headline = f"Opened because of a reading that was corrected: {values(read, model)}"
    with Tag("div", "alarm attention", role="alert"):
        elements.line(headline, "name")
        of_firing(firing, model)
        with elements.line("The rule "):
            version = f"{firing.rule}@{firing.version}"
            address = elements.rule_address(version, cause=firing.transaction_id.hex())
            elements.link(firing.rule, address)
            elements.text(" fired for ")
            elements.twin_link(firing.twin_id)
            elements.text(". A correction undoes nothing: check whether this twin is still needed.")

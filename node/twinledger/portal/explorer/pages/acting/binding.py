"""The card of a twin's rules."""

from functools import partial
from typing import Final

from twinledger.core.proofs.wording.phrases import listing
from twinledger.mirror import bindings
from twinledger.mirror.bindings import BindingRule, FanOutProgress, PendingFiring
from twinledger.mirror.causes.answers import ExplainedFiring
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, words
from twinledger.portal.explorer.acting import rule_terms
from twinledger.portal.explorer.pages import firings
from twinledger.portal.explorer.visit import Region, Visit

_REFUSED_MAX: Final = 10
OfTwin = list[tuple[BindingRule, ExplainedFiring | None]]


def card(visit: Visit, twin_id: str) -> Region[OfTwin]:
    """Adds the rules that bind a twin now, each with its last firing there, if it has any."""
    return Region(
        "its rules", partial(visit.ask, _of_twin, twin_id), partial(_draw, visit, twin_id)
    )


def _of_twin(view: View, twin_id: str) -> OfTwin:
    rules = bindings.of_twin(view, twin_id)
    return [(rule, firings.last(view, rule.rule.id.partition("@")[0], twin_id)) for rule in rules]


def _draw(visit: Visit, twin_id: str, rules: OfTwin) -> None:
    if rules:
        with elements.card("Rules", "that bind it now"):
            for binding, firing in rules:
                with elements.line(classes="entry"), elements.line(classes="grows"):
                    _rule(visit, twin_id, binding, firing)


def _rule(visit: Visit, twin_id: str, binding: BindingRule, firing: ExplainedFiring | None) -> None:
    version = binding.rule
    rule_terms.link(version.id, "name", twin=twin_id)
    with elements.note():
        firings.latest(visit, version, firing)
    terms = {
        "came with this twin": binding.followed,
        "follows it to a new owner": version.follows,
        f"ends only with {listing(version.parties or [''])}": version.parties,
        f"protects its {listing(version.protects or [''])}": version.protects,
        "writes without a grant": version.writes_without_grant,
    }
    if stated := [text for text, applies in terms.items() if applies]:
        elements.note("; ".join(stated))
    if binding.private:
        series = listing([*map(words.key, binding.private)])
        elements.line(f"Only its alarms see the private readings of {series}.", "note attention")
    if binding.pending:
        _pending(visit, binding.pending)
    if binding.fan_out:
        _progress(twin_id, version.id, binding.fan_out)
    if binding.progress_hidden:
        elements.note("You may not see how far it is.")


def _pending(visit: Visit, pending: PendingFiring) -> None:
    since = words.moment(pending.since_us, seconds=True)
    due = words.moment(pending.due_us, seconds=True)
    with elements.line(f"True since {since}, fires at {due} (", "note"):
        visit.age(pending.due_us)
        elements.text(") if it stays true and a mirror triggers it.")


def _progress(twin_id: str, version: str, progress: FanOutProgress) -> None:
    reached = progress.done + progress.failed
    total = reached if progress.finished else max(progress.total, reached)
    refused = f", {progress.failed:,} refused" if progress.failed else ""
    state = "Finished" if progress.finished else "Under way"
    tone = "" if progress.finished and not progress.failed else "attention"
    elements.line(f"{state}: {progress.done:,} of {total:,}{refused}", tone)
    if not progress.failed:
        return
    with elements.details("Refused twins"):
        for part in progress.refused[:_REFUSED_MAX]:
            with elements.note():
                elements.twin_link(part.twin_id)
                elements.text(f" {part.code or ''}")
        with elements.note("It does not try them again by itself. No proof covers the codes. "):
            address = elements.rule_address(version, twin=twin_id, failed="true")
            elements.link("All that you may see", address)

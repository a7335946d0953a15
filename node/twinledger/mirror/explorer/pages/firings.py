"""Firings of rules as lists that say why each happened, and the cards of rules on a twin's page."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from twinledger.client.records.twins import ChangedProperty
from twinledger.ledger.canonical import CanonicalValue
from twinledger.ledger.untrusted import shortened
from twinledger.mirror.explorer import elements, listings, vocabulary, words
from twinledger.mirror.explorer.elements import Tag
from twinledger.mirror.explorer.pages import corrected, sentences
from twinledger.mirror.explorer.visit import Visit
from twinledger.mirror.explorer.vocabulary import Vocabulary
from twinledger.mirror.reading import details, history, rules
from twinledger.mirror.reading.answers import HistoryEntry
from twinledger.mirror.reading.rules import ExplainedFiring, FiringEffect, RuleInput, RuleVersion
from twinledger.mirror.reading.view import View
from twinledger.twins.records import Action

_CONDITION_MAX: Final = 240
_SENTENCE_MAX: Final = 240
_INPUTS_MAX: Final = 6
_EFFECTS_MAX: Final = 6
_EVENTS_MAX: Final = 5


class Listed(NamedTuple):
    """A firing, and whether the reader may open its cause.

    Attributes:
        models: The words of the twins that it names, by their ids.
        retired: Those of them that are retired now.
    """

    firing: ExplainedFiring
    models: Mapping[str, Vocabulary]
    retired: frozenset[str]
    cause_is_readable: bool


def described(view: View, firings: tuple[ExplainedFiring, ...]) -> list[Listed]:
    """Returns firings with the words of the models that their twins had then."""
    explained = []
    for firing in firings:
        named = {firing.twin_id, *(each.update.twin_id for each in firing.effects[:_EFFECTS_MAX])}
        models = {
            each: vocabulary.of_model(view, history.model_at(view, each, height=firing.height))
            for each in named
        }
        own = any(each.startswith(f"{view.reader.member}/") for each in firing.authors)
        retired = details.retired_among(view, named)
        explained.append(Listed(firing, models, retired, view.visibility.whole or own))
    return explained


def entry(explained: Listed, *, with_cause: bool = True) -> None:
    """Adds a firing: its condition, the values before and after, its effects and its cause."""
    firing = explained.firing
    with elements.line(classes="entry firing"):
        sentences.when(firing.time_us)
        with elements.line(classes="grows"):
            with elements.line():
                elements.rule_link(f"{firing.rule}@{firing.version}", "name")
                elements.text(" failed for " if firing.failed else " fired for ")
                elements.twin_link(firing.twin_id, retired=firing.twin_id in explained.retired)
                if firing.corrections:
                    elements.text(" ")
                    elements.badge("a reading was corrected later", "attention")
            with Tag("dl", "why"):
                _reasons(firing, explained.models[firing.twin_id])
                if firing.corrections:
                    with _row("Later").classes("attention"):
                        corrected.of_firing(firing, explained.models[firing.twin_id])
                _outcome(explained)
                if with_cause:
                    _cause(firing, linked=explained.cause_is_readable)


def _row(label: str) -> Tag:
    Tag("dt", text=label)
    return Tag("dd")


def _reasons(firing: ExplainedFiring, model: Vocabulary) -> None:
    if firing.condition:
        with _row("Formula"):
            listings.inline(shortened(firing.condition, _CONDITION_MAX))
    if firing.inputs:
        with _row("Read"):
            for each in firing.inputs[:_INPUTS_MAX]:
                _input(each, model)
            _rest(len(firing.inputs) - _INPUTS_MAX)


def _input(read: RuleInput, model: Vocabulary) -> None:
    def written(content: CanonicalValue, *, present: bool) -> str:
        # Not rounded: 39.999 must not read as 40 beside `< 40`.
        return model.exact(read.key, content) if present else "no value"

    before = written(read.before, present=read.had_value)
    after = written(read.after, present=read.has_value)
    with elements.line():
        elements.term(model.name(read.key), words.key(read.key))
        elements.text(" ")
        if not read.known:
            elements.text("is hidden from you, too large or pruned", "quiet")
            return
        if not (read.had_value or read.has_value):
            elements.text("had no value", "quiet")
            return
        unchanged = (read.had_value, read.before) == (read.has_value, read.after)
        elements.text("stayed at " if unchanged else f"went from {before} to ")
        elements.text(after, "value")


def _outcome(explained: Listed) -> None:
    firing = explained.firing
    if firing.failed:
        with _row("Failed"):
            detail = firing.detail.rstrip(".") or "only admins and auditors see the particulars"
            elements.line(detail, "attention")
            if firing.code:
                elements.note(f"The node gives the reason {firing.code}, which no proof covers.")
        return
    with _row("Did"):
        for each in firing.effects[:_EFFECTS_MAX]:
            _effect(each, explained)
        _rest(len(firing.effects) - _EFFECTS_MAX)
        if not firing.effects:
            elements.line("nothing that you may read", "quiet")


def _effect(effect: FiringEffect, explained: Listed) -> None:
    """Adds an effect in a few words, around a link to the twin that it changed."""
    update, operation = effect.update, effect.update.operation
    model = explained.models[update.twin_id]
    changes = ", ".join(_change(each, model) for each in update.changes) if update.kind else ""
    match update.kind:
        case "create_twin":
            before = f"created {model.kind if model.model else 'the twin'} "
            after = f" with {changes}" if changes else ""
        case "relate":
            before = "linked "
            after = f" → {model.relationship(operation.relate.name)} → {operation.relate.target_id}"
        case "update_twin":
            before, after = "changed ", f": {changes}" if changes else ""
        case "send_command":
            before, after = f"sent the command {model.name(operation.send_command.name)} to ", ""
        case "raise_event":
            before, after = f"raised the event {sentences.event_text(update)} on ", ""
        case _:
            before, after = "changed ", ""
    with elements.line(before):
        elements.twin_link(update.twin_id, retired=update.twin_id in explained.retired)
        elements.text(shortened(after, _SENTENCE_MAX))


def _change(change: ChangedProperty, model: Vocabulary) -> str:
    key = f"{change.section}/{change.path}"
    content = "removed" if change.action is Action.DELETE else model.exact(key, change.value)
    return f"{model.name(key)} {content}"


def _rest(count: int) -> None:
    if count > 0:
        elements.note(f"and {count:,} more")


def _cause(firing: ExplainedFiring, *, linked: bool) -> None:
    with _row("Cause"):
        if linked:
            elements.link("a transaction", f"/transactions/{firing.transaction_id.hex()}")
        else:
            elements.text("a transaction")
        elements.text(f" by {words.authors(firing.authors)}, in " if firing.authors else " in ")
        elements.block_link(firing.height)


class OfTwin(NamedTuple):
    """The rules that bind a twin now, each with its last firing there, and the twin's events."""

    bound_by: list[tuple[RuleVersion, ExplainedFiring | None]]
    events: list[HistoryEntry]


def last(view: View, rule: str, twin_id: str | None = None) -> ExplainedFiring | None:
    """Returns a rule's newest firing or failure, for any twin or for one."""
    return next(iter(rules.firings(view, rule=rule, twin_id=twin_id, limit=1).items), None)


def of_twin(view: View, twin_id: str, until_us: int | None) -> OfTwin:
    """Returns a twin's rules, and its newest events up to a time."""
    versions = rules.binding(view, twin_id)
    return OfTwin(
        [(each, last(view, each.id.partition("@")[0], twin_id)) for each in versions],
        history.raised(view, twin_id, until_us=until_us, limit=_EVENTS_MAX),
    )


def twin_cards(visit: Visit, twin_id: str, answer: OfTwin) -> None:
    """Adds the rules that bind a twin and the events that were raised on it, if there are any."""
    if answer.bound_by:
        with elements.card("Rules", "that bind it now"):
            for version, firing in answer.bound_by:
                with elements.line(classes="entry"), elements.line():
                    elements.rule_link(version.id, "name", twin=twin_id)
                    with elements.note():
                        latest(visit, version, firing)
    if answer.events:
        with elements.card("Events", "the newest"):
            for event in answer.events:
                sentences.event(visit, event)


def latest(visit: Visit, version: RuleVersion, firing: ExplainedFiring | None) -> None:
    """Adds `fired 3 min ago`, or the reason why there is no such time."""
    if firing is None:
        guards = version.kind == "require"
        elements.text("only rejects" if guards else "no firing yet", "quiet")
        return
    with elements.text(*(("failed ", "attention") if firing.failed else ("fired ", ""))):
        visit.age(firing.time_us)

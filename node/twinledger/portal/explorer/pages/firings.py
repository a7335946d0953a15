"""Lists the firings of rules, each with its cause."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from twinledger.client import ChangedProperty
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.untrusted import shortened
from twinledger.core.twins.records import Action
from twinledger.core.twins.rules.expressions import RELATED, related_path
from twinledger.mirror.alarms.answers import NOTICES
from twinledger.mirror.causes import queries as causes
from twinledger.mirror.causes.answers import ExplainedFiring, FiringEffect, RuleInput
from twinledger.mirror.reading import details, history
from twinledger.mirror.reading.rules import RuleVersion
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, listings, vocabulary, words
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.pages import corrected, sentences
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.explorer.vocabulary import Vocabulary

_CONDITION_MAX: Final = 240
_SENTENCE_MAX: Final = 240
_UNKNOWN: Final = "is not known: too large or pruned, or the history does not tell what was read"
_INPUTS_MAX: Final = 6
_EFFECTS_MAX: Final = 6


class DescribedFiring(NamedTuple):
    """A firing, and whether the reader may open its cause.

    Attributes:
        models: The words of the twins that it names, by their ids.
        retired: The ids of the named twins that are retired now.
    """

    firing: ExplainedFiring
    models: Mapping[str, Vocabulary]
    retired: frozenset[str]
    cause_is_readable: bool


def describe_all(view: View, firings: tuple[ExplainedFiring, ...]) -> list[DescribedFiring]:
    """Returns firings with the words of the models that their twins had then."""
    explained = []
    for firing in firings:
        named = {
            firing.twin_id,
            *(effect.update.twin_id for effect in firing.effects[:_EFFECTS_MAX]),
        }
        models = {
            twin_id: vocabulary.of_model(
                view, history.model_at(view, twin_id, height=firing.height)
            )
            for twin_id in named
        }
        own = any(author.startswith(f"{view.reader.member}/") for author in firing.authors)
        retired = details.retired_among(view, named)
        explained.append(DescribedFiring(firing, models, retired, view.visibility.sees_all or own))
    return explained


def entry(explained: DescribedFiring, *, with_cause: bool = True) -> None:
    """Adds a firing: its condition, the values before and after, its effects and its cause."""
    firing = explained.firing
    with elements.line(classes="entry firing"):
        sentences.when(firing.time_us)
        with elements.line(classes="grows"):
            with elements.line():
                elements.rule_link(f"{firing.rule}@{firing.version}", "name")
                elements.text(f" {'gave notice' if firing.notice else _verb(firing)} for ")
                elements.twin_link(firing.twin_id, retired=firing.twin_id in explained.retired)
                if firing.related_id:
                    elements.text(", on the related twin ")
                    elements.twin_link(firing.related_id)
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


def _verb(firing: ExplainedFiring) -> str:
    if firing.left_to_mirror:
        return "left the alarm to the mirror"
    return "failed" if firing.failed else "fired"


def _row(label: str) -> Tag:
    Tag("dt", text=label)
    return Tag("dd")


def _reasons(firing: ExplainedFiring, model: Vocabulary) -> None:
    if firing.notice:
        _row("Why").write(NOTICES[firing.notice].format(f"{firing.rule}@{firing.version}"))
    elif firing.condition:
        with _row("Formula"):
            listings.inline(shortened(firing.condition, _CONDITION_MAX))
    if firing.inputs:
        with _row("Read"):
            for source in firing.inputs[:_INPUTS_MAX]:
                _input(source, model, firing.edition)
            elements.rest(len(firing.inputs) - _INPUTS_MAX)


def _input(read: RuleInput, model: Vocabulary, edition: int) -> None:
    def written(content: CanonicalValue, *, present: bool) -> str:
        # Not rounded: 39.999 must not read as 40 beside `< 40`.
        if not present:
            return "no value"
        return words.exact(content) if is_related else model.exact(read.key, content)

    is_related = read.key.startswith(RELATED)
    before = written(read.before, present=read.had_value)
    after = written(read.after, present=read.has_value)
    with elements.line():
        if is_related:
            name, path = related_path(read.key)
            elements.text(f"{words.key(path)} of the twin at “{model.relationship(name)}”")
        else:
            elements.term(model.name(read.key), words.key(read.key))
        elements.text(" ")
        if not read.known:
            elements.text(
                "is hidden from you, too large or pruned" if edition == 1 else _UNKNOWN, "quiet"
            )
            return
        if not (read.had_value or read.has_value):
            elements.text("had no value", "quiet")
            return
        unchanged = (read.had_value, read.before) == (read.has_value, read.after)
        # The ledger does not know the neighbours of a late sample, so none may be claimed.
        same = "stayed at " if edition == 1 else "was "
        elements.text(same if unchanged else f"went from {before} to ")
        elements.text(after, "value")


def _outcome(explained: DescribedFiring) -> None:
    firing = explained.firing
    if firing.left_to_mirror:
        _row("Did").write("nothing: the ledger could not tell the duration, so a mirror judges it")
        return
    if firing.failed:
        with _row("Failed"):
            detail = firing.detail.rstrip(".") or "only admins and auditors see the particulars"
            elements.line(detail, "attention")
            if firing.code:
                elements.note(f"The node gives the reason {firing.code}, which no proof covers.")
        return
    with _row("Did"):
        for effect in firing.effects[:_EFFECTS_MAX]:
            _effect(effect, explained)
        elements.rest(len(firing.effects) - _EFFECTS_MAX)
        if firing.code:
            elements.line(f"left out an action: {firing.detail or firing.code}", "attention")
        elif firing.fans_out:
            elements.line("began to act on each related twin; this twin's page has the progress")
        elif not firing.effects:
            elements.line("nothing that you may read", "quiet")


def _effect(effect: FiringEffect, explained: DescribedFiring) -> None:
    """Adds an effect in a few words, around a link to the twin that it changed."""
    update, operation = effect.update, effect.update.operation
    model = explained.models[update.twin_id]
    changes = ", ".join(_change(change, model) for change in update.changes) if update.kind else ""
    match update.kind:
        case "create_twin":
            before = f"created {model.kind if model.model else 'the twin'} "
            after = f" with {changes}" if changes else ""
        case "relate":
            before = "linked "
            after = f" → {model.relationship(operation.relate.name)} → {operation.relate.target_id}"
        case "update_twin":
            before = "changed "
            after = f": {changes}" if changes else ""
        case "send_command":
            before = f"sent the command {model.name(operation.send_command.name)} to "
            after = ""
        case "raise_event":
            before = f"raised the event {sentences.event_text(update)} on "
            after = ""
        case _:
            before, after = "changed ", ""
    with elements.line(before):
        elements.twin_link(update.twin_id, retired=update.twin_id in explained.retired)
        elements.text(shortened(after, _SENTENCE_MAX))


def _change(change: ChangedProperty, model: Vocabulary) -> str:
    key = f"{change.section}/{change.path}"
    content = "removed" if change.action is Action.DELETE else model.exact(key, change.value)
    return f"{model.name(key)} {content}"


def _cause(firing: ExplainedFiring, *, linked: bool) -> None:
    cause = "a trigger" if firing.triggered else "a transaction"
    with _row("Cause"):
        if linked:
            elements.link(cause, f"/transactions/{firing.transaction_id.hex()}")
        else:
            elements.text(cause)
        elements.text(f" by {words.authors(firing.authors)}" if firing.authors else "")


def last(view: View, rule: str, twin_id: str | None = None) -> ExplainedFiring | None:
    """Returns a rule's newest firing or failure, for any twin or for one."""
    page = causes.firings(view, rule=rule, twin_id=twin_id, only_own=True, limit=1)
    return next(iter(page.items), None)


def latest(visit: Visit, version: RuleVersion, firing: ExplainedFiring | None) -> None:
    """Adds `fired 3 min ago`, or the reason why there is no such time."""
    if firing is None:
        guards = version.kind == "require"
        elements.text("only rejects" if guards else "no firing yet", "quiet")
        return
    is_trouble = firing.failed and not firing.left_to_mirror
    with elements.text(f"{_verb(firing)} ", "attention" if is_trouble else ""):
        visit.age(firing.time_us)

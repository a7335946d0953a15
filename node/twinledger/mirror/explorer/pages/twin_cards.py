"""The cards on a twin's page that only list things: values, commands, connections and rights."""

import json
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from twinledger.ledger.canonical import CanonicalValue
from twinledger.ledger.content.reference import is_file
from twinledger.ledger.json_form import value_to_json
from twinledger.ledger.untrusted import shortened
from twinledger.mirror.explorer import claims, elements, verifying, words
from twinledger.mirror.explorer.elements import Tag
from twinledger.mirror.explorer.pages import twin_contents
from twinledger.mirror.explorer.visit import Visit
from twinledger.mirror.graphs import questions
from twinledger.mirror.graphs.answers import Graph, Scope
from twinledger.mirror.reading.answers import Link, TwinDetail, Value, is_series
from twinledger.mirror.reading.contents import ContentDetail
from twinledger.mirror.reading.view import View
from twinledger.predictions.form import RELATIONSHIP as PREDICTS
from twinledger.proofs.wording import operations, phrases
from twinledger.twins.access_rules import Effect, Rule
from twinledger.twins.commands import Command
from twinledger.twins.records import Origin

_VALUES_MAX: Final = 100
_JSON_MAX: Final = 2_000
_LINKS_MAX: Final = 10
_NAMED_MAX: Final = 4
_RULES_MAX: Final = 10
_TRACED_MAX: Final = 1_000


def without_height(twin: TwinDetail) -> TwinDetail:
    """Returns a twin that compares equal as long as it has not changed itself."""
    return replace(twin, height=0, policy=replace(twin.policy, height=0))


def values(
    visit: Visit, twin: TwinDetail, opened: Sequence[ContentDetail], charted: Collection[str]
) -> None:
    """Adds the values, each with its author, both clocks and Verify. `opened` are private ones."""
    wanted = visit.parameter("values")
    file_count = sum(is_file(each.path) for each in twin.contents)
    every: dict[str, Value | ContentDetail] = {**twin.values}
    every |= {each.record.path: each for each in opened}
    keys = sorted(every, key=lambda key: (not is_series(key), key))
    matching = [every[key] for key in keys if wanted.lower() in key.lower()]
    total = len(twin.values) + len(twin.contents)
    with elements.card("Values", "you may read only some" if twin.partial else ""):
        if wanted or total - file_count > _VALUES_MAX or file_count > twin_contents.LISTED_MAX:
            with elements.form(f"/twins/{twin.id}"):
                elements.field(f"Search among {total:,}", "values", wanted, "search")
        if matching:
            with elements.table(("Name", "Value", "Reported", ""), numeric=[3]) as cell:
                for each in matching[:_VALUES_MAX]:
                    if isinstance(each, Value):
                        _public_row(visit, cell, twin.id, each, charted)
                    else:
                        _private_row(visit, cell, each)
        else:
            elements.empty("It has no values that you may read.")


def _public_row(
    visit: Visit, cell: Callable[[], Tag], twin_id: str, value: Value, charted: Collection[str]
) -> None:
    with cell():
        if words.is_number(value.value) and value.key not in charted:
            chart = elements.link(words.key(value.key), visit.address(chart=value.key))
            chart.set(title="Show its chart")
        else:
            elements.text(words.key(value.key))
    with cell():
        _value(value.value, value.unit)
    with cell():
        _clocks(value.origin, value.time_us if is_series(value.key) else None)
    with cell():
        verifying.button(visit, claims.of_value(visit, twin_id, value))


def _private_row(visit: Visit, cell: Callable[[], Tag], detail: ContentDetail) -> None:
    with cell():
        elements.text(words.key(detail.record.path))
        twin_contents.lock()
    with cell(), elements.line():
        if detail.refusal:
            twin_contents.refusal(detail)
        else:
            _value(detail.value, detail.unit)
        if detail.mismatch:
            elements.line(f"It does not fit the model: {detail.mismatch}", "note attention")
    with cell(), elements.line():
        _clocks(detail.record.origin)
        twin_contents.audience(visit, detail.record)
    with cell():
        verifying.button(visit, claims.of_content(visit, detail))


def _value(content: CanonicalValue, unit: str) -> None:
    """Adds a value, and a click away the JSON of one that a line cannot hold."""
    with elements.line():
        classes = "value unbroken" if words.is_number(content) else "value"
        elements.text(words.exact(content, unit), classes)
        if isinstance(content, list | dict | bytes) or (
            isinstance(content, str) and len(content) > phrases.TEXT_CHARACTERS_MAX
        ):
            with Tag("details"):
                Tag("summary", text="as JSON")
                text = json.dumps(value_to_json(content), ensure_ascii=False)
                Tag("pre", text=shortened(text, _JSON_MAX))


def _clocks(origin: Origin, sampled_us: int | None = None) -> None:
    stated_us = origin.observed_at_us if sampled_us is None else sampled_us
    observed = "" if stated_us is None else f"observed {words.moment(stated_us)}, "
    recorded = f"recorded {words.moment(origin.block_time_us)}"
    with elements.note():
        elements.authors("by ", origin.authors)
        with elements.line(observed):
            elements.link(recorded, f"/blocks/{origin.height}", "subtle", title="Show the block")


def commands(visit: Visit, twin: TwinDetail) -> None:
    """Adds the newest requests to its devices with their answers, if it has any."""
    if not twin.commands:
        return
    with elements.card("Commands"):
        for command in reversed(twin.commands[-_LINKS_MAX:]):
            with elements.line(classes="entry"):
                with elements.line(classes="grows"):
                    elements.text(command.name, "value")
                    elements.text("" if command.value is None else f" {words.value(command.value)}")
                    with elements.note():
                        elements.authors("sent by ", [command.sender], f"; {_answer_text(command)}")
                expired = not command.answered and command.deadline_us <= words.now_us()
                if command.error or expired:
                    elements.badge("expired" if expired else "failed", "attention")
                verifying.button(visit, claims.of_request(visit, command))


def _answer_text(command: Command) -> str:
    if not command.answered:
        return f"no answer, due by {words.moment(command.deadline_us)}"
    answer = operations.answer_phrase(command.result, command.error or "")
    return f"{words.authors(command.origin.authors)} answered {answer}"


class Surroundings(NamedTuple):
    """A twin, the twins that lead to it, and those that are cut off without it."""

    twin: TwinDetail
    upstream: Graph
    impact: Graph


def surroundings(view: View, twin: TwinDetail) -> Surroundings:
    """Returns a twin's surroundings at the time at which it was read."""
    scope = Scope(twins=_TRACED_MAX, time_us=twin.time_us)
    upstream = questions.upstream(view, twin.id, scope)
    return Surroundings(twin, upstream, questions.impact(view, twin.id, scope))


def connections(visit: Visit, around: Surroundings, at: str) -> None:
    """Adds the twin's own relationships and those that point to it, as sentences."""
    twin = around.twin
    with elements.card("Connected to"):
        for link in (*twin.incoming[:_LINKS_MAX], *twin.outgoing[:_LINKS_MAX]):
            with elements.line(classes="entry"):
                with elements.line(classes="grows"):
                    _connection(twin.id, link, at)
                verifying.button(visit, claims.of_link(visit, link), classes="button slight")
        if not (twin.incoming or twin.outgoing):
            elements.note("Nothing that you may see.")
        if twin.more_incoming or max(len(twin.incoming), len(twin.outgoing)) > _LINKS_MAX:
            with elements.line(classes="entry note"):
                elements.link("There are more", _graph(twin.id, "around", at, steps=1))


def _connection(twin_id: str, link: Link, at: str) -> None:
    verb = words.relationship(link.name)
    if link.source_id == twin_id:
        elements.text(f"It {verb} ", "quiet")
        elements.twin_link(link.target_id, at)
    else:
        elements.twin_link(link.source_id, at)
        elements.text(f" {verb} it", "quiet")


def _graph(twin_id: str, question: str, at: str, steps: int | None = None) -> str:
    parameters = {"twin": twin_id, "question": question, "steps": steps, "at": at}
    return elements.address("/graph", parameters)


def dependents(around: Surroundings, at: str) -> None:
    """Adds what the twin is part of or supplied by, and what depends on it."""
    twin = around.twin
    if all(each.name == PREDICTS for each in (*twin.incoming, *twin.outgoing)):
        return  # nothing depends on its predictor
    with elements.card("In the network"):
        _traced("Upstream of it", around.upstream, at, "nothing")
        _traced("If it fails, these are cut off", around.impact, at, "none")
        with elements.line(classes="entry note"):
            elements.link("Show on the map", elements.address("/map", {"twin": twin.id, "at": at}))


def _traced(label: str, graph: Graph, at: str, none: str) -> None:
    others = graph.others
    with elements.line(classes="entry"), elements.line():
        elements.note(label)
        for position, each in enumerate(others[:_NAMED_MAX]):
            elements.text(", " if position else "")
            elements.twin_link(each.id, at)
        if not others:
            elements.text(none)
        if len(others) > _NAMED_MAX or graph.cut:
            rest = "more" if graph.cut else f"{len(others) - _NAMED_MAX:,} more"
            elements.text(" and ")
            elements.link(rest, _graph(graph.twin_id or "", graph.question, at))


def readers(twin: TwinDetail) -> None:
    """Adds who may read the twin now: by default, and by its own rules."""
    rules = twin.policy.rules
    with elements.card("Who may read this"), elements.line(classes="stack close"):
        who = f"admins and auditors of all members; operators and devices of {twin.owner}."
        if twin.contents:
            Tag("p", text="Anything with a lock: only its readers, and their admins and auditors.")
        Tag("p", text=f"{'The rest' if twin.contents else 'By default'}: {who}")
        for rule in rules[:_RULES_MAX]:
            Tag("p", text=_rule(rule))
        if twin.policy.partial or len(rules) > _RULES_MAX:
            elements.note("It has further access rules, which are not shown here.")


def _rule(rule: Rule) -> str:
    may = "may" if rule.effect is Effect.GRANT else "may not"
    rights = phrases.listing(str(each.name).lower() for each in rule.permissions)
    part = words.key(rule.path) if rule.path else "all of it"
    end = "" if rule.expires_at_us is None else f" until {words.moment(rule.expires_at_us)}"
    subject = operations.subject_phrase(rule.subject.text)
    return f"By an access rule, {subject} {may} {rights} {part}{end}."


def about(twin: TwinDetail) -> None:
    """Adds the twin's model, owner and version."""
    with elements.card("About"):
        with elements.fact("model"):
            elements.link(twin.model or "none", elements.address("/twins", {"model": twin.model}))
        elements.facts({"owner": twin.owner, "updates": f"{twin.version:,}"})
        if twin.successor:
            with elements.fact("replaced by"):
                elements.twin_link(twin.successor)

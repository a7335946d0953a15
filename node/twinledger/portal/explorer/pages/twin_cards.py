"""The cards on a twin's page that only list things: values, commands, connections and rights."""

import json
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from itertools import groupby
from operator import attrgetter
from typing import Final, NamedTuple

from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.content.reference import is_file
from twinledger.core.ledger.json_form import value_to_json
from twinledger.core.ledger.untrusted import shortened
from twinledger.core.predictions.form import RELATIONSHIP as PREDICTS
from twinledger.core.proofs.wording import phrases
from twinledger.core.proofs.wording.catalogue import say
from twinledger.core.proofs.wording.phrases import capital
from twinledger.core.twins.access_rules import AnyRule, Effect, FleetRule
from twinledger.core.twins.commands import Command
from twinledger.core.twins.records import Origin
from twinledger.mirror.graphs import queries
from twinledger.mirror.graphs.answers import Graph, Scope
from twinledger.mirror.reading import twins
from twinledger.mirror.reading.answers import Link, PrivateSummary, TwinDetail, Value, is_series
from twinledger.mirror.reading.contents import ContentDetail
from twinledger.mirror.reading.series.arrivals import LATE_US
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import claims, elements, verifying, vocabulary, words
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.pages import twin_contents
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.explorer.vocabulary import Vocabulary

_VALUES_MAX: Final = 100
_JSON_MAX: Final = 2_000
_LINKS_MAX: Final = 10
_GROUPS_MAX: Final = 6
_NAMED_MAX: Final = 4
_NAME_LENGTH_MAX: Final = 80
_RULES_MAX: Final = 10
_TRACED_MAX: Final = 1_000


def without_height(twin: TwinDetail) -> TwinDetail:
    """Returns a twin that compares equal as long as it has not changed itself."""
    return replace(twin, height=0, policy=replace(twin.policy, height=0))


def values(
    visit: Visit,
    twin: TwinDetail,
    model: Vocabulary,
    opened: Sequence[ContentDetail],
    charted: Collection[str],
    add_button: Callable[[str], None],
) -> None:
    """Adds the values, each with its author, both clocks and Verify.

    `opened` are the private ones. `add_button` adds the button that changes a key, if it has one.
    """
    wanted = visit.parameter("values")
    file_count = sum(is_file(content.path) for content in twin.contents)
    private = {series.key: series for series in twin.private_series}
    all_values: dict[str, Value | ContentDetail | PrivateSummary] = {**private, **twin.values}
    all_values |= {detail.record.path: detail for detail in opened}
    keys = sorted(all_values, key=lambda key: (not is_series(key), key))
    matching = [
        all_values[key]
        for key in keys
        if wanted.casefold() in f"{key} {model.name(key)}".casefold()
    ]
    desired = {value.path: value for value in twin.properties if value.key.startswith("desired/")}
    total = len({*twin.values, *private}) + len(twin.contents)
    with elements.card("Values", "you may read only some" if twin.partial else ""):
        if wanted or total - file_count > _VALUES_MAX or file_count > twin_contents.LISTED_MAX:
            with elements.form(f"/twins/{twin.id}"):
                elements.field(f"Search among {total:,}", "values", wanted, "search")
        if matching:
            with elements.table(("Name", "Value", "Reported", ""), [3], "paths") as cell:
                for match in matching[:_VALUES_MAX]:
                    if isinstance(match, Value):
                        _value_row(visit, cell, twin, model, match, charted, desired, add_button)
                    elif isinstance(match, PrivateSummary):
                        _series_row(cell, model, match)
                    else:
                        _private_row(visit, cell, model, match, add_button)
        else:
            elements.empty("It has no values that you may read.")


def _value_row(
    visit: Visit,
    cell: Callable[[], Tag],
    twin: TwinDetail,
    model: Vocabulary,
    value: Value,
    charted: Collection[str],
    desired: Mapping[str, Value],
    add_button: Callable[[str], None],
) -> None:
    key = value.key
    private = next((series for series in twin.private_series if series.key == key), None)
    with cell():
        has_link = words.has_chart(value.value) and key not in charted
        chart_address = visit.address(chart=key) if has_link else ""
        _name(model, key, chart_address, is_private=private is not None)
    with cell(), _beside_button(add_button, key):
        _value(model, key, value.value, value.unit)
        wanted = desired.get(value.path) if key.startswith("reported/") else None
        if wanted and wanted.value != value.value:
            elements.badge(f"not the desired {model.exact(wanted.key, wanted.value)}", "attention")
    with cell(), elements.line():
        credit = "corrected by " if value.is_corrected else "by "
        _clocks(value.origin, value.time_us if is_series(key) else None, credit)
        if private:
            twin_contents.series_audience(private)
    with cell():
        verifying.button(visit, claims.of_value(visit, twin.id, value, model))


def _series_row(cell: Callable[[], Tag], model: Vocabulary, series: PrivateSummary) -> None:
    """Adds a private series of which the user gets no last sample."""
    with cell():
        _name(model, series.key, is_private=True)
    with cell():
        elements.text(twin_contents.absence(series), "quiet")
    with cell(), elements.line():
        twin_contents.series_audience(series)
    cell()


def _private_row(
    visit: Visit,
    cell: Callable[[], Tag],
    model: Vocabulary,
    detail: ContentDetail,
    add_button: Callable[[str], None],
) -> None:
    with cell():
        _name(model, detail.record.path, is_private=True)
    with cell(), _beside_button(add_button, detail.record.path):
        if detail.refusal:
            twin_contents.refusal(detail)
        else:
            _value(model, detail.record.path, detail.value, model.unit(detail.record.path))
        if detail.mismatch:
            elements.line(f"It does not fit the model: {detail.mismatch}", "note attention")
    with cell(), elements.line():
        _clocks(detail.record.origin)
        twin_contents.audience(visit, detail.record)
    with cell():
        verifying.button(visit, claims.of_content(visit, detail))


@contextmanager
def _beside_button(add_button: Callable[[str], None], key: str) -> Iterator[None]:
    with elements.line(classes="editable"):
        with elements.line():
            yield
        add_button(key)


def _name(model: Vocabulary, key: str, chart: str = "", *, is_private: bool) -> None:
    """Adds a value's name, and below it the one that searches, rules and programs use."""
    if chart:
        elements.link(model.name(key), chart, title="Show its chart")
    else:
        elements.text(model.name(key))
    if is_private:
        twin_contents.lock()
    if model.name(key) != words.key(key):
        elements.note(words.key(key))


def _value(model: Vocabulary, key: str, content: CanonicalValue, unit: str) -> None:
    """Adds a value, and a click away the JSON of one that a line cannot hold."""
    with elements.line():
        is_number = words.is_number(content) and not model.is_enum(key)
        written = words.exact(content, unit) if is_number else model.exact(key, content)
        elements.text(written, "value unbroken" if is_number else "value")
        if isinstance(content, list | dict | bytes) or (
            isinstance(content, str) and len(content) > phrases.TEXT_CHARACTERS_MAX
        ):
            with elements.details("as JSON"):
                text = json.dumps(value_to_json(content), ensure_ascii=False)
                Tag("pre", text=shortened(text, _JSON_MAX))


def _clocks(origin: Origin, sampled_us: int | None = None, credit: str = "by ") -> None:
    stated_us = origin.observed_at_us if sampled_us is None else sampled_us
    recorded = f"recorded {words.moment(origin.block_time_us, stated_us)}"
    with elements.line(classes="note clocks"):
        is_late = stated_us is not None and origin.block_time_us - stated_us > LATE_US
        when = recorded if stated_us is None else words.moment(stated_us)
        elements.link(when, f"/blocks/{origin.height}", "subtle", title=recorded)
        elements.authors(f", {credit}", origin.authors, f", {recorded}" if is_late else "")


def commands(visit: Visit, twin: TwinDetail, model: Vocabulary) -> None:
    """Adds the newest requests to its devices with their answers, if it has any."""
    if not twin.commands:
        return
    with elements.card("Commands"):
        for command in reversed(twin.commands[-_LINKS_MAX:]):
            with elements.line(classes="entry"):
                with elements.line(classes="grows"):
                    elements.term(model.name(command.name), command.name, "value")
                    if command.value is not None:
                        elements.text(f" {model.argument(command.name, command.value)}")
                    with elements.note():
                        elements.authors("sent by ", [command.sender], f"; {_answer_text(command)}")
                expired = not command.answered and command.deadline_us <= words.now_us()
                if command.error or expired:
                    elements.badge("expired" if expired else "failed", "attention")
                verifying.button(visit, claims.of_request(visit, command))


def _answer_text(command: Command) -> str:
    if not command.answered:
        return f"no answer, due by {words.moment(command.deadline_us)}"
    answer = say("command_answer", command.result, command.error or "")
    return f"{words.authors(command.origin.authors)} answered {answer}"


class LinkGroup(NamedTuple):
    """The relationships of one name from or to a twin: their number, and the first ones."""

    name: str
    is_incoming: bool
    total: int
    links: tuple[Link, ...]


class Surroundings(NamedTuple):
    """A twin, its relationships, the twins that lead to it, and those cut off without it."""

    twin: TwinDetail
    groups: list[LinkGroup]
    names: dict[str, str]
    upstream: Graph
    impact: Graph


def surroundings(view: View, twin: TwinDetail) -> Surroundings:
    """Returns a twin's surroundings at the time at which it was read."""
    groups = [
        *_groups(view, twin, twin.incoming, is_incoming=True),
        *_groups(view, twin, twin.outgoing, is_incoming=False),
    ]
    scope = Scope(twins=_TRACED_MAX, time_us=twin.time_us)
    graphs = queries.upstream(view, twin.id, scope), queries.impact(view, twin.id, scope)
    ends = {
        end for group in groups for link in group.links for end in (link.source_id, link.target_id)
    }
    points = twins.values_at(view, "reported/name", twin_ids=sorted(ends), time_us=twin.time_us)
    names = {key: point.value for key, point in points.items() if isinstance(point.value, str)}
    return Surroundings(twin, groups, names, *graphs)


def _groups(
    view: View, twin: TwinDetail, links: Sequence[Link], *, is_incoming: bool
) -> list[LinkGroup]:
    """Returns the first groups, each named by the model of its first source."""
    named = [list(group) for _, group in groupby(links, attrgetter("name"))][:_GROUPS_MAX]
    groups = []
    for same_name_links in named:
        model_id = view.twin(same_name_links[0].source_id).model if is_incoming else twin.model
        name = vocabulary.of_model(view, model_id).relationship(same_name_links[0].name)
        first = tuple(same_name_links[: max(2, _LINKS_MAX // len(named))])
        groups.append(LinkGroup(name, is_incoming, len(same_name_links), first))
    return groups


def connections(visit: Visit, around: Surroundings, at: str) -> None:
    """Adds the relationships that point to the twin and its own, counted by name."""
    twin = around.twin
    over = "over " if around.twin.more_incoming else ""
    counts = f"{over}{len(twin.incoming):,} incoming, {len(twin.outgoing):,} outgoing"
    if not around.groups:
        return
    with elements.card("Connected to", counts):
        for group in around.groups:
            with elements.line(classes="entry"), elements.line(classes="grows"):
                _group(visit, around, group, at)
        if sum(len(link_group.links) for link_group in around.groups) < len(
            twin.incoming + twin.outgoing
        ):
            elements.last_link("There are more", _graph(twin.id, "around", at, steps=1))


def _group(visit: Visit, around: Surroundings, group: LinkGroup, at: str) -> None:
    is_cut = around.twin.more_incoming and around.twin.incoming[-1].name == group.links[0].name
    at_least = "at least " if is_cut and group.is_incoming else ""
    count = at_least + phrases.plural(group.total, "twin")
    source, target = (count, "this twin") if group.is_incoming else ("this twin", count)
    elements.note(f"{source} → {group.name} → {target}").set(title=group.links[0].name)
    for link in group.links:
        other = link.source_id if group.is_incoming else link.target_id
        retired = link.source_retired if group.is_incoming else link.target_retired
        with elements.line(classes="apart"):
            with elements.line():
                elements.twin_link(other, at, retired=retired)
                if (name := around.names.get(other)) and name != other:
                    elements.note(shortened(name, _NAME_LENGTH_MAX))
                if link.properties is None:
                    elements.note("Its properties are left out: there are too many.")
                elif link.properties:
                    elements.note(words.properties(link.properties))
            verifying.button(visit, claims.of_link(visit, link))


def _graph(twin_id: str, question: str, at: str, steps: int | None = None) -> str:
    parameters = {"twin": twin_id, "question": question, "steps": steps, "at": at}
    return elements.address("/graph", parameters)


def dependents(around: Surroundings, at: str) -> None:
    """Adds what the twin is part of or supplied by, and what depends on it."""
    twin = around.twin
    if all(link.name == PREDICTS for link in (*twin.incoming, *twin.outgoing)):
        return  # nothing depends on its predictor
    with elements.card("In the network"):
        if any(traced.depth > 1 for traced in around.upstream.twins):  # else they are listed above
            _add_traced_twins("Relationships lead to it from", around.upstream, at, "nothing")
        _add_traced_twins("If it fails, these are cut off", around.impact, at, "none")
        elements.last_link("Show on the map", elements.address("/map", {"twin": twin.id, "at": at}))


def _add_traced_twins(label: str, graph: Graph, at: str, none: str) -> None:
    others = graph.others
    with elements.line(classes="entry"), elements.line():
        elements.note(label)
        for position, other in enumerate(others[:_NAMED_MAX]):
            elements.text(", " if position else "")
            elements.twin_link(other.id, at, retired=other.retired)
        if not others:
            elements.text(none)
        if len(others) > _NAMED_MAX or graph.cut:
            rest = "more" if graph.cut else f"{len(others) - _NAMED_MAX:,} more"
            elements.text(" and ")
            elements.link(rest, _graph(graph.twin_id or "", graph.question, at))


def readers(around: Surroundings, model: Vocabulary) -> None:
    """Adds who may read the twin now: by default, by its own rights, and by its owner's."""
    twin = around.twin
    rules, fleet_rules = twin.policy.rules, twin.policy.fleet_rules
    with elements.details("Who may read this", "card"), elements.line(classes="stack close"):
        own = f"delegates, operators and devices of {twin.owner}"
        who = f"admins and auditors of all members; {own}."
        if has_locks := twin.contents or twin.private_series:
            Tag("p", text="Anything with a lock: only its readers, and their admins and auditors.")
        Tag("p", text=f"{'The rest' if has_locks else 'By default'}: {who}")
        shown: list[AnyRule] = [*rules[:_RULES_MAX], *fleet_rules[:_RULES_MAX]]
        for rule in shown:
            Tag("p", text=_rule(rule, model, twin.policy.owner))
        if twin.policy.partial or max(len(rules), len(fleet_rules)) > _RULES_MAX:
            elements.note("It has further rights, which are not shown here.")


def _rule(rule: AnyRule, model: Vocabulary, owner: str) -> str:
    may = "may" if rule.effect is Effect.GRANT else "may not"
    rights = phrases.listing(str(permission.name).lower() for permission in rule.permissions)
    part = model.name(rule.path) if "/" in rule.path else rule.path or "all of it"
    end = "" if rule.expires_at_us is None else f" until {words.moment(rule.expires_at_us)}"
    subject = say("subject", rule.subject.text)
    is_for_fleet = isinstance(rule, FleetRule)
    scope = f" That holds for all twins of this kind that {owner} owns." if is_for_fleet else ""
    return f"{capital(subject)} {may} {rights} {part}{end}.{scope}"

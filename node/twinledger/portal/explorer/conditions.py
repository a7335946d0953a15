"""A twin's condition in words: what needs attention, why, since when, and who has the thing."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from twinledger.core.proofs.wording.phrases import capital
from twinledger.core.twins.rules.expressions import Node
from twinledger.core.twins.rules.records import split_version_name
from twinledger.mirror.alarms import conditions
from twinledger.mirror.alarms import sentences as alarm_sentences
from twinledger.mirror.alarms.answers import AlarmGroup, RaisedAlarm
from twinledger.mirror.alarms.conditions import Calm, TwinCondition
from twinledger.mirror.episodes.alarm_rows import AlarmState, Kind
from twinledger.mirror.episodes.conditions import is_sampled
from twinledger.mirror.episodes.tracks import condition_of
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, vocabulary, words
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.vocabulary import Vocabulary


class _CalmText(NamedTuple):
    """What a page says of a twin that needs no attention."""

    headline: str
    explanation: str


_CALM: Final = {
    Calm.RETIRED: _CalmText("Retired", "It takes no more changes."),
    Calm.HIDDEN: _CalmText(
        "Condition hidden",
        "You may not read all of its alarms and values. Ask its owner.",
    ),
    Calm.NOT_CHECKED: _CalmText(
        "Not checked", "Some readings are not checked for you, or not yet."
    ),
    Calm.EMPTY: _CalmText("No readings", "So its rules cannot raise an alarm about them."),
    Calm.STALE: _CalmText("No recent readings", "Check its device, or upload its readings."),
    Calm.UNWATCHED: _CalmText("Not watched", "It has no open alarm, and no rule that raises one."),
    Calm.CLEAR: _CalmText("No open alarm", "A rule watches it."),
}
_REPORTS: Final = {"lost": "Reported lost", "unanswered": "Custodian does not answer"}
_COMPARISONS: Final = {
    ">": "above",
    ">=": "at or above",
    "<": "below",
    "<=": "at or below",
    "==": "at",
    "!=": "other than",
}
_STATUS: Final = {
    "over": "it has ended",
    "still holds": "still going on",
    "corrected": "readings were corrected",
}
_JUNCTIONS: Final = {"&&": " and ", "||": " or "}


class Trigger(NamedTuple):
    """A rule's condition in words, such as `Temperature above 8 °C`; empty if too complex.

    Unless it watches only one value, an episode's peak may be of one that was in order.
    """

    text: str = ""
    is_one_value: bool = False
    duration_us: int = 0


class WordedCondition(NamedTuple):
    """A condition with its model's words. `triggers` has each rule's condition."""

    condition: TwinCondition
    model: Vocabulary
    triggers: Mapping[str, Trigger]


def of_twins(view: View, twin_ids: Sequence[str]) -> dict[str, WordedCondition]:
    """Returns the conditions of a page of twins."""
    result = {}
    for twin_id, condition in conditions.of_twins(view, twin_ids).items():
        model = vocabulary.of_model(view, condition.model)
        alarms = [alarm.current for alarm in condition.alarms]
        triggers = {
            raised.rule: trigger(view, raised, model)
            for raised in (*alarms, condition.closed)
            if raised and raised.rule
        }
        result[twin_id] = WordedCondition(condition, model, triggers)
    return result


def trigger(view: View, alarm: RaisedAlarm, model: Vocabulary) -> Trigger:
    """Returns what an alarm's rule looks for."""
    if not alarm.rule or alarm.explanation:
        return Trigger()
    rule = condition_of(view, *split_version_name(alarm.rule))
    is_one_value = len(rule.paths) == 1 or sum(map(is_sampled, rule.paths)) == 1
    if alarm.episode and alarm.episode.unit != model.unit(rule.peak_path):
        return Trigger("", is_one_value, rule.duration_us)  # its limit has an earlier model's unit
    parts = [f"no {model.name(key)}" for key in rule.silent]
    if not parts or rule.node.name != "literal":
        parts.append(_clause(rule.node, model, "&&" if parts else ""))
    return Trigger(" and ".join(parts) if all(parts) else "", is_one_value, rule.duration_us)


def _clause(node: Node, model: Vocabulary, junction: str) -> str:
    """Words comparisons of a twin's own values, joined by only one of `and` and `or`."""
    if band := _band(node, model):
        return band
    if node.name in _JUNCTIONS and junction in ("", node.name):
        parts = [_clause(argument, model, node.name) for argument in node.arguments]
        return _JUNCTIONS[node.name].join(parts) if all(parts) else ""
    if node.name not in _COMPARISONS or not _is_own(value := node.arguments[0]):
        return ""
    limit = node.arguments[1]
    subject = f"{model.name(value.content)} {_COMPARISONS[node.name]}"
    if limit.name == "literal":
        return f"{subject} {model.exact(value.content, limit.content)}"
    return f"{subject} {model.name(limit.content)}" if _is_own(limit) else ""


def _band(node: Node, model: Vocabulary) -> str:
    """Returns `Temperature outside 2 to 8 °C` for `temperature > 8 || temperature < 2`."""
    sides = {argument.name: argument.arguments for argument in node.arguments}
    if node.name != "||" or sorted(argument.name for argument in node.arguments) != ["<", ">"]:
        return ""
    (value, low), (other, high) = sides["<"], sides[">"]
    are_numbers = all(
        limit.name == "literal" and words.is_number(limit.content) for limit in (low, high)
    )
    if not (are_numbers and _is_own(value) and _is_own(other) and value.content == other.content):
        return ""
    limits = words.exact(low.content), model.exact(value.content, high.content)
    return f"{model.name(value.content)} outside {' to '.join(limits)}"


def _is_own(node: Node) -> bool:
    return node.name == "read" and node.content.startswith(("reported/", "desired/", "telemetry/"))


def headline(twin: WordedCondition) -> str:
    """Returns a few words, such as `Quality: quarantined`, `Alarm: leak` or `Not watched`."""
    condition = twin.condition
    parts = [
        f"{twin.model.name(value.key)}: {twin.model.value(value.key, value.value)}"
        for value in condition.marks
    ]
    parts += [_REPORTS[condition.report.kind]] if condition.report else []
    if names := [words.relationship(alarm.newest.name) for alarm in condition.alarms]:
        more = " and more" if condition.has_more else ""
        parts.append(f"Alarm: {', '.join(names)}{more}")
    return " · ".join(map(capital, parts)) or _CALM[condition.calm].headline


def cause(alarm: RaisedAlarm, trigger: Trigger) -> str:
    """Returns what happened, when, and how it stands."""
    why, is_one_value, _ = trigger
    if alarm.explanation:
        return f"{words.without_versions(alarm.explanation)} Since {words.moment(alarm.time_us)}."
    text = why or words.relationship(alarm.name)
    if spell := alarm.episode:
        if spell.held_us:
            text += f" for {alarm_sentences.length(spell.held_us)}"
            if spell.is_sum or alarm.kind is Kind.TOTAL:
                text += " in total"
        text += f" {'since' if alarm.holds else 'from'} {words.moment(spell.start_us)}"
        if spell.peak is not None and is_one_value:
            text += f", at worst {words.value(spell.peak, spell.unit)}"
    else:
        text += "" if alarm.value is None else f" ({words.value(alarm.value)})"
        text += f" on {words.moment(alarm.time_us)}"
    if alarm.holds and alarm.state is AlarmState.OPEN:
        return f"Still going on: {text}{status(alarm, 'still holds')}."
    sentence = f"{capital(text)}{status(alarm)}."
    if _is_corrected_away(alarm, trigger):
        sentence += " As corrected, that is too little for its rule."
    return sentence


def _is_corrected_away(alarm: RaisedAlarm, trigger: Trigger) -> bool:
    spell = alarm.episode
    if alarm.correction is None or alarm.holds:
        return False
    is_split = spell is not None and spell.is_sum and alarm.kind is Kind.EPISODE
    return spell is None or is_split or spell.held_us < trigger.duration_us


def status(alarm: RaisedAlarm, without: str = "") -> str:
    """Returns ` (still going on, corrected)` or the like, or nothing."""
    remarks = (part for part in alarm_sentences.status(alarm).split(", ") if part != without)
    text = ", ".join(_STATUS.get(remark, remark) for remark in remarks)
    return text and f" ({text})"


def _alarm_cause(twin: WordedCondition, group: AlarmGroup) -> str:
    alarm = group.current
    text = cause(alarm, twin.triggers.get(alarm.rule or "", Trigger()))
    present = twin.condition.leg and twin.condition.leg.member
    if any(custodian.member != present for custodian in alarm.custodians):
        text += f" {capital(alarm_sentences.custody(alarm))}"
    return text if group.count == 1 else f"{text} {group.count:,} such alarms are open."


def causes(twin: WordedCondition, *, of_alarms: bool = True) -> Iterator[str]:
    """Yields a sentence for each thing that needs attention, and one for a stale series."""
    condition = twin.condition
    yield from (_alarm_cause(twin, alarm) for alarm in condition.alarms if of_alarms)
    raising = {alarm.current.rule for alarm in condition.alarms}
    if closed := condition.closed:
        yield f"{cause(closed, twin.triggers[closed.rule or ''])} That alarm was closed."
    for mark in (other_mark for other_mark in condition.marks if other_mark.rule not in raising):
        when = words.moment(mark.time_us)
        name = twin.model.name(mark.key)
        yield f"A rule set {name} on {when}. It stays so until somebody changes it."
    if report := condition.report:
        reason = f": “{report.reason}”." if report.reason else "."
        yield f"Its owner reported that on {words.moment(report.origin.block_time_us)}{reason}"
    if silence := condition.silence:
        since = "yet" if silence.since_us is None else f"since {words.moment(silence.since_us)}"
        source = "" if silence.twin_id == condition.twin_id else f" from {silence.twin_id}"
        yield f"No reading of {twin.model.name(silence.key)}{source} {since}."


def holder(twin: WordedCondition) -> str:
    """Returns who has the thing and since when, and its owner if that is another."""
    leg, owner = twin.condition.leg, twin.condition.owner
    since = f", since {words.moment(leg.from_us)}" if leg and leg.from_us is not None else ""
    if leg is None or leg.member == owner:
        return f"Now with its owner {owner}{since}."
    return f"Now with {leg.member}{since}. Owner: {owner}."


def next_step(twin: WordedCondition) -> str:
    """Returns what somebody should do about a troubled twin; nothing for any other."""
    condition = twin.condition
    member = condition.leg.member if condition.leg else condition.owner
    alarms = [alarm.current for alarm in condition.alarms]
    if any(alarm and alarm.holds for alarm in (*alarms, condition.closed)):
        return f"have {member} check it now."
    if condition.report:
        return f"ask {member} where it is."
    steps = ["close the alarm"] if alarms else []
    steps += [f"change {twin.model.name(first_mark.key)}" for first_mark in condition.marks[:1]]
    return f"inspect it; if it is in order, {' and '.join(steps)}." if steps else ""


def _state(twin: WordedCondition) -> str:
    return "trouble" if twin.condition.is_troubled else twin.condition.calm.name.lower()


def mark(twin: WordedCondition) -> Tag:
    """Adds the headline with an icon, which differs for each state. Its tooltip says more."""
    title = " ".join(causes(twin)) or _CALM[twin.condition.calm].explanation
    return Tag("span", "state", headline(twin), data_state=_state(twin), title=title)


def entry(twin: WordedCondition) -> None:
    """Adds a troubled twin to a list."""
    twin_id = twin.condition.twin_id
    with elements.line(classes="entry troubled"):
        with elements.line(classes="grows"):
            with elements.line(classes="beside"):
                elements.twin_link(twin_id, retired=twin.condition.calm is Calm.RETIRED)
                elements.text(twin.model.kind if twin.model.model else "", "quiet")
                mark(twin)
            for sentence in causes(twin):
                elements.line(sentence)
            elements.note(f"{holder(twin)} Next: {next_step(twin)}")
        address = elements.address(f"/twins/{twin_id}")
        label = "Open"
        elements.link(label, address, "button", aria_label=f"{label}: {twin_id}")


def banner(twin: WordedCondition) -> None:
    """Adds the top of a twin's page. The caller adds its open alarms."""
    calm = twin.condition.calm
    Tag("h2", "state", headline(twin), data_state=_state(twin))
    advice = (
        [_CALM[calm].explanation] if not twin.condition.is_troubled or calm is Calm.HIDDEN else []
    )
    elements.line(" ".join([*causes(twin, of_alarms=False), *advice, holder(twin)]))
    if step := next_step(twin):
        elements.line(f"Next: {step}", "name")

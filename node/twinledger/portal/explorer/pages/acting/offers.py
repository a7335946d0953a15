"""A twin that is handed over or sold: who offers what, and in which condition it is."""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from twinledger.core.ledger.names import member_of
from twinledger.core.proofs.wording.phrases import capital, listing, plural, some
from twinledger.core.queries.handing_over import is_offered, moves_in
from twinledger.core.twins.approvals import find_approval
from twinledger.core.twins.reading import find_twin
from twinledger.mirror.alarms import sentences
from twinledger.mirror.approvals.answers import ApprovalDetail
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import conditions, elements, vocabulary, words
from twinledger.portal.explorer.acting import wording
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.explorer.vocabulary import Vocabulary
from twinledger.portal.signing.conditions import (
    Inspection,
    OfferedAlarm,
    OfferedTwin,
    OfferedValue,
    inspect,
)

_NAMED_MAX: Final = 5
_VALUES_UNFOLDED: Final = 4
_ALARMS_UNFOLDED: Final = 4
_TRIGGER_MAX: Final = 40
"""In place of a longer condition, a receiver reads the alarm's name and its worst value."""


class Condition(NamedTuple):
    """What is shown of an approval that moves twins. It compares equal until it changes.

    Attributes:
        question: Its headline if it does nothing but offer them to the viewer; else empty.
        models: The words for their values, by the model's id.
        triggers: What each of those rules looks for, by twin and alarm.
    """

    inspection: Inspection
    question: str
    models: Mapping[str, Vocabulary]
    triggers: Mapping[tuple[str, str], conditions.Trigger]


async def condition_of(visit: Visit, approval: ApprovalDetail) -> Condition | None:
    """Returns the condition of an open approval's twins, if the viewer may see any."""
    if (inspection := await inspect(visit.mirror, visit.identity, approval)) is None:
        return None

    def described(view: View) -> Condition:
        models = vocabulary.of_models(view, (each.model for each in inspection.twins))
        alarms = [(it.newest, x.model) for x in inspection.twins for it in x.alarms if it.newest]
        triggers = {
            (it.twin_id, it.name): conditions.trigger(view, it, models[model])
            for it, model in alarms
        }
        return Condition(inspection, question(view, approval), models, triggers)

    return await visit.ask(described)


def is_hand_over(view: View, number: int) -> bool:
    """Returns whether a readable approval only hands twins over, and their giver has signed.

    Anybody can ask for a hand-over, and must not pass for the custodian by that.
    """
    record = find_approval(view.state, number)
    if record is None or not all(each.HasField("hand_over") for each in record.messages()):
        return False
    return len(
        {(it.hand_over.giver, it.hand_over.receiver) for it in record.messages()}
    ) == 1 and all(
        (twin := find_twin(view.state, move.twin_id)) and is_offered(view.state, record, twin, move)
        for move in moves_in(record.messages())
    )


def question(view: View, approval: ApprovalDetail) -> str:
    """Returns `Accept box-5 from Maker?` if an approval only offers twins to the reader."""
    moves, asker = moves_in(approval.operations), member_of(approval.asked.authors[0])
    if {it.receiver for it in moves} != {view.reader.member} or asker == view.reader.member:
        return ""
    things = some([each.twin_id for each in moves if not each.container])
    if things and is_hand_over(view, approval.number):
        if parts := sum(bool(each.container) for each in moves):
            things += f" with {plural(parts, 'part')}"
        giver = approval.operations[0].hand_over.giver
        instead = "" if giver == asker else f", in place of {capital(giver)}"
        return f"Accept {things} from {capital(asker)}{instead}?"
    sales = [each.transfer_twin for each in approval.operations]
    known = {each.twin_id for each in approval.rule_changes if each.known}
    twins = [find_twin(view.state, it.twin_id) if it.twin_id in known else None for it in moves]
    if {each and each.owner for each in twins} != {asker} or not all(it.twin_id for it in sales):
        return ""
    return f"Accept {things} from {capital(asker)}, as {'their' if moves[1:] else 'its'} new owner?"


def is_plain(approval: ApprovalDetail) -> bool:
    """Returns whether its `question` and `add_terms` say all that an offer does."""
    sales = [each.transfer_twin for each in approval.operations]
    overs = (it.hand_over for it in approval.operations)
    terms = {(it.observed_at_us, it.note, bool(it.photo)) for it in overs}
    has_terms = any(it.keeps_custody or it.HasField("observed_at_us") for it in sales)
    return len(sales) <= _NAMED_MAX and len(terms) == 1 and not has_terms


def _alarms(condition: Condition) -> None:
    """Adds the open alarms, or that there are none, and why there may be more."""
    inspection, is_many = condition.inspection, len(condition.inspection.twins) > 1
    alarms = [(twin, each) for twin in inspection.twins for each in twin.alarms]
    hidden = [each.twin_id for each in inspection.twins if each.has_hidden_alarms]
    marks = [(twin, each) for twin in inspection.twins for each in twin.marks]
    if not (alarms or hidden or marks):
        is_sure = not inspection.warnings
        elements.line("No open alarm." if is_sure else "No open alarm that you can see.", "name")
    else:
        with Tag("div", "alarm failed stack close", role="status"):
            for twin, it in marks:
                model, owner = condition.models[twin.model], f" of {twin.twin_id}" * is_many
                text = f"{capital(model.name(it.key))}{owner}: {model.value(it.key, it.value)}"
                elements.line(text, "name")
            for twin, each in alarms[:_ALARMS_UNFOLDED]:
                _alarm(condition, twin, each, names_twin=is_many)
            if rest := alarms[_ALARMS_UNFOLDED:]:
                names = listing(sorted({each.name for _, each in rest}))
                things = some([*dict.fromkeys(twin.twin_id for twin, _ in rest)])
                with elements.details(
                    f"{plural(len(rest), 'more open alarm')}: {names} of {things}"
                ):
                    for twin, each in rest:
                        _alarm(condition, twin, each, names_twin=True)
            if hidden:
                text = f"Some open alarms of {some(hidden)} are hidden from you."
                elements.line(f"{text} Ask the owner about them.", "name")
    for warning in inspection.warnings:
        elements.line(warning, "note attention")


def _alarm(
    condition: Condition, twin: OfferedTwin, alarm: OfferedAlarm, *, names_twin: bool
) -> None:
    subject = f"Open alarm of {twin.twin_id}" if names_twin else "Open alarm"
    times = f", {alarm.count:,} times" if alarm.count > 1 else ""
    with elements.line():
        elements.line(f"{subject}: {alarm.name}{times}", "name")
        if (newest := alarm.newest) is None:
            elements.line(f"Raised on {words.moment(alarm.time_us)}.")
            return
        trigger = condition.triggers[twin.twin_id, alarm.name]
        if len(trigger.text) > _TRIGGER_MAX:
            trigger = trigger._replace(text="")
        cause = conditions.cause(newest, trigger)
        for text in (cause, sentences.custody(newest), sentences.correction(newest)):
            if text:
                elements.line(capital(words.without_versions(text)))


def add_decisive(condition: Condition) -> None:
    """Adds the alarms, what comes along, and what stays behind."""
    _alarms(condition)
    twins = condition.inspection.twins
    if parts := [each.twin_id for each in twins if each.container]:
        elements.line(f"With it: {some(parts)}.")
    for twin in twins:
        if twin.parts_left:
            text = f"{twin.twin_id} contains {some(twin.parts_left)}, which you do not get."
            elements.line(text, "attention")
        if twin.stays_with:
            text = f"After the sale, {capital(twin.stays_with)} still has {twin.twin_id}."
            elements.line(text, "attention")


def add_values(condition: Condition) -> None:
    """Adds the values, the newest first."""
    wholes = [it for it in condition.inspection.twins if it.values or it.has_other_values]
    for twin in wholes:
        if wholes[1:]:
            elements.line(twin.twin_id, "name")
        _values(twin, condition.models[twin.model])


def _values(twin: OfferedTwin, model: Vocabulary) -> None:
    def add(values: Sequence[OfferedValue]) -> None:
        for each in values:
            with elements.fact(model.name(each.key)):
                elements.text(model.value(each.key, each.value), "value")
                if each.key.startswith("telemetry/"):
                    elements.note(words.moment(each.time_us))

    ordered = sorted(twin.values, key=lambda each: -each.time_us)
    with elements.line():
        add(ordered[:_VALUES_UNFOLDED])
    if rest := ordered[_VALUES_UNFOLDED:]:
        with elements.details(plural(len(rest), "more value")):
            add(rest)
    if twin.has_other_values:
        elements.note("Other values are large, private or hidden from you.")


def add_terms(approval: ApprovalDetail, *, with_reason: bool = True) -> None:
    """Adds the giver's words and its stated time, for an approval that has a `question`."""
    over = approval.operations[0].hand_over
    if reason := over.note if over.twin_id else approval.reason * with_reason:
        wording.add_reason(reason)
    if over.HasField("observed_at_us"):
        since = words.moment(over.observed_at_us)
        elements.line(f"It counts as yours from {since} on.", "attention")
    if over.photo:
        elements.line("It has a photo, which the twin's page shows once you have accepted.")

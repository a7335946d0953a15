"""Shows the offer of a hand-over or sale: who offers which twins, and in which condition."""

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
        models = vocabulary.of_models(view, (twin.model for twin in inspection.twins))
        alarms = [
            (alarm.newest, twin.model)
            for twin in inspection.twins
            for alarm in twin.alarms
            if alarm.newest
        ]
        triggers = {
            (alarm.twin_id, alarm.name): conditions.trigger(view, alarm, models[model])
            for alarm, model in alarms
        }
        return Condition(inspection, question(view, approval), models, triggers)

    return await visit.ask(described)


def is_hand_over(view: View, number: int) -> bool:
    """Returns whether a readable approval only hands twins over, and their giver has signed.

    Anybody can ask for a hand-over, and must not pass for the custodian by that.
    """
    record = find_approval(view.state, number)
    if record is None or not all(message.HasField("hand_over") for message in record.messages()):
        return False
    return len(
        {(message.hand_over.giver, message.hand_over.receiver) for message in record.messages()}
    ) == 1 and all(
        (twin := find_twin(view.state, move.twin_id)) and is_offered(view.state, record, twin, move)
        for move in moves_in(record.messages())
    )


def question(view: View, approval: ApprovalDetail) -> str:
    """Returns `Accept box-5 from Maker?` if an approval only offers twins to the reader."""
    moves = moves_in(approval.operations)
    asker = member_of(approval.asked.authors[0])
    if {move.receiver for move in moves} != {view.reader.member} or asker == view.reader.member:
        return ""
    things = some([move.twin_id for move in moves if not move.container])
    if things and is_hand_over(view, approval.number):
        if parts := sum(bool(move.container) for move in moves):
            things += f" with {plural(parts, 'part')}"
        giver = approval.operations[0].hand_over.giver
        instead = "" if giver == asker else f", in place of {capital(giver)}"
        return f"Accept {things} from {capital(asker)}{instead}?"
    sales = [operation.transfer_twin for operation in approval.operations]
    known = {changes.twin_id for changes in approval.rule_changes if changes.known}
    twins = [
        find_twin(view.state, move.twin_id) if move.twin_id in known else None for move in moves
    ]
    if {twin and twin.owner for twin in twins} != {asker} or not all(
        sale.twin_id for sale in sales
    ):
        return ""
    return f"Accept {things} from {capital(asker)}, as {'their' if moves[1:] else 'its'} new owner?"


def is_plain(approval: ApprovalDetail) -> bool:
    """Returns whether its `question` and `add_terms` say all that an offer does."""
    sales = [operation.transfer_twin for operation in approval.operations]
    overs = (operation.hand_over for operation in approval.operations)
    terms = {
        (hand_over.observed_at_us, hand_over.note, bool(hand_over.photo)) for hand_over in overs
    }
    has_terms = any(sale.keeps_custody or sale.HasField("observed_at_us") for sale in sales)
    return len(sales) <= _NAMED_MAX and len(terms) == 1 and not has_terms


def _alarms(condition: Condition) -> None:
    """Adds the open alarms, or that there are none, and why there may be more."""
    inspection = condition.inspection
    is_many = len(condition.inspection.twins) > 1
    alarms = [(twin, alarm) for twin in inspection.twins for alarm in twin.alarms]
    hidden = [
        offered_twin.twin_id for offered_twin in inspection.twins if offered_twin.has_hidden_alarms
    ]
    marks = [(twin, mark) for twin in inspection.twins for mark in twin.marks]
    if not (alarms or hidden or marks):
        is_sure = not inspection.warnings
        elements.line("No open alarm." if is_sure else "No open alarm that you can see.", "name")
    else:
        with Tag("div", "alarm failed stack close", role="status"):
            for twin, offered_mark in marks:
                model = condition.models[twin.model]
                owner = f" of {twin.twin_id}" if is_many else ""
                label = capital(model.name(offered_mark.key))
                text = f"{label}{owner}: {model.value(offered_mark.key, offered_mark.value)}"
                elements.line(text, "name")
            for twin, offered_alarm in alarms[:_ALARMS_UNFOLDED]:
                _alarm(condition, twin, offered_alarm, names_twin=is_many)
            if rest := alarms[_ALARMS_UNFOLDED:]:
                names = listing(sorted({alarm.name for _, alarm in rest}))
                things = some([*dict.fromkeys(twin.twin_id for twin, _ in rest)])
                with elements.details(
                    f"{plural(len(rest), 'more open alarm')}: {names} of {things}"
                ):
                    for twin, offered_alarm in rest:
                        _alarm(condition, twin, offered_alarm, names_twin=True)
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
    if parts := [offered_twin.twin_id for offered_twin in twins if offered_twin.container]:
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
    wholes = [
        offered_twin
        for offered_twin in condition.inspection.twins
        if offered_twin.values or offered_twin.has_other_values
    ]
    for twin in wholes:
        if wholes[1:]:
            elements.line(twin.twin_id, "name")
        _values(twin, condition.models[twin.model])


def _values(twin: OfferedTwin, model: Vocabulary) -> None:
    def add(values: Sequence[OfferedValue]) -> None:
        for value in values:
            with elements.fact(model.name(value.key)):
                elements.text(model.value(value.key, value.value), "value")
                if value.key.startswith("telemetry/"):
                    elements.note(words.moment(value.time_us))

    ordered = sorted(twin.values, key=lambda offered_value: -offered_value.time_us)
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

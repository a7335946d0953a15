"""A twin that is handed over or sold: who offers what, and in which condition it is."""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from twinledger.ledger.names import member_of
from twinledger.mirror.alarms import sentences
from twinledger.mirror.approvals.answers import ApprovalDetail
from twinledger.mirror.reading import consortium
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, vocabulary, words
from twinledger.portal.explorer.acting import wording
from twinledger.portal.explorer.acting.wording import capital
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
from twinledger.proofs.wording.phrases import listing, plural
from twinledger.queries.handing_over import is_offered, moves_in
from twinledger.twins.approvals import find_approval
from twinledger.twins.reading import find_twin

PROTOCOL: Final = 3
"""The first protocol with custody and reservations."""
_NAMED_MAX: Final = 5
_VALUES_UNFOLDED: Final = 4
_ALARMS_UNFOLDED: Final = 4


class Condition(NamedTuple):
    """What is shown of an approval that moves twins. It compares equal until it changes.

    Attributes:
        question: Its headline if it does nothing but offer them to the viewer; else empty.
        models: The words for their values, by the model's id.
    """

    inspection: Inspection
    question: str
    models: Mapping[str, Vocabulary]
    takes_reservation: bool


async def condition_of(visit: Visit, approval: ApprovalDetail) -> Condition | None:
    """Returns the condition of an open approval's twins, if the viewer may see any."""
    if (inspection := await inspect(visit.mirror, visit.identity, approval)) is None:
        return None

    def described(view: View) -> Condition:
        models = vocabulary.of_models(view, (each.model for each in inspection.twins))
        is_new = consortium.protocol_in_force(view) >= PROTOCOL
        return Condition(inspection, question(view, approval), models, is_new)

    return await visit.ask(described)


def twins_text(twin_ids: Sequence[str]) -> str:
    """Returns the first few ids, and how many more there are."""
    rest = len(twin_ids) - _NAMED_MAX
    return listing(twin_ids[:_NAMED_MAX]) + (f", and {rest:,} more" if rest > 0 else "")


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
    things = twins_text([each.twin_id for each in moves if not each.container])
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
    its, it = ("its", "it") if len(moves) == 1 else ("their", "them")
    text = f"Accept {things} from {capital(asker)}, as {its} new owner?"
    if count := len({name for each in sales for name in each.rules}):
        text += f" {'One rule comes' if count == 1 else f'{count:,} rules come'} with {it}."
    return text


def add_alarms(condition: Condition) -> None:
    """Adds the open alarms, or that there are none, and why there may be more."""
    inspection = condition.inspection
    alarms = [(twin, each) for twin in inspection.twins for each in twin.alarms]
    hidden = [each.twin_id for each in inspection.twins if each.has_hidden_alarms]
    if not (alarms or hidden):
        is_sure = not inspection.warnings
        elements.line("No open alarm." if is_sure else "No open alarm that you can see.", "name")
    else:
        with Tag("div", "alarm stack close", role="status"):
            for twin, each in alarms[:_ALARMS_UNFOLDED]:
                _alarm(twin, each, names_twin=len(inspection.twins) > 1)
            if rest := alarms[_ALARMS_UNFOLDED:]:
                with elements.details(plural(len(rest), "more open alarm")):
                    for twin, each in rest:
                        _alarm(twin, each, names_twin=True)
            if hidden:
                text = f"Some open alarms of {twins_text(hidden)} are hidden from you."
                elements.line(f"{text} Ask the owner about them.", "name")
    for warning in inspection.warnings:
        elements.line(warning, "note attention")


def _alarm(twin: OfferedTwin, alarm: OfferedAlarm, *, names_twin: bool) -> None:
    subject = f"Open alarm of {twin.twin_id}" if names_twin else "Open alarm"
    times = f", {alarm.count:,} times" if alarm.count > 1 else ""
    with elements.line():
        elements.line(f"{subject}: {alarm.name}{times}", "name")
        if (newest := alarm.newest) is None:
            elements.line(f"Raised on {words.moment(alarm.time_us)}.")
            return
        figures = sentences.figures(newest, words.moment)
        if not figures:
            figures = f"raised on {words.moment(alarm.time_us)}"
            if newest.value is not None and not newest.explanation:
                figures += f", with the value {words.exact(newest.value)}"
        status = sentences.status(newest)
        elements.line(capital(figures) + (f" ({status})." if status else "."))
        for text in (newest.explanation, sentences.custody(newest), sentences.correction(newest)):
            if text:
                elements.line(capital(text))


def add_condition(condition: Condition) -> None:
    """Adds the alarms, what stays behind, and the values, the newest first."""
    add_alarms(condition)
    twins = condition.inspection.twins
    for twin in twins:
        if twin.parts_left:
            text = f"{twin.twin_id} contains {twins_text(twin.parts_left)}, which you do not get."
            elements.line(text, "attention")
        if twin.stays_with:
            text = f"After the sale, {capital(twin.stays_with)} still has {twin.twin_id}."
            elements.line(text, "attention")
    wholes = [each for each in twins if each.values or each.has_other_values]
    for twin in wholes:
        if wholes[1:]:
            elements.line(twin.twin_id, "name")
        _values(twin, condition.models[twin.model])
    if parts := [each.twin_id for each in twins if each.container]:
        elements.line(f"With it: {twins_text(parts)}.")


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


def add_terms(approval: ApprovalDetail) -> None:
    """Adds the giver's words and its stated time, for an approval that has a `question`."""
    over, asker = approval.operations[0].hand_over, approval.asked.authors[0]
    if reason := over.note if over.twin_id else approval.reason:
        wording.add_reason(reason)
    if over.HasField("observed_at_us"):
        since = words.moment(over.observed_at_us)
        elements.line(f"It counts as yours from {since} on.", "attention")
    if over.photo:
        elements.line("It has a photo, which the twin's page shows once you have accepted.")
    until = words.moment(approval.expires_at_us)
    elements.note(f"Offered by {words.authors([asker])}; open until {until}")

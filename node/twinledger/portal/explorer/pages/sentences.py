"""Lists twins' updates as sentences, and adds the links between the pages of a list."""

from collections.abc import Iterator, Sequence
from typing import Any, Final

from twinledger.client import TwinUpdate
from twinledger.client.internal.writing import from_message
from twinledger.core.ledger.content.reference import is_file
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.core.ledger.names import is_rule_version
from twinledger.core.ledger.untrusted import shortened
from twinledger.core.proofs.wording.catalogue import describe
from twinledger.mirror.reading import contents
from twinledger.mirror.reading.answers import HistoryEntry, ValueChange
from twinledger.mirror.reading.chain import ApprovalAttempt
from twinledger.mirror.reading.contents import ContentDetail
from twinledger.mirror.reading.series.arrivals import LATE_US
from twinledger.portal.explorer import claims, elements, verifying, words
from twinledger.portal.explorer.pages import corrected, twin_contents
from twinledger.portal.explorer.updates import Changes, Readings, Update
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.explorer.vocabulary import Vocabulary

_EFFECTS_MAX: Final = 4
_SENTENCE_MAX: Final = 240
_PROMPT_US: Final = 5 * MINUTE_US
"""A row gives the time of its recording too, if that differs by more from the one it states."""
_LINKING: Final = {"relate": "linked", "unrelate": "unlinked"}


async def with_private_values(visit: Visit, updates: Sequence[Update]) -> list[Update]:
    """Returns one twin's history with the private values that its updates put."""
    puts = [
        explained_update.entry.update
        for explained_update in updates
        if explained_update.entry.update.kind == "put_content"
    ]
    if not puts:
        return list(updates)
    records = await visit.ask(lambda view: [contents.put_by(view, put) for put in puts])
    wanted = [record for record in records if record and not is_file(record.path)]
    opened = await contents.open_all(visit.mirror, visit.identity, wanted)
    by_version = {(str(detail.record.twin_id), detail.record.number): detail for detail in opened}
    keys = [
        (explained_update.entry.update.twin_id, explained_update.entry.update.version)
        for explained_update in updates
    ]
    return [x._replace(private=by_version.get(key)) for x, key in zip(updates, keys, strict=True)]


def update(visit: Visit, listed: Update, *, page_of: str | None = None) -> None:
    """Adds an update with its Verify: in a list about many twins, or in the history of one."""
    entry, change = listed.entry, listed.entry.update
    authors = words.authors(change.origin.authors)
    with elements.line(classes="entry update"):
        when(listed.time_us)
        with elements.line(classes="grows"):
            subject, credited = summary(listed, page_of)
            if page_of is not None:
                _ranges(listed)
            _remarks(listed)
            _source(listed, credited=credited)
        if not authors:  # the principal may read neither the update nor its proof
            return
        if listed.private:
            verifying.button(visit, claims.of_content(visit, listed.private))
            return
        credit = f" {'reported ' if listed.readings else ''}by {authors}" if credited else ""
        keys = [readings.key for readings in listed.readings] + [
            value_change.key for value_change in entry.changes
        ]
        keys += [sample.key for sample in listed.corrects.first]
        units = [listed.words.unit(key) for key in keys]
        claim = claims.of_update(visit, entry, f"{subject}{credit}.", units)
        if listed.corrected.total:
            later = "Its later correction, which has its own row. This proves the old value."
            claim = claim._replace(limits=(*claim.limits, later))
        verifying.button(visit, claim)


def summary(listed: Update, page_of: str | None = None) -> tuple[str, bool]:
    """Adds what an update did. Returns that as a text, and whether it leaves out the authors."""
    if listed.entry.update.kind in _LINKING:
        return _link(listed, page_of), True
    return _sentence(listed, named=page_of is None)


def _link(listed: Update, page_of: str | None) -> str:
    """Adds `linked: cell-7 → built into → pack-1`, and returns that as a text."""
    change = listed.entry.update
    kind = change.kind or ""
    link = getattr(change.operation, kind)
    name = listed.words.relationship(link.name)

    def end(twin_id: str) -> None:
        if twin_id == page_of:
            elements.text("this twin")
        else:
            elements.twin_link(twin_id, retired=twin_id in listed.retired)

    elements.text(f"{_LINKING[kind]}: ", "value")
    end(change.twin_id)
    elements.term(f" → {name} → ", link.name)
    end(link.target_id)
    details = ""
    if change.operation.relate.HasField("properties"):
        properties: Any = from_message(link.properties)
        details = f" ({words.properties(properties)})"
        elements.text(details)
    return f"{change.twin_id} → {name} → {link.target_id}{details}, {_LINKING[kind]}"


def _sentence(listed: Update, *, named: bool) -> tuple[str, bool]:
    change, private = listed.entry.update, listed.private
    effects = [_private_effect(private, listed.words)] if private else list(_effects(listed))
    if is_file(path := change.operation.put_content.path):
        effects = [("attached ", path.partition("/")[2])]
    elif path and not private:
        effects = [(f"{listed.words.name(path)} set to a private value", "")]
    credited = bool(effects)
    if not effects:  # the ledger's own sentence, whose subject is the author and not the twin
        plain = change.kind and describe(change.operation, done=True, plain=True)
        sentence = shortened(plain or listed.entry.sentence, _SENTENCE_MAX)
        if change.kind == "transfer_twin":
            sentence = words.without_versions(sentence)
        effects = [(f"{words.authors(change.origin.authors) or 'Somebody'} {sentence}", "")]
    if len(effects) > _EFFECTS_MAX:
        effects[_EFFECTS_MAX:] = [(f"and {len(effects) - _EFFECTS_MAX:,} more", "")]
    if named:
        elements.twin_link(change.twin_id, retired=change.twin_id in listed.retired)
        elements.text(" " if credited else ": ")
    between = "; " if any(readings.total > 1 for readings in listed.readings) else ", "
    between = "; " if listed.corrects.total else between
    for position, (before, value) in enumerate(effects):
        elements.text(f"{between if position else ''}{before}")
        elements.text(value, "value")
    return f"{change.twin_id}: {between.join(map(''.join, effects))}", credited


def _ranges(listed: Update) -> None:
    """Adds the period and the extremes of each series of which a row shows only the last value."""
    for readings in listed.readings[:_EFFECTS_MAX]:
        parts = []
        if readings.earliest_us != listed.time_us:
            ends = (
                words.moment(readings.earliest_us),
                words.moment(readings.latest_us, readings.earliest_us),
            )
            parts.append(" to ".join(dict.fromkeys(ends)))
        if (
            readings.extremes
            and len(set(readings.extremes)) > 1
            and not listed.words.is_enum(readings.key)
        ):
            lowest, highest = (
                listed.words.value(readings.key, extreme) for extreme in readings.extremes
            )
            parts.append(f"lowest {lowest}, highest {highest}")
        name = f"{listed.words.name(readings.key)}: " if len(listed.readings) > 1 else ""
        if parts:
            elements.note(name + "; ".join(parts))


def recording_time_text(listed: Update) -> str:
    """Returns when an update was recorded; an empty text if that is the time that it states."""
    recorded_us = listed.entry.update.origin.block_time_us
    text = f"recorded {words.moment(recorded_us, listed.time_us)}"
    earliest_us = min(
        (readings.earliest_us for readings in listed.readings), default=listed.time_us
    )
    if recorded_us - earliest_us > LATE_US:
        at_most = "up to " if earliest_us < listed.time_us else ""
        return f"{text} ({at_most}{words.duration(recorded_us - earliest_us)} later)"
    return text if listed.follows or abs(recorded_us - listed.time_us) > _PROMPT_US else ""


def _remarks(listed: Update) -> None:
    """Adds what an update's signers wrote about it."""
    operation = listed.entry.update.operation
    for correction in listed.corrects.first[:1]:
        elements.line(f"Reason: {corrected.reason(correction)}")
    if note := operation.close_alarm.reason or operation.hand_over.note:
        elements.line(f"Note: “{shortened(note, _SENTENCE_MAX)}”")
    if listed.reservation:
        elements.line(f"Reservation: “{shortened(listed.reservation, _SENTENCE_MAX)}”", "attention")


def _source(listed: Update, *, credited: bool) -> None:
    """Adds the line below an update: its authors, its recording, and its rule or approval."""
    change = listed.entry.update
    origin = change.origin
    with elements.note():
        if credited:
            elements.authors("by ", origin.authors, ", ")
        if change.approval:
            elements.approval_link(change.approval, "with approval")
            elements.text(", ")
        if change.operation.update_twin.unless_late:
            elements.text("only if not late, ")
        if recorded := recording_time_text(listed):
            elements.text(f"{recorded}, ")
        elements.link("details", f"/blocks/{origin.height}", title=f"Block {origin.height:,}")
        if _by_rule(listed.entry):
            elements.text(", ")
            cause = origin.transaction_id.hex()
            address = elements.rule_address(origin.authors[0], cause=cause, reached=change.twin_id)
            elements.link("why?", address)
    if listed.follows:
        elements.badge(f"recorded after {listed.follows}", "attention")
    if listed.corrected.total:
        elements.badge("corrected later", "attention")
        corrected.notes(*listed.corrected, listed.words)


def _private_effect(detail: ContentDetail, model: Vocabulary) -> tuple[str, str]:
    name = model.name(detail.record.path)
    if detail.refusal == Code.NOT_A_READER:
        return f"{name} set to a private value", ""
    if detail.refusal:
        return f"{name} set to a private value ({twin_contents.refusal_text(detail)})", ""
    misfit = " (does not fit the model)" if detail.mismatch else ""
    return f"private {name}{misfit} ", model.value(detail.record.path, detail.value)


def deferral(attempt: ApprovalAttempt) -> str:
    """Returns the sentence that says why an approval was not executed."""
    if attempt.code is None:
        return "The mirror does not know why."
    detail = f" ({attempt.detail})" if attempt.detail else ""
    return f"The node gives the reason {attempt.code}{detail}, which no proof covers."


def when(time_us: int) -> None:
    """Adds the day and time that begin an entry."""
    label = elements.line(f"{words.day(time_us)} {words.clock(time_us)}", "note when")
    label.set(title=words.moment(time_us, seconds=True))


def event_text(update: TwinUpdate) -> str:
    """Returns the name of a raised event, with its value if it has one: `cold (38.5)`."""
    raised = update.operation.raise_event
    value = from_message(raised.value) if raised.HasField("value") else None
    return raised.name if value is None else f"{raised.name} ({words.value(value)})"


def _effects(listed: Update) -> Iterator[tuple[str, str]]:
    """Yields what a usual update did, each as plain words and the words to stress after them."""
    entry, model = listed.entry, listed.words
    operation = entry.update.operation
    match entry.update.kind:
        case "record":
            yield from (_readings_text(readings, model) for readings in listed.readings)
        case "correct_samples":
            yield from _corrections(listed.corrects, model)
        case "update_twin":
            yield from (_change_text(change, model) for change in entry.changes)
        case "raise_event" if operation.raise_event.name:
            yield "event ", event_text(entry.update)
        case "send_command" if (command := operation.send_command).name:
            value = from_message(command.value) if command.HasField("value") else None
            argument = "" if value is None else f" ({model.argument(command.name, value)})"
            yield "command ", model.name(command.name) + argument
            yield f"due by {words.moment(command.deadline_us)}", ""
        case "close_alarm" if operation.close_alarm.name:
            yield "alarm closed: ", operation.close_alarm.name
        case "hand_over" if (over := operation.hand_over).receiver:
            part = over.container and f"as a part of {over.container} "
            yield f"handed over {part}from {over.giver} to ", over.receiver
        case "create_twin":
            yield ("created as ", model.kind) if operation.create_twin.model else ("created", "")


def _corrections(changes: Changes, model: Vocabulary) -> Iterator[tuple[str, str]]:
    for sample in changes.first:
        yield f"corrected {corrected.subject(sample, model)}: ", corrected.values(sample, model)
    if rest := changes.total - len(changes.first):
        yield f"and {rest:,} more", ""


def _readings_text(readings: Readings, model: Vocabulary) -> tuple[str, str]:
    name = model.name(readings.key)
    lead = f"{readings.total:,} readings of {name}, the last" if readings.total > 1 else name
    return f"{lead} ", model.value(readings.key, readings.last)


def _change_text(change: ValueChange, model: Vocabulary) -> tuple[str, str]:
    key = change.key
    name = model.name(change.key)
    if change.removed:
        return f"{name} ", "removed"
    if not change.had_value:
        return f"{name} ", model.value(key, change.new)
    looks_equal = model.value(key, change.old) == model.value(key, change.new)
    write = model.exact if looks_equal else model.value
    return f"{name}: {write(key, change.old)} → ", write(key, change.new)


def _by_rule(entry: HistoryEntry) -> bool:
    return any(map(is_rule_version, entry.update.origin.authors))


def more(visit: Visit, cursor: str | None, onwards: str, back: str, name: str = "after") -> None:
    """Adds the links to the next page of a list and to its first, where there are such pages."""
    if cursor or visit.parameter(name):
        with elements.line(classes="beside"):
            if visit.parameter(name):
                elements.link(back, visit.address(**{name: None}), "button")
            if cursor:
                elements.link(onwards, visit.address(**{name: cursor}), "button", rel="next")

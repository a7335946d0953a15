"""Updates as lists of sentences, and the links between the pages of a list."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from twinledger.client.records.twins import TwinUpdate
from twinledger.client.wire import from_message
from twinledger.ledger.content.reference import is_file
from twinledger.ledger.errors import Code
from twinledger.ledger.names import is_rule_version
from twinledger.ledger.untrusted import shortened
from twinledger.mirror.explorer import claims, elements, verifying, words
from twinledger.mirror.explorer.pages import twin_contents
from twinledger.mirror.explorer.visit import Visit
from twinledger.mirror.reading import contents
from twinledger.mirror.reading.answers import HistoryEntry
from twinledger.mirror.reading.contents import ContentDetail
from twinledger.mirror.reading.sql.fetching import Models
from twinledger.mirror.reading.view import View
from twinledger.twins.access_rules import TELEMETRY

_EFFECTS_MAX: Final = 4
_SENTENCE_MAX: Final = 240


class Update(NamedTuple):
    """An update, the units of its values by key, and the private value that it put, if opened."""

    entry: HistoryEntry
    units: Mapping[str, str]
    private: ContentDetail | None = None


def with_units(view: View, entries: Iterable[HistoryEntry]) -> list[Update]:
    """Returns updates with the units that their twins' models have now."""
    models, updates = Models(view), []
    for entry in entries:
        twin = view.twin(entry.update.twin_id)
        series = [f"{TELEMETRY}/{each.series}" for each in entry.update.operation.record.batches]
        keys = (*series, *(each.key for each in entry.changes))
        updates.append(Update(entry, {key: models.unit(twin.model, key) for key in keys}))
    return updates


async def with_private_values(visit: Visit, updates: Sequence[Update]) -> list[Update]:
    """Returns one twin's updates with the private values that they put."""
    puts = [each.entry.update for each in updates if each.entry.update.kind == "put_content"]
    if not puts:
        return list(updates)
    records = await visit.ask(lambda view: [contents.put_by(view, each) for each in puts])
    wanted = [each for each in records if each and not is_file(each.path)]
    opened = await contents.open_all(visit.mirror, visit.identity, wanted)
    by_version = {each.record.number: each for each in opened}
    return [each._replace(private=by_version.get(each.entry.update.version)) for each in updates]


def dated_out_of_order(updates: Sequence[TwinUpdate]) -> set[int]:
    """Returns the versions that state an earlier time than one of the updates before them does.

    They arrived late or were backdated. `updates` are those of one twin, the newest first.
    """
    versions, latest_us = set[int](), None
    for each in reversed(updates):
        if (time_us := each.origin.observed_at_us) is None:
            continue
        if latest_us is not None and time_us < latest_us:
            versions.add(each.version)
        else:
            latest_us = time_us
    return versions


def update(visit: Visit, listed: Update, *, named: bool, is_late: bool = False) -> None:
    """Adds an update with its Verify. `named` is for a list about many twins, on one line."""
    entry, units, private = listed
    change, authors = entry.update, words.authors(entry.update.origin.authors)
    times_us = [each.times_us[-1] for each in change.operation.record.batches if each.times_us]
    time_us = max(times_us, default=change.origin.effective_time_us)
    effects = [_private_effect(private)] if private else list(_effects(entry, units))
    by = " reported by " if times_us else " by "
    credit = f"{by}{authors}"
    if is_file(path := change.operation.put_content.path):
        effects = [("attached ", path.partition("/")[2])]
    elif path and not private:
        effects = [(f"{words.key(path)} set to a private value", "")]
    if not effects:  # the ledger's own sentence, whose subject is the author and not the twin
        sentence = shortened(entry.sentence, _SENTENCE_MAX)
        effects, credit = [(f"{authors or 'Somebody'} {sentence}", "")], ""
    if len(effects) > _EFFECTS_MAX:
        effects[_EFFECTS_MAX:] = [(f"and {len(effects) - _EFFECTS_MAX:,} more", "")]
    with elements.line(classes="entry"):
        when(time_us)
        with elements.line(classes="grows"):
            if named:
                elements.twin_link(change.twin_id)
                elements.text("" if credit else ":")
            for position, (before, value) in enumerate(effects):
                elements.text(f"{', ' if position else ' '}{before}")
                elements.text(value, "value")
            if named and credit:
                elements.authors(by, change.origin.authors, classes="quiet")
            elif not named:
                _source(entry, credited=bool(credit), is_late=is_late)
        if authors:  # else the visitor may read neither the update nor its proof
            subject = f"{change.twin_id}: {', '.join(map(''.join, effects))}{credit}."
            claim = claims.of_update(visit, entry, subject, units.values())
            verifying.button(visit, claims.of_content(visit, private) if private else claim)


def _source(entry: HistoryEntry, *, credited: bool, is_late: bool) -> None:
    """Adds the line below an update: its authors, its block, and why a rule made it."""
    origin = entry.update.origin
    with elements.note():
        if credited:
            elements.authors("", origin.authors, ", ")
        elements.block_link(origin.height).classes("subtle")
        if _by_rule(entry):
            elements.text(", ")
            cause = origin.transaction_id.hex()
            elements.link("why?", elements.rule_address(origin.authors[0], cause=cause))
    if is_late:
        elements.badge("recorded after an update with a later date", "attention")


def _private_effect(detail: ContentDetail) -> tuple[str, str]:
    name = words.key(detail.record.path)
    if detail.refusal == Code.NOT_A_READER:
        return f"{name} set to a private value", ""
    if detail.refusal:
        return f"{name} set to a private value ({twin_contents.refusal_text(detail)})", ""
    misfit = " (does not fit the model)" if detail.mismatch else ""
    return f"private {name}{misfit} ", words.value(detail.value, detail.unit)


def when(time_us: int) -> None:
    """Adds the day and time that begin an entry."""
    label = elements.line(f"{words.day(time_us)} {words.clock(time_us)}", "note when")
    label.set(title=words.moment(time_us, seconds=True))


def event(visit: Visit, entry: HistoryEntry) -> None:
    """Adds an event that was raised on a twin, for a narrow card."""
    origin, name = entry.update.origin, event_text(entry.update)
    with elements.line(classes="entry"):
        with elements.line(classes="grows"):
            elements.text(name, "value")
            with elements.note(words.moment(origin.effective_time_us)):
                elements.authors(", by ", origin.authors)
        subject = f"{entry.update.twin_id}: event {name} by {words.authors(origin.authors)}."
        verifying.button(
            visit, claims.of_update(visit, entry, subject, ()), classes="button slight"
        )


def event_text(update: TwinUpdate) -> str:
    """Returns the name of a raised event, with its value if it has one: `cold (38.5)`."""
    raised = update.operation.raise_event
    value = from_message(raised.value) if raised.HasField("value") else None
    return raised.name if value is None else f"{raised.name} ({words.value(value)})"


def _effects(entry: HistoryEntry, units: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yields what a usual update did, each as plain words and the words to stress after them."""
    operation = entry.update.operation
    match entry.update.kind:
        case "record" if operation.record.batches:
            for batch in operation.record.batches:
                last = (
                    *batch.doubles[-1:],
                    *batch.ints[-1:],
                    *map(from_message, batch.values[-1:]),
                )
                count = len(batch.times_us)
                lead = (
                    f"{count:,} readings of {batch.series}, the last" if count > 1 else batch.series
                )
                yield f"{lead} ", words.value(last[0], units.get(f"{TELEMETRY}/{batch.series}", ""))
        case "update_twin" if entry.changes:
            for each in entry.changes:
                name, unit = words.key(each.key), units.get(each.key, "")
                write = (
                    words.exact if words.value(each.old) == words.value(each.new) else words.value
                )
                old = f" {write(each.old)} to" if each.had_value else ""
                if each.removed:
                    yield f"{name} ", "removed"
                else:
                    yield f"{name}{old} ", write(each.new, unit)
        case "raise_event" if operation.raise_event.name:
            yield "event ", event_text(entry.update)
        case "send_command" if operation.send_command.name and _by_rule(entry):
            yield "command ", operation.send_command.name
        case "create_twin":
            model = operation.create_twin.model
            yield ("created as ", words.model(model)) if model else ("created", "")
        case "relate" | "unrelate":
            link = getattr(operation, entry.update.kind)
            since = "now" if entry.update.kind == "relate" else "no longer"
            yield f"{since} {words.relationship(link.name)} ", link.target_id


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

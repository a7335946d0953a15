"""Describes operations and their effects in the model's words, with no value rounded or cut."""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import groupby, islice, zip_longest
from typing import Any, Final, NamedTuple, TypeAlias

from twinledger.client import Change, Difference, DifferenceKind, Operation, Simulation
from twinledger.client.internal.writing import from_message
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.json_form import operation_json, value_to_json
from twinledger.core.ledger.receipt import UNKNOWN_DURATION
from twinledger.core.proofs.wording import phrases, units
from twinledger.core.proofs.wording.catalogue import describe, say
from twinledger.core.proofs.wording.phrases import capital
from twinledger.core.twins.operations.exposure import path_of
from twinledger.mirror.reading import details
from twinledger.mirror.reading.answers import Value
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, viewer_zone, vocabulary, words
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.vocabulary import PLAIN, Vocabulary

Vocabularies: TypeAlias = Mapping[str, Vocabulary]
"""The words of each twin's model, by the twin's id."""
JUDGED: Final = "The ledger cannot tell the duration, so a mirror judges any alarm."
_AT_ONCE: Final = 25
_UNFOLDED_MAX: Final = 300
_TWINS_MAX: Final = 200
"""The changes of further twins have their technical names."""
_PRESENT_MAX: Final = 50
_UNKNOWN: Final = (Code.TWIN_NOT_FOUND, Code.MODEL_NOT_FOUND, Code.BAD_TWIN_ID, Code.BAD_PATH)
_CHANGING: Final = ("create_twin", "update_twin", "migrate_twin")
_OWN_WORDS: Final = {
    "close_alarm": ("reason", "Note"),
    "decline": ("reason", "Your reason"),
    "approve": ("reservation", "Your reservation"),
}
"""The field of an operation in which its author writes, and its label."""


class Row(NamedTuple):
    """A sentence, or with a `value` its label."""

    words: str
    value: str | None = None


def vocabularies(view: View, operations: Sequence[Operation]) -> Vocabularies:
    """Returns the words for the twins that operations name, as far as they may be read."""
    result: dict[str, Vocabulary] = {}
    for operation in (
        nested for outer in operations for nested in (outer, *outer.ask_approval.operations)
    ):
        message = getattr(operation, operation.WhichOneof("kind") or "update_twin")
        twin_id = getattr(message, "twin_id", "") or getattr(message, "source_id", "")
        if twin_id and twin_id not in result and len(result) < _TWINS_MAX:
            result[twin_id] = PLAIN
            with suppress_codes(*_UNKNOWN):
                if model := getattr(message, "model", ""):
                    result[twin_id] = vocabulary.of_model(view, model)
                else:
                    result[twin_id] = vocabulary.of_twin(view, twin_id)
    return result


def exact_text(model: Vocabulary, key: str, content: CanonicalValue) -> str:
    """Returns a value with its unit or its name, of which nothing is rounded or left out."""
    if isinstance(content, list | dict | bytes):
        return json.dumps(value_to_json(content), ensure_ascii=False)
    if isinstance(content, str) and not model.enum_name(key, content):
        return f"“{content}”"
    if isinstance(content, float) and float(f"{content:.15g}") != content:
        return f"{content!r} {units.symbol(model.unit(key))}".rstrip()
    return model.exact(key, content)


def rows_of(operation: Operation, models: Vocabularies, within: str = "") -> Iterator[Row]:
    """Yields an operation as a sentence in the imperative, and then the values that it carries.

    `within`, such as `30 seconds`, stands for a command's deadline that is set only at signing.
    """
    kind = operation.WhichOneof("kind") or ""
    if operation_json(operation) is None or not kind:
        yield Row(f"{capital(describe(operation, done=False, plain=True))}.")
        return
    if kind == "ask_approval":
        yield from _approval_request_rows(operation, models, within)
        return
    message = getattr(operation, kind)
    twin_id = getattr(message, "twin_id", "") or getattr(message, "source_id", "")
    model = models.get(twin_id, PLAIN)
    lead = f"change {phrases.name(message.twin_id)}" if kind == "update_twin" else ""
    sentence = lead + describe(_bare(operation, kind, model), done=False, plain=True)
    if kind == "close_alarm":
        alarm = f"{phrases.name(message.name)} of {phrases.name(message.twin_id)}"
        sentence = f"close the alarm {alarm}, and earlier ones of that name"
    elif kind == "transfer_twin":
        sentence = words.without_versions(sentence)
    elif kind == "commit_segment":
        sentence = "send private readings to their readers"
    elif kind == "vote":
        side = "for" if message.approve else "against"
        sentence = f"cast one company's vote {side} proposal {message.proposal}"
    elif kind == "send_command" and within:
        start, _, end = sentence.rpartition(f"before {phrases.moment(message.deadline_us)}")
        sentence = f"{start}within {within} of signing{end}"
    for time_us in set(_times(message)):
        sentence = sentence.replace(phrases.moment(time_us), _local_moment(time_us))
    yield Row(f"{capital(sentence)}.")
    yield from _values(kind, message, model)


def _bare(operation: Operation, kind: str, model: Vocabulary) -> Operation:
    """Returns a copy without the changes, which get rows. A new twin's model has its name."""
    bare = Operation()
    bare.CopyFrom(operation)
    if kind in _CHANGING:
        getattr(bare, kind).ClearField("changes")
    if model.model and bare.create_twin.model == model.model:
        bare.create_twin.model = model.kind
    return bare


def _times(message: Any) -> Iterator[int]:
    """Yields the times in a message that its sentence may state."""
    for field, content in message.ListFields():
        items = content if isinstance(content, Sequence) else [content]
        if field.name.endswith("_us"):
            yield from (min(items), max(items))
        elif field.message_type and field.message_type.name != "Value":
            yield from (
                time for item in items if hasattr(item, "ListFields") for time in _times(item)
            )


def _local_moment(time_us: int) -> str:
    if (local := viewer_zone.local(time_us)) is None:
        return phrases.moment(time_us)
    return f"{local.day} {local:%B %Y at %H:%M:%S} {viewer_zone.abbreviation(local)}"


def rows_with_present(
    view: View, operations: Sequence[Operation], limit: int | None = None
) -> list[Row]:
    """Returns the first rows of operations, with the readable values that they would replace."""
    models = vocabularies(view, operations)
    looked_up = 0

    def rows() -> Iterator[Row]:
        nonlocal looked_up
        for operation in operations:
            twin_id, changes = operation.update_twin.twin_id, operation.update_twin.changes
            first, *others = rows_of(operation, models)
            yield first
            for row, change in zip_longest(others, changes if others else ()):
                looked_up += 1
                present = None
                if change is not None and looked_up <= _PRESENT_MAX:
                    with suppress_codes(*_UNKNOWN):
                        present = details.one_value(view.briefly(), twin_id, [path_of(change)])
                if isinstance(present, Value):
                    now = models.get(twin_id, PLAIN).exact(present.key, present.value)
                    yield Row(row.words, f"{row.value} (now {now})")
                else:
                    yield row

    return [*islice(rows(), limit)]


def _approval_request_rows(
    operation: Operation, models: Vocabularies, within: str
) -> Iterator[Row]:
    asked = operation.ask_approval
    names = [say("party", party) for party in asked.parties]
    parties = phrases.listing(names)
    if asked.required == 1:
        parties = " or ".join(names)
    elif asked.required != len(asked.parties):
        parties = f"{asked.required} of {parties}"
    lifetime = words.duration(asked.lifetime_us)
    yield Row(f"Ask {parties} to approve what follows, within {lifetime}.")
    yield Row("Your reason", f"“{asked.reason}”")
    for inner in asked.operations:
        yield from rows_of(inner, models, within)


def _values(kind: str, message: Any, model: Vocabulary) -> Iterator[Row]:
    if kind in _CHANGING:
        yield from (_change(model, change) for change in message.changes)
    elif kind == "record":
        for batch in message.batches:
            values = (*batch.doubles, *batch.ints, *map(from_message, batch.values))
            for time_us, value in zip(batch.times_us, values, strict=False):
                yield _sample(model, batch.series, time_us, value)
    elif kind == "correct_samples":
        yield from (
            _sample(model, message.series, change.time_us, from_message(getattr(change, how)))
            for change in message.changes
            if (how := change.WhichOneof("change")) not in (None, "withdraw")
        )
    elif kind in ("send_command", "raise_event") and message.HasField("value"):
        value = from_message(message.value)
        exact = exact_text(PLAIN, "", value)
        named = model.argument(message.name, value)
        is_plain = named in (exact, value) or not words.is_number(value)
        yield Row(model.name(message.name), exact if is_plain else f"{named} ({exact})")
    elif kind in _OWN_WORDS:
        field_name, label = _OWN_WORDS[kind]
        if text := getattr(message, field_name):
            yield Row(label, f"“{text}”")
    elif kind == "relate" and message.HasField("properties"):
        properties = exact_text(PLAIN, "", from_message(message.properties))
        yield Row(model.relationship(message.name), properties)


def _change(model: Vocabulary, change: Change) -> Row:
    key = path_of(change)
    how = change.WhichOneof("change")
    if how not in ("set", "increment"):
        return Row(model.name(key), "removed")
    text = exact_text(model, key, from_message(getattr(change, how)))
    return Row(model.name(key), text if how == "set" else f"plus {text}")


def _sample(model: Vocabulary, series: str, time_us: int, value: CanonicalValue) -> Row:
    key = f"telemetry/{series}"
    return Row(
        f"{model.name(key)}, {words.moment(time_us, seconds=True)}", exact_text(model, key, value)
    )


def differences_of(simulation: Simulation, models: Vocabularies) -> Iterator[Row]:
    """Yields how twins would differ."""
    for twin_id, differences in simulation.differences.items():
        for difference in differences:
            label, text = _difference(difference, models.get(twin_id, PLAIN))
            yield Row(f"{twin_id}: {label}", text)


def effects_of(simulation: Simulation) -> Iterator[Row]:
    """Yields which rules would fire."""
    for firing in simulation.receipt.firings:
        rule = f"The rule {words.without_versions(firing.rule)}"
        if firing.detail.endswith(UNKNOWN_DURATION):
            yield Row(f"{rule} would take no action on {firing.twin_id}. {JUDGED}")
        else:
            yield Row(f"{rule} would {'fail' if firing.failed else 'act'} on {firing.twin_id}.")


def _difference(difference: Difference, model: Vocabulary) -> tuple[str, str]:
    key = difference.key
    before = difference.before
    after = difference.after
    section, _, path = key.partition("/")
    if section == "relationship":
        name, _, target = path.partition("/")
        return f"{model.relationship(name)} {target}", difference.kind.value
    if section == "content":
        is_file = path.startswith("file/")
        return (path.partition("/")[2] if is_file else model.name(path)), difference.kind.value
    if section.startswith("command"):
        return model.name(path.partition("/")[0]), f"request {difference.kind.value}"
    if section not in ("reported", "desired") and isinstance(after, dict):  # a series
        key = f"telemetry/{path}"
        before = before.get("value") if isinstance(before, dict) else None
        after = after.get("value")
    label = model.name(key) if path else key
    old, new = (
        exact_text(model, key, state_value) if path else words.value(state_value)
        for state_value in (before, after)
    )
    if difference.kind is DifferenceKind.REMOVED:
        return label, f"{old} → removed"
    return label, new if difference.kind is DifferenceKind.ADDED else f"{old} → {new}"


def add_rows(rows: Iterable[Row]) -> None:
    """Adds rows. Of very many only values are folded, so that no operation can hide behind them."""

    def add(row: Row) -> None:
        if row.value is None:
            elements.line(row.words)
        else:
            with elements.fact(row.words):
                elements.text(row.value, "value exact")

    listed = list(rows)
    runs = [
        (has_values, [*run])
        for has_values, run in groupby(listed, lambda row: row.value is not None)
    ]
    share = max(1, _UNFOLDED_MAX // len(runs)) if len(listed) > _UNFOLDED_MAX else len(listed)
    with elements.line(classes="rows"):
        for are_values, run in runs:
            count = share if are_values else len(run)
            for row in run[:count]:
                add(row)
            if run[count:]:
                _in_portions(run[count:], add, is_folded=True)


def add_reason(reason: str, author: str = "") -> None:
    """Adds somebody's own words, set apart so that they cannot pass for the page's."""
    with elements.line(classes="quotation"):
        if author:
            elements.note(f"The reason of {words.authors([author])}")
        elements.line(f"“{reason}”", "exact")


def draft_json(operation: Operation, within: str = "") -> Any:
    """Returns a draft's operation as JSON, with words for the fields that are set at signing."""
    form = operation_json(operation)
    for operation_form in (form, *form.get("operations", ())) if form else ():
        if operation_form["operation"] == "put_content":
            operation_form["commitment"] = "(set at signing)"
        elif operation_form["operation"] == "commit_segment":
            operation_form.update(
                dict.fromkeys(("root", "file", "hours", "as_of"), "(set at signing)")
            )
        elif operation_form["operation"] == "send_command":
            operation_form["deadline_us"] = (
                f"(within {within} of signing)" if within else "(set at signing)"
            )
    return form


def add_exact(
    operations: Sequence[Operation],
    title: str = "The exact operations",
    as_json: Callable[[Operation], Any] = operation_json,
) -> None:
    """Adds the fold-out with the operations as JSON."""
    with elements.details(title):
        _in_portions(
            operations,
            lambda operation: Tag("pre", text=json.dumps(as_json(operation), ensure_ascii=False)),
        )


def _in_portions[Item](
    items: Sequence[Item], add: Callable[[Item], object], *, is_folded: bool = False
) -> None:
    box = elements.line(classes="rows")
    count = 0

    def extend(portion: int = _AT_ONCE) -> None:
        nonlocal count
        with box:
            for item in items[count : count + portion]:
                add(item)
        count += portion
        if count < len(items):
            more.write(f"Show more: {len(items) - count:,} are not shown yet")
        else:
            more.delete()

    more = elements.button("", extend)
    extend(0 if is_folded else _AT_ONCE)

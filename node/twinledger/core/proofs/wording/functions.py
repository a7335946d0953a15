"""The functions available in templates. TypeScript's functions.ts defines the same ones."""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import accumulate
from typing import TYPE_CHECKING, Any, Final, NoReturn

from google.protobuf.message import Message
from google.protobuf.unknown_fields import UnknownFieldSet

from twinledger.core.ledger import values
from twinledger.core.ledger.canonical import MAX_DEPTH, CanonicalValue
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError, invariant
from twinledger.core.ledger.json_form import value_from_json
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import is_rule_version
from twinledger.core.ledger.receipt import RULE_KINDS, Event
from twinledger.core.ledger.untrusted import exact_ascii, legible_quote, quoted
from twinledger.core.ledger.wire import is_repeated
from twinledger.core.proofs.wording import phrases

if TYPE_CHECKING:
    from twinledger.core.consortium.files import join_file as join_files
    from twinledger.core.proofs.wording import clauses
else:
    clauses = deferred("twinledger.core.proofs.wording.clauses")
    join_files = deferred("twinledger.core.consortium.files.join_file")

_ANY_DEPTH: Final = Limits(max_value_depth=MAX_DEPTH)

Shape = dict[str, Any]


def text(content: Any) -> str:
    """Returns a text, a number, or a template's lines as they stand in a sentence."""
    if type(content) is str:
        return content
    invariant(content is not None, "a sentence lacks a value")
    return " ".join(content) if type(content) is list else str(content)


def field(owner: Any, name: str) -> Any:
    """Returns a field of a dict, a record or a message. A sequence becomes a list."""
    content = owner[name] if type(owner) is dict else getattr(owner, name)
    if not isinstance(owner, Message):
        return list(content) if type(content) is tuple else content
    descriptor: Any = owner.DESCRIPTOR.fields_by_name[name]
    if enum := descriptor.enum_type:
        if is_repeated(descriptor):
            return [_enum_name(enum, number) for number in content]
        return _enum_name(enum, content)
    return list(content) if is_repeated(descriptor) else content


def _refuse(code: str) -> NoReturn:
    raise LedgerError(Code[code])


# Lists and tables.


def _item(owner: Any, key: Any) -> Any:
    if isinstance(owner, Mapping):
        return owner.get(key)
    return owner[key] if -len(owner) <= key < len(owner) else None


def _pair(key: Any, content: Any) -> Shape:
    return {"key": key, "content": content}


def _groups(pairs: Iterable[Shape]) -> list[Shape]:
    by_key: dict[Any, list[Any]] = {}
    for pair in pairs:
        by_key.setdefault(pair["key"], []).append(pair["content"])
    return [{"key": key, "items": items, "count": len(items)} for key, items in by_key.items()]


def _sorted(items: Iterable[Any], name: str = "", *, reverse: bool = False) -> list[Any]:
    return sorted(items, key=lambda item: field(item, name) if name else item, reverse=reverse)


def _fitting(texts: list[str], room: int) -> list[str]:
    return texts[: sum(total <= room for total in accumulate(map(len, texts)))]


def _steps(events: Sequence[Event], effects: Iterable[Shape]) -> Iterator[Shape]:
    """Yields each event with its effect, and the kind of the event that began its rule's turn."""
    by_id = {effect["id"]: effect for effect in effects}
    turn = ""
    for event in events:
        turn = event.kind if event.kind in RULE_KINDS else turn
        yield {"event": event, "effect": by_id.get(event.effect), "turn": turn}


# Messages.


def _enum_name(enum: Any, number: int) -> str | int:
    """Returns `device` for ROLE_DEVICE. Zero and unknown numbers stay."""
    known = number and enum.values_by_number.get(number)
    return known.name.partition("_")[2].lower() if known else number


def _has(owner: Any, name: str) -> bool:
    if not isinstance(owner, Message):
        return name in owner
    if (descriptor := owner.DESCRIPTOR.fields_by_name.get(name)) is None:
        return False
    return owner.HasField(name) if descriptor.has_presence else bool(getattr(owner, name))


def choice(message: Any, oneof: str) -> Shape:
    """Returns the name and the content of a oneof's field, or raises UNKNOWN_OPERATION."""
    name = message.WhichOneof(oneof) or _refuse("UNKNOWN_OPERATION")
    return _pair(name, getattr(message, name))


def _wire(message: Any) -> CanonicalValue:
    return values.from_wire(message, _ANY_DEPTH)


def _fields(message: Any) -> Iterator[Shape]:
    for descriptor, content in message.ListFields():
        kind = descriptor.message_type
        items = [*content] if is_repeated(descriptor) else [content]
        yield {
            "name": descriptor.name,
            "type": kind.name if kind else "",
            "text": content if isinstance(content, str) else "",
            "messages": items if kind else [],
        }


def _within(operation: Any, *, is_inner: bool = False) -> Iterator[Shape]:
    """Yields an operation and those that it holds, each under whether it is held."""
    yield _pair(is_inner, operation)
    kind = operation.WhichOneof("kind")
    for described_field in _fields(getattr(operation, kind)) if kind else ():
        for inner in described_field["messages"] if described_field["type"] == "Operation" else ():
            yield from _within(inner, is_inner=True)


def _newcomer(join_file: bytes) -> str:
    """Returns the name of the member in a join file; empty if the file is invalid."""
    try:
        return join_files.JoinFile.parse(join_file).member.name
    except LedgerError:
        return ""


FUNCTIONS: Final[dict[str, Callable[..., Any]]] = {
    "==": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
    "[]": _item,
    "()": operator.call,
    "+": operator.add,
    "-": operator.sub,
    "*": operator.mul,
    "/": operator.truediv,
    "in": lambda item, items: item in items,
    "not in": lambda item, items: item not in items,
    "refuse": _refuse,
    # Texts.
    "text": text,
    "joined": lambda texts, separator: separator.join(texts),
    "split": str.split,
    "before": lambda whole, separator: whole.partition(separator)[0],
    "after": lambda whole, separator: whole.partition(separator)[2],
    "upper": str.upper,
    "capital": phrases.capital,
    "integer": int,
    "is_rule_version": is_rule_version,
    # Lists and tables.
    "len": len,
    "sum": sum,
    "take": lambda items, count: items[:count],
    "fitting": _fitting,
    "where": lambda items, name, content: [item for item in items if field(item, name) == content],
    "sorted": _sorted,
    "largest_first": lambda items, name: _sorted(items, name, reverse=True),
    "reversed": lambda items: items[::-1],
    "distinct": lambda items: [*dict.fromkeys(items)],
    "ascending": lambda items: sorted(set(items)),
    "set_of": set,
    "pair": _pair,
    "pairs": lambda mapping: (
        [_pair(*entry) for entry in mapping.items()] if isinstance(mapping, Mapping) else []
    ),
    "numbered": lambda items: [_pair(*numbered) for numbered in enumerate(items, start=1)],
    "groups": _groups,
    "table": lambda items, name="content": {item["key"]: item[name] for item in items},
    # Messages and records.
    "has": _has,
    "has_unknown": lambda message: len(UnknownFieldSet(message)) > 0,
    "which": lambda message, oneof: (message and message.WhichOneof(oneof)) or "",
    "choice": choice,
    "fields": lambda message: [*_fields(message)],
    "within": lambda operation: [*_within(operation)],
    "wire": _wire,
    "given": lambda message, name: (
        _wire(getattr(message, name)) if message.HasField(name) else None
    ),
    "stored": value_from_json,
    "is_status": lambda content: isinstance(content, str | bool),
    "steps": lambda events, effects: [*_steps(events, effects)],
    "newcomer": _newcomer,
    # Words for names, values and times.
    **{
        name: getattr(phrases, name)
        for name in ("name", "names", "relationship", "value", "whole_text")
    },
    **{
        name: getattr(phrases, name) for name in ("listing", "some", "plural", "rounded", "roughly")
    },
    "grouped": "{:,}".format,
    "hex": bytes.hex,
    "ascii": exact_ascii,
    "quoted": quoted,
    "legible_quote": legible_quote,
    "unit": str,  # a checked claim has its units quoted already
    "day": phrases.day,
    "moment": phrases.moment,
    "clock": lambda time_us: phrases.moment(time_us)[-12:-7],
    "time_text": phrases.time_text,
    "duration": phrases.duration,
    "minutes": lambda span_us: clauses.minutes(span_us),  # noqa: PLW0108
    "path_text": lambda path: clauses.path_text(path),  # noqa: PLW0108
    "condition": lambda clause: clauses.condition(clause),  # noqa: PLW0108
}

"""Changes canonical values and leaves, also inside the bytes that hold further values."""

from collections.abc import Sequence
from copy import deepcopy
from random import Random
from typing import Any

from tests.support.proofs.corruptions import flip, slots
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN, Timestamp, decode, encode
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.segments.leaves import Leaf

VALUES = (
    *(None, True, 0, 1, -1, INT_MAX, INT_MIN, 2**53 + 1, 0.0, -0.0, 0.1, 5e-324, 1e290, 1.7e308),
    *(-1.7e308, "", "x", "\0\n\x1b", "x" * 70_000, b"", b"x", [], [[]], [1], {}, {"": 1}),
    *({"a": {"b": [None]}}, {"$bytes": "?"}, Timestamp(1), Timestamp(INT_MAX), Timestamp(INT_MIN)),
)
_STEPS = (1, 1, 2, 24, 32, 1_000_000, HOUR_US, HOUR_US, DAY_US, 1 << 13, 1 << 24, 1 << 53)


def reshaped(value: Any, chance: Random, donors: Sequence[Any] = ()) -> Any:
    """Returns a copy with one part changed, dropped, doubled, or taken from a donor."""
    whole = [deepcopy(value)]
    places = [*slots(whole)]
    names = sorted({str(name) for *_, name in places})
    name = chance.choice(names)  # so that a field of few items is changed as often as any other
    box, key, _ = chance.choice([it for it in places if str(it[2]) == name])
    draw = chance.random()
    if draw < 0.1 and box is not whole:
        del box[key]
    elif draw < 0.2:
        box[key] = deepcopy(chance.choice(VALUES))
    elif draw < 0.35:
        theirs = slots([chance.choice([value, *donors])])
        alike = [it[at] for it, at, called in theirs if str(called) == name]
        box[key] = deepcopy(chance.choice(alike or VALUES))
    else:
        box[key] = _alike(box[key], chance)
    return whole[0]


def _alike(value: Any, chance: Random) -> Any:
    """Returns another value of the same type, most of the time."""
    kind = type(value)
    if kind is int and chance.random() < 0.8:
        return min(max(value + chance.choice(_STEPS) * chance.choice([1, -1]), INT_MIN), INT_MAX)
    if kind is bytes and value:
        return _other_bytes(value, chance)
    if kind is list and value:
        items, taken = [*value], chance.randrange(len(value))
        item = items.pop(taken)
        for _ in range(chance.choice([0, 1, 2, 2, 40] if len(value) < 40 else [0, 1, 2])):
            items.insert(chance.randint(0, len(items)), deepcopy(item))
        return items
    if kind is dict and value:
        return reshaped(value, chance)
    return deepcopy(chance.choice([it for it in VALUES if type(it) is kind]))


def _other_bytes(raw: bytes, chance: Random) -> bytes:
    for start in (0, 9):  # an excerpt's item has its kind and its key first
        try:
            inner = decode(raw[start:])
        except LedgerError:
            continue
        if chance.random() < 0.9:
            return raw[:start] + encode(reshaped(inner, chance))
    at = chance.randrange(len(raw))
    return chance.choice([flip(raw, chance), flip(raw, chance), raw[:at], raw + raw[at:]])


def reshaped_leaves(leaves: Sequence[Leaf], chance: Random) -> list[Leaf]:
    """Returns leaves of any content that can still be packed, ascending by key."""
    result = deepcopy([*leaves])
    for _ in range(chance.choice([1, 1, 2, 4])):
        leaf, draw = chance.choice(result), chance.random()
        if draw < 0.15:
            leaf.key = min(abs(_alike(leaf.key, chance)), INT_MAX)
        elif draw < 0.25:
            other = chance.choice(leaves)
            leaf.notes = deepcopy(other.notes)
        elif leaf.values and draw < 0.8:
            _change_sample(leaf, chance)
        elif type(notes := reshaped(leaf.notes, chance)) is list:
            leaf.notes = notes
    return sorted({it.key: it for it in result}.values(), key=lambda it: it.key)


def _change_sample(leaf: Leaf, chance: Random) -> None:
    at, draw = chance.randrange(len(leaf.values)), chance.random()
    if draw < 0.5:
        leaf.values[at] = deepcopy(chance.choice(VALUES))
    elif draw < 0.75:
        column = chance.choice([leaf.times_us, leaf.segments or leaf.times_us])
        column[at] = _alike(column[at], chance)
    else:
        copies = chance.choice([0, 2, 3, 50])
        for column in (leaf.times_us, leaf.values, leaf.segments):
            column[at : at + 1] = column[at : at + 1] * copies

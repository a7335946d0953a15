"""Other encodings of the same message, or nearly the same, on which parsers disagree."""

import random
from collections.abc import Callable, Sequence

VARINT, FIXED64, SIZED, GROUP, GROUP_END, FIXED32 = range(6)


def varint(number: int, padding: int = 0) -> bytes:
    """A number's varint, made longer by so many bytes than it need be."""
    out = bytearray()
    while number > 0x7F:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    out.append(number)
    for _ in range(padding):
        out[-1] |= 0x80
        out.append(0)
    return bytes(out)


def tag(number: int, kind: int, padding: int = 0) -> bytes:
    """What stands before a field."""
    return varint(number << 3 | kind, padding)


def read_varint(raw: bytes, at: int) -> tuple[int, int]:
    """A varint of sound bytes, and where it ends."""
    number = shift = 0
    while True:
        number |= (raw[at] & 0x7F) << shift
        shift, at = shift + 7, at + 1
        if not raw[at - 1] & 0x80:
            return number, at


def fields_of(raw: bytes) -> list[bytes]:
    """The fields of a sound message, each with its tag."""
    fields, at = [], 0
    while at < len(raw):
        start = at
        head, at = read_varint(raw, at)
        if head & 7 == SIZED:
            size, at = read_varint(raw, at)
            at += size
        elif head & 7 == VARINT:
            _, at = read_varint(raw, at)
        else:
            at += 8 if head & 7 == FIXED64 else 4
        fields.append(raw[start:at])
    return fields


STRANGE: Sequence[bytes] = (
    tag(99, GROUP) + tag(99, GROUP_END),
    tag(99, GROUP) + tag(1, VARINT) + b"\x01" + tag(99, GROUP_END),
    tag(99, GROUP),
    tag(99, GROUP_END),
    tag((1 << 29) - 1, VARINT) + b"\x01",
    tag(1 << 29, VARINT) + b"\x01",
    tag((1 << 32) + 1, VARINT) + b"\x01",
    tag(99, VARINT, padding=4) + b"\x01",
    tag(99, SIZED) + b"\x00",
    tag(99, 6),
    tag(0, VARINT) + b"\x01",
)
"""Fields that no message here has; of some not even parsers know what they are."""


def mutated(raw: bytes, chance: random.Random, depth: int = 0) -> bytes:
    """A message with one change somewhere in it, at any depth."""
    fields = fields_of(raw)
    if not fields:
        return chance.choice(STRANGE)
    at = chance.randrange(len(fields))
    head, start = read_varint(fields[at], 0)
    if head & 7 == SIZED and depth < 8 and chance.random() < 0.6:
        _, start = read_varint(fields[at], start)
        inner = fields[at][start:]
        try:
            inner = mutated(inner, chance, depth + 1)
        except IndexError:  # no message: some bytes
            inner = chance.choice((b"", inner + b"\xff", inner[:-1]))
        fields[at] = tag(head >> 3, SIZED) + varint(len(inner)) + inner
        return b"".join(fields)
    chance.choice(CHANGES)(fields, at, chance)
    return b"".join(fields)


def _twice(fields: list[bytes], at: int, _: random.Random) -> None:
    fields.insert(at, fields[at])


def _moved(fields: list[bytes], at: int, chance: random.Random) -> None:
    fields.insert(chance.randrange(len(fields)), fields.pop(at))


def _strange(fields: list[bytes], at: int, chance: random.Random) -> None:
    fields.insert(at, chance.choice(STRANGE))


def _long_tag(fields: list[bytes], at: int, chance: random.Random) -> None:
    head, start = read_varint(fields[at], 0)
    fields[at] = varint(head, chance.randint(1, 10)) + fields[at][start:]


def _long_number(fields: list[bytes], at: int, chance: random.Random) -> None:
    head, start = read_varint(fields[at], 0)
    if head & 7 in (VARINT, SIZED):
        number, end = read_varint(fields[at], start)
        padded = varint(number, chance.randint(1, 9))
        fields[at] = varint(head) + padded + fields[at][end:]


def _other_number(fields: list[bytes], at: int, chance: random.Random) -> None:
    head, _ = read_varint(fields[at], 0)
    numbers = (0, 1, 2, 7, 1 << 31, 1 << 32, (1 << 32) + 1, (1 << 64) - 1, (1 << 64) - (1 << 31))
    fields[at] = tag(head >> 3, VARINT) + varint(chance.choice(numbers))


def _default(fields: list[bytes], at: int, chance: random.Random) -> None:
    fields.insert(at, tag(chance.randint(1, 6), chance.choice((VARINT, SIZED))) + b"\x00")


def _other_byte(fields: list[bytes], at: int, chance: random.Random) -> None:
    changed = bytearray(fields[at])
    changed[chance.randrange(len(changed))] = chance.randrange(256)
    fields[at] = bytes(changed)


def _left_out(fields: list[bytes], at: int, _: random.Random) -> None:
    del fields[at]


Change = Callable[[list[bytes], int, random.Random], None]
CHANGES: Sequence[Change] = (
    _twice,
    _moved,
    _strange,
    _long_tag,
    _long_number,
    _other_number,
    _default,
    _other_byte,
    _left_out,
)

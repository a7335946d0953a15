"""Mutates valid inputs of any format. Most changes keep the syntax, so they reach what follows."""

import io
import json
import re
import zipfile
from collections.abc import Sequence
from random import Random

from tests.support.proofs.corruptions import slots

_NUMBERS = (
    *("0", "-0", "-1", "1", "00", "13", "24", "60", "99", "0001", "9999", "10000", "2147483648"),
    *("9223372036854775807", "9223372036854775808", "-9223372036854775809", "253402300800"),
    *("1e308", "1e999", "1e-999", "1e99999999999999999999", "1.5", "1,5", "1_0", "0x10"),
    *("9" * 30, "9" * 400, "9" * 5_000, "0." + "0" * 5_000 + "1", "nan", "-inf", "²", "٣", "½"),
)
_WORDS = (
    *(
        "",
        " ",
        "\0",
        "\n",
        "\r",
        "\t",
        "\x1b",
        "\ufeff",
        "\u2028",
        "\ud800",
        "İ",
        "ß",
        "😀",
        "a" * 300,
    ),
    *(
        "null",
        "true",
        "now",
        "_.",
        "_.ff",
        "_.20",
        "a/b",
        "a//b",
        "*",
        "#",
        "{a}",
        "%s",
        "%Y%Y",
        "%",
    ),
    *("0001-01-01T00:00:00+23:59", "9999-12-31T23:59:59.9999999-23:59", "0001-01-01", "9999-12-31"),
    *("2026-10-25 02:30", "2026-03-29 02:30", "2026-02-30", "24:00", "+24:00", "Europe", "UTC+99"),
    *"\"'`\\,;|:=.-+()[]{}<>&?@",
    *("[" * 3_000, "(" * 3_000, "[" * 300 + "]" * 300, '{"a":' * 3_000, "<a>" * 3_000, "\\ud800"),
)
TEXTS = (*_NUMBERS, *_WORDS)
_VALUES = (
    *("null", "true", "[]", "{}", "[[]]", "[{}]", "[null]", "[1]", '["a"]', '{"":1}', '{"a":{}}'),
    *('{"$bytes":"?"}', '{"$time_us":9223372036854775807}', '{"\\ud800":1}', "2026-03-01"),
    *("[" * depth + "]" * depth for depth in (40, 400, 900, 3_000)),
    *('{"a":' * depth + "1" + "}" * depth for depth in (40, 400, 900)),
    *_NUMBERS[:22],
)
_TOKEN = re.compile(rb"[0-9]+|[A-Za-z_\x80-\xff]+|.", re.DOTALL)
_CELL = re.compile(rb'(?<=[>"])[^<>"=]+(?=[<"])|(?<=[,;\t\n])[^,;\t\n<>]+')
_SETTING = re.compile(rb"(?<= = ).*")
_MARK = "\x01mark"


def mutated(raw: bytes, chance: Random, others: Sequence[bytes] = ()) -> bytes:
    """Returns the input with a few changes, some of which take parts of `others`."""
    if raw.startswith(b"PK\x03\x04") and chance.random() < 0.85:
        return _in_zip(raw, chance)
    is_binary = b"\0" in raw[:200] or raw.startswith(b"PAR1")
    for _ in range(chance.choice([1, 1, 1, 2, 2, 4])):
        change = _bytes if is_binary else chance.choice([_bytes, _token, _token, *[_value] * 4])
        raw = change(raw, chance, chance.choice([raw, *others]))
    return raw


def _utf8(text: str) -> bytes:
    return text.encode(errors="surrogatepass")


def _bytes(raw: bytes, chance: Random, other: bytes) -> bytes:
    at, size = chance.randint(0, len(raw)), chance.choice([1, 1, 2, 4, 8, 40])
    if chance.random() < 0.6:  # the length stays, and so do the offsets of a binary file
        new = chance.choice([chance.randbytes(size), bytes(size), b"\xff" * size, b"\x7f" * size])
        return raw[:at] + new + raw[at + size :]
    start = chance.randint(0, len(other))
    parts = b"", raw[at + size :], other[start:], raw[at : at + size] * 500 + raw[at:]
    return raw[:at] + chance.choice(parts)


def _token(raw: bytes, chance: Random, other: bytes) -> bytes:
    tokens = _TOKEN.findall(raw) or [b""]
    at = chance.randrange(len(tokens))
    new = _utf8(chance.choice(_NUMBERS if tokens[at].isdigit() else TEXTS))
    if chance.random() < 0.4:
        alike = [it for it in _TOKEN.findall(other) if it.isalnum() == tokens[at].isalnum()]
        new = chance.choice(alike or [b""])
    tokens[at] = chance.choice([new, new, new, tokens[at] + new])
    return b"".join(tokens)


def _value(raw: bytes, chance: Random, other: bytes) -> bytes:
    """Replaces a whole value of JSON, JSON lines or TOML, or a cell of CSV or XML."""
    new = chance.choice([chance.choice(_VALUES), json.dumps(chance.choice(TEXTS))])
    try:
        lines = raw.splitlines() if b"}\n{" in raw else [raw]
        documents = [json.loads(each) for each in lines]
        box, key, _ = chance.choice([*slots(documents)])
        if chance.random() < 0.15:
            del box[key]
        elif chance.random() < 0.15:
            box[key] = json.loads(
                json.dumps(chance.choice([it[at] for it, at, _ in slots(documents)]))
            )
        else:
            box[key] = _MARK
        return _utf8(
            "".join(f"{json.dumps(it)}\n" for it in documents).replace(json.dumps(_MARK), new)
        )
    except ValueError, RecursionError:
        pass
    if not (matches := [*_SETTING.finditer(raw)]):
        matches, new = [*_CELL.finditer(raw)], chance.choice(TEXTS)
    if not matches:
        return _token(raw, chance, other)
    start, end = chance.choice(matches).span()
    return raw[:start] + _utf8(new) + raw[end:]


def zipped(members: dict[str, bytes]) -> bytes:
    with zipfile.ZipFile(file := io.BytesIO(), "w") as package:
        for name, content in members.items():
            package.writestr(zipfile.ZipInfo(name), content, zipfile.ZIP_DEFLATED)
    return file.getvalue()


def unzipped(raw: bytes) -> dict[str, bytes]:
    with zipfile.ZipFile(io.BytesIO(raw)) as package:
        return {name: package.read(name) for name in package.namelist()}


def _in_zip(raw: bytes, chance: Random) -> bytes:
    members = unzipped(raw)
    name = chance.choices([*members], [8 if "sheet" in each else 1 for each in members])[0]
    if chance.random() < 0.03:
        del members[name]
    else:
        members[name] = mutated(members[name], chance)
    return zipped(members)

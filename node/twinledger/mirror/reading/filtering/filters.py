"""Reads times and filters on twins, from a URL's parameters or from a search box.

    model=M  owner=O  retired=true  id=TEXT     the twin's own fields; `id` is a part of the id
    custodian=M                                 who has it, unless twins have a value of that name
    PATH=V   PATH.OPERATOR=V                    its values
    *.contains=TEXT                             its id, or any text in its properties

A bare PATH means the reported property or, where a twin has none, the last sample of that series.
``reported/PATH``, ``desired/PATH`` and ``telemetry/PATH`` mean exactly one of them, so
``reported/model=X`` is about a property, and ``size.gt.eq=5`` about one that is named ``size.gt``.
"""

import json
import re
from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import tzinfo
from enum import StrEnum
from time import time_ns
from typing import Final, NamedTuple

from twinledger.core.inputs.times import missing_zone, read_time, wall_time
from twinledger.core.inputs.values import json_value
from twinledger.core.inputs.zones import local_microseconds
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN, Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_path
from twinledger.core.ledger.limits import PATH_DEPTH_MAX
from twinledger.core.ledger.names import Section
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.access_rules import TELEMETRY

CONDITIONS_MAX: Final = 10
_TEXT_LENGTH_MAX: Final = 1_000
_SECTIONS: Final = (Section.REPORTED.value, Section.DESIRED.value, TELEMETRY)
_FIELDS: Final = ("id", "model", "owner", "retired")
UNSTORABLE: Final = re.compile("[\0\ud800-\udfff]")
_TERM: Final = re.compile(
    r'(?P<name>"[^"]+"|[^\s"=<>!~][^\s=<>!~]*)\s*(?P<sign>[<>!]=|[=<>~])'
    r'\s*(?P<value>"(?:[^"\\]|\\.)*"|\S*)'
    r'|"(?P<phrase>[^"]+)"|(?P<word>\S+)'
)
_LISTED: Final = re.compile(r'( *"(?:[^"\\]|\\.)*" *|[^,]*),')
_DIGITS: Final = re.compile(r"[0-9]+")
_SHORT_WORD: Final = re.compile(r"[!-~]{1,2}")
NAME: Final = "id:name"
"""The parameter for a part of an own name. Unlike `id`, it finds no "2" in an escaped space."""
CUSTODIAN: Final = "twin:custodian"
"""The parameter for the present custodian. Unlike `custodian`, it never tests a value."""
SEARCH: Final = "*.contains"
"""The parameter for a word of a search. No path in a filter has a star."""


class Operand(NamedTuple):
    """A value to compare with, and its text as it was typed, but without quotes."""

    value: bool | int | float | str | Timestamp
    text: str = ""
    is_quoted: bool = False


class Operator(StrEnum):
    """A test of a value. Only ``exists=false`` matches a twin that has no value."""

    EQ = "eq"
    NE = "ne"
    GT = "gt"
    GTE = "gte"
    LT = "lt"
    LTE = "lte"
    IN = "in"
    CONTAINS = "contains"
    EXISTS = "exists"


_FOREIGN_OPERATORS: Final = ("ge", "le", "neq", "like")
"""Spellings of other interfaces, which would otherwise be read as the end of a path."""
_FOREIGN_SYNTAX: Final = re.compile(
    r"[<>=!~*]|^\$|\[\$?(?:[gl]te?|[gl]e|eq|ne|in|like)\]$|^(?:filters?|where|page|fields|sort)\["
)
"""Such as ``flow>5``, ``$top``, ``flow[gt]`` or ``filter[flow]``, which would match no twin."""
_SIGNS: Final = {"=": "", "!=": ".ne", ">": ".gt", ">=": ".gte", "<": ".lt", "<=": ".lte"} | {
    "~": ".contains"
}


@dataclass(frozen=True, slots=True)
class Condition:
    """A test of the value at a path.

    Attributes:
        operands: One, unless the operator is `in`.
        as_path: Its other meaning, if ``.in`` may be the end of a path.
    """

    path: str
    operator: Operator
    operands: tuple[Operand, ...]
    as_path: "Condition | None" = None


@dataclass(frozen=True, slots=True)
class Filter:
    """Selects the twins that meet all its requirements. Make it with `parse` or `parse_search`.

    Attributes:
        id_parts: Texts that the id or the own name contains, in any case.
        subtypes: Whether `model`, which may be a short name, includes subtypes and later versions.
        words: Texts that the own name or a property contains, in any case.
        name_parts: Texts that the own name contains, in any case.
        custodian: The member that has the twin's thing.
        as_value: The other meaning of `custodian`, which counts if twins have such a value.
        twin_ids: If not None, only these twins. No parameter gives it.
    """

    model: str | None = None
    owner: str | None = None
    retired: bool | None = None
    id_parts: tuple[str, ...] = ()
    conditions: tuple[Condition, ...] = ()
    subtypes: bool = False
    words: tuple[str, ...] = ()
    name_parts: tuple[str, ...] = ()
    custodian: str | None = None
    as_value: Condition | None = None
    twin_ids: tuple[str, ...] | None = None


EVERY_TWIN: Final = Filter()


def keys_of(path: str) -> tuple[str, ...]:
    """Returns the keys that a path may mean, the preferred one first. Raises BAD_FILTER."""
    section, slash, rest = path.partition("/")
    explicit = bool(slash) and section in _SECTIONS
    try:
        if not _FOREIGN_SYNTAX.search(path):
            path = escape_path(path)
            rest = path.partition("/")[2]
        names.path(rest if explicit else path, PATH_DEPTH_MAX)
    except LedgerError:
        raise LedgerError(Code.BAD_FILTER, f"{excerpt(path)} is not a path") from None
    return (path,) if explicit else (f"{Section.REPORTED}/{path}", f"{TELEMETRY}/{path}")


def parse(parameters: Iterable[tuple[str, str]]) -> Filter:
    """Reads pairs such as ``("pressure.gt", "5")``, or raises BAD_FILTER."""
    result = EVERY_TWIN
    pairs = list(parameters)
    has_model = any(name == "model" for name, _ in pairs)
    for name, text in pairs:
        if len(text) > _TEXT_LENGTH_MAX:
            raise _refusal(name, f"a value has at most {_TEXT_LENGTH_MAX:,} characters")
        if name == "subtypes" and has_model and text in ("true", "false"):
            result = replace(result, subtypes=_truth(name, text))
        elif name == SEARCH:
            result = replace(result, words=(*result.words, _storable(name, text)))
        elif name == NAME:
            result = replace(result, name_parts=(*result.name_parts, _storable(name, text)))
        elif name == CUSTODIAN or (name == "custodian" and _is_only_custodian(pairs)):
            result = _with_custodian(result, name, text)
        elif name in _FIELDS:
            result = _with_field(result, name, _storable(name, text))
        else:
            result = replace(result, conditions=(*result.conditions, _condition(name, text)))
        texts = (*result.id_parts, *result.name_parts, *result.words)
        if len(result.conditions) + len(texts) > CONDITIONS_MAX:
            raise LedgerError(Code.BAD_FILTER, f"it has more than {CONDITIONS_MAX} conditions")
    return result


def search_terms(text: str) -> list[tuple[str, str]]:
    """Returns the pairs of a search such as ``pump flow>5 status="on hold"``, for `parse`.

    A bare word is a part of the name or, unless it is very short, of a text. ``~`` stands for
    `contains`. A path with spaces goes in double quotes. Raises BAD_FILTER.
    """
    if len(text) > _TEXT_LENGTH_MAX:
        raise LedgerError(Code.BAD_FILTER, f"it has more than {_TEXT_LENGTH_MAX:,} characters")
    pairs = []
    for term in _TERM.finditer(text):
        if word := term["word"] or term["phrase"]:
            pairs.append((NAME if _SHORT_WORD.fullmatch(word) else SEARCH, word))
        elif term["name"] in _FIELDS and term["sign"] == "=" and term["value"].startswith('"'):
            pairs.append((term["name"], _operand(term["name"], term["value"]).text))
        else:
            pairs.append((term["name"].strip('"') + _SIGNS[term["sign"]], term["value"]))
    return pairs


def parse_search(text: str) -> Filter:
    """Reads the text of a search box (see `search_terms`), or raises BAD_FILTER."""
    return parse(with_subtypes(search_terms(text)))


def with_subtypes(pairs: list[tuple[str, str]]) -> list[tuple[str, str]]:
    """Returns pairs whose model includes its subtypes, unless they say otherwise."""
    given = {name for name, _ in pairs}
    return [*pairs, ("subtypes", "true")] if "model" in given and "subtypes" not in given else pairs


def time_of(name: str, text: str | None, zone: tzinfo | None = None) -> int | None:
    """Returns the microseconds of the parameter `name`, if it is given. Raises BAD_REQUEST.

    A time that states no zone needs `zone`.
    """
    if text is None:
        return None
    if wall := wall_time(text):
        if zone is None:
            raise LedgerError(Code.BAD_REQUEST, f"{name}: {missing_zone(wall)}; write + as %2B")
        return local_microseconds(wall, zone)
    if (time_us := read_time(text, time_ns() // 1000)) is None:
        detail = f"{name}: {excerpt(text)} is not like 2027-03-01T08:00Z or now-2h; write + as %2B"
        raise LedgerError(Code.BAD_REQUEST, detail)
    if not INT_MIN <= time_us <= INT_MAX:
        raise LedgerError(Code.BAD_REQUEST, f"{name}: it must fit in 64 bits")
    return time_us


def _with_field(before: Filter, name: str, text: str) -> Filter:
    if name == "id":
        return replace(before, id_parts=(*before.id_parts, text))
    if getattr(before, name) is not None:
        raise _refusal(name, "it is given twice")
    if name == "retired":
        return replace(before, retired=_truth(name, text))
    return replace(before, model=text) if name == "model" else replace(before, owner=text)


def _is_only_custodian(pairs: list[tuple[str, str]]) -> bool:
    return sum(name in (CUSTODIAN, "custodian") for name, _ in pairs) == 1


def _with_custodian(before: Filter, name: str, text: str) -> Filter:
    if before.custodian is not None:
        raise _refusal(name, "it is given twice")
    as_value = None if name == CUSTODIAN else _condition(name, text)
    return replace(before, custodian=_storable(name, text).strip('"'), as_value=as_value)


def _condition(name: str, text: str) -> Condition:
    path, dot, ending = name.rpartition(".")
    if dot and ending in _FOREIGN_OPERATORS:
        reason = f"the operators are {', '.join(Operator)}; add .eq if this is a whole path"
        raise _refusal(name, reason)
    if not dot or ending not in set(Operator):
        path, ending = name, Operator.EQ
    if path in _FIELDS:
        raise _refusal(name, f"write {path}=VALUE, or reported/{name} for a property")
    keys_of(path)
    operator = Operator(ending)
    if operator is Operator.EXISTS:
        return Condition(path, operator, (Operand(_truth(name, text)),))
    if operator is Operator.IN:
        return _one_of(path, name, text)
    has_order = operator not in (Operator.EQ, Operator.NE, Operator.CONTAINS)
    operand = _operand(name, text, has_order=has_order)
    if isinstance(operand.value, bool) and has_order:
        raise _refusal(name, "true and false have no order")
    return Condition(path, operator, (operand,))


def _one_of(path: str, name: str, text: str) -> Condition:
    """Reads operands between commas. In brackets, they are never one value of the path `name`."""
    in_brackets = text.startswith("[") and text.endswith("]")
    listed = _LISTED.findall(f"{text[1:-1] if in_brackets else text},")
    operands = tuple(_operand(name, operand.strip()) for operand in listed)
    if in_brackets or len(name.rpartition("/")[2]) > names.SEGMENT_LENGTH_MAX:
        return Condition(path, Operator.IN, operands)
    as_path = Condition(name, Operator.EQ, (_operand(name, text),))
    return Condition(path, Operator.IN, operands, as_path)


def _operand(name: str, text: str, *, has_order: bool = False) -> Operand:
    """Reads a number, true, false or a quoted text as JSON. Anything else is a text as it is."""
    try:
        json.loads(text, parse_int=str)  # only the syntax matters here
    except ValueError, RecursionError:
        return Operand(_storable(name, text), text)
    try:
        value = json_value(text)
    except LedgerError as error:
        if _DIGITS.fullmatch(text) and not has_order:  # beyond 64 bits it can only be a text
            return Operand(text, text)
        reason = f"{error.message.removesuffix('.')}; a text goes in double quotes"
        raise _refusal(name, reason) from None
    if isinstance(value, str):
        return Operand(_storable(name, value), value, is_quoted=True)
    if not isinstance(value, bool | int | float | Timestamp):
        raise _refusal(name, "only numbers, times, texts, true and false can be compared")
    return Operand(value, text)


def _storable(name: str, text: str) -> str:
    if UNSTORABLE.search(text):
        raise _refusal(name, "a text cannot be searched for U+0000 or half a character")
    return text


def _truth(name: str, text: str) -> bool:
    if text not in ("true", "false"):
        raise _refusal(name, "it is true or false")
    return text == "true"


def _refusal(name: str, reason: str) -> LedgerError:
    return LedgerError(Code.BAD_FILTER, f"{excerpt(name)}: {reason}")

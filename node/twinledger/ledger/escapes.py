r"""Writes a plant's own names, such as ``AHU 1/2``, in the grammars of ``names``, and back.

Only clients do this; a node sees ordinary ids. A name that the grammar allows is its own escape, so
escaping twice does no harm. In any other name, what the grammar forbids is replaced where it
stands, which keeps prefixes: ``AHU 1/2`` is ``AHU_.201_.2F2``. ``docs/formats`` has the rules.

Unicode's tables decide only what is refused. Composition (NFC) never changes for an assigned
character, and unassigned ones are refused, so every version gives the same result or none.
"""

import re
import unicodedata
from collections.abc import Callable, Iterable
from typing import Final

from twinledger.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.ledger.names import TwinId
from twinledger.ledger.untrusted import excerpt, printable

MARKER: Final = "_."
"""Begins each escape in an id or a path. Real names hardly ever have it."""
_LEAD: Final = "x"
"""Stands before an escape at the beginning, where a grammar wants a letter."""
_SHORT: Final = str.maketrans("0123456789ABCDEF", "ghijklmnopqrstuv")
_LONG: Final = {letter: digit for digit, letter in _SHORT.items()}
_JOINERS: Final = "\u200c\u200d"
"""Invisible, but part of the spelling in Persian and in Indian scripts."""
_TYPED_LENGTH_MAX: Final = 4096
"""More than the longest path has. It bounds the work on a text that cannot be a name."""

_PATH: Final = re.compile(r"[A-Za-z0-9_.-]{1,64}(?:/[A-Za-z0-9_.-]{1,64})*")
_TYPED_SEGMENT: Final = re.compile(r"(?:^|/)((?:\([^()]*\)|\[[^\[\]]*\]| / |\\/|[^/])*)")
_REQUEST_NUMBER: Final = re.compile(r"(?=/#[0-9]+$)")
_PATH_TOPS: Final = ("reported", "desired", "telemetry", "event", "file")
_WORD: Final = re.compile(r"`[^`]*`|twinledger .*|([A-Za-z0-9_.:-]+)")


class _Grammar:
    """The escape into one grammar."""

    def __init__(
        self, code: Code, legal: str, first: str, others: str, marker: str, length_max: int
    ) -> None:
        self.is_legal = re.compile(legal).fullmatch
        self._code, self._marker, self._length_max = code, marker, length_max
        mark = re.escape(marker)
        forbidden = rf"[^{others}]|(?<=_){re.escape(marker[1])}"
        # Also in a segment, which needs no lead: a text then has one reading, whatever it names.
        at_start = rf"^[^{first or others}]|^{_LEAD}(?=[^{others}])"
        self._forbidden = re.compile(rf"([^\x00-\xff]+)|{at_start}|{forbidden}")
        self._escape = re.compile(
            rf"{mark}(?:([0-9A-F]{{2}})|u([0-9A-F]{{4}}(?:[0-9A-F]{{4}}|[g-v]{{2}})*)_)"
        )
        self._has_lead = bool(first)

    def escape(self, name: str, *, is_prefix: bool = False) -> str:
        """Returns the legal form of a name, or the beginning of those that begin with it."""
        if self.is_legal(name):
            return name
        if flaw := _flaw(name, is_prefix=is_prefix):
            raise LedgerError(self._code, f"{excerpt(name)} {flaw}")
        composed = unicodedata.normalize("NFC", name)
        if self.is_legal(composed):
            return composed
        text = self._forbidden.sub(self._encode, composed)
        if self._has_lead and text.startswith(self._marker):
            text = _LEAD + text
        if is_prefix and composed[-1] > "\xff":
            text = text[:-1]  # the run may go on
        if len(text) > self._length_max:
            size = f"{len(text)} characters{'' if text == name else ' once it is escaped'}"
            raise LedgerError(self._code, f"{excerpt(name)} has {size}, at most {self._length_max}")
        return text

    def name(self, text: str) -> str:
        """Returns the name whose escape is exactly this text, or else the text."""
        if self._marker not in text or not self.is_legal(text):
            return text
        is_led = self._has_lead and text[0] == _LEAD and self._escape.match(text, 1)
        name = self._escape.sub(_decode, text[1:] if is_led else text)
        return name if _gives(self.escape, name, text) else text

    def _encode(self, match: re.Match[str]) -> str:
        if not match[1]:
            return f"{self._marker}{ord(match[0]):02X}"
        units = match[1].encode("utf-16-be").hex(" ", 2).upper().split()
        written = (
            unit[2:].translate(_SHORT) if unit[:2] == previous[:2] else unit
            for previous, unit in zip(["", *units], units, strict=False)
        )
        return f"{self._marker}u{''.join(written)}_"


def _decode(match: re.Match[str]) -> str:
    if match[1]:
        return chr(int(match[1], 16))
    units: list[str] = []
    for unit in re.findall(r"[g-v]{2}|.{4}", match[2]):
        units.append(units[-1][:2] + unit.translate(_LONG) if unit.islower() else unit)
    return bytes.fromhex("".join(units)).decode("utf-16-be", "surrogatepass")


def _flaw(name: str, *, is_prefix: bool) -> str:
    """Returns why a text cannot be a name, or nothing."""
    if not name:
        return "is empty"
    if len(name) > _TYPED_LENGTH_MAX:
        return f"is too long, with {len(name)} characters"
    if name[0].isspace() or (name[-1].isspace() and not is_prefix):
        return "begins or ends with white space"
    for each in "" if name.isprintable() else name:
        if not (each.isprintable() or each in _JOINERS or unicodedata.category(each) == "Zs"):
            return f"has the unprintable character U+{ord(each):04X}"
    return ""


def _gives(escape: Callable[[str], str], name: str, text: str) -> bool:
    try:
        return escape(name) == text
    except LedgerError:
        return False


_TWIN: Final = _Grammar(
    Code.BAD_TWIN_ID,
    r"[A-Za-z0-9][A-Za-z0-9._:-]{0,127}",
    "A-Za-z0-9",
    "A-Za-z0-9._:-",
    MARKER,
    128,
)
_SEGMENT: Final = _Grammar(Code.BAD_PATH, r"[A-Za-z0-9_.-]{1,64}", "", "A-Za-z0-9_.-", MARKER, 64)
_RELATIONSHIP: Final = _Grammar(
    Code.BAD_RELATIONSHIP,
    r"[A-Za-z][A-Za-z0-9_]{0,63}(?:\.[A-Za-z][A-Za-z0-9_]{0,63})?",
    "A-Za-z",
    "A-Za-z0-9_",
    "__",
    64,
)


def escape_twin_id(name: str) -> str:
    """Returns the id of the twin with this name, or raises BAD_TWIN_ID."""
    return name if _TWIN.is_legal(name) else _TWIN.escape(name)


def escape_prefix(prefix: str) -> str:
    """Returns how the ids of twins begin whose names begin like this, or raises BAD_TWIN_ID."""
    if "*" in prefix:
        detail = f"no id begins with {excerpt(prefix)}; a prefix has no wildcards"
        raise LedgerError(Code.BAD_TWIN_ID, detail)
    return prefix and _TWIN.escape(prefix, is_prefix=True)


def watched_id(name: str) -> TwinId:
    """Escapes the name of a twin that need not exist yet, where a wildcard would match nothing."""
    if "*" in name:
        raise LedgerError(Code.BAD_TWIN_ID, f"{excerpt(name)}; a watch has no wildcards")
    return TwinId(escape_twin_id(name))


def escape_segment(name: str) -> str:
    """Returns one segment of a path, even if the name has slashes, or raises BAD_PATH."""
    return _SEGMENT.escape(name)


def escape_path(name: str) -> str:
    r"""Returns the path with this name, or raises BAD_PATH, also for an empty segment.

    A slash separates segments, except in brackets (``Flow [l/s]``), between spaces, and as ``\/``.
    """
    if _PATH.fullmatch(name):
        return name
    if flaw := _flaw(name, is_prefix=False):
        raise LedgerError(Code.BAD_PATH, f"{excerpt(name)} {flaw}")
    segments = _TYPED_SEGMENT.findall(name)
    if name[0] == "/" or "" in segments:
        raise LedgerError(Code.BAD_PATH, f"{excerpt(name)} has an empty part beside a slash")
    return "/".join(_SEGMENT.escape(each.replace("\\/", "/")) for each in segments)


def escape_relationship(name: str) -> str:
    """Returns the ledger's form of a relationship's name, or raises BAD_RELATIONSHIP."""
    return _RELATIONSHIP.escape(name)


def escape_key(key: str) -> str:
    """Returns the key of a part of a twin, such as ``reported/PATH``, with its names escaped.

    A key that is malformed or has a wildcard stays as it is, for the ledger to refuse. An access
    rule on ``reported/*`` must not pass for one on a property of that name.
    """
    top, _, rest = key.partition("/")
    if not rest or "*" in rest:
        return key
    with suppress_codes(Code.BAD_TWIN_ID, Code.BAD_PATH, Code.BAD_RELATIONSHIP):
        if top in _PATH_TOPS:
            return f"{top}/{escape_path(rest)}"
        if top == "command":
            name, *number = _REQUEST_NUMBER.split(rest)
            return "".join([f"{top}/{escape_path(name)}", *number])
        if top == "relationship":
            name, slash, target = rest.partition("/")
            return f"{top}/{escape_relationship(name)}{slash}{target and escape_twin_id(target)}"
        if top == "content" and not rest.startswith(top):
            return f"{top}/{escape_key(rest)}"
    return key


def twin_name(twin_id: str) -> str:
    """Returns the name that an id stands for. Any other text is returned as it is."""
    return _TWIN.name(twin_id)


def segment_name(segment: str) -> str:
    """Returns the name that `escape_segment` turns into this segment."""
    return _SEGMENT.name(segment)


def path_name(path: str) -> str:
    """Returns the name that `escape_path` turns into this path, or else the text as it is."""
    if MARKER not in path:
        return path
    segments = []
    for segment in path.split("/"):
        name = _SEGMENT.name(segment)
        forms = (name, name.replace("/", "\\/"))
        segments.append(next((x for x in forms if _gives(escape_path, x, segment)), segment))
    name = "/".join(segments)
    return name if _gives(escape_path, name, path) else path


def relationship_name(name: str) -> str:
    """Returns the name that the ledger's form of a relationship's name stands for."""
    return _RELATIONSHIP.name(name)


def with_own_names(text: str, show: Callable[[str], str] = printable) -> str:
    """Returns a text for people, with each escaped id and segment replaced by ``show(name)``.

    Commands stay as they are, in backticks or at the end of a line: a name in one could run when it
    is pasted. So do relationships, because their marker is ordinary in ids.
    """

    def own(word: re.Match[str]) -> str:
        whole = word[1] or ""
        for escaped in (whole.rstrip(".:"), whole):  # the sentence may end here
            for name in (twin_name(escaped), path_name(escaped)):
                if name != escaped:
                    return show(name) + whole.removeprefix(escaped)
        return word[0]

    return _WORD.sub(own, text) if MARKER in text else text


def name_entry(twin_id: str, key: str = "name") -> dict[str, str]:
    """Returns the entry that a twin's own name adds to a JSON object; none if it is the id."""
    name = twin_name(twin_id)
    return {} if name == twin_id else {key: name}


def names_entry(
    paths: Iterable[str], relationships: Iterable[tuple[str, str]]
) -> dict[str, dict[str, str]]:
    """Returns the JSON entry with the own names of a twin's parts and of the twins beside it."""
    names = {path: path_name(path) for path in paths}
    for name, other_id in relationships:
        names |= {name: relationship_name(name), other_id: twin_name(other_id)}
    names = {escaped: name for escaped, name in names.items() if name != escaped}
    return {"names": names} if names else {}

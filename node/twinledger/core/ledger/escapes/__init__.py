r"""Writes a plant's own names, such as ``AHU 1/2``, in the grammars of ``names``, and back.

Only clients do this; a node sees ordinary ids. A name that the grammar allows is its own escape, so
escaping twice does no harm. In any other name, what the grammar forbids is replaced where it
stands, which keeps prefixes: ``AHU 1/2`` is ``AHU_.201_.2F2``. ``docs/formats`` has the rules.

This module applies the escape to ids, paths and relationships, and ``grammar`` implements it.
"""

import re
from collections.abc import Callable, Iterable
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes.grammar import Grammar, flaw_of, gives
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.untrusted import excerpt, printable

MARKER: Final = "_."
"""Begins each escape in an id or a path. Real names hardly ever have it."""
_PATH: Final = re.compile(r"[A-Za-z0-9_.-]{1,64}(?:/[A-Za-z0-9_.-]{1,64})*")
_TYPED_SEGMENT: Final = re.compile(r"(?:^|/)((?:\([^()]*\)|\[[^\[\]]*\]| / |\\/|[^/])*)")
_REQUEST_NUMBER: Final = re.compile(r"(?=/#[0-9]+$)")
_PATH_TOPS: Final = ("reported", "desired", "telemetry", "event", "file")
_WORD: Final = re.compile(r"`[^`]*`|twinledger .*|([A-Za-z0-9_.:-]+)")

_TWIN: Final = Grammar(
    Code.BAD_TWIN_ID,
    r"[A-Za-z0-9][A-Za-z0-9._:-]{0,127}",
    "A-Za-z0-9",
    "A-Za-z0-9._:-",
    MARKER,
    128,
)
_SEGMENT: Final = Grammar(Code.BAD_PATH, r"[A-Za-z0-9_.-]{1,64}", "", "A-Za-z0-9_.-", MARKER, 64)
_RELATIONSHIP: Final = Grammar(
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
    if flaw := flaw_of(name, is_prefix=False):
        raise LedgerError(Code.BAD_PATH, f"{excerpt(name)} {flaw}")
    segments = _TYPED_SEGMENT.findall(name)
    if name[0] == "/" or "" in segments:
        raise _SEGMENT.misfit(name, "has an empty part beside a slash")
    if any(segment != segment.strip() for segment in segments):
        raise _SEGMENT.misfit(name, "has a part that begins or ends with white space")
    return "/".join(_SEGMENT.escape(segment.replace("\\/", "/")) for segment in segments)


def escape_relationship(name: str) -> str:
    """Returns the ledger's form of a relationship's name, or raises BAD_RELATIONSHIP."""
    return _RELATIONSHIP.escape(name)


def short_twin_name(name: str) -> str:
    """Returns what an import calls a twin whose name is too long, or raises BAD_TWIN_ID."""
    return _TWIN.short_name(name)


def short_relationship_name(name: str) -> str:
    """Returns the same for a relationship, or raises BAD_RELATIONSHIP."""
    return _RELATIONSHIP.short_name(name)


def short_segment_name(name: str) -> str:
    """Returns the same for one segment of a path, or raises BAD_PATH."""
    return _SEGMENT.short_name(name)


def short_path_name(name: str, depth_max: int) -> str:
    """Returns the same for a path. It becomes one segment if its slashes do not make a path."""
    whole = _SEGMENT.short_name(name)
    segments = [segment.replace("\\/", "/") for segment in _TYPED_SEGMENT.findall(name)]
    is_path = name[0] != "/" and all(segment and segment == segment.strip() for segment in segments)
    if not is_path or len(segments) > depth_max:
        return whole
    escaped = []
    for segment in segments:
        try:
            escaped.append(_SEGMENT.escape(segment))
        except LedgerError:
            escaped.append(_SEGMENT.escape(_SEGMENT.short_name(segment)))
    return path_name("/".join(escaped))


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
        segments.append(next((x for x in forms if gives(escape_path, x, segment)), segment))
    name = "/".join(segments)
    return name if gives(escape_path, name, path) else path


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

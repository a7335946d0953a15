"""Opens an IFC file, and makes sure that IfcOpenShell has read all of it.

The library accepts a truncated file, skips a damaged line and at times the next one, and drops
every character outside ASCII, all without a message. A revision would then remove what is missing.
So the statements are counted here first, and such characters get their STEP escapes.
"""

import json
import re
from typing import Any, Final

from twinledger.bulk.records import Position, Refusal
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt, printable
from twinledger.system.files import platform

_SCHEMAS: Final = {
    "IFC2X3": "IFC2X3",
    "IFC4": "IFC4",
    **dict.fromkeys(["IFC4X3", "IFC4X3_TC1", "IFC4X3_ADD1", "IFC4X3_ADD2"], "IFC4X3_ADD2"),
}
"""The library knows only the last edition of 4.3. It reports a statement that does not fit it."""
_HEADER: Final = (
    "ISO-10303-21;HEADER;FILE_DESCRIPTION((''),'2;1');FILE_NAME('','',(''),(''),'','','');"
    "FILE_SCHEMA(('{}'));ENDSEC;DATA;"
)
"""Replaces the file's header, which is not imported and often breaks the rules."""
_GAP: Final = r"\s*+(?:(?>/\*.*?\*/)\s*+)*+"
_TEXT: Final = r"'(?:[^'\\]++|\\\\|\\S\\.|\\(?:X[024]?|P[A-I])\\|\\)*+'"
_STATEMENT: Final = rf"{_GAP}#\d++{_GAP}=(?:[^';/=]++|{_TEXT}|(?>/\*.*?\*/))++;"
_DATA_START: Final = re.compile(
    rf"FILE_SCHEMA[\s(]*+'(\w*)'[^;]*+;.*?ENDSEC{_GAP};{_GAP}DATA[^;]*+;", re.DOTALL | re.IGNORECASE
)
_DATA_END: Final = re.compile(rf"{_GAP}ENDSEC{_GAP};{_GAP}END-ISO-10303-21\s*;[^=]*+\Z", re.DOTALL)
_HEADER_LENGTH_MAX: Final = 1 << 16
_NOT_ASCII: Final = re.compile(r"[^\0-\x7f]+")
_ESCAPE: Final = re.compile(r"\\X([24])\\((?:[0-9A-Fa-f]{4})*+)\\X0\\|\\(?:S\\.|P[A-I]\\|\\)")
"""The other escapes are matched too, so that none's last backslash is taken for a first."""
_ABOUT_IDS: Final = re.compile(r"non-unique GlobalId|^Requested type <string> .* at index 0$")
"""The reader refuses such objects itself."""
_FAULTS_MAX: Final = 1000
_FAULT: Final = "a statement breaks the IFC schema, so some of its values are missing"


def open_model(content: bytes, name: str) -> tuple[Any, list[Refusal]]:
    """Returns IfcOpenShell's model, and a refusal for each statement that it read only in part.

    Raises:
        LedgerError: FILE_UNREADABLE if a whole statement would be missing.
    """
    from ifcopenshell import ifcopenshell_wrapper as library  # noqa: PLC0415 - only in the child

    # The library's own hook is for changing a model, and runs for each statement that is read.
    library.entity_instance.__setattr__ = object.__setattr__  # type: ignore[assignment, method-assign]
    text = _in_ascii(content, name)
    statements = _count_statements(text, name)
    log: Any = library.logger.root()
    log.output_format(log.FMT_INMEMORY)
    with platform.memory_file(text.encode()) as copy:  # it reads a file faster than a text
        model: Any = library.open(copy) if copy else library.read(text)
    messages = [entry.message for entry in log if not _ABOUT_IDS.search(entry.message)]
    if not model.good() or len(model.entity_names()) != statements:
        causes = [message for message in messages if re.match("Entity with|Overwriting", message)]
        cause = (causes or messages or ["a statement cannot be read"])[0 if model.good() else -1]
        raise _unreadable(text, name, _offset_in(cause), f"is damaged: {_without_offset(cause)}")
    if len(messages) > _FAULTS_MAX:
        problem = f"breaks its schema {len(messages):,} times: {_without_offset(messages[0])}"
        raise _unreadable(text, name, _offset_in(messages[0]), problem)
    model.post_init()
    return model, [
        Refusal(Position(name), _FAULT, _without_offset(message)) for message in messages
    ]


def _in_ascii(content: bytes, name: str) -> str:
    """Returns the file as the library can read it, with its lines where they were."""
    encoding = json.detect_encoding(content)
    text = content.decode(encoding, "surrogateescape" if "8" in encoding else "replace")
    if not (start := _DATA_START.search(text, 0, _HEADER_LENGTH_MAX)):
        raise _unreadable(text, name, None, "is damaged or truncated: no DATA follows its header")
    if not (schema := _SCHEMAS.get(start[1].upper())):
        problem = f"has the schema {excerpt(start[1])}; export it as IFC2X3, IFC4 or IFC4X3_ADD2"
        raise _unreadable(text, name, None, problem)
    text = _HEADER.format(schema) + "\n" * text.count("\n", 0, start.end()) + text[start.end() :]

    def escaped(match: re.Match[str]) -> str:
        if match.re is _ESCAPE and not match.lastindex:
            return match[0]
        try:
            plain = match[0]
            if match.lastindex:
                plain = bytes.fromhex(match[2]).decode(f"utf-{int(match[1]) * 8}-be")
            return plain and f"\\X4\\{plain.encode('utf-32-be').hex().upper()}\\X0\\"
        except UnicodeError:
            problem = "has a text that is neither UTF-8 nor a STEP escape; convert it to UTF-8"
            raise _unreadable(match.string, name, match.start(), problem) from None

    text = _ESCAPE.sub(escaped, text)  # the library empties a text with a surrogate pair
    return text if text.isascii() else _NOT_ASCII.sub(escaped, text)


def _count_statements(text: str, name: str) -> int:
    count = 0
    offset = text.index("DATA;") + len("DATA;")
    for number in (1000, 1):
        statements = re.compile(f"(?:{_STATEMENT}){{{number}}}", re.DOTALL)
        while match := statements.match(text, offset):
            count = count + number
            offset = match.end()
    if _DATA_END.match(text, offset):
        return count
    if text.find("END-ISO-10303-21", offset) < 0:
        raise _unreadable(text, name, None, "is truncated: it lacks its last line")
    rest = text[offset:].lstrip()
    problem = f"is damaged at {excerpt(rest[:200].splitlines()[0])}"
    raise _unreadable(text, name, len(text) - len(rest), problem)


def _offset_in(message: str) -> int | None:
    match = re.search(r" at offset (\d+)", message)
    return int(match[1]) if match else None


def _without_offset(message: str) -> str:
    return printable(re.sub(r" at offset \d+", "", message)[:200])


def _unreadable(text: str, name: str, offset: int | None, problem: str) -> LedgerError:
    line = "" if offset is None else f" (line {text.count(chr(10), 0, offset) + 1})"
    return LedgerError(Code.FILE_UNREADABLE, f"{name}{line} {problem}")

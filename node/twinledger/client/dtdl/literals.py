"""Reads the values that are no elements: texts, numbers, booleans, ids and labels.

JSON-LD lets each be written plainly or as an object with "@value". Every function raises
`RuleError`.
"""

import re
from typing import Any, Final

from twinledger.client.dtdl.language import LANGUAGE, NAME, Dialect, Form, Key
from twinledger.client.dtdl.problems import Rule, RuleError, cite

Literal = str | int | bool

_DEFAULT_LANGUAGE: Final = "en"
_SURROGATE: Final = re.compile(r"[\ud800-\udfff]")
_XSD: Final = {str: "string", int: "integer", bool: "boolean"}
_XSD_PREFIXES: Final = ("xsd:", "http://www.w3.org/2001/XMLSchema#")
_TYPES: Final[dict[Form, tuple[tuple[type, ...], str]]] = {
    Form.TEXT: ((str,), "text"),
    Form.NAME: ((str,), "text"),
    Form.BOOLEAN: ((bool,), "true or false"),
    Form.INTEGER: ((int,), "a whole number"),
    Form.INTEGER_OR_TEXT: ((int, str), "a whole number or text"),
}


def as_list(content: Any) -> list[Any]:
    """Returns the values of a key: in JSON-LD, one value and a list of one are the same."""
    return content if isinstance(content, list) else [content]


def read_id(content: Any, dialect: Dialect) -> str:
    """Returns a DTMI."""
    if not isinstance(content, str):
        raise RuleError(Rule.ID, "an id must be text")
    if not dialect.is_id(content):
        raise RuleError(Rule.ID, f"{cite(content)} is not an id (DTMI) of DTDL {dialect.version}")
    return content


def read_literal(content: Any, key: Key, dialect: Dialect) -> Literal:
    """Returns one value of a key whose form is neither a label nor an element."""
    if key.form is Form.ID:
        return read_id(content, dialect)
    types, expected = _TYPES[key.form]
    wrapped = isinstance(content, dict)
    value: Literal = _unwrap(content, "@type", dialect) if wrapped else content
    if type(value) not in types:
        raise RuleError(Rule.VALUE, f"it must be {expected}")
    if wrapped and "@type" in content:
        names = [prefix + _XSD[type(value)] for prefix in _XSD_PREFIXES]
        if as_list(content["@type"]) not in ([name] for name in names):
            raise RuleError(Rule.VALUE, f'the "@type" of this value must be {names[0]}')
    if isinstance(value, str):
        _check_text(value, key)
    elif not key.low <= value <= key.high:
        expected = f"from {key.low:,} to {key.high:,}" if key.low < key.high else str(key.low)
        raise RuleError(Rule.VALUE, f"it must be {expected}")
    return value


def read_label(content: Any, key: Key, dialect: Dialect) -> dict[str, str]:
    """Returns a display name or description as its text in each language."""
    if isinstance(content, dict):
        pairs = list(content.items())
    else:
        pairs = [_language_and_text(item, dialect) for item in as_list(content)]
    texts: dict[str, str] = {}
    for language, text in pairs:
        if not isinstance(language, str) or not LANGUAGE.fullmatch(language):
            raise RuleError(Rule.VALUE, "each language must be a code like en or de-CH")
        if not isinstance(text, str):
            raise RuleError(Rule.VALUE, f"the value for the language {language} must be text")
        if language in texts:
            raise RuleError(Rule.UNIQUE, f"there are two texts in the language {language}")
        _check_text(text, key)
        texts[language] = text
    return texts


def _language_and_text(content: Any, dialect: Dialect) -> tuple[Any, Any]:
    if not isinstance(content, dict):
        return _DEFAULT_LANGUAGE, content
    return content.get("@language", _DEFAULT_LANGUAGE), _unwrap(content, "@language", dialect)


def _unwrap(content: dict[str, Any], companion: str, dialect: Dialect) -> Any:
    """Returns the "@value" of an object that may have one more keyword."""
    for name in content:
        ignored = dialect.lenient and name[:1] == "@" and name not in ("@context", "@graph", "@id")
        if name not in ("@value", companion) and not ignored:
            raise RuleError(
                Rule.VALUE, f'a value may have "@value" and "{companion}", not {cite(name)}'
            )
    if "@value" not in content:
        raise RuleError(Rule.VALUE, 'a value that is written as an object needs "@value"')
    return content["@value"]


def _check_text(text: str, key: Key) -> None:
    rule = Rule.NAME if key.form is Form.NAME else Rule.VALUE
    if len(text) > key.high:
        raise RuleError(rule, f"it has {len(text):,} characters, and may have {key.high}")
    if _SURROGATE.search(text):
        raise RuleError(rule, "it has half of a surrogate pair, which is no character")
    if key.form is Form.NAME and not NAME.fullmatch(text):
        raise RuleError(
            rule,
            f"{cite(text)} must have only letters, digits and _, begin with a letter, "
            "and not end with _",
        )

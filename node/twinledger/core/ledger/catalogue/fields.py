"""The fields of errors, and the only code that reads the wording of a ledger's refusal.

A block stores a refusal as a code and a sentence, so fields are derived from the sentence. A node
derives them from the very text that it gives a reader, which is why they cannot disclose more than
that text does.

Stored blocks hold these sentences. Never reword one.
"""

import re
from collections.abc import Mapping
from functools import cache
from typing import Final

from twinledger.core.ledger.catalogue import CATALOGUE
from twinledger.core.ledger.catalogue.codes import Code

METADATA_PREFIX: Final = "field_"
"""Precedes a field's name in the metadata of a gRPC error."""
FIELDS_MAX: Final = 16
VALUE_LENGTH_MAX: Final = 512

FIELDS: Final = {
    "case": (r"\w+", "which special case of the code this is"),
    "converted": (
        r".+",
        "the number and unit that a typed value comes to, if it then does not fit",
    ),
    "expected_version": (r"\d{1,20}", "the version that the writer expected"),
    "kept_out": (r"\d{1,9}", "the failing operation, from 0, of a transaction that is in no block"),
    "model": (r"dtmi:[\w:]+(?:;[0-9.]+)?", "the model's id"),
    "options": (r"[\w ]*", "the options of `imports.plan` that help, joined by spaces"),
    "part": (r".*?", "the part of the model's definition"),
    "path": (r"\S+", "a path in the model if there is a `model`, and otherwise in the twin"),
    "permission": (r"\w+", "the permission that is missing"),
    "problem": (r".+", "what is wrong at the path or part, for a person"),
    "reads": (r"[^\s,]+(?:, [^\s,]+)*", "the paths that the rule reads, joined by `, `"),
    "relationship": (r"\w[\w.-]*", "the relationship to the twin that has the unreadable path"),
    "rule": (r"\w[\w./@-]*", "the rule's version, such as `maker/cold@1`"),
    "series": (r"\w[\w./-]*", "the name of the series"),
    "signer": (r"\w[\w.-]*", "the member whose signature is missing"),
    "time": (r"[0-9T:.-]+Z", "the time of the rejected sample, in RFC 3339"),
    "twin": (r"\w[\w.:-]*", "the twin's id"),
    "unreadable": (r"\w[\w./-]*", "a path that the rule may not read; the values may be valid"),
    "until": (r"[0-9T:.-]+Z", "when the refusal ends, in RFC 3339"),
    "version": (r"\d{1,20}", "the twin's version"),
}
"""The form and the meaning of each field. Advice puts some into commands, so theirs is narrow."""

_PART: Final = "(?:{path} of )?{twin}"
_MISFITS: Final = ("in {model}, {path} {problem}", _PART + "; only its readers")
SENTENCES: Final[Mapping[Code, tuple[str, ...]]] = {
    Code.ACCESS_DENIED: (
        r"\S+ (?:has|and the other authors have) no {permission} permission for " + _PART,
        (
            "(?P<_others_must_sign>)accepting {twin} needs the signature of an admin or operator of"
            " {signer}"
        ),
        "(?P<_others_must_sign>)only an admin or a delegate of (?:the owner of {twin}|{signer})",
    ),
    Code.ALLOWANCE_USED: (".* can write again at {until}",),
    Code.BAD_SAMPLE_TIME: (r"(?:a sample of|-?\d+ in) {series} is ",),
    Code.MODEL_INVALID: ("in {model}, {part}: {problem}",),
    Code.MODEL_VIOLATION: _MISFITS,
    Code.PROPERTY_IS_PRIVATE: (
        "the series {series} of {twin} (?:has|is new)",
        "a private property lies at, above or below " + _PART,
        _PART + " (?:was private|is new)",
    ),
    Code.RULE_VIOLATED: (
        (
            "{rule} on {twin}, which lacks the right to read {unreadable}"
            "(?: at the target of {relationship})?"
        ),
        "{rule} on {twin}(?: at the sample of {time})?(?:, which reads (?:nothing|{reads}))?",
    ),
    Code.SIGN_OFF_MISSING: ("(?:to change|this change of) " + _PART,),
    Code.TWIN_DOES_NOT_FIT: _MISFITS,
    Code.VERSION_MISMATCH: (
        "{twin} is at version {version}, not the expected {expected_version}",
        "{twin} is not at the expected version {expected_version}",
    ),
}
"""Patterns for the beginning of a detail; the first match counts. A group `_name` sets `case`."""

_KEPT_OUT: Final = r"it was kept out of the blocks \(operation {kept_out}, counted from 0\)$"
_BEGINNING: Final = "(?:^|: )"
"""A position may precede the sentence, as in ``line 7: ...``."""


def derived_fields(code: str, detail: str) -> dict[str, str]:
    """Returns the fields that a detail states; none for an unknown code."""
    if not detail or code not in Code.__members__:
        return {}
    matches = (
        _pattern(_BEGINNING + sentence).search(detail) for sentence in SENTENCES.get(Code(code), ())
    )
    beginning = next(filter(None, matches), None)
    ending = _pattern(_KEPT_OUT).search(detail)
    fields = {}
    for match in filter(None, (beginning, ending)):
        for name, value in match.groupdict().items():
            if name.startswith("_"):
                fields["case"] = name[1:]
            elif value:
                fields[name] = value
    if (special := CATALOGUE[Code(code)].special_case) and special.words in detail:
        fields["case"] = special.name
    return fields


@cache
def _pattern(sentence: str) -> re.Pattern[str]:
    groups = {name: f"(?P<{name}>{form})" for name, (form, _) in FIELDS.items()}
    return re.compile(sentence.format_map(groups), re.ASCII)

"""A finding: something that a writer should know about a value or a change."""

from collections.abc import Iterable, Mapping, Sequence
from enum import StrEnum
from typing import Any, Self

from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.untrusted import printable


class Weight(StrEnum):
    """How much a finding matters."""

    STOP = "stop"
    """The write is refused. The finding's code is that of the error."""
    WARN = "warn"
    """The write is made, but it probably does not do what was meant."""
    NOTE = "note"
    """Something could not be checked, or is merely worth knowing."""


class Finding(str):  # noqa: SLOT000 - its attributes are copied and pickled as a dictionary
    """A sentence for people, with a code and fields for programs.

    It is a `str`, and so it serves wherever a program expects a warning's text.

    Attributes:
        code: Its stable kind, such as `VALUE_IS_LATE`.
        weight: How much it matters.
        fields: The things that it is about, such as `twin`, `path` and `rule`.
    """

    code: str
    weight: Weight
    fields: Mapping[str, str]

    def __new__(cls, code: str, text: str, weight: Weight = Weight.WARN, /, **fields: str) -> Self:
        """Makes the text printable, since it may quote a node or a file."""
        finding = super().__new__(cls, printable(text))
        finding.code = str(code)
        finding.weight = weight
        finding.fields = fields
        return finding

    def __getnewargs__(self) -> tuple[str, str]:  # type: ignore[override]
        return self.code, str(self)


@frozen
class FindingRecord:
    """A warning with its code, its weight, and the things that it is about."""

    code: str
    weight: Weight
    message: str
    fields: Mapping[str, str]


def reported(warnings: Sequence[str]) -> dict[str, Any]:
    """Returns the entries `warnings` and `findings` of an answer."""
    coded = (warning for warning in warnings if isinstance(warning, Finding))
    records = tuple(
        FindingRecord(finding.code, finding.weight, finding, finding.fields) for finding in coded
    )
    return {"warnings": warnings, "findings": records}


def findings(code: str, texts: Iterable[str], /, **fields: str) -> list[Finding]:
    """Returns a warning of one kind for each text."""
    return [Finding(code, text, **fields) for text in texts]

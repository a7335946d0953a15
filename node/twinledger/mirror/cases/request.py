"""A request for evidence, and the file that answers it."""

from dataclasses import dataclass
from typing import Final

from twinledger.client import Proof
from twinledger.core.ledger.errors import Code, LedgerError

KILOBYTES: Final = 100
KILOBYTES_MIN: Final = 30
KILOBYTES_MAX: Final = 2_000
VALUES_MAX: Final = 20


@dataclass(frozen=True, slots=True)
class CaseRequest:
    """The evidence that somebody asks for.

    Attributes:
        twin_id: The twin.
        from_us: The beginning, by the time that an author stated, or else the block's.
        to_us: The end, which is excluded.
        values: Names of properties and series, as typed. None are all that the asker may read.
        with_parts: Whether to include the directly related twins.
        relationships: If there are any, only the twins related by these names are included.
        kilobytes: The size that the file is to stay under.
        alarm: If it names one, the file is about that alarm, and has all that it needs.
    """

    twin_id: str
    from_us: int | None = None
    to_us: int | None = None
    values: tuple[str, ...] = ()
    with_parts: bool = False
    relationships: tuple[str, ...] = ()
    kilobytes: int = KILOBYTES
    alarm: str = ""

    def __post_init__(self) -> None:
        is_chosen = self.values or self.with_parts or self.relationships
        if self.alarm and (is_chosen or self.kilobytes != KILOBYTES):
            detail = "evidence for an alarm has what its rule reads, and no other values or parts"
            advice = (
                "Leave out the values, the parts and the size, or make a second file with them."
            )
            raise LedgerError(Code.BAD_REQUEST, detail, next_step=advice)
        if self.from_us is not None and self.to_us is not None and self.to_us <= self.from_us:
            detail = "the period must end after it begins; its end is excluded"
            raise LedgerError(Code.BAD_REQUEST, detail)
        if max(len(self.values), len(self.relationships)) > VALUES_MAX:
            detail = f"name at most {VALUES_MAX} values, and as many relationships"
            raise LedgerError(Code.BAD_REQUEST, detail)
        if not KILOBYTES_MIN <= self.kilobytes <= KILOBYTES_MAX:
            detail = f"the size is from {KILOBYTES_MIN} to {KILOBYTES_MAX:,} KB"
            raise LedgerError(Code.BAD_REQUEST, detail)


@dataclass(frozen=True, slots=True)
class CaseNotes:
    """Sentences that the sender of a file of evidence should read before passing it on.

    Attributes:
        discloses: All that the file discloses, as its verifier says it.
        choices: The choices that the request left open, and the ranges that were widened.
        left_out: The things that were asked for but are not in the file, each with the reason.
    """

    discloses: tuple[str, ...]
    choices: tuple[str, ...]
    left_out: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Case:
    """A verified file of evidence about a twin."""

    twin_id: str
    proof: Proof
    notes: CaseNotes

    @property
    def file_stem(self) -> str:
        """The beginning of a name for the file."""
        return f"{self.twin_id}-evidence"

"""The parts of a period that an answer about a private series lacks, each with a plain sentence."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from enum import StrEnum
from typing import TYPE_CHECKING, Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.json_form import record_to_json
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.proofs.wording.catalogue import say

if TYPE_CHECKING:
    from twinledger.core.segments.leaves import Omission


class GapKind(StrEnum):
    """The reason for a gap."""

    PRIVATE = "private"
    """The period has other readers."""
    ERASED = "erased"
    EXPIRED = "expired"
    MISSING = "missing"
    """Bytes that the ledger names have not arrived."""
    REFUSED = "refused"
    """Samples or corrections were sent, and do not count."""
    DISPUTED = "disputed"
    """The answer rests on a seal of a day whose sealing a member disputes."""
    PUBLIC = "public"
    """A proof does not list the samples from before the series was private."""
    UNCONFIRMED = "unconfirmed"
    """A mirror has taken the day from a seal for which only other members vouch."""


DOUBTS: Final = (GapKind.MISSING, GapKind.REFUSED, GapKind.DISPUTED, GapKind.UNCONFIRMED)
"""The kinds that come from a fault, and not from the terms of a series."""
ABSENCES: Final = (GapKind.PRIVATE, GapKind.ERASED, GapKind.EXPIRED, GapKind.MISSING)
"""The kinds in which samples that count are left out, so that a figure over them may be wrong."""
NEEDS_EXTRA: Final = (
    "this mirror keeps no private samples until its operator installs the extra `mirror`"
)


@frozen
class Gap:
    """A period in which an answer may lack samples, or be wrong. Its text is a plain sentence.

    Attributes:
        kind: Why.
        from_us: The beginning of the period, microseconds since 1970.
        to_us: Its end, which is excluded.
        author: Who sent what is missing or refused, or who disputes; else empty.
        code: The error code of a refusal, or MISSING_EXTRA from a mirror; else empty.
        is_makers_word: Whether the reason is unverified: only the maker of a proof states it.
    """

    kind: GapKind
    from_us: int
    to_us: int
    author: str = ""
    code: str = ""
    is_makers_word: bool = False

    @classmethod
    def of_hours(cls, kind: GapKind, day: int, hours: int, author: str = "") -> Gap:
        """Returns the gap from the first to the last of a day's hours, which are given as bits."""
        first = (hours & -hours).bit_length() - 1
        day_us = day * DAY_US
        return cls(kind, day_us + first * HOUR_US, day_us + hours.bit_length() * HOUR_US, author)

    @property
    def sentence(self) -> str:
        """The gap in plain words."""
        if self.kind is GapKind.MISSING and self.code == Code.MISSING_EXTRA.value:
            return f"Any samples {say('gap_dates', self)} are left out: {NEEDS_EXTRA}."
        return say("gap", self)

    def __str__(self) -> str:
        return self.sentence

    def to_json(self) -> object:
        """Returns its JSON form, which also has the sentence."""
        return record_to_json(self, sentence=self.sentence)


def refuse_figures(gaps: Iterable[Gap], subject: str) -> None:
    """Raises ANSWER_INCOMPLETE if a figure about a `subject` would lack samples."""
    for gap in gaps:
        if gap.kind in ABSENCES:
            sentence = replace(gap, is_makers_word=False).sentence.removesuffix(".")
            raise LedgerError(Code.ANSWER_INCOMPLETE, f"{subject}: {sentence}")


def refuse_missing(gaps: Iterable[Gap], subject: str) -> None:
    """Raises ANSWER_INCOMPLETE if a list lacks samples that the reader could still get."""
    refuse_figures((gap for gap in gaps if gap.kind is GapKind.MISSING), subject)


def omission_gap(omission: Omission, day: int, hours: int) -> Gap:
    """Returns the gap of an omission that concerns part or all of these `hours` of a day."""
    gap = Gap.of_hours(GapKind.MISSING, day, omission.hours & hours, omission.author)
    is_missing = omission.code == Code.CONTENT_UNAVAILABLE.value
    return gap if is_missing else replace(gap, kind=GapKind.REFUSED, code=omission.code)


def merged(gaps: Iterable[Gap]) -> tuple[Gap, ...]:
    """Returns gaps in the order of time. Gaps that touch, and are otherwise equal, become one."""
    result: list[Gap] = []
    for gap in sorted(gaps, key=lambda gap: (_cause(gap), gap.from_us)):
        if result and _cause(last := result[-1]) == _cause(gap) and gap.from_us <= last.to_us:
            result[-1] = replace(last, to_us=max(last.to_us, gap.to_us))
        else:
            result.append(gap)
    return tuple(sorted(result, key=lambda gap: gap.from_us))


def only_by_period(twin_id: str, series: str) -> LedgerError:
    """Returns the refusal to prove a series' public part, which would pass for all of it."""
    detail = f"{series} of {twin_id} is proven only for a period of whole hours, by a reader"
    return LedgerError(Code.SERIES_IS_PRIVATE, detail)


def _cause(gap: Gap) -> tuple[str, str, str, bool]:
    return gap.kind, gap.author, gap.code, gap.is_makers_word

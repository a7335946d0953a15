"""The plain sentences of a proof of a private series. The first one says if it is incomplete."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from twinledger.ledger.header import BlockHeader
from twinledger.proofs.checking.totals import LIMITS
from twinledger.proofs.checking.twins import TRUTH_NOT_PROVEN
from twinledger.proofs.wording import totals as totals_wording
from twinledger.proofs.wording.phrases import moment, name, names, plural, some

if TYPE_CHECKING:
    from twinledger.proofs.series.result import ProvenSeries


def statements(series: ProvenSeries) -> tuple[str, ...]:
    """Returns what is proven, in a technical sentence."""
    gaps = plural(len(series.gaps), "gap") if series.gaps else "no gap"
    after = f"After the block of height {series.header.height}"
    return (f"{after} the series had these seals and segments, whose excerpts leave {gaps}.",)


def limits(series: ProvenSeries) -> tuple[str, ...]:
    """Returns what a reader might wrongly take to be proven."""
    conditional = {
        "The figures of the whole period: this file has gaps.": series.gaps,
        "That a seal holds what was sent: that is the word of those who vouch.": series.seals,
        "That the authors of unsealed data had the right to send it, and that it fits the twin's"
        " model: that is the word of the proof's maker.": series.authors or series.corrections,
        LIMITS[0]: series.seals or series.public,
    }
    return (*[text for text, holds in conditional.items() if holds], TRUTH_NOT_PROVEN, *LIMITS[1:])


def series_sentences(header: BlockHeader, facts: dict[str, Any]) -> Iterator[str]:
    """Yields the figures, the gaps, whose word they are, and the corrections."""
    totals = facts["totals" if facts["complete"] else "partial_totals"]
    yield main_sentence(header, facts)
    yield from totals_wording.file_sentences(facts)
    for gap in facts["gaps"]:
        yield f"GAP: {gap['sentence']}"
    yield from source_sentences(facts)
    if facts["disclosed"]:
        held = plural(facts["disclosed"], "sample or correction", "samples or corrections")
        yield f"The series is private, and whoever has this file can read {held} in it."
    else:
        yield "The series is private. This file holds totals, and no list of samples."
    yield from totals_wording.correction_sentences(totals)


def main_sentence(header: BlockHeader, facts: dict[str, Any]) -> str:
    """Returns the figures, after a warning if they are not those of the whole period."""
    when = f"{moment(header.time_us)} (block {header.height})"
    if facts["complete"]:
        phrase = totals_wording.figures_phrase(totals := facts["totals"])
        return f"On {when} the ledger had recorded {phrase}. {totals_wording.corrected(totals)}"
    totals, gaps = facts["partial_totals"], plural(len(facts["gaps"]), "gap")
    is_disputed = any(each["kind"] == "disputed" for each in facts["gaps"])
    return (
        f"{'DISPUTED' if is_disputed else 'INCOMPLETE'}: this proof has {gaps}, so the true figures"
        f" may differ. As of {when} it counts"
        f" {totals_wording.figures_phrase(totals).removeprefix('exactly ')}."
        + (f" {totals_wording.corrected(totals)}" if totals["corrections"] else "")
    )


def source_sentences(facts: dict[str, Any]) -> Iterator[str]:
    """Yields who vouches for the seals, who sent the rest, and how much of it is public."""
    days = defaultdict[tuple[str, ...], set[int]](set)
    for seal in facts["seals"]:
        days[tuple(seal["vouchers"])].add(seal["day"])
    for vouchers, sealed in days.items():
        who = (names(vouchers) or "NOBODY") + (" ALONE" if len(vouchers) == 1 else "")
        yield f"The figures of {plural(len(sealed), 'sealed day')} are the word of {who}."
    if facts["authors"]:
        yield f"The samples that are not sealed were sent by {some([*map(name, facts['authors'])])}."
    if facts["public"]:
        public = plural(facts["public"], "sample")
        yield f"The figures include {public} from before the series was private."

"""The result of verifying a proof of a private series."""

from __future__ import annotations

from typing import Any, NamedTuple

from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.json_form import to_json, value_to_json
from twinledger.core.proofs.series.gaps import Gap
from twinledger.core.segments.leaves import Leaf
from twinledger.core.twins.private.bindings import PrivateSeries
from twinledger.core.twins.records import Origin
from twinledger.core.twins.series.corrections import Correction
from twinledger.core.twins.series.range_totals import Totals


class ProvenSample(NamedTuple):
    """A private sample, as it is after all corrections.

    Attributes:
        time_us: Its time, microseconds since 1970.
        value: Its value.
        binding: The position of its binding in the series' record.
        segment: The number of its segment in its collection and day.
        origin: The transaction of that segment; None once it is sealed.
    """

    time_us: int
    value: CanonicalValue
    binding: int
    segment: int
    origin: Origin | None


@frozen
class SealWord:
    """Whose word a seal is, for one binding.

    Attributes:
        day: Its day, counted from 1970.
        binding: The position of the binding in the series' record.
        number: Its number in its collection and day.
        vouchers: The members that vouch for it and still hold the binding, ascending.
        disputers: The identities that dispute a seal of the day, unless their member vouches here.
    """

    day: int
    binding: int
    number: int
    vouchers: tuple[str, ...]
    disputers: tuple[str, ...]


@frozen
class ProvenSeries:
    """A private series over whole hours. Unless it `is_complete`, all figures are of a part.

    Attributes:
        header: The block after which this holds.
        twin_id: The twin.
        record: The series' name and bindings.
        detail: ``totals``, ``hours`` or ``samples``.
        totals: The totals of the whole period, with those of its public samples.
        hours: Unless the detail is ``totals``, those of each hour that has or had a sample. With
            ``samples`` they have digests.
        samples: With ``samples``, the private ones: hour by hour, in the order of recording.
        corrections: The corrections of private samples that had an effect. Their version is 0.
        authors: Who sent the samples and corrections that are not sealed, ascending. That their
            values fit the twin's model is the word of the proof's maker.
        unproven_rights: The `authors` whose right to send these is the maker's word too.
        seals: The seals on which it rests.
        gaps: All that it lacks.
        public: How many of the counted samples were recorded in public.
        disclosed: How many single samples and corrections the proof holds, even refused ones.
        leaves: The leaves with bodies that count, in a seal's form, by day and key.
    """

    header: BlockHeader
    twin_id: str
    record: PrivateSeries
    detail: str
    totals: Totals
    hours: tuple[Totals, ...]
    samples: tuple[ProvenSample, ...]
    corrections: tuple[Correction, ...]
    authors: tuple[str, ...]
    unproven_rights: tuple[str, ...]
    seals: tuple[SealWord, ...]
    gaps: tuple[Gap, ...]
    public: int
    disclosed: int
    leaves: dict[int, dict[int, list[Leaf]]]

    @property
    def is_complete(self) -> bool:
        """Whether nothing is left out, refused or disputed."""
        return not self.gaps

    def to_json(self) -> dict[str, Any]:
        """Returns the facts of its proof. Only a complete one has the key ``totals``."""
        detailed = sum(len(correction.changes) for correction in self.corrections)
        totals = {
            "twin": self.twin_id,
            "series": self.record.name,
            **to_json(self.totals),
            "periods": to_json(self.hours),
            "correction_records": to_json(self.corrections),
            "corrections_not_detailed": self.totals.corrections - detailed,
        }
        if self.detail == "samples":
            totals["samples"] = [
                {
                    "time_us": sample.time_us,
                    "value": value_to_json(sample.value),
                    "binding": sample.binding,
                }
                for sample in self.samples
            ]
        return {
            "complete": self.is_complete,
            "gaps": to_json(self.gaps),
            "totals" if self.is_complete else "partial_totals": totals,
            "height": self.header.height,
            "time_us": self.header.time_us,
            "detail": self.detail,
            "authors": list(self.authors),
            "makers_word": makers_word([self]),
            "seals": to_json(self.seals),
            "public": self.public,
            "disclosed": self.disclosed,
        }


def makers_word(series: list[ProvenSeries]) -> dict[str, list[str]]:
    """Returns the authors whose rights, and whose values' fit to the model, are not proven."""
    return {
        "rights": sorted(
            {name for proven_series in series for name in proven_series.unproven_rights}
        ),
        "model": sorted({name for proven_series in series for name in proven_series.authors}),
    }

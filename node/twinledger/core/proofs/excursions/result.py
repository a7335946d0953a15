"""The result of verifying the evidence for an alarm."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, NamedTuple

from twinledger.core.ledger.json_form import to_json, value_to_json
from twinledger.core.proofs.claims import ExcursionClaim
from twinledger.core.proofs.clauses import Clause, Judge
from twinledger.core.proofs.excursions.episodes import Episode, Share, shares_of, worst
from twinledger.core.proofs.excursions.legs import Leg
from twinledger.core.proofs.excursions.readings import Readings
from twinledger.core.proofs.excursions.records import Records
from twinledger.core.twins.custody import CustodyEntry
from twinledger.core.twins.records import Origin
from twinledger.core.twins.rules.records import RuleHead


class Since(NamedTuple):
    """The block from which a record is shown to have been on the ledger."""

    height: int
    block_time_us: int


class Terms(NamedTuple):
    """The clause's place on the ledger.

    Attributes:
        added: The transaction that added its version.
        head: Its rule's record in the last state.
        bound: Since when it bound the twin; None unless it is proven to at the first excursion.
        properties: The proven values that it reads, by path.
        written: The transactions that set them.
    """

    added: Origin
    head: RuleHead
    bound: Since | None
    properties: dict[str, Any]
    written: dict[str, Origin]


class Figures(NamedTuple):
    """The episodes of one set of readings.

    Attributes:
        excursions: The episodes that reach the clause's duration, or may do so outside the file.
        shorter: The other episodes.
        shares: The excursions' parts in the legs, in order.
        peak: The worst of their values.
    """

    excursions: list[Episode]
    shorter: list[Episode]
    shares: list[Share]
    peak: float | None

    @classmethod
    def of(
        cls, episodes: list[Episode], clause: Clause, judge: Judge | None, legs: list[Leg]
    ) -> Figures:
        """Sorts out the episodes that count. Under `in total` all do."""
        excursions = list[Episode]()
        shorter = list[Episode]()
        for episode in episodes:
            counts = (
                episode.held_us >= clause.duration_us or episode.is_cut_before or episode.is_open
            )
            (excursions if counts or clause.in_total else shorter).append(episode)
        shares = [share for excursion in excursions for share in shares_of(excursion, legs)]
        return cls(
            excursions, shorter, shares, worst(judge, [excursion.peak for excursion in excursions])
        )

    @property
    def held_us(self) -> int:
        """The length of all excursions."""
        return sum(excursion.held_us for excursion in self.excursions)

    @property
    def by_custodian(self) -> dict[str, int]:
        """The length of the excursions for each custodian, in the order of their first shares."""
        return by_custodian(self.shares)

    def to_json(self) -> dict[str, Any]:
        """Returns the facts for programs."""
        return {
            "excursions": [_episode_json(excursion) for excursion in self.excursions],
            "shorter": [_episode_json(episode) for episode in self.shorter],
            "held_us": self.held_us,
            "peak": self.peak,
            "began_with": self.shares[0].leg.custodian if self.shares else None,
            "by_custodian": self.by_custodian,
        }


def by_custodian(shares: Iterable[Share]) -> dict[str, int]:
    """Returns the time of each custodian, in the order of their first shares."""
    totals: dict[str, int] = {}
    for share in shares:
        totals[share.leg.custodian] = totals.get(share.leg.custodian, 0) + share.held_us
    return totals


def _episode_json(episode: Episode) -> dict[str, Any]:
    return {
        "start_us": episode.start_us,
        "end_us": None if episode.is_open else episode.until_us,
        "held_us": episode.held_us,
        "peak": episode.peak,
        "gap_us": sum(end - start for start, end in episode.gaps),
        "may_begin_earlier": episode.is_cut_before,
        "may_end_later": episode.is_open,
    }


@dataclass(frozen=True, slots=True)
class Excursion:
    """All that a file proves about an alarm.

    Attributes:
        judge: None if the figures are the sender's word.
        entries: The hand-overs and reports of the period, with one on each side if there are any.
        current: The figures after all corrections.
        recorded: The figures before the corrections; None unless the excursions differ.
    """

    claim: ExcursionClaim
    records: Records
    clause: Clause
    terms: Terms
    judge: Judge | None
    readings: Readings
    legs: list[Leg]
    entries: list[CustodyEntry]
    current: Figures
    recorded: Figures | None

    @property
    def leading(self) -> Figures:
        """The figures with which the answer begins: a correction never hides an excursion."""
        return self.recorded if self.recorded and self.recorded.excursions else self.current

    @property
    def times_us(self) -> list[int]:
        """The times of the readings that have a value, ascending."""
        return sorted(us for us, content in self.readings.current if content is not None)

    def to_json(self) -> dict[str, Any]:
        """Returns the facts for programs."""
        claim, readings = self.claim, self.readings
        facts = {
            "excursion": claim.id,
            **{
                name: getattr(claim, name)
                for name in ("alarm", "rule", "series", "from_us", "to_us")
            },
            "shown_from_us": readings.from_us,
            "shown_to_us": readings.to_us,
            "complete": self.judge is not None and not readings.gaps,
            "computed": self.judge is not None,
            "rule_in_force": self.terms.bound is not None,
            "bound_since_us": self.terms.bound.block_time_us if self.terms.bound else None,
            "properties_set_us": {
                at: origin.block_time_us for at, origin in self.terms.written.items()
            },
            "first_reading_us": min(self.times_us, default=None),
            "figures": self.current.to_json(),
            "before_corrections": self.recorded.to_json() if self.recorded else None,
            "legs": [leg._asdict() for leg in self.legs],
            "custody": to_json(self.entries),
            "corrections": to_json(readings.corrections),
            "recorded_by": sorted(
                {who for recording in readings.recordings.values() for who in recording[1]}
            ),
            "readings": [[us, value_to_json(value)] for us, value in readings.current],
        }
        if readings.private:
            facts["private_series"] = [readings.private.to_json()]
        return facts

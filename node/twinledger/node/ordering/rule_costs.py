"""The work that each party's transactions cause in rules, learned from the executed blocks.

A transaction's bytes show only its own work, and its rules may cost a thousand times that. A leader
that ignored them would make blocks of which most is left over, stored again and overtaken. Nothing
here is agreed: a wrong forecast costs time, and changes no outcome.
"""

from collections.abc import Hashable
from dataclasses import dataclass, field
from typing import Final, NamedTuple

_KEPT: Final = 0.75
"""The part of a forecast that outlasts a cheaper block. Rules act in bursts, so it falls slowly."""


class Totals(NamedTuple):
    """The work of all executed transactions of a party, and that of their rules."""

    own: int = 0
    rules: int = 0


@dataclass(slots=True)
class RuleCosts:
    """Forecasts and totals by party, not by identity: a new identity must not begin as cheap."""

    _ratios: dict[Hashable, float] = field(default_factory=dict)
    """The expected work of rules for each unit of a transaction's own work."""
    _totals: dict[Hashable, Totals] = field(default_factory=dict)

    def executed(self, party: Hashable, own: int, rules: int) -> None:
        """Learns from a party's transactions in one block."""
        self._ratios[party] = max(rules / max(own, 1), self._ratios.get(party, 0.0) * _KEPT)
        before = self.totals(party)
        self._totals[party] = Totals(before.own + own, before.rules + rules)

    def expected(self, party: Hashable, own: int) -> int:
        """Returns the work that a party's transaction is expected to have, with its rules."""
        return own + int(own * self._ratios.get(party, 0.0))

    def totals(self, party: Hashable) -> Totals:
        """Returns a party's work since this node started."""
        return self._totals.get(party, _NOTHING)

    def rule_work_since(self, party: Hashable, before: Totals, own_max: int) -> int:
        """Returns the work of a party's rules since `before`, for at most `own_max` of own work."""
        now = self.totals(party)
        return (now.rules - before.rules) * own_max // max(now.own - before.own, own_max)


_NOTHING: Final = Totals()

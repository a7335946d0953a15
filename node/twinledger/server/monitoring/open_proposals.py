"""The expiry of the open proposals, so that operators can be alerted before a vote lapses."""

from dataclasses import dataclass, field
from typing import Final

from twinledger.core.consortium.governance import proposals
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.members import load_consortium
from twinledger.server.storage.chain.store import ChainStore

_NEWEST: Final = 64
"""The most proposals that are followed. They are read on the event loop."""


@dataclass(slots=True)
class OpenProposals:
    """Reads each proposal once, and the next to expire again whenever it is asked."""

    chain: ChainStore
    _count: int = 0
    _expiries_us: dict[int, int] = field(default_factory=dict)
    """Those that could still pass when they were last read, by number."""

    def next_expiry_us(self, now_us: int) -> int | None:
        """Returns when the next open proposal expires; None if none is open."""
        count = proposals.count(self.chain.newest)
        for number in range(max(self._count, count - _NEWEST) + 1, count + 1):
            self._read(number, now_us)
        self._count = count
        self._expiries_us = {
            number: at_us
            for number, at_us in self._expiries_us.items()
            if at_us >= now_us and number > count - _NEWEST
        }
        for number in sorted(self._expiries_us, key=self._expiries_us.__getitem__):
            self._read(number, now_us)
            if number in self._expiries_us:
                return self._expiries_us[number]
        return None

    def _read(self, number: int, now_us: int) -> None:
        proposal, state = proposals.find_proposal(self.chain, number), self.chain.newest
        now = load_consortium(state), load_protocol(state), self.chain.applied_height or 0
        if proposal is not None and proposal.status_in(*now, now_us) == proposals.Status.OPEN:
            self._expiries_us[number] = proposal.expires_at_us
        else:
            self._expiries_us.pop(number, None)

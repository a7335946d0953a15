"""Tells a writer which samples the reader `custodian` would give to the wrong former owner.

The state does not say since when the giver of a twin's first hand-over had it, so that leg has no
beginning. Only the receipts show whether the giver had bought the twin. All of that lies before
the first hand-over, so no later block changes an answer.
"""

from itertools import takewhile
from typing import Final

from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import PATH_DEPTH_MAX
from twinledger.core.ledger.receipt import EventKind, Receipt
from twinledger.core.twins.custody import CustodyEntry, CustodyKind, load_entries
from twinledger.core.twins.series.totals import CALENDAR_END_US
from twinledger.server.calls.readers import check_read
from twinledger.server.services.write_terms import WriteTerms
from twinledger.v1 import write_terms_pb2 as pb

_ASKED_MAX: Final = 2_000
_WORK_MAX: Final = 200_000
"""The receipts that are read for one twin. An update counts as several."""
_UPDATE_WORK: Final = 10
_ENTRY_EVENTS: Final = (EventKind.TWIN_HANDED_OVER, EventKind.CUSTODY_REPORTED)


class OpenLegs:
    """Answers one request from one state."""

    def __init__(self, terms: WriteTerms) -> None:
        self._terms, self._state = terms, terms.state
        self._purchases: dict[str, int | None] = {}
        self._receipts: dict[int, tuple[bytes, ...]] = {}
        self._work = 0

    def answer(self, request: pb.FindOpenLegsRequest) -> pb.FindOpenLegsResponse:
        """Answers for the first legs, as far as the limit of work allows."""
        if len(request.legs) > _ASKED_MAX:
            raise LedgerError(Code.BAD_REQUEST, f"at most {_ASKED_MAX:,} legs")
        asked = takewhile(lambda _: self._work < _WORK_MAX, request.legs)
        return pb.FindOpenLegsResponse(legs=[*map(self._of_leg, asked)])

    def _of_leg(self, asked: pb.AskedLeg) -> pb.OpenLeg:
        twin_id = names.twin_id(asked.twin_id)
        series = names.path(asked.series, PATH_DEPTH_MAX)
        if (binding := self._terms.visible_binding(twin_id, series, asked.binding)) is None:
            return pb.OpenLeg(before_us=CALENDAR_END_US)
        if binding.custodian in ("", binding.owner):
            return pb.OpenLeg()
        (first,) = load_entries(self._state, twin_id, [1])
        handed_us = first.origin.block_time_us if first.kind.is_report else first.since_us
        from_us = max(binding.from_us, asked.earliest_us)
        end_us = min(binding.to_us, handed_us)
        if first.giver != binding.custodian or end_us <= from_us:
            return pb.OpenLeg()
        if twin_id not in self._purchases:
            self._purchases[twin_id] = self._purchase_us(twin_id, first)
        if (bought_us := self._purchases[twin_id]) is None:
            return pb.OpenLeg(before_us=end_us)
        if bought_us <= from_us:
            return pb.OpenLeg()
        return pb.OpenLeg(before_us=min(bought_us, end_us), is_certain=True)

    def _purchase_us(self, twin_id: str, first: CustodyEntry) -> int | None:
        """Returns the time of the last sale before a first entry, or 0; None if it cannot tell."""
        end = (first.origin.height, first.origin.index)
        work_max = self._work + _WORK_MAX
        bought_us: int | None = 0
        version = 0
        seen = (0, 0)
        while self._work < work_max and (updates := self._state.updates(twin_id, version, 1)):
            self._work += _UPDATE_WORK
            height, index = position = updates[0].height, updates[0].transaction_index
            if position > end:
                break
            if updates[0].version != version + 1 or height < self._state.receipts_from:
                bought_us = None
            if position != seen and height >= self._state.receipts_from:
                # A sale that leaves the thing with its seller makes an entry itself.
                is_entry = position == end and first.kind is CustodyKind.SALE
                if self._sales_in(twin_id, height, index) > is_entry:
                    bought_us = self._state.header(height).time_us
            if position == end:
                return bought_us
            version = updates[0].version
            seen = position
        return None

    def _sales_in(self, twin_id: str, height: int, index: int) -> int:
        """Counts a transaction's sales of a twin, up to any hand-over or report."""
        if height not in self._receipts:
            check_read(0)
            self._receipts[height] = self._state.receipts(height)
            self._work += len(self._receipts[height])
        events = Receipt.decode(self._receipts[height][index]).events
        self._work += len(events)
        kinds = (event.kind for event in events if event.subject == twin_id)
        before = takewhile(lambda kind: kind not in _ENTRY_EVENTS, kinds)
        return sum(kind is EventKind.TWIN_TRANSFERRED for kind in before)

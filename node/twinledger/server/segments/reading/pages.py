"""Cuts the claim of a long or dense period into pages, each about a second's work.

A page ends at a full hour. If even that is too much, the page comes in pieces: each is the same
claim with other segments opened. Costs are counted in samples.
"""

import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import groupby
from typing import Any, Final

from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US, PATH_DEPTH_MAX
from twinledger.core.proofs.building.permitted_claims import PermittedClaims
from twinledger.core.proofs.building.reads import parts_claim, state_claim
from twinledger.core.proofs.building.series import SeriesDraft
from twinledger.core.proofs.bundle import encode_claim
from twinledger.core.proofs.checking.several_series import SERIES_MAX, records_in, spans_of
from twinledger.core.proofs.claims import SeriesClaim
from twinledger.core.proofs.series.scope import DayScope, Scope, Span, day_scopes
from twinledger.core.segments.files import SegmentFile
from twinledger.core.segments.tree import meets
from twinledger.core.twins.private import bindings
from twinledger.core.twins.private.collections import find_collection
from twinledger.core.twins.private.days import Seal, SegmentEntry, find_day
from twinledger.core.twins.private.keys import HOURS
from twinledger.server.segments.reading.source import ReadableFiles
from twinledger.v1 import ledger_service_pb2 as pb

PAGE_COST: Final = 400_000
FILE_COST: Final = 1_000
"""Opening a file and proving one of its leaves takes as long as reading this many samples."""
_PIECE_SECONDS: Final = 3.0
"""On a busy machine a piece ends early.

Otherwise its caller would give up and ask for the same again.
"""
_HOUR_BYTES_MAX: Final = 60 << 20
"""A leaf cannot be cut, so one hour may nearly fill a message."""
_LINK_COST: Final = 4
_SAMPLE_BYTES: Final = 16


def _cost(file: SegmentFile | None, keys: list[int]) -> int:
    rows = [file.rows[number] for number in file.pages_with(keys)] if file else []
    return max(FILE_COST, sum(max(row.samples, row.expanded // _SAMPLE_BYTES) for row in rows))


@dataclass(kw_only=True)
class _Piece(ReadableFiles):
    """Opens a claim's segments from one position on, until they have cost a page."""

    spans: list[Span]
    first_file: int
    next_file: int = 0
    _position: int = -1
    _spent: int = 0
    _began_s: float = 0.0

    def open(self, collection: str, day: int, of: SegmentEntry | Seal) -> SegmentFile | None:
        if isinstance(of, Seal):
            return super().open(collection, day, of)
        self._position += 1
        if self._position < self.first_file or self.next_file:
            return None
        file = super().open(collection, day, of)
        self._spent += _cost(file, [key for span in self.spans for key in span.keys(day, of.hours)])
        if self._position == self.first_file:
            self._began_s = time.monotonic()
        elif self._spent > PAGE_COST or time.monotonic() - self._began_s > _PIECE_SECONDS:
            self.next_file = self._position
        return None if self.next_file else file

    def is_original(self, collection: str, day: int, entry: SegmentEntry) -> bool:
        return not self.next_file and super().is_original(collection, day, entry)


def series_page(permitted: PermittedClaims, files: ReadableFiles, request: Any) -> pb.ProveResponse:
    """Returns the claim of the first page of a period, or of a piece of that page."""
    asked = pb.SeriesClaim()
    state = files.visibility.state
    asked.CopyFrom(request.series)
    scope = Scope(asked.from_us, asked.to_us, asked.detail)
    scope.check()
    twin_id = files.visibility.load(names.twin_id(asked.twin_id)).twin_id
    twin = bindings.find_private_twin(state, twin_id)
    several = sorted(set(request.page.several))
    if len(several) > SERIES_MAX:
        raise LedgerError(Code.BAD_REQUEST, f"at most {SERIES_MAX} series")
    spans = list[Span]()
    for name in several or [asked.series]:
        record = bindings.find_private_series(state, twin_id, names.path(name, PATH_DEPTH_MAX))
        all_spans = scope.spans(record, twin.number) if twin and record else ()
        spans += [span for span in all_spans if files.gives(twin_id, name, span.binding)]
    spans.sort(key=lambda span: span.slot)
    if request.page.only_number:
        if twin is None or not spans:
            raise LedgerError(Code.SERIES_IS_PRIVATE, twin_id)
        number = state_claim(permitted.builder, [bindings.twin_number_key(twin.number)], None)
        return pb.ProveResponse(claim=encode_claim(number))
    if not (first_file := request.page.first_file):
        asked.to_us = _page_end(files, spans) or asked.to_us
    spans = [span._replace(to_us=min(span.to_us, asked.to_us)) for span in spans]
    piece = _Piece(files.held, files.visibility, files.lacking, spans=spans, first_file=first_file)
    claim = _claim(permitted, piece, asked, several)
    piece.require_unsealed(asked.height if asked.HasField("height") and not first_file else None)
    return pb.ProveResponse(claim=encode_claim(claim), next_file=piece.next_file)


def _claim(
    permitted: PermittedClaims, files: ReadableFiles, asked: pb.SeriesClaim, several: list[str]
) -> SeriesClaim:
    twin_id = names.twin_id(asked.twin_id)
    series = several or [asked.series]
    height = asked.height if asked.HasField("height") else None
    keys = [bindings.private_leaf_key(name).encode() for name in series]
    for key in keys:
        permitted.visibility.require_leaf(twin_id, key)
    builder, state = permitted.builder, files.visibility.state
    draft = SeriesDraft(builder, files, state, (twin_id, series[0]), height)
    if asked.to_us - asked.from_us == HOUR_US:
        draft.bytes_max = _HOUR_BYTES_MAX
    if not several:
        period = Scope(asked.from_us, asked.to_us, asked.detail)
        hidden = set(asked.without_bindings)
        return draft.claim(period, hidden, with_public=not asked.without_public)
    (twin,) = parts_claim(builder, {twin_id: keys}, height).twins
    scope = _SeveralScope(asked.from_us, asked.to_us, "samples")
    scope.records = records_in(twin)
    claim = draft.claim(scope, (), with_public=False)
    return replace(claim, state=replace(claim.state, twin=twin))


class _SeveralScope(Scope):
    """A period that has the spans of all its series, whichever of them a draft asks for."""

    records: list[bindings.PrivateSeries]

    def spans(self, record: bindings.PrivateSeries, twin_number: int) -> Iterator[Span]:
        del record
        return spans_of(Scope(*self), self.records, twin_number)


def _page_end(files: ReadableFiles, spans: list[Span]) -> int | None:
    """Returns the beginning of the first hour that does not fit, if there is one."""
    ids = {span.binding.collection for span in spans}
    spent = 0
    collections = filter(
        None, (find_collection(files.visibility.state, collection_id) for collection_id in ids)
    )
    for day, scopes in groupby(day_scopes(spans, collections), lambda scope: scope.day):
        day_us: int = day * DAY_US
        costs = sum((_hourly_costs(files, scope) for scope in scopes), Counter[int]())
        if spent and spent + costs.total() > PAGE_COST:
            return day_us  # a whole sealed day is proven by one leaf
        for hour, cost in sorted(costs.items()):
            if spent and spent + cost > PAGE_COST:
                return day_us + hour * HOUR_US
            spent += cost
    return None


def _hourly_costs(files: ReadableFiles, scope: DayScope) -> Counter[int]:
    """Estimates the work for each hour of a day, without opening a segment."""
    (day, collection, spans), costs = scope, Counter[int]()
    record = find_day(files.visibility.state, collection, day)
    if record is None or day < files.first_kept_day(scope.keep_days):
        return costs
    keys = [key for span in spans for key in span.keys(day)]
    hours = [hour for hour in range(HOURS) if any(span.hours(day) >> hour & 1 for span in spans)]
    seal = files.seal(collection, day, record)
    sealed = seal.segments if seal else 0
    entries = files.entries(collection, day, sealed) if sealed < record.segments else ()
    file = files.open(collection, day, seal) if seal else None
    shared = _cost(file, keys) + _LINK_COST * (len(entries) + (len(file.rows) if file else 0))
    costs.update(dict.fromkeys(hours, shared // len(hours) + 1))
    for bits, count in Counter(entry.hours for entry in entries if meets(entry.root, keys)).items():
        touched = [hour for hour in hours if bits >> hour & 1]
        costs.update({hour: count * FILE_COST // len(touched) for hour in touched})
    return costs

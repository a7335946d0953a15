"""Tells a writer what ``segments.judge`` will ask of its samples, though it may not read them."""

from collections.abc import Sequence
from dataclasses import replace
from functools import cached_property
from itertools import pairwise, takewhile, zip_longest
from typing import Final

from twinledger.core.consortium.identities import IdentityRecord, find_identity
from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.limits import DAY_US, PATH_DEPTH_MAX
from twinledger.core.segments.judge import expiries_us
from twinledger.core.twins.access_rules import Permission, subjects_of
from twinledger.core.twins.fleets import load_access
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.core.twins.operations.guard import Guard
from twinledger.core.twins.operations.private_series import manages
from twinledger.core.twins.private.bindings import (
    SeriesBinding,
    find_private_series,
    find_private_twin,
)
from twinledger.core.twins.private.collections import changes, find_collection, first_kept_day
from twinledger.core.twins.private.days import find_day
from twinledger.core.twins.private.defaults import find_default
from twinledger.core.twins.private.terms import fleet_changed, terms_before
from twinledger.core.twins.reading import find_twin
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.series.totals import CALENDAR_END_US
from twinledger.core.twins.state_keys import series_key, series_leaf_key
from twinledger.server.calls.readers import check_read
from twinledger.server.segments.held import HeldSegments
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.v1 import write_terms_pb2 as pb

_ASKED_MAX: Final = 2_000
_CHANGES_MAX: Final = 4_096
_ANY_RIGHT: Final = (Permission.WRITE, Permission.READ, Permission.CORRECT, Permission.ADMINISTER)


class WriteTerms:
    """Answers one request from one state.

    Attributes:
        times_us: The earliest time of the next block, and the present.
    """

    def __init__(
        self,
        state: ChainReader,
        request: pb.GetWriteTermsRequest,
        caller: IdentityRecord,
        now_us: int,
    ) -> None:
        limits = load_consortium(state).limits
        count = sum(len(twin.series) for twin in request.twins)
        if max(count, len(request.twins), len(request.collections)) > _ASKED_MAX:
            raise LedgerError(Code.BAD_REQUEST, f"at most {_ASKED_MAX:,} series and collections")
        if len(request.co_authors) >= limits.max_authors:
            raise LedgerError(Code.BAD_REQUEST, f"at most {limits.max_authors} authors")
        self.state = state
        self.request = request
        self.height = state.applied_height or 0
        others = (find_identity(state, names.identity(author)) for author in request.co_authors)
        self.authors = (caller, *filter(None, others))
        block_us = state.header(self.height).time_us
        self.times_us = max(block_us, now_us - limits.max_clock_lead_us), max(block_us, now_us)

    def answer(self) -> pb.GetWriteTermsResponse:
        """Returns the answer."""
        caller = self.authors[0]
        changed = self._changed()
        return pb.GetWriteTermsResponse(
            height=self.height,
            time_us=self.times_us[0],
            twins=map(self._of_twin, self.request.twins),
            changed=sorted(set(changed or ())),
            all_changed=changed is None,
            subjects=subjects_of(caller.identity, caller.role),
        )

    def visible_binding(
        self, twin_id: names.TwinId, series: str, number: int
    ) -> SeriesBinding | None:
        """Returns a binding by its number, if the caller gets its terms."""
        twin = find_twin(self.state, twin_id)
        record = find_private_series(self.state, twin_id, series)
        if not (twin and record and number < len(record.bindings)):
            return None
        binding = record.bindings[number]
        return binding if _Twin(self, twin).shows(binding, series_leaf_key(series)) else None

    def _changed(self) -> list[int] | None:
        since = self.request.since
        changed = []
        for name in self.request.collections:
            if collection := find_collection(self.state, name):
                newest = changes(self.state, name, range(collection.revision, 0, -1)[:_CHANGES_MAX])
                changed += [
                    change.twin
                    for change in takewhile(lambda record: record.height > since, newest)
                ]
                if (
                    len(changed) >= _CHANGES_MAX
                    or fleet_changed(self.state, collection.owner) > since
                ):
                    return None
        return changed

    def _of_twin(self, named: pb.NamedSeries) -> pb.TwinWriteTerms:
        series = [names.path(name, PATH_DEPTH_MAX) for name in named.series]
        if twin := find_twin(self.state, names.twin_id(named.twin_id)):
            return _Twin(self, twin).terms(series)
        absent = pb.BindingWriteTerms(to_us=CALENDAR_END_US, refusal=Code.TWIN_NOT_FOUND)
        terms = pb.SeriesWriteTerms(next=absent if self.request.binds else None)
        return pb.TwinWriteTerms(series=[terms] * len(series))


class _Twin:
    """The records that the series of one twin share."""

    def __init__(self, asked: WriteTerms, twin: TwinRecord) -> None:
        self._asked, self._twin = asked, twin
        self._private = find_private_twin(asked.state, twin.twin_id)
        self._default = find_default(asked.state, twin.owner, twin.model)
        self._guards: dict[int, list[Guard]] = {}
        self._expiries_us: list[int] = []
        self._is_visible = False

    @cached_property
    def _next(self) -> SeriesBinding:
        default = self._default
        readers, keep_days = (default.readers, default.keep_days) if default else ((), 0)
        return SeriesBinding(self._twin.owner, readers, keep_days, 0, CALENDAR_END_US, 0)

    def terms(self, series: list[names.PropertyPath]) -> pb.TwinWriteTerms:
        answer = pb.TwinWriteTerms(series=[*map(self._of_series, series)])
        if self._is_visible:
            answer.number = self._private.number if self._private else 0
            answer.until_us = min(self._expiries_us, default=0)
        return answer

    def _of_series(self, series: names.PropertyPath) -> pb.SeriesWriteTerms:
        state = self._asked.state
        twin_id = self._twin.twin_id
        path = series_leaf_key(series)
        record = find_private_series(state, twin_id, series) if self._private else None
        terms = pb.SeriesWriteTerms(is_private=bool(record or self._default))
        if not (terms.is_private or self._asked.request.binds):
            return terms
        bindings = _without_shortenings(record.bindings) if record else ()
        if not (self._has_right(self._next, path) or self._writes_for_seller(bindings, path)):
            terms.next.to_us, terms.next.refusal = CALENDAR_END_US, Code.ACCESS_DENIED
            terms.gone_us.extend(self._gone_us(bindings))
            return terms
        terms.bindings.extend(self._of_binding(binding, path) for binding in bindings)
        for number, pair in enumerate(pairwise(bindings), 1):
            terms.bindings[number].reopened_us = self._reopened_us(*pair)
        terms.number = record.number if record else 0
        if not (record and record.current):
            terms.next.CopyFrom(self._of_binding(self._next, path))
            terms.next.from_us = record.latest.to_us if record else 0
        if terms.next.owner:
            terms.manages = manages(self._guards_of(self._next)[-1], series)
            terms.restricted = bool(self._private and self._private.restricted)
            terms.has_public = state.get(series_key(twin_id, series)) is not None
        return terms

    def _has_right(
        self, binding: SeriesBinding, path: str, rights: Sequence[Permission] = _ANY_RIGHT
    ) -> bool:
        decide = self._guards_of(binding)[0].access.decide
        caller = self._asked.authors[0]
        return any(decide(caller, right, path).allowed for right in rights)

    def shows(self, binding: SeriesBinding, path: str) -> bool:
        """A buyer's gateway may name the readers of the seller's binding."""
        return self._has_right(binding, path) or self._has_right(self._next, path)

    def _writes_for_seller(self, bindings: Sequence[SeriesBinding], path: str) -> bool:
        check_read(0)
        rights = Permission.WRITE, Permission.CORRECT
        return any(self._has_right(binding, path, rights) for binding in bindings if binding.sold)

    def _reopened_us(self, previous: SeriesBinding, binding: SeriesBinding) -> int:
        if previous.erased and not previous.sold:
            with suppress_codes(Code.PRUNED, Code.BLOCK_NOT_FOUND):
                return self._asked.state.header(binding.begun).time_us
        return 0

    def _gone_us(self, bindings: Sequence[SeriesBinding]) -> list[int]:
        """Returns what a writer would derive from bindings, but without the borders between them.

        Every caller gets this, since the ledger cannot tell whose outbox has readings of a series.
        """
        periods = []
        borders_us = list[int]()
        for binding, following in zip_longest(bindings, bindings[1:]):
            if binding.erased:
                end_us = self._reopened_us(binding, following) if following else CALENDAR_END_US
                periods.append(
                    (binding.from_us, binding.to_us if binding.sold else max(binding.to_us, end_us))
                )
            elif not binding.closed:
                kept_us = first_kept_day(binding.keep_days, self._asked.times_us[0]) * DAY_US
                periods.append((binding.from_us, min(binding.to_us, kept_us)))
        for from_us, to_us in sorted(periods):
            if borders_us and from_us <= borders_us[-1]:
                borders_us[-1] = max(borders_us[-1], to_us)
            elif from_us < to_us:
                borders_us += from_us, to_us
        return borders_us

    def _of_binding(self, binding: SeriesBinding, path: str) -> pb.BindingWriteTerms:
        """A seller's writer learns of the buyer's bindings only which readings it must destroy."""
        terms = pb.BindingWriteTerms(
            keep_days=binding.keep_days,
            from_us=binding.from_us,
            to_us=binding.to_us,
            closed=bool(binding.closed),
            sold=bool(binding.sold),
            erased=binding.erased,
            refusal=Code.ACCESS_DENIED,
        )
        if self.shows(binding, path):
            guards = self._guards_of(binding)
            model = guards[0].twin.model
            self._is_visible = True
            terms.owner, terms.refusal = binding.owner, self._refusal(guards, path)
            terms.model = model if model.startswith(CHECKED_PREFIX) else ""
            terms.readers.extend(binding.readers)
            terms.named.extend(binding.named)
        return terms

    def _guards_of(self, binding: SeriesBinding) -> list[Guard]:
        """Returns a guard for each set of access rules under which the next block may fall."""
        if binding.sold not in self._guards:
            check_read(0)
            asked, (first_us, now_us) = self._asked, self._asked.times_us
            terms = terms_before(asked.state, self._twin.twin_id, binding, asked.height + 1)
            borders_us = expiries_us(terms)
            self._expiries_us += [border_us for border_us in borders_us if border_us > now_us]
            self._guards[binding.sold] = [
                Guard(
                    terms.twin, load_access(terms, terms.twin, at), asked.authors, rebuilding=False
                )
                for at in sorted(
                    {
                        first_us,
                        *(border_us for border_us in borders_us if first_us < border_us <= now_us),
                    }
                )
            ]
        return self._guards[binding.sold]

    def _refusal(self, guards: list[Guard], path: str) -> str:
        if guards[0].twin.retired:
            return Code.TWIN_RETIRED
        permission = Permission.CORRECT if self._asked.request.corrects else Permission.WRITE
        try:
            for guard in guards:
                guard.require(permission, [path], None)
        except LedgerError as error:
            return error.code
        return ""


def _without_shortenings(bindings: Sequence[SeriesBinding]) -> Sequence[SeriesBinding]:
    """Returns the bindings as writers see them: closed, but not erased, by a shortening.

    A shortening erases a series and reopens it with a shorter retention in one block. Its owner
    wants the young samples, so an outbox must not destroy those that it has yet to deliver.
    """
    heights = {
        erased.erased
        for erased in bindings
        if erased.erased
        for new in bindings
        if new.begun == erased.erased and _shortens(new, erased)
    }
    return [replace(old, erased=0) if old.erased in heights else old for old in bindings]


def _shortens(new: SeriesBinding, old: SeriesBinding) -> bool:
    is_shorter = new.keep_days > 0 and (old.keep_days == 0 or new.keep_days < old.keep_days)
    return is_shorter and new.from_us <= old.from_us


def is_committed(state: ChainReader, held: HeldSegments, request: pb.FindSegmentRequest) -> bool:
    """Returns whether a day has a segment of a transaction. Raises as `held.entries`."""
    record = find_day(state, request.collection, request.day)
    if record is None or record.height <= request.after_height:
        return False
    if state.receipts_from <= request.after_height and not state.location(request.transaction_id):
        return False
    entries = held.entries(state, request.collection, request.day)
    return any(entry.origin.transaction_id == request.transaction_id for entry in entries)

"""One writer's copy of the bindings, rights and models of its series, all at one height.

Each question also asks what has changed since the last one. So a steady flush costs one small call,
however many series it has, and a change has only its twin read again.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache, partial
from itertools import zip_longest
from typing import Final, NamedTuple, TypeAlias

from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.sending.trusted import trusted_answers
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.twins.private.collections import EVERY_MEMBER, collection_id, first_kept_day
from twinledger.core.twins.series.totals import CALENDAR_END_US
from twinledger.v1 import write_terms_pb2 as pb

Wanted: TypeAlias = Mapping[str, Collection[str]]
"""The names of series, by twin."""

_ASKED_MAX: Final = 1_000
_COLLECTIONS_MAX: Final = 2_000
_SERIES_MAX: Final = 1_000_000
_ROUNDS_MAX: Final = 32


class Binding(NamedTuple):
    """A `BindingWriteTerms` with its number and its collection's id."""

    number: int
    collection: str
    owner: str
    readers: tuple[str, ...]
    keep_days: int
    from_us: int
    to_us: int
    closed: bool
    sold: bool
    erased: int
    reopened_us: int
    model: str
    refusal: str
    named: tuple[str, ...] = ()

    @property
    def standing_readers(self) -> tuple[str, ...]:
        """Its readers as they were named."""
        return self.named or self.readers

    @property
    def custodians(self) -> list[str]:
        """The readers that it has only because they had the twin."""
        if not self.named or EVERY_MEMBER in self.readers:
            return []
        added = (reader for reader in self.readers if reader not in self.named)
        return [reader for reader in added if reader.rpartition(":")[0] not in self.named]

    @classmethod
    def of(cls, number: int, message: pb.BindingWriteTerms) -> "Binding":
        """Converts the message."""
        terms = message.owner, tuple(message.readers), message.keep_days
        rest = {name: getattr(message, name) for name in cls._fields[5:-1]}
        return cls(number, collection_id(*terms), *terms, **rest, named=tuple(message.named))


@dataclass(frozen=True, slots=True, eq=False)
class SeriesTerms:
    """A `SeriesWriteTerms`. The twins of a plant share one object for each series."""

    name: str
    is_private: bool
    number: int
    bindings: tuple[Binding, ...]
    next: Binding | None
    manages: bool
    restricted: bool
    has_public: bool
    gone_us: tuple[int, ...]
    first_legs: tuple[Binding, ...] = ()
    """The writable bindings with `custodians` that may begin before the first hand-over."""

    @property
    def latest(self) -> Binding | None:
        """The current binding, or else the one that was current last."""
        return max(reversed(self.bindings), key=lambda binding: binding.to_us, default=None)

    @property
    def is_new_and_public(self) -> bool:
        """Whether a sample without readers would begin it in public. It must be read with binds."""
        return bool(self.next and self.next.owner and not (self.is_private or self.has_public))

    @property
    def is_erased(self) -> bool:
        """Whether its present owner has erased it, and has not bound it again."""
        return bool((latest := self.latest) and latest.erased and not latest.sold)

    def gone(self, time_us: int, after_height: int = 0) -> list[range]:
        """Returns the periods that have expired at a time, or were erased above a height."""
        periods = (
            []
            if after_height
            else [*map(range, self.gone_us[::2], self.gone_us[1::2], strict=False)]
        )
        for binding in self.bindings:
            if binding.erased > after_height:
                periods.append(range(binding.from_us, binding.to_us))
            elif not binding.closed:
                kept_us = first_kept_day(binding.keep_days, time_us) * DAY_US
                periods.append(range(binding.from_us, min(binding.to_us, kept_us)))
        # Nobody has agreed to the readings between an erasure and the next binding either.
        for binding, following in zip_longest(self.bindings, self.bindings[1:]):
            if binding.erased > after_height and not binding.sold:
                end_us = following.reopened_us if following else CALENDAR_END_US
                periods.append(range(binding.to_us, end_us))
        return [*filter(None, periods)]


@lru_cache(16_384)
def _series_terms(name: str, raw: bytes) -> SeriesTerms:
    message = pb.SeriesWriteTerms.FromString(raw)
    bindings = tuple(Binding.of(*numbered) for numbered in enumerate(message.bindings))
    following = Binding.of(len(bindings), message.next) if message.HasField("next") else None
    own = (
        binding for binding in bindings if binding.named and not (binding.sold or binding.closed)
    )
    cuts_us = {binding.to_us for binding in own if binding.from_us < binding.to_us}
    writable = (binding for binding in bindings if not (binding.closed or binding.refusal))
    legs = tuple(
        binding for binding in writable if binding.custodians and binding.from_us not in cuts_us
    )
    return SeriesTerms(
        name,
        message.is_private,
        message.number,
        bindings,
        following,
        manages=message.manages,
        restricted=message.restricted,
        has_public=message.has_public,
        gone_us=tuple(message.gone_us),
        first_legs=legs,
    )


@dataclass(slots=True)
class KnownTwin:
    """A twin's number, when its next access rule expires, and the series that were asked for."""

    number: int = 0
    until_us: int = CALENDAR_END_US
    series: dict[str, SeriesTerms] = field(default_factory=dict)


class KnownTerms:
    """The terms of one writer, for one task at a time.

    Attributes:
        twins: The terms by twin. They hold until the next `refresh`.
        height: Their height.
        time_us: The earliest time of the next block.
        subjects: The readers that would stand for the writer.
        models: The registered models that the terms name.
        unsettled: The series without a current binding that takes this writer's samples. No
            collection reports their changes, so they are read every time.
    """

    def __init__(
        self,
        session: Session,
        timeout_seconds: float | None,
        co_authors: Sequence[str] = (),
        *,
        binds: bool = False,
        corrects: bool = False,
    ) -> None:
        self._session, self._seconds = session, timeout_seconds
        self._question = pb.GetWriteTermsRequest(
            binds=binds, corrects=corrects, co_authors=co_authors
        )
        self.height: int = 0
        self.time_us: int = 0
        self.subjects: Sequence[str] = ()
        self._forget_all()

    def _forget_all(self) -> None:
        self.twins: dict[str, KnownTwin] = {}
        self.models: set[str] = set()
        self.unsettled: set[tuple[str, str]] = set()
        self._ids: dict[int, str] = {}
        self._collections = set[str]()
        self._count = 0

    async def refresh(self, wanted: Wanted) -> None:
        """Updates the terms of the `wanted` series to include all that was acknowledged before."""
        if self._count > _SERIES_MAX:
            self._forget_all()
        for twin_id, name in self.unsettled:
            if twin := self.twins.get(twin_id):
                twin.series.pop(name, None)
                if not twin.series:
                    del self.twins[twin_id]
        self.unsettled = set()
        for _ in range(_ROUNDS_MAX):
            outdated = [await self._ask(page) for page in [*self._missing(wanted)] or [[]]]
            if not (any(outdated) and next(self._missing(wanted), None)):
                return
        raise LedgerError(Code.COLLECTION_CHANGED, "the twins keep changing")

    def _missing(self, wanted: Wanted) -> Iterator[list[pb.NamedSeries]]:
        page = list[pb.NamedSeries]()
        count = 0
        now_us = self._session.time.now_us
        for twin_id, series in wanted.items():
            if (twin := self.twins.get(twin_id)) and twin.until_us <= now_us:
                twin = self.twins[twin_id] = KnownTwin()
            missing = [name for name in series if name not in twin.series] if twin else [*series]
            while missing:
                page.append(pb.NamedSeries(twin_id=twin_id, series=missing[: _ASKED_MAX - count]))
                missing = missing[_ASKED_MAX - count :]
                count = count + len(page[-1].series)
                if count == _ASKED_MAX:
                    yield page
                    page = []
                    count = 0
        if page:
            yield page

    async def _ask(self, twins: list[pb.NamedSeries]) -> bool:
        """Reads the series of `twins`, and returns whether others turned out to be outdated."""
        collections = sorted(self._collections)
        answers = [
            await self._answer(
                [] if start else twins, collections[start : start + _COLLECTIONS_MAX]
            )
            for start in range(0, max(len(collections), 1), _COLLECTIONS_MAX)
        ]
        first = answers[0]
        has_outdated = self._drop_changed(answers[:1])
        self.height, self.time_us, self.subjects = first.height, first.time_us, first.subjects[:]
        for named, terms in zip(twins, first.twins, strict=True):
            self._note(named, terms)
        return self._drop_changed(answers[1:]) or has_outdated

    def _drop_changed(self, answers: Sequence[pb.GetWriteTermsResponse]) -> bool:
        count = len(self.twins)
        for answer in answers:
            if answer.all_changed:
                self._forget_all()
            for number in answer.changed:
                self.twins.pop(self._ids.pop(number, ""), None)
        return len(self.twins) < count

    async def _answer(
        self, twins: list[pb.NamedSeries], collections: list[str]
    ) -> pb.GetWriteTermsResponse:
        request = pb.GetWriteTermsRequest(twins=twins, collections=collections, since=self.height)
        request.MergeFrom(self._question)
        ask = partial(self._answer_of, request)
        answers = await trusted_answers(self._session, ask, _substance, self._seconds)
        answers[0].height = min(answer.height for answer in answers)
        answers[0].time_us = min(answer.time_us for answer in answers)
        return answers[0]

    async def _answer_of(
        self, request: pb.GetWriteTermsRequest, node: RemoteNode, seconds: float
    ) -> pb.GetWriteTermsResponse:
        sizes = [len(twin.series) for twin in request.twins]
        answer = await node.segments.GetWriteTerms(request, timeout=seconds)
        if answer.height < self.height or sizes != [len(terms.series) for terms in answer.twins]:
            raise LedgerError(Code.ANSWER_UNPROVEN, "the terms do not match the question")
        return answer

    def _note(self, named: pb.NamedSeries, answer: pb.TwinWriteTerms) -> None:
        twin = self.twins.setdefault(twin_id := named.twin_id, KnownTwin())
        twin.number = answer.number or twin.number
        twin.until_us = min(twin.until_us, answer.until_us or CALENDAR_END_US)
        self._ids[twin.number] = twin_id
        for name, message in zip(named.series, answer.series, strict=True):
            terms = _series_terms(name, message.SerializeToString())
            twin.series[terms.name], latest = terms, terms.latest
            self._collections.update(binding.collection for binding in terms.bindings)
            self.models.update(
                binding.model
                for binding in (*terms.bindings, terms.next)
                if binding and binding.model
            )
            if terms.next or latest is None or latest.refusal:
                self.unsettled.add((twin_id, name))
            else:
                self._count += 1


def _substance(answer: pb.GetWriteTermsResponse) -> bytes:
    copy = pb.GetWriteTermsResponse.FromString(answer.SerializeToString())
    copy.height = copy.time_us = 0
    return copy.SerializeToString()


async def private_among(
    session: Session, series: Collection[tuple[str, str]], timeout_seconds: float | None
) -> set[tuple[str, str]]:
    """Returns the pairs of twin and series, among `series`, that take no public samples."""
    known = KnownTerms(session, timeout_seconds)
    await known.refresh(by_twin(series))
    return {
        (twin_id, name) for twin_id, name in series if known.twins[twin_id].series[name].is_private
    }


def by_twin(series: Collection[tuple[str, str]]) -> Wanted:
    """Groups distinct series, each given with its twin."""
    wanted: dict[str, list[str]] = {}
    for twin_id, name in series:
        wanted.setdefault(twin_id, []).append(name)
    return wanted

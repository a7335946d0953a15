"""Lists the twins of a model's family, and reads the listed twins in full.

A node compares whole model ids, so subtypes and short names are found here. A whole twin is read as
`twins.get` reads it: it has the same proof and hides the same parts. The reads ahead share calls,
so small twins arrive in pages, and a large one by itself.
"""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable, Collection
from contextlib import aclosing
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.reading.best_effort import abbreviated_list, best_effort
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.reading.twin_requests import matches
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import Twin, TwinSummary
from twinledger.client.wire import PAGE_SIZE
from twinledger.core.consortium.storing import DEAD_MEMBERS
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.models.family import Families
from twinledger.core.twins.models.naming import (
    LABEL_PREFIX,
    ModelNames,
    may_be_short_name,
    unknown_model,
)
from twinledger.system.rpc import cancel_and_wait
from twinledger.system.warning import warn
from twinledger.v1.consortium_service_pb2 import ListModelsRequest
from twinledger.v1.twin_service_pb2 import ListTwinsRequest

READ_AHEAD: Final = 32
"""The most twins that are being read, or wait for the caller. They share calls."""


async def model_parents(reads: Reads) -> dict[str, list[str]]:
    """Returns the models that each registered model extends directly."""
    async with aclosing(reads.model_list(ListModelsRequest(page_size=PAGE_SIZE))) as records:
        return {record.model.id: [*record.model.extends] async for record in records}


class Listing:
    """One list of twins: with those of its model's family, or with a warning of them."""

    def __init__(
        self, session: Session, reads: Reads, request: ListTwinsRequest, *, subtypes: bool
    ) -> None:
        self._session = session
        self._reads = reads
        self._request = request
        self._subtypes = subtypes
        self._family: frozenset[str] = frozenset()
        """The models to keep, if the node is asked for all."""

    def matches(self, twin: TwinSummary) -> bool:
        """Returns whether a twin passes the filters, once `summaries` has begun."""
        return matches(twin, self._request) and (not self._family or twin.model in self._family)

    async def summaries(self, *, as_hints: bool = False) -> AsyncGenerator[TwinSummary]:
        """Yields the twins in the order of their ids; with `as_hints` they are not proven.

        Raises:
            LedgerError: BAD_FILTER instead of an empty list, if its model or owner is unknown.
        """
        if model := self._request.model:
            await self._choose_models(model)
        is_empty = True
        async with aclosing(self.after(self._request.after_id, as_hints=as_hints)) as twins:
            async for twin in twins:
                is_empty = False
                yield twin
        if is_empty and model:
            await _require_model(PlainReads(self._session), model)
        if is_empty and self._request.owner:
            await _require_member(PlainReads(self._session), self._request.owner)

    async def _choose_models(self, name: str) -> None:
        """Has the request ask for what a name stands for. Raises AmbiguousModel."""
        models = frozenset([name.removeprefix(LABEL_PREFIX)])
        if self._subtypes:
            parents = await model_parents(self._reads)
            models = Families(parents).of_all(ModelNames(parents).matching(name))
        elif may_be_short_name(name):
            parents = await model_parents(PlainReads(self._session))
            models = ModelNames(parents).matching(name)
            warn(_left_out(name, models, parents))
        else:
            async with best_effort(self._session, None):
                warn(_left_out(name, models, await model_parents(PlainReads(self._session))))
        if len(models) > 1:
            self._family, self._request.model = models, ""
        else:
            (self._request.model,) = models

    async def after(self, twin_id: str, *, as_hints: bool = False) -> AsyncGenerator[TwinSummary]:
        """Yields as `summaries` does, but the twins after an id, once that has begun."""
        self._request.after_id = twin_id
        async with aclosing(self._reads.summaries(self._request, as_hints=as_hints)) as twins:
            async for twin in twins:
                if not self._family or twin.model in self._family:
                    yield twin


async def _require_model(reads: Reads, name: str) -> None:
    """Raises BAD_FILTER unless a name is a registered model's, or a label that is used or meant."""
    if name.startswith(LABEL_PREFIX):
        return
    registered = await model_parents(reads)
    if not ModelNames(registered).matching(name).isdisjoint(registered):
        return
    async with aclosing(reads.summaries(ListTwinsRequest(model=name, page_size=1))) as twins:
        if await anext(twins, None) is None:
            raise unknown_model(name)


async def _require_member(reads: Reads, name: str) -> None:
    """Raises BAD_FILTER for a name that no member has or had."""
    state = await reads.consortium(None, allow_uncertified=True)
    if any(member.name == name for member in state.consortium.members):
        return
    removal = None
    with suppress_codes(Code.ACCESS_DENIED):  # only a proof of absence can be denied
        removal = await reads.state_record(DEAD_MEMBERS + name.encode())
    if removal is None:
        members = abbreviated_list([member.name for member in state.consortium.members])
        detail = f"there is no member {excerpt(name)}"
        raise LedgerError(Code.BAD_FILTER, detail, next_step=f"The members are {members}.")


async def whole_twins(reads: Reads, listing: Listing) -> AsyncGenerator[Twin]:
    """Yields the twins of a list in its order, with their properties and relationships.

    Pages are not proven until one names a twin that is not there: a node may have invented it, and
    each such id costs several calls.
    """
    async with aclosing(_read_ahead(reads, listing.summaries(as_hints=True))) as hinted:
        async for twin_id, twin in hinted:
            if twin is None:
                rest = listing.after(twin_id)
                break
            if listing.matches(twin):
                yield twin
        else:
            return
    async with aclosing(_read_ahead(reads, rest)) as proven:
        async for _, twin in proven:
            if twin is not None and listing.matches(twin):
                yield twin


async def _read_ahead(
    reads: Reads, summaries: AsyncGenerator[TwinSummary]
) -> AsyncGenerator[tuple[str, Twin | None]]:
    """Yields each id with its twin; with None if that is not found, or has been hidden since."""

    async def read(twin_id: str) -> tuple[str, Twin | None]:
        with suppress_codes(Code.TWIN_NOT_FOUND):
            return twin_id, await reads.twin(twin_id, None)
        return twin_id, None

    reading = deque[asyncio.Task[tuple[str, Twin | None]]]()
    try:
        async with aclosing(summaries):
            async for summary in summaries:
                reading.append(asyncio.create_task(read(summary.id)))
                if len(reading) == READ_AHEAD:
                    yield await reading.popleft()
        while reading:
            yield await reading.popleft()
    finally:
        await cancel_and_wait(*reading)


def _left_out(name: str, listed: frozenset[str], parents: dict[str, list[str]]) -> list[Finding]:
    if not (others := Families(parents).of_all(listed) - listed):
        return []
    text = f"This list leaves out subtypes and later versions of {name}: {abbreviated_list(others)}"
    advice = "Add --subtypes (subtypes=True) to include them."
    return [Finding("ANSWER_INCOMPLETE", f"{text}. {advice}", model=name)]


async def for_each(twin_ids: Collection[str], work: Callable[[str], Awaitable[None]]) -> None:
    """Runs `work` for each twin, for several at a time."""
    waiting = iter(twin_ids)

    async def worker() -> None:
        for twin_id in waiting:
            await work(twin_id)

    tasks = [asyncio.create_task(worker()) for _ in range(min(len(twin_ids), READ_AHEAD))]
    try:
        await asyncio.gather(*tasks)
    finally:
        await cancel_and_wait(*tasks)

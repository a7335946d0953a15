"""Reads the twins, models and rules of one height."""

import asyncio
from collections import Counter, deque
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Mapping, Sequence
from contextlib import aclosing
from dataclasses import replace
from graphlib import TopologicalSorter
from typing import NamedTuple

from twinledger.bulk.exporting.spool import Spool
from twinledger.client.reading import twin_requests
from twinledger.client.reading.past import Past
from twinledger.client.reading.twin_lists import READ_AHEAD
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.access import TwinPolicy
from twinledger.client.records.twins import Twin, TwinUpdate
from twinledger.client.wire import PAGE_SIZE
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import twin_name
from twinledger.core.twins.access_rules import Effect, FleetRule
from twinledger.core.twins.models import read_model
from twinledger.system.rpc import cancel_and_wait
from twinledger.v1.consortium_service_pb2 import ListModelsRequest, ListRulesRequest
from twinledger.v1.model_pb2 import Model


class TwinAtHeight(NamedTuple):
    """A twin at the height, and its policy of today unless that is known to restrict nothing."""

    twin: Twin
    policy: TwinPolicy | None


class Snapshot:
    """The ledger after one block, as far as this identity may read it today."""

    def __init__(self, reads: Reads, past: Past, height: int) -> None:
        self._reads = reads
        self._past = past
        self._height = height
        self._is_kept = True
        self.fleets: dict[str, tuple[FleetRule, ...]] = {}
        """Today's fleet rules of the owners of the twins that were read."""
        self._protocol = 0
        self._fleet_lock = asyncio.Lock()

    async def models(self) -> dict[str, Model]:
        """Returns the registered models, by id."""
        request = ListModelsRequest(page_size=PAGE_SIZE)
        async with aclosing(self._reads.model_list(request)) as records:
            return {
                record.model.id: record.model
                async for record in records
                if record.origin.height <= self._height
            }

    async def rule_count(self) -> int:
        """Returns the number of rules that act by themselves and are not disabled."""
        request = ListRulesRequest()
        count = 0
        while True:
            versions, request.after_name = await self._reads.rule_page(request, None)
            count += len({version.name for version in versions if not version.disabled})
            if not request.after_name:
                return count

    async def list_twins(self, prefix: str, spool: Spool) -> AsyncIterator[int]:
        """Lists the twins into the spool, and yields how many there are so far.

        No twin is ever deleted, so a later list has all of the height. Their versions come a page
        at a time, and so usually before nodes drop the height.
        """
        request = twin_requests.listing(prefix, "", "", only_active=False, after="")
        page = list[str]()
        count = 0
        async with aclosing(self._reads.summaries(request)) as summaries:
            async for summary in summaries:
                page.append(summary.id)
                if len(page) == PAGE_SIZE:
                    spool.add_listed(await self._versions(page))
                    page = []
                    count = count + PAGE_SIZE
                    yield count
        spool.add_listed(await self._versions(page))
        yield count + len(page)

    async def _versions(self, twin_ids: Sequence[str]) -> dict[str, int]:
        versions = dict.fromkeys(twin_ids, 0)
        if twin_ids:
            with suppress_codes(Code.PRUNED, Code.TWIN_NOT_FOUND):
                proven = await self._reads.versions_at(twin_ids, self._height)
                versions = {twin_id: proven.get(twin_id, 0) for twin_id in twin_ids}
        return versions

    async def twins(self, spool: Spool) -> AsyncGenerator[TwinAtHeight | None]:
        """Yields each listed twin; None if it is younger than the height, or hidden by now."""
        reading = deque[asyncio.Task[TwinAtHeight | None]]()
        try:
            for page in spool.listed(PAGE_SIZE):
                plain = await self._reads.without_policy([*page])
                for twin_id, version in page.items():
                    read = self._if_there(twin_id, version, has_policy=twin_id not in plain)
                    reading.append(asyncio.create_task(read))
                    if len(reading) == READ_AHEAD:
                        yield await reading.popleft()
            while reading:
                yield await reading.popleft()
        finally:
            await cancel_and_wait(*reading)

    async def _if_there(
        self, twin_id: str, version: int, *, has_policy: bool
    ) -> TwinAtHeight | None:
        with suppress_codes(Code.TWIN_NOT_YET_CREATED, Code.TWIN_NOT_FOUND):
            twin = await self._twin(twin_id, version)
            has_policy |= any(
                rule.effect is Effect.REVOKE for rule in await self._fleet(twin.owner)
            )
            policy = await self._reads.policy(twin_id, None) if has_policy else None
            return TwinAtHeight(twin, policy)
        return None

    async def _fleet(self, owner: str) -> tuple[FleetRule, ...]:
        async with self._fleet_lock:
            if not self._protocol:
                agreed = await self._reads.consortium(None, allow_uncertified=False)
                self._protocol = agreed.protocol_in_force
            if Feature.FLEET_RIGHTS.is_in(self._protocol) and owner not in self.fleets:
                self.fleets[owner] = await self._reads.fleet_rules(owner, None)
        return self.fleets.get(owner, ())

    async def _twin(self, twin_id: str, version: int) -> Twin:
        """Returns a twin by the cheapest means that is left. `version` is 0 if it is unknown."""
        if self._is_kept:
            try:
                return await self._reads.twin_at(twin_id, self._height, None)
            except LedgerError as error:
                if error.code not in (Code.PRUNED, Code.TWIN_NOT_FOUND):
                    raise
                self._is_kept &= error.code is not Code.PRUNED
        with suppress_codes(Code.PRUNED):
            if twin := await self._wound_back(await self._reads.complete_twin(twin_id), version):
                return twin
        try:
            return await self._past.by_block_time(twin_id, self._height, None)
        except LedgerError as error:
            if error.code is not Code.HISTORY_INCOMPLETE:
                raise
            detail = (
                f"the ledger has moved on, and {twin_name(twin_id)} cannot be read at height"
                f" {self._height} any more ({error.detail}); export as an admin or auditor, while"
                " less is written, or from nodes with a larger kept_heights"
            )
            raise LedgerError(Code.EXPORT_FAILED, detail) from error

    async def _wound_back(self, twin: Twin, version: int) -> Twin | None:
        """Returns a twin of today as it was at the height; None unless it only gained samples.

        That is true of most twins, and a rebuild would read every sample that they ever had.
        """
        if (later := await self._later_updates(twin, version)) is None:
            return None
        updates, added = later
        series = [
            replace(series, count=series.count - added[series.name]) for series in twin.series
        ]
        kept = tuple(stored for stored in series if stored.count)
        return replace(twin, version=twin.version - updates, height=self._height, series=kept)

    async def _later_updates(self, twin: Twin, version: int) -> tuple[int, Counter[str]] | None:
        """Returns the number of updates after the height, and the samples that they added.

        It goes back in growing steps, since the `version` at the height may be unknown.
        """
        updates = 0
        added = Counter[str]()
        last, step = twin.version, 1
        while last > version:
            first = max(last - step, version) + 1
            async with aclosing(updates_between(self._reads, twin.id, first, last)) as page:
                async for update in page:
                    if update.withheld:  # not even its height is proven
                        return None
                    if update.origin.height <= self._height:
                        version = update.version
                        continue
                    if update.kind != "record":
                        return None
                    updates += 1
                    for batch in update.operation.record.batches:
                        added[batch.series] += len(batch.times_us)
            last = first - 1
            step = step * 4
        return (updates, added) if version else None


async def updates_between(
    reads: Reads, twin_id: str, first: int, last: int
) -> AsyncGenerator[TwinUpdate]:
    """Yields a twin's updates from one version through another."""
    request = twin_requests.history(twin_id, first - 1)
    request.page_size = min(PAGE_SIZE, last - first + 1)
    async with aclosing(reads.history(request)) as updates:
        async for update in updates:
            yield update
            if update.version >= last:
                return


def with_needed(model_ids: Iterable[str], models: Mapping[str, Model]) -> list[Model]:
    """Returns the models and all that they need, the needed first, in a reproducible order."""
    needs: dict[str, tuple[str, ...]] = {}
    unread = sorted(model_ids, reverse=True)
    while unread:
        if (model_id := unread.pop()) in needs:
            continue
        if model_id not in models:
            raise LedgerError(Code.ANSWER_UNPROVEN, f"the model {model_id} was withheld")
        needs[model_id] = read_model(models[model_id]).needs
        unread += needs[model_id]
    return [models[model_id] for model_id in TopologicalSorter(needs).static_order()]

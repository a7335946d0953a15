"""Reads what the ledger has of the twins and models that an import names."""

from bisect import bisect_left
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import aclosing
from itertools import chain
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.reading import twin_requests
from twinledger.client.reading.model_records import with_needed
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.reading.twin_lists import for_each
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import Twin, TwinSummary
from twinledger.client.wire import PAGE_SIZE
from twinledger.core.inputs.fitting import ResolvedModel
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.queries.trace import MAX_TWINS, Direction
from twinledger.core.twins.models import CompiledModel, read_model
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.v1.model_pb2 import Model

_LISTING_FROM: Final = 64
"""For fewer twins, asking for each is cheaper than a page of a list."""


async def existing_twins(
    reads: Reads,
    twin_ids: Collection[str],
    complete_ids: Collection[str],
    note: Callable[[int], None],
) -> dict[str, TwinSummary]:
    """Returns the twins of `twin_ids` that exist. Each one in `complete_ids` is a `Twin`.

    A node that leaves one out of its list gains nothing: the ledger rejects its creation, and
    nothing else is then sent for it.
    """
    twins: dict[str, TwinSummary] = {}
    unread = [*twin_ids]
    if len(twin_ids) >= _LISTING_FROM:
        twins = await _listed(reads, sorted(twin_ids))
        unread = [twin for twin in twins if twin in complete_ids]

    async def read(twin_id: str) -> None:
        with suppress_codes(Code.TWIN_NOT_FOUND):
            twins[twin_id] = await reads.complete_twin(twin_id)
        note(1)

    note(len(twin_ids) - len(unread))
    await for_each(unread, read)
    return twins


async def _listed(reads: Reads, twin_ids: Sequence[str]) -> dict[str, TwinSummary]:
    """Walks the ledger's list beside sorted ids, and jumps where a whole page has none of them."""
    twins: dict[str, TwinSummary] = {}
    wanted = set(twin_ids)
    position = 0
    after = ""
    while position < len(twin_ids):
        after = max(after, twin_ids[position][:-1])  # it sorts just before that id
        request = twin_requests.listing("", "", "", False, after)
        misses = 0
        async with aclosing(reads.summaries(request)) as summaries:
            async for summary in summaries:
                after = summary.id
                misses = misses + 1
                if summary.id in wanted:
                    twins[summary.id], misses = summary, 0
                if misses == PAGE_SIZE or after >= twin_ids[-1]:
                    break
            else:
                break
        position = bisect_left(twin_ids, after + "\0")
    return twins


async def incoming_count(session: Session, target: str, timeout_seconds: float | None) -> int:
    """Returns how many relationships of any member lead to a twin, at least, by one node's word."""
    request = twin_requests.trace(target, Direction.UPSTREAM, 1, (), MAX_TWINS)
    trace = await PlainReads(session).trace(request, timeout_seconds)
    return (
        sum(relationship.target_id == target for relationship in trace.relationships)
        + trace.truncated
    )


def as_complete_twin(twin: TwinSummary | None) -> Twin | None:
    """Returns a result of `existing_twins` if it is a complete `Twin`, and otherwise None."""
    return twin if isinstance(twin, Twin) else None


class ModelLibrary:
    """The models of an import and the registered ones, compiled when first needed."""

    def __init__(self, reads: Reads) -> None:
        self._reads = reads
        self._models: dict[str, Model] = {}
        self._compiled: dict[str, CompiledModel] = {}
        self._known: dict[str, ResolvedModel] = {}

    def add(self, models: Iterable[Model]) -> None:
        """Adds the models that the import will register."""
        self._models |= {model.id: model for model in models}

    async def load(self, model_ids: Iterable[str], timeout_seconds: float | None) -> None:
        """Reads the registered models among `model_ids`, and all that any model needs."""
        needed = chain.from_iterable(read_model(model).needs for model in self._models.values())
        wanted = {
            model_id for model_id in (*model_ids, *needed) if model_id.startswith(CHECKED_PREFIX)
        }
        missing = sorted(wanted - self._models.keys())
        records = await with_needed(self._reads, missing, timeout_seconds) if missing else {}
        self._models |= {model_id: record.model for model_id, record in records.items()}

    def get(self, model_id: str) -> ResolvedModel | None:
        """Returns a model; None for a free label or an unknown id."""
        if model_id not in self._known and model_id in self._models:
            self._known[model_id] = ResolvedModel(model_id, self._models, self._compiled)
        return self._known.get(model_id)

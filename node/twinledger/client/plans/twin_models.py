"""The models of the twins that one client writes to.

A *hint* is unverified, and may be old. It only decides whether a write needs a closer look.
What changes a value that is then signed comes from a proof, or from the own member's node.
"""

import asyncio
import time
from collections.abc import Collection, Iterable
from typing import Final

from cachetools import FIFOCache

from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.reading.best_effort import best_effort
from twinledger.client.reading.model_records import resolve
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import Twin
from twinledger.core.inputs.fitting import ResolvedModel, Slot
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.v1.twin_service_pb2 import GetTwinRequest, ListTwinsRequest, ListTwinsResponse

_MODELS_MAX: Final = 256
_TWINS_MAX: Final = 200_000
_ASKED_MAX: Final = 100
"""The most twins in one question."""
_AHEAD: Final = 64
"""How many twins are read ahead for a client that writes to one after another."""


class TwinModels:
    """Reads and remembers models, and which twin has which.

    Attributes:
        hints: The model or label of each twin; empty if it has none, or cannot be read.
    """

    def __init__(self, session: Session, reads: Reads) -> None:
        self._session = session
        self._reads = reads
        self._plain = reads if isinstance(reads, PlainReads) else PlainReads(session)
        self._resolved: FIFOCache[tuple[str, Reads], ResolvedModel] = FIFOCache(_MODELS_MAX)
        self._resolving = asyncio.Lock()
        self._trusted: dict[str, tuple[str, float]] = {}
        """Each twin's model, and when it was read by the monotonic clock."""
        self.hints: dict[str, str] = {}
        self._next: tuple[set[str], asyncio.Task[None]] | None = None
        """The question for hints that has not begun, which concurrent calls join."""
        self._last_asked = ""

    async def get(self, model_id: str) -> ResolvedModel | None:
        """Returns a registered model; None for a free label. Raises MODEL_NOT_FOUND."""
        return await self._model(model_id, self._reads)

    async def of_twin(self, twin_id: str, *, age_seconds: float = 0.0) -> ResolvedModel | None:
        """Returns a twin's registered model as of at most so long ago. Raises as `Twins.get`."""
        known = self._trusted.get(twin_id)
        if known and time.monotonic() - known[1] < age_seconds:
            return await self.get(known[0])
        return await self.get((await self.twin(twin_id)).model)

    async def twin(self, twin_id: str) -> Twin:
        """Returns a twin whose values may be signed again: another member's node must prove it.

        A proof waits for certification, by which time a busy twin has another version.
        """

        async def attempt(node: RemoteNode, seconds: float) -> Twin | None:
            if not self._session.is_own(node.endpoint):
                return None
            request = GetTwinRequest(twin_id=twin_id, min_height=self._session.seen.height)
            response = await node.twins.GetTwin(request, timeout=seconds)
            return Twin.from_message(response.twin, response.height)

        twin = await self._session.read(attempt) or await self._reads.complete_twin(twin_id)
        self.note(twin_id, twin.model)
        self._trusted[twin_id] = twin.model, time.monotonic()
        return twin

    def is_trusted(self, twin_id: str) -> bool:
        """Returns whether `of_twin` may answer from memory."""
        return twin_id in self._trusted

    def note(self, twin_id: str, model_id: str) -> None:
        """Takes a hint."""
        if len(self.hints) >= _TWINS_MAX:
            self.forget()
        if self.hints.get(twin_id) != model_id:
            self.hints[twin_id] = model_id
            self._trusted.pop(twin_id, None)

    def forget(self) -> None:
        """Has every twin read again: it may have another model by now."""
        self.hints.clear()
        self._trusted.clear()

    def remembered(self, model_id: str) -> ResolvedModel | None:
        """Returns a model that `hinted` has read."""
        return self._resolved.get((model_id, self._plain))

    async def hinted(self, model_id: str, timeout_seconds: float | None) -> ResolvedModel | None:
        """Returns a model as `get` does, but unverified; None also if it cannot be read."""
        if model := self.remembered(model_id):
            return model
        async with best_effort(self._session, timeout_seconds):
            return await self._model(model_id, self._plain)
        return None

    async def seem_to_fit(
        self, hint: str, slot: Slot, path: str, values: Iterable[CanonicalValue]
    ) -> bool:
        """Returns whether values without a unit stay as they are, so that no proof is needed."""
        model = await self.hinted(hint, None)
        return model is None or all(model.takes(slot, path, value) for value in values)

    async def _model(self, model_id: str, reads: Reads) -> ResolvedModel | None:
        key = model_id, reads
        if model_id.startswith(CHECKED_PREFIX) and key not in self._resolved:
            async with self._resolving:
                if key not in self._resolved:
                    records = await resolve(reads, model_id)
                    models = {name: record.model for name, record in records.items()}
                    self._resolved[key] = ResolvedModel(model_id, models, {})
        return self._resolved.get(key)

    async def look_up(
        self, twin_ids: Collection[str], timeout_seconds: float | None, *, is_thorough: bool
    ) -> None:
        """Reads the hints of twins, in one question with those of concurrent calls."""
        if self._next is None:
            self._next = set(), asyncio.create_task(self._look_up(is_thorough))
            self._session.keep_until_closed(self._next[1])
        wanted, asking = self._next
        wanted.update(twin_ids)
        async with best_effort(self._session, timeout_seconds):
            await asyncio.wait([asking])

    async def _look_up(self, is_thorough: bool) -> None:
        wanted = sorted(self._next[0] if self._next else ())
        self._next = None
        async with best_effort(self._session, None):
            for start in range(0, len(wanted), _ASKED_MAX):
                part = wanted[start : start + _ASKED_MAX]
                request = ListTwinsRequest(twin_ids=part, page_size=_ASKED_MAX)
                if not await self._list(request) and is_thorough and len(wanted) == 1:
                    await self._session.linearize(None)  # the node may lack only the last block
                    with suppress_codes(Code.TWIN_NOT_FOUND):
                        self.note(part[0], (await self._plain.twin(part[0], None)).model)
            if not is_thorough and len(wanted) == 1 and "" < self._last_asked < wanted[0]:
                await self._list(ListTwinsRequest(after_id=wanted[0], page_size=_AHEAD))
        self._last_asked = wanted[-1]
        for twin_id in wanted:  # also after a failure, to keep a stream fast
            self.note(twin_id, self.hints.get(twin_id, ""))

    async def _list(self, request: ListTwinsRequest) -> bool:
        """Notes a page; returns whether it has a twin, and all that this client has written."""

        async def attempt(node: RemoteNode, seconds: float) -> ListTwinsResponse:
            page: ListTwinsResponse = await node.twins.ListTwins(request, timeout=seconds)
            return page

        height = self._session.seen.height
        page = await self._session.read(attempt)
        for twin in page.twins:
            if page.height >= height or twin.twin_id not in self.hints:
                self.note(twin.twin_id, twin.model)
        return bool(page.twins) and page.height >= height

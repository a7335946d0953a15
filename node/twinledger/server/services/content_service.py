"""ContentService: staging and reading the bytes of private properties and files.

Reads use this node's own state, like reads of twins, so they work without a leader. A version that
this node should hold and lacks is fetched first, for a short while.
"""

import asyncio
from collections.abc import AsyncIterator, Collection, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from itertools import islice
from typing import ClassVar, Final

from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import decode
from twinledger.core.ledger.content.header import CHUNK_BYTES
from twinledger.core.ledger.content.reference import REFERENCES_MAX, Reference, Staged, content_path
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import Section
from twinledger.core.twins.content.records import find_content
from twinledger.core.twins.models import model_of
from twinledger.core.twins.private import collections
from twinledger.core.twins.private.collections import COLLECTIONS, is_holder
from twinledger.core.twins.reading import load_twin
from twinledger.core.twins.state_kinds import HELD
from twinledger.core.twins.visibility import Visibility
from twinledger.server.calls.authentication import Caller, visibility_of
from twinledger.server.calls.methods import FIELDS, LISTS, MAX_PAGE, Audience, error_message, rpc
from twinledger.server.content.authorization import load_content, require_reader
from twinledger.server.content.staging import Requests, StagingCall
from twinledger.server.content.store_diff import TwinPath
from twinledger.server.content.transfers import Transfers
from twinledger.server.replication.holdings import Holdings
from twinledger.server.replication.uploads import next_request
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.v1 import content_service_pb2 as pb

_ANSWER_BYTES: Final = 2 << 20
"""The headers and values in one answer, beside the one that exceeds it."""
_OBTAIN_S: Final = 3.0
"""How long a reader waits for this node to fetch a version. It can ask another holder instead."""


@dataclass(slots=True)
class _Opened:
    """The answers to a request for headers, and the versions that this node must fetch for it."""

    contents: list[pb.HeldContent] = field(default_factory=list)
    lacking: set[Reference] = field(default_factory=set)
    damaged: set[Reference] = field(default_factory=set)


@dataclass(slots=True)
class ContentService:
    """The handlers of ContentService."""

    DESCRIPTOR: ClassVar = pb.DESCRIPTOR.services_by_name["ContentService"]

    holdings: Holdings
    transfers: Transfers

    @rpc(Audience.PER_CALLER, CHUNK_BYTES + FIELDS)
    async def stage_content(
        self, requests: Requests, caller: Caller
    ) -> AsyncIterator[pb.StageContentResponse]:
        """Stores content here and at other holders."""
        with self.holdings.stream(caller.sender):
            start = (await next_request(requests, "start")).start
            staged = Staged.from_message(start.content)
            staging = StagingCall(self.holdings, self.transfers, caller, staged)
            async with aclosing(staging.run(start.header, start.copies, requests)) as progress:
                async for response in progress:
                    yield response

    @rpc(Audience.PER_CALLER, FIELDS)
    async def read_content(
        self, request: pb.ReadContentRequest, caller: Caller
    ) -> AsyncIterator[pb.ReadContentResponse]:
        """Yields a version's header, then its chunks."""
        holdings, sender = self.holdings, caller.sender
        reference = Reference.from_message(request.reference)

        def permit(state: ChainReader) -> None:
            require_reader(visibility_of(caller, state), reference, holdings.member)

        with holdings.stream(sender):
            await holdings.notifier.reached(request.min_height)
            await holdings.check(sender, permit)
            listing = await holdings.run(sender, holdings.store.find, reference)
            if listing is None or not listing.complete:
                for error in (await self._obtain([reference])).values():
                    raise error
            parts = self.transfers.held.parts(
                sender, reference, request.first_chunk, permit, stay_fresh=False
            )
            async with aclosing(parts):
                yield pb.ReadContentResponse(header=await anext(parts))
                async for chunk in parts:
                    yield pb.ReadContentResponse(chunk=chunk)

    @rpc(Audience.PER_CALLER, LISTS)
    async def read_headers(
        self, request: pb.ReadHeadersRequest, caller: Caller
    ) -> pb.ReadHeadersResponse:
        """Returns headers and private values, or for each the reason why not."""
        if len(request.references) > REFERENCES_MAX:
            raise LedgerError(Code.BAD_REQUEST, f"at most {REFERENCES_MAX} references")
        holdings = self.holdings
        references = [
            Reference.from_message(content_reference) for content_reference in request.references
        ]
        errors: dict[Reference, LedgerError] = {}

        def open_all(state: ChainReader) -> _Opened:
            return self._open_all(visibility_of(caller, state), references, errors)

        await holdings.notifier.reached(request.min_height)
        opened = await holdings.check(caller.sender, open_all)
        if opened.lacking:
            with holdings.stream(caller.sender):
                errors = await self._obtain(opened.lacking)
            opened = await holdings.check(caller.sender, open_all)
        for reference in opened.damaged:
            self.transfers.held.note_damage(reference)
        return pb.ReadHeadersResponse(contents=opened.contents)

    @rpc(Audience.PER_CALLER, FIELDS)
    async def get_content_status(
        self, request: pb.GetContentStatusRequest, caller: Caller
    ) -> pb.GetContentStatusResponse:
        """Returns the statement of each present and former holder."""
        twin_id = names.twin_id(request.twin_id)
        path = content_path(request.path)
        with self.holdings.stream(caller.sender):
            await self.holdings.notifier.reached(request.min_height)
            await self.holdings.check(
                caller.sender,
                lambda state: load_content(visibility_of(caller, state), twin_id, path),
            )
            holders = await self.transfers.statements.gather(TwinPath(twin_id, path))
        return pb.GetContentStatusResponse(holders=holders)

    @rpc(Audience.LEDGER_READERS, FIELDS)
    async def list_held(self, request: pb.ListHeldRequest, caller: Caller) -> pb.ListHeldResponse:
        """Returns a page of the paths that a member holds."""
        member = names.member(request.member)
        return await self.holdings.check(
            caller.sender, lambda state: _held_page(state, member, request.after)
        )

    async def _obtain(self, references: Collection[Reference]) -> dict[Reference, LedgerError]:
        """Waits briefly for versions to be fetched; returns the errors of fetches that failed."""
        errors: dict[Reference, LedgerError] = {}

        async def obtain(reference: Reference) -> None:
            try:
                await self.transfers.obtain(reference)
            except LedgerError as error:
                errors[reference] = error

        with suppress(TimeoutError):
            async with asyncio.timeout(_OBTAIN_S):
                await asyncio.gather(*map(obtain, references))
        return errors

    def _open_all(
        self,
        visibility: Visibility[ChainReader],
        references: Sequence[Reference],
        fetch_errors: dict[Reference, LedgerError],
    ) -> _Opened:
        opened = _Opened()
        size = 0
        for reference in references:
            try:
                require_reader(visibility, reference, self.holdings.member)
                held = self._open(visibility.state, reference)
                if held is None:
                    opened.lacking.add(reference)
                    error = fetch_errors.get(reference) or self.transfers.held.lacking(reference)
                    held = pb.HeldContent(error=error_message(error))
            except LedgerError as refusal:
                if refusal.code is Code.CONTENT_DAMAGED:
                    opened.damaged.add(reference)
                held = pb.HeldContent(error=error_message(refusal))
            opened.contents.append(held)
            size += len(held.header) + len(held.value)
            if size >= _ANSWER_BYTES:
                break
        return opened

    def _open(self, state: ChainReader, reference: Reference) -> pb.HeldContent | None:
        """Returns a version's header and value; None if this node lacks them."""
        store = self.holdings.store
        listing = store.find(reference)
        if listing is None or not (listing.complete or reference.is_file):
            return None
        item = store.open(reference)
        if reference.is_file:
            return pb.HeldContent(header=item.raw_header)
        value = b"".join(map(item.read, range(item.header.chunk_count)))
        mismatch = _mismatch(state, reference, value)
        return pb.HeldContent(header=item.raw_header, value=value, mismatch=mismatch)


def _held_page(state: ChainReader, member: str, after: str) -> pb.ListHeldResponse:
    """Examines a page of the paths that a member holds or held, and returns those that it holds."""
    other_members = {known_member.name for known_member in load_consortium(state).members} - {
        member
    }
    keys = list(islice(state.scan_index(HELD, f"{member}/".encode(), after.encode()), MAX_PAGE))
    page = pb.ListHeldResponse(next_after=keys[-1].decode() if len(keys) == MAX_PAGE else "")
    for key in keys:
        twin_id, _, path = key.decode().partition("/")
        content = find_content(state, twin_id, path)
        if content is not None and member in content.present_holders:
            others = [holder for holder in content.present_holders if holder in other_members]
            page.paths.add(twin_id=twin_id, path=path, other_holders=others)
    if after:
        return page
    for _, raw in state.scan(COLLECTIONS):
        collection = collections.Collection.decode(raw)
        if collection.day_bits and is_holder(collection.readers, member):
            is_shared = any(
                is_holder(collection.readers, other_member) for other_member in other_members
            )
            page.shared_collections += is_shared
            page.sole_collections += not is_shared
    return page


def _mismatch(state: ChainReader, reference: Reference, raw: bytes) -> str:
    """Returns why a private value does not fit its twin, or nothing. It may quote the value."""
    try:
        value = decode(raw)
    except LedgerError:
        return "its bytes are not a value"
    model = model_of(state, load_twin(state, reference.twin_id))
    section, _, path = reference.path.partition("/")
    try:
        if model is not None:
            model.property_type(Section(section), path).conform(value)
    except LedgerError as error:
        return error.detail
    return ""

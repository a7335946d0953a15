"""Reads headers and private values, checks them, and fills them into twins and updates.

A failure concerns one item and is returned with it: a holder that is down must not keep anybody
from reading the public part of a twin.
"""

from collections.abc import AsyncGenerator, Iterable, Mapping, Sequence
from contextlib import aclosing
from dataclasses import replace
from typing import TYPE_CHECKING, Final, TypeAlias

from twinledger.client.connection.attempts import ATTEMPT_SECONDS
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.content.private_paths import PrivatePaths, private_paths_of
from twinledger.client.proofs import Proof, with_opening
from twinledger.client.reading.holders import Holders, Patience, most_telling
from twinledger.client.records.content import OpenedContent
from twinledger.client.records.twins import Twin, TwinUpdate
from twinledger.core.ledger import canonical, names
from twinledger.core.ledger.content.reference import REFERENCES_MAX, Reference, is_file
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import from_node
from twinledger.core.twins.content.records import Content
from twinledger.core.twins.content.rights import holders_of
from twinledger.system.rpc import NotAccepted, from_message
from twinledger.v1.content_service_pb2 import HeldContent, ReadHeadersRequest

if TYPE_CHECKING:
    from twinledger.core.ledger.content import header as header_module
    from twinledger.core.proofs.checking import openings
else:
    header_module = deferred("twinledger.core.ledger.content.header")
    openings = deferred("twinledger.core.proofs.checking.openings")

Wanted: TypeAlias = Mapping[Reference, frozenset[str]]
"""Versions, each with the members that are asked for it if the own member's node fails."""

_FILL_SECONDS: Final = 4.0
"""How long a read of a twin waits for one holder. A node fetches what it lacks for up to 3 s."""
_MISMATCH_LENGTH_MAX: Final = 500


def put_by(update: TwinUpdate) -> Wanted:
    """Returns the version that an update put, or nothing if it is of another kind."""
    if update.kind != "put_content":
        return {}
    put = update.operation.put_content
    author = update.origin.authors[0]
    reference = Reference(names.twin_id(update.twin_id), put.path, author, put.commitment)
    return {reference: holders_of(put.readers)}


class Opener:
    """Reads headers and values for one client.

    Attributes:
        holders: The nodes that it may ask.
        private: The private properties that it has come across.
    """

    def __init__(self, session: Session) -> None:
        self._session = session
        self.holders: Holders = Holders(session)
        self.private: PrivatePaths = PrivatePaths()

    def note(self, twin: Twin) -> None:
        """Remembers which of a twin's properties are private."""
        all_paths = [content.path for content in twin.contents]
        self.private.note(twin.id, private_paths_of(twin, self.holders.own), instead_of=all_paths)

    async def twin(self, twin: Twin, timeout_seconds: float | None, *, is_past: bool) -> Twin:
        """Returns a twin with its private values. One without any costs no call."""
        if not twin.contents:
            return twin
        private = [
            content for content in twin.contents if not (content.erased or is_file(content.path))
        ]
        if is_past:  # what was public then may be private again
            self.private.note(twin.id, [content.path for content in private])
        else:
            self.note(twin)
        opened = await self.records(private, timeout_seconds, is_past=is_past)
        return replace(twin, opened=tuple(opened))

    async def twins(self, twins: AsyncGenerator[Twin]) -> AsyncGenerator[Twin]:
        """Yields the same twins with their private values."""
        async with aclosing(twins):
            async for twin in twins:
                yield await self.twin(twin, None, is_past=False)

    async def records(
        self, contents: Sequence[Content], timeout_seconds: float | None, *, is_past: bool
    ) -> list[OpenedContent]:
        """Opens the version that each record names, asking each node once."""
        wanted = {content.reference: frozenset(content.present_holders) for content in contents}
        # A past record says nothing about who may read today.
        asked = {
            key: holders
            for key, holders in wanted.items()
            if is_past or self.holders.own in holders
        }
        opened = await self._once(asked, timeout_seconds)
        return [
            opened.get(key) or OpenedContent(key, error=LedgerError(Code.NOT_A_READER, str(key)))
            for key in wanted
        ]

    async def updates(
        self, updates: AsyncGenerator[TwinUpdate], *, is_endless: bool
    ) -> AsyncGenerator[TwinUpdate]:
        """Yields the same updates with what they put. A history is opened in batches."""
        waiting: list[TwinUpdate] = []
        failure = None
        async with aclosing(updates):
            try:
                async for update in updates:
                    if not waiting and update.kind != "put_content":
                        yield update
                        continue
                    waiting.append(update)
                    if is_endless or len(waiting) == REFERENCES_MAX:
                        batch = waiting
                        waiting = []
                        for twin_update in await self._filled(batch):
                            yield twin_update
            except LedgerError as error:
                failure = error  # the updates before it are valid
        for twin_update in await self._filled(waiting):
            yield twin_update
        if failure is not None:
            raise failure

    async def _filled(self, updates: Sequence[TwinUpdate]) -> list[TwinUpdate]:
        puts = [put_by(twin_update) for twin_update in updates]
        opened = await self._once({key: put[key] for put in puts for key in put}, None)
        for reference in opened:
            self.private.note(reference.twin_id, [reference.path])
        return [
            replace(update, opened=opened[next(iter(put))]) if put else update
            for update, put in zip(updates, puts, strict=True)
        ]

    async def _once(
        self, wanted: Wanted, timeout_seconds: float | None
    ) -> dict[Reference, OpenedContent]:
        search = _Search(wanted)
        if wanted:
            await self._round(search, Patience(self._session, timeout_seconds), _FILL_SECONDS)
        return search.results()

    async def open(
        self, wanted: Wanted, timeout_seconds: float | None
    ) -> dict[Reference, OpenedContent]:
        """Opens versions, and tries again until the timeout while nodes are busy or down."""
        search = _Search(wanted)
        patience = Patience(self._session, timeout_seconds)
        while search.pending:
            await self._round(search, patience, ATTEMPT_SECONDS)
            if not await patience.pause(
                error for key in search.pending for error in search.failures[key]
            ):
                break
        return search.results()

    async def open_one(
        self, reference: Reference, holders: frozenset[str], timeout_seconds: float | None
    ) -> OpenedContent:
        """Opens one version as `open` does, or raises the reason why it cannot be read."""
        opened = (await self.open({reference: holders}, timeout_seconds))[reference]
        if opened.error is not None:
            raise opened.error
        return opened

    async def _round(self, search: "_Search", patience: Patience, node_seconds: float) -> None:
        """Asks the own member's nodes, and then other holders for what is still missing."""
        search.failures = {reference: [] for reference in search.pending}
        members = frozenset[str]().union(*search.pending.values())
        for node in self.holders.nodes(members):
            is_own = self.holders.is_own(node)
            member = self.holders.member(node)
            rest = [
                key
                for key, holders in search.pending.items()
                if is_own or (member in holders and key not in search.refused)
            ]
            while rest:
                try:
                    answers = await self._ask(node, rest, min(node_seconds, patience.remaining))
                except Exception as error:  # noqa: BLE001 - a bad answer may raise anything
                    self._note(search, node, rest, error)
                    break
                for reference, answer in zip(rest, answers, strict=False):
                    self._take(search, node, reference, answer)
                rest = rest[len(answers) :]
        for reference in search.refused.keys() & search.pending.keys():
            search.end(OpenedContent(reference, error=search.refused[reference]))

    async def _ask(
        self, node: RemoteNode, references: Sequence[Reference], seconds: float
    ) -> Sequence[HeldContent]:
        request = ReadHeadersRequest(
            references=[reference.to_message() for reference in references[:REFERENCES_MAX]],
            min_height=self._session.seen.height,
        )
        answers = (await node.content.ReadHeaders(request, timeout=seconds)).contents
        if not 0 < len(answers) <= len(request.references):
            raise LedgerError(Code.ANSWER_UNPROVEN, f"{node.endpoint} answered another request")
        return answers

    def _take(
        self, search: "_Search", node: RemoteNode, reference: Reference, answer: HeldContent
    ) -> None:
        try:
            search.end(_checked(self._session.chain_id, reference, answer))
        except LedgerError as error:
            if error.code is Code.BAD_CONTENT and not isinstance(error, NotAccepted):
                search.end(OpenedContent(reference, error=error))  # the author committed to it
            else:
                self._note(search, node, [reference], error)

    def _note(
        self, search: "_Search", node: RemoteNode, references: Iterable[Reference], error: Exception
    ) -> None:
        failure = self.holders.failure(node, error)
        for reference in references:
            if self.holders.is_final(node, failure):
                search.refused[reference] = failure
            else:
                search.failures[reference].append(failure)


async def opened_proof(proof: Proof, opener: Opener, timeout_seconds: float | None) -> Proof:
    """Returns the proof of a record with the header, and the value, that a holder gives for it.

    Raises:
        LedgerError: CONTENT_NOT_FOUND; BAD_CONTENT; the reason why it cannot be read.
    """
    content = proven_content(proof)
    holders = frozenset(content.present_holders)
    return with_opened(proof, await opener.open_one(content.reference, holders, timeout_seconds))


def proven_content(proof: Proof) -> Content:
    """Returns the record of the private value or file in a proof, or raises CONTENT_NOT_FOUND."""
    content = openings.content_of(proof.proven.disclosed)
    if content is None:
        path = proof.proven.claim.facts["key"].partition("/")[2]
        raise LedgerError(Code.CONTENT_NOT_FOUND, path)
    return content


def with_opened(proof: Proof, opened: OpenedContent) -> Proof:
    """Adds a holder's answer to the proof of its record, or raises BAD_CONTENT."""
    reference = opened.reference
    value = [] if reference.is_file else [canonical.encode(opened.value)]
    try:
        return with_opening(proof, [opened.header, *value])
    except LedgerError:  # the bytes were checked already
        raise LedgerError(Code.BAD_CONTENT, f"the author of {reference} stored no value") from None


class _Search:
    """The versions of one call: those that are pending, with their failures, and the ended ones."""

    def __init__(self, wanted: Wanted) -> None:
        self.pending: dict[Reference, frozenset[str]] = dict(wanted)
        self.failures: dict[Reference, list[LedgerError]] = {}
        self.refused: dict[Reference, LedgerError] = {}
        self._ended: dict[Reference, OpenedContent] = {}

    def end(self, opened: OpenedContent) -> None:
        del self.pending[opened.reference]
        self._ended[opened.reference] = opened

    def results(self) -> dict[Reference, OpenedContent]:
        errors = {key: most_telling(key, self.failures[key]) for key in self.pending}
        return self._ended | {key: OpenedContent(key, error=error) for key, error in errors.items()}


def _checked(chain_id: bytes, reference: Reference, answer: HeldContent) -> OpenedContent:
    """Checks a node's answer against the commitment.

    Raises:
        LedgerError: the node's refusal; CONTENT_MISMATCH; BAD_CONTENT if it is the author's fault.
    """
    if answer.HasField("error"):
        raise from_message(answer.error)
    header = header_module.open_header(chain_id, reference, answer.header)
    opened = OpenedContent(reference, size=header.size, header=answer.header)
    if reference.is_file:
        return replace(opened, media_type=header.media_type, name=header.name)
    header.check_whole([answer.value])
    try:
        value = canonical.decode(answer.value)
    except LedgerError:
        return replace(opened, mismatch="its author stored bytes that are no value")
    return replace(opened, value=value, mismatch=from_node(answer.mismatch, _MISMATCH_LENGTH_MAX))

"""Finds the nodes of members. Unlike other calls, one about content cannot go to any node."""

import asyncio
from collections.abc import AsyncGenerator, Iterable
from typing import Any, Final

import grpc.aio

from twinledger.client.connection.attempts import Deadline, Pauses
from twinledger.client.connection.failures import NotSigned
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.records.content import HeldPath
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.rpc import RETRYABLE, end_if_cancelled, from_answer
from twinledger.v1.content_service_pb2 import ListHeldRequest, ListHeldResponse

_FINAL: Final = frozenset(
    {
        Code.ACCESS_DENIED,
        Code.BAD_CONTENT,
        Code.CONTENT_ERASED,
        Code.CONTENT_LOST,
        Code.CONTENT_NOT_FOUND,
        Code.NOT_A_READER,
        Code.TWIN_NOT_FOUND,
    }
)
"""Refusals that every honest holder would repeat."""


class Holders:
    """The nodes that one client may ask about content."""

    def __init__(self, session: Session) -> None:
        self._session = session

    @property
    def own(self) -> str:
        """The member of this client's identity."""
        return self._session.identity.member if self._session.identity else ""

    def member(self, node: RemoteNode) -> str:
        """Returns a node's member."""
        return self._session.nodes.member_of(node.endpoint)

    def nodes(self, members: Iterable[str]) -> list[RemoteNode]:
        """Returns the known nodes of the own member, and then those of `members`."""
        nodes = [node for group in self._session.nodes.by_address() for node in group]
        others = set(members) - {self.own}
        own = [remote_node for remote_node in nodes if self.is_own(remote_node)]
        return own + [remote_node for remote_node in nodes if self.member(remote_node) in others]

    def is_own(self, node: RemoteNode) -> bool:
        """Returns whether a node belongs to the member of this client's identity."""
        return self._session.is_own(node.endpoint)

    def failure(self, node: RemoteNode, error: Exception) -> LedgerError:
        """Converts the error of a call, naming a node that sent something false.

        Raises:
            NotSigned: the error itself, since it is not the node's.
        """
        end_if_cancelled()
        if isinstance(error, NotSigned):
            raise error
        if isinstance(error, TimeoutError):
            return LedgerError(Code.CONNECTION_LOST, f"{node.endpoint} stopped answering")
        failure = from_answer(error, node.address)
        if failure.code is Code.CONTENT_MISMATCH:
            return LedgerError(failure.code, f"{failure.detail}, from {node.endpoint}")
        return failure

    def is_final(self, node: RemoteNode, failure: LedgerError) -> bool:
        """Returns whether a refusal spares other members the question: only the own is believed."""
        return failure.code in _FINAL and self.is_own(node)


async def held_paths(session: Session, member: str) -> AsyncGenerator[HeldPath]:
    """Yields the paths that a member holds, page by page, as any one node reports them."""
    request = ListHeldRequest(member=names.member(member))

    async def attempt(node: RemoteNode, seconds: float) -> ListHeldResponse:
        page: ListHeldResponse = await node.content.ListHeld(request, timeout=seconds)
        if page.next_after and page.next_after <= request.after:
            raise LedgerError(Code.ANSWER_UNPROVEN, "the pages do not advance")
        return page

    while True:
        page = await session.read(attempt)
        for path in page.paths:
            yield HeldPath(path.twin_id, path.path, tuple(path.other_holders))
        if not page.next_after:
            return
        request.after = page.next_after


async def next_message(call: Any, seconds: float) -> Any:
    """Returns a stream's next message, or None at its end. Raises its error, or TimeoutError."""
    async with asyncio.timeout(seconds):
        message = await call.read()
    return None if message is grpc.aio.EOF else message  # type: ignore[attr-defined]


def most_telling(subject: object, failures: Iterable[LedgerError]) -> LedgerError:
    """Returns the error to report when no node gave `subject` and none had the last word."""
    failures = list(failures)
    for code in (Code.CONTENT_MISMATCH, Code.CONTENT_LOST, Code.CONTENT_ERASED):
        if matching := [failure for failure in failures if failure.code is code]:
            return matching[0]
    reasons = dict.fromkeys(failure.summary for failure in failures[:3])
    detail = "; ".join(reasons) or "this client knows no node of a holder"
    return LedgerError(Code.CONTENT_UNAVAILABLE, f"{subject} ({detail})")


class Patience:
    """Limits how long a transfer may stand still. Its whole length is not limited."""

    def __init__(self, session: Session, timeout_seconds: float | None) -> None:
        self.seconds: float = session.seconds(timeout_seconds)
        self._pauses = Pauses(session.nodes)
        self._deadline = Deadline(self.seconds)

    @property
    def remaining(self) -> float:
        """Seconds left without progress."""
        return self._deadline.remaining

    def note_progress(self) -> None:
        """Starts the time anew."""
        self._deadline = Deadline(self.seconds)
        self._pauses.reset()

    async def pause(self, failures: Iterable[LedgerError]) -> bool:
        """Waits before another round of the nodes; returns False if that cannot help."""
        passing = [failure for failure in failures if failure.code in RETRYABLE]
        pause = self._pauses.next(passing[0]) if passing else self.remaining
        if pause >= self.remaining:
            return False
        await asyncio.sleep(pause)
        return True

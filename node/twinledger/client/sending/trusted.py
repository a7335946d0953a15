"""Asks the questions whose answers decide who gets a value.

A proof would have to wait for certification, and a writer may lack the right to one. So an answer
is the word of a trusted node, or else of so many members that one of them is honest. A node is
trusted if it belongs to the client's own member, or to one that the profile names under `trust`.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from twinledger.client.connection.attempts import ATTEMPT_SECONDS, LATE_SECONDS, Deadline, Pauses
from twinledger.client.connection.failures import NotSigned, NotTrusted
from twinledger.client.connection.nodes import RemoteNode, needed
from twinledger.client.connection.session import Session
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.rpc import RETRYABLE, end_if_cancelled, from_answer
from twinledger.v1.consortium_service_pb2 import GetConsortiumRequest

_OF_ONE_NODE: Final = RETRYABLE | {Code.NOT_A_READER}
_TOO_FEW: Final = (
    "your member's node does not answer, and too few other members agree on what is private"
)
_ADVICE: Final = (
    "Try again when more nodes are up, or name a member that may see all your values at the top of"
    ' the profile: trust = ["MEMBER"].'
)

_logger = logging.getLogger(__name__)


async def trusted_answers[Answer](
    session: Session,
    call: Callable[[RemoteNode, float], Awaitable[Answer]],
    substance: Callable[[Answer], bytes],
    timeout_seconds: float | None,
    members: int | None = None,
) -> list[Answer]:
    """Returns a trusted node's answer, or those of enough `members` with the same substance.

    Raises:
        NotTrusted: this client can ask neither a trusted node nor enough members.
        LedgerError: a trusted node's refusal; CONNECTION_LOST if too few agree in time.
    """
    deadline = Deadline(session.seconds(timeout_seconds))
    pauses = Pauses(session.nodes)
    enough = members or _enough_members(session)
    _require_askable(session, enough)
    while True:
        votes: dict[bytes, dict[str, Answer]] = {}
        failures = []
        for node in _in_order(session):
            is_trusted = session.trusts(node.endpoint)
            try:
                answer = await call(node, min(ATTEMPT_SECONDS, deadline.remaining / 2))
            except Exception as error:  # noqa: BLE001 - a bad answer may raise anything
                failures.append(_failure(session, node, error))
                if is_trusted and failures[-1].code not in _OF_ONE_NODE:
                    raise failures[-1] from None
                continue
            if is_trusted:
                return [answer]
            alike = votes.setdefault(substance(answer), {})
            alike[session.nodes.member_of(node.endpoint)] = answer
            if len(alike) >= enough:
                return list(alike.values())
        if not failures or (votes and failures[0].code is not Code.NOT_A_READER):
            failures.insert(0, LedgerError(Code.CONNECTION_LOST, _TOO_FEW, next_step=_ADVICE))
        pause_seconds = pauses.next(failures[0])
        if (
            RETRYABLE.isdisjoint(failure.code for failure in failures)
            or pause_seconds >= deadline.remaining
        ):
            raise failures[0]
        await asyncio.sleep(pause_seconds)


async def has_private_series(session: Session) -> bool:
    """Returns whether the ledger may have protocol 3, by an answer of the last minute.

    A false denial discloses nothing: a sample for a private series is then refused.
    """
    if not session.knows_protocol():
        try:
            await _ask_protocol(session, LATE_SECONDS)
        except NotSigned:
            raise
        except LedgerError as error:
            _logger.info("cannot tell which protocol the ledger has: %s", error.summary)
    return session.allows_private_series


async def require_private_series(session: Session, timeout_seconds: float | None) -> None:
    """Raises PRIVACY_NEEDS_TLS or PROTOCOL_TOO_OLD unless a series can be private by now."""
    session.check_private_write()
    if not session.allows_private_series:
        await session.linearize(timeout_seconds)
        await session.read(partial(_note_protocol, session), timeout_seconds)
    if not session.allows_private_series:
        raise Feature.PRIVATE_SERIES.missing()


async def _ask_protocol(session: Session, seconds: float) -> None:
    ask = partial(_note_protocol, session)
    await trusted_answers(session, ask, lambda _: b"", seconds, session.nodes.needed)
    session.believe_protocol()


async def _note_protocol(session: Session, node: RemoteNode, seconds: float) -> None:
    answer = await node.consortium.GetConsortium(GetConsortiumRequest(), timeout=seconds)
    session.note_protocol(answer.protocol)


def _enough_members(session: Session) -> int:
    """Returns how many other members must agree, however few this client may ask."""
    in_profile = session.profile.members if session.profile else set()
    return max(2, needed(len(session.nodes.ledger_members | in_profile)))


def _require_askable(session: Session, enough: int) -> None:
    askable = sorted(session.nodes.members)
    if len(askable) < enough and not any(map(session.trusts, session.nodes.endpoints)):
        detail = f"this client can ask only {' and '.join(askable)}, and {enough} must agree"
        raise NotTrusted(Code.NODE_NOT_TRUSTED, detail)


def _in_order(session: Session) -> list[RemoteNode]:
    """Returns the own node, the other trusted ones, and the rest. Nodes that failed come last."""
    session.nodes.first()  # it raises if the client is closed

    def rank(node: RemoteNode) -> tuple[bool, bool, bool]:
        endpoint = node.endpoint
        return session.spares(endpoint), not session.is_own(endpoint), not session.trusts(endpoint)

    return sorted((node for nodes in session.nodes.by_address() for node in nodes), key=rank)


def _failure(session: Session, node: RemoteNode, error: Exception) -> LedgerError:
    end_if_cancelled()
    if isinstance(error, NotSigned):
        raise error
    failure = from_answer(error, node.address)
    if failure.code in RETRYABLE:
        session.spare(node.endpoint)
    return failure

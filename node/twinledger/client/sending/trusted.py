"""Asks the questions whose answers decide who gets a sample.

A proof would have to wait for certification, and a writer may lack the right to one. So an answer
is the word of the own member's node, or else of so many members that one of them is honest.

Public samples must get through a single node, though. So one member's lone word lets them go out if
no other member answers, and neither another member nor the user has ever told of protocol 3.
Refusing would not stop that member from denying the protocol, and demanding a proof of it would
make the writes of released programs depend on certification. The client warns instead, also if that
member denies the protocol.

The only member that has nodes is believed in everything, since there is nobody else to ask. It
could withhold the heads that show later members, so the client warns of that too.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from twinledger.client.connection.attempts import ATTEMPT_SECONDS, LATE_SECONDS, Deadline, Pauses
from twinledger.client.connection.failures import (
    RETRYABLE,
    NotSigned,
    end_if_cancelled,
    from_answer,
)
from twinledger.client.connection.nodes import RemoteNode, needed
from twinledger.client.connection.session import Session
from twinledger.client.connection.warning import warn
from twinledger.inputs.findings import Finding
from twinledger.ledger import names
from twinledger.ledger.errors import Code, LedgerError
from twinledger.v1.consortium_service_pb2 import GetConsortiumRequest

_OF_ONE_NODE: Final = RETRYABLE | {Code.NOT_A_READER}
_TOO_FEW: Final = (
    "too few members' nodes agree on who may get the samples;"
    " this client needs your member's node, or those of several others"
)
_LONE_WORD: Final = (
    "only {} which series are private, and could lie to get their samples."
    " Reach your member's node, or set TWINLEDGER_EXPECT_PROTOCOL_3=1 to refuse such writes."
)
_OTHERS_SECONDS_MIN: Final = 0.25
"""The least time for other members, so that a recipient cannot silence them by being slow."""
_SPARED_SECONDS: Final = 15.0
"""How long a node that has failed is asked last."""


async def has_private_series(session: Session) -> bool:
    """Returns whether the ledger may have protocol 3, by an answer of the last minute."""
    session.needs_protocol = True
    if not session.knows_protocol() and (node := await ask_protocol(session)):
        session.forward_through(node.endpoint)
    return session.has_protocol_3


async def ask_protocol(session: Session) -> RemoteNode | None:
    """Notes the protocol by the own node, which it returns, or else by two others."""
    nodes = _in_order(session)
    for node in nodes[: 3 if session.is_own(nodes[0].endpoint) else 2]:
        try:
            request = GetConsortiumRequest()
            answer = await node.consortium.GetConsortium(request, timeout=LATE_SECONDS / 2)
            session.note_protocol(node.endpoint, answer.protocol, is_believed=True)
        except Exception as error:  # noqa: BLE001 - a bad answer may raise anything
            _failure(session, node, error)
            continue
        if session.is_own(node.endpoint):
            return node
    return None


async def reports_protocol_3(session: Session, node: RemoteNode, seconds: float) -> bool:
    """Asks a node for the protocol, and returns whether its member has ever reported number 3."""
    answer = await node.consortium.GetConsortium(GetConsortiumRequest(), timeout=seconds)
    session.note_protocol(node.endpoint, answer.protocol)
    return session.member_of(node.endpoint) in session.reporters.members


def is_protocol_3_confirmed(session: Session) -> bool:
    """Returns whether protocol 3 is more than the claim of one among several other members."""
    members = session.reporters.members
    if session.expects_protocol_3 or (session.identity and session.identity.member in members):
        return True
    return len(members) >= min(2, _enough_members(session))


async def ask_besides(
    session: Session,
    member: str,
    call: Callable[[RemoteNode, float], Awaitable[object]],
    seconds: float,
) -> set[str]:
    """Calls as many members as must agree with one, and all others if one of them fails.

    Returns that one and those that answered in a part of `seconds`. Nodes that have just failed are
    left out.
    """
    answered, enough = {member}, _enough_members(session)

    async def ask(node: RemoteNode) -> None:
        try:
            await call(node, min(LATE_SECONDS, max(_OTHERS_SECONDS_MIN, seconds / 5)))
            answered.add(session.member_of(node.endpoint))
        except Exception as error:  # noqa: BLE001 - a bad answer may raise anything
            _failure(session, node, error)

    nodes = [
        each
        for each in _in_order(session)
        if session.member_of(each.endpoint) not in answered
        and session.spared.get(each.endpoint, 0.0) <= time.monotonic()
    ]
    for group in (nodes[: enough - 1], nodes[enough - 1 :]):
        if len(answered) < enough:
            await asyncio.gather(*map(ask, group))
    return answered


async def trusted_answers[Answer](
    session: Session,
    call: Callable[[RemoteNode, float], Awaitable[Answer]],
    substance: Callable[[Answer], bytes],
    seconds: float | None,
    members: int | None = None,
    *,
    takes_lone_word: bool = False,
    recipient: RemoteNode | None = None,
) -> list[Answer]:
    """Returns the own member's answer, or those of enough `members` with the same substance.

    If it `takes_lone_word` for samples to a `recipient`, that must be the recipient's word.
    """
    deadline, pauses = Deadline(session.seconds(seconds)), Pauses(session.nodes)
    while True:
        votes: dict[bytes, dict[str, Answer]] = {}
        failures = []
        lone = await _lone_member(session, recipient, deadline) if takes_lone_word else None
        # The lone member comes first, so that no other's answer is passed over.
        for node in sorted(_in_order(session), key=lambda n: session.member_of(n.endpoint) != lone):
            try:
                answer = await call(node, min(ATTEMPT_SECONDS, deadline.remaining / 2))
            except Exception as error:  # noqa: BLE001 - a bad answer may raise anything
                failures.append(_failure(session, node, error))
                if session.is_own(node.endpoint) and failures[-1].code not in _OF_ONE_NODE:
                    raise failures[-1] from None
                continue
            if session.is_own(node.endpoint):
                return [answer]
            if session.member_of(node.endpoint) == lone and not is_protocol_3_confirmed(session):
                warn_if_too_few(session, {lone} if recipient else set())
                return [answer]
            alike = votes.setdefault(substance(answer), {})
            alike[session.member_of(node.endpoint)] = answer
            if len(alike) >= (members or _enough_members(session)):
                warn_if_too_few(session, set() if members else {*alike})
                return [*alike.values()]
        if not failures or (votes and failures[0].code is not Code.NOT_A_READER):
            failures.insert(0, LedgerError(Code.CONNECTION_LOST, _TOO_FEW))
        pause_seconds = pauses.next(failures[0])
        if RETRYABLE.isdisjoint(it.code for it in failures) or pause_seconds >= deadline.remaining:
            raise failures[0]
        await asyncio.sleep(pause_seconds)


async def _lone_member(
    session: Session, recipient: RemoteNode | None, deadline: Deadline
) -> str | None:
    """Returns the only member that has reported protocol 3, if no other answers.

    Raises:
        LedgerError: CONNECTION_LOST if the recipient is among the silent ones, so that it is left.
    """
    ask = partial(reports_protocol_3, session)
    if not session.has_protocol_3:
        await session.ask(ask, deadline.remaining)
    if not session.has_protocol_3 or is_protocol_3_confirmed(session):
        return None
    [member] = session.reporters.members
    if len(await ask_besides(session, member, ask, deadline.remaining)) > 1:
        return None
    if recipient and session.member_of(recipient.endpoint) != member:
        raise LedgerError(Code.CONNECTION_LOST, _TOO_FEW)
    return member


def warn_if_too_few(session: Session, members: set[str]) -> None:
    """Warns once if samples go out on the word of other members that could all be lying."""
    if session.has_warned_of_lone_word or (session.identity and session.identity.member in members):
        return
    if 0 < len(members) < max(2, _enough_members(session)):
        session.has_warned_of_lone_word, who = True, " and ".join(sorted(members))
        text = _LONE_WORD.format(f"{who} {'say' if len(members) > 1 else 'says'}")
        warn([Finding("PRIVACY_UNCONFIRMED", text, member=min(members))], may_raise=False)


def _enough_members(session: Session) -> int:
    """Returns how many other members must agree, however few this client may ask."""
    by_ledger = session.nodes.certified_members or set(session.owners.values())
    nodes = session.profile.nodes if session.profile else ()
    count = len(by_ledger | {names.owner_of(each.node_id) for each in nodes})
    return needed(count if by_ledger and not session.expects_protocol_3 else max(2, count))


def _in_order(session: Session) -> list[RemoteNode]:
    session.nodes.first()  # it raises if the client is closed
    nodes, now = [node for each in session.nodes.by_address() for node in each], time.monotonic()
    spared = {endpoint for endpoint, until in session.spared.items() if until > now}
    return sorted(nodes, key=lambda it: (it.endpoint in spared, not session.is_own(it.endpoint)))


def _failure(session: Session, node: RemoteNode, error: Exception) -> LedgerError:
    end_if_cancelled()
    if isinstance(error, NotSigned):
        raise error
    session.spared[node.endpoint] = time.monotonic() + _SPARED_SECONDS
    return from_answer(error, node.address)

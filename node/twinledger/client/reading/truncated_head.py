"""Detects that a recovery cut off the head that this client trusts.

A node cannot detect this: it receives only the head's size, and answers from its own history. So
when a node's history does not extend the trusted head, the client has the node prove its newest
head from genesis, and checks whether a quorum of the members opened an epoch that forks below the
trusted head. The client reports this and never switches to the new epoch by itself: it does not
abandon certified history just because others did.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

import grpc.aio

from twinledger.client.connection.attempts import Deadline
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.proofs import head as head_question
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.checkpoint import epoch_of, head_of
from twinledger.core.proofs import light_client
from twinledger.core.proofs.checking.trust import TrustState
from twinledger.system.rpc import end_if_cancelled, from_answer
from twinledger.v1 import ledger_service_pb2 as pb

_OTHER_BRANCH: Final = frozenset({Code.HEAD_CONFLICT, Code.PROOF_NOT_ANCHORED})
"""The errors that occur once the new epoch has reached the trusted head's size. Until then the node
answers HEIGHT_NOT_REACHED, like any node that is behind."""


@asynccontextmanager
async def detecting_truncation(
    node: RemoteNode, seconds: float, trust: TrustState | None
) -> AsyncIterator[None]:
    """Wraps a request for a proof that starts at a trusted head, and its verification.

    Args:
        node: The node that is asked.
        seconds: The time allowed for the request and for this check together.
        trust: The trusted head; None if only the chain id is known.

    Raises:
        LedgerError: PROOF_TRUNCATED instead of the error raised inside, if a recovery caused it.
            All other errors pass unchanged.
    """
    deadline = Deadline(seconds)
    try:
        yield
    except (grpc.aio.AioRpcError, LedgerError) as error:
        if trust is None:
            raise
        code = from_answer(error, node.address).code
        truncation = await _find_truncation(node, deadline, trust, code)
        if truncation is None:
            raise
        raise LedgerError(truncation.code, f"{node.address}: {truncation.detail}") from error


async def _find_truncation(
    node: RemoteNode, deadline: Deadline, trust: TrustState, code: Code
) -> LedgerError | None:
    try:
        if code is Code.HEIGHT_NOT_REACHED:
            if not await _claims_later_epoch(node, deadline, trust):
                return None
        elif code not in _OTHER_BRANCH:
            return None
        message = head_question().to_message(0)
        raw = (await node.ledger.Prove(message, timeout=deadline.remaining)).bundle
        return await asyncio.to_thread(light_client.truncation, raw, trust)
    except grpc.aio.AioRpcError:
        end_if_cancelled()
        return None
    except LedgerError:
        return None  # the node proved nothing, so the original error applies


async def _claims_later_epoch(node: RemoteNode, deadline: Deadline, trust: TrustState) -> bool:
    """Returns whether the node claims a later epoch; the claim only prompts a request for proof."""
    answer = await node.ledger.GetHead(pb.GetHeadRequest(), timeout=deadline.remaining)
    if not answer.certificate:
        return False
    return epoch_of(head_of(answer.certificate).origin) > trust.consortium.epoch

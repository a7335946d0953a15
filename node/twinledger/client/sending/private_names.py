"""Asks which names a member has in private, before a client creates twins with public values.

A node refuses a new public name on a twin with private data, and any write to a twin that does not
exist. A client that creates missing twins would pass both checks with a mistyped id.
"""

from collections.abc import Collection, Iterable
from functools import partial
from itertools import batched
from typing import Final, NamedTuple

from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.sending.trusted import trusted_answers
from twinledger.core.ledger.escapes import path_name, twin_name
from twinledger.core.ledger.untrusted import printable
from twinledger.core.twins.private.names import private_twins
from twinledger.v1 import ledger_service_pb2 as pb

_NAMES_AT_ONCE: Final = 500
_ID_LENGTH_MAX: Final = 200


class PrivateNames(NamedTuple):
    """The names that a member has in private, or is about to.

    Attributes:
        twins: A twin for each of the names that is private; empty if the caller may not see it.
        has_private_data: Whether the member has anything in private, under whatever name.
    """

    twins: dict[str, str]
    has_private_data: bool

    def describe(self, name: str) -> str:
        """Returns the words for a name that is private."""
        twin_id = self.twins[name]
        return f"{path_name(name)} is private on {twin_name(twin_id) if twin_id else 'a twin'}"


async def find_private_names(
    session: Session,
    names: Iterable[str],
    planned: Collection[tuple[str, str]],
    timeout_seconds: float | None,
) -> PrivateNames:
    """Returns which names are private for the own member, on any twin.

    `planned` has the twins and names that the caller is about to make private. Raises as
    `trusted_answers`.
    """
    distinct_names = sorted(set(names))
    twins = private_twins(distinct_names, sorted(planned))
    has_private_data = bool(planned)
    for page in batched(distinct_names, _NAMES_AT_ONCE, strict=False):
        ask = partial(_ask, pb.FindPrivateNamesRequest(names=page))
        answer, *_ = await trusted_answers(session, ask, _substance, timeout_seconds)
        has_private_data |= answer.has_private_data
        for match in answer.names:
            twins.setdefault(match.name, printable(match.twin_id, _ID_LENGTH_MAX))
    return PrivateNames(twins, has_private_data)


async def _ask(
    request: pb.FindPrivateNamesRequest, node: RemoteNode, seconds: float
) -> pb.FindPrivateNamesResponse:
    answer: pb.FindPrivateNamesResponse
    answer = await node.ledger.FindPrivateNames(request, timeout=seconds)
    return answer


def _substance(answer: pb.FindPrivateNamesResponse) -> bytes:
    return answer.SerializeToString()

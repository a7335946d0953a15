"""Asks which paths take a plain value that is not declared public. The question has no value."""

from collections.abc import Collection, Mapping
from functools import partial
from itertools import batched, groupby
from operator import itemgetter
from typing import Final

from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.sending.plain_values import SERIES, TwinPath
from twinledger.client.sending.trusted import trusted_answers
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import printable
from twinledger.core.twins.operations.exposure import HOW_TO_PUBLISH, NEW_NAME
from twinledger.v1 import ledger_service_pb2 as pb

_PATHS_AT_ONCE: Final = 500
_NAME_LENGTH_MAX: Final = 200


async def path_refusals(
    session: Session,
    paths: Collection[TwinPath],
    timeout_seconds: float | None,
    new_models: Mapping[str, str] | None = None,
) -> dict[TwinPath, LedgerError]:
    """Returns why nodes would refuse a value, for each of `paths` that is not public.

    `new_models` has the model of each twin that this client is creating. Raises as
    `trusted_answers`.
    """
    refusals = {}
    for page in batched(sorted(paths), _PATHS_AT_ONCE, strict=False):
        request = pb.CheckPathsRequest()
        for twin_id, own in groupby(page, itemgetter(0)):
            model = new_models.get(twin_id) if new_models else None
            request.twins.add(twin_id=twin_id, paths=[path for _, path in own], new_model=model)
        ask = partial(_ask, request, len(page))
        substance = pb.CheckPathsResponse.SerializeToString
        answers = await trusted_answers(session, ask, substance, timeout_seconds)
        for path, status in zip(page, answers[0].statuses, strict=True):
            if status != pb.PATH_STATUS_PUBLIC:
                refusals[path] = _refusal(path, status)
    return refusals


async def private_names(
    session: Session, paths: Collection[TwinPath], timeout_seconds: float | None
) -> dict[TwinPath, LedgerError]:
    """Returns the refusals that the names of `paths` cause, for a check ahead of a long write.

    It returns none if the nodes do not know the question, as those of release 1.2.0.
    """
    try:
        refusals = await path_refusals(session, paths, timeout_seconds)
    except LedgerError as error:
        if error.code is not Code.BAD_REQUEST:
            raise
        return {}
    return {
        path: refusal
        for path, refusal in refusals.items()
        if refusal.code is Code.PROPERTY_IS_PRIVATE
    }


def new_name_refusal(path: TwinPath) -> LedgerError:
    """Returns the refusal of a new public property or series beside private data."""
    return _refusal(path, pb.PATH_STATUS_NEW)


async def _ask(
    request: pb.CheckPathsRequest, count: int, node: RemoteNode, seconds: float
) -> pb.CheckPathsResponse:
    answer: pb.CheckPathsResponse = await node.ledger.CheckPaths(request, timeout=seconds)
    if len(answer.statuses) != count:
        raise LedgerError(Code.ANSWER_UNPROVEN, "it is about other paths")
    return answer


def _refusal(twin_path: TwinPath, status: int) -> LedgerError:
    twin_id, path = (printable(text, _NAME_LENGTH_MAX) for text in twin_path)
    name = f"the series {path.removeprefix(SERIES)}" if path.startswith(SERIES) else path
    match status:
        case pb.PATH_STATUS_NO_TWIN:
            return LedgerError(Code.TWIN_NOT_FOUND, twin_id)
        case pb.PATH_STATUS_PRIVATE_SERIES:
            return LedgerError(Code.SERIES_IS_PRIVATE, f"{path.removeprefix(SERIES)} of {twin_id}")
        case pb.PATH_STATUS_NEW:
            return LedgerError(Code.PROPERTY_IS_PRIVATE, f"{name} of {twin_id} {NEW_NAME}")
    detail = f"{name} of {twin_id} has a name that is or was private. "
    if not path.startswith(SERIES):
        detail += "If that property is still private, only your own member's node takes a value. "
        detail += "Otherwise: "
    detail += HOW_TO_PUBLISH
    return LedgerError(Code.PROPERTY_IS_PRIVATE, detail)

"""CheckPaths: tells a client for which paths the screening would let a plain value pass."""

from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import PATH_DEPTH_MAX
from twinledger.core.ledger.names import PropertyPath, Section, TwinId
from twinledger.core.ledger.state import CountedState
from twinledger.core.twins import state_keys, tallies
from twinledger.core.twins.operations.exposure import PlainValue, is_new, is_private
from twinledger.core.twins.operations.lifecycle import Change
from twinledger.core.twins.operations.series_exposure import has_default, has_private_name
from twinledger.core.twins.private.defaults import find_default
from twinledger.core.twins.records import Action
from twinledger.v1 import ledger_service_pb2 as pb

_PATHS_MAX: Final = 2_000
_SERIES: Final = "telemetry"


def check_paths(
    state: CountedState, request: pb.CheckPathsRequest, member: str
) -> pb.CheckPathsResponse:
    """Returns the status of each path for a writer of a member."""
    if max(len(request.twins), sum(len(paths.paths) for paths in request.twins)) > _PATHS_MAX:
        raise LedgerError(Code.BAD_REQUEST, f"at most {_PATHS_MAX:,} paths")
    statuses: list[pb.PathStatus.ValueType] = []
    for twin in request.twins:
        twin_id = TwinId(twin.twin_id)
        if state.get(state_keys.twin_key(twin_id)) is not None:
            has_private_model = has_default(state, twin_id)
        elif twin.HasField("new_model"):
            has_private_model = find_default(state, member, twin.new_model) is not None
        else:
            statuses += [pb.PATH_STATUS_NO_TWIN] * len(twin.paths)
            continue
        statuses += [_status(state, twin_id, path, has_private_model) for path in twin.paths]
    return pb.CheckPathsResponse(statuses=statuses)


def _status(
    state: CountedState, twin_id: TwinId, path: str, has_private_model: bool
) -> pb.PathStatus.ValueType:
    # A path that is invalid or too deep is not refused here: it may lie below a private one.
    top, *segments = path.split("/", PATH_DEPTH_MAX + 1)[: PATH_DEPTH_MAX + 1]
    name = PropertyPath("/".join(segments))
    is_sample = top == _SERIES
    if not is_sample and top not in Section:
        raise LedgerError(Code.BAD_REQUEST, "a path begins with reported, desired or telemetry")
    if is_sample and (has_private_model or tallies.is_private_series(state, twin_id, name)):
        return pb.PATH_STATUS_PRIVATE_SERIES
    sections = list(Section) if is_sample else [Section(top)]
    changes = [Change(name, section, Action.SET, None) for section in sections]
    values = [PlainValue(0, twin_id, change, is_sample) for change in changes]
    if any(is_private(state, value) for value in values):
        return pb.PATH_STATUS_PRIVATE_NAME
    if not is_sample and has_private_name(state, values[0]):
        return pb.PATH_STATUS_PRIVATE_NAME
    return pb.PATH_STATUS_NEW if is_new(state, values[0]) else pb.PATH_STATUS_PUBLIC

"""FindPrivateNames: tells a client which names its member has in private, on any twin."""

from collections.abc import Iterator
from itertools import chain, islice
from typing import Final

from twinledger.core.ledger.content.reference import is_file
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.twins.operations.exposure import HOW_TO_PUBLISH
from twinledger.core.twins.private.bindings import PRIVATE_TWINS, PrivateTwin
from twinledger.core.twins.private.collections import COLLECTIONS, Collection, named_holders
from twinledger.core.twins.private.defaults import load_private_models
from twinledger.core.twins.private.names import private_twins
from twinledger.core.twins.reading import load_twin
from twinledger.core.twins.state_kinds import HELD
from twinledger.core.twins.visibility import Visibility
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.v1 import ledger_service_pb2 as pb

_NAMES_MAX: Final = 2_000
_RECORDS_MAX: Final = 1_000_000
"""The most records of one kind that a call examines, since the state has no index of names."""


def find_private_names(
    visibility: Visibility[ChainReader], request: pb.FindPrivateNamesRequest
) -> pb.FindPrivateNamesResponse:
    """Returns the requested names that are or were private for the caller's member."""
    if len(request.names) > _NAMES_MAX:
        raise LedgerError(Code.BAD_REQUEST, f"at most {_NAMES_MAX:,} names")
    state, member = visibility.state, visibility.reader.member
    private = chain(_properties(state, member), _series(state, member))
    matches = private_twins(request.names, private)
    response = pb.FindPrivateNamesResponse(has_private_data=_has_private_data(state, member))
    for name, twin_id in matches.items():
        is_visible = visibility.knows(TwinId(twin_id))
        response.names.add(name=name, twin_id=twin_id if is_visible else "")
    return response


def _has_private_data(state: ChainReader, member: str) -> bool:
    has_models = bool(load_private_models(state, member))
    return has_models or any(_held_keys(state, member)) or any(_series(state, member))


def _held_keys(state: ChainReader, member: str) -> Iterator[bytes]:
    return _bounded(state.scan_index(HELD, f"{member}/".encode()))


def _properties(state: ChainReader, member: str) -> Iterator[tuple[str, str]]:
    """Yields the twins and names of the private properties that a member holds or held."""
    for key in _held_keys(state, member):
        twin_id, _, path = key.decode().partition("/")
        if not is_file(path):
            yield twin_id, path.partition("/")[2]


def _series(state: ChainReader, member: str) -> Iterator[tuple[str, str]]:
    """Yields the private series, with their twins, of twins that a member owns or reads one of."""
    collections = (Collection.decode(raw) for _, raw in _bounded(state.scan(COLLECTIONS)))
    held = {
        collection.id for collection in collections if member in named_holders(collection.readers)
    }
    for key, raw in _bounded(state.scan(PRIVATE_TWINS)):
        twin_id = TwinId(key.removeprefix(PRIVATE_TWINS).decode())
        twin = PrivateTwin.decode(raw)
        if held.intersection(twin.collections) or load_twin(state, twin_id).owner == member:
            yield from ((twin_id, series) for series in twin.series)


def _bounded[Record](records: Iterator[Record]) -> Iterator[Record]:
    yield from islice(records, _RECORDS_MAX)
    if next(records, None) is not None:
        detail = (
            f"a node compares a new twin's names with at most {_RECORDS_MAX:,} private values or"
            f" twins, so check each id yourself. {HOW_TO_PUBLISH}"
        )
        raise LedgerError(Code.BAD_REQUEST, detail)

"""Counts derived from a twin's records, stored beside them so that execution never scans.

They are in no tree, because they can be recounted from the records, as the installation of a
snapshot does. Their keys resemble the common prefixes of the counted records:

* ``property/ID/SECTION/FOLDER``: the properties and folders directly in a folder of paths;
  a path with a count has properties below it;
* ``relationship/ID``: the outgoing relationships of a twin;
* ``telemetry/ID``: the series of a twin;
* ``relationship/ID/NAME``: those of one name, also without a model, since a twin may get one;
* ``relationship/ID/NAME/``: the sum of their targets' ids, each read as a big-endian number. While
  there is only one, this is its target, which rules need to know;
* ``content/ID``: the private properties and files of a twin, erased ones included;
* ``present/ID/PATH``, ``erased/ID/PATH``: those at or below a path of at least two segments that
  are not erased, and that are. With a ``/`` appended: the one at that very path;
* ``accepted/MEMBER/model``, ``accepted/MEMBER/twin``: see ``rules.records``;
* ``accepted/MEMBER/followed``: the member's twins that a rule has followed;
* ``fleet/MEMBER``, ``families/MEMBER``: 1 while there is such a record;
* ``private-models/MEMBER``, ``private-twins``: likewise; ``private``: the number of these;
* ``private/ID``: the bytes of the records of a twin's private series;
* ``private/ID/telemetry/PATH``: the private series at or below a path, which may be empty. With a
  ``/`` appended: the one at that very path, and its erased bindings;
* ``custody``: the twins with a record of their custody;
* ``incoming/ID/MEMBER``: the relationships to a twin that a member's identities created.
"""

from __future__ import annotations

from collections.abc import Iterator

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName, TwinId, member_of
from twinledger.core.ledger.state import CountedState, StateDraft
from twinledger.core.twins.records import Origin, relationship_origin

_SECTION_DEPTH = 2
"""The slashes in the key of a section. Sections are never counted."""


def add_property(state: StateDraft, key: bytes) -> None:
    """Counts a new property, given its state key.

    Raises:
        LedgerError: PATH_CONFLICT, if it would lie below or above another property, because a
            reader could not display them as one tree.
    """
    if state.tally(key):
        raise LedgerError(Code.PATH_CONFLICT, f"other properties lie below {_path(key)}")
    for folder in _folders(key):
        if state.count(folder, 1) > 1:
            return  # the folder existed, and so did those above it
        if state.get(folder) is not None:
            raise LedgerError(Code.PATH_CONFLICT, f"{_path(key)} lies below {_path(folder)}")


def remove_property(state: StateDraft, key: bytes) -> None:
    """Removes a property from the counts."""
    for folder in _folders(key):
        if state.count(folder, -1):
            return


def count_relationship(
    state: StateDraft, source_id: TwinId, target_id: TwinId, maker: MemberName, by: int
) -> int:
    """Counts a relationship that is added (`by` is 1) or removed (-1).

    Returns:
        The larger of the source's outgoing count and the target's count from `maker`.
    """
    outgoing = state.count(_outgoing_key(source_id), by)
    return max(outgoing, state.count(f"incoming/{target_id}/{maker}".encode(), by))


def outgoing_count(state: CountedState, source_id: TwinId) -> int:
    """Returns how many relationships a twin has."""
    return state.tally(_outgoing_key(source_id))


def _outgoing_key(source_id: TwinId) -> bytes:
    return f"relationship/{source_id}".encode()


def count_named(state: StateDraft, source_id: TwinId, name: str, target_id: str, by: int) -> int:
    """Adds to the count of a twin's relationships of one name, and returns the sum."""
    key = _named_key(source_id, name)
    state.count(key + b"/", by * int.from_bytes(target_id.encode(), "big"))
    return state.count(key, by)


def only_target(state: CountedState, source_id: TwinId, name: str) -> TwinId | None:
    """Returns the target of a twin's relationship of a name; None unless it has exactly one."""
    key = _named_key(source_id, name)
    if state.tally(key) != 1:
        return None
    total = state.tally(key + b"/")
    return TwinId(total.to_bytes((total.bit_length() + 7) // 8, "big").decode())


def named_count(state: CountedState, source_id: TwinId, name: str) -> int:
    """Returns how many relationships of one name a twin has."""
    return state.tally(_named_key(source_id, name))


def _named_key(source_id: TwinId, name: str) -> bytes:
    return f"relationship/{source_id}/{name}".encode()


def maker_of(origin: Origin) -> MemberName:
    """Returns the member that a relationship counts for: that of its first author."""
    return member_of(origin.authors[0])


def add_relationship(state: StateDraft, key: bytes, raw: bytes) -> None:
    """Counts a relationship, given its key and record in the state."""
    _, source_id, name, target_id = key.decode().split("/")
    maker = maker_of(relationship_origin(raw))
    count_relationship(state, TwinId(source_id), TwinId(target_id), maker, 1)
    count_named(state, TwinId(source_id), name, target_id, 1)


def add_series(state: StateDraft, key: bytes) -> int:
    """Counts a new series, given its state key, and returns how many its twin has."""
    return state.count(b"/".join(key.split(b"/")[:2]), 1)


def remove_series(state: StateDraft, key: bytes) -> None:
    """Removes a series whose samples were all withdrawn from the count."""
    state.count(b"/".join(key.split(b"/")[:2]), -1)


def add_content(state: StateDraft, key: bytes, *, erased: bool) -> None:
    """Counts a new private property or file, given its state key. None is ever removed."""
    state.count(b"/".join(key.split(b"/")[:2]), 1)
    _count_content(state, key, 1, erased=erased)


def mark_content(state: StateDraft, key: bytes, *, erased: bool) -> None:
    """Counts a private property or file as erased, or as put again after that."""
    _count_content(state, key, -1, erased=not erased)
    _count_content(state, key, 1, erased=erased)


def _count_content(state: StateDraft, key: bytes, by: int, *, erased: bool) -> None:
    key = (b"erased/" if erased else b"present/") + key.partition(b"/")[2]
    for path in (key + b"/", key, *_folders(key)):
        state.count(path, by)


def content_count(state: CountedState, twin_id: TwinId) -> int:
    """Returns how many private properties and files a twin has, erased ones included."""
    return state.tally(f"content/{twin_id}".encode())


def meets_content(state: CountedState, twin_id: TwinId, path: str, *, erased: bool) -> bool:
    """Returns whether erased content, or else present content, lies at, above or below a path."""
    key = f"{'erased' if erased else 'present'}/{twin_id}/{path}".encode()
    return state.tally(key) > 0 or any(state.tally(folder + b"/") for folder in _folders(key))


def meets_property(state: CountedState, twin_id: TwinId, path: str) -> bool:
    """Returns whether a public property lies at, above or below a path with its top."""
    key = f"property/{twin_id}/{path}".encode()
    return state.tally(key) > 0 or any(
        state.get(state_key) is not None for state_key in (key, *_folders(key))
    )


def count_private_record(state: StateDraft, key: bytes, by: int) -> None:
    """Counts the record of a member's private models, or that of the number of private twins."""
    state.count(key, by)
    state.count(b"private", by)


def has_private(state: CountedState) -> bool:
    """Returns whether any series or model of the ledger is private."""
    return state.tally(b"private") > 0


def count_private_series(state: StateDraft, key: bytes, grown: int, is_new: bool) -> None:
    """Counts the bytes by which the record of a private series grew, given its state key."""
    twin = b"/".join(key.split(b"/")[:2])
    state.count(twin, grown)
    if is_new:
        for path in [twin + b"/telemetry", key, *_folders(key)]:
            state.count(path, 1)


def count_erased_bindings(state: StateDraft, key: bytes, erased: int) -> None:
    """Sets the number of erased bindings of a private series, given its state key."""
    state.count(key + b"/", 1 + erased - state.tally(key + b"/"))


def private_mark(state: CountedState, twin_id: str, series: str) -> int:
    """Returns 0 for a series that is not private; else 1 more than its erased bindings."""
    return state.tally(f"private/{twin_id}/telemetry/{series}/".encode())


def private_bytes(state: CountedState, twin_id: str) -> int:
    """Returns the size of the records of a twin's private series."""
    return state.tally(f"private/{twin_id}".encode()) if has_private(state) else 0


def private_count(state: CountedState, twin_id: str) -> int:
    """Returns how many private series a twin has, erased ones included."""
    return state.tally(f"private/{twin_id}/telemetry".encode())


def is_private_series(state: CountedState, twin_id: str, series: str) -> bool:
    """Returns whether a series is private."""
    return has_private(state) and private_mark(state, twin_id, series) > 0


def meets_private_series(state: CountedState, twin_id: str, path: str) -> bool:
    """Returns whether a private series lies at, above or below a path without its top."""
    key = f"private/{twin_id}/telemetry/{path}".encode()
    return state.tally(key) > 0 or any(state.tally(folder + b"/") for folder in _folders(key))


def _folders(key: bytes) -> Iterator[bytes]:
    """Yields the folders that contain a property's key, the deepest first."""
    for _ in range(key.count(b"/") - _SECTION_DEPTH - 1):
        key = key.rpartition(b"/")[0]
        yield key


def _path(key: bytes) -> str:
    return key.split(b"/", 3)[3].decode()

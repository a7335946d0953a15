"""Operations on private properties and files: put a version, change the readers, and erase.

They change only records. Nodes move and destroy the bytes afterwards, as those records demand.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

from twinledger.core.consortium.identities import find_identity
from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.operations.context import Context
from twinledger.core.consortium.storing import is_removed
from twinledger.core.ledger import names
from twinledger.core.ledger.content.reference import (
    READERS_MAX,
    checked_commitment,
    content_path,
    is_file,
)
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import PATH_DEPTH_MAX, Limits
from twinledger.core.ledger.names import PropertyPath, Section, TwinId
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.state import CountedState, StateDraft, StateView
from twinledger.core.ledger.wire import optional
from twinledger.core.twins import tallies
from twinledger.core.twins.access import KEEPERS
from twinledger.core.twins.access_rules import Permission, Subject, protocol_of
from twinledger.core.twins.change import chained_salt, origin_of, store_update
from twinledger.core.twins.content.records import (
    HOLDERS_MAX,
    OPEN_PATHS_MAX,
    PATHS_MAX,
    Content,
    ContentVersion,
    Holder,
    content_key,
    find_content,
    version_key,
)
from twinledger.core.twins.content.rights import (
    holders_of,
    is_reader,
    member_of_reader,
    read_readers,
)
from twinledger.core.twins.models import model_of
from twinledger.core.twins.operations.guard import Guard, rules_work
from twinledger.core.twins.operations.kind import TwinOperationKind, Viewer
from twinledger.core.twins.reading import load_active_twin, load_twin
from twinledger.core.twins.rules.protection import protection_of, require_consent
from twinledger.v1 import content_pb2

_READER_WORK: Final = 20
"""The cost of parsing a reader and of looking it up."""


@frozen
class PutContent:
    """Commits to a new version of a private property or a file."""

    twin_id: TwinId
    path: str
    commitment: bytes
    readers: tuple[str, ...]
    erased_through: int
    expected_version: int | None
    observed_at_us: int | None


def _read_put(message: content_pb2.PutContent, limits: Limits) -> PutContent:
    twin_id = names.twin_id(message.twin_id)
    path = content_path(message.path, limits.max_path_depth)
    if not message.readers:
        raise LedgerError(Code.BAD_READERS, "none is named")
    return PutContent(
        twin_id,
        path,
        checked_commitment(message.commitment),
        read_readers(message.readers),
        message.erased_through,
        optional(message, "expected_version"),
        optional(message, "observed_at_us"),
    )


def put(state: StateDraft, operation: PutContent, context: Context) -> Event:
    """Adds a version. Its number is the twin's new version.

    Raises:
        LedgerError: TWIN_NOT_FOUND, TWIN_RETIRED, ACCESS_DENIED, SIGN_OFF_MISSING,
            VERSION_MISMATCH, PARTY_MISSING, the codes of `check_put`, or CONTENT_REPEATED.
    """
    twin = load_active_twin(state, operation.twin_id)
    path = operation.path
    guard = Guard.of(state, twin, context)
    protection = None if is_file(path) else protection_of(state, twin, context)
    guard.require(Permission.WRITE, (path,), operation.expected_version)
    if protection:
        require_consent(state, protection.to_hide(path), context)
    before = check_put(
        state, guard, context.agreed, path, operation.readers, operation.erased_through
    )
    key = version_key(twin.twin_id, path, operation.commitment)
    if state.get(key) is not None:
        raise LedgerError(Code.CONTENT_REPEATED, guard.part(path))

    number = twin.version + 1
    version = ContentVersion(number, context.authors[0].identity)
    state.put(key, version.encode(chained_salt(context, key, None)))
    if before is None:
        tallies.add_content(state, content_key(twin.twin_id, path), erased=False)
    elif before.erased:
        tallies.mark_content(state, content_key(twin.twin_id, path), erased=False)
    content = Content(
        twin_id=twin.twin_id,
        path=path,
        number=number,
        commitment=operation.commitment,
        origin=origin_of(context, operation.observed_at_us),
        readers=operation.readers,
        provider=context.first_member if before is None or before.erased else before.provider,
        holders=() if before is None else before.holders,
        erased_through=operation.erased_through,
        erasure=None if before is None else before.erasure,
    )
    _store(state, content, number, context)
    return store_update(state, twin, context, EventKind.CONTENT_PUT)


def check_put(
    state: CountedState,
    guard: Guard,
    agreed: Consortium,
    path: str,
    readers: tuple[str, ...],
    erased_through: int,
) -> Content | None:
    """Checks a put, apart from the right to write, and returns the path's record if it has one.

    A node calls this too, before it takes the bytes.

    Raises:
        LedgerError: GUARDED_PART, MODEL_VIOLATION, PROPERTY_IS_PUBLIC, PATH_CONFLICT,
            TOO_MUCH_CONTENT, CONTENT_ERASED, NOT_A_READER, READERS_DIFFER, READER_LEFT or
            BAD_READERS.
    """
    before = find_content(state, guard.twin.twin_id, path)
    if guard.rebuilding:
        return before
    if not is_file(path):
        top, _, rest = path.partition("/")
        guard.require_no_guard_inside([path])  # nobody can tell whether the value is a map
        _check_model(state, guard, Section(top), PropertyPath(rest))
    if before is None or before.erased:
        _check_free(state, guard, path)
    if before is None:
        _check_room(state, guard)
    if erased_through != (0 if before is None else before.erased_through):
        detail = f"{guard.part(path)} was not last erased at version {erased_through}, as stated"
        raise LedgerError(Code.CONTENT_ERASED, detail)
    _require_reader(guard, path, readers)
    if before is None or before.erased:
        _check_new_readers(state, agreed, readers)
    elif readers != before.readers:
        present = f" is for {', '.join(before.readers)}" if guard.shows(path) else ""
        raise LedgerError(Code.READERS_DIFFER, guard.part(path) + present)
    return before


def _check_model(state: StateView, guard: Guard, section: Section, path: PropertyPath) -> None:
    model = model_of(state, guard.twin)
    try:
        if model is not None:
            model.property_type(section, path)
    except LedgerError as error:
        raise guard.discreet(error, f"{section}/{path}") from None


def _check_free(state: CountedState, guard: Guard, path: str) -> None:
    twin_id = guard.twin.twin_id
    if tallies.meets_property(state, twin_id, path):
        detail = f"a public property lies at, above or below {guard.part(path)}"
        raise LedgerError(Code.PROPERTY_IS_PUBLIC, detail)
    if tallies.meets_content(state, twin_id, path, erased=False):
        detail = f"another private property or file lies above or below {guard.part(path)}"
        raise LedgerError(Code.PATH_CONFLICT, detail)


def _check_room(state: CountedState, guard: Guard) -> None:
    twin = guard.twin
    first = guard.authors[0]
    is_owner = first.member == twin.owner and first.role in KEEPERS
    if tallies.content_count(state, twin.twin_id) >= (PATHS_MAX if is_owner else OPEN_PATHS_MAX):
        detail = (
            f"{twin.twin_id} may have {PATHS_MAX:,} private properties and files; only its owner's"
            f" admins and operators add one beyond {OPEN_PATHS_MAX:,}"
        )
        raise LedgerError(Code.TOO_MUCH_CONTENT, detail)


def _require_reader(guard: Guard, path: str, readers: Sequence[str]) -> None:
    first = guard.authors[0]
    if not is_reader(readers, first):
        detail = f"{first.identity} is not among the readers of {guard.part(path)}"
        raise LedgerError(Code.NOT_A_READER, detail)


def _check_new_readers(state: StateView, agreed: Consortium, readers: Iterable[str]) -> None:
    for reader in readers:
        member = member_of_reader(reader)
        identity = Subject.parse(reader).identity
        if is_removed(state, member):
            raise LedgerError(Code.READER_LEFT, reader)
        if agreed.member(member) is None:
            raise LedgerError(Code.BAD_READERS, f"there is no member {member}")
        if identity is not None:
            record = find_identity(state, identity)
            if record is None or record.revoked:
                raise LedgerError(Code.BAD_READERS, f"{identity} is unknown or revoked")


@frozen
class ShareContent:
    """Adds and removes readers of a private property or a file."""

    twin_id: TwinId
    path: str
    add: tuple[str, ...]
    remove: tuple[str, ...]
    expected_version: int | None


def _read_share(message: content_pb2.ShareContent, _limits: Limits) -> ShareContent:
    twin_id = names.twin_id(message.twin_id)
    path = content_path(message.path, PATH_DEPTH_MAX)  # the limit may have been lowered meanwhile
    add = read_readers(message.add)
    remove = read_readers(message.remove)
    if not add and not remove:
        raise LedgerError(Code.BAD_READERS, "none is added and none removed")
    return ShareContent(twin_id, path, add, remove, optional(message, "expected_version"))


def share(state: StateDraft, operation: ShareContent, context: Context) -> Event:
    """Changes the readers.

    Raises:
        LedgerError: TWIN_NOT_FOUND, ACCESS_DENIED, SIGN_OFF_MISSING, VERSION_MISMATCH,
            CONTENT_NOT_FOUND, CONTENT_ERASED, NOT_A_READER, BAD_READERS or READER_LEFT.
    """
    twin = load_twin(state, operation.twin_id)
    guard = Guard.of(state, twin, context)
    content = _load_to_administer(state, guard, operation.path, operation.expected_version)
    readers = tuple(sorted({*content.readers, *operation.add}.difference(operation.remove)))
    if not context.rebuilding:
        _require_reader(guard, content.path, content.readers)
        _check_change(state, content, operation, readers)
        _check_new_readers(state, context.agreed, operation.add)
    _store(state, replace(content, readers=readers), twin.version + 1, context)
    return store_update(state, twin, context, EventKind.CONTENT_SHARED)


def _check_change(
    state: StateView, content: Content, operation: ShareContent, readers: Sequence[str]
) -> None:
    for reader in operation.add:
        if reader in content.readers:
            raise LedgerError(Code.BAD_READERS, f"{reader} is a reader already")
    for reader in operation.remove:
        if reader not in content.readers:
            raise LedgerError(Code.BAD_READERS, f"{reader} is not a reader")
    if len(readers) > READERS_MAX:
        raise LedgerError(Code.BAD_READERS, f"there may be at most {READERS_MAX}")
    # Otherwise every copy would be destroyed before an added member could fetch one.
    staying = holders_of(content.readers) & holders_of(readers)
    if all(is_removed(state, member) for member in sorted(staying)):
        raise LedgerError(Code.BAD_READERS, "one of the members that hold it now must remain")


@frozen
class EraseContent:
    """Asks every holder to destroy every version of a private property or a file."""

    twin_id: TwinId
    path: str
    expected_version: int | None
    observed_at_us: int | None


def _read_erase(message: content_pb2.EraseContent, _limits: Limits) -> EraseContent:
    return EraseContent(
        names.twin_id(message.twin_id),
        content_path(message.path, PATH_DEPTH_MAX),
        optional(message, "expected_version"),
        optional(message, "observed_at_us"),
    )


def erase(state: StateDraft, operation: EraseContent, context: Context) -> Event:
    """Removes all readers, and records who erased it.

    Raises:
        LedgerError: TWIN_NOT_FOUND, ACCESS_DENIED, SIGN_OFF_MISSING, VERSION_MISMATCH,
            CONTENT_NOT_FOUND or CONTENT_ERASED.
    """
    twin = load_twin(state, operation.twin_id)
    guard = Guard.of(state, twin, context)
    content = _load_to_administer(state, guard, operation.path, operation.expected_version)
    version = twin.version + 1
    erasure = origin_of(context, operation.observed_at_us)
    erased = replace(content, readers=(), erased_through=version, erasure=erasure)
    _store(state, erased, version, context)
    tallies.mark_content(state, content_key(twin.twin_id, content.path), erased=True)
    return store_update(state, twin, context, EventKind.CONTENT_ERASED)


def _load_to_administer(
    state: StateView, guard: Guard, path: str, expected_version: int | None
) -> Content:
    """Returns content that is not erased, after checking the right to share or erase it."""
    content = find_content(state, guard.twin.twin_id, path)
    writers = [
        author
        for author in guard.authors
        if guard.access.decide(author, Permission.WRITE, path).allowed
    ]
    if content is None and writers:  # a put would reveal it to them too
        raise LedgerError(Code.CONTENT_NOT_FOUND, guard.part(path))
    provider = None if content is None else content.provider
    if any(author.member == provider and author.role in KEEPERS for author in writers):
        guard.require(Permission.WRITE, (path,), expected_version)
    else:
        guard.require(Permission.ADMINISTER, (path,), expected_version)
        # Or one party could destroy the other's copy of a value that both had to sign.
        for sign_off in guard.access.sign_offs(Permission.WRITE, path):
            guard.require_signed(sign_off)
    if content is None or content.erased:
        code = Code.CONTENT_NOT_FOUND if content is None else Code.CONTENT_ERASED
        raise LedgerError(code, guard.part(path))
    return content


def _store(state: StateDraft, content: Content, version: int, context: Context) -> None:
    """Stores a path's record, with the holders that follow from its readers at a twin's version."""
    members = holders_of(content.readers)
    holders = {holder.member: holder for holder in content.holders}
    for member, holder in list(holders.items()):
        if holder.since and member not in members:
            holders[member] = Holder(member, 0, version)
    for member in members:
        known = holders.get(member)
        if known is None or not known.since:
            holders[member] = Holder(member, content.number, 0 if known is None else known.asked)
    # Those that were asked first are dropped. Who has left is unknown to a reader who replays this.
    former = sorted(
        [(holder.asked, holder.member) for holder in holders.values() if not holder.since]
    )
    for _, member in former[: max(0, len(holders) - HOLDERS_MAX)]:
        del holders[member]
    content = replace(content, holders=tuple([holders[member] for member in sorted(holders)]))
    key = content_key(content.twin_id, content.path)
    state.put(key, content.encode(chained_salt(context, key, state.get(key))))


def _work(path: str, readers: Sequence[str], authors: int) -> int:
    return 4 * rules_work(path, authors) + _READER_WORK * len(readers)


def _disclose[
    Message: (content_pb2.PutContent, content_pb2.ShareContent, content_pb2.EraseContent)
](message: Message, viewer: Viewer) -> Message | None:
    return message if viewer.reads(TwinId(message.twin_id), message.path) else None


KINDS: Final = (
    TwinOperationKind(
        message=content_pb2.PutContent,
        read=_read_put,
        apply=put,
        work=1_000,
        extra_work=lambda content, authors: _work(content.path, content.readers, authors),
        protocol=lambda message: protocol_of(message.readers),
        disclose=_disclose,
    ),
    TwinOperationKind(
        message=content_pb2.ShareContent,
        read=_read_share,
        apply=share,
        work=1_000,
        extra_work=lambda content, authors: _work(
            content.path, content.add + content.remove, authors
        ),
        protocol=lambda message: protocol_of([*message.add, *message.remove]),
        disclose=_disclose,
    ),
    TwinOperationKind(
        message=content_pb2.EraseContent,
        read=_read_erase,
        apply=erase,
        work=1_000,
        extra_work=lambda content, authors: _work(content.path, (), authors),
        disclose=_disclose,
    ),
)

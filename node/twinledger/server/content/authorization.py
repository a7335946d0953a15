"""Decides, from one state, who may stage content, read it, and fetch it from this node.

Every function raises unless it is allowed. A commitment alone never opens anything: a version is
found only by its twin, path and author too, and staged content only by the readers that its own
author named.
"""

from twinledger.core.consortium.identities import IdentityRecord, find_identity
from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.content.reference import Reference, Staged, content_path
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName, TwinId
from twinledger.core.ledger.state import CountedState, StateView
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.content.records import Content, find_content, find_version, version_key
from twinledger.core.twins.content.rights import holders_of, may_hold, may_read, read_readers
from twinledger.core.twins.fleets import load_access
from twinledger.core.twins.operations.content import check_put
from twinledger.core.twins.operations.guard import Guard
from twinledger.core.twins.reading import load_active_twin
from twinledger.core.twins.visibility import Visibility
from twinledger.server.replication.uploads import require_expiry


def require_staging(
    state: CountedState, staged: Staged, author: IdentityRecord, own: MemberName, now_us: int
) -> None:
    """Refuses content whose transaction would be refused, or that is another member's to stage.

    Sign-offs are left to the transaction: its other authors are not known yet.
    """
    reference = staged.reference
    if reference.author != author.identity:
        raise LedgerError(Code.ACCESS_DENIED, f"only {reference.author} may stage its content")
    if author.member != own:
        detail = f"content is staged at the node of its author's member, {author.member}"
        raise LedgerError(Code.ACCESS_DENIED, detail)
    _require_put(state, staged, author, now_us)


def require_offer(
    state: CountedState, staged: Staged, sender: MemberName, own: MemberName, now_us: int
) -> None:
    """Refuses staged content that a peer offers, as the author's own node should have."""
    reference = staged.reference
    if reference.member != sender:
        raise LedgerError(Code.ACCESS_DENIED, f"only {reference.member} may offer its content")
    require_peer(state, reference, own, staged)
    if find_version(state, reference) is not None:
        return  # the transaction has overtaken this offer
    author = find_identity(state, reference.author)
    if author is None or author.revoked:
        raise LedgerError(Code.ACCESS_DENIED, f"{reference.author} is unknown or revoked")
    _require_put(state, staged, author, now_us)


def _require_put(state: CountedState, staged: Staged, author: IdentityRecord, now_us: int) -> None:
    reference = staged.reference
    consortium = load_consortium(state)
    require_expiry(staged.expires_at_us, now_us)
    path = content_path(reference.path, consortium.limits.max_path_depth)
    readers = read_readers(staged.readers)
    twin = load_active_twin(state, reference.twin_id)
    access = load_access(state, twin, now_us)
    guard = Guard(twin, access, (author,), rebuilding=False)
    if not access.decide(author, Permission.WRITE, path).allowed:
        detail = f"{author.identity} has no write permission for {guard.part(path)}"
        raise LedgerError(Code.ACCESS_DENIED, detail)
    check_put(state, guard, consortium, path, readers, staged.erased_through)
    if state.get(version_key(twin.twin_id, path, reference.commitment)) is not None:
        raise LedgerError(Code.CONTENT_REPEATED, guard.part(path))


def require_peer(
    state: StateView, reference: Reference, member: MemberName, staged: Staged | None
) -> None:
    """Refuses a member whose nodes may not have a version. `staged` counts until it is put.

    Raises:
        LedgerError: NOT_A_READER, CONTENT_ERASED or CONTENT_NOT_FOUND.
    """
    content = find_content(state, reference.twin_id, reference.path)
    version = find_version(state, reference)
    if content is not None and version is not None:
        _require_not_erased(content, version.number)
        allowed = may_hold(content, member, version.number)
    elif staged is None or staged.reference != reference:
        raise LedgerError(Code.CONTENT_NOT_FOUND, f"that version of {reference}")
    elif content is not None and staged.erased_through < content.erased_through:
        raise LedgerError(Code.CONTENT_ERASED, str(reference))
    else:
        allowed = member in holders_of(staged.readers) and (
            content is None or content.erased or member in holders_of(content.readers)
        )
    if not allowed or load_consortium(state).member(member) is None:
        raise LedgerError(Code.NOT_A_READER, f"{member} may not hold that version of {reference}")


def load_content(visibility: Visibility[StateView], twin_id: TwinId, path: str) -> Content:
    """Returns a path's record. A caller who may not read the path does not learn if it has one.

    Raises:
        LedgerError: TWIN_NOT_FOUND, ACCESS_DENIED or CONTENT_NOT_FOUND.
    """
    visibility.load(twin_id)
    if not visibility.reads(twin_id, path):
        raise LedgerError(Code.ACCESS_DENIED, f"{path} of {twin_id} is hidden from this identity")
    content = find_content(visibility.state, twin_id, path)
    if content is None:
        raise LedgerError(Code.CONTENT_NOT_FOUND, f"{path} of {twin_id}")
    return content


def require_reader(
    visibility: Visibility[StateView], reference: Reference, own: MemberName
) -> None:
    """Refuses a caller who may not have a version, and any caller if this node may not.

    Raises:
        LedgerError: as `load_content`; CONTENT_ERASED, NOT_A_READER or CONTENT_UNAVAILABLE.
    """
    content = load_content(visibility, reference.twin_id, reference.path)
    version = find_version(visibility.state, reference)
    if version is None:
        raise LedgerError(Code.CONTENT_NOT_FOUND, f"that version of {reference}")
    _require_not_erased(content, version.number)
    access = visibility.access(visibility.load(reference.twin_id))
    if not may_read(access, content, visibility.reader, version.number):
        raise LedgerError(Code.NOT_A_READER, str(reference))
    if not may_hold(content, own, version.number):
        detail = f"{own}, whose node was asked, is no holder of {reference}"
        raise LedgerError(Code.CONTENT_UNAVAILABLE, detail)


def _require_not_erased(content: Content, number: int) -> None:
    if number < content.erased_through:
        raise LedgerError(Code.CONTENT_ERASED, f"{content.path} of {content.twin_id}")

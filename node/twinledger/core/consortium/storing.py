"""Checks and stores a changed consortium: its set number, dead names and keys, endorsements.

A node id, a witness key or a log key that has left the consortium is *dead* and never comes back:
somebody may still hold the key, or something that was signed with it. The same goes for a member's
name: identities, twins, rules and proposals refer to members by name, and would then refer to the
name's new owner.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final

from twinledger.consensus import NodeId
from twinledger.core.consortium.distinct import describe_duplicate
from twinledger.core.consortium.members import CONSORTIUM_KEY, Admin, Consortium, Member, Node
from twinledger.core.consortium.nodes import check_certificate_size, check_node_keys
from twinledger.core.consortium.rules import certificate_quorum
from twinledger.core.ledger.canonical import CanonicalValue, MapForm, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.endorsement import Endorsement, KeyEndorsement
from twinledger.core.ledger.names import MemberName
from twinledger.core.ledger.state import StateDraft, StateView, split_leaf

DEAD_MEMBERS: Final = b"dead-member/"
RELEASED: Final = b"released/"
DEAD_NODES: Final = b"dead-node/"
DEAD_KEYS: Final = b"dead-key/"
ENDORSEMENTS: Final = b"endorsement/"
_DEAD_MEMBER = MapForm(height=int, witness_keys=list)
_ENDORSEMENT = MapForm(
    name=str, previous_key=bytes, public_key=bytes, signature=bytes, signer_key=bytes
)


def store(state: StateDraft, before: Consortium, after: Consortium) -> None:
    """Stores a changed consortium, with a new set number if its witness set changed."""
    state.put(CONSORTIUM_KEY, numbered(before, after).encode())


def numbered(before: Consortium, after: Consortium) -> Consortium:
    """Returns the changed consortium, its set number one higher if its witness set changed."""
    number = before.set_number + (_certifying(before) != _certifying(after))
    return replace(after, set_number=number)


def _certifying(consortium: Consortium) -> tuple[object, ...]:
    """Returns the quorum rule and, for each node that cosigns, its key and its member's admins."""
    seats = [
        (member.name, node.node_id, node.witness_key, node.disqualified, member.admins)
        for member in consortium.members
        for node in member.nodes
        if node.cosigns
    ]
    return (consortium.rules.certificate_quorum, *seats)


def check_quorum(after: Consortium) -> None:
    """Raises QUORUM_IMPOSSIBLE if a consortium has fewer usable witness keys than its quorum.

    Nothing could then be certified until a member registers another key.
    """
    seats = [node for _, node in after.nodes if node.cosigns]
    able = sum(not node.disqualified for node in seats)
    needed = max(1, certificate_quorum(after.rules, len(seats)))
    if able < needed:
        detail = f"only {able} members' nodes would sign, {needed} must"
        raise LedgerError(Code.QUORUM_IMPOSSIBLE, detail)


def check_certified_without(before: Consortium, removed: MemberName) -> None:
    """Raises QUORUM_IMPOSSIBLE if a removal could only be certified with the removed member.

    The witnesses before a change certify it, and a member that was voted out cannot be relied on.
    If its key is disqualified, it could not even register the missing key any more.
    """
    seats = [(member, node) for member, node in before.nodes if node.cosigns]
    able = sum(not node.disqualified and member != removed for member, node in seats)
    needed = certificate_quorum(before.rules, len(seats))
    if able < needed:
        detail = f"only {able} members' nodes could certify that {removed} goes, {needed} must"
        raise LedgerError(Code.QUORUM_IMPOSSIBLE, detail)


def check_distinct(members: Sequence[Member]) -> None:
    """Raises MEMBER_CONFLICT if a member's name or a key occurs twice."""
    if fault := describe_duplicate(members):
        raise LedgerError(Code.MEMBER_CONFLICT, fault)


def check_new_member(state: StateView, member: Member) -> None:
    """Refuses a member whose name, node id or any key is dead.

    Raises:
        LedgerError: MEMBER_NAME_USED, NODE_ID_USED, KEY_USED.
    """
    if is_removed(state, member.name):
        raise LedgerError(Code.MEMBER_NAME_USED, member.name)
    for node in member.nodes:
        check_new_node(state, node)
    check_keys_unused(state, [admin.public_key for admin in member.admins])


def is_removed(state: StateView, name: MemberName) -> bool:
    """Returns whether a member of this name was removed."""
    return state.get(DEAD_MEMBERS + name.encode()) is not None


def is_released(state: StateView, name: str) -> bool:
    """Returns whether a vote lets sign-offs be replaced without this removed member."""
    return state.get(RELEASED + name.encode()) is not None


def check_releasable(state: StateView, name: MemberName) -> None:
    """Raises MEMBER_NOT_FOUND or NO_CHANGE unless a removed member is yet to be released."""
    if not is_removed(state, name):
        raise LedgerError(Code.MEMBER_NOT_FOUND, f"{name}, among the removed members")
    if is_released(state, name):
        raise LedgerError(Code.NO_CHANGE, f"a vote has released the sign-offs of {name} already")


def is_dead_node(state: StateView, node_id: NodeId) -> bool:
    """Returns whether a node of this id was on the ledger once, and is no more."""
    return state.get(_dead_node(node_id)) is not None


def removed_members(keys: Iterable[bytes]) -> Iterator[MemberName]:
    """Returns the removed members whose ``dead-member`` keys are among these state keys."""
    start = len(DEAD_MEMBERS)
    return (MemberName(key[start:].decode()) for key in keys if key.startswith(DEAD_MEMBERS))


def check_new_node(state: StateView, node: Node) -> None:
    """Refuses a node with an id or a key that is dead.

    Raises:
        LedgerError: NODE_ID_USED, KEY_USED.
    """
    if is_dead_node(state, node.node_id):
        raise LedgerError(Code.NODE_ID_USED, node.node_id)
    check_keys_unused(state, _keys(node))


def check_keys_unused(state: StateView, keys: Iterable[bytes]) -> None:
    """Raises KEY_USED if one of the keys is dead."""
    for key in keys:
        if state.get(_dead_key(key)) is not None:
            raise LedgerError(Code.KEY_USED, key.hex())


def check_record(node: Node) -> None:
    """Refuses a node's record that would not be valid in a genesis file.

    Raises:
        LedgerError: BAD_KEY, BAD_CERTIFICATE.
    """
    check_node_keys(node)
    for certificate in node.certificates:
        check_certificate_size(certificate.der)


def bury_member(state: StateDraft, member: Member, height: int) -> None:
    """Marks a member's name, its node's id and the keys of its node and admins as dead.

    The dead name also revokes its identities (``identities.find_identity``). Its record keeps the
    witness keys, with which the member may have confirmed that it destroyed content.
    """
    keys: list[CanonicalValue] = [key for node in member.nodes for key in node.vouching_keys]
    state.put(DEAD_MEMBERS + member.name.encode(), _DEAD_MEMBER.encode(height, keys))
    for node in member.nodes:
        bury_node(state, node, height)
    bury_keys(state, [admin.public_key for admin in member.admins], height)


def decode_dead_member(raw: bytes) -> tuple[int, list[bytes]]:
    """Returns the height of a member's removal and its last witness keys; or DATA_DAMAGED."""
    height, keys = split_leaf(_DEAD_MEMBER, raw)
    return height, keys


def bury_node(state: StateDraft, node: Node, height: int) -> None:
    """Marks a node's id and keys as dead."""
    state.put(_dead_node(node.node_id), encode(height))
    bury_keys(state, _keys(node), height)


def bury_keys(state: StateDraft, keys: Iterable[bytes], height: int) -> None:
    """Marks keys as dead."""
    for key in keys:
        state.put(_dead_key(key), encode(height))


def find_endorsement(state: StateView, key: bytes) -> Endorsement | None:
    """Returns the endorsement that introduced this admin key, or that replaced this witness key."""
    raw = state.get(_endorsement_key(key))
    return None if raw is None else decode_endorsement(raw)


def decode_endorsement(raw: bytes) -> Endorsement:
    """Reads the canonical leaf, or raises DATA_DAMAGED."""
    name, previous_key, public_key, signature, signer_key = split_leaf(_ENDORSEMENT, raw)
    return Endorsement(previous_key, public_key, name, signer_key, signature)


def store_admin_endorsement(
    state: StateDraft, member: Member, admin: Admin, supplied: KeyEndorsement | None, origin: str
) -> None:
    """Checks and stores the endorsement of an admin's new key.

    Args:
        state: The state to write to.
        member: The member, with its admins as they are before the change.
        admin: The new admin, or an existing one with its new key.
        supplied: The endorsement in the operation.
        origin: The log whose heads the member's witness signs.

    Raises:
        LedgerError: BAD_ENDORSEMENT.
    """
    endorsement = _checked_endorsement(
        member, None, admin.public_key, member.identity(admin), supplied, origin
    )
    _store_endorsement(state, endorsement.public_key, endorsement)


def store_witness_endorsement(
    state: StateDraft,
    member: Member,
    keys: tuple[bytes, bytes],
    name: str,
    supplied: KeyEndorsement | None,
    origin: str,
) -> None:
    """Checks and stores the endorsement by which a member's witness key replaces another.

    Args:
        state: The state to write to.
        member: The member, with its admins as they are before the change.
        keys: The previous key and the new one.
        name: The name of the witness that has the new key.
        supplied: The endorsement in the operation.
        origin: The log whose heads the witness signs.

    Raises:
        LedgerError: BAD_ENDORSEMENT.
    """
    endorsement = _checked_endorsement(member, *keys, name, supplied, origin)
    _store_endorsement(state, endorsement.previous_key, endorsement)


def _checked_endorsement(
    member: Member,
    previous_key: bytes | None,
    public_key: bytes,
    name: str,
    supplied: KeyEndorsement | None,
    origin: str,
) -> Endorsement:
    """Checks an operation's endorsement. Without a previous key it is that of an admin's key."""
    admins = {admin.name: admin.public_key for admin in member.admins}
    if supplied is None or supplied.admin not in admins:
        raise LedgerError(Code.BAD_ENDORSEMENT, f"{member.name} must endorse the key of {name}")
    signer_key = admins[supplied.admin]
    endorsement = Endorsement(
        previous_key or signer_key, public_key, name, signer_key, supplied.signature
    )
    try:
        endorsement.check(origin)
    except LedgerError:
        detail = f"the signature of {member.name}/{supplied.admin} does not cover this change"
        raise LedgerError(Code.BAD_ENDORSEMENT, detail) from None
    return endorsement


def _store_endorsement(state: StateDraft, key: bytes, endorsement: Endorsement) -> None:
    leaf = _ENDORSEMENT.encode(
        endorsement.name,
        endorsement.previous_key,
        endorsement.public_key,
        endorsement.signature,
        endorsement.signer_key,
    )
    state.put(_endorsement_key(key), leaf)


def _keys(node: Node) -> tuple[bytes, bytes]:
    return node.witness_key, node.log_key


def _dead_node(node_id: NodeId) -> bytes:
    return DEAD_NODES + node_id.encode()


def _endorsement_key(key: bytes) -> bytes:
    return ENDORSEMENTS + key.hex().encode()


def _dead_key(key: bytes) -> bytes:
    return DEAD_KEYS + key.hex().encode()

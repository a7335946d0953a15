"""Keeping a changed consortium: its set number, and what is dead for ever.

A node id, a witness key or a log key that once left the consortium never comes back: somebody may
still hold what was signed with it, or the key itself. Nor does the name of a member: identities,
twins, rules and proposals name members, and would mean whoever took the name.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final

from twinledger.consensus import NodeId
from twinledger.consortium.distinct import common_fault
from twinledger.consortium.members import CONSORTIUM_KEY, Admin, Consortium, Member, Node
from twinledger.consortium.nodes import check_certificate_size, check_node_keys
from twinledger.consortium.rules import certificate_quorum
from twinledger.ledger.canonical import MapForm, encode
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.heads.endorsement import Endorsement, KeyEndorsement
from twinledger.ledger.names import MemberName
from twinledger.ledger.state import StateDraft, StateView, split_leaf

_DEAD_MEMBERS: Final = b"dead-member/"
_ENDORSEMENT = MapForm(
    name=str, previous_key=bytes, public_key=bytes, signature=bytes, signer_key=bytes
)


def store(state: StateDraft, before: Consortium, after: Consortium) -> None:
    """Keeps the consortium; its set number moves on when who certifies changed."""
    state.put(CONSORTIUM_KEY, numbered(before, after).encode())


def numbered(before: Consortium, after: Consortium) -> Consortium:
    """The consortium after a change, its set number one higher when who certifies changed."""
    number = before.set_number + (_certifying(before) != _certifying(after))
    return replace(after, set_number=number)


def _certifying(consortium: Consortium) -> tuple[object, ...]:
    """The quorum and, for each node that cosigns heads, its keys and its member's admins."""
    seats = [
        (member.name, node.node_id, node.witness_key, node.disqualified, member.admins)
        for member in consortium.members
        for node in member.nodes
        if node.cosigns
    ]
    return (consortium.rules.certificate_quorum, *seats)


def check_quorum(after: Consortium) -> None:
    """Refuses, with QUORUM_IMPOSSIBLE, a consortium with fewer witness keys than its quorum.

    Nothing could be certified until a member brings in another key.
    """
    seats = [node for _, node in after.nodes if node.cosigns]
    able = sum(not node.disqualified for node in seats)
    needed = max(1, certificate_quorum(after.rules, len(seats)))
    if able < needed:
        detail = f"only {able} members' nodes would cosign, {needed} must"
        raise LedgerError(Code.QUORUM_IMPOSSIBLE, detail)


def check_certified_without(before: Consortium, removed: MemberName) -> None:
    """Refuses, with QUORUM_IMPOSSIBLE, a removal that could only be certified by who is removed.

    Those before a change certify it. Nobody can count on a member that was voted out; and one of a
    disqualified key that is voted out next could not bring the key that is missing.
    """
    seats = [(member, node) for member, node in before.nodes if node.cosigns]
    able = sum(not node.disqualified and member != removed for member, node in seats)
    needed = certificate_quorum(before.rules, len(seats))
    if able < needed:
        detail = f"only {able} members' nodes could certify that {removed} goes, {needed} must"
        raise LedgerError(Code.QUORUM_IMPOSSIBLE, detail)


def check_distinct(members: Sequence[Member]) -> None:
    """Refuses, with MEMBER_CONFLICT, what two parts of a consortium must not share."""
    if fault := common_fault(members):
        raise LedgerError(Code.MEMBER_CONFLICT, fault)


def check_new_member(state: StateView, member: Member) -> None:
    """Refuses a member whose name, or whose node's id or a key of which is dead.

    Raises:
        LedgerError: MEMBER_NAME_USED, NODE_ID_USED, KEY_USED.
    """
    if is_removed(state, member.name):
        raise LedgerError(Code.MEMBER_NAME_USED, member.name)
    for node in member.nodes:
        check_new_node(state, node)
    check_keys_unused(state, [admin.public_key for admin in member.admins])


def is_removed(state: StateView, name: MemberName) -> bool:
    """Whether a member of this name was removed."""
    return state.get(_DEAD_MEMBERS + name.encode()) is not None


def removed_members(keys: Iterable[bytes]) -> Iterator[MemberName]:
    """The members of whose removal the state keeps a record at these keys."""
    start = len(_DEAD_MEMBERS)
    return (MemberName(key[start:].decode()) for key in keys if key.startswith(_DEAD_MEMBERS))


def check_new_node(state: StateView, node: Node) -> None:
    """Refuses a node with an id or a key that is dead.

    Raises:
        LedgerError: NODE_ID_USED, KEY_USED.
    """
    if state.get(_node_key(node.node_id)) is not None:
        raise LedgerError(Code.NODE_ID_USED, node.node_id)
    check_keys_unused(state, _keys(node))


def check_keys_unused(state: StateView, keys: Iterable[bytes]) -> None:
    """Refuses, with KEY_USED, a key that is dead."""
    for key in keys:
        if state.get(_key_key(key)) is not None:
            raise LedgerError(Code.KEY_USED, key.hex())


def check_record(node: Node) -> None:
    """Refuses a node's record that could not stand in a genesis file.

    Raises:
        LedgerError: BAD_KEY, BAD_CERTIFICATE.
    """
    check_node_keys(node)
    for certificate in node.certificates:
        check_certificate_size(certificate.der)


def bury_member(state: StateDraft, member: Member, height: int) -> None:
    """Makes a member's name and its node's id dead for ever, and all keys that speak for it.

    With the name its identities are revoked (``identities.find_identity``).
    """
    state.put(_DEAD_MEMBERS + member.name.encode(), encode(height))
    for node in member.nodes:
        bury_node(state, node, height)
    bury_keys(state, [admin.public_key for admin in member.admins], height)


def bury_node(state: StateDraft, node: Node, height: int) -> None:
    """Makes a node's id and keys dead for ever."""
    state.put(_node_key(node.node_id), encode(height))
    bury_keys(state, _keys(node), height)


def bury_keys(state: StateDraft, keys: Iterable[bytes], height: int) -> None:
    """Makes keys dead for ever."""
    for key in keys:
        state.put(_key_key(key), encode(height))


def find_endorsement(state: StateView, key: bytes) -> Endorsement | None:
    """The endorsement by which an admin's key came in, or by which a witness's key went."""
    raw = state.get(_endorsement_key(key))
    return None if raw is None else decode_endorsement(raw)


def decode_endorsement(raw: bytes) -> Endorsement:
    """Reads the canonical leaf, or raises DATA_DAMAGED."""
    name, previous_key, public_key, signature, signer_key = split_leaf(_ENDORSEMENT, raw)
    return Endorsement(previous_key, public_key, name, signer_key, signature)


def bring_in(
    state: StateDraft, member: Member, admin: Admin, given: KeyEndorsement | None, origin: str
) -> None:
    """Keeps the endorsement of a key that an admin of a member has from now on.

    Args:
        state: Where to.
        member: The member, its admins as they are before the change.
        admin: The admin with its new key, or a new one.
        given: What came with the operation.
        origin: The log whose heads the member's witness signs.

    Raises:
        LedgerError: BAD_ENDORSEMENT.
    """
    made = _endorsed(member, None, admin.public_key, member.identity(admin), given, origin)
    _keep_endorsement(state, made.public_key, made)


def take_over(
    state: StateDraft,
    member: Member,
    keys: tuple[bytes, bytes],
    name: str,
    given: KeyEndorsement | None,
    origin: str,
) -> None:
    """Keeps the endorsement by which a member's witness key takes over from another.

    Args:
        state: Where to.
        member: The member, its admins as they are before the change.
        keys: The key before, and the new one.
        name: The witness that has the new one.
        given: What came with the operation.
        origin: The log whose heads the witness signs.

    Raises:
        LedgerError: BAD_ENDORSEMENT.
    """
    made = _endorsed(member, *keys, name, given, origin)
    _keep_endorsement(state, made.previous_key, made)


def _endorsed(
    member: Member,
    previous_key: bytes | None,
    public_key: bytes,
    name: str,
    given: KeyEndorsement | None,
    origin: str,
) -> Endorsement:
    """The endorsement that came with an operation, checked; without a previous key an admin's."""
    admins = {admin.name: admin.public_key for admin in member.admins}
    if given is None or given.admin not in admins:
        raise LedgerError(Code.BAD_ENDORSEMENT, f"{member.name} must endorse the key of {name}")
    signer_key = admins[given.admin]
    made = Endorsement(previous_key or signer_key, public_key, name, signer_key, given.signature)
    try:
        made.check(origin)
    except LedgerError:
        detail = f"the signature of {member.name}/{given.admin} is not of this change"
        raise LedgerError(Code.BAD_ENDORSEMENT, detail) from None
    return made


def _keep_endorsement(state: StateDraft, key: bytes, made: Endorsement) -> None:
    leaf = _ENDORSEMENT.encode(
        made.name, made.previous_key, made.public_key, made.signature, made.signer_key
    )
    state.put(_endorsement_key(key), leaf)


def _keys(node: Node) -> tuple[bytes, bytes]:
    return node.witness_key, node.log_key


def _node_key(node_id: NodeId) -> bytes:
    return f"dead-node/{node_id}".encode()


def _endorsement_key(key: bytes) -> bytes:
    return f"endorsement/{key.hex()}".encode()


def _key_key(key: bytes) -> bytes:
    return f"dead-key/{key.hex()}".encode()

"""Rules in the agreed state. Everybody may read these records, except the last.

rule/MEMBER/NAME                    how many versions a rule has, and how many are withdrawn
rule-version/MEMBER/NAME@N          one version, which never changes
acceptance/MEMBER/NAME/ACCEPTOR     the version that a member accepted
accepted/ACCEPTOR/SCOPE             the same by scope, which is how execution looks for rules
fired/ID/MEMBER/NAME                the time from which a rule's dead time runs for a twin
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import MapForm, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.state import (
    StateDraft,
    StateView,
    decode_leaf,
    split_leaf,
    take_out_of_leaf,
)
from twinledger.core.twins.records import Origin
from twinledger.core.twins.rules.definitions import Definition, definition_from_canonical

RULES: Final[bytes] = b"rule/"
VERSIONS: Final[bytes] = b"rule-version/"
ACCEPTANCES: Final[bytes] = b"acceptance/"
BINDINGS: Final[bytes] = b"accepted/"
FIRED: Final[bytes] = b"fired/"

_HEAD: Final = MapForm(latest=int, withdrawn=int)
_VERSION: Final = MapForm(creates=bool, offered_to=list, origin=dict, scope=str, tree=dict)
"""The fields that an acceptance needs precede the definition, so that need not be decoded."""
_ACCEPTANCE: Final = MapForm(origin=dict, scope=str, version=int)
_FIRED: Final = MapForm(salt=bytes, time_us=int)


@dataclass(init=False, slots=True)
class RuleHead:
    """A rule's own record.

    Attributes:
        latest: The number of its newest version; 0 if there is no such rule.
        withdrawn: The versions up to this one were disabled everywhere; 0 if none was.
    """

    latest: Final[int]
    withdrawn: Final[int]

    def __init__(self, latest: int, withdrawn: int) -> None:
        self.latest = latest
        self.withdrawn = withdrawn

    def encode(self) -> bytes:
        """Returns the canonical leaf."""
        return _HEAD.encode(self.latest, self.withdrawn)

    @staticmethod
    def decode(raw: bytes) -> RuleHead:
        """Reads the record in the state, or raises DATA_DAMAGED."""
        latest, withdrawn = split_leaf(_HEAD, raw)
        return RuleHead(latest, withdrawn)


@dataclass(frozen=True, slots=True)
class VersionRecord:
    """One version of a rule.

    Attributes:
        origin: The transaction that added it.
        offered_to: The other members that may accept it; None if it creates no twins, so all may.
    """

    definition: Definition
    origin: Origin
    offered_to: tuple[str, ...] | None

    @staticmethod
    def decode(raw: bytes) -> VersionRecord:
        """Reads the record in the state, or raises DATA_DAMAGED."""
        creates, members, origin, scope, tree = split_leaf(_VERSION, raw)
        offered_to = _member_names(members) if creates else None
        return VersionRecord(
            definition_from_canonical(scope, tree), Origin.read(origin), offered_to
        )


def _member_names(members: list[object]) -> tuple[str, ...]:
    if any(type(member) is not str for member in members):
        raise LedgerError(Code.DATA_DAMAGED, "the members to which a rule is offered")
    return tuple(str(member) for member in members)


@dataclass(frozen=True, slots=True)
class Acceptance:
    """The version of a rule that a member accepted, its scope, and the transaction that did it."""

    version: int
    scope: str
    origin: Origin

    @staticmethod
    def decode(raw: bytes) -> Acceptance:
        """Reads the record in the state, or raises DATA_DAMAGED."""
        origin, scope, version = split_leaf(_ACCEPTANCE, raw)
        return Acceptance(version, scope, Origin.read(origin))


def version_name(rule: str, version: int) -> str:
    """Returns the name of a version, such as ``acme/service@2``."""
    return f"{rule}@{version}"


def split_version_name(name: str) -> tuple[str, int]:
    """Returns the rule and the number in a well-formed name of a version."""
    rule, _, number = name.partition("@")
    return rule, int(number)


def rule_key(rule: str) -> bytes:
    """Returns the state key of a `RuleHead`."""
    return RULES + rule.encode()


def version_key(name: str) -> bytes:
    """Returns the state key of a `VersionRecord`, given a name like ``acme/service@2``."""
    return VERSIONS + name.encode()


def acceptance_key(rule: str, member: str) -> bytes:
    """Returns the state key of an `Acceptance`."""
    return ACCEPTANCES + f"{rule}/{member}".encode()


def binding_key(member: str, scope: str) -> bytes:
    """Returns the state key of the list of versions that a member accepted for a scope."""
    return BINDINGS + f"{member}/{scope}".encode()


def fired_key(twin_id: str, rule: str) -> bytes:
    """Returns the state key of a rule's last firing for a twin. All its versions share it."""
    return FIRED + f"{twin_id}/{rule}".encode()


def load_head(state: StateView, rule: str) -> RuleHead:
    """Returns a rule's own record; one without versions if there is no such rule."""
    raw = state.get(rule_key(rule))
    return RuleHead(0, 0) if raw is None else RuleHead.decode(raw)


def find_acceptance(state: StateView, rule: str, member: str) -> Acceptance | None:
    """Returns a member's acceptance of a rule, or None."""
    raw = state.get(acceptance_key(rule, member))
    return None if raw is None else Acceptance.decode(raw)


def acceptance_position(state: StateView, rule: str, member: str) -> int:
    """Returns a number for the transaction in which a member accepted a rule, or 0."""
    record = find_acceptance(state, rule, member)
    return 0 if record is None else record.origin.height << 20 | record.origin.index


def encode_version(definition: Definition, offered_to: list[str], origin: bytes) -> bytes:
    """Returns the record of a version. `origin` is encoded."""
    creates = encode(definition.creates)
    scope = encode(definition.scope)
    members = encode([*offered_to])
    tree = encode(definition.to_canonical())
    return _VERSION.join(creates, members, origin, scope, tree)


def scope_of_version(raw: bytes) -> str:
    """Returns the scope in the record of a version, or raises DATA_DAMAGED."""
    scope: str = take_out_of_leaf(_VERSION, raw, 3)[0]
    return scope


def offer_of_version(raw: bytes) -> tuple[str, ...] | None:
    """Returns `VersionRecord.offered_to` from the record of a version, or raises DATA_DAMAGED."""
    if not take_out_of_leaf(_VERSION, raw, 0)[0]:
        return None
    return _member_names(take_out_of_leaf(_VERSION, raw, 1)[0])


def require_offered(name: str, offered_to: tuple[str, ...] | None, member: str) -> None:
    """Raises RULE_NOT_OFFERED unless a member may accept the version of this name.

    Else any member could make twins in the name of the rule's member, with any content.
    """
    owner = name.partition("/")[0]
    if offered_to is not None and member != owner and member not in offered_to:
        detail = f"ask {owner} for a version like {name} that is offered to {member}"
        raise LedgerError(Code.RULE_NOT_OFFERED, detail)


def encode_acceptance(version: int, scope: str, origin: bytes) -> bytes:
    """Returns the record of an acceptance. `origin` is encoded."""
    return _ACCEPTANCE.join(origin, encode(scope), encode(version))


def decode_binding(raw: bytes) -> list[str]:
    """Returns the names of the accepted versions in a record, or raises DATA_DAMAGED."""
    versions = decode_leaf(raw)
    if not isinstance(versions, list) or any(type(version) is not str for version in versions):
        raise LedgerError(Code.DATA_DAMAGED, "the record of accepted rules")
    return [str(version) for version in versions]


def load_binding(state: StateView, member: str, scope: str) -> list[str]:
    """Returns the versions that a member accepted for a scope, ascending by their rules' names."""
    raw = state.get(binding_key(member, scope))
    return [] if raw is None else decode_binding(raw)


def store_binding(state: StateDraft, member: str, scope: str, versions: list[str]) -> None:
    """Stores the versions that a member accepted for a scope. An empty list has no leaf."""
    key = binding_key(member, scope)
    count_binding(state, key, (1 if versions else 0) - (0 if state.get(key) is None else 1))
    if versions:
        state.put(key, encode([*sorted(versions, key=split_version_name)]))
    else:
        state.delete(key)


def count_binding(state: StateDraft, key: bytes, by: int) -> None:
    """Counts a list of accepted versions, given its state key, under `binding_count_key`."""
    _, member, sort, _ = key.decode().split("/", 3)
    state.count(binding_count_key(member, sort), by)


def binding_count_key(member: str, sort: str) -> bytes:
    """Returns the tally of the models or the twins (`sort`) for which a member accepted rules."""
    return binding_key(member, sort)


def encode_fired(time_us: int, salt: bytes) -> bytes:
    """Returns the record of a last firing."""
    return _FIRED.encode(salt, time_us)


def decode_fired(raw: bytes) -> int:
    """Returns the time of the cause of a last firing, or raises DATA_DAMAGED."""
    time_us: int = split_leaf(_FIRED, raw)[1]
    return time_us


def twin_of_fired(text: str) -> tuple[TwinId, str]:
    """Returns the twin, and the path of the whole twin, for a key like ID/MEMBER/NAME."""
    return names.twin_id(text.partition("/")[0]), ""

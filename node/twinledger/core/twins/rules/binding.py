"""Which rules bind a twin, and how their terms outlast its transfer and its migration.

families/MEMBER                  the versions that a member accepted for models with their subtypes
rule-terms/MEMBER/NAME@N         the terms of a version of the second edition
rule-terms/MEMBER/NAME           the parties of all its versions that are not withdrawn
followed/ID                      the versions that bind a twin whatever its owner has accepted
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import lru_cache
from typing import Final

from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.operations.context import Context, WorkBudget
from twinledger.core.consortium.storing import is_removed
from twinledger.core.ledger.canonical import CanonicalValue, MapForm, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.names import IdentityName, MemberName, member_of
from twinledger.core.ledger.roles import VOTERS
from twinledger.core.ledger.state import StateDraft, StateView, decode_leaf, split_leaf
from twinledger.core.twins.change import chained_salt
from twinledger.core.twins.models.records import find_model
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.rules import records
from twinledger.core.twins.rules.definitions import Terms, model_scope, twin_scope
from twinledger.core.twins.rules.progress import watch_key

FAMILIES: Final[bytes] = b"families/"
TERMS: Final[bytes] = b"rule-terms/"
FOLLOWED: Final[bytes] = b"followed/"
FAMILY_RULES_MAX: Final = 64
"""The rules with subtypes that a member may accept. Every update of its twins reads the list."""
FOLLOWED_MAX: Final = 16

_FAMILIES_WORK: Final = 10
_FAMILY_RULE_WORK: Final = 8
_VERSION_WORK: Final = 20
"""The cost of finding the versions of a model in a table, and 1 more for each model there."""
_TERMS_WORK: Final = 40
_TERMS: Final = MapForm(follows=bool, parties=list)
_FOLLOWED: Final = MapForm(owner=str, rules=list, salt=bytes, transferred=int)


def families_key(member: str) -> bytes:
    """Returns the state key of a member's rules with subtypes, which is also that of its tally."""
    return FAMILIES + member.encode()


@lru_cache(maxsize=128)  # a consortium has at most 99 such records
def decode_families(raw: bytes) -> Mapping[str, str]:
    """Returns the model of each version in a member's record, or raises DATA_DAMAGED."""
    record = decode_leaf(raw)
    if not isinstance(record, dict) or not all(type(value) is str for value in record.values()):
        raise LedgerError(Code.DATA_DAMAGED, "the record of rules with subtypes")
    return {name: str(record[name]) for name in sorted(record, key=records.split_version_name)}


def load_families(state: StateView, member: str) -> Mapping[str, str]:
    """Returns the versions that a member accepted with subtypes, by name, and their models."""
    raw = state.get(families_key(member))
    return {} if raw is None else decode_families(raw)


def store_families(state: StateDraft, member: str, families: Mapping[str, str]) -> None:
    """Stores what `load_families` returns. Without any rule it has no leaf."""
    key = families_key(member)
    state.count(key, int(bool(families)) - state.tally(key))
    if families:
        record: dict[str, CanonicalValue] = {**families}
        state.put(key, encode(record))
    else:
        state.delete(key)


def family_versions(state: StateView, owner: str, model_id: str) -> tuple[list[str], int]:
    """Returns the rules with subtypes that an owner accepted for a model, and the work of that."""
    families = load_families(state, owner)
    versions = []
    work = _FAMILIES_WORK + _FAMILY_RULE_WORK * len(families)
    model = find_model(state, model_id) if families else None
    for name, base in families.items():
        if model is not None and model.is_a(base):
            work += _VERSION_WORK + model.table.count("\n@")
            if model.descends_from(base):
                versions.append(name)
    return versions, work


def terms_key(name: str) -> bytes:
    """Returns the state key of the terms of a version, or of the parties of a rule."""
    return TERMS + name.encode()


def decode_terms(raw: bytes) -> Terms:
    """Reads the record in the state, or raises DATA_DAMAGED."""
    follows, parties = split_leaf(_TERMS, raw)
    return Terms(follows, tuple([str(party) for party in parties]))


def find_terms(state: StateView, name: str) -> Terms | None:
    """Returns the terms at `terms_key`; None for a version of the first edition."""
    raw = state.get(terms_key(name))
    return None if raw is None else decode_terms(raw)


def store_terms(state: StateDraft, name: str, terms: Terms) -> None:
    """Stores the terms of a new version, and adds its parties to those of its rule."""
    state.put(terms_key(name), _TERMS.encode(terms.follows, [*terms.parties]))
    if terms.parties:
        rule = records.split_version_name(name)[0]
        earlier = (find_terms(state, rule) or Terms()).parties
        parties = {*terms.parties, *_members(state, earlier)}
        state.put(terms_key(rule), _TERMS.encode(False, [*sorted(parties)]))


@frozen
class Followed:
    """The versions that have followed a twin, ascending by their rules' names.

    Attributes:
        owner: The twin's owner.
        transferred: The height of the last transfer that they followed; 0 if there was none.
    """

    owner: str
    rules: tuple[str, ...]
    transferred: int

    @staticmethod
    def decode(raw: bytes) -> Followed:
        """Reads the record in the state, or raises DATA_DAMAGED."""
        owner, rules, _, transferred = split_leaf(_FOLLOWED, raw)
        return Followed(owner, tuple([str(rule) for rule in rules]), transferred)


def followed_key(twin_id: str) -> bytes:
    """Returns the state key of a `Followed`."""
    return FOLLOWED + twin_id.encode()


def find_followed(state: StateView, twin_id: str) -> Followed | None:
    """Returns the record of the rules that have followed a twin, or None."""
    raw = state.get(followed_key(twin_id))
    return None if raw is None else Followed.decode(raw)


def load_followed(state: StateView, twin_id: str) -> list[str]:
    """Returns the versions that have followed a twin."""
    followed = find_followed(state, twin_id)
    return [] if followed is None else list(followed.rules)


def count_followed(state: StateDraft, raw: bytes, by: int) -> None:
    """Counts a `Followed` for its owner, so that other owners' twins need no look for one."""
    state.count(records.binding_count_key(Followed.decode(raw).owner, "followed"), by)


def store_followed(
    state: StateDraft,
    twin: TwinRecord,
    versions: list[str],
    context: Context,
    *,
    is_transfer: bool = False,
) -> None:
    """Stores the versions that follow a twin, or raises TOO_MANY_ACCEPTED."""
    if len(versions) > FOLLOWED_MAX:
        detail = f"more than {FOLLOWED_MAX} rules would follow {twin.twin_id}"
        raise LedgerError(Code.TOO_MANY_ACCEPTED, detail)
    key = followed_key(twin.twin_id)
    previous = state.get(key)
    if previous is not None:
        count_followed(state, previous, -1)
        state.delete(key)
    if versions:
        ordered: list[CanonicalValue] = [*sorted(versions, key=records.split_version_name)]
        earlier = 0 if previous is None else Followed.decode(previous).transferred
        salt = chained_salt(context, key, previous)
        height = context.height
        raw = _FOLLOWED.encode(twin.owner, ordered, salt, height if is_transfer else earlier)
        state.put(key, raw)
        count_followed(state, raw, 1)


def with_followed(accepted: list[str], followed: list[str]) -> list[str]:
    """Returns the versions for a twin. One that followed it replaces any other of its rule."""
    rules = {name.partition("@")[0] for name in followed}
    kept = [name for name in accepted if name in followed or name.partition("@")[0] not in rules]
    return kept + [name for name in followed if name not in accepted]


def accepted_versions(
    state: StateView, twin: TwinRecord, budget: WorkBudget | None = None
) -> list[str]:
    """Returns the versions that a twin's owner accepted for its model, its family, and itself."""
    of_family: list[str] = []
    if state.get(families_key(twin.owner)) is not None:
        of_family, work = family_versions(state, twin.owner, twin.model)
        if budget is not None:
            budget.charge(work)
    of_model = records.load_binding(state, twin.owner, model_scope(twin.model))
    return of_model + of_family + records.load_binding(state, twin.owner, twin_scope(twin.twin_id))


def has_ended(state: StateView, name: str, is_member: Callable[[MemberName], bool]) -> bool:
    """Returns whether a version is withdrawn, or its member or all its parties were removed."""
    rule, version = records.split_version_name(name)
    if not is_member(member_of(IdentityName(name))):
        return True
    if version <= records.load_head(state, rule).withdrawn:
        return True
    terms = find_terms(state, name)
    if terms is None or not terms.parties:
        return False
    return not any(is_member(MemberName(party)) for party in terms.parties)


def is_in_force(state: StateView, name: str) -> bool:
    """Returns whether a version has not ended. Members count as this state has them."""
    return not has_ended(state, name, lambda member: not is_removed(state, member))


def binding_rules(state: StateView, twin: TwinRecord) -> list[str]:
    """Returns the versions that bind a twin, in the order in which they run."""
    if is_removed(state, twin.owner):
        return []
    followed = [name for name in load_followed(state, twin.twin_id) if is_in_force(state, name)]
    accepted = [
        version for version in accepted_versions(state, twin) if is_in_force(state, version)
    ]
    return with_followed(accepted, followed)


def _with_terms(state: StateView, twin: TwinRecord, budget: WorkBudget) -> dict[str, Terms]:
    """Returns a twin's versions of the second edition that are in force, whoever its owner is."""
    followed = load_followed(state, twin.twin_id)
    in_force: dict[str, Terms] = {}
    accepted = accepted_versions(state, twin, budget)
    for name in dict.fromkeys([*accepted, *followed]):
        terms = find_terms(state, name)
        if terms is not None:
            budget.charge(_TERMS_WORK)
            if is_in_force(state, name):
                in_force[name] = terms
    versions = with_followed(accepted, [name for name in followed if name in in_force])
    return {name: in_force[name] for name in versions if name in in_force}


def carry_over(
    state: StateDraft, twin: TwinRecord, after: TwinRecord, context: Context
) -> list[str]:
    """Has the rules with terms follow a twin to its new owner or model.

    Returns:
        The versions that follow it from now on, ascending.

    Raises:
        LedgerError: PARTY_MISSING if a transfer would end a rule that needs its parties for that,
            or TOO_MANY_ACCEPTED.
    """
    rules = _with_terms(state, twin, context.budget)
    followed = load_followed(state, twin.twin_id)
    if not rules and not followed:
        return []
    accepted = accepted_versions(state, after, context.budget)
    kept = []
    for name, terms in rules.items():
        if goes_along(terms, after.owner != twin.owner, name in followed, name in accepted):
            kept.append(name)
        elif name not in accepted:
            require_parties(state, terms, context, f"this ends {name} for {twin.twin_id}")
            forget(state, twin.twin_id, name)
    store_followed(state, after, kept, context, is_transfer=after.owner != twin.owner)
    return sorted(kept)


def goes_along(terms: Terms, is_transfer: bool, has_followed: bool, stays_accepted: bool) -> bool:
    """Returns whether a version follows its twin through a transfer, or else a migration."""
    return terms.follows if is_transfer else has_followed or (terms.binds and not stays_accepted)


def forget(state: StateDraft, twin_id: str, name: str) -> None:
    """Deletes what a version remembers of a twin, so that a return counts as a beginning."""
    key = watch_key(twin_id, records.split_version_name(name)[0])
    if state.get(key) is not None:
        state.delete(key)


def require_all_parties(state: StateView, twin: TwinRecord, context: Context, action: str) -> None:
    """Raises PARTY_MISSING unless the parties of all rules of a twin agree."""
    for name, terms in _with_terms(state, twin, context.budget).items():
        require_parties(state, terms, context, f"{action} while {name} binds it")


def require_parties(state: StateView, terms: Terms | None, context: Context, action: str) -> None:
    """Raises PARTY_MISSING unless an admin or a delegate of each remaining party is an author."""
    require_signed(state, terms, context.authors, action)


def require_signed(
    state: StateView, terms: Terms | None, authors: Iterable[IdentityRecord], action: str
) -> None:
    """Raises PARTY_MISSING unless `authors` has an admin or a delegate of each remaining party."""
    signed = {author.member for author in authors if author.role in VOTERS}
    parties = () if terms is None else terms.parties
    if missing := [member for member in _members(state, parties) if member not in signed]:
        raise LedgerError(Code.PARTY_MISSING, f"{action}, which needs {' and '.join(missing)}")


def _members(state: StateView, names: Iterable[str]) -> list[str]:
    return [name for name in names if not is_removed(state, MemberName(name))]

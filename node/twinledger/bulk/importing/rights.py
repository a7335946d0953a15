"""Compares an archive's rights and sign-offs with the ledger, and orders the missing ones.

Whoever imports becomes the owner. Its own twins get their rights as they were. The twins of another
owner get their denials, and the rights of that owner's roles, which pass to the importing member.
What that owner agreed with others is not the importer's decision, and is refused.
"""

from collections.abc import Collection, Hashable
from dataclasses import replace
from typing import Final

from twinledger.bulk.importing.comparison import Comparison, Write
from twinledger.bulk.importing.designs.ownership import author_of, role_of
from twinledger.bulk.importing.findings import TWIN_REFUSED
from twinledger.bulk.importing.format_planner import Client
from twinledger.bulk.records import RightEntry
from twinledger.client import operations
from twinledger.client.operations import Operation
from twinledger.client.reading.best_effort import abbreviated_list
from twinledger.client.reading.twin_lists import for_each
from twinledger.client.sending.packing import Cost
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.escapes import twin_name
from twinledger.core.ledger.names import member_of
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import (
    AnyRule,
    Effect,
    Permission,
    Rule,
    SignOff,
    Subject,
    features_of,
    in_force,
)
from twinledger.core.twins.fleets import fleet_name

_WITHOUT: Final = "without it, a twin may be open to more identities than it was"
_OF_OTHER_OWNER: Final = (
    f"a grant, sign-off or fleet right of another owner than your member; {_WITHOUT}, or to fewer"
)
_NOT_ADMIN: Final = f"only an admin of the twin's owner can add a right; {_WITHOUT}"
_NO_MEMBER: Final = "a grant or a sign-off names a member that this ledger does not have"
_TOO_NEW: Final = f"a right needs a newer protocol than this ledger's; {_WITHOUT}"
_TWO_RIGHTS: Final = "the import has two different rights for one subject and path"
_DIFFERS: Final = "the ledger has another right for this subject and path"


class RightsComparison:
    """Adds the writes of one import's rights to its comparison."""

    def __init__(
        self,
        client: Client,
        comparison: Comparison,
        members: Collection[str],
        timeout_seconds: float | None,
    ) -> None:
        self._client = client
        self._comparison = comparison
        self._members = members
        self._timeout_seconds = timeout_seconds
        self._own = member_of(author_of(client))
        self._is_admin = False
        self._present: dict[Hashable, Hashable] = {}
        """The terms of the ledger's rights, by what they apply to."""
        self._seen: dict[Hashable, Hashable] = {}
        """The terms of the import's rights, by what they apply to."""
        self._grantees: set[str] = set()

    async def run(self) -> None:
        """Compares all rights that have not expired."""
        comparison = self._comparison
        entries = [
            right
            for right in comparison.staging.rights
            if in_force(right.right, comparison.compared_at_us)
        ]
        self._is_admin = await role_of(self._client) is Role.ADMIN
        await self._read_present(entries)
        for entry in sorted(entries, key=_order):
            self._add(entry)
        if self._grantees:
            comparison.notes.append(
                f"the new rights grant access to {abbreviated_list(sorted(self._grantees))}"
            )

    async def _read_present(self, entries: Collection[RightEntry]) -> None:
        reads, comparison = self._client.reads, self._comparison

        async def read(twin_id: str) -> None:
            policy = await reads.policy(twin_id, self._timeout_seconds)
            rights: list[Rule | SignOff] = [*policy.rules, *policy.sign_offs]
            self._present |= {_key(twin_id, "", right): _terms(right) for right in rights}

        await for_each({entry.twin for entry in entries} & comparison.existing.keys(), read)
        if Feature.FLEET_RIGHTS.is_in(comparison.protocol) and any(
            entry.model for entry in entries
        ):
            for rule in await reads.fleet_rules(self._own, self._timeout_seconds):
                self._present[_key("", rule.model, rule)] = _terms(rule)

    def _add(self, entry: RightEntry) -> None:
        comparison = self._comparison
        where = _described(entry)
        if self._present.get(_key(entry.twin, entry.model, entry.right)) == _terms(entry.right):
            comparison.present["rights"] += 1
            return
        right = self._for_importer(entry)
        if right is None:
            comparison.refuse(entry.position, _OF_OTHER_OWNER, where)
            return
        key = _key(entry.twin, entry.model, right)
        terms = _terms(right)
        if key in self._seen:
            if self._seen[key] != terms:
                comparison.refuse(entry.position, _TWO_RIGHTS, where)
            return
        self._seen[key] = terms
        if self._present.get(key) == terms:
            comparison.present["rights"] += 1
        elif obstacle := self._obstacle(entry, right):
            comparison.refuse(entry.position, obstacle, where)
        elif key not in self._present or comparison.conflict(entry.position, _DIFFERS, where):
            self._plan(entry, right)

    def _for_importer(self, entry: RightEntry) -> Rule | SignOff | None:
        """Returns a right as the importing member gets it; None if that is in doubt."""
        right = entry.right
        if entry.owner == self._own:
            return right
        if entry.model or isinstance(right, SignOff):
            return None
        if right.subject.member == entry.owner:
            role = right.subject.text.removeprefix(f"member:{entry.owner}")
            return replace(right, subject=Subject.parse(f"member:{self._own}{role}"))
        return right if right.effect is Effect.REVOKE else None

    def _obstacle(self, entry: RightEntry, right: Rule | SignOff) -> str:
        """Returns why the ledger would not take a right; empty if it would."""
        comparison = self._comparison
        if entry.twin and entry.twin not in comparison.models:
            return TWIN_REFUSED
        existing = comparison.existing.get(entry.twin)
        if not self._is_admin or (existing is not None and existing.owner != self._own):
            return _NOT_ADMIN
        subjects = right.parties if isinstance(right, SignOff) else (right.subject,)
        features = features_of(subject.text for subject in subjects)
        if entry.model:
            features.add(Feature.FLEET_RIGHTS)
        if Permission.CORRECT in right.permissions:
            features.add(Feature.CORRECTIONS)
        if not all(feature.is_in(comparison.protocol) for feature in features):
            return _TOO_NEW
        is_denial = isinstance(right, Rule) and right.effect is Effect.REVOKE
        if not is_denial and any(map(self._is_stranger, subjects)):
            return _NO_MEMBER  # whoever joined under that name would get it
        return ""

    def _is_stranger(self, subject: Subject) -> bool:
        member = member_of(subject.identity) if subject.identity else subject.member
        return member is not None and member not in self._members

    def _plan(self, entry: RightEntry, right: Rule | SignOff) -> None:
        comparison = self._comparison
        try:
            operation = _operation(entry, right)
            cost = Cost.of(operation, comparison.limits)
        except LedgerError as error:  # this ledger may have lower limits
            comparison.refuse(entry.position, error.summary, _described(entry))
            return
        twins = (entry.twin,) if entry.twin else ()
        write = Write(operation.SerializeToString(), cost, "rights", 1, twins, entry.position)
        if isinstance(right, Rule) and right.effect is Effect.GRANT:
            self._grantees.add(right.subject.text)
        is_denial = isinstance(right, Rule) and right.effect is Effect.REVOKE
        only_hides = is_denial and right.permissions == Permission.READ
        comparison.plan(comparison.read_denials if only_hides else comparison.rights, write)


def _order(entry: RightEntry) -> tuple[bool, bool, int]:
    """Sign-offs come last. One for administering guards all below it, so the deepest come first."""
    right = entry.right
    if not isinstance(right, SignOff):
        return False, right.effect is Effect.GRANT, 0
    return True, Permission.ADMINISTER in right.permissions, -len(right.path)


def _key(twin_id: str, model: str, right: AnyRule | SignOff) -> Hashable:
    """Returns what a right shares with the one that it would replace."""
    target = twin_id, fleet_name(model), right.path
    return target if isinstance(right, SignOff) else (target, right.subject.text, right.effect)


def _terms(right: AnyRule | SignOff) -> Hashable:
    common = int(right.permissions), right.expires_at_us
    if isinstance(right, SignOff):
        return common, right.required, frozenset(party.text for party in right.parties)
    return common


def _described(entry: RightEntry) -> str:
    right = entry.right
    what = "a sign-off" if isinstance(right, SignOff) else right.subject.text
    target = entry.model or twin_name(entry.twin)
    return f"{what} on {right.path} of {target}" if right.path else f"{what} on {target}"


def _operation(entry: RightEntry, right: Rule | SignOff) -> Operation:
    permissions = [permission for permission in Permission if permission in right.permissions]
    expiry = None if right.expires_at_us is None else Timestamp(right.expires_at_us)
    if isinstance(right, SignOff):
        parties = [party.text for party in right.parties]
        sign_off = operations.sign_off(
            right.required, parties, permissions, path=right.path, expires_at=expiry
        )
        return operations.put_sign_off(entry.twin, sign_off)
    rule = operations.rule(
        right.subject.text, permissions, path=right.path, effect=right.effect, expires_at=expiry
    )
    if entry.model:
        return operations.put_fleet_rule(entry.model, rule)
    return operations.put_rule(entry.twin, rule)

"""Access decisions for twins. Everything is denied by default.

``decide`` makes every decision: for execution, for reads, and for explanations. A rule applies if
it is in force, names the permission, matches the identity and covers the path. Among the rules that
apply, those with the deepest path decide, and among these a revocation beats a grant. If no rule
applies, access is denied. No rule can remove two rights, because otherwise nobody could repair a
wrong rule:

* the owner's admins administer and read the twin;
* the admins and auditors of every member read it, since their own node stores all of it.

The default rules cover the whole of every twin and yield to any deeper rule. They are for the
owner's identities: admins may do everything, operators and delegates everything but administer,
and devices read and write. They let nobody correct a series who may not write it. The admins,
delegates and operators of another custodian read the twin, and write its files below `custody`. A
transaction with several authors may do what any one of them may.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from enum import Enum
from functools import lru_cache
from typing import Final

from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.ledger.names import MemberName, is_rule_version
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import (
    WHOLE_TWIN,
    AnyRule,
    Effect,
    Permission,
    PolicyPath,
    Rule,
    SignOff,
    Subject,
    in_force,
    parties_of,
    subjects_of,
    subjects_of_custodian,
)
from twinledger.core.twins.policy import NO_POLICY, Policy

KEEPERS = frozenset({Role.ADMIN, Role.DELEGATE, Role.OPERATOR})
"""The roles that may create their member's twins, and accept twins from another member."""
READ_ALL = frozenset({Role.ADMIN, Role.AUDITOR})
"""The roles that may read everything."""
CUSTODY_FILES: Final = "file/custody"
"""The path of the photos of hand-overs."""


class Ground(Enum):
    """The reason for a decision."""

    OWNER_ADMIN = "the owner's admins always administer and read it"
    READS_ALL = "admins and auditors of every member read everything"
    RULE = "a rule of the twin's policy"
    DEFAULT = "a default rule"
    CLOSED = "no rule grants it"


@dataclass(frozen=True, slots=True)
class Decision:
    """Whether an action is allowed, and why.

    Attributes:
        allowed: The answer.
        ground: The reason.
        rule: The rule that decided; None if no rule did.
    """

    allowed: bool
    ground: Ground
    rule: AnyRule | None = None


_CLOSED: Final = Decision(False, Ground.CLOSED)
_OWNER_ADMIN: Final = Decision(True, Ground.OWNER_ADMIN)
_READS_ALL: Final = Decision(True, Ground.READS_ALL)


class Access:
    """The access rules of one twin at one time.

    Attributes:
        owner: The member that owns the twin.
        policy: The twin's policy, with its owner's fleet rules.
        time_us: The block time against which expiries are checked.
        custodian: The member that has the twin's thing; by default the owner.
    """

    __slots__ = ("custodian", "owner", "policy", "time_us")

    def __init__(
        self, owner: MemberName, policy: Policy, time_us: int, custodian: MemberName | None = None
    ) -> None:
        self.custodian: Final = custodian or owner
        self.owner: Final = owner
        self.policy: Final = policy
        self.time_us: Final = time_us

    def decide(self, caller: IdentityRecord, permission: Permission, path: str) -> Decision:
        """Decides whether an identity has one permission at a path, which may be any text."""
        role = caller.role
        if role is Role.ADMIN and permission in _OWNER_ADMIN_KEEPS and caller.member == self.owner:
            return _OWNER_ADMIN
        if permission is Permission.READ and role in READ_ALL:
            return _READS_ALL
        if self.policy is not NO_POLICY:
            subjects = self.subjects(caller)
            deciding = self.policy.deciding(subjects, permission, path, self.time_us)
            if deciding is not None:
                if permission is Permission.CORRECT and deciding.effect is Effect.GRANT:
                    deciding = self._unless_sealed(deciding, subjects, path)
                return Decision(deciding.effect is Effect.GRANT, Ground.RULE, deciding)
        if caller.member != self.owner:
            is_custodian = caller.member == self.custodian and role in KEEPERS
            return _custodian_decision(caller, permission, path) if is_custodian else _CLOSED
        if permission is Permission.CORRECT and role in KEEPERS:
            writing = self.decide(caller, Permission.WRITE, path)
            if not writing.allowed:
                return writing
        return _default_decision(self.owner, role, permission)

    def subjects(self, caller: IdentityRecord) -> tuple[str, ...]:
        """Returns the texts of all subjects that match an identity for this twin."""
        if caller.member == self.custodian:
            return subjects_of_custodian(caller.identity, caller.role)
        return subjects_of(caller.identity, caller.role)

    def _unless_sealed(self, grant: AnyRule, subjects: Iterable[str], path: str) -> AnyRule:
        """Returns a grant to correct, or the revocation of writing that is at least as deep.

        Otherwise a grant for the whole twin would get around a revocation that a sign-off protects.
        """
        writing = self.policy.deciding(subjects, Permission.WRITE, path, self.time_us)
        if writing is None or writing.effect is Effect.GRANT or len(writing.path) < len(grant.path):
            return grant
        return writing

    def sign_offs(self, permission: Permission, *paths: str) -> Iterator[SignOff]:
        """Yields every sign-off that applies at these paths; deeper ones add to those above.

        One for writing also guards corrections. Otherwise they would be a way around it.
        """
        for sign_off in self.policy.sign_offs_above(paths):
            guarded = sign_off.permissions
            if Permission.WRITE in guarded:
                guarded |= Permission.CORRECT
            if permission in guarded and in_force(sign_off, self.time_us):
                yield sign_off

    def shows(self, caller: IdentityRecord) -> bool:
        """Returns whether an identity may read any part of the twin. If not, it is hidden."""
        granted = self.policy.paths_with(Effect.GRANT)
        return any(
            self.decide(caller, Permission.READ, path).allowed for path in (WHOLE_TWIN, *granted)
        )

    def reads_all(self, caller: IdentityRecord) -> bool:
        """Returns whether an identity may read every path that the twin has or could have."""
        revoked = self.policy.paths_with(Effect.REVOKE)
        return all(
            self.decide(caller, Permission.READ, path).allowed for path in (WHOLE_TWIN, *revoked)
        )


@lru_cache(maxsize=4096)
def _default_decision(owner: MemberName, role: Role, permission: Permission) -> Decision:
    """Returns what the default rules decide for an identity of the twin's owner."""
    # Correcting has a rule of its own, because programs for protocol 1 do not know the permission.
    is_correcting = permission is Permission.CORRECT and role in KEEPERS
    permissions = permission if is_correcting else _DEFAULTS.get(role)
    if permissions is None or permission not in permissions:
        return _CLOSED
    subject = Subject.parse(f"member:{owner}:{role.name.lower()}")
    return Decision(True, Ground.DEFAULT, Rule(WHOLE_TWIN, subject, Effect.GRANT, permissions))


def _custodian_decision(caller: IdentityRecord, permission: Permission, path: str) -> Decision:
    """Returns what the default rules decide for a keeper of a custodian that is not the owner."""
    if permission is Permission.READ:
        covered = WHOLE_TWIN
    elif permission is Permission.WRITE and path.startswith(f"{CUSTODY_FILES}/"):
        covered = PolicyPath(CUSTODY_FILES)
    else:
        return _CLOSED
    subject = Subject.parse(f"member:{caller.member}:{caller.role.name.lower()}")
    return Decision(True, Ground.DEFAULT, Rule(covered, subject, Effect.GRANT, permission))


_DEFAULTS: Final = {
    Role.ADMIN: ~Permission.CORRECT,
    Role.DELEGATE: ~(Permission.ADMINISTER | Permission.CORRECT),
    Role.OPERATOR: ~(Permission.ADMINISTER | Permission.CORRECT),
    Role.DEVICE: Permission.READ | Permission.WRITE,
}
_OWNER_ADMIN_KEEPS: Final = frozenset({Permission.ADMINISTER, Permission.READ})


def signed_enough(sign_off: SignOff, authors: Iterable[IdentityRecord]) -> bool:
    """Returns whether enough authors signed, each for a different party.

    Parties may overlap: a member, its identities with one role, and one such identity. Each is
    contained in the one before, so letting the narrowest parties choose first counts the most
    authors. A rule that acts by itself signs nothing, so it counts for no party.
    """
    free = {party.text for party in sign_off.parties}
    unassigned = [
        parties_of(author.identity, author.role)
        for author in authors
        if not is_rule_version(author.identity)
    ]
    for width in range(_WIDTHS):
        remaining = []
        for subjects in unassigned:
            if subjects[width] in free:
                free.remove(subjects[width])
            else:
                remaining.append(subjects)
        unassigned = remaining
    return len(sign_off.parties) - len(free) >= sign_off.required


_WIDTHS: Final = 4
"""The length of `parties_of`."""

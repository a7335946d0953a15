"""Every decision about access against a naive model that is written another way.

The model does not look for the deciding rule: it walks from the whole twin down to the path, one
segment at a time, and lets what it finds on the way overwrite the answer so far.
"""

from dataclasses import dataclass
from functools import reduce
from itertools import product

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.ledger.names import IdentityName, MemberName
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access import Access, Ground, signed_enough
from twinledger.core.twins.access_rules import (
    Effect,
    Permission,
    PolicyPath,
    Rule,
    SignOff,
    Subject,
)
from twinledger.core.twins.policy import Policy

OWNER = MemberName("owner")
MEMBERS = ("owner", "partner", "stranger")
NOW_US = 1_000
EXPIRIES = (None, NOW_US - 1, NOW_US, NOW_US + 1)
PATHS = (
    "",
    "reported",
    "reported/a",
    "reported/a/b",
    "reported/ab",
    "desired/a",
    "relationship",
    "relationship/feeds",
    "relationship/feeds/tank",
)
WHO = [
    IdentityRecord(IdentityName(f"{member}/{role.name.lower()}"), bytes(32), role)
    for member, role in product(MEMBERS, Role)
]
SUBJECTS = [
    "everyone",
    *(f"everyone:{role.name.lower()}" for role in Role),
    *(f"member:{member}" for member in MEMBERS),
    *(f"member:{member}:{role.name.lower()}" for member, role in product(MEMBERS, Role)),
    *(f"identity:{who.identity}" for who in WHO),
]

permissions = st.sets(st.sampled_from(list(Permission)), min_size=1).map(
    lambda chosen: Permission(sum(chosen))
)
rules = st.builds(
    Rule,
    st.sampled_from(PATHS).map(PolicyPath),
    st.sampled_from(SUBJECTS).map(Subject.parse),
    st.sampled_from(Effect),
    permissions,
    st.sampled_from(EXPIRIES),
)
SEALED = [
    Rule(PolicyPath(path), Subject.parse("everyone"), effect, permission)
    for path, effect, permission in (
        ("", Effect.GRANT, Permission.CORRECT),
        ("reported", Effect.REVOKE, Permission.WRITE),
        ("reported/a/b", Effect.GRANT, Permission.CORRECT),
    )
]
"""A revocation of writing ends a grant to correct from above, but not a deeper one."""


def policy_of(*rules: Rule) -> Policy:
    return reduce(Policy.with_rule, rules, Policy())


def means(subject: str, who: IdentityRecord) -> bool:
    """Whether a subject, as text, means an identity."""
    member, role = str(who.identity).split("/")[0], who.role.name.lower()
    if who.role is Role.DELEGATE and subject in ("everyone:operator", f"member:{member}:operator"):
        return True
    return subject in {
        "everyone",
        f"everyone:{role}",
        f"member:{member}",
        f"member:{member}:{role}",
        f"identity:{who.identity}",
    }


@dataclass
class NaiveModel:
    """The table of the documentation, read out loud."""

    rules: tuple[Rule, ...]

    def allows(self, who: IdentityRecord, permission: Permission, path: str) -> bool:
        owns, role = str(who.identity).startswith("owner/"), who.role
        if owns and role is Role.ADMIN and permission in (Permission.READ, Permission.ADMINISTER):
            return True
        if permission is Permission.READ and role in (Role.ADMIN, Role.AUDITOR):
            return True
        default = {
            Role.ADMIN: set(Permission),
            Role.DELEGATE: set(Permission) - {Permission.ADMINISTER},
            Role.OPERATOR: set(Permission) - {Permission.ADMINISTER},
            Role.DEVICE: {Permission.READ, Permission.WRITE},
            Role.AUDITOR: set[Permission](),
        }[role]
        answer = owns and permission in default
        granted, at = self.last_word(who, permission, path)
        if permission is Permission.CORRECT:
            answer = answer and self.allows(who, Permission.WRITE, path)
            writes, writes_at = self.last_word(who, Permission.WRITE, path)
            if writes is False and writes_at.startswith(at):
                return False
        return answer if granted is None else granted

    def last_word(self, who: IdentityRecord, permission: Permission, path: str):
        """Whether the last rules on the way down grant, and their path; None if there are none."""
        answer, here = (None, ""), ""
        for segment in [None, *path.split("/")] if path else [None]:
            here = here if segment is None else f"{here}/{segment}".lstrip("/")
            effects = {
                rule.effect
                for rule in self.rules
                if rule.path == here
                and permission in rule.permissions
                and means(rule.subject.text, who)
                and (rule.expires_at_us is None or rule.expires_at_us > NOW_US)
            }
            if effects:
                answer = Effect.REVOKE not in effects, here
        return answer


@pytest.mark.slow
@given(st.lists(rules, max_size=12))
@example([])
@example(SEALED)
def test_every_decision_is_the_naive_models(chosen: list[Rule]):
    access = Access(OWNER, policy_of(*chosen), NOW_US)
    model = NaiveModel(access.policy.rules)
    for who, permission, path in product(WHO, Permission, PATHS):
        decision = access.decide(who, permission, path)
        assert decision.allowed == model.allows(who, permission, path), (who, permission, path)


@pytest.mark.slow
@given(st.lists(rules, max_size=6), st.lists(rules, max_size=6), st.lists(rules, max_size=6))
def test_fleet_rules_decide_as_if_they_were_in_the_policy(own, of_model, of_parent):
    fleet = {"Pump": policy_of(*of_model), "Device": policy_of(*of_parent)}
    access = Access(OWNER, policy_of(*own).with_fleet(fleet, NOW_US), NOW_US)
    model = NaiveModel(tuple(r for each in (policy_of(*own), *fleet.values()) for r in each.rules))
    for who in WHO:
        for permission, path in product((Permission.READ, Permission.CORRECT), PATHS):
            decision = access.decide(who, permission, path)
            assert decision.allowed == model.allows(who, permission, path), (who, permission, path)
        readable = [model.allows(who, Permission.READ, path) for path in PATHS]
        assert (access.shows(who), access.reads_all(who)) == (any(readable), all(readable))


@pytest.mark.slow
@given(st.lists(rules, max_size=12))
@example(SEALED)
def test_a_decision_names_the_rule_that_alone_decides_it(chosen: list[Rule]):
    access = Access(OWNER, policy_of(*chosen), NOW_US)
    for who, permission, path in product(WHO, Permission, PATHS):
        decision = access.decide(who, permission, path)
        if decision.ground is Ground.RULE:
            assert decision.rule is not None
            alone = Access(OWNER, policy_of(decision.rule), NOW_US)
            named = decision.rule.permissions
            by_writing = permission is Permission.CORRECT and permission not in named
            asked = Permission.WRITE if by_writing else permission
            assert alone.decide(who, asked, path) == decision


@pytest.mark.slow
@given(st.lists(rules, max_size=12))
def test_a_twin_is_visible_exactly_to_those_who_may_read_some_path(chosen: list[Rule]):
    access = Access(OWNER, policy_of(*chosen), NOW_US)
    model = NaiveModel(access.policy.rules)
    for who in WHO:
        readable = any(model.allows(who, Permission.READ, path) for path in PATHS)
        assert access.shows(who) == readable


@given(st.lists(rules, max_size=12))
def test_the_owners_admin_is_never_locked_out(chosen: list[Rule]):
    access = Access(OWNER, policy_of(*chosen), NOW_US)
    admin = IdentityRecord(IdentityName("owner/admin"), bytes(32), Role.ADMIN)
    for path in PATHS:
        assert access.decide(admin, Permission.ADMINISTER, path).allowed


parties = st.lists(
    st.sampled_from([text for text in SUBJECTS if not text.startswith("everyone")]),
    min_size=1,
    max_size=5,
    unique=True,
)


@given(parties, st.lists(st.sampled_from(WHO), max_size=5, unique=True), st.integers(1, 5))
def test_signatures_are_counted_as_an_exhaustive_search_would(
    names: list[str], authors: list[IdentityRecord], required: int
):
    sign_off = SignOff(
        PolicyPath(""),
        Permission.WRITE,
        required,
        tuple(Subject.parse(name) for name in names),
    )

    def most(left: list[IdentityRecord], free: frozenset[str]) -> int:
        if not left:
            return 0
        signs = [1 + most(left[1:], free - {party}) for party in free if means(party, left[0])]
        return max([most(left[1:], free), *signs])

    assert signed_enough(sign_off, authors) == (most(authors, frozenset(names)) >= required)


@pytest.mark.slow
@given(st.lists(rules, max_size=12))
def test_a_policy_is_read_back_as_it_was_written(chosen: list[Rule]):
    policy = policy_of(*chosen)
    assert Policy.decode(policy.encode()) == policy
    assert len(policy.rules) == len({(r.path, r.subject, r.effect) for r in chosen})

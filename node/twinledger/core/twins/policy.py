"""A twin's policy as the state stores it: rules and sign-offs in one leaf."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from twinledger.core.consortium.operations.context import Context
from twinledger.core.ledger.canonical import MapForm
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.state import StateDraft, StateView, split_leaf
from twinledger.core.twins.access_rules import (
    AnyRule,
    Effect,
    FleetRule,
    Permission,
    PolicyPath,
    Rule,
    SignOff,
    Subject,
    upwards,
)
from twinledger.core.twins.change import chained_salt
from twinledger.core.twins.tree import SALT_SIZE

RULE_BYTES: Final = 192
"""The bytes that a policy's leaf may have per allowed rule. Each change rewrites the leaf."""

_POLICY = MapForm(rules=str, salt=bytes, sign_offs=str)
_REVOKE, _GRANT = f" {Effect.REVOKE.name}", f" {Effect.GRANT.name}"
_NEVER = "never"


@dataclass(frozen=True, slots=True)
class Policy:
    """A twin's own rules and sign-offs, in addition to the default rules.

    It keeps the text from the state and parses lines on demand, because every update of a twin
    needs only a small part of its policy, however large that is.
    """

    _rules: dict[str, str] = field(default_factory=dict)
    """Permissions and expiry by path, subject and effect."""
    _sign_offs: dict[str, str] = field(default_factory=dict)
    """Permissions, expiry, required number and parties, by path."""
    _fleet: dict[str, list[tuple[str, str]]] = field(default_factory=dict, compare=False)
    """Models with permissions and expiry, by the keys of `_rules`. No changed policy has any."""
    _chosen: dict[tuple[str, int, int], FleetRule | None] = field(
        default_factory=dict, compare=False
    )
    """The results of `_fleet_rule`. Up to 64 models share a key, and each change asks for it."""

    @property
    def size(self) -> int:
        """The number of its rules plus the parties of its sign-offs."""
        if not self._sign_offs:
            return len(self._rules)
        return len(self._rules) + sum(len(sign_off.parties) for sign_off in self.sign_offs)

    def encode(self, salt: bytes = bytes(SALT_SIZE)) -> bytes:
        """Returns the canonical leaf. Its size does not depend on the salt."""
        return _POLICY.encode(_lines(self._rules), salt, _lines(self._sign_offs))

    @classmethod
    def decode(cls, raw: bytes) -> Policy:
        """Reads the canonical leaf, or raises DATA_DAMAGED."""
        rules, _, sign_offs = split_leaf(_POLICY, raw)
        return cls(_items(rules), _items(sign_offs))

    @staticmethod
    def of_rule_lines(text: str) -> Policy:
        """Returns the policy whose `rule_lines` these are, or raises DATA_DAMAGED."""
        return Policy(_items(text))

    @property
    def rule_lines(self) -> str:
        """Its rules as the state stores them."""
        return _lines(self._rules)

    @property
    def rules(self) -> tuple[Rule, ...]:
        """Its own rules, by path, subject and effect."""
        return tuple([_read_rule(*item) for item in sorted(self._rules.items())])

    @property
    def fleet_rules(self) -> tuple[FleetRule, ...]:
        """The rules that `with_fleet` added, by path, subject, effect and model."""
        return tuple(
            [
                FleetRule.of(_read_rule(key, stored), model)
                for key in sorted(self._fleet)
                for model, stored in self._fleet[key]
            ]
        )

    def paths_with(self, effect: Effect) -> set[str]:
        """Returns the paths at which a rule or a fleet rule grants, or revokes."""
        end = f" {effect.name}"
        keys = (*self._rules, *self._fleet)
        return {key.partition(" ")[0] for key in keys if key.endswith(end)}

    def with_fleet(self, fleet: Mapping[str, Policy], time_us: int) -> Policy:
        """Returns the policy with its owner's rules for these models, for decisions at a time.

        A rule is left out if putting it into this policy would need a sign-off. Otherwise the owner
        alone could make a change that it has promised to make only with others.
        """
        if not fleet:
            return self
        guarded = tuple(
            [
                f"{path}/" if path else ""
                for path, stored in self._sign_offs.items()
                if _applies(stored, int(Permission.ADMINISTER), time_us)
            ]
        )
        merged: dict[str, list[tuple[str, str]]] = {}
        for model in sorted(fleet):
            for key, stored in fleet[model]._rules.items():  # noqa: SLF001 - of this class
                if not guarded or not f"{key.partition(' ')[0]}/".startswith(guarded):
                    merged.setdefault(key, []).append((model, stored))
        return Policy(self._rules, self._sign_offs, merged)

    @property
    def sign_offs(self) -> tuple[SignOff, ...]:
        """All sign-offs, by path."""
        return tuple([_read_sign_off(*item) for item in sorted(self._sign_offs.items())])

    def rule(self, path: PolicyPath, subject: Subject, effect: Effect) -> Rule | None:
        """Returns the rule with a path, subject and effect, or None."""
        key = _rule_key(path, subject, effect)
        return _read_rule(key, self._rules[key]) if key in self._rules else None

    def deciding(
        self, subjects: Iterable[str], permission: Permission, path: str, time_us: int
    ) -> AnyRule | None:
        """Returns the rule that decides whether subjects have a permission at a path, or None.

        The deepest path decides, and there a revocation comes first.
        """
        if not self._rules and not self._fleet:
            return None
        wanted = int(permission)  # an enum's own operators take ten times as long
        ends = [f" {subject}{effect}" for effect in (_REVOKE, _GRANT) for subject in subjects]
        for above in upwards(path):
            for end in ends:
                key = above + end
                stored = self._rules.get(key)
                if stored is not None and _applies(stored, wanted, time_us):
                    return _read_rule(key, stored)
                if self._fleet and key in self._fleet:
                    shared = self._fleet_rule(key, wanted, time_us)
                    if shared is not None:
                        return shared
        return None

    def _fleet_rule(self, key: str, permission: int, time_us: int) -> FleetRule | None:
        """Returns the first fleet rule with a key that names a permission and is in force."""
        question = (key, permission, time_us)
        if question not in self._chosen:
            rule: FleetRule | None = None
            for model, stored in self._fleet[key]:
                if _applies(stored, permission, time_us):
                    rule = FleetRule.of(_read_rule(key, stored), model)
                    break
            self._chosen[question] = rule
        return self._chosen[question]

    def sign_off(self, path: str) -> SignOff | None:
        """Returns the sign-off of a path, or None."""
        stored = self._sign_offs.get(path)
        return None if stored is None else _read_sign_off(path, stored)

    def sign_offs_above(self, paths: Iterable[str]) -> Iterator[SignOff]:
        """Yields the sign-offs of these paths and of their ancestors, each once."""
        if self._sign_offs:
            for above in dict.fromkeys([above for path in paths for above in upwards(path)]):
                if above in self._sign_offs:
                    yield _read_sign_off(above, self._sign_offs[above])

    def guarded_inside(self, paths: Iterable[str], time_us: int) -> str | None:
        """Returns one of the paths that has a revocation or a sign-off below it, or None."""
        prefixes = tuple([f"{path}/" for path in paths])
        if not prefixes:
            return None
        shared = [(key, stored) for key, items in self._fleet.items() for _, stored in items]
        revocations = [
            (key, stored)
            for key, stored in (*self._rules.items(), *shared)
            if key.endswith(_REVOKE)
        ]
        for key, stored in (*revocations, *self._sign_offs.items()):
            if key.startswith(prefixes) and _in_force(stored, time_us):
                return next(filter(key.startswith, prefixes))[:-1]
        return None

    def without_expired(self, time_us: int) -> Policy:
        """Returns the policy without the rules and sign-offs that have expired at a block time."""
        return Policy(
            {key: stored for key, stored in self._rules.items() if _in_force(stored, time_us)},
            {key: stored for key, stored in self._sign_offs.items() if _in_force(stored, time_us)},
        )

    def with_rule(self, rule: AnyRule) -> Policy:
        """Returns the policy with a rule added or replaced."""
        stored = f"{int(rule.permissions)} {_time(rule.expires_at_us)}"
        key = _rule_key(rule.path, rule.subject, rule.effect)
        return Policy({**self._rules, key: stored}, self._sign_offs)

    def without_rule(self, rule: Rule) -> Policy:
        """Returns the policy without one of its rules."""
        key = _rule_key(rule.path, rule.subject, rule.effect)
        return Policy(_without(self._rules, key), self._sign_offs)

    def with_sign_off(self, sign_off: SignOff) -> Policy:
        """Returns the policy with a sign-off added or replaced."""
        words = [str(int(sign_off.permissions)), _time(sign_off.expires_at_us)]
        words += [str(sign_off.required), *[party.text for party in sign_off.parties]]
        return Policy(self._rules, {**self._sign_offs, sign_off.path: " ".join(words)})

    def without_sign_off(self, path: PolicyPath) -> Policy:
        """Returns the policy without the sign-off of a path."""
        return Policy(self._rules, _without(self._sign_offs, path))


NO_POLICY: Final = Policy()
"""The policy of most twins: only the default rules apply."""


POLICIES: Final = b"policy/"


def policy_key(twin_id: TwinId) -> bytes:
    """Returns the state key of a twin's policy."""
    return POLICIES + twin_id.encode()


def load_policy(state: StateView, twin_id: TwinId) -> Policy:
    """Returns a twin's policy, or the empty one if it has none."""
    return policy_of_leaf(state.get(policy_key(twin_id)))


def policy_of_leaf(raw: bytes | None) -> Policy:
    """Returns the policy in a leaf, or the empty one if there is no leaf."""
    return NO_POLICY if raw is None else Policy.decode(raw)


def store_policy(state: StateDraft, twin_id: TwinId, policy: Policy, context: Context) -> None:
    """Stores a policy. An empty one has no leaf."""
    key = policy_key(twin_id)
    if policy == NO_POLICY:
        state.delete(key)
    else:
        state.put(key, policy.encode(chained_salt(context, key, state.get(key))))


def _lines(items: dict[str, str]) -> str:
    return "\n".join([f"{key}={value}" for key, value in sorted(items.items())])


def _items(text: str) -> dict[str, str]:
    try:
        return dict([line.split("=") for line in text.split("\n") if line])
    except ValueError:
        raise _damaged() from None


def _rule_key(path: str, subject: Subject, effect: Effect) -> str:
    return f"{path} {subject.text} {effect.name}"


def _without(items: dict[str, str], key: str) -> dict[str, str]:
    return {item_key: item for item_key, item in items.items() if item_key != key}


def _applies(stored: str, permission: int, time_us: int) -> bool:
    """Returns whether a rule or sign-off names a permission and is in force."""
    return int(stored.partition(" ")[0]) & permission != 0 and _in_force(stored, time_us)


def _in_force(stored: str, time_us: int) -> bool:
    """Returns whether a rule or sign-off is in force, without parsing it: many may be expired."""
    expires = stored.split(" ", 2)[1]
    return expires == _NEVER or time_us < int(expires)


def _read_rule(key: str, stored: str) -> Rule:
    try:
        path, subject, effect = key.split(" ")
        permissions, expires = stored.split(" ")
        return Rule(
            PolicyPath(path),
            Subject.parse(subject),
            Effect[effect],
            Permission(int(permissions)),
            _read_time(expires),
        )
    except KeyError, ValueError, LedgerError:
        raise _damaged() from None


def _read_sign_off(path: str, stored: str) -> SignOff:
    try:
        permissions, expires, required, *parties = stored.split(" ")
        return SignOff(
            PolicyPath(path),
            Permission(int(permissions)),
            int(required),
            tuple([Subject.parse(party) for party in parties]),
            _read_time(expires),
        )
    except ValueError, LedgerError:
        raise _damaged() from None


def _damaged() -> LedgerError:
    return LedgerError(Code.DATA_DAMAGED, "a twin's policy")


def _time(time_us: int | None) -> str:
    return _NEVER if time_us is None else str(time_us)


def _read_time(text: str) -> int | None:
    return None if text == _NEVER else int(text)

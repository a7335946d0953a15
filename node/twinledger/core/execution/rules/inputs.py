"""Reads a twin for a rule: with the rule's rights, and with every read counted as work."""

from __future__ import annotations

from typing import Final, final

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.execution.rules.book import ActiveRule
from twinledger.core.ledger.canonical import MapForm
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import RelationshipName, TwinId, is_rule_version
from twinledger.core.ledger.state import Overlay, decode_last_of_leaf, last_of_leaf
from twinledger.core.twins import tallies
from twinledger.core.twins.access import Access
from twinledger.core.twins.access_rules import RELATIONSHIPS, Permission
from twinledger.core.twins.fleets import charged_access
from twinledger.core.twins.operations.guard import rules_work
from twinledger.core.twins.policy import NO_POLICY
from twinledger.core.twins.private.contracts import series_at
from twinledger.core.twins.reading import find_twin, load_twin
from twinledger.core.twins.records import (
    PROPERTY_FORM,
    SERIES_FORM,
    Origin,
    SeriesSpan,
    TwinRecord,
    leaf_origin,
    relationship_origin,
)
from twinledger.core.twins.rules import old_data
from twinledger.core.twins.rules.binding import find_followed
from twinledger.core.twins.rules.deciding import (
    UNREADABLE,
    Budget,
    acting_identity,
    entry_at,
    leaf_keys,
    stored_in_parts,
    time_of_cause,
)
from twinledger.core.twins.rules.evaluating import MISSING, EvaluationError
from twinledger.core.twins.rules.expressions import RELATED, related_path
from twinledger.core.twins.series.totals import CALENDAR_END_US
from twinledger.core.twins.state_keys import relationship_key

_LOOKUP_WORK: Final = 5
_RECORD_BYTES_PER_WORK: Final = 8
"""The bytes of the densest record that are decoded for one unit of work."""
_RELATED_WORK: Final = 50
POLICY_WORK: Final = 100
"""The cost of reading a largest policy."""
_SERIES: Final = "telemetry/"
_UNREAD: Final = object()
_FORBIDDEN: Final = object()


@final
class Leaf:
    """A property or series: its key in its twin's tree, its record, and that record's form."""

    __slots__ = ("form", "key", "raw")

    def __init__(self, key: str, raw: bytes, form: MapForm) -> None:
        self.key: Final = key
        self.raw: Final = raw
        self.form: Final = form

    def value(self) -> object:
        """Returns the property's value, or the series' latest sample."""
        return decode_last_of_leaf(self.form, self.raw)

    def encoded_value(self) -> bytes:
        """Returns that value as it is stored."""
        return last_of_leaf(self.form, self.raw)

    def time_us(self) -> int:
        """Returns the time of the latest sample; of a property, when it was observed or written."""
        if self.form is SERIES_FORM:
            return SeriesSpan.decode(self.raw).latest_us
        return leaf_origin(self.form, self.raw).effective_time_us

    def written_us(self, protocol: int) -> int:
        """Returns the time of the block that last wrote it, or its own time under protocol 3."""
        origin = leaf_origin(self.form, self.raw)
        # A rule dates a value by its cause, and may write it much later.
        if Feature.OLD_DATA.is_in(protocol) and not is_rule_version(origin.authors[0]):
            return old_data.alive_us(self.time_us(), origin.block_time_us)
        return origin.block_time_us


@final
class Inputs:
    """One twin in one state, as one rule may read it. The state must not change meanwhile.

    A rule of the second edition may read what it names of a twin that it binds: the owner has
    agreed to that text. Of a related twin it may read only what the policy there allows.
    """

    __slots__ = (
        "_access",
        "_budget",
        "_is_bound",
        "_related",
        "_relater",
        "_rule",
        "_state",
        "_twin",
        "_values",
    )

    def __init__(
        self, state: Overlay, twin: TwinRecord, access: Access, rule: ActiveRule, budget: Budget
    ) -> None:
        self._state: Final = state
        self._twin: Final = twin
        self._access: Final = access
        self._rule: Final = rule
        self._budget: Final = budget
        self._values: Final[dict[str, object]] = {}
        self._is_bound = rule.definition.second is not None
        self._related: dict[str, Inputs | None] | None = None
        self._relater: tuple[str, ...] = ()
        """Of a related twin: the members of which one must be allowed to read it too."""

    def at(self, state: Overlay) -> Inputs:
        """Returns the twin in an earlier state, read with the rights that the rule has now."""
        return Inputs(state, self._twin, self._access, self._rule, self._budget)

    def read(self, path: str) -> object:
        """Returns the value at a path, or `MISSING`; EvaluationError if forbidden or in parts."""
        value = self._values.get(path, _UNREAD)
        if value is _UNREAD:
            value = self._values[path] = self._load_value(path)
        if value is _FORBIDDEN:
            readers = " or ".join([self._rule.member, *self._relater[:1]])
            raise EvaluationError(f"{readers} may not read {path}")
        return value

    def _load_value(self, path: str) -> object:
        if self._is_bound and path.startswith(RELATED):
            return self._related_value(path)
        if not self._may_read(path):
            return _FORBIDDEN
        leaf = self._leaf_holding(path)
        if leaf is None:
            if self._state.tally(f"property/{self._twin.twin_id}/{path}".encode()):
                raise stored_in_parts(path)
            return MISSING
        return entry_at(leaf.value(), leaf.key, path)

    def _related_value(self, path: str) -> object:
        name, rest = related_path(path)
        target = self._target(name)
        try:
            return MISSING if target is None else target.read(rest)
        except EvaluationError as error:
            raise EvaluationError(f"at the target of {name}, {error.reason}") from None

    def _target(self, name: str) -> Inputs | None:
        """Returns the target of a relationship, or None; EvaluationError if there are several."""
        if self._related is None:
            self._related = {}
        if name in self._related:
            return self._related[name]
        state = self._state
        twin = self._twin
        rule = self._rule
        self._budget.charge(_RELATED_WORK)
        # If it counted as missing, a second relationship would get around a guard with `has`.
        if tallies.named_count(state, twin.twin_id, name) > 1:
            raise EvaluationError(f"{twin.twin_id} has more than one {name}")
        target_id = tallies.only_target(state, twin.twin_id, name)
        other = None if target_id is None else find_twin(state, target_id)
        if target_id is not None and other is None:  # only a dry run hides a twin
            raise LedgerError(Code.ACCESS_DENIED, f"a rule reads a hidden twin through {name}")
        target = None
        if other is not None:
            access = charged_access(state, other, self._access.time_us, self._budget)
            if access.policy is not NO_POLICY:
                self._budget.charge(POLICY_WORK)
            target = Inputs(state, other, access, rule, self._budget)
            target._is_bound = False
            # Else whoever may relate the twin could aim the rule's rights at any other twin.
            origin = self._origin(name, other.twin_id)
            if (maker := tallies.maker_of(origin)) != rule.member:
                followed = find_followed(state, twin.twin_id)
                is_bought = followed is not None and origin.height <= followed.transferred
                target._relater = (maker, twin.owner) if is_bought else (maker,)
        self._related[name] = target
        return target

    def fault_of(self, name: str) -> str:
        """Returns the words for a related value that the rule was not allowed to read, if any."""
        target = None if self._related is None else self._related.get(name)
        for path, value in () if target is None else target._values.items():  # noqa: SLF001
            if value is _FORBIDDEN:
                return f"{UNREADABLE} {path} at the target of {name}"
        return ""

    def _origin(self, name: str, target_id: TwinId) -> Origin:
        key = relationship_key(self._twin.twin_id, RelationshipName(name), target_id)
        return relationship_origin(self._state.get(key) or b"")

    def written_us(self, paths: tuple[str, ...], protocol: int) -> int:
        """Returns the last sign of life of any of these paths; 0 if none was written.

        A private series may be written at any time, so its silence never begins.
        """
        state, twin_id = self._state, self._twin.twin_id
        if tallies.has_private(state) and any(
            tallies.private_mark(state, twin_id, series) > 0 for series in series_at(paths)
        ):
            return CALENDAR_END_US
        leaves = [self.readable_leaf(path) for path in paths]
        return max([leaf.written_us(protocol) for leaf in leaves if leaf is not None], default=0)

    def records(self, paths: tuple[str, ...]) -> list[bytes]:
        """Returns the record that holds each path; empty if there is none that it may read."""
        leaves = [self.readable_leaf(path) for path in paths]
        return [b"" if leaf is None else leaf.raw for leaf in leaves]

    def time_of_cause(
        self, paths: tuple[str, ...], before: Inputs, block_time_us: int
    ) -> int | None:
        """Returns the time of the cause, from those of these paths that were written since."""
        listed = [self._changed_us(path, before, block_time_us) for path in paths]
        times_us = [time_us for time_us in listed if time_us is not None]
        return time_of_cause(times_us, block_time_us) if times_us else None

    def _changed_us(self, path: str, before: Inputs, block_time_us: int) -> int | None:
        leaf = self.readable_leaf(path)
        earlier = before.readable_leaf(path)
        if leaf is None:
            return None if earlier is None else block_time_us  # a deletion has no time of its own
        return None if earlier is not None and earlier.raw == leaf.raw else leaf.time_us()

    def related(self, name: str) -> str:
        """Returns the twin that the rule may act on through a relationship.

        Raises:
            LedgerError: NO_RELATED_TWIN or ACCESS_DENIED.
        """
        self._budget.charge(_RELATED_WORK)
        twin = self._twin
        target_id = tallies.only_target(self._state, twin.twin_id, name)
        if target_id is None or not self._may_read(f"{RELATIONSHIPS}/{name}/{target_id}"):
            detail = f"{twin.twin_id} has not exactly one {name} that the rule may read"
            raise LedgerError(Code.NO_RELATED_TWIN, detail)
        self.require_aim(name, target_id)
        return target_id

    def require_aim(self, name: str, target_id: TwinId) -> None:
        """Raises ACCESS_DENIED unless the rule may act through one relationship."""
        twin = self._twin
        maker = tallies.maker_of(self._origin(name, target_id))
        # Else whoever may relate this one twin could aim the rule at any of its owner's.
        if maker not in (twin.owner, self._rule.member):
            detail = f"the relationship {name} of {twin.twin_id} was made by {maker}, not its owner"
            raise LedgerError(Code.ACCESS_DENIED, detail)
        # Else an owner could aim another member's rule, and its rights, at any twin.
        if (
            self._rule.member != twin.owner
            and load_twin(self._state, target_id).owner != twin.owner
        ):
            detail = f"{target_id} has another owner than {twin.twin_id}"
            raise LedgerError(Code.ACCESS_DENIED, detail)

    def leaf(self, key: str) -> Leaf | None:
        """Returns the property or series with exactly this key, whoever may read it."""
        twin_id, form = self._twin.twin_id, PROPERTY_FORM
        if key.startswith(_SERIES):
            form = SERIES_FORM
            series = key[len(_SERIES) :]
            raw = self._state.get(f"telemetry/{twin_id}/{series}".encode())
            if raw is not None and tallies.is_private_series(self._state, twin_id, series):
                raw = None  # its last public sample is not its latest
        else:
            raw = self._state.get(f"property/{twin_id}/{key}".encode())
        if raw is None:
            self._budget.charge(_LOOKUP_WORK)
            return None
        self._budget.charge(_LOOKUP_WORK + len(raw) // _RECORD_BYTES_PER_WORK)
        return Leaf(key, raw, form)

    def readable_leaf(self, path: str) -> Leaf | None:
        """Returns the leaf that holds a path; None if there is none that the rule may read."""
        if self._is_bound and path.startswith(RELATED):
            name, rest = related_path(path)
            is_one = tallies.named_count(self._state, self._twin.twin_id, name) <= 1
            target = self._target(name) if is_one else None
            return None if target is None else target.readable_leaf(rest)
        if self._may_read(path):
            return self._leaf_holding(path)
        self._budget.charge(_LOOKUP_WORK)
        return None

    def _leaf_holding(self, path: str) -> Leaf | None:
        leaf = self.leaf(path)
        if leaf is not None:
            return leaf
        for key in leaf_keys(path)[1:]:
            leaf = self.leaf(key)
            if leaf is not None:
                return leaf if self._may_read(key) else None
        return None

    def _may_read(self, path: str) -> bool:
        if self._is_bound:
            return True
        access = self._access
        if access.policy is NO_POLICY:
            relater = self._relater
            is_related = not relater or access.owner in relater or access.custodian in relater
            return is_related and self._rule.member in (access.owner, access.custodian)
        self._budget.charge(rules_work(path, 1 + len(self._relater)))
        if not access.decide(self._rule.author, Permission.READ, path).allowed:
            return False
        return not self._relater or any(
            access.decide(acting_identity(f"{relater}/@"), Permission.READ, path).allowed
            for relater in self._relater
        )

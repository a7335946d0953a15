"""Loads and stores what a `when` rule remembers of a twin, and finds its supporting readings."""

from __future__ import annotations

from typing import Final, final

from twinledger.core.consortium.operations.context import Context
from twinledger.core.execution.rules.book import ActiveRule, decode_version
from twinledger.core.execution.rules.inputs import Inputs
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.state import Overlay
from twinledger.core.twins.access import Access
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.change import chained_salt
from twinledger.core.twins.records import PROPERTY_FORM, TwinRecord, leaf_origin
from twinledger.core.twins.rules import binding, old_data, records
from twinledger.core.twins.rules.deciding import Budget
from twinledger.core.twins.rules.evaluating import EvaluationError
from twinledger.core.twins.rules.expressions import RELATED, own_paths
from twinledger.core.twins.rules.progress import Watch, has_debt, watch_key
from twinledger.core.twins.rules.support import Reading, find_support

_WATCH_WORK: Final = 30
"""The cost of reading what a rule remembers, with the acceptance that it belongs to."""
_STORE_WORK: Final = 150
"""The cost of writing that, with its path in the state tree."""
_WRITER_BYTES_PER_WORK: Final = 2
_SEARCH_SHARES: Final = 8
"""A search gets one such share of the work, or a related twin's rules could reject the write."""
_PAID_SEARCH_WORK: Final = 1_000
"""The part of a search that the firing pays for, so live data costs what it does in protocol 2."""


@final
class Memory:
    """The record of one rule and one twin.

    Attributes:
        watch: Its content, which the caller changes; None until it is loaded.
    """

    def __init__(
        self, context: Context, budget: Budget, state: Overlay, twin: TwinRecord, rule: ActiveRule
    ) -> None:
        self.watch: Watch | None = None
        self._context: Final = context
        self._budget: Final = budget
        self._state: Final = state
        self._twin: Final = twin
        self._rule: Final = rule
        self._content: list[CanonicalValue] = []

    def has_debt(self) -> bool:
        """Returns whether the record has a debt. The rule's own cost covers this look."""
        raw = self._state.get(watch_key(self._twin.twin_id, self._rule.full_name))
        return raw is not None and has_debt(raw)

    def load(self) -> Watch:
        """Returns its content, without the runs of another acceptance."""
        twin, rule = self._twin, self._rule
        self._budget.charge(_WATCH_WORK)
        raw = self._state.get(watch_key(twin.twin_id, rule.full_name))
        watch = self.watch = Watch() if raw is None else Watch.decode(raw)
        self._content = watch.content()
        position = 0 if raw is None else rule.acceptance(self._state, twin.owner)
        if watch.acceptance != position:
            watch.acceptance = position
            # Nothing has watched the twin in between, or another version has.
            if rule.name not in binding.load_followed(self._state, twin.twin_id):
                watch.run = watch.late = None
                watch.debt = old_data.NO_DEBT
        return watch

    def store(self) -> bool:
        """Writes the record if its content has changed, and returns whether it has."""
        watch, twin = self.watch, self._twin
        if watch is None or (content := watch.content()) == self._content:
            return False
        self._budget.charge(_STORE_WORK)
        key = watch_key(twin.twin_id, self._rule.full_name)
        if content:
            watch.acceptance = self._rule.acceptance(self._state, twin.owner)
            salt = chained_salt(self._context, key + twin.history_head, self._state.get(key))
            self._state.put(key, watch.encode(salt))
        else:
            self._state.delete(key)
        return True


def support(
    states: tuple[Overlay, Overlay],
    twin: TwinRecord,
    access: Access,
    rule: ActiveRule,
    budget: Budget,
    *,
    begins: bool,
) -> Reading | None:
    """Calls `find_support` for the later of two states. A search that costs too much finds news."""
    share = Budget(budget.limit // _SEARCH_SHARES)
    now_us = access.time_us
    readings = _Readings(states, twin, access, rule, share)
    try:
        reading = find_support(rule.definition, readings, now_us, share, begins=begins)
    except LedgerError:
        if not share.is_spent:
            raise
        reading = Reading(now_us, now_us)
    is_live = begins and (reading is None or reading.age_us <= old_data.OLD_US)
    budget.charge(max(share.used - _PAID_SEARCH_WORK, 0) if is_live else share.used)
    return reading


@final
class _Readings:
    """The `Readings` of a twin in a state, given also the twin before the transaction."""

    def __init__(
        self,
        states: tuple[Overlay, Overlay],
        twin: TwinRecord,
        access: Access,
        rule: ActiveRule,
        budget: Budget,
    ) -> None:
        self._state: Final = states[1]
        self._present: Final = Inputs(states[1], twin, access, rule, budget)
        self._earlier: Final = self._present.at(states[0])
        self._access: Final = access
        self._rule: Final = rule
        self._now_us: Final = access.time_us
        self._budget: Final = budget

    def read(self, path: str) -> object:
        return self._present.read(path)

    def may_follow(self, path: str) -> bool:
        # The owner has agreed only to the paths that the rule names.
        is_named = path.startswith(RELATED) or path in own_paths(self._rule.definition.paths)
        if not (is_named or self._access.decide(self._rule.author, Permission.READ, path).allowed):
            return False
        try:
            self.read(path)
        except EvaluationError:
            return False
        return True

    def reading(self, path: str) -> Reading | None:
        leaf = self._present.readable_leaf(path)
        earlier = self._earlier.readable_leaf(path)
        if leaf is None:  # a deletion has no time of its own
            return None if earlier is None else Reading(self._now_us, self._now_us)
        origin = leaf_origin(leaf.form, leaf.raw)
        writer = None
        author = origin.authors[0]
        if names.is_rule_version(author) and (raw := self._state.get(records.version_key(author))):
            self._budget.charge(len(raw) // _WRITER_BYTES_PER_WORK)
            writer = decode_version(raw).definition
        is_changed = earlier is None or earlier.encoded_value() != leaf.encoded_value()
        heard_us = origin.block_time_us
        reading = Reading(min(leaf.time_us(), heard_us), heard_us, is_changed, writer)
        if leaf.form is not PROPERTY_FORM or earlier is None or reading.age_us <= old_data.OLD_US:
            return reading
        replaced_us = leaf_origin(earlier.form, earlier.raw).credible_time_us
        is_stale = earlier.raw == leaf.raw
        return reading._replace(is_superseded=replaced_us > reading.time_us, is_stale=is_stale)

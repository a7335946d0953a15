"""Finds when each version of a rule has bound a twin, and the twins for which that has changed.

The ledger's own `binding_rules` is asked at each height at which a record that it reads has
changed. The versions of records can have gaps: for good after pruning, or until a replay ends.
"""
# ruff: noqa: S608 - only constants become part of a statement

from bisect import bisect_right
from dataclasses import replace
from functools import partial
from operator import itemgetter
from typing import Any, Final, NamedTuple

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.rules.binding import binding_rules, followed_key
from twinledger.core.twins.rules.definitions import RuleKind, twin_scope
from twinledger.core.twins.rules.records import (
    ACCEPTANCES,
    Acceptance,
    binding_key,
    find_acceptance,
    split_version_name,
)
from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.database.versions.lookups import covered_ranges
from twinledger.mirror.episodes.sources import history_of
from twinledger.mirror.episodes.tracks import condition_of
from twinledger.mirror.reading.view import View

_ACCEPTANCES: Final = "FROM record_versions WHERE key > ? AND key < ?"
_ACCEPTANCE_KEYS: Final = ACCEPTANCES, ACCEPTANCES + b"\xff"
_MOVED: Final = """SELECT twin_id FROM followed_rules UNION SELECT twin_id FROM twins t
    WHERE EXISTS (SELECT 1 FROM changes c WHERE c.twin_id = t.twin_id
        AND key IN ('model', 'owner') AND c.version > 1)"""


class Term(NamedTuple):
    """A version, the block from which it bound a twin, and the one that ended that, or 0."""

    version: int
    since: int
    until: int = 0


class Acceptances:
    """All acceptances and their ends, as they were known at the last call."""

    def __init__(self) -> None:
        self._summary: list[Any] = []
        self._known: set[tuple[bytes, int]] = set()

    def changes(self, view: View) -> tuple[set[str], list[str]]:
        """Returns the rules whose terms have changed, and the twins that they may have bound."""
        rows = partial(all_rows, view.connection)
        query = f"""SELECT count(*), max(height), (SELECT sum(withdrawn) FROM twin_rules),
            (SELECT count(*) FROM removed_members) {_ACCEPTANCES}"""
        summary = [*rows(query, *_ACCEPTANCE_KEYS)[0], [gap.stop for gap in gaps(view)]]
        if summary == self._summary:
            return set(), []
        stored = rows(f"SELECT key, height, value {_ACCEPTANCES}", *_ACCEPTANCE_KEYS)
        known = {(bytes(key), height): raw for key, height, raw in stored}
        rules = {_names(key)[0] for key, _ in known.keys() ^ self._known}
        twins = []
        if summary[2:] != self._summary[2:]:
            rules = {rule for (rule,) in rows("SELECT rule FROM twin_rules")}
            twins += rows(_MOVED)
        if summary[4:] != self._summary[4:]:
            self._known = set()
        whens = {*rows("SELECT rule, version FROM rule_versions WHERE kind = 'when'")}
        scopes = set()
        for key, height in known.keys() - self._known:
            if raw := known[key, height]:
                rule, owner = _names(key)
                acceptance = Acceptance.decode(bytes(raw))
                if (rule, acceptance.version) in whens:
                    scopes.add((owner, acceptance.scope))
        for owner, scope in scopes:
            sort, _, subject = scope.partition("/")
            if sort == "twin":
                twins.append((subject,))
            elif sort == "model":
                twins += rows(
                    "SELECT twin_id FROM twins WHERE model = ? AND owner = ?", subject, owner
                )
            else:
                twins += rows("SELECT twin_id FROM twins WHERE owner = ?", owner)
        self._summary = summary
        self._known = {*known}
        return rules, [twin_id for (twin_id,) in twins]


def _names(key: bytes) -> tuple[str, str]:
    """Returns the rule and the member in the key of an acceptance."""
    rule, _, member = key.removeprefix(ACCEPTANCES).decode().rpartition("/")
    return rule, member


def _covered(view: View) -> list[range]:
    return view.once(covered_ranges, partial(covered_ranges, view.connection))


def gaps(view: View) -> list[range]:
    """Returns the heights at which the mirror does not know the rules."""
    covered = _covered(view)
    starts = [0, *(heights.stop for heights in covered)]
    stops = [heights.start for heights in covered]
    return [
        heights
        for heights in map(range, starts, [*stops, view.newest_height + 1], strict=False)
        if heights
    ]


def is_replaying(view: View) -> bool:
    """Returns whether the mirror has the blocks with which it will close a gap."""
    return any(max(gap.start, 1) >= view.history_from for gap in gaps(view))


def unknown_before(view: View, rule: str | None = None) -> int:
    """Returns the block before which a `when` may have had terms that are not known; else 0."""
    query = """SELECT 1 FROM rule_versions
        WHERE kind = 'when' AND height < ? AND ? IN ('', rule) LIMIT 1"""
    height = max((gap.stop for gap in gaps(view)), default=0)
    return height if height and all_rows(view.connection, query, height, rule or "") else 0


def added_height(view: View, rule: str, version: int) -> int:
    """Returns the block that added a version; 0 if there is none."""
    query = "SELECT height FROM rule_versions WHERE rule = ? AND version = ?"
    rows = view.once(
        (query, rule, version), partial(all_rows, view.connection, query, rule, version)
    )
    return int(rows[0][0]) if rows else 0


class _RecordsAt:
    """The records at a covered height. `next_height` is the first change of one that was read."""

    def __init__(self, view: View, covered: range, height: int) -> None:
        self._view = view
        self._covered = covered
        self._height = height
        self.next_height = INT_MAX

    def versions(self, key: bytes) -> list[Any]:
        """Returns the heights and values of a record within the range."""
        query = """SELECT height, value FROM record_versions
            WHERE key = ? AND height >= ? AND height < ? ORDER BY height"""
        of_key = key, self._covered.start, self._covered.stop
        load = partial(all_rows, self._view.connection, query, *of_key)
        return self._view.once((_RecordsAt, *of_key), load)

    def get(self, key: bytes) -> bytes | None:
        """Returns the value at a key, or None when there is none."""
        rows = self.versions(key)
        count = bisect_right(rows, self._height, key=itemgetter(0))
        if count < len(rows):
            self.next_height = min(self.next_height, rows[count][0])
        return bytes(rows[count - 1][1]) if count and rows[count - 1][1] else None


def terms_of(view: View, twin: TwinRecord) -> dict[str, list[Term]]:
    """Returns the terms of each `when` that has ever bound a twin, in order.

    One that has ended in a gap ends at its start if a replay will tell, and else as late as it can.
    """
    terms = dict[str, list[Term]]()
    bound_versions = dict[str, int]()
    gap_start = 0
    models = history_of(view, twin.twin_id, "model")
    created = 0 if not models or models[0][0] > 1 else models[0][1]
    for covered in _covered(view):
        height = max(covered.start, created)
        while height < covered.stop:
            versions, next_height = _bound_at(view, twin, covered, height)
            is_copied = gap_start < height == covered.start
            starts = dict[str, int]()
            for rule, version in versions.items() if is_copied else ():
                since = _since(view, twin, _RecordsAt(view, covered, height), height, rule, version)
                starts[rule] = max(since, gap_start)
            is_pending = is_copied and max(gap_start, 1) >= view.history_from
            for rule, version in [*bound_versions.items()]:
                if versions.get(rule) != version or (is_pending and starts[rule] > gap_start):
                    until = gap_start if is_pending else starts.get(rule, height)
                    terms[rule][-1] = terms[rule][-1]._replace(until=until)
                    del bound_versions[rule]
            for rule in versions.keys() - bound_versions.keys():
                terms.setdefault(rule, []).append(Term(versions[rule], starts.get(rule, height)))
            bound_versions = {**versions}
            height = next_height
        gap_start = covered.stop
    return terms


def _bound_at(
    view: View, twin: TwinRecord, covered: range, height: int
) -> tuple[dict[str, int], int]:
    """Returns the versions that bound a twin after a block, and the next one that may differ."""
    fields = {}
    next_height = INT_MAX
    for name in ("owner", "model"):
        rows = history_of(view, twin.twin_id, name)
        count = sum(row[1] <= height for row in rows)
        fields[name] = rows[max(count - 1, 0)][2] if rows else getattr(twin, name)
        next_height = min([next_height, *(row[1] for row in rows[count:])])
    past = _RecordsAt(view, covered, height)

    def ask() -> tuple[dict[str, int], int]:
        state: Any = past
        names = map(split_version_name, binding_rules(state, replace(twin, **fields)))
        whens = (name for name in names if condition_of(view, *name).rule.kind is RuleKind.WHEN)
        return dict(whens), past.next_height

    own = followed_key(twin.twin_id), binding_key(fields["owner"], twin_scope(twin.twin_id))
    is_alike = not any(map(past.versions, own))  # so a fleet has one answer
    versions, changed = view.once((_bound_at, height, *fields.values()), ask) if is_alike else ask()
    return versions, min(next_height, changed)


def _since(view: View, twin: TwinRecord, state: Any, height: int, rule: str, version: int) -> int:
    """Returns the block from which a version has bound a twin, by a copied state alone."""
    definition = condition_of(view, rule, version).rule
    owners, models = (
        [row for row in history_of(view, twin.twin_id, name) if row[1] <= height]
        for name in ("owner", "model")
    )
    follows = definition.second and definition.second.terms.follows
    starts = [
        max(owned, acceptance.origin.height)
        for _, owned, owner, _ in owners[0 if follows else -1 :]
        if (acceptance := find_acceptance(state, rule, owner)) and acceptance.version == version
    ]
    of_scope = [row for row in models if definition.scope == f"model/{row[2]}"][-1:] or models[:1]
    first = min(starts, default=added_height(view, rule, version))
    return int(max([first, *(row[1] for row in of_scope)]))

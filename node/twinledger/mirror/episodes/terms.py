"""From when and until when a rule binds a twin, and whose rules may have changed."""

from functools import partial
from typing import Any

from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.episodes.sources import history_of
from twinledger.mirror.episodes.tracks import Track, condition_of
from twinledger.mirror.reading.view import View
from twinledger.twins.records import TwinRecord
from twinledger.twins.rules.binding import followed_key
from twinledger.twins.rules.records import acceptance_key, rule_key


class Acceptances:
    """The accepted `when` rules, as they were at the last call."""

    def __init__(self) -> None:
        self._summary: list[Any] = []
        self._known: set[Any] = set()

    def changes(self, view: View) -> tuple[set[str], list[str]]:
        """Returns the rules whose terms have changed, and the twins that they may now bind."""
        rows = partial(all_rows, view.connection)
        summary = rows("""SELECT count(*), max(height), (SELECT sum(withdrawn) FROM twin_rules),
            (SELECT count(*) FROM removed_members) FROM rule_acceptances""")
        if summary == self._summary:
            return set(), []
        query = """SELECT rule, member, scope, a.height FROM rule_acceptances a
            JOIN rule_versions USING (rule, version) WHERE kind = 'when'"""
        known, twins = {*rows(query)}, []
        rules = {it[0] for it in known ^ self._known}
        if not self._summary or summary[0][2:] != self._summary[0][2:]:
            rules = {it for (it,) in rows("SELECT rule FROM twin_rules")}
            twins += rows("SELECT twin_id FROM followed_rules")
        for owner, scope in {it[1:3] for it in known - self._known}:
            sort, _, subject = scope.partition("/")
            if sort == "twin":
                twins.append((subject,))
            elif sort == "model":
                twins += rows(
                    "SELECT twin_id FROM twins WHERE model = ? AND owner = ?", subject, owner
                )
            else:
                twins += rows("SELECT twin_id FROM twins WHERE owner = ?", owner)
        self._summary, self._known = summary, known
        return rules, [it for (it,) in twins]


def added_height(view: View, rule: str, version: int) -> int:
    """Returns the block that added a version; 0 if there is none."""
    query = "SELECT height FROM rule_versions WHERE rule = ? AND version = ?"
    rows = view.once(
        (query, rule, version), partial(all_rows, view.connection, query, rule, version)
    )
    return int(rows[0][0]) if rows else 0


def since_height(view: View, twin: TwinRecord, rule: str, version: int) -> int:
    """Returns the block from which a version that binds a twin has done so."""
    definition = condition_of(view, rule, version).rule
    owners, models = (history_of(view, twin.twin_id, it) for it in ("owner", "model"))
    query = "SELECT member, height FROM rule_acceptances WHERE rule = ? AND version = ?"
    accepted = dict(all_rows(view.connection, query, rule, version))
    follows = definition.second and definition.second.terms.follows
    starts = [
        max(it[1], accepted[it[2]]) for it in owners[0 if follows else -1 :] if it[2] in accepted
    ]
    of_scope = [it for it in models if definition.scope == f"model/{it[2]}"][-1:] or models[:1]
    first = min(starts, default=added_height(view, rule, version))
    return int(max([first, *(it[1] for it in of_scope)]))


def until_height(view: View, track: Track, after_height: int) -> int:
    """Returns the block after a height that ended a track's version; if in doubt, a later one."""
    owners, models = (history_of(view, track.twin_id, it) for it in ("owner", "model"))
    keys = [rule_key(track.rule), followed_key(track.twin_id)]
    keys += {acceptance_key(track.rule, it[2]) for it in owners}
    query = "SELECT coalesce(max(height), 0) FROM record_versions WHERE key = ?"
    heights = [all_rows(view.connection, query, key)[0][0] for key in keys]
    last = max([*heights, *(it[1] for it in owners + models)])
    return int(last) if last > after_height else view.newest_height

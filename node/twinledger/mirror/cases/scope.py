"""The scope of a case: its period, the heights that may be shown, and the chosen values."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final

from sqlalchemy import FromClause, Row, Select, and_, case, func, select

from twinledger.core.ledger.canonical import INT_MAX, INT_MIN
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_key, escape_path
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.proofs.wording import phrases
from twinledger.mirror.cases import readable
from twinledger.mirror.cases.request import VALUES_MAX, CaseRequest
from twinledger.mirror.reading.answers import SERIES_PREFIX
from twinledger.mirror.reading.sql.aliases import Sql
from twinledger.mirror.reading.sql.lookups import clamped
from twinledger.mirror.reading.view import View
from twinledger.mirror.typed_names import suggestion

LISTED_MAX: Final = 2_000
"""The alarms, closings, work orders or parts that are looked at. No file has room for more."""
LARGER: Final = "A shorter period or a larger size gives more."

_PREFIXES: Final = ("reported/", "desired/", SERIES_PREFIX)


@dataclass(slots=True)
class Scope:
    """The limits within which everything of one case is chosen.

    Attributes:
        view: The archive, with the asker's rights.
        request: The request.
        newest: The newest height that can be proven.
        keys: The chosen keys, of the twin or of its parts.
        own_keys: The chosen keys that the twin has or had, and that the asker may read there.
        private_series: The names of the twin's chosen private series, which are no `own_keys`.
        links: The source and the key of each relationship with a part or a work order.
        choices: As in `CaseNotes`.
        left_out: As in `CaseNotes`.
    """

    view: View
    request: CaseRequest
    newest: int
    keys: list[str] = field(default_factory=list)
    own_keys: list[str] = field(default_factory=list)
    private_series: list[str] = field(default_factory=list)
    links: set[tuple[str, str]] = field(default_factory=set)
    choices: list[str] = field(default_factory=list)
    left_out: list[str] = field(default_factory=list)

    @classmethod
    def of(cls, view: View, request: CaseRequest, newest: int) -> "Scope":
        """Returns the scope of a request with names as typed. Raises TWIN_NOT_FOUND or BAD_PATH."""
        twin_id = view.twin(request.twin_id).twin_id
        alarm = request.alarm
        request = replace(request, twin_id=twin_id, alarm=alarm and escape_path(alarm))
        return cls(view, request, newest)

    @property
    def twin_id(self) -> TwinId:
        """The twin that the case is about."""
        return TwinId(self.request.twin_id)

    @property
    def from_us(self) -> int:
        """The beginning; the earliest possible time if it is open."""
        return INT_MIN if self.request.from_us is None else clamped(self.request.from_us)

    @property
    def to_us(self) -> int:
        """The end; the latest possible time if it is open."""
        return INT_MAX if self.request.to_us is None else clamped(self.request.to_us)

    def has(self, time_us: int) -> bool:
        """Returns whether a time lies in the period."""
        return self.from_us <= time_us < self.to_us

    def during(self, table: FromClause) -> Sql:
        """Returns the condition that a row with an origin is provable, and dated in the period."""
        time_us = event_time(table)
        return and_(time_us >= self.from_us, time_us < self.to_us, table.c.height <= self.newest)

    def last_height(self, twin_id: str) -> int:
        """Returns the last height before a twin's first transfer or retirement after the period."""
        change = readable.changes(self.view).c
        later = select(func.min(change.height)).where(
            change.twin_id == twin_id,
            change.key.in_((readable.OWNER, readable.RETIRED)),
            change.version > 1,
            change.time_us >= self.to_us,
        )
        height = None if self.request.to_us is None else self.view.scalar(later)
        return self.newest if height is None else min(self.newest, int(height) - 1)

    def names_later_owner(self, authors: str, height: int) -> bool:
        """Returns whether an author is of a company that had got the twin after the period."""

        def buyers() -> dict[str, int]:
            owner = readable.changes_of(self.view, self.twin_id, readable.OWNER).c
            query = select(owner.text, func.min(owner.height)).group_by(owner.text)
            query = query.having(func.min(owner.time_us) >= self.to_us, func.min(owner.version) > 1)
            return dict(self.view.rows(query))

        since = self.view.once((Scope.names_later_owner, self.request), buyers)
        return any(since.get(word.partition("/")[0], INT_MAX) <= height for word in authors.split())

    def from_both_ends(self, query: Select[Any], *groups: str) -> tuple[Sequence[Row[Any]], int]:
        """Returns rows with `time_us` and their number: the last, the first, the last but one...

        The groups take turns, so that thousands of one alarm do not crowd out a single other one.
        """
        rows = query.subquery()
        keys = [rows.c[name] for name in groups]
        order = [rows.c.time_us, rows.c.height, *rows.c]
        ranked = select(
            rows,
            func.row_number().over(partition_by=keys, order_by=order).label("rank"),
            func.count().over(partition_by=keys).label("alike"),
            func.count().over().label("total"),
        ).subquery()
        early = 2 * ranked.c.rank
        late = 2 * (ranked.c.alike - ranked.c.rank) + 1
        turn = case((early < late, early), else_=late)
        listed = self.view.rows(
            select(ranked).order_by(turn, ranked.c.time_us.desc()).limit(LISTED_MAX)
        )
        return listed, listed[0].total if listed else 0


def event_time(table: FromClause) -> Sql:
    """Returns the time that a row's author stated, or else its block's."""
    return func.coalesce(table.c.observed_at_us, table.c.block_time_us)


def short_name(key: str) -> str:
    """Returns a value's name as a user types it."""
    return key if key.startswith("desired/") else key.partition("/")[2]


def named(keys: Iterable[str]) -> str:
    """Returns the names of the first few `keys`, for use in a sentence."""
    return phrases.some([*map(phrases.name, dict.fromkeys(map(short_name, keys)))], VALUES_MAX)


def choose_values(scope: Scope, part_ids: Sequence[str]) -> None:
    """Sets the scope's keys. Raises PROPERTY_NOT_FOUND, BAD_PATH or BAD_REQUEST."""
    own = readable.readable_keys(scope.view, [scope.twin_id])
    private = _private_keys(scope)
    if scope.request.values:
        chosen, private = _named_keys(scope, own, private, part_ids)
    else:
        own.sort(key=lambda key: not key.startswith(SERIES_PREFIX))
        chosen = own[:VALUES_MAX]
        rest = own[VALUES_MAX:]
        if chosen:
            scope.choices.append(
                f"No values were named, so it has those that you may read: {named(chosen)}."
            )
        if rest:
            scope.left_out.append(
                f"{named(rest)}: a file has at most {VALUES_MAX} values. Name those that you need."
            )
    once_public = [key for key in private if _keys_at(key, chosen)]
    advice = "Only the proof of one property discloses a private value."
    if rest := [key for key in private if key not in once_public]:
        scope.left_out.append(f"{named(rest)}: private. {advice}")
    if once_public:
        scope.left_out.append(
            f"The private value of {named(once_public)}, but NOT its earlier public ones. {advice}"
        )
    series = readable.private_series_keys(scope.view, scope.twin_id)
    scope.keys = chosen
    scope.own_keys = [key for key in chosen if key in own and key not in series]
    scope.private_series = [short_name(key) for key in chosen if key in series]
    of_parts = {
        key for part_id in part_ids for key in readable.private_series_keys(scope.view, part_id)
    }
    if keys := [key for key in chosen if key in of_parts]:
        scope.left_out.append(f"{named(keys)} of some related twins: private.")


def _private_keys(scope: Scope) -> list[str]:
    paths = readable.private_paths(scope.view, scope.twin_id)
    return [path for path in paths if path.startswith(_PREFIXES)]


def _named_keys(
    scope: Scope, own: Sequence[str], private: Sequence[str], part_ids: Sequence[str]
) -> tuple[list[str], list[str]]:
    """Returns the public keys that the request names, of the twin or its parts, and the private."""
    known = [*own, *readable.readable_keys(scope.view, part_ids)]
    chosen = []
    secret = list[str]()
    for name in scope.request.values:
        keys = _keys_at(name, known)
        hidden = _keys_at(name, private)
        if not keys and not hidden:
            raise _no_such_value(scope, name, [*known, *private])
        chosen += keys
        secret += hidden
    chosen = [*dict.fromkeys(chosen)]
    if len(chosen) > VALUES_MAX:
        detail = f"these names stand for {len(chosen):,} values; a file has at most {VALUES_MAX}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return chosen, secret


def _candidates(name: str) -> list[str]:
    if name.startswith(_PREFIXES):
        return [escape_key(name)]
    return [prefix + escape_path(name) for prefix in ("reported/", SERIES_PREFIX)]


def _keys_at(name: str, keys: Iterable[str]) -> list[str]:
    """Returns the keys at a name, and those below it."""
    prefixes = tuple(f"{candidate}/" for candidate in _candidates(name))
    return [key for key in keys if f"{key}/".startswith(prefixes)]


def _no_such_value(scope: Scope, name: str, keys: Sequence[str]) -> LedgerError:
    for key in keys:
        if any(candidate.startswith(f"{key}/") for candidate in _candidates(name)):
            detail = f"{short_name(key)} was written whole, so name it instead of {excerpt(name)}"
            return LedgerError(Code.BAD_REQUEST, detail)
    known = [*dict.fromkeys(map(short_name, keys))]
    detail = f"{scope.twin_id} has no value {excerpt(name)} that you may read"
    return LedgerError(Code.PROPERTY_NOT_FOUND, detail + suggestion(name, known))

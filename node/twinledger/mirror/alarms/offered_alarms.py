"""The mirror's open alarms of the twins that an approval hands over or sells.

A receiver may not read such a twin yet. It gets the alarms that it would see as the custodian.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from itertools import islice
from typing import Final, NamedTuple

from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import StateView
from twinledger.core.queries.condition_rights import condition_rights
from twinledger.core.queries.handing_over import Move, moves_in
from twinledger.core.twins.access import Access
from twinledger.core.twins.access_rules import EVENTS
from twinledger.core.twins.approvals import ApprovalStatus, find_approval
from twinledger.core.twins.reading import find_twin
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.visibility import Visibility
from twinledger.mirror.alarms import access, coverage, descriptions
from twinledger.mirror.alarms.answers import AlarmFilter, RaisedAlarm
from twinledger.mirror.alarms.coverage import Store
from twinledger.mirror.alarms.listings import Entry, PrivateRows, listings_of, merged
from twinledger.mirror.database.state import StoredState
from twinledger.mirror.reading.view import View

_EXAMINED_MAX: Final = 200
"""The alarms of one twin that are read from each table."""
_NAMES_MAX: Final = 20


class Offered(NamedTuple):
    """A twin that changes hands.

    Attributes:
        rights: The rights by which the reader sees the twin's condition.
        alarms: The newest open alarm of each name, with the number of those of that name.
    """

    move: Move
    twin: TwinRecord
    rights: Visibility[StoredState]
    alarms: list[tuple[RaisedAlarm, int]]


def keys_of(offered: Iterable[Offered]) -> list[tuple[str, str, int, int]]:
    """Returns the twin, name, number and block of each alarm. Any further one changes these."""
    return [
        (alarm.twin_id, alarm.name, n, alarm.origin.height)
        for x in offered
        for alarm, n in x.alarms
    ]


@dataclass(frozen=True, slots=True)
class _Lent(Visibility[StoredState]):
    """The mirror's own state, with the rights of another."""

    lender: Visibility[StateView] | None = None

    def access(self, twin: TwinRecord) -> Access:
        return self.lender.access(twin) if self.lender else Visibility.access(self, twin)


def moves_of(view: View, number: int) -> list[Move] | None:
    """Returns the twins that an open approval moves; None if it is missing or hidden."""
    record = find_approval(view.state, number)
    if record is None or not view.visibility.reads_approval(record):
        return None
    is_open = record.status_at(view.visibility.time_us) is ApprovalStatus.OPEN
    return moves_in(record.messages()) if is_open else []


def of_approval(view: View, number: int) -> tuple[list[Offered], list[str]]:
    """Returns the twins whose condition the reader may see, and whether their alarms may lag."""
    moves = moves_of(view, number)
    record = find_approval(view.state, number)
    if not (moves and record):
        return [], []
    own = view.visibility
    offered = []
    # SQL decides by the custody of today, so rows are fetched without rights and checked here.
    auditor = Visibility(view.state, replace(view.reader, role=Role.AUDITOR), own.time_us)
    whole = replace(view, visibility=auditor, _results={})
    with coverage.opened_stores(view) as stores:
        for move in moves:
            twin = find_twin(view.state, move.twin_id)
            if twin and (lender := condition_rights(own, record, twin, move)):
                rights = _Lent(view.state, view.reader, own.time_us, lender=lender)
                lent = replace(view, visibility=rights, _results={})
                offered.append(Offered(move, twin, rights, [*_alarms(whole, lent, stores, twin)]))
        return offered, coverage.lateness(view, stores)


def _alarms(
    whole: View, view: View, stores: list[Store], twin: TwinRecord
) -> Iterator[tuple[RaisedAlarm, int]]:
    where = AlarmFilter(twin_id=twin.twin_id)
    by_name = defaultdict[str, list[Entry]](list)
    tables = listings_of(whole, [store for store in stores if not store.is_private])
    tables += [PrivateRows(view, store) for store in stores if store.is_private]
    for entry in merged(
        islice(x.entries(where, None, _EXAMINED_MAX), _EXAMINED_MAX) for x in tables
    ):
        if view.visibility.reads(twin.twin_id, f"{EVENTS}/{entry.name}") and (
            entry.row is None or entry.is_private or access.sees_public(view, entry.row)
        ):
            by_name[entry.name].append(entry)
    for entries in islice(by_name.values(), _NAMES_MAX):
        newest = entries[0]
        if newest.row:
            yield descriptions.of_row(view, newest.row, is_private=newest.is_private), len(entries)
        else:
            yield descriptions.of_event(view, twin.twin_id, newest.key.version), len(entries)

"""Reads the rows of one round after another, so that a backlog goes out twin by twin.

The ledger's cost goes by series and send, and hardly by sample. The oldest rows of a wide plant are
one or two of every series, which is the dearest choice. So if more is due than a round holds, the
twins form a line, and each sends many rows in its turn. The line is bounded, because a twin looks
silent to rules while it waits. Known properties and answers gain nothing by waiting, and join every
round.
"""

from collections import Counter, deque
from collections.abc import Iterable, Sequence
from typing import Final

from twinledger.connectors.readings import Kind, Row, twin_of
from twinledger.connectors.store import Store
from twinledger.connectors.turns import SUBJECTS_MAX, Turns, by_subject, in_order, in_step

_ROUND_ROWS_MAX: Final = 20_000
_ROUND_BYTES_MAX: Final = 8 * 2**20
_SHARE_ROWS_MIN: Final = 16
_SHARE_ROWS_MAX: Final = 500
"""The rows of a series in one turn, unless few series wait. More would save next to nothing."""
_LINE_ROUNDS: Final = 20
"""The series share so many rounds, or one for each second that the outbox collects."""
_TURN_SUBJECTS_MAX: Final = 320
"""A wider twin takes several turns: no transaction holds all its series anyway."""


class Backlog:
    """Chooses the oldest rows of some subjects. It is used only while nothing is being sent."""

    def __init__(
        self, store: Store, turns: Turns, one_by_one: bool, max_age_seconds: float
    ) -> None:
        self._store, self._turns = store, turns
        self._share_max = self._share = 1 if one_by_one else _SHARE_ROWS_MAX
        self._line_rounds = max(_LINE_ROUNDS, max_age_seconds)
        self._line_id = 0
        """The line's last row. A later one could overtake a series that is not in its turn."""
        self._oldest = Counter[str]()
        """How many of the oldest rows each subject has. They all go, or a loud one would starve."""
        self._line = deque[list[str]]()
        """The turns to come. Each has subjects of one twin."""
        self._taken: list[list[str]] = []
        """The turns of the latest round."""

    def next_rows(self, due_id: int) -> tuple[list[Row], bool]:
        """Returns rows up to an id, and whether more may wait. It runs in the store's thread."""
        paused, limits = self._turns.paused(), (_ROUND_ROWS_MAX, _ROUND_BYTES_MAX)
        self._taken = []
        if not self._line:
            rows = self._store.oldest(*limits, paused, due_id)
            if len(rows) < _ROUND_ROWS_MAX and sum(row.size for row in rows) < _ROUND_BYTES_MAX:
                return rows, False
            self._line_up(rows, due_id)
        rows, size = [], 0
        while self._line and len(rows) < _ROUND_ROWS_MAX and size < _ROUND_BYTES_MAX:
            self._taken.append(turn := self._line.popleft())
            rows += (own := self._of_turn([it for it in turn if it not in paused]))
            size += sum(row.size for row in own)
        urgent = [
            it for it in self._turns.recorded if not (it.startswith(Kind.SAMPLE) or it in paused)
        ]
        return in_order(rows + self._store.shares(*limits, urgent, due_id)), True

    def put_back(self, twin_ids: set[str], *, is_flood: bool) -> None:
        """Keeps the places of new twins that a round has not tried; in a flood, of no new twin."""
        if is_flood:
            self._line = deque(it for it in self._line if it[0] in self._turns.recorded)
        else:
            self._line.extendleft(it for it in self._taken[::-1] if twin_of(it[0]) in twin_ids)

    def _line_up(self, oldest: Iterable[Row], due_id: int) -> None:
        """Gives a turn to each twin with rows: first the known ones, then by their oldest row."""
        known, listed = self._turns.recorded, self._store.subjects(SUBJECTS_MAX)
        if len(listed) == SUBJECTS_MAX:  # invented subjects must not crowd out the known ones
            listed += known
        self._oldest, self._line_id = Counter(row.subject for row in oldest), due_id
        waiting = dict.fromkeys([*self._oldest, *listed])
        by_twin: dict[str, list[str]] = {}
        for subject in dict.fromkeys([*(it for it in known if it in waiting), *waiting]):
            by_twin.setdefault(twin_of(subject), []).append(subject)
        turns = [
            own[start : start + _TURN_SUBJECTS_MAX]
            for own in by_twin.values()
            for start in range(0, len(own), _TURN_SUBJECTS_MAX)
        ]
        self._line = deque(sorted(turns, key=lambda turn: turn[0] not in known))
        of_round = _ROUND_ROWS_MAX / len(waiting)
        of_line = max(of_round * self._line_rounds, _SHARE_ROWS_MIN)
        self._share = int(max(of_round, min(of_line, self._share_max)))

    def _of_turn(self, subjects: Sequence[str]) -> list[Row]:
        count_max = min(self._share * len(subjects), _ROUND_ROWS_MAX)
        rows = self._store.shares(count_max, _ROUND_BYTES_MAX, subjects, self._line_id)
        for subject in subjects:
            if (count := self._oldest[subject]) > 1 + count_max // len(subjects):
                rows += self._store.shares(count - 1, _ROUND_BYTES_MAX, [subject], self._line_id)
        rows = in_order(rows)
        series = [it for it in subjects if it.startswith(Kind.SAMPLE)]
        if not series[1:]:
            return rows
        # A new series may be invented, so it holds back no known one.
        leading = {it for it in series if it in self._turns.recorded} or {*series}
        last_ids = {it: own[-1].id for it, own in by_subject(rows).items() if it in leading}
        following = [row for row in self._store.following(last_ids) if row.id <= self._line_id]
        return in_step(rows, following) if following else rows

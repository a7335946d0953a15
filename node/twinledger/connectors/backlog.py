"""Reads the rows of one round after another, so that a backlog goes out twin by twin.

The ledger's cost goes by series and send, and hardly by sample. The oldest rows of a wide plant are
one or two of every series, which is the dearest choice. So if more is due than a round holds, the
twins form a line, and each sends many rows in its turn. Known properties and answers gain nothing
by waiting, and get a share of every round.

Rules must not notice the line. So a twin is *paced* if a rule compares a waiting property of it,
relates it to another twin, or measures a duration that may soon end. A paced twin sends a little in
every round, in the order of arrival.
"""

import math
import time
from collections import Counter, deque
from collections.abc import Iterable, Sequence
from typing import Final

from twinledger.client.internal.writing import SERIES, Needs
from twinledger.connectors.readings import Kind, Row, twin_of
from twinledger.connectors.store import Store
from twinledger.connectors.turns import SUBJECTS_MAX, Turns, by_subject, in_order, in_step

_ROUND_ROWS_MAX: Final = 20_000
_ROUND_BYTES_MAX: Final = 8 * 2**20
_SHARE_ROWS_MIN: Final = 16
_SHARE_ROWS_MAX: Final = 500
"""The rows of a series in one turn, unless few series wait. More would save next to nothing."""
_LINE_ROUNDS: Final = 20
"""The line is spread over this many rounds, or `max_age_seconds` rounds if that is more."""
_TURN_SUBJECTS_MAX: Final = 320
"""A wider twin takes several turns: no transaction holds all its series anyway."""
_MARGIN_SECONDS: Final = 60.0
_MARGIN_PART: Final = 0.25
"""A twin is paced once at most `_MARGIN_SECONDS`, or this fraction, of a duration is left."""
_SECTIONS: Final[dict[str, str]] = {Kind.SAMPLE: SERIES, Kind.PROPERTY: "reported/"}


class Backlog:
    """Chooses the rows of each round. It is used only while nothing is being sent."""

    def __init__(
        self, store: Store, turns: Turns, one_by_one: bool, max_age_seconds: float
    ) -> None:
        self._store, self._turns = store, turns
        self._share_max = self._share = 1 if one_by_one else _SHARE_ROWS_MAX
        self._line_rounds = max(_LINE_ROUNDS, max_age_seconds)
        self._line_id = 0
        """The line's last row. A later one could overtake a series that is not in its turn."""
        self._oldest = Counter[str]()
        """How many of the oldest rows each subject has.

        They all go. Otherwise a loud one would starve.
        """
        self._line = deque[list[str]]()
        """The turns to come. Each has subjects of one twin."""
        self._taken: list[list[str]] = []
        """The turns of the latest round."""
        self._paced = set[str]()
        """The twins that stay paced until the next line is formed."""
        self._compared = set[str]()
        """The subjects for which the order matters, of the latest round."""
        self._span = _ROUND_ROWS_MAX
        """How many arrivals fill a round."""

    @property
    def may_exist(self) -> bool:
        """Whether the next round may have to choose among the rows."""
        status = self._store.status
        return bool(self._line or self._paced) or _is_full(status.waiting, status.waiting_bytes)

    def next_rows(self, due_id: int, needs: Needs | None) -> tuple[list[Row], bool]:
        """Returns rows up to an id, and whether more may wait. It runs in the store's thread.

        If the needs of the rules are unknown, every twin is paced.
        """
        paused = self._turns.paused()
        oldest = list[Row]()
        self._taken, self._compared = [], set()
        if not self._line:
            oldest = self._store.oldest(_ROUND_ROWS_MAX, _ROUND_BYTES_MAX, paused, due_id)
            was_paced = bool(self._paced)
            self._paced = set()
            if _is_full(len(oldest), sum(row.size for row in oldest)):
                self._span = len(oldest)
            elif not (was_paced and oldest and oldest[-1].id - oldest[0].id >= self._span):
                return oldest, False
            self._oldest = Counter(row.subject for row in oldest)
            self._line_id = due_id
        has_needs = needs is None or bool(needs)
        waiting = self._waiting_subjects(paused) if oldest or has_needs else []
        hurried = self._pace(waiting, needs) if has_needs else set()
        if oldest:
            self._line_up(waiting)
        # A property that came after the line was formed waits for its twin's turn, which is next.
        self._line = deque(sorted(self._line, key=lambda turn: twin_of(turn[0]) not in self._paced))
        held = self._paced.intersection(twin_of(turn[0]) for turn in self._line)
        paced = hurried | (self._paced - held)
        rows = self._of_paced([subject for subject in waiting if twin_of(subject) in paced], due_id)
        rows += self._of_line(max(_ROUND_ROWS_MAX - len(rows), _ROUND_ROWS_MAX // 2), paused)
        others = (
            subject for subject in self._turns.recorded if not subject.startswith(Kind.SAMPLE)
        )
        urgent = [
            other
            for other in others
            if other not in paused
            and (other.startswith(Kind.ANSWER) or twin_of(other) not in self._paced)
        ]
        return in_order(rows + self._shares(urgent, due_id)), True

    def put_back(self, twin_ids: set[str], *, is_flood: bool) -> None:
        """Keeps the places of new twins that a round has not tried; in a flood, of no new twin."""
        if is_flood:
            self._line = deque(turn for turn in self._line if turn[0] in self._turns.recorded)
        else:
            self._line.extendleft(
                turn for turn in self._taken[::-1] if twin_of(turn[0]) in twin_ids
            )

    def _waiting_subjects(self, paused: set[str]) -> list[str]:
        """Returns the subjects that may have rows: first the known, then by their oldest row."""
        known = self._turns.recorded
        listed = self._store.subjects(SUBJECTS_MAX)
        if len(listed) == SUBJECTS_MAX:  # invented subjects must not crowd out the known ones
            listed += known
        waiting = dict.fromkeys(
            subject for subject in [*self._oldest, *listed] if subject not in paused
        )
        return [*dict.fromkeys([*(subject for subject in known if subject in waiting), *waiting])]

    def _pace(self, subjects: Iterable[str], needs: Needs | None) -> set[str]:
        """Notes the twins that stay paced, and returns those that must be in this round."""
        now = time.monotonic()
        hurried = set[str]()
        for subject in subjects:
            twin_id = twin_of(subject)
            kind, _, name = subject.removesuffix(f" of {twin_id}").partition(" ")
            if needs is None:
                self._paced.add(twin_id)
                self._compared.add(subject)
                hurried.add(twin_id)
            elif kind in _SECTIONS:
                seconds = needs.seconds(twin_id, _SECTIONS[kind] + name)
                waited = now - self._turns.recorded.get(subject, -math.inf)
                if seconds <= _MARGIN_SECONDS:
                    self._paced.add(twin_id)
                if not seconds:
                    self._compared.add(subject)
                elif waited > min(seconds - _MARGIN_SECONDS, seconds * (1 - _MARGIN_PART)):
                    hurried.add(twin_id)
        return hurried

    def _line_up(self, waiting: Sequence[str]) -> None:
        """Gives a turn to each twin that does not stay paced."""
        known = self._turns.recorded
        by_twin = dict[str, list[str]]()
        for subject in waiting:
            if (twin_id := twin_of(subject)) not in self._paced:
                by_twin.setdefault(twin_id, []).append(subject)
        turns = [
            own[start : start + _TURN_SUBJECTS_MAX]
            for own in by_twin.values()
            for start in range(0, len(own), _TURN_SUBJECTS_MAX)
        ]
        self._line = deque(sorted(turns, key=lambda turn: turn[0] not in known))
        of_round = _ROUND_ROWS_MAX / len(waiting)
        of_line = max(of_round * self._line_rounds, _SHARE_ROWS_MIN)
        self._share = int(max(of_round, min(of_line, self._share_max)))

    def _shares(self, known: Sequence[str], due_id: int) -> list[Row]:
        """Returns the rows that `known` get if all recorded subjects share a round equally."""
        count = len(known)
        total = max(len(self._turns.recorded), 1)
        rows_max = _ROUND_ROWS_MAX * count // total
        return self._store.shares(rows_max, _ROUND_BYTES_MAX, known, due_id)

    def _of_paced(self, subjects: Sequence[str], due_id: int) -> list[Row]:
        """Returns the subjects' rows in a round's worth of arrivals, and the known ones' shares."""
        if not (firsts := self._store.following(chosen := dict.fromkeys(subjects, 0))):
            return []
        first_id = min(row.id for row in firsts)
        last_id = min(first_id + self._span - 1, due_id)
        arrivals = self._store.between(first_id, last_id, _ROUND_BYTES_MAX)
        known = [subject for subject in subjects if subject in self._turns.recorded]
        rows = [row for row in arrivals if row.subject in chosen] + self._shares(known, due_id)
        leading = {subject for subject in known if subject.startswith(Kind.SAMPLE)}
        return self._in_step(self._without_overtaking(in_order(rows), known), leading, due_id)

    def _without_overtaking(self, rows: list[Row], known: Iterable[str]) -> list[Row]:
        """Cuts a compared twin's rows at its first unsent row, so that no subject runs ahead."""
        twin_ids = set(map(twin_of, self._compared))
        sent = {row.subject: row.id for row in rows}
        last_ids = {
            subject: sent.get(subject, 0) for subject in known if twin_of(subject) in twin_ids
        }
        ends = {row.twin: row.id for row in in_order(self._store.following(last_ids))[::-1]}
        return [row for row in rows if row.id < ends.get(row.twin, math.inf)]

    def _of_line(self, count_max: int, paused: set[str]) -> list[Row]:
        rows = list[Row]()
        size = 0
        while self._line and len(rows) < count_max and size < _ROUND_BYTES_MAX:
            self._taken.append(turn := self._line.popleft())
            rows += (own := self._of_turn([subject for subject in turn if subject not in paused]))
            size += sum(row.size for row in own)
        return rows

    def _of_turn(self, subjects: Sequence[str]) -> list[Row]:
        count_max = min(self._share * len(subjects), _ROUND_ROWS_MAX)
        rows = self._store.shares(count_max, _ROUND_BYTES_MAX, subjects, self._line_id)
        for subject in subjects:
            if (count := self._oldest[subject]) > 1 + count_max // len(subjects):
                rows += self._store.shares(count - 1, _ROUND_BYTES_MAX, [subject], self._line_id)
        rows = in_order(rows)
        series = [subject for subject in subjects if subject.startswith(Kind.SAMPLE)]
        if not series[1:]:
            return rows
        # A new series may be invented, so it holds back no known one.
        leading = {name for name in series if name in self._turns.recorded} or {*series}
        return self._in_step(rows, leading, self._line_id)

    def _in_step(self, rows: list[Row], leading: set[str], last_id: int) -> list[Row]:
        last_ids = {
            subject: own[-1].id for subject, own in by_subject(rows).items() if subject in leading
        }
        following = [row for row in self._store.following(last_ids) if row.id <= last_id]
        return in_step(rows, following) if following else rows


def _is_full(count: int, size: int) -> bool:
    return count >= _ROUND_ROWS_MAX or size >= _ROUND_BYTES_MAX

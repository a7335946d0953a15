"""Decides which rows a round sends, so that neither floods nor rejections hold up healthy series.

Anybody who may publish can invent twins and series, and each takes a search to be set aside. So a
round first sends the subjects that the ledger has taken before, and then tries only some new ones.
A subject with a rejection is paused, so that its readings are tried together.

A rule may compare the series of a twin, so those go together where that is safe. A sample that a
rule rejects pauses nothing: the next may be sound, and a delay could raise an alarm of silence.
"""

import time
from collections.abc import Collection, Iterable, Sequence
from typing import Final, NamedTuple

from twinledger.connectors.readings import Kind, Row

_NEW_SUBJECTS_MIN: Final = 64
"""How many new subjects a round tries. That doubles while more wait and none is rejected."""
_SIBLINGS_MAX: Final = 256
"""How many more new subjects a round tries to complete their twins, unless after a rejection."""
_TRANSACTIONS_MAX: Final = 16
"""The most rows of one subject in a round, where each may need a transaction of its own."""
_PAUSE_SECONDS_MIN: Final = 2.0
_PAUSE_SECONDS_MAX: Final = 300.0
_HELD_SECONDS_MAX: Final = 30.0
SUBJECTS_MAX: Final = 100_000


class _Pause(NamedTuple):
    seconds: float
    ends_at: float


class Group(NamedTuple):
    """Rows that are sent together, and whether a rejection is likely enough to simulate first."""

    rows: list[Row]
    is_doubtful: bool


class Turns:
    """The standing of each subject since the outbox was opened.

    Attributes:
        recorded: When the ledger last took a row of each subject, by the monotonic clock.
        rejected: The subjects with a rejection in the latest round.
    """

    def __init__(self, one_by_one: bool) -> None:
        self.recorded: dict[str, float] = {}
        self.rejected = set[str]()
        self._one_by_one = one_by_one
        self._pauses: dict[str, _Pause] = {}
        """The subjects whose latest turn had a rejection."""
        self._violating = set[str]()
        """The twins of which a rule has rejected a sample in their latest turn."""
        self._new_subjects_max = _NEW_SUBJECTS_MIN
        self._has_more_new = False

    def paused(self) -> set[str]:
        """Returns the subjects that must wait now."""
        now = time.monotonic()
        return {subject for subject, pause in self._pauses.items() if pause.ends_at > now}

    def end_pauses(self) -> None:
        """Has the next round try the paused subjects too."""
        self._pauses = {key: pause._replace(ends_at=0) for key, pause in self._pauses.items()}

    def strays(self, rows: Iterable[Row]) -> list[Row]:
        """Returns the rows of new subjects, if they are too many just after a rejection."""
        new = [row for row in rows if row.subject not in self.recorded] if self.rejected else []
        return new if len(by_subject(new)) > _NEW_SUBJECTS_MIN else []

    def begin_round(self, rows: Sequence[Row], *, is_backlog: bool = False) -> list[Group]:
        """Returns the groups to send, in their order. Rows that are in none stay in the queue."""
        is_calm = not self.rejected
        violating = self._violating
        if is_calm and self._has_more_new:
            self._new_subjects_max *= 2
        elif not (is_calm and is_backlog):
            self._new_subjects_max = _NEW_SUBJECTS_MIN
        self.rejected.clear()
        self._violating = violating - {row.twin for row in rows} if is_backlog else set()
        subjects = by_subject(rows)
        new = [subject for subject in subjects if subject not in self.recorded]
        self._has_more_new = len(new) > self._new_subjects_max
        tried = {subjects[subject][0].twin for subject in new[: self._new_subjects_max] if is_calm}
        waiting = new[self._new_subjects_max :]
        siblings = [subject for subject in waiting if _is_sample_of(subjects[subject][0], tried)]
        for subject in {*waiting} - {*siblings[:_SIBLINGS_MAX]}:
            del subjects[subject]
        healthy = list[Row]()
        untried = list[Row]()
        suspects = list[Group]()
        watched: dict[str, list[Row]] = {}
        for subject, own in subjects.items():
            if own[0].kind == Kind.ANSWER or (self._one_by_one and own[0].kind == Kind.SAMPLE):
                del own[_TRANSACTIONS_MAX:]
            if subject in self._pauses:
                suspects.append(Group(own, is_doubtful=True))
            elif _is_sample_of(own[0], violating):
                watched.setdefault(own[0].twin, []).extend(own)
            elif subject in self.recorded and not _is_sample_of(own[0], tried):
                healthy += own
            else:
                untried += own
        return [
            Group(in_order(healthy), is_doubtful=False),
            Group(in_order(untried), is_doubtful=True),
            *(Group(in_order(watched_rows), is_doubtful=True) for watched_rows in watched.values()),
            *suspects,
        ]

    def note_recorded(self, rows: Iterable[Row]) -> None:
        """Trusts the subjects of these rows. One that is only partly bad is paused only briefly."""
        for subject in by_subject(rows):
            self.recorded.pop(subject, None)
            self.recorded[subject] = time.monotonic()
            if self._pauses.pop(subject, None) and subject in self.rejected:
                self._pause(subject)
        while len(self.recorded) > SUBJECTS_MAX:
            del self.recorded[next(iter(self.recorded))]

    def note_rejected(self, row: Row, *, is_by_rule: bool = False) -> None:
        """Pauses a row's subject, but no command: its next answer has a deadline."""
        if is_by_rule:
            self._violating.add(row.twin)
        elif row.subject not in self.rejected and row.kind != Kind.ANSWER:
            self._pause(row.subject)
        self.rejected.add(row.subject)

    def hold(self, subjects: Iterable[str]) -> None:
        """Pauses subjects that cannot be sent now, through no fault of theirs."""
        for subject in subjects:
            self._pause(subject, _HELD_SECONDS_MAX)

    def _pause(self, subject: str, seconds_max: float = _PAUSE_SECONDS_MAX) -> None:
        previous = self._pauses.pop(subject, _Pause(0, 0)).seconds
        seconds = min(max(2 * previous, _PAUSE_SECONDS_MIN), seconds_max)
        self._pauses[subject] = _Pause(seconds, time.monotonic() + seconds)
        if len(self._pauses) > SUBJECTS_MAX:
            del self._pauses[next(iter(self._pauses))]


def _is_sample_of(row: Row, twin_ids: Collection[str]) -> bool:
    return row.kind == Kind.SAMPLE and row.twin in twin_ids


def in_step(rows: Sequence[Row], following: Iterable[Row]) -> list[Row]:
    """Holds back the samples that would get ahead of another series of their twin.

    `following` has the next row of each series that has more than these. Only a sample that came
    after such a row, or has its time, is held back. So a series with a wrong clock blocks no other.
    """
    firsts: dict[str, Row] = {}
    for row in in_order(following):
        firsts.setdefault(row.twin, row)
    kept = list[Row]()
    held = set[str]()
    begun = set[str]()
    for row in rows:
        if row.kind == Kind.SAMPLE and (first := firsts.get(row.twin)):
            is_same_row = row.time_us == first.time_us and row.name != first.name
            is_ahead = is_same_row or (row.id > first.id and row.time_us > first.time_us)
            if row.subject in held or (is_ahead and row.twin in begun):
                held.add(row.subject)
                continue
            begun.add(row.twin)
        kept.append(row)
    return kept


def by_subject(rows: Iterable[Row]) -> dict[str, list[Row]]:
    """Groups rows by their subject, and keeps their order."""
    groups: dict[str, list[Row]] = {}
    for row in rows:
        groups.setdefault(row.subject, []).append(row)
    return groups


def in_order(rows: Iterable[Row]) -> list[Row]:
    """Returns rows in the order of their arrival, each once."""
    return [row for _, row in sorted({row.id: row for row in rows}.items())]

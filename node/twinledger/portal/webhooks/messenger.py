"""Tells people of alarms: gathers all that is new, sends one message, and stores the position.

It gathers from the stored position each time, so it holds nothing while it waits, and the rights
are those of the moment of sending. After a failure, the next message also has what came since.
"""

from collections import Counter
from dataclasses import dataclass, field
from functools import partial
from typing import Final
from urllib.parse import urlencode

from twinledger.ledger.untrusted import first_few
from twinledger.mirror.alarms import descriptions
from twinledger.mirror.alarms.answers import RaisedAlarm
from twinledger.mirror.episodes.alarm_rows import AlarmState, Verdict
from twinledger.mirror.reading.view import View
from twinledger.portal.webhooks import alarm_states, events, notes, plain_alarms
from twinledger.portal.webhooks.alarm_states import Change, Turn
from twinledger.portal.webhooks.notes import Note
from twinledger.portal.webhooks.runner import Runner, Surroundings
from twinledger.portal.webhooks.settings import Hook
from twinledger.portal.webhooks.spans import Mark, Position, Span
from twinledger.proofs.wording.phrases import plural

QUIET_S: Final = 3.0
"""A message leaves when no further alarm has come for so long."""
GATHER_S_MAX: Final = 30.0
REST_S_MIN: Final = 60.0
"""The least time between two messages. It doubles while alarms keep coming."""
REST_S_MAX: Final = 300.0
ALARMS_MAX = 5_000
"""With so many, a message says "at least", and stands for all up to the newest."""
_EVENTS_AT_ONCE: Final = 200
_NAMED_MAX: Final = 3
_HEADINGS: Final = {
    Turn.OPENED: "Alarm",
    Turn.RETURNED: "Alarm again",
    Turn.UNFOUNDED: "Alarm taken back",
}


@dataclass(slots=True)
class _Digest:
    """The alarms of one message, and the position of the webhook after it.

    Attributes:
        raised: The alarms that have opened or returned, by name.
        first: The first of those, or of the ones that are taken back.
        is_cut: Whether there were too many to count.
    """

    position: Position
    marks: tuple[Mark, ...]
    raised: Counter[str] = field(default_factory=Counter)
    taken_back: int = 0
    twins: dict[str, None] = field(default_factory=dict)
    first: tuple[Turn, RaisedAlarm] | None = None
    is_cut: bool = False

    @property
    def count(self) -> int:
        return self.raised.total() + self.taken_back

    def add(self, turn: Turn, twin_id: str, name: str) -> None:
        self.twins[twin_id] = None
        if turn is Turn.UNFOUNDED:
            self.taken_back += 1
        else:
            self.raised[name] += 1


class Messenger(Runner):
    """A webhook that sends messages."""

    def __init__(self, hook: Hook, mirror: Surroundings, added_at_us: int) -> None:
        super().__init__(hook, mirror, added_at_us)
        self._counted, self._gathering_since_s = 0, 0.0
        self._rest_s, self._resting_until_s = REST_S_MIN, 0.0
        self._is_partly_refused = False

    async def _deliver(self) -> float | None:
        if (rest_s := self._resting_until_s - self._mirror.clock_s()) > 0:
            return rest_s
        digest, is_whole = await self._gather()
        now_s, counted, self._counted = self._mirror.clock_s(), self._counted, digest.count
        if not digest.count:
            self._rest_s = REST_S_MIN
            self._pass(digest)
            return None if is_whole else 0
        self._gathering_since_s = self._gathering_since_s if counted else now_s
        if digest.count > counted and now_s - self._gathering_since_s < GATHER_S_MAX:
            return QUIET_S
        failure, is_told = await notes.send(self.hook, _note(digest, self._mirror.url))
        self._count(None if is_told else failure, digest.position.height)
        if failure and not is_told:
            return self._note_failure(failure)
        # Another try would reach the other recipients again.
        self._counted, self._is_partly_refused = 0, failure is not None
        if failure:
            self._note_problem(f"{self.hook.host} {failure.reason}; only the others got a message")
        self._pass(digest)
        self._save()
        self._resting_until_s = self._mirror.clock_s() + self._rest_s
        self._rest_s = min(2 * self._rest_s, REST_S_MAX)
        return 0

    def _pass(self, digest: _Digest) -> None:
        self._book.change(None, position=digest.position)
        self._book.move_marks(digest.marks)
        if not self._is_partly_refused:
            self._note_success()

    async def _gather(self) -> tuple[_Digest, bool]:
        """Returns what is new, and whether that is all. It ends early if a page has nothing."""
        book, progress = self._book, self._mirror.progress()
        digest = _Digest(book.span(None).position, book.cursor.marks)
        states = partial(_add_states, self.hook, digest, book.cursor.marks, progress.caught_up)
        plain = partial(_add_plain, self.hook, digest, progress.lag == 0)
        while True:
            is_whole = await self._ask(states, has_lake=True) & await self._ask(plain)
            if is_whole or not digest.count:
                return digest, is_whole
            if digest.count >= ALARMS_MAX:
                if digest.raised:  # or the message would hide new alarms
                    await self._ask(partial(_cut, digest), has_lake=True)
                return digest, False


def _add_states(
    hook: Hook, digest: _Digest, stored: tuple[Mark, ...], caught_up: bool, view: View
) -> bool:
    changes = alarm_states.changes_after(view, hook, digest.marks, caught_up=caught_up)
    for it in (it for it in changes.items if _is_for_people(it, stored[it.is_private])):
        digest.add(it.turn, it.row.twin_id, it.row.name)
        if digest.first is None:
            alarm = alarm_states.alarm_of(view, hook, it.row, is_private=it.is_private)
            digest.first = it.turn, alarm
    digest.marks = changes.marks
    return changes.complete


def _is_for_people(change: Change, stored: Mark) -> bool:
    """Nobody hears of an alarm that is taken back or merged before its message leaves."""
    row = change.row
    if change.turn is Turn.UNFOUNDED:
        return row.opened_sequence <= stored.sequence
    is_dismissed = row.verdict == Verdict.UNFOUNDED and row.state != AlarmState.OPEN
    is_void = is_dismissed or row.state == AlarmState.MERGED
    return change.turn in _HEADINGS and not is_void


def _add_plain(hook: Hook, digest: _Digest, caught_up: bool, view: View) -> bool:
    batch = events.batch_of(view, hook, Span(digest.position), _EVENTS_AT_ONCE, caught_up=caught_up)
    for it in batch.deliveries:
        if it.subject["type"] == "alarm.raised":
            alarm = descriptions.of_event(view.briefly(), it.subject["twin"], it.subject["version"])
            digest.add(Turn.OPENED, alarm.twin_id, alarm.name)
            digest.first = digest.first or (Turn.OPENED, alarm)
    digest.position = batch.end
    return batch.complete


def _cut(digest: _Digest, view: View) -> None:
    end = plain_alarms.decided_through(view, digest.position) or Position(view.height)
    digest.position, digest.is_cut = max(digest.position, end), True
    digest.marks = alarm_states.newest_marks(view, digest.marks)


def _note(digest: _Digest, url: str) -> Note:
    twins = [*digest.twins]
    is_one_twin = len(twins) == 1 and not digest.is_cut
    link = f"{url}/alarms" + f"?{urlencode({'twin': twins[0]})}" * is_one_twin
    if digest.count == 1 and digest.first:
        turn, alarm = digest.first
        heading = _HEADINGS[turn] + ", already closed," * (alarm.state is AlarmState.CLOSED)
        subject = f"{heading} on {alarm.twin_id}: {alarm.name}"
        return Note.of(subject, f"{heading} on {alarm.summary}", link)
    raised, taken_back = digest.raised.total(), digest.taken_back
    counts = [plural(raised, "new alarm")] * bool(raised)
    counts += [f"{plural(taken_back, 'alarm')} taken back"] * bool(taken_back)
    subject = "At least " * digest.is_cut + " and ".join(counts)
    names = [f"{name} ({count:,})" for name, count in digest.raised.most_common()]
    details = f": {first_few(names, _NAMED_MAX)}" * bool(names)
    sentence = f"{subject} on {first_few(twins, _NAMED_MAX)}{details}."
    where = twins[0] if is_one_twin else plural(len(twins), "twin")
    return Note.of(f"{subject} on {where}", sentence, link)

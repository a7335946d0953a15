"""Tells people of alarms: gathers all that is new, sends one message, and stores the position.

It gathers from the stored position each time, so it holds nothing while it waits, and the rights
are those of the moment of sending. After a failure, the next message also has what came since.

A mail server may take a message for some recipients and put it off for others. Those keep the
position from before it, as a `Deferral`, and are served from there in the same way. They rejoin
the others when nothing is left to tell either group.
"""

from collections import Counter
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final
from urllib.parse import urlencode

from twinledger.core.ledger.untrusted import first_few
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.alarms import descriptions
from twinledger.mirror.alarms.answers import RaisedAlarm
from twinledger.mirror.episodes.alarm_rows import AlarmState
from twinledger.mirror.reading.view import View
from twinledger.portal.webhooks import alarm_states, events, notes, plain_alarms
from twinledger.portal.webhooks.alarm_states import Change, Turn
from twinledger.portal.webhooks.failures import Outcome
from twinledger.portal.webhooks.lost_rights import Loss
from twinledger.portal.webhooks.notes import Note
from twinledger.portal.webhooks.runner import Runner, Surroundings, backoff_s
from twinledger.portal.webhooks.settings import Hook
from twinledger.portal.webhooks.spans import Deferral, Mark, Position, Span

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
        losses: The alarms that the identity may no longer read, each with its block.
        height: The mirror's height when it was gathered.
    """

    position: Position
    marks: tuple[Mark, ...]
    raised: Counter[str] = field(default_factory=Counter)
    taken_back: int = 0
    twins: dict[str, None] = field(default_factory=dict)
    first: tuple[Turn, RaisedAlarm] | None = None
    is_cut: bool = False
    losses: list[tuple[Loss, int]] = field(default_factory=list)
    height: int = 0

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

    def __init__(self, hook: Hook, mirror: Surroundings, added_at_us: int | None) -> None:
        super().__init__(hook, mirror, added_at_us)
        self._counted, self._gathering_since_s = 0, 0.0
        self._rest_s, self._resting_until_s = REST_S_MIN, 0.0
        self._refusal: str | None = None
        """Why some recipients have missed the latest message for good."""
        self._delay: str | None = None
        """Why others still wait for a message."""
        self._retry_at_s, self._retries = 0.0, 0

    async def _deliver(self) -> float | None:
        is_due = self._mirror.clock_s() >= self._retry_at_s
        informed = await self._serve_deferred() if is_due else []
        pause_s = await self._serve_others(informed)
        wait_s = self._retry_at_s - self._mirror.clock_s()
        if pause_s and self._book.cursor.deferrals:
            return min(pause_s, wait_s) if wait_s > 0 else min(pause_s, QUIET_S)
        return pause_s

    async def _serve_others(self, informed: list[Deferral]) -> float | None:
        """Serves the recipients that are not deferred. `informed` have just caught up."""
        if (rest_s := self._resting_until_s - self._mirror.clock_s()) > 0:
            return rest_s
        book, cursor = self._book, self._book.cursor
        deferred = {recipient for deferral in cursor.deferrals for recipient in deferral.recipients}
        recipients = tuple(
            recipient for recipient in self.hook.recipients if recipient not in deferred
        )
        position = book.span(None).position
        digest, is_whole = await self._gather(position, cursor.marks)
        now_s = self._mirror.clock_s()
        counted = self._counted
        self._counted = digest.count
        if not digest.count or (self.hook.recipients and not recipients):
            self._rest_s = REST_S_MIN
            if is_whole and not digest.count:
                joining = [
                    candidate
                    for candidate in informed
                    if _has_reached(candidate, position, cursor.marks)
                ]
                book.defer(other for other in cursor.deferrals if other not in joining)
            self._pass(digest)
            return None if is_whole else 0
        self._gathering_since_s = self._gathering_since_s if counted else now_s
        if digest.count > counted and now_s - self._gathering_since_s < GATHER_S_MAX:
            return QUIET_S
        self._refusal = None
        outcome = await self._send(digest, recipients)
        if outcome.failure and not outcome.is_delivered:
            return self._note_failure(outcome.failure)
        if outcome.deferred:
            book.defer([*cursor.deferrals, Deferral(outcome.deferred, position, cursor.marks)])
            self._retry_at_s = max(self._retry_at_s, self._mirror.clock_s() + backoff_s(1, 0))
        self._note_outcome(outcome)
        self._counted = 0
        self._pass(digest)
        self._save()
        self._resting_until_s = self._mirror.clock_s() + self._rest_s
        self._rest_s = min(2 * self._rest_s, REST_S_MAX)
        return 0

    async def _serve_deferred(self) -> list[Deferral]:
        """Tries each deferral once, and returns those that had nothing left to hear."""
        book = self._book
        informed = list[Deferral]()
        outcomes: list[Outcome] = []
        for deferral in book.cursor.deferrals:
            recipients = tuple(
                recipient for recipient in deferral.recipients if recipient in self.hook.recipients
            )
            digest, is_whole = await self._gather(deferral.position, deferral.marks)
            waiting: tuple[str, ...] = ()
            is_news = bool(digest.count and recipients)
            if is_news:
                outcomes.append(outcome := await self._send(digest, recipients))
                waiting = outcome.deferred
            served = tuple(recipient for recipient in recipients if recipient not in waiting)
            moved = Deferral(served, digest.position, digest.marks)
            others = [other for other in book.cursor.deferrals if other is not deferral]
            successors = replace(deferral, recipients=waiting), moved
            book.defer([*others, *(successor for successor in successors if successor.recipients)])
            if is_news:
                self._save()
            elif is_whole:
                informed.append(moved)
        self._plan_retry(outcomes)
        return informed

    def _plan_retry(self, outcomes: list[Outcome]) -> None:
        self._delay = None
        for outcome in outcomes:
            self._note_outcome(outcome)
        self._retries = self._retries + 1 if self._delay else 0
        if outcomes:
            pause_s = backoff_s(self._retries + 1, 0) if self._delay else REST_S_MIN
            if any(result.is_delivered for result in outcomes):
                pause_s = max(pause_s, REST_S_MIN)
            self._retry_at_s = self._mirror.clock_s() + pause_s
            self._report_recipients()

    async def _send(self, digest: _Digest, recipients: tuple[str, ...]) -> Outcome:
        outcome = await notes.send(self.hook, _note(digest, self._mirror.url), recipients)
        self._count(None if outcome.is_delivered else outcome.failure, digest.position.height)
        return outcome

    def _note_outcome(self, outcome: Outcome) -> None:
        host = self.hook.host
        if outcome.failure and outcome.deferred:
            self._delay = f"{host} {outcome.failure.reason}; those who lack a message get it later"
        if code := outcome.refused_with:
            self._refusal = f"{host} refused a recipient with {code}; only the others got a message"

    def _report_recipients(self) -> None:
        if problem := self._delay or self._refusal:
            self._note_problem(problem)
        else:
            self._note_success()

    def _pass(self, digest: _Digest) -> None:
        self._book.change(None, position=digest.position)
        self._book.move_marks(digest.marks)
        self._report_recipients()

    async def _gather(self, position: Position, marks: tuple[Mark, ...]) -> tuple[_Digest, bool]:
        """Returns what is new, and whether that is all. It ends early if a page has nothing."""
        digest = _Digest(position, marks)
        progress = self._mirror.progress()
        states = partial(_add_states, self.hook, digest, marks, progress.caught_up)
        plain = partial(_add_plain, self.hook, digest, progress.lag == 0)
        while True:
            is_whole = await self._ask(states, has_lake=True) & await self._ask(plain)
            while digest.losses:
                self._book.check_loss(*digest.losses.pop(0), digest.height)
            if is_whole or not digest.count:
                return digest, is_whole
            if digest.count >= ALARMS_MAX:
                if digest.raised:  # otherwise the message would hide new alarms
                    await self._ask(partial(_cut, digest), has_lake=True)
                return digest, False


def _has_reached(deferral: Deferral, position: Position, marks: tuple[Mark, ...]) -> bool:
    pairs = zip(deferral.marks, marks, strict=True)
    return deferral.position >= position and all(
        own.sequence >= mark.sequence for own, mark in pairs
    )


def _add_states(
    hook: Hook, digest: _Digest, stored: tuple[Mark, ...], caught_up: bool, view: View
) -> bool:
    changes = alarm_states.changes_after(view, hook, digest.marks, caught_up=caught_up)
    for change in (item for item in changes.items if _is_for_people(item, stored[item.is_private])):
        if change.loss:
            digest.losses.append((change.loss, change.height))
            continue
        digest.add(change.turn, change.row.twin_id, change.row.name)
        if digest.first is None:
            alarm = alarm_states.alarm_of(view, hook, change.row, is_private=change.is_private)
            digest.first = change.turn, alarm
    digest.marks = changes.marks
    return changes.complete


def _is_for_people(change: Change, stored: Mark) -> bool:
    """Nobody hears of an alarm that is taken back or merged before its message leaves."""
    row = change.row
    if change.turn is Turn.UNFOUNDED:
        return row.opened_sequence <= stored.sequence
    return change.turn in _HEADINGS and not alarm_states.is_void(row)


def _add_plain(hook: Hook, digest: _Digest, caught_up: bool, view: View) -> bool:
    batch = events.batch_of(view, hook, Span(digest.position), _EVENTS_AT_ONCE, caught_up=caught_up)
    for delivery in batch.deliveries:
        if delivery.loss:
            digest.losses.append((delivery.loss, delivery.position.height))
        elif delivery.subject["type"] == "alarm.raised":
            alarm = descriptions.of_event(
                view.briefly(), delivery.subject["twin"], delivery.subject["version"]
            )
            digest.add(Turn.OPENED, alarm.twin_id, alarm.name)
            digest.first = digest.first or (Turn.OPENED, alarm)
    digest.position, digest.height = batch.end, batch.height
    return batch.complete


def _cut(digest: _Digest, view: View) -> None:
    end = plain_alarms.decided_through(view, digest.position) or Position(view.height)
    digest.position = max(digest.position, end)
    digest.is_cut = True
    digest.marks = alarm_states.newest_marks(view, digest.marks)


def _note(digest: _Digest, url: str) -> Note:
    twins = [*digest.twins]
    is_one_twin = len(twins) == 1 and not digest.is_cut
    link = f"{url}/alarms"
    if is_one_twin:
        link += f"?{urlencode({'twin': twins[0]})}"
    if digest.count == 1 and digest.first:
        turn, alarm = digest.first
        heading = _HEADINGS[turn]
        if alarm.state is AlarmState.CLOSED:
            heading += ", already closed,"
        subject = f"{heading} on {alarm.twin_id}: {alarm.name}"
        return Note.of(subject, f"{heading} on {alarm.summary}", link)
    raised = digest.raised.total()
    taken_back = digest.taken_back
    counts = []
    if raised:
        counts.append(plural(raised, "new alarm"))
    if taken_back:
        counts.append(f"{plural(taken_back, 'alarm')} taken back")
    subject = " and ".join(counts)
    if digest.is_cut:
        subject = f"At least {subject}"
    names = [f"{name} ({count:,})" for name, count in digest.raised.most_common()]
    details = f": {first_few(names, _NAMED_MAX)}" if names else ""
    sentence = f"{subject} on {first_few(twins, _NAMED_MAX)}{details}."
    where = twins[0] if is_one_twin else plural(len(twins), "twin")
    return Note.of(f"{subject} on {where}", sentence, link)

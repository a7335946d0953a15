"""Publishes the state of twins, and their open requests.

A watch only says when to read a twin again, and all twins are read when a connection begins. So no
position needs to be stored, and a broker that has lost its retained messages gets them back.

A broker may refuse a message by ending the connection, which looks like any other outage. So that
counts as a refusal only when it has happened twice. A refused message is held back for a while.
"""

import asyncio
import json
import math
import time
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any, Final, NoReturn

from twinledger.client import Command, Ledger, Section, Twin
from twinledger.client.internal.reading import after_block
from twinledger.connectors import Problems
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import name_entry, path_name, twin_name
from twinledger.core.ledger.json_form import value_to_json
from twinledger.plugins.mqtt.session import Limits, Session
from twinledger.plugins.mqtt.settings import Publication, Settings
from twinledger.plugins.mqtt.topics import Pattern, fill
from twinledger.system.rpc import cancel_and_wait

_IRRELEVANT = ("record", "relate", "unrelate", "raise_event", "answer_command")
"""The kinds of updates that change neither a property nor which requests are new."""
_RETRY_SECONDS_MIN: Final = 30.0
_RETRY_SECONDS_MAX: Final = 900.0
_TICK_SECONDS: Final = 1.0


def require_features(settings: Settings, limits: Limits) -> None:
    """Raises BROKER_LIMITED if the broker takes less than the settings want to publish with."""
    lacks = []
    has_states = any(publication.state for publication in settings.publish)
    if has_states and settings.broker.retain_available and not limits.retain:
        lacks.append("it retains nothing, so states reach only those who are subscribed")
    if settings.publish and limits.qos < settings.broker.max_qos:
        lacks.append("it has only QoS 0, so states and commands can be lost")
    if lacks:
        raise LedgerError(Code.BROKER_LIMITED, "; ".join(lacks))


@dataclass(slots=True)
class _Refusal:
    """A message that the broker did not take.

    Attributes:
        size: The length of its payload.
        is_held: Whether only a smaller one may be tried. Each attempt may cost the connection,
            also after a refusal in words.
        pause_seconds: The pause after the latest attempt.
        retry_at: When that ends, by the monotonic clock.
    """

    size: int
    is_held: bool
    pause_seconds: float
    retry_at: float


class Publisher:
    """The direction from the ledger to the broker, for the twins of one prefix.

    Attributes:
        published: The number of messages that the broker has taken.
    """

    def __init__(self, publication: Publication, problems: Problems) -> None:
        self.published = 0
        self.subject = f"twins {publication.prefix}*"
        self._publication, self._problems = publication, problems
        self._sent: dict[tuple[str, int], int] = {}
        """The deadlines of the open requests that are published, by twin and number."""
        self._refusals: dict[str, dict[int | None, _Refusal]] = {}
        """By twin, and by the number of an open request or None for the state."""
        self._reading = asyncio.Lock()
        """Held from reading a twin to publishing it, so that no older state follows a newer."""
        self._session: Session | None = None

    async def run(self, ledger: Ledger, session: Session) -> None:
        """Publishes until the ledger or the broker fails, and raises the reason."""
        if session is not self._session and not session.resumed:
            self._sent.clear()  # the broker has lost the devices' queues too
            if self._session is not None and self._session.ended_on is None:
                self._end_pauses()  # it has been restarted, perhaps with other limits
        self._session = session
        height = (await ledger.head()).header.height
        async with aclosing(ledger.twins.list(prefix=self._publication.prefix)) as twins:
            async for twin in twins:
                await self._publish(ledger, session, twin)
        self._problems.resolve(self.subject)
        works = self._follow(ledger, session, height), self._retry(ledger, session)
        tasks = [asyncio.create_task(work) for work in works]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            done.pop().result()
        finally:
            await cancel_and_wait(*tasks)

    async def _follow(self, ledger: Ledger, session: Session, after_height: int) -> None:
        prefix = self._publication.prefix
        start = after_block(after_height)
        height = 0
        versions = dict[str, int]()
        async with aclosing(
            ledger.watch(prefix=prefix, after=start, private_series=False)
        ) as updates:
            async for update in updates:
                if update.origin.height > height:
                    versions.clear()  # every read so far is older than this update
                if update.kind in _IRRELEVANT or update.version <= versions.get(update.twin_id, 0):
                    continue
                twin = await self._refresh(ledger, session, update.twin_id)
                height, versions[twin.id] = max(height, twin.height), twin.version

    async def _retry(self, ledger: Ledger, session: Session) -> NoReturn:
        """Begins only after all twins are out, so that retries cannot keep the last ones back."""
        while True:
            await asyncio.sleep(_TICK_SECONDS)
            for twin_id, refusals in [*self._refusals.items()]:
                due = [
                    refusal for refusal in refusals.values() if refusal.retry_at <= time.monotonic()
                ]
                if not due:
                    continue
                for refusal in due:
                    refusal.is_held = False
                try:
                    await self._refresh(ledger, session, twin_id)
                except LedgerError as error:
                    if error.code not in (Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED):
                        raise
                    self._keep_refusals(twin_id, set())  # it is no longer one of the twins

    async def _refresh(self, ledger: Ledger, session: Session, twin_id: str) -> Twin:
        async with self._reading:
            twin = await ledger.twins.get(twin_id)
            await self._publish(ledger, session, twin)
        return twin

    async def _publish(self, ledger: Ledger, session: Session, twin: Twin) -> None:
        state, commands = self._publication.state, self._publication.commands
        refused: set[int | None] = set()
        if state and not await self._send(session, state, twin.id, None, _state_json(twin)):
            refused.add(None)
        if commands and not twin.retired and not all(command.answered for command in twin.commands):
            now_us = time.time_ns() // 1000
            self._sent = {key: until for key, until in self._sent.items() if until > now_us}
            async with aclosing(ledger.twins.commands(twin.id, follow=False)) as requests:
                async for request in requests:
                    if (twin.id, number := request.number) in self._sent:
                        continue
                    seconds = max(1, math.ceil((request.deadline_us - now_us) / 1e6))
                    content = _request_json(request)
                    if await self._send(session, commands, twin.id, number, content, seconds):
                        self._sent[twin.id, number] = request.deadline_us
                    else:
                        refused.add(number)
        self._keep_refusals(twin.id, refused)

    async def _send(
        self,
        session: Session,
        pattern: Pattern,
        twin_id: str,
        number: int | None,
        content: Any,
        expiry_seconds: int | None = None,
    ) -> bool:
        """Returns whether the broker took a message. One that it refuses stops no other."""
        topic = fill(pattern.text, {"twin": _level(twin_id)})
        payload = json.dumps(content)
        earlier = self._refusals.get(twin_id, {}).get(number)
        if earlier and earlier.is_held and len(payload) >= earlier.size:
            return False
        try:
            await session.publish(topic, payload, expiry_seconds=expiry_seconds)
        except LedgerError as error:
            is_fatal = session.ended_on == topic
            if is_fatal or error.code in (Code.BROKER_REFUSED, Code.PUBLISH_REFUSED):
                self._note_refusal(twin_id, number, len(payload), error, is_fatal=is_fatal)
                if not is_fatal:
                    return False
            raise
        self._refusals.get(twin_id, {}).pop(number, None)
        self.published += 1
        return True

    def _note_refusal(
        self, twin_id: str, number: int | None, size: int, error: LedgerError, *, is_fatal: bool
    ) -> None:
        refusals = self._refusals.setdefault(twin_id, {})
        pause = 0.0
        earlier = refusals.get(number)
        if earlier or not is_fatal:
            pause = max(2 * earlier.pause_seconds if earlier else 0, _RETRY_SECONDS_MIN)
            pause = min(pause, _RETRY_SECONDS_MAX)
            if is_fatal:
                detail = f"the connection ends after these {size:,} bytes ({error.detail})"
                error = LedgerError(Code.PUBLISH_REFUSED, detail)
            self._problems.report(_subject(twin_id, is_state=number is None), error)
        refusals[number] = _Refusal(size, pause > 0, pause, time.monotonic() + pause)

    def _keep_refusals(self, twin_id: str, numbers: set[int | None]) -> None:
        """Forgets a twin's other refusals: those messages are out, or no longer wanted."""
        if (refusals := self._refusals.pop(twin_id, None)) is None:
            return
        if numbers:
            self._refusals[twin_id] = {
                number: refusals[number] for number in numbers & refusals.keys()
            }
        if None not in numbers:
            self._problems.resolve(_subject(twin_id, is_state=True))
        if not numbers - {None}:
            self._problems.resolve(_subject(twin_id, is_state=False))

    def _end_pauses(self) -> None:
        for refusals in self._refusals.values():
            for refusal in refusals.values():
                refusal.is_held = False


def _level(twin_id: str) -> str:
    """Returns a twin's own name, or its id if the name has a meaning in a topic."""
    name = twin_name(twin_id)
    return twin_id if name[0] == "$" or set(name) & set("/+#") else name


def _subject(twin_id: str, *, is_state: bool) -> str:
    return f"state of {twin_id}" if is_state else f"commands of {twin_id}"


def _state_json(twin: Twin) -> dict[str, Any]:
    """Leaves out private values, which `twin.reported` would include."""
    state: dict[str, Any] = {"twin": twin.id, "version": twin.version, "retired": twin.retired}
    for section in Section:
        properties = [stored for stored in twin.properties if stored.section is section]
        state[section.value] = {
            path_name(stored.path): value_to_json(stored.value) for stored in properties
        }
    return state | name_entry(twin.id, "twin_name")


def _request_json(request: Command) -> dict[str, Any]:
    return {
        "twin": request.twin_id,
        **name_entry(request.twin_id, "twin_name"),
        "name": path_name(request.name),
        "number": request.number,
        "value": value_to_json(request.value),
        "sender": request.sender,
        "deadline_us": request.deadline_us,
    }

"""Brings the broker's subscriptions in line with the settings, and reports silent ones.

With MQTT 3.1.1 every SUBSCRIBE replays the retained messages, which can push live ones out of the
broker's queue. So the outbox's marks record which subscriptions the broker's session has.
"""

import asyncio
import json
from collections.abc import Callable, Collection, Coroutine, Iterable
from contextlib import suppress
from typing import Any, Final, NoReturn

from twinledger.client import Value
from twinledger.connectors import Outbox
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.plugins.mqtt.origins import Origins, digest_of
from twinledger.plugins.mqtt.session import Session
from twinledger.plugins.mqtt.settings import Settings
from twinledger.plugins.mqtt.topics import covers, overlap

SESSION: Final = "the session"

_SUBSCRIBED: Final = "mqtt/subscribed"
"""The filters that the session may have, as JSON. It grows before a SUBSCRIBE is sent."""
_GRANTED: Final = "mqtt/granted"
"""The digests of those that it is known to have."""
_HEARD: Final = "mqtt/heard"
"""The digests of the mappings' filters for which a message has ever arrived."""
_REPLAY_ENDED: Final = "mqtt/replay_ended"
"""Whether all that the last SUBSCRIBE replayed has been read."""
_FRESH_SECONDS: Final = 3
"""How long a new filter waits for room in the broker's queue, which its replay may need."""
_SILENT_SECONDS: Final = 30
_SILENT_NAMED_MAX: Final = 20
_TICK_SECONDS: Final = 1.0


class Subscriptions:
    """The subscriptions of one connector, through all its connections."""

    def __init__(
        self,
        settings: Settings,
        outbox: Outbox,
        heard: Collection[str],
        on_subscribed: Callable[[list[str]], None],
    ) -> None:
        """`heard` has the filters of the mappings that got a message in this connection."""
        self._settings = settings
        self._outbox = outbox
        self._heard = heard
        self._on_subscribed: Callable[[list[str]], None] | None = on_subscribed
        self._wanted = settings.filters
        self._subscribed: set[str] = {*json.loads(str(outbox.mark(_SUBSCRIBED) or "[]"))}
        self._granted = self._marked(_GRANTED, self._subscribed)
        self._mapped = {reading.topic.filter for reading in settings.readings}
        self._silent = self._mapped - self._marked(_HEARD, self._mapped)
        self._replay_ended = outbox.mark(_REPLAY_ENDED) is True

    @property
    def has_subscribed(self) -> bool:
        """Whether `on_subscribed` has been called."""
        return self._on_subscribed is None

    def origins(self) -> Origins:
        """Returns the judge of the next connection's messages."""
        return Origins(self._stale, self._wanted, replay_ended=self._replay_ended)

    def begin(self, session: Session) -> None:
        """Notes whether a new connection has found the session. It may end at any moment."""
        if not session.resumed:
            if self._subscribed:
                self._outbox.problems.report(SESSION, LedgerError(Code.BROKER_FORGOT))
            self._subscribed, self._granted = set(), set()
            session.origins.end_overlap()
        both = self._subscribed.intersection(session.origins.subscription_ids)
        if both and not session.limits.subscription_ids:
            error = LedgerError(Code.MESSAGES_DOUBLED, f"the change to {min(both)} was interrupted")
            self._outbox.problems.report(SESSION, error)

    async def run(self, session: Session) -> NoReturn:
        """Subscribes, and then watches the filters for as long as the connection lasts."""
        missing = [
            topic_filter
            for topic_filter in self._wanted
            if not session.replays_retained or topic_filter not in self._granted
        ]
        # Nothing is kept for a filter that is wholly new, so it must not wait for a backlog.
        fresh = [
            topic_filter
            for topic_filter in missing
            if not any(overlap(topic_filter, s) for s in self._subscribed)
        ]
        if session.resumed and fresh:
            if session.replays_retained:
                with suppress(TimeoutError):
                    async with asyncio.timeout(_FRESH_SECONDS):
                        await session.until_caught_up()
            await self._subscribe(session, fresh, keep_stale=True)
        else:
            fresh = []
        rest = [topic_filter for topic_filter in missing if topic_filter not in fresh]
        # A broker may drop what it has queued for a filter that ends, and a replay needs room.
        is_risky = session.origins.subscription_ids or (rest and session.replays_retained)
        if session.resumed and is_risky:
            await session.until_caught_up()
        await self._subscribe(session, rest)
        if self._on_subscribed and (self._granted or not self._wanted):
            self._on_subscribed(
                [topic_filter for topic_filter in self._wanted if topic_filter in self._granted]
            )
            self._on_subscribed = None
        await self._settle(session)
        seconds = 0
        while True:
            await asyncio.sleep(_TICK_SECONDS)
            await self._note_heard()
            if (seconds := seconds + 1) != _SILENT_SECONDS:
                continue
            self._report_silent()
            # The session may lack a filter: the broker crashed, or the answer to a login was lost.
            trusted = sorted({*self._wanted} - {*missing})
            if quiet := [
                t
                for t in trusted
                if not any(overlap(t, heard_filter) for heard_filter in self._heard)
            ]:
                await self._subscribe(session, quiet)
                await self._settle(session)

    @property
    def _stale(self) -> list[str]:
        return sorted(self._subscribed - {*self._wanted})

    async def _subscribe(
        self, session: Session, filters: list[str], *, keep_stale: bool = False
    ) -> None:
        """Ends a stale filter as soon as those that replace it are granted, and no sooner."""
        self._subscribed |= {*filters}
        self._replay_ended &= not (filters and session.replays_retained)
        await self._store()
        pending = {*filters, *(self._stale if keep_stale else ())}
        for topic_filter in filters:
            if await self._attempt(topic_filter, session.subscribe):
                self._granted.add(topic_filter)
                pending.remove(topic_filter)
                replaces = any(overlap(topic_filter, stale_filter) for stale_filter in self._stale)
                if replaces and not session.limits.subscription_ids:
                    error = LedgerError(Code.FILTER_REPLACED)
                    self._outbox.problems.report(f"filter {topic_filter}", error)
                await self._unsubscribe_stale(session, pending)
                if (count := session.origins.lookalikes) and not session.limits.subscription_ids:
                    error = LedgerError(Code.MESSAGES_DOUBLED, f"{count:,} for {topic_filter}")
                    self._outbox.problems.report(SESSION, error)
            else:
                self._granted.discard(topic_filter)
        await self._unsubscribe_stale(session, pending)
        await self._store()

    async def _unsubscribe_stale(self, session: Session, pending: Collection[str]) -> None:
        for stale in self._stale:
            if not any(overlap(stale, pending_filter) for pending_filter in pending):
                self._granted.discard(stale)
                if await self._attempt(stale, session.unsubscribe):
                    self._subscribed.remove(stale)

    async def _settle(self, session: Session) -> None:
        """Waits until the messages that subscribing has caused are read."""
        await session.until_caught_up()
        if not self._stale:
            session.origins.end_overlap()
        self._replay_ended = True
        await self._store()

    async def _attempt(
        self, topic_filter: str, call: Callable[[str], Coroutine[Any, Any, None]]
    ) -> bool:
        """Returns whether the broker agreed. One refused filter does not stop the others."""
        subject = f"filter {topic_filter}"
        try:
            await call(topic_filter)
        except LedgerError as error:
            if error.code is not Code.BROKER_REFUSED:
                raise
            self._outbox.problems.report(subject, error)
            return False
        self._outbox.problems.resolve(subject, Code.BROKER_REFUSED)
        return True

    async def _note_heard(self) -> None:
        if heard := self._silent.intersection(self._heard):
            self._silent -= heard
            for heard_filter in heard:
                self._outbox.problems.resolve(f"filter {heard_filter}", Code.FILTER_SILENT)
            await self._store()

    def _report_silent(self) -> None:
        silent = [
            topic_filter
            for topic_filter in sorted(self._silent)
            if any(covers(granted, topic_filter) for granted in self._granted)
        ]
        error = LedgerError(Code.FILTER_SILENT)
        if len(silent) > _SILENT_NAMED_MAX:
            error = LedgerError(Code.FILTER_SILENT, f"it is one of {len(silent)}")
        for silent_filter in silent[:_SILENT_NAMED_MAX]:
            self._outbox.problems.report(f"filter {silent_filter}", error)

    async def _store(self) -> None:
        marks: dict[str, Value] = {
            _SUBSCRIBED: json.dumps(sorted(self._subscribed)),
            _GRANTED: self._digests(self._granted),
            _HEARD: self._digests(self._mapped - self._silent),
            _REPLAY_ENDED: self._replay_ended,
        }
        if any(self._outbox.mark(key) != value for key, value in marks.items()):
            await self._outbox.put([], marks=marks)

    def _marked(self, key: str, filters: Iterable[str]) -> set[str]:
        digests = str(self._outbox.mark(key) or "").split()
        return {
            topic_filter for topic_filter in filters if self._digests([topic_filter]) in digests
        }

    def _digests(self, filters: Iterable[str]) -> str:
        """They include the login, since what is known of one session says nothing of another."""
        broker = self._settings.broker
        login = f"{broker.address} {broker.client_id} {broker.username}".encode()
        return " ".join(digest_of(topic_filter, login).hex() for topic_filter in sorted(filters))

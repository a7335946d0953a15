"""Publishes the state of twins, and their open requests.

A watch only says when to read a twin again, and all twins are read when a connection begins. So no
position needs to be stored, and a broker that has lost its retained messages gets them back.
"""

import json
import math
import time
from contextlib import aclosing
from typing import Any

from twinledger.client import Command, Ledger, Section, Twin
from twinledger.client.reading.streams import after_block
from twinledger.connectors import Problems
from twinledger.connectors.mqtt.session import Session
from twinledger.connectors.mqtt.settings import Publication
from twinledger.connectors.mqtt.topics import fill
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.json_form import value_to_json

_IRRELEVANT = ("record", "relate", "unrelate", "raise_event", "answer_command")
"""The kinds of updates that change neither a property nor which requests are new."""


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
        self._session: Session | None = None

    async def run(self, ledger: Ledger, session: Session) -> None:
        """Publishes until the ledger or the broker fails, and raises the reason."""
        prefix = self._publication.prefix
        if session is not self._session and not session.resumed:
            self._sent.clear()  # the broker has lost the devices' queues too
        self._session = session
        start = after_block((await ledger.head()).header.height)
        async with aclosing(ledger.twins.list(prefix=prefix)) as twins:
            async for twin in twins:
                await self._publish(ledger, session, twin)
        self._problems.resolve(self.subject)
        height, versions = 0, dict[str, int]()
        async with aclosing(ledger.watch(prefix=prefix, after=start)) as updates:
            async for update in updates:
                if update.origin.height > height:
                    versions.clear()  # every read so far is older than this update
                if update.kind in _IRRELEVANT or update.version <= versions.get(update.twin_id, 0):
                    continue
                twin = await ledger.twins.get(update.twin_id)
                height, versions[twin.id] = max(height, twin.height), twin.version
                await self._publish(ledger, session, twin)

    async def _publish(self, ledger: Ledger, session: Session, twin: Twin) -> None:
        state, commands = self._publication.state, self._publication.commands
        if state:
            await self._send(session, fill(state.text, {"twin": twin.id}), _state_json(twin))
        if not commands or twin.retired or all(each.answered for each in twin.commands):
            return
        now_us = time.time_ns() // 1000
        self._sent = {key: until for key, until in self._sent.items() if until > now_us}
        async with aclosing(ledger.twins.commands(twin.id, follow=False)) as requests:
            async for request in requests:
                if (twin.id, request.number) in self._sent:
                    continue
                seconds = max(1, math.ceil((request.deadline_us - now_us) / 1e6))
                topic = fill(commands.text, {"twin": twin.id})
                if await self._send(session, topic, _request_json(request), seconds):
                    self._sent[twin.id, request.number] = request.deadline_us

    async def _send(
        self, session: Session, topic: str, content: Any, expiry_seconds: int | None = None
    ) -> bool:
        """Returns whether the broker took a message. One refused topic does not stop the others."""
        try:
            await session.publish(topic, json.dumps(content), expiry_seconds=expiry_seconds)
        except LedgerError as error:
            if error.code is not Code.BROKER_REFUSED:
                raise
            self._problems.report(f"topics of {self.subject}", error)
            return False
        self.published += 1
        return True


def _state_json(twin: Twin) -> dict[str, Any]:
    """Leaves out private values, which `twin.reported` would include."""
    state: dict[str, Any] = {"twin": twin.id, "version": twin.version, "retired": twin.retired}
    for section in Section:
        properties = [each for each in twin.properties if each.section is section]
        state[section.value] = {each.path: value_to_json(each.value) for each in properties}
    return state


def _request_json(request: Command) -> dict[str, Any]:
    return {
        "twin": request.twin_id,
        "name": request.name,
        "number": request.number,
        "value": value_to_json(request.value),
        "sender": request.sender,
        "deadline_us": request.deadline_us,
    }

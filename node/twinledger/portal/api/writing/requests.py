"""Reads what all plain writes share: parameters, If-Match, Idempotency-Key and the body's bytes.

It does without FastAPI's dependencies, which would cost more than signing does.
"""

import asyncio
import json
import re
from collections.abc import Callable, Collection
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from fastapi import Request

from twinledger.client import Wait
from twinledger.client.internal.writing import Privacy
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.content.reference import READERS_MAX
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import escape_twin_id
from twinledger.core.ledger.json_form import refuse
from twinledger.core.ledger.untrusted import excerpt
from twinledger.mirror.reading.mirror import Mirror
from twinledger.mirror.reading.view import View
from twinledger.portal import access_log
from twinledger.portal.api.writing.bodies import time_us_of
from twinledger.portal.signing.idempotency import Idempotency
from twinledger.portal.signing.signer import Actor, Signer
from twinledger.portal.web.bodies import entity_tags
from twinledger.system.consent import Consent

IF_MATCH: Final = "If-Match"
IDEMPOTENCY_KEY: Final = "Idempotency-Key"
KEY: Final = re.compile(r"[!-~]{1,255}")
LISTS: Final = ("readers", "approvers")
"""The parameters that take several subjects, repeated or between commas."""
_SMALL_BYTES_MAX: Final = 8 << 10
_VERSION: Final = re.compile(r"[1-9][0-9]{0,17}")
_NUMBER: Final = re.compile(r"[1-9][0-9]{0,18}")
_UNHONOURED: Final = ("If-None-Match", "If-Unmodified-Since", "Content-Range", "Content-Encoding")


@dataclass
class Write:
    """One request to write.

    Attributes:
        request: The request.
        signer: The mirror's signer.
        actor: The caller.
        media_type: The body's type, without parameters.
        raw: The body.
        expected_version: The version that If-Match asks for, after `read_if_match`.
    """

    request: Request
    signer: Signer
    actor: Actor
    media_type: str = ""
    raw: bytes = b""
    expected_version: int | None = None

    def check(self, accepted: Collection[str]) -> None:
        """Refuses what would be ignored. `accepted` are the route's parameters and headers."""
        query = self.request.query_params
        if self.is_dry_run:
            access_log.note(self.request.scope, action="dry_run")
        for name in query:
            if name not in accepted or name in (IF_MATCH, IDEMPOTENCY_KEY):
                known = ", ".join(name for name in accepted if name.islower())
                refuse("", f"no parameter {excerpt(name)} here; there is {known}")
            if name not in LISTS and len(query.getlist(name)) > 1:
                refuse(name, "it is given twice")
        if "approvers" in query and "ask" not in query:
            refuse("approvers", "it needs ask, with the reason for them")
        given = set(self.request.headers.keys())
        for name in _UNHONOURED if IF_MATCH in accepted else (IF_MATCH, *_UNHONOURED):
            if name.lower() in given:
                refuse(name, "this route cannot honour that header")
        _ = self.waits_for_mirror, self.key

    @property
    def is_large(self) -> bool:
        """Whether the work on its body would hold up other requests."""
        return len(self.raw) > _SMALL_BYTES_MAX

    async def built[Built, *Arguments](
        self, build: Callable[[*Arguments], Built], *arguments: *Arguments
    ) -> Built:
        """Returns the result of work that grows with the body; from a thread if that is large."""
        return await asyncio.to_thread(build, *arguments) if self.is_large else build(*arguments)

    @cached_property
    def twin_id(self) -> str:
        """The twin in the path, in the ledger's form."""
        return escape_twin_id(self.request.path_params["twin"])

    @property
    def number(self) -> int:
        """The number in the path."""
        text = self.request.path_params["number"]
        if not _NUMBER.fullmatch(text) or int(text) > INT_MAX:
            refuse("number", f"{excerpt(text)} is not a number from 1 on")
        return int(text)

    @cached_property
    def is_dry_run(self) -> bool:
        """Whether nothing is to be signed."""
        return self._choice("dry_run", "false", "true") == "true"

    @property
    def consent(self) -> Consent:
        """The refusals that the caller overrides."""
        return Consent(
            *(self._choice(field, "false", "true") == "true" for field in Consent._fields)
        )

    @cached_property
    def waits_for_mirror(self) -> bool:
        """Whether the answer waits until the mirror's own answers show the write."""
        return self._choice("wait", Wait.CERTIFIED, Wait.COMMITTED) == Wait.CERTIFIED

    @property
    def observed_at(self) -> int | None:
        """The time at which the values were observed."""
        return time_us_of("observed_at", self.request.query_params.get("observed_at"))

    @property
    def privacy(self) -> Privacy:
        """The readers, the retention and the copies of samples."""
        query = self.request.query_params
        if (copies := query.get("copies", "0")) not in map(str, range(READERS_MAX + 1)):
            refuse("copies", f"expected 1 to {READERS_MAX}")
        return Privacy.of(self.subjects("readers"), query.get("keep"), int(copies))

    def subjects(self, name: str) -> list[str] | None:
        """Returns a parameter of `LISTS`; None if it is absent."""
        texts = self.request.query_params.getlist(name)
        return [part for text in texts for part in text.split(",")] or None

    async def read_if_match(self, mirror: Mirror) -> None:
        """Sets `expected_version`. It stays None for `*`: no write finds a twin that is absent.

        A write can expect only one version. Of several, that is the first which the twin has not
        passed in the mirror, and the ledger decides whether it is right.

        Raises:
            LedgerError: BAD_REQUEST; VERSION_MISMATCH for tags that no twin has.
        """
        text = self._if_match
        if text is None or text == "*":
            return
        tags = entity_tags(text)
        if not tags:
            refuse(IF_MATCH, 'expected * or versions in double quotes, such as "7"')
        versions = {int(tag) for tag in tags if _VERSION.fullmatch(tag)}
        if not versions:
            raise LedgerError(Code.VERSION_MISMATCH, f"{excerpt(tags[0])} is no version of a twin")
        self.expected_version = max(versions)
        if len(versions) > 1:
            with suppress_codes(Code.TWIN_NOT_FOUND):  # the write itself says that, if it is true
                twin = await mirror.ask(self.actor.identity, View.twin, self.twin_id)
                possible = (version for version in versions if version >= twin.version)
                self.expected_version = min(possible, default=max(versions))

    @property
    def _if_match(self) -> str | None:
        lines = self.request.headers.getlist(IF_MATCH)
        return ", ".join(lines) if lines else None

    @cached_property
    def key(self) -> str | None:
        """The idempotency key."""
        key = self._header(IDEMPOTENCY_KEY)
        if key is not None and not KEY.fullmatch(key):
            refuse(IDEMPOTENCY_KEY, "expected 1 to 255 ASCII characters, without spaces")
        return key

    def once(self) -> Idempotency | None:
        """Returns the idempotency of the request; None without a key.

        The request counts as it was sent, so a time such as `now` is the same in a repetition.
        """
        if self.key is None:
            return None
        request = self.request
        query = sorted(request.query_params.multi_items(), key=lambda pair: pair[0])
        head = (
            request.method,
            request.scope["path"],
            [(name, value) for name, value in query if name not in ("wait", "dry_run")],
            self._if_match,
            self.media_type,
        )
        route = json.dumps(head).encode()
        return Idempotency(self.key, route + self.raw, route)

    def _header(self, name: str) -> str | None:
        texts = self.request.headers.getlist(name)
        if len(texts) > 1:
            refuse(name, "it is given twice")
        return texts[0] if texts else None

    def _choice(self, name: str, default: str, other: str) -> str:
        text = self.request.query_params.get(name, default).lower()
        if text not in (default, other):
            refuse(name, f"expected {default} or {other}")
        return text

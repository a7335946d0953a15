"""One open page: its queries to the mirror, its address, and its parts that reload."""

import asyncio
import json
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Iterable
from contextlib import suppress
from contextvars import ContextVar
from functools import cache, partial
from typing import Any, Concatenate, Final

from fastapi import Request
from nicegui import ui

from twinledger.client import NodeStatus
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_twin_id
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.roles import STAFF
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.private.collections import find_collection, first_kept_day
from twinledger.mirror.alarms import coverage
from twinledger.mirror.reading.filtering.filters import time_of
from twinledger.mirror.reading.sql import bindings
from twinledger.mirror.reading.view import View
from twinledger.portal import access_log
from twinledger.portal.explorer import elements, words
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.web.principals import identity_of, mirror_of, principal_of
from twinledger.portal.web.public_url import prefixed

_TICK_S: Final = 2.0
_REST: Final = 10
"""A live page waits this many times as long as its last reload took, so it cannot fill the pool."""
_DIGITS_MAX: Final = 18
_HOLDING: Final = {
    "focusin": ("keyboard", True, "(e) => e.target.matches(':focus-visible') && emit()"),
    "focusout": ("keyboard", False, "(e) => e.currentTarget.contains(e.relatedTarget) || emit()"),
    "pointerenter": ("mouse", True, "(e) => e.pointerType === 'mouse' && emit()"),
    "pointerleave": ("mouse", False, "() => emit()"),
}
"""The events with which a user begins or ends to hold a region still."""
_is_refreshing: Final = ContextVar("is_refreshing", default=False)


class Visit:
    """One page in one browser.

    Attributes:
        request: The request for the page; its `path_params` name the twin or block.
        mirror: The mirror.
        parameters: The parameters of the page's address now.
        is_staff: Whether the principal is known to be one to whom a node would tell its status.
        overlay: Holds the one dialog, outside any list that may be drawn anew meanwhile.
        confirmation: Holds the dialog of a confirmation, which may stand above that one.
    """

    def __init__(self, request: Request) -> None:
        self.request = request
        self.mirror = mirror_of(request)
        self.parameters = dict(request.query_params)
        self.is_staff = self.identity == self.mirror.follower.identity
        self.overlay = Tag("div")
        self.confirmation = Tag("div")
        self._client = ui.context.client
        self._ages: list[tuple[Tag, int]] = []
        self._live: list[Callable[[], Awaitable[object]]] = [self._look_for_loss]
        self._private: dict[tuple[str, str], set[tuple[int, int]]] = {}
        self._seen = self._progress()
        self._rested_at = 0.0
        ui.timer(_TICK_S, self._tick, immediate=False)

    @property
    def identity(self) -> IdentityName:
        """The principal's identity. Raises LedgerError once the login has ended."""
        return identity_of(self.request)

    async def ask[**Arguments, Answer](
        self,
        function: Callable[Concatenate[View, Arguments], Answer],
        /,
        *args: Arguments.args,
        **kwargs: Arguments.kwargs,
    ) -> Answer:
        """Runs a function of `mirror/reading` as the principal, outside the event loop."""
        return await self.mirror.ask(self.identity, function, *args, **kwargs)

    async def read_role(self) -> None:
        """Sets `is_staff`, or raises LedgerError."""
        self.is_staff = self.is_staff or await self.ask(lambda view: view.reader.role in STAFF)

    @property
    def node_status(self) -> NodeStatus | None:
        """The status of the mirror's node; None if that is silent, or the principal is no staff."""
        return self.mirror.follower.progress.node if self.is_staff else None

    def parameter(self, name: str, default: str = "") -> str:
        """Returns a parameter of the address."""
        return self.parameters.get(name, "").strip() or default

    def twin(self, name: str = "twin") -> str:
        """Returns the id of the twin that a parameter names, or nothing. Raises BAD_TWIN_ID."""
        text = self.request.path_params.get(name) or self.parameter(name)
        return text and escape_twin_id(text)

    def time(self, name: str = "at") -> int | None:
        """Returns a parameter as a time, or None without it. Raises BAD_REQUEST."""
        return time_of(name, self.parameter(name) or None)

    def number(self, name: str) -> int | None:
        """Returns a part of the path or a parameter as a count, or None. Raises BAD_REQUEST."""
        text = self.request.path_params.get(name) or self.parameter(name)
        if text and not (text.isdecimal() and len(text) <= _DIGITS_MAX):
            raise LedgerError(Code.BAD_REQUEST, f"the {name} {excerpt(text)} is not a number")
        return int(text) if text else None

    def address(self, **changes: object) -> str:
        """Returns this page's address with the parameters in `changes`; None removes one."""
        return elements.address(self.request.scope["path"], self.parameters | changes)

    def remember(self, **changes: str | None) -> None:
        """Changes parameters in the browser's address bar, so that the page can be passed on."""
        self.parameters |= {name: value or "" for name, value in changes.items()}
        if twin_id := changes.get("twin"):
            self.log("read", twins=access_log.listed_twins([twin_id]))
        with self._client:
            ui.navigate.history.replace(prefixed(self.request, self.address()))

    def log(self, action: str, **fields: object) -> None:
        """Logs an access through the open page, which its address does not show."""
        scope = self.request.scope
        principal = principal_of(self.request)
        who = {"account": principal.account, "identity": principal.identity}
        where = {"address": access_log.address_in(scope), "path": scope["path"][:300]}
        access_log.record(action, **who, **where, **fields)

    def download(self, content: bytes, name: str, media_type: str = "") -> None:
        """Sends a file to the browser, and logs it as an export."""
        self.log("export", file=name)
        ui.download.content(content, name, media_type)

    def go_to(self, address: str) -> None:
        """Sends the browser to another page, and leaves this one out of its history."""
        target = json.dumps(prefixed(self.request, address))
        self._client.run_javascript(f"location.replace({target})")

    def age(self, time_us: int) -> Tag:
        """Adds `3 min ago`, which stays true while the page is open."""
        element = Tag("span", title=words.moment(time_us, seconds=True))
        element.write(words.age(time_us, words.now_us()))
        self._ages.append((element, time_us))
        return element

    async def present(self) -> None:
        """Sends the page as far as it is. The rest follows once the browser shows it."""
        await self._client.connected()

    def follow(self, reload: Callable[[], Awaitable[object]]) -> None:
        """Calls a function from now on whenever the mirror has new blocks or another state."""
        self._live.append(reload)

    async def show(self, *regions: "Region[Any]", is_live: bool = True) -> None:
        """Loads and draws regions in turn. Live ones follow the mirror from then on."""
        for region in regions:
            await region.reload()
            if is_live:
                self.follow(region.keep_up)

    async def reload_after_loss(self, series: Iterable[tuple[str, str]]) -> None:
        """Has the page loaded anew once the principal loses private samples of any of `series`.

        That ends its dialogs, scales and prepared downloads, which follow nothing by themselves.
        """
        if new := {*series} - self._private.keys():
            self._private |= await self.ask(_readable_bindings, new)

    async def _look_for_loss(self) -> None:
        if not (before := {**self._private}):
            return
        with suppress(LedgerError):  # the next block brings another look
            now = await self.ask(_readable_bindings, before)
            if all(
                rights_before <= now.get(series, set()) for series, rights_before in before.items()
            ):
                self._private |= now
                return
            self.overlay.clear()
            self.confirmation.clear()
            self._client.run_javascript("location.reload()")

    async def refresh(self) -> None:
        """Reloads all that follows the mirror, after the user's own change."""
        with suppress(LedgerError):  # each region reports its own
            await coverage.wait(self.mirror, self.identity)
        self._seen = self._progress()
        token = _is_refreshing.set(True)
        try:
            for reload in self._live:
                await reload()
        finally:
            _is_refreshing.reset(token)

    def _progress(self) -> tuple[object, ...]:
        progress = self.mirror.follower.progress
        node = progress.node and (progress.node.leader_id, progress.node.warnings)
        # Private samples expire at midnight, without a block.
        lake = self.mirror.follower.lake.head.version, self.mirror.ledger_us() // DAY_US
        alarms = progress.episodes, self.mirror.alarm_sequences
        return progress.height, progress.history_height, progress.phase, node, lake, alarms

    async def _tick(self) -> None:
        self._ages = [age for age in self._ages if not age[0].is_deleted]
        for element, time_us in self._ages:
            element.write(words.age(time_us, words.now_us()))
        began = time.monotonic()
        if self._progress() != self._seen and began >= self._rested_at:
            self._seen = self._progress()
            for reload in self._live:
                await reload()
            self._rested_at = began + _REST * (time.monotonic() - began)


def _readable_bindings(
    view: View, series: Collection[tuple[str, str]]
) -> dict[tuple[str, str], set[tuple[int, int]]]:
    """Returns the position of each readable binding, with how many of its days have expired."""

    @cache
    def expired(collection: str) -> int:
        if (record := find_collection(view.state, collection)) is None:
            return 0
        first = first_kept_day(record.keep_days, view.visibility.time_us)
        return sum(day < first for day in record.days)

    twin_ids = defaultdict[str, list[str]](list)
    for twin_id, key in series:
        twin_ids[key].append(twin_id)
    private = (
        private_series
        for key, ids in twin_ids.items()
        for private_series in bindings.among(view, key, ids)
    )
    return {
        (private_series.twin_id, private_series.key): {
            (number, expired(private_series.bindings[number].collection))
            for number in private_series.readable
        }
        for private_series in private
    }


class Region[Answer]:
    """A part of a page that loads something and draws it, again when it is told to.

    It says what it is loading, keeps the old content until the new is there, and shows an error
    in its place. Create it where it belongs, then await `reload` or `Visit.show`.
    """

    def __init__(
        self,
        subject: str,
        load: Callable[[], Awaitable[Answer]],
        draw: Callable[[Answer], object],
        classes: str = "stack",
    ) -> None:
        self._load, self._draw = load, draw
        self._drawn: object = self
        self._turn = asyncio.Lock()
        self._wanted = self._behind = False
        self._held_by: set[str] = set()
        with Tag("div", f"region {classes}", tabindex=-1) as self._box:
            elements.loading(subject)
        for event, (holder, begins, script) in _HOLDING.items():
            self._box.on(event, partial(self._hold, holder, begins), [], js_handler=script)

    def move_to_top(self) -> None:
        """Makes it the first of its column."""
        self._box.move(target_index=0)

    async def reload(self) -> None:
        """Loads and draws. Calls that come meanwhile are merged into one more round."""
        self._wanted = True
        async with self._turn:
            if not self._wanted or self._box.is_deleted:
                return
            self._wanted = self._behind = False
            self._box.set(aria_busy=True)
            try:
                self.draw(await self._load())
            except LedgerError as error:
                self.draw(error)
            finally:
                self._box.set(aria_busy=None)

    async def keep_up(self) -> None:
        """Reloads, but not while somebody aims at something in it. For `Visit.follow`."""
        self._behind = True
        if not self._held_by or _is_refreshing.get():
            await self.reload()

    async def _hold(self, holder: str, begins: bool) -> None:
        (self._held_by.add if begins else self._held_by.discard)(holder)
        if self._behind:
            await self.keep_up()

    def draw(self, answer: Answer | LedgerError) -> None:
        """Draws an answer that is at hand, unless it is the one drawn last."""
        if answer != self._drawn and not self._box.is_deleted:
            self._drawn = answer
            with self._box.clear():
                if isinstance(answer, LedgerError):
                    elements.problem(answer)
                else:
                    self._draw(answer)
            if "keyboard" in self._held_by:  # the focused element is gone
                self._box.client.run_javascript(f"getHtmlElement({self._box.id})?.focus()")

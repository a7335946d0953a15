"""Runs the keepers of public and private episodes in a thread that outlives their failures."""

import asyncio
import logging
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from typing import Final, NoReturn

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import SECOND_US
from twinledger.core.ledger.names import IdentityName, member_of
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.episodes.keeper import Keeper, Write
from twinledger.mirror.episodes.room import Room
from twinledger.mirror.episodes.roster import TRACKS_MAX
from twinledger.mirror.episodes.stores import report_of, write_private
from twinledger.mirror.lake.engine import missing_library
from twinledger.mirror.lake.holding import series_quota_bytes
from twinledger.mirror.lake.snapshot import Lake
from twinledger.mirror.reading.mirror import Mirror
from twinledger.mirror.reading.view import LakeAccess, View
from twinledger.system.rpc import end_if_cancelled

_REST_SECONDS: Final = 0.2
_LAGGING_SECONDS: Final = 1.0
_IDLE_SECONDS: Final = 20.0
_RETRY_SECONDS_MAX: Final = 30.0

_logger = logging.getLogger(__name__)


class Keepers:
    """The public and the private keeper of one mirror."""

    def __init__(
        self,
        database: Database,
        lake: Lake,
        identity: IdentityName,
        write: Write,
        quota_bytes: int | None = None,
    ) -> None:
        """`identity` is the mirror's own, and `write` is for its database.

        `quota_bytes` is the room for each other member; by default a quarter of the disk.
        """
        self._database = database
        self._lake = lake
        self._identity = identity
        room = Room(member_of(identity), series_quota_bytes(lake.folder.parent, quota_bytes))
        private = Keeper(partial(write_private, lake.folder.parent), is_private=True, room=room)
        self.both = Keeper(write, is_private=False), private

    def step(self, keeper: Keeper, now_us: int, heard_us: int = 0, *, lags: bool = False) -> bool:
        """Returns whether it has more work. While the mirror `lags`, only blocks tell the time."""
        lake = self._lake
        with self._database.reading(None) as connection, ExitStack() as stack:
            access = LakeAccess(
                member_of(self._identity),
                lambda view: stack.enter_context(
                    lake.snapshot(connection, view.visibility.time_us)
                ),
                not missing_library(),
                lake.folder.parent,
            )
            view = View.open(connection, self._identity, now_us, access)
            return keeper.step(view, 0 if lags else now_us, heard_us)


async def keep_episodes(mirror: Mirror, quota_bytes: int | None = None) -> NoReturn:
    """Runs until it is cancelled."""
    follower = mirror.follower
    problems = dict[Keeper, str]()
    write = follower.store.store_episodes
    keepers = Keepers(mirror.database, follower.lake, follower.identity, write, quota_bytes)
    with ThreadPoolExecutor(1, thread_name_prefix="episodes") as thread:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(_keep(mirror, keepers, keepers.both[1], thread, problems))
            await _keep(mirror, keepers, keepers.both[0], thread, problems)


async def _keep(
    mirror: Mirror,
    keepers: Keepers,
    keeper: Keeper,
    thread: ThreadPoolExecutor,
    problems: dict[Keeper, str],
) -> NoReturn:
    follower = mirror.follower
    heard_us = None
    retry_s = _REST_SECONDS
    while True:
        await follower.tracker.wait_beyond(-1)
        progress, lake_head = follower.progress, follower.lake.head
        is_in_touch = progress.caught_up and progress.node and not progress.error
        now_us = mirror.ledger_us()
        lags = bool(progress.lag or not is_in_touch)
        # A node serves no mirror whose clock is wrong, whereas its first head may be an old one.
        heard_us = (heard_us or max(now_us, mirror.now_us())) if is_in_touch else None
        began_s = time.monotonic()
        try:
            step = thread.submit(keepers.step, keeper, now_us, heard_us or now_us, lags=lags)
            has_more = await asyncio.wrap_future(step)
            error = keeper.problem
            rest_s = (time.monotonic() - began_s) / 4
            retry_s = _REST_SECONDS
        except Exception as raised:  # noqa: BLE001 - it is reported, and tried again
            end_if_cancelled()
            has_more, error = True, _without_values(raised)
            rest_s = retry_s = min(2 * retry_s, _RETRY_SECONDS_MAX)
        earlier = problems.pop(keeper, None)
        if problem := _problem(keeper, None if follower.progress.error else error):
            problems[keeper] = problem
            if problem != earlier:
                _logger.warning("%s", problem, exc_info=error and error.__cause__)
        heads = [keeper.head for keeper in keepers.both]
        mirror.alarm_sequences = tuple(head.sequence for head in heads)
        follower.tracker.note_episodes(report_of(heads, next(iter(problems.values()), None)))
        await asyncio.sleep(rest_s if has_more else _REST_SECONDS)
        if not has_more:
            due_s = (keeper.wake_us - mirror.ledger_us()) / SECOND_US
            with suppress(TimeoutError):  # while it lags, its clock stands still
                async with asyncio.timeout(_LAGGING_SECONDS if lags else min(due_s, _IDLE_SECONDS)):
                    if keeper.needs_lake:
                        await follower.lake.wait_for_other(lake_head)
                    else:
                        await follower.tracker.wait_for_other(progress.height)


def _without_values(raised: Exception) -> LedgerError:
    """The text of an unforeseen error might quote a private sample. Its traceback does not."""
    if isinstance(raised, LedgerError):
        return LedgerError(raised.code, raised.detail, message=raised.message)
    error = LedgerError(Code.INTERNAL, type(raised).__name__)
    error.__cause__ = raised
    return error


def _problem(keeper: Keeper, error: LedgerError | None) -> str | None:
    if error and error.code is not Code.MIRROR_NOT_READY:
        return f"Cannot check alarms against the readings: {error.summary}"
    if keeper.room and keeper.room.full_members:
        members = ", ".join(sorted(keeper.room.full_members))
        return (
            f"The private readings of {members} are not checked: their alarms have reached the"
            " quota. Start the mirror with a greater --series-quota-mib."
        )
    if keeper.crowded:
        return (
            f"The readings of some twins are not checked: a mirror keeps at most {TRACKS_MAX:,}"
            " pairs of a rule and a twin. Withdraw rules that you do not need, and restart it."
        )
    return None

"""How far a mirror has followed its node, and what holds it up."""

import asyncio
import logging
from dataclasses import dataclass, replace
from enum import StrEnum

from twinledger.client import Growth, NodeStatus
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database.position import Position
from twinledger.mirror.lake.report import LakeReport

_logger = logging.getLogger(__name__)


class Phase(StrEnum):
    """The work that a follower is doing."""

    STARTING = "starting"
    """It has not heard from its node yet."""
    COPYING = "copying"
    """It takes history and then the whole state; meanwhile it answers no query."""
    FOLLOWING = "following"
    """It stores blocks as they are certified."""
    WAITING = "waiting"
    """An error holds it up; it serves what it has, and tries again."""


@dataclass(frozen=True, slots=True)
class PastReport:
    """How much of its past a mirror can prove.

    Attributes:
        provable_from: The height from which it can prove every later one; None if there is none.
        blocks_to_replay: The blocks that it has yet to execute, to prove their heights too.
        has_failed: Whether it cannot get past one of them.
    """

    provable_from: int | None
    blocks_to_replay: int
    has_failed: bool


@dataclass(frozen=True, slots=True)
class TablesReport:
    """The height that all Iceberg tables have reached, and the reason why they wait, or None."""

    height: int = 0
    keeps_versions: bool = False
    problem: str | None = None


@dataclass(frozen=True, slots=True)
class EpisodesReport:
    """How far a mirror has compared readings with rules.

    Attributes:
        height: The last block that it has taken in.
        unchecked: The twins that still wait although their blocks are taken in.
        problem: The reason why some of that work fails, or None.
    """

    height: int = 0
    unchecked: int = 0
    problem: str | None = None


@dataclass(frozen=True, slots=True)
class Progress:
    """A follower's state at one moment.

    Attributes:
        phase: The work that it is doing.
        height: The height of the state that it serves; None while it has none.
        history_height: The height of its newest block; None without any.
        certified_height: The newest certified height, according to the node; None before that.
        error: The reason why it is waiting; None in every other phase.
        node: The node's newest status; None while the node is silent.
        caught_up: Whether it serves at least what was certified when it reached its node. After
            it has missed changed records, it must reach the node's newest block again.
        errors: The number of attempts that have failed since it started.
        past: How much of its past it can prove; None until that is known.
        growth: How fast its database grows; None likewise.
        missed_blocks: Whether it is not caught up because it has had to execute missed blocks.
        lake: Its private samples; None while its member holds none.
        tables: Its Iceberg tables; None if it keeps none.
        retention_problem: Why samples cannot move between its database and those tables.
        episodes: Its episodes and their alarms; None while the ledger has no rule.
    """

    phase: Phase = Phase.STARTING
    height: int | None = None
    history_height: int | None = None
    certified_height: int | None = None
    error: LedgerError | None = None
    node: NodeStatus | None = None
    caught_up: bool = False
    errors: int = 0
    past: PastReport | None = None
    growth: Growth | None = None
    missed_blocks: bool = False
    lake: LakeReport | None = None
    tables: TablesReport | None = None
    retention_problem: str | None = None
    episodes: EpisodesReport | None = None

    def not_ready(self, detail: str = "") -> LedgerError:
        """Returns the error for a request that needs a mirror which has caught up."""
        if not self.missed_blocks:
            return LedgerError(Code.MIRROR_NOT_READY, detail)
        detail = f"it has reached block {self.height} of {self.certified_height}"
        message = f"The mirror is catching up on blocks that it missed: {detail}."
        return LedgerError(Code.MIRROR_NOT_READY, detail, message=message)

    @property
    def lag(self) -> int | None:
        """The number of certified blocks that it has not stored yet; None if that is unknown."""
        if self.certified_height is None:
            return None
        stored = -1 if self.history_height is None else self.history_height
        return max(0, self.certified_height - stored)


@dataclass(frozen=True, slots=True)
class TriggerReport:
    """The state of a mirror's triggers at one moment. It counts pairs of a rule and a twin.

    Attributes:
        watched: The pairs that can become due.
        unchecked: The checks that wait.
        due: The pairs that are due.
        overdue_seconds: For how long the oldest of them has been.
        sent: The triggers since the start in transactions that took effect.
        in_vain: The triggers in transactions of which nothing was due any more.
        failures: The attempts that failed, without batches that were halved.
        problem: The reason why some rule is late now; None if there is none.
    """

    watched: int = 0
    unchecked: int = 0
    due: int = 0
    overdue_seconds: float = 0.0
    sent: int = 0
    in_vain: int = 0
    failures: int = 0
    problem: str | None = None


@dataclass(frozen=True, slots=True)
class WebhookReport:
    """The state of one webhook at one moment.

    Attributes:
        height: The last block whose events are all delivered or set aside; None if unknown.
        lag: The mirror's blocks after that one; None likewise.
        delivered: The events that its receiver has accepted since it was started or changed.
        failures: The requests that have failed in that time.
        problem: The reason why it waits; None if there is none.
        set_aside: The events that wait for the operator.
        stopped: Whether its receiver has answered 410.
    """

    name: str
    height: int | None = None
    lag: int | None = None
    delivered: int = 0
    failures: int = 0
    problem: str | None = None
    set_aside: int = 0
    stopped: bool = False


@dataclass(frozen=True, slots=True)
class OutputReport:
    """The state of a mirror's webhooks, its log of access and its public pages.

    Attributes:
        file_problem: Why a changed file of webhooks is not used; None if it is.
        lost_lines: The lines that the log of access has lost since the start.
        log_problem: The reason for that; None if it has lost none.
        public_url: The beginning of the public pages' addresses; None while none is served.
        public_problem: Why none is served although some should be; None otherwise.
    """

    webhooks: tuple[WebhookReport, ...] = ()
    file_problem: str | None = None
    lost_lines: int = 0
    log_problem: str | None = None
    public_url: str | None = None
    public_problem: str | None = None


class Tracker:
    """Makes every change of a follower's progress, and logs those that an operator wants to see.

    Attributes:
        progress: The progress now; replaced as a whole, so any thread may read it.
        failures: The number of failed attempts since the last success.
        has_succeeded: Whether the node has ever fed it.
        has_new_state: Set whenever the mirror begins to serve a state; for one waiter to clear.
    """

    def __init__(self) -> None:
        self.progress: Progress = Progress()
        self.failures: int = 0
        self.has_succeeded: bool = False
        self.has_new_state: asyncio.Event = asyncio.Event()
        self._goal: int | None = None
        self._is_behind = False
        self._logged: set[Code] = set()
        self._changed = asyncio.Event()

    async def wait_beyond(self, height: int) -> int:
        """Waits until the mirror serves a greater height, and returns that height."""
        while self.progress.height is None or self.progress.height <= height:
            await self._changed.wait()
        return self.progress.height

    async def wait_for_other(self, height: int | None) -> None:
        """Waits until the mirror serves another height, which a recovery can make a lower one."""
        while self.progress.height == height:
            await self._changed.wait()

    async def wait_until_caught_up(self) -> None:
        """Waits until the mirror serves what was certified when it reached its node."""
        while not self.progress.caught_up:
            await self._changed.wait()

    def note_position(self, position: Position) -> None:
        """Records what the database holds."""
        newest = None if position.newest is None else position.newest.height
        self._set(replace(self.progress, height=position.height, history_height=newest))

    def note_past(self, report: PastReport) -> None:
        """Records how much of its past the mirror can prove."""
        self._set(replace(self.progress, past=report))

    def note_lake(self, report: LakeReport) -> None:
        """Records the state of the private samples."""
        self._set(replace(self.progress, lake=report))

    def note_tables(self, report: TablesReport) -> None:
        """Records how far the Iceberg tables have come."""
        self._set(replace(self.progress, tables=report))

    def note_retention(self, problem: str | None) -> None:
        """Records why old samples cannot move, or that they can."""
        self._set(replace(self.progress, retention_problem=problem))

    def note_episodes(self, report: EpisodesReport | None) -> None:
        """Records how far readings are compared with rules."""
        self._set(replace(self.progress, episodes=report))

    def note_growth(self, growth: Growth) -> None:
        """Records how fast the database grows."""
        self._set(replace(self.progress, growth=growth))

    def note_node(self, status: NodeStatus | None) -> None:
        """Records the node's status, or its silence."""
        self._set(replace(self.progress, node=status))
        if status is not None and status.certified_height is not None:
            self.note_certified(status.certified_height)

    def note_certified(self, height: int) -> None:
        """Records that a height is certified."""
        greatest = max(height, self.progress.certified_height or 0)
        self._set(replace(self.progress, certified_height=greatest))

    def note_head(self, height: int) -> None:
        """Records the head that the node has just proven, which a recovery may have lowered."""
        if not self.progress.caught_up:
            self._goal = height
        self._set(replace(self.progress, certified_height=height))

    def note_behind(self) -> None:
        """Records that the node has dropped the next changed records: rights may be outdated."""
        self._is_behind = True
        self.note_storing()

    def note_storing(self) -> None:
        """Records that a batch is ready. While the mirror is behind, its goal moves on."""
        if self._is_behind:
            self._goal = self.progress.certified_height
            self._set(self.progress)

    def note_success(self) -> None:
        """Records that nothing holds the follower up."""
        self.has_succeeded = True
        phase = Phase.COPYING if self.progress.height is None else Phase.FOLLOWING
        is_retry = phase is Phase.COPYING and self.failures > 1
        if phase is not self.progress.phase and not is_retry:
            _logger.info("%s", phase, extra={"height": self.progress.history_height})
        if phase is Phase.FOLLOWING:  # a copy may yet fail as it did before
            self.failures = 0
            self._logged.clear()
        self._set(replace(self.progress, phase=phase, error=None))

    def note_failure(self, error: LedgerError) -> None:
        """Records a failed attempt. Each kind of error is logged once until the next success."""
        self.failures += 1
        if error.code not in self._logged:
            self._logged.add(error.code)
            cause = error.__cause__ if error.code is Code.INTERNAL else None
            _logger.warning("%s", error, extra={"code": error.code}, exc_info=cause)
        errors = self.progress.errors + 1
        self._set(replace(self.progress, phase=Phase.WAITING, error=error, errors=errors))

    def _set(self, progress: Progress) -> None:
        height, previous = progress.height, self.progress.height
        caught_up = height is not None and self._goal is not None and height >= self._goal
        self._is_behind &= not caught_up
        has_changed = (height, caught_up) != (previous, self.progress.caught_up)
        missed_blocks = self._is_behind and height is not None
        self.progress = replace(progress, caught_up=caught_up, missed_blocks=missed_blocks)
        if previous is None and height is not None:
            self.has_new_state.set()
        if has_changed:
            self._changed.set()
            self._changed = asyncio.Event()

"""Imports an uploaded file as an actor: first a plan, then exactly that plan.

An import is many transactions, so its plan stands for the draft. Nothing can be signed while it is
planned. While it runs, each transaction passes the signer's gate, which checks and logs the actor.
No option of a user names a file of this machine.
"""

import asyncio
import copy
import io
import tempfile
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

from twinledger.bulk.importing.plan import Choices, ProgressCallback
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.client import ImportPlan, ImportResult, Ledger
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal import access_log
from twinledger.portal.signing.signer import Actor, Signer

AT_ONCE_MAX: Final = 2
PLANS_MAX: Final = 4
"""The plans that wait in memory. A further one replaces the oldest, or that of its own account."""
ITEMS_MAX: Final = 5_000_000
ENTRIES_MAX: Final = 200_000
"""The items that are not samples. They stay in memory."""
PLANNING_S: Final = 600.0
ROWS_BYTES_MAX: Final = 5_000_000


class Source(NamedTuple):
    """An uploaded file. Its name appears only in messages."""

    name: str
    content: bytes


@dataclass(frozen=True, slots=True, eq=False)
class Planned:
    """A plan that was made for an actor.

    Attributes:
        identity: Who would sign.
        account: Who asked for it.
        plan: The plan to show. It has no data, and cannot be run by itself.
        obstacle: Why it cannot be run, if so.
        quoted_twins: The twins whose recorded values its conflicts may quote.
    """

    identity: str
    account: str
    plan: ImportPlan
    obstacle: LedgerError | None
    quoted_twins: list[str]


class Imports:
    """The imports of one mirror. Used by the event loop only."""

    def __init__(self, signer: Signer) -> None:
        self._signer = signer
        self._waiting: dict[Planned, ImportPlan] = {}
        self._running: set[Planned] = set()
        self._busy: set[str] = set()

    async def plan(
        self,
        actor: Actor,
        source: Source,
        mapping: TableMapping,
        choices: Choices,
        *,
        tags: Source | None = None,
        progress: ProgressCallback | None = None,
    ) -> Planned:
        """Reads a file and compares it with the ledger. `tags` stands for the mapping's own.

        Raises:
            LedgerError: as `ledger.imports.plan`; OVERLOADED, FILE_TOO_LARGE, REQUEST_TIMEOUT.
        """

        def report(stage: str, done: int, total: int) -> None:
            if max(done, total) > ITEMS_MAX:  # a small file can unpack to much
                detail = f"a mirror imports up to {ITEMS_MAX:,} samples, twins and relationships"
                raise LedgerError(Code.FILE_TOO_LARGE, f"{detail} at a time")
            if progress:
                progress(stage, done, total)

        if mapping.tags and tags is None:
            detail = "the saved options name tags: add --tags FILE"
            raise LedgerError(Code.FILE_AMBIGUOUS, detail, fields={"options": "tags"})
        stream = io.BytesIO(source.content)
        stream.name = source.name
        async with self._turn(actor, signs=False) as ledger:
            self._make_room(actor.account)
            with _stored(tags) as path:
                options = replace(mapping, tags=path).given() | choices._asdict()
                work = ledger.imports.plan(
                    stream,
                    correct=bool(choices.reason),
                    entries_max=ENTRIES_MAX,
                    progress=report,
                    **options,
                )
                try:
                    plan = await asyncio.wait_for(work, PLANNING_S)
                except TimeoutError:
                    detail = f"the plan took more than {PLANNING_S:g} s"
                    raise LedgerError(Code.REQUEST_TIMEOUT, detail) from None
        _log("read", actor, plan)
        bare = replace(plan, _work=None)
        quoted = _compared(plan) if plan.conflicts else []
        planned = Planned(actor.identity, actor.account, bare, _obstacle(plan), quoted)
        self._make_room(actor.account)
        self._waiting[planned] = plan
        return planned

    async def run(
        self, actor: Actor, planned: Planned, progress: ProgressCallback | None = None
    ) -> ImportResult:
        """Records a plan, once.

        Raises:
            LedgerError: CONFIRMATION_OUTDATED, before anything is signed, if the plan is no longer
                the same; IMPORT_INCOMPLETE, also after `discard` or the end of the actor's login;
                OVERLOADED; the plan's obstacle.
        """

        def check() -> None:
            actor.check()
            if planned not in self._running:
                raise LedgerError(Code.IMPORT_STOPPED)

        self._plan_of(actor, planned)
        async with self._turn(replace(actor, check=check), signs=True, running=planned) as ledger:
            plan = self._plan_of(actor, planned)
            del self._waiting[planned]
            return await ledger.imports.run(plan, exactly=True, progress=progress)

    async def refused_rows(self, actor: Actor, planned: Planned) -> bytes:
        """Returns as CSV the rows that a plan leaves out. Raises as `run`, or FILE_TOO_LARGE."""

        def write(plan: ImportPlan) -> bytes:
            with tempfile.NamedTemporaryFile(prefix="twinledger-refused-") as file:
                plan.write_refused(file.name)
                return file.read(ROWS_BYTES_MAX + 1)

        async with self._turn(actor, signs=False):
            plan = self._plan_of(actor, planned)
            rows = await asyncio.to_thread(write, plan)
        if len(rows) > ROWS_BYTES_MAX:
            raise LedgerError(Code.FILE_TOO_LARGE, "too many rows are left out to list them here")
        _log("export", actor, plan, file="refused.csv")
        return rows

    def discard(self, planned: Planned) -> None:
        """Frees a plan. If it is running, it stops before its next signature."""
        self._waiting.pop(planned, None)
        self._running.discard(planned)

    def _plan_of(self, actor: Actor, planned: Planned) -> ImportPlan:
        is_own = (planned.identity, planned.account) == (actor.identity, actor.account)
        if not is_own or planned not in self._waiting:
            raise LedgerError(Code.CONFIRMATION_OUTDATED, "the mirror no longer has this plan")
        return self._waiting[planned]

    def _make_room(self, account: str) -> None:
        others = [entry for entry in self._waiting.items() if entry[0].account != account]
        self._waiting = dict(others[1 - PLANS_MAX :])

    @asynccontextmanager
    async def _turn(
        self, actor: Actor, *, signs: bool, running: Planned | None = None
    ) -> AsyncIterator[Ledger]:
        if actor.account in self._busy or len(self._busy) >= AT_ONCE_MAX:
            whose = "another import of yours" if actor.account in self._busy else "other imports"
            raise LedgerError(Code.OVERLOADED, f"the mirror is busy with {whose}")
        mine = {running} if running else set()
        self._busy.add(actor.account)
        self._running |= mine
        try:
            async with self._signer._lent(actor, signs=signs) as ledger:  # noqa: SLF001
                yield ledger
        finally:
            self._busy.discard(actor.account)
            self._running -= mine


@cache
def imports_of(signer: Signer) -> Imports:
    """Returns the imports of a signer's mirror."""
    return Imports(signer)


def _compared(plan: ImportPlan) -> list[str]:
    return [*plan._work.comparison.existing]  # noqa: SLF001 - users need none


def _log(action: str, actor: Actor, plan: ImportPlan, **fields: object) -> None:
    """Logs that an actor gets values of the twins with which a plan has compared its file."""
    who = {"account": actor.account, "identity": actor.identity, "address": actor.address}
    twins = access_log.listed(_compared(plan))
    access_log.record(action, **who, path="/import", twins=twins, **fields)


def _obstacle(plan: ImportPlan) -> LedgerError | None:
    try:
        plan.check()
    except LedgerError as error:
        return copy.copy(error)  # its traceback would keep the data
    return None


@contextmanager
def _stored(tags: Source | None) -> Iterator[Path | None]:
    """Yields a temporary file with a table of tags. Errors call it by its own name."""
    if tags is None:
        yield None
        return
    with tempfile.NamedTemporaryFile(prefix="twinledger-tags-") as file:
        file.write(tags.content)
        file.flush()
        try:
            yield Path(file.name)
        except LedgerError as error:
            error.detail = error.detail.replace(file.name, tags.name)
            raise

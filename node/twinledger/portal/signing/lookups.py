"""Answers from the mirror's database what a patch must know, so that it need not read its twin.

A node refuses a plain value for a private path, but not for an erased one that the author may make
public. So a patch looks first, once the mirror has every write that was acknowledged before it.

That wait is spared if each of its paths had a public value less than a second ago. To be erased by
now, it would have had to be deleted, made private and erased within that second.
"""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, TypeAlias
from weakref import WeakValueDictionary

from sqlalchemy import bindparam, select

from twinledger.core.ledger.content.reference import is_file
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.reading import find_twin
from twinledger.mirror.database import schema
from twinledger.mirror.reading.mirror import Mirror
from twinledger.mirror.reading.view import View

_Question: TypeAlias = tuple[str, Collection[str]]
"""A twin, and paths with their sections."""

FOLLOWING_S: Final = 1.0
"""How long a patch waits for the mirror. After that, it reads its twin at the node."""
RECENT_S: Final = 1.0
_PATHS_MAX: Final = 32
"""A patch with more paths always waits, which keeps the query small."""
_OF_CONTENTS: Final = select(
    schema.contents.c.twin_id, schema.contents.c.path, schema.contents.c.erased
).where(schema.contents.c.twin_id.in_(bindparam("twins", expanding=True)))
_OF_PROPERTIES: Final = select(
    schema.properties.c.twin_id, schema.properties.c.section, schema.properties.c.path
).where(
    schema.properties.c.twin_id.in_(bindparam("twins", expanding=True)),
    schema.properties.c.section.in_(["reported", "desired"]),
    schema.properties.c.path.in_(bindparam("paths", expanding=True)),
)


@dataclass(slots=True)
class KnownPaths:
    """The mirror's knowledge of a twin's paths, whoever may see them.

    Attributes:
        private: Whether each private property is erased, by its path with the section.
        public: Some of the paths that have a public value.
        is_current: False if the mirror lags, so that more may be private.
    """

    private: dict[str, bool] = field(default_factory=dict)
    public: set[str] = field(default_factory=set)
    is_current: bool = True


@dataclass(frozen=True, slots=True)
class Standing:
    """The part of `KnownPaths` that may shape the answer to one identity's patch.

    Attributes:
        private: The private paths that it may read, or of which a node would tell it: those at or
            below a path that it names and may write. For the others, a node refuses the patch.
        may_write: Whether it may write every value of the patch.
    """

    private: Mapping[str, bool]
    may_write: bool


class _Rounds[Item, Answer]:
    """Runs work for many callers at once. Callers that arrive during a round share the next."""

    def __init__(self, work: Callable[[list[Item]], Awaitable[Answer]]) -> None:
        self._work = work
        self._next: tuple[list[Item], asyncio.Task[Answer]] | None = None
        self._running = asyncio.Lock()

    def join(self, *items: Item) -> asyncio.Future[Answer]:
        """Returns the answer of a round that begins after this call."""
        if self._next is None:
            gathered = list[Item]()
            self._next = gathered, asyncio.create_task(self._run(gathered))
            # Retrieve the exception, because all callers may have gone away.
            self._next[1].add_done_callback(lambda task: task.cancelled() or task.exception())
        self._next[0].extend(items)
        return asyncio.shield(self._next[1])

    async def _run(self, items: list[Item]) -> Answer:
        async with self._running:
            self._next = None
            return await self._work(items)


class Lookups:
    """The lookups of one mirror. Used by the event loop only."""

    def __init__(self, mirror: Mirror) -> None:
        self._mirror = mirror
        self._queries = _Rounds[_Question, dict[str, KnownPaths]](self._query)
        self._catching_up = _Rounds[None, bool](self._catch_up)
        self._complete_at_s = self._asked_at_s = -math.inf
        """The mirror has all that was acknowledged before the first of these times."""
        self._turns = WeakValueDictionary[str, asyncio.Lock]()

    async def paths(self, twin_id: str, changed: Collection[str]) -> KnownPaths:
        """Returns what is known of a twin whose paths are to be changed. Raises like `ask`."""
        now_s = time.monotonic()
        if now_s - self._complete_at_s < RECENT_S and len(changed) <= _PATHS_MAX:
            if now_s - self._asked_at_s > RECENT_S / 4:  # in time for later patches
                self._asked_at_s = now_s
                self._catching_up.join()
            known = (await self._queries.join((twin_id, changed)))[twin_id]
            if known.public.issuperset(changed):
                return known
        is_current = await self._catching_up.join()
        known = (await self._queries.join((twin_id, ())))[twin_id]
        return KnownPaths(known.private, is_current=is_current)

    async def standing(
        self,
        identity: str,
        twin_id: str,
        private: Mapping[str, bool],
        named: Iterable[str],
    ) -> Standing:
        """Returns an identity's standing. `named` are a patch's paths at any depth."""
        return await self._mirror.ask(identity, _standing, TwinId(twin_id), private, named)

    async def unreadable(self, identity: str, twin_id: str, paths: Collection[str]) -> set[str]:
        """Returns those of a twin's paths that an identity may not read."""

        def query(view: View) -> set[str]:
            return {path for path in paths if not view.visibility.reads(TwinId(twin_id), path)}

        return await self._mirror.ask(identity, query)

    def turn(self, twin_id: str) -> asyncio.Lock:
        """Returns the lock that keeps the patches of a twin from outdating each other's reads."""
        return self._turns.setdefault(twin_id, asyncio.Lock())

    async def _catch_up(self, _items: list[None]) -> bool:
        follower = self._mirror.follower
        began_s = time.monotonic()
        self._asked_at_s = began_s
        with suppress(LedgerError, TimeoutError):
            async with asyncio.timeout(FOLLOWING_S):
                ledger = await follower.ledger()
                await follower.wait_beyond(await ledger.linearize() - 1)
                self._complete_at_s = began_s
                return True
        return False

    async def _query(self, questions: list[_Question]) -> dict[str, KnownPaths]:
        return await self._mirror.ask(self._mirror.follower.identity, _known_paths, questions)


def _standing(
    view: View, twin_id: TwinId, private: Mapping[str, bool], named: Iterable[str]
) -> Standing:
    if (twin := find_twin(view.state, twin_id)) is None:
        return Standing({}, may_write=False)
    access = view.visibility.access(twin)
    paths = set(named)

    def writes(path: str) -> bool:
        return access.decide(view.reader, Permission.WRITE, path).allowed

    def may_know(path: str) -> bool:
        nearest = path
        while nearest and nearest not in paths:
            nearest = nearest.rpartition("/")[0]
        return bool(nearest) and (writes(nearest) or view.visibility.reads(twin_id, path))

    parents = {path.rpartition("/")[0] for path in paths}
    return Standing(
        {path: is_erased for path, is_erased in private.items() if may_know(path)},
        may_write=bool(paths) and all(map(writes, paths - parents)),
    )


def _known_paths(view: View, questions: Collection[_Question]) -> dict[str, KnownPaths]:
    known = {twin_id: KnownPaths() for twin_id, _ in questions}
    paths = {path.partition("/")[2] for _, changed in questions for path in changed}
    parameters = {"twins": [*known], "paths": [*paths]}
    for twin_id, path, is_erased in view.connection.execute(_OF_CONTENTS, parameters):
        if not is_file(path):
            known[twin_id].private[path] = is_erased
    if paths:
        for twin_id, section, path in view.connection.execute(_OF_PROPERTIES, parameters):
            known[twin_id].public.add(f"{section}/{path}")
    return known

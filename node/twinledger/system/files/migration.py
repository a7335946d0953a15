"""Brings what an earlier release stored to the current format, one version at a time.

The data folder, the mirror's database and lake, and the outbox each have a `Format` with their
migrations, and a transaction of their own. A migration and the new version number take effect
together or not at all. So after a kill or on a full disk the store is whole in one of its versions,
and the next start goes on from there.
"""

import logging
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Final, TypeAlias

Progress: TypeAlias = Callable[[int, int], None]
"""Called with the number of items that are done, and their total."""

_LOG_EVERY_PERCENT: Final = 5

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Migration[Target]:
    """The step from one version to the next. Once it is released, its result must never change.

    Attributes:
        summary: What it changes, for the log.
        run: Makes the change, in bounded memory.
        is_optional: Whether this program reads and writes the earlier version correctly too.
            Code that only reads never migrates, because the earlier release may still be running.
    """

    summary: str
    run: Callable[[Target, Progress], None]
    is_optional: bool = False


@dataclass(slots=True)
class Format[Target]:
    """The versions of one kind of store.

    Attributes:
        oldest: The version of release 1.0.0.
        migrations: One for each later version, in order.
    """

    oldest: int
    migrations: tuple[Migration[Target], ...] = ()

    @property
    def version(self) -> int:
        """The version that this program writes."""
        return self.oldest + len(self.migrations)

    def knows(self, version: int) -> bool:
        """Returns whether a version is the current one, or can be migrated to it."""
        return self.oldest <= version <= self.version

    def is_usable(self, version: int) -> bool:
        """Returns whether a store of this version can be used without migrating it."""
        pending = self.migrations[version - self.oldest :]
        return self.knows(version) and all(migration.is_optional for migration in pending)

    def migrate(
        self, name: str, version: int, transaction: Callable[[int], AbstractContextManager[Target]]
    ) -> None:
        """Migrates a store from a known version to the current one. The caller holds its lock.

        Args:
            name: The store, for the log.
            version: Its version now.
            transaction: Takes the next version, and yields what the migration works on. On leaving
                it stores the changes and that version durably, all or nothing.
        """
        for new, migration in enumerate(self.migrations[version - self.oldest :], version + 1):
            started = time.monotonic()
            logger.warning(
                "migrating %s to version %d, which earlier releases cannot open: %s",
                name,
                new,
                migration.summary,
            )
            with transaction(new) as target:
                migration.run(target, _logged_progress(name))
            logger.info(
                "migrated %s to version %d in %.1f s", name, new, time.monotonic() - started
            )


def _logged_progress(name: str) -> Progress:
    logged_percent = 0

    def progress(done: int, total: int) -> None:
        nonlocal logged_percent
        percent = 100 * done // max(total, done, 1)
        if percent >= logged_percent + _LOG_EVERY_PERCENT:
            logged_percent = percent
            logger.info("migrating %s: %d %% (%d of %d)", name, percent, done, total)

    return progress

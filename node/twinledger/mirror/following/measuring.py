"""Measures a mirror's size, for the metrics of its growth."""

import asyncio
import shutil
import time
from contextlib import suppress
from pathlib import Path
from typing import NoReturn

from twinledger.core.ledger.errors import LedgerError
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.following.progress import Tracker
from twinledger.system.metrics import growth


def growth_log(folder: Path, database: Database) -> growth.GrowthLog:
    """Returns the readings of a database."""
    return growth.GrowthLog(folder, str(database.path or database.name))


async def keep_measuring(folder: Path, database: Database, tracker: Tracker) -> NoReturn:
    """Measures growth, but not while the mirror catches up, which is no growth of the ledger."""
    log = growth_log(folder, database)
    pause_s = growth.FIRST_READING_S
    while True:
        tracker.note_growth(log.growth())
        await asyncio.sleep(pause_s)
        await tracker.wait_until_caught_up()
        with suppress(LedgerError, OSError):  # the follower reports a database that is down
            content = log.note(await asyncio.to_thread(_read, database))
            await asyncio.to_thread(log.save, content)
        pause_s = growth.READING_S


def _read(database: Database) -> growth.Reading:
    with database.reading() as connection:
        run = connection.exec_driver_sql
        now_s = int(time.time())
        if database.path is None:
            size = run("SELECT pg_database_size(current_database())").scalar_one()
            return growth.Reading(now_s, size, None)
        names = "page_count", "freelist_count", "page_size"
        pages, unused, page_bytes = (run(f"PRAGMA {name}").scalar_one() for name in names)
    free = shutil.disk_usage(database.path.parent).free + unused * page_bytes
    return growth.Reading(now_s, (pages - unused) * page_bytes, free)

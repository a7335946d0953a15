"""Limits the space that another member's twins take in the file of private episodes.

A segment of a few bytes can cross a rule's limit thousands of times, and each crossing is an alarm.
A twin's owner chooses its rules, so the owner pays. Beyond its quota, its readings wait unchecked.
"""

import time
from collections import Counter
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Final

from sqlalchemy import Connection

from twinledger.core.ledger.limits import MINUTE_US, SECOND_US
from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.reading.view import View

_REST_FACTOR: Final = 50
"""After counting, rest for this multiple of the time it took, and for at least a minute."""
_PIECES: Final = "SELECT twin_id, count(*) FROM episode_pieces GROUP BY twin_id"


class Room:
    """Knows the twins whose owners have used their quota. The own member has none.

    Attributes:
        full_members: The members that have used their quota.
    """

    def __init__(self, own_member: str, quota_bytes: int) -> None:
        self._own_member, self._quota_bytes = own_member, quota_bytes
        self.full_members: set[str] = set()
        self._full_twins: set[str] = set()
        self._due_us = 0

    def is_full(self, twin_id: str) -> bool:
        """Returns whether a twin's readings must wait."""
        return twin_id in self._full_twins

    def measure(
        self, view: View, reading: Callable[[View], AbstractContextManager[Connection]]
    ) -> None:
        """Shares the file's size among the owners of its twins, unless it has just done that."""
        now_us = view.visibility.time_us
        began_s = time.monotonic()
        if now_us < self._due_us:
            return
        with reading(view) as store:
            size = _used_bytes(store)
            pieces = dict(all_rows(store, _PIECES)) if size >= self._quota_bytes else {}
        owners = (
            dict(all_rows(view.connection, "SELECT twin_id, owner FROM twins")) if pieces else {}
        )
        by_owner = Counter[str]()
        for twin_id, count in pieces.items():
            by_owner[owners.get(twin_id, self._own_member)] += count
        self.full_members = {
            owner
            for owner, count in by_owner.items()
            if owner != self._own_member and size * count >= self._quota_bytes * by_owner.total()
        }
        self._full_twins = {
            twin_id for twin_id, owner in owners.items() if owner in self.full_members
        }
        rest_us = round(_REST_FACTOR * (time.monotonic() - began_s) * SECOND_US)
        self._due_us = now_us + max(MINUTE_US, rest_us)


def _used_bytes(store: Connection) -> int:
    pages, free_pages, page_bytes = (
        int(all_rows(store, f"PRAGMA {name}")[0][0])
        for name in ("page_count", "freelist_count", "page_size")
    )
    return (pages - free_pages) * page_bytes

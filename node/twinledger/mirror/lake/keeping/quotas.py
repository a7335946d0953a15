"""Limits the room that one member's segments take in the lake.

A node's quota counts files, and each only once. But a file of a few bytes can hold a million
samples, and a small transaction can commit it again and again. All of that counts on the ledger,
so the lake does not refuse it. It treats a segment beyond its limits as one that has not arrived:
answers have a gap there, and no seal is disputed for it.
"""

from collections import Counter
from typing import Final

from twinledger.core.ledger.limits import MINUTE_US
from twinledger.mirror.lake.holding import series_quota_bytes
from twinledger.mirror.lake.manifest import OF_DAY, DayId, Manifest

_OMISSION_BYTES: Final = 256
"""The room of an omission in the manifest, with its index."""
_FILE_BYTES: Final = 8_192
"""More than a file needs besides its rows."""
_FILE_SHARES: Final = """
    SELECT member, sum(1.0 * size * weight / total)
    FROM (SELECT *, sum(weight) OVER (PARTITION BY collection, day) AS total FROM charges)
    JOIN (SELECT collection, day, sum(size) AS size FROM files GROUP BY collection, day)
        USING (collection, day)
    WHERE weight > 0 GROUP BY member"""
_OMISSIONS: Final = "SELECT author, count(*) FROM omissions GROUP BY author"


class Quotas:
    """The room of each other member. The own member has no quota.

    A day's files mix the segments of several members, and are merged again and again. So each
    member pays a part of their present size, by the *weight* of its rows: their bytes in memory.
    """

    def __init__(self, manifest: Manifest, own_member: str, quota_bytes: int | None) -> None:
        """Without `quota_bytes`, each may use a quarter of the disk."""
        self._manifest, self._own_member = manifest, own_member
        self.quota_bytes: Final = series_quota_bytes(manifest.folder, quota_bytes)
        self._used = Counter[str]()
        self._added = Counter[str]()
        """The most that each member can have added since `_used` was measured."""
        self._measured_us: int | None = None

    def has_room(self, member: str, now_us: int) -> bool:
        """Returns whether the lake takes another segment of a member. It seldom measures."""
        if member == self._own_member:
            return True
        may_be_full = self._used[member] + self._added[member] >= self.quota_bytes
        if self._measured_us is None or (
            may_be_full and (self._added[member] or now_us - self._measured_us >= MINUTE_US)
        ):
            self._measure(now_us)
        return self._used[member] < self.quota_bytes

    def room_bytes(self, member: str, now_us: int) -> int | None:
        """Returns how much a member may still add; None if there is no limit."""
        if member == self._own_member:
            return None
        self._measure(now_us)
        return self.quota_bytes - self._used[member]

    def charge(self, at: DayId, member: str, weight: int, omissions: int) -> None:
        """Notes what a member adds to a day, within a transaction of the manifest."""
        self._manifest.run("INSERT OR IGNORE INTO charges VALUES (?, ?, ?, 0)", *at, member)
        query = f"UPDATE charges SET weight = weight + ? WHERE {OF_DAY} AND member = ?"
        self._manifest.run(query, weight, *at, member)
        self._added[member] += weight + omissions * _OMISSION_BYTES + _FILE_BYTES

    @property
    def problem(self) -> str | None:
        """A sentence on the members whose segments are left out, if there are any."""
        full = [name for name, used in self._used.items() if used >= self.quota_bytes]
        if not (others := sorted(set(full) - {self._own_member})):
            return None
        return (
            f"The private samples of {', '.join(others)} have reached the quota of"
            f" {self.quota_bytes >> 20:,} MiB, so further ones are missing here. To take them,"
            " start the mirror with a greater --series-quota-mib."
        )

    def _measure(self, now_us: int) -> None:
        used = Counter({member: round(size) for member, size in self._manifest.run(_FILE_SHARES)})
        for author, count in self._manifest.run(_OMISSIONS):
            used[author.partition("/")[0]] += count * _OMISSION_BYTES
        self._used, self._added, self._measured_us = used, Counter(), now_us

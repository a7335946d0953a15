"""Limits how many requests each identity makes in a second, with a token bucket for each."""

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from cachetools import LRUCache

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import IdentityName

_BURST_SECONDS: Final = 2.0
"""The size of a bucket, in seconds of the allowed rate."""
_IDENTITIES_KEPT: Final = 16_384
"""The most buckets in memory. An identity whose bucket was dropped starts with a full one."""


@dataclass(slots=True)
class _Bucket:
    level: float
    filled_at_s: float


@dataclass(slots=True)
class Rates:
    """The buckets of all callers of this node."""

    clock_s: Callable[[], float] = time.monotonic
    _buckets: "LRUCache[IdentityName, _Bucket]" = field(
        default_factory=lambda: LRUCache(_IDENTITIES_KEPT)
    )

    def take(self, identity: IdentityName, count: int, per_second: int) -> int:
        """Takes up to `count` tokens from an identity's bucket; returns how many it took."""
        bucket = self._filled(identity, per_second)
        passed = min(count, int(bucket.level))
        bucket.level -= passed
        return passed

    def refusal(self, identity: IdentityName, per_second: int) -> LedgerError:
        """Returns the RATE_LIMITED error, which says when the next request is allowed."""
        missing = 1.0 - self._filled(identity, per_second).level
        after_us = max(1, int(missing / per_second * 1e6))
        detail = f"at most {per_second} requests a second"
        return LedgerError(Code.RATE_LIMITED, detail, retry_after_us=after_us)

    def _filled(self, identity: IdentityName, per_second: int) -> _Bucket:
        now_s = self.clock_s()
        most = max(1.0, _BURST_SECONDS * per_second)
        bucket = self._buckets.get(identity)
        if bucket is None:
            bucket = self._buckets[identity] = _Bucket(most, now_s)
        bucket.level = min(most, bucket.level + (now_s - bucket.filled_at_s) * per_second)
        bucket.filled_at_s = now_s
        return bucket

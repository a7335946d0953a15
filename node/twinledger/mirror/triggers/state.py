"""Presents a snapshot of the mirror's records as the state that execution reads."""

from functools import lru_cache
from typing import Final

from sqlalchemy import Connection

from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.twins.custody import CUSTODY_TALLY
from twinledger.core.twins.fleets import FLEETS
from twinledger.core.twins.private import bindings
from twinledger.mirror.database.bulk import first_row

_RECORDS_CACHED: Final = 256
_GET: Final = "SELECT value FROM records WHERE key = ?"
_NEXT: Final = "SELECT key FROM records WHERE key > ? AND key < ? ORDER BY key LIMIT 1"


class RuleState:
    """The `JudgedState` on which a `when` can be decided. A mirror stores no tallies."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._cached = lru_cache(_RECORDS_CACHED)(self._load)

    def get(self, key: bytes) -> bytes | None:
        """Returns the value at a key, or None when there is none."""
        return self._cached(key)

    def _load(self, key: bytes) -> bytes | None:
        row = first_row(self._connection, _GET, (key,))
        return None if row is None else bytes(row[0])

    def keys_after(self, prefix: bytes, after: bytes, count: int) -> list[bytes]:
        """Returns the first `count` keys with a prefix that are greater than `after`."""
        keys: list[bytes] = []
        after = max(after, prefix)
        while len(keys) < count:
            row = first_row(self._connection, _NEXT, (after, prefix + b"\xff"))  # keys are ASCII
            if row is None:
                break
            keys.append(after := bytes(row[0]))
        return keys

    def tally(self, key: bytes) -> int:
        """Derives a tally from the records, as exactly as a rule's decision needs it.

        Properties and relationships are counted only up to 2, since a decision only tells none,
        one and several apart. Likewise, a sum of targets' ids covers at most two targets.
        """
        if key == CUSTODY_TALLY:  # it only saves a read
            return 1
        if key.startswith(FLEETS):
            return int(self.get(key) is not None)
        if key == b"private":  # private models do not concern rules
            return int(self.get(bindings.TWIN_COUNT_KEY) is not None)
        if key.startswith(bindings.PRIVATE_SERIES) and key.endswith(b"/"):
            raw = self.get(key[:-1])
            return 1 + bindings.erased_count(bindings.PrivateSeries.decode("", raw)) if raw else 0
        if not key.startswith((b"property/", b"relationship/")):
            raise NotImplementedError(f"the tally {key!r}")
        prefix = key.removesuffix(b"/") + b"/"
        keys = self.keys_after(prefix, prefix, 2)
        if key == prefix:  # the sum of the targets' ids
            return sum(int.from_bytes(key.removeprefix(prefix), "big") for key in keys)
        return len(keys)

    def seen(self, transaction_id: TransactionId, expires_at_us: int) -> bool:
        """Is never asked, since no transaction is judged here."""
        raise NotImplementedError

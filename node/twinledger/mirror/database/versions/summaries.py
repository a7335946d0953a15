"""Decides which of a block's writes are passing, and summarizes the block for proofs."""

import zlib
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from sqlalchemy import Connection

from twinledger.core.ledger.domains import ZERO_HASH
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId, is_rule_version
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.twins.records import SeriesSpan, TwinRecord
from twinledger.core.twins.series.totals import TOTALS, PeriodRecord
from twinledger.core.twins.state_keys import TELEMETRY, TWINS, twin_key
from twinledger.core.twins.state_kinds import TABLE
from twinledger.mirror.database.deriving.changes import Writes
from twinledger.mirror.database.versions.lookups import PAGE_KEYS, query_rows

OUTSIDE_STATE_TREE: Final = tuple(sorted(kind.prefix for kind in TABLE.leaf_kinds))
"""The prefixes of the records that are leaves of a twin's tree."""
PASSING: Final = (TELEMETRY, TOTALS, TWINS)
"""The prefixes of the records that can have passing versions."""
RECORDED: Final = EventKind.SAMPLES_RECORDED.value

_BESIDE_SAMPLES: Final = frozenset(
    {
        *(EventKind.SAMPLES_RECORDED, EventKind.TWIN_UPDATED, EventKind.EVENT_RAISED),
        *(EventKind.COMMAND_SENT, EventKind.COMMAND_ANSWERED, EventKind.ALARM_CLOSED),
        *(EventKind.RELATED, EventKind.UNRELATED, EventKind.CONTENT_PUT),
    }
)
"""Beside only these updates, a twin's series follow from its samples and the state before them."""
LEAF_EFFORT: Final = 8
_TRANSACTION_EFFORT: Final = 3
_SAMPLES_IN_ONE_EFFORT: Final = 8
_BYTES_IN_ONE_EFFORT: Final = 100
"""Samples that are lists, objects or long texts cost by their size."""
_HASH_SIZE: Final = len(ZERO_HASH)
_HOUR_MARK: Final = slice(-len("T18"), -len("18"))
_UPDATES: Final = "SELECT twin_id, kind, authors, approval FROM updates WHERE height = ?"
_COUNTS: Final = """SELECT transactions, updates, samples,
    (SELECT coalesce(sum(length(signed)), 0) FROM transactions t WHERE t.height = blocks.height)
    FROM blocks WHERE height = ?"""
_SUMMARIES: Final = f"""SELECT height, keys, twins, roots FROM version_summaries
    WHERE height >= ? AND height < ? AND length(twins) >= ?
    ORDER BY height LIMIT {PAGE_KEYS}"""  # noqa: S608
_KEPT: Final = "SELECT DISTINCT keys FROM version_summaries WHERE height >= ? AND height < ?"


class Summary(NamedTuple):
    """The changes of a block, as the first columns of its row.

    Attributes:
        height: Its height.
        keys: The packed keys of the state tree that got rows.
        twins: The packed ids of the twins whose series and totals got none.
        roots: The root of each one's tree afterwards, or zeros if its own record got a row.
    """

    height: int
    keys: bytes
    twins: bytes
    roots: bytes

    def roots_by_twin(self) -> dict[str, bytes]:
        """Returns `roots` by `twins`."""
        return {
            twin_id.decode(): self.roots[at * _HASH_SIZE : (at + 1) * _HASH_SIZE]
            for at, twin_id in enumerate(unpack_keys(self.twins))
        }


class Division(NamedTuple):
    """A block's writes as they are stored.

    Attributes:
        summary: Its summary.
        kept: The writes that get rows.
        effort: What the block adds to a proof of a later height, where one batch of samples is 1.
        new_series: How many series it began.
    """

    summary: Summary
    kept: Writes
    effort: int
    new_series: int = 0


def undivided(height: int, writes: Writes) -> Division:
    """Returns the division that keeps every write."""
    keys = in_state_tree(writes)
    return Division(Summary(height, pack_keys(keys), b"", b""), writes, 1 + LEAF_EFFORT * len(keys))


def divide(connection: Connection, height: int, writes: Writes) -> Division:
    """Leaves out the passing writes of a block whose history is stored."""
    has_samples = any(key.startswith(TELEMETRY) for key in writes)
    if not has_samples or not (roots := _passing_twins(connection, height, writes)):
        return undivided(height, writes)
    kept: dict[bytes, bytes | None] = {}
    hours: list[bytes] = []
    for key, raw in writes.items():
        root = roots.get(key.split(b"/", 2)[1]) if key.startswith(PASSING) else None
        if root is None or (root is ZERO_HASH and key.startswith(TWINS)):
            kept[key] = raw
        elif key[_HOUR_MARK] == b"T" and key.startswith(TOTALS):
            hours.append(key)
    ((transactions, updates, samples, size),) = query_rows(connection, _COUNTS, (height,))
    summary, _, effort, _ = undivided(height, kept)
    new_hours, new_series = _count_new(hours, writes)
    effort += len(hours) + updates + samples // _SAMPLES_IN_ONE_EFFORT
    effort += _TRANSACTION_EFFORT * transactions + LEAF_EFFORT * new_hours
    in_order = b"".join([roots[twin_id] for twin_id in sorted(roots)])
    summary = summary._replace(twins=pack_keys(roots), roots=in_order)
    return Division(summary, kept, max(effort, size // _BYTES_IN_ONE_EFFORT), new_series)


def _passing_twins(connection: Connection, height: int, writes: Writes) -> dict[bytes, bytes]:
    """Returns the twins whose series only signed samples changed, with `Summary.roots`."""
    kinds = defaultdict[TwinId, set[str]](set)
    generated = set[TwinId]()
    for twin_id, kind, authors, approval in query_rows(connection, _UPDATES, (height,)):
        kinds[twin_id].add(kind)
        if kind == RECORDED and (approval or is_rule_version(authors)):
            generated.add(twin_id)
    roots = {}
    for twin_id, of_twin in kinds.items():
        if RECORDED in of_twin and twin_id not in generated and of_twin <= _BESIDE_SAMPLES:
            raw = writes.get(twin_key(twin_id)) if len(of_twin) == 1 else None
            root = ZERO_HASH if raw is None else TwinRecord.decode(twin_id, raw).property_root
            roots[twin_id.encode()] = root
    return roots


def _count_new(hours: Sequence[bytes], writes: Writes) -> tuple[int, int]:
    """Returns about how many of the written hours are new, and how many of their series."""
    new_hours = 0
    samples = dict[bytes, int]()
    for key in hours:
        hour = PeriodRecord.decode(writes[key] or b"")
        if hour.first_version == hour.last_version:
            new_hours += 1
            samples[key[len(TOTALS) : key.rindex(b"/")]] = hour.samples
    spans = [(writes.get(TELEMETRY + series), count) for series, count in samples.items()]
    return new_hours, sum([SeriesSpan.decode(raw).samples == count for raw, count in spans if raw])


def summaries(
    connection: Connection, heights: range, *, only_passing: bool = False
) -> Iterator[Summary]:
    """Yields the summaries of `heights`. Blocks that release 1.1.0 stored have none."""
    start = heights.start
    while start < heights.stop:
        page: Sequence[Any] = query_rows(
            connection, _SUMMARIES, (start, heights.stop, int(only_passing))
        )
        yield from map(Summary._make, page)
        start = page[-1][0] + 1 if len(page) == PAGE_KEYS else heights.stop


def kept_keys(connection: Connection, heights: range) -> Iterator[list[bytes]]:
    """Yields the keys of the state tree that got rows at `heights`, in parts."""
    for start in heights[::PAGE_KEYS]:
        rows = query_rows(connection, _KEPT, (start, min(start + PAGE_KEYS, heights.stop)))
        yield from (unpack_keys(packed) for (packed,) in rows)


def in_state_tree(keys: Iterable[bytes]) -> list[bytes]:
    """Returns those keys that are leaves of the state tree."""
    return [key for key in keys if not key.startswith(OUTSIDE_STATE_TREE)]


def pack_keys(keys: Collection[bytes]) -> bytes:
    """Returns keys in order, compressed. No key has a zero byte."""
    return zlib.compress(b"\0".join(sorted(keys)), 1) if keys else b""


def unpack_keys(packed: bytes) -> list[bytes]:
    """Returns the keys again, or raises DATA_DAMAGED."""
    try:
        return zlib.decompress(packed).split(b"\0") if packed else []
    except zlib.error, TypeError:
        raise LedgerError(Code.DATA_DAMAGED, "the stored lists of keys") from None

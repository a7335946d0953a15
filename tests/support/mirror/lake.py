"""Private samples on a `Mirrored` chain under protocol 3, and real lakes of them. No node runs.

files = Files(mirrored)
files.record({slot: [(time_us, 1.5)]})
with closing(KeptLake(files, mirror_folder)) as kept:
    kept.catch_up()
"""

from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.support.execution.chain import UTILITY
from tests.support.mirror.mirrored import Mirrored
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.transaction import Signer
from twinledger.core.segments.files import pack
from twinledger.core.segments.leaves import Leaf, correction_note
from twinledger.core.twins.private.bindings import find_binding
from twinledger.core.twins.private.days import SegmentEntry
from twinledger.core.twins.records import Origin
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror.database.values import sample_of
from twinledger.mirror.lake.keeping.keeper import Keeper
from twinledger.mirror.lake.manifest import DayId
from twinledger.mirror.lake.messages import SealRequest
from twinledger.mirror.lake.snapshot import Lake, Snapshot
from twinledger.v1.operation_pb2 import Operation


class Files:
    """What holders would have. `raw` has each segment and seal by its root."""

    def __init__(self, mirrored: Mirrored) -> None:
        self.mirrored = mirrored
        self.entries = defaultdict[DayId, list[SegmentEntry]](list)
        self.raw: dict[bytes, bytes] = {}

    def record(self, samples: dict[int, list[tuple[int, Any]]], by: Signer = UTILITY) -> bytes:
        """Commits the samples of some slots of one collection and day, and returns the root."""
        leaves: dict[int, Leaf] = {}
        for slot, pairs in samples.items():
            for time_us, value in pairs:
                leaf = leaves.setdefault(key := slot | time_us // HOUR_US % 24, Leaf(key))
                leaf.times_us.append(time_us)
                leaf.values.append(value)
        return self.commit([leaves[key] for key in sorted(leaves)], time_us // DAY_US, by)

    def correct(
        self, slot: int, *changes: SampleChange, reason: str = "recalibrated", by: Signer = UTILITY
    ) -> bytes:
        """Commits corrections of one hour."""
        day, hour = divmod(changes[0].time_us // HOUR_US, 24)
        notes = [correction_note(each, reason) for each in changes]
        return self.commit([Leaf(slot | hour, notes=notes)], day, by)

    def commit(
        self, leaves: list[Leaf], day: int, by: Signer = UTILITY, spoil: Any = None
    ) -> bytes:
        chain, (packed, raw), corrects = self.mirrored.chain, pack(leaves), bool(leaves[0].notes)
        if spoil:
            packed, raw = spoil(packed, raw)
        at = DayId(find_binding(chain.state, leaves[0].key)[2].collection, day)
        fields = packed._asdict() | {"as_of": chain.newest.header.height, "corrects": corrects}
        result = self.mirrored.run(op.commit_segment(*at, **fields), by=[by])
        block, number = chain.newest.header, len(self.entries[at]) + 1
        origin = Origin(result.transaction_id, (by.identity,), None, block.time_us, block.height, 0)
        entry = SegmentEntry(number, packed.root, packed.hours, origin, packed.file, corrects)
        self.entries[at].append(entry)
        self.raw[packed.root] = raw
        return packed.root


class KeptLake:
    """A member's lake, and a stand-in for its node.

    Attributes:
        copies: The files that its node has in another form, or as None not at all.
        confirmed: The height and the time up to which it has confirmed erasures.
    """

    def __init__(self, files: Files, mirror_folder: Path, who: Signer = UTILITY) -> None:
        mirror_folder.mkdir(exist_ok=True)
        self.files, self.who, self.mirrored = files, who, files.mirrored
        self.lake = Lake(self.mirrored.database, mirror_folder)
        self.copies: dict[bytes, bytes | None] = {}
        self.confirmed, self.waited_us = (0, 0), 0
        self.start()

    def start(self, quota_bytes: int | None = None) -> None:
        where = self.lake.folder, self.mirrored.database, self.who.identity
        self.keeper = Keeper(
            *where, self._call, lambda it: self.lake.note(it.head), self.now_us, quota_bytes
        )
        self.manifest = self.keeper.work.store.manifest

    def now_us(self) -> int:
        return self.mirrored.chain.now_us + self.waited_us

    def catch_up(self, after_us: int = 0, *, may_fail: bool = False) -> None:
        """Lets its clock advance, and does all that is due."""
        self.waited_us += after_us
        assert not all(self.keeper.step() for _ in range(200))
        assert may_fail or not self.keeper.work.failures, self.keeper.work.failures

    def seal_now(self, *, omits_missing: bool = False) -> None:
        height = self.mirrored.chain.newest.header.height
        SealRequest(height, omits_missing).save(self.lake.folder.parent)
        self.catch_up()

    @contextmanager
    def snapshot(self) -> Iterator[Snapshot]:
        with (
            self.mirrored.database.reading(None) as it,
            self.lake.snapshot(it, self.now_us()) as lake,
        ):
            yield lake

    def values(self, *slots: int, **options: Any) -> list[Any]:
        with self.snapshot() as it:
            samples = it.samples(slots or None, **options)
            query = f"SELECT number, json FROM {samples} ORDER BY time_us, slot, segment, position"
            return [sample_of(*row) for row in it.rows(query)]

    def close(self) -> None:
        self.keeper.close()
        self.lake.close()

    def _call(self, method: str, arguments: tuple[object, ...]) -> Future[Any]:
        future = Future[Any]()
        try:
            future.set_result(getattr(self, f"_{method}")(*arguments))
        except LedgerError as error:
            future.set_exception(error)
        return future

    def _is_caught_up(self):
        return True

    def _entries(self, at, record, after, _digest):
        return self.files.entries[at][after : record.segments]

    def _segment(self, _at, source):
        if raw := self.copies.get(source.root, self.files.raw.get(source.root)):
            return raw
        raise LedgerError(Code.CONTENT_UNAVAILABLE)

    def _used_seal(self, _at, record):
        return record.seals[-1]

    def _download(self, at, seal, path):
        path.write_bytes(self._segment(at, seal))

    def _seal(self, operation, path, _readers, _expires_at_us):
        self.files.raw[operation.root] = path.read_bytes()
        self.mirrored.run(Operation(seal_day=operation), by=[self.who])

    def _answer(self, operation):
        self.mirrored.run(Operation(answer_seal=operation), by=[self.who])

    def _confirm(self, height, time_us):
        self.confirmed = height, time_us
        return self.now_us()

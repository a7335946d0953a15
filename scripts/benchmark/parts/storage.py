"""Measures the CPU time that storing an update takes, and the bytes that it writes.

Blocks of a hundred updates are executed into a chain in this process, without consensus and without
the log. Storage's time is this thread's time in `ChainStore.apply` and in the reads that `step`
makes, and all time of other threads, which are LevelDB's. The calls of LevelDB are also timed on
their own. Nothing here knows how the chain is laid out.

Reading a thread's clock takes about as long as a cached read. So that cost is measured after each
block, and subtracted. Counting begins and ends when LevelDB has no compaction left to do.
"""

import json
import os
import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from time import process_time_ns, thread_time_ns
from typing import Any, Final, Self
from unittest.mock import patch

import click
import plyvel

from scripts.benchmark import ledgers
from scripts.benchmark.chain import Chain, unchecked
from scripts.benchmark.load import KEYS
from scripts.benchmark.machine import written_bytes
from twinledger.consensus import EntryKind
from twinledger.core.execution.results import Block, Parent
from twinledger.core.execution.step import limits_of, step

_EMPTY_CALLS: Final = 50
_OPENERS: Final = frozenset({"iterator", "raw_iterator", "snapshot", "prefixed_db"})
"""The methods of plyvel whose results read, too."""
_ACCESSORS: Final = frozenset({"valid", "key", "value"})
"""They only return what an iterator has found, which takes far less time than timing it."""


@dataclass(frozen=True, slots=True)
class Cost:
    """The cost of one update. Times are CPU time.

    Attributes:
        reads_us: LevelDB's calls that read.
        writes_us: LevelDB's calls that write.
        background_us: Other threads, in which LevelDB compacts.
        python_us: The rest of storage: encoding, caches, indexes, and any other files.
        step_us: Execution without its reads and signatures, which is not storage.
        reads: The number of LevelDB's calls that read.
        written_kb: The bytes written to files, in thousands.
    """

    reads_us: float
    writes_us: float
    background_us: float
    python_us: float
    step_us: float
    reads: float
    written_kb: float

    @property
    def leveldb_us(self) -> float:
        """LevelDB's calls and its thread."""
        return self.reads_us + self.writes_us + self.background_us

    @property
    def storage_us(self) -> float:
        """The whole of storage."""
        return self.leveldb_us + self.python_us


class Stopwatch:
    """Adds up this thread's CPU time in some functions, and counts their calls."""

    def __init__(self) -> None:
        self.ns = self.calls = 0

    def timed(self, function: Callable[..., Any]) -> Callable[..., Any]:
        """Returns the function, with its calls added to this stopwatch."""
        clock = thread_time_ns

        def call(*arguments: Any, **options: Any) -> Any:
            started = clock()
            try:
                return function(*arguments, **options)
            finally:
                self.ns += clock() - started
                self.calls += 1

        return call


class Timed:
    """Stands in for execution's state or for an object of plyvel, and times its methods."""

    def __init__(self, target: Any, watch: Stopwatch) -> None:
        self._target, self._watch, self._next = target, watch, watch.timed(next)

    def __getattr__(self, name: str) -> Any:
        attribute = getattr(self._target, name)
        if not callable(attribute):
            return attribute
        timed = self._watch.timed(attribute)

        def opening(*arguments: Any, **options: Any) -> Timed:
            return Timed(timed(*arguments, **options), self._watch)

        method = opening if name in _OPENERS else timed
        setattr(self, name, attribute if name in _ACCESSORS else method)
        return getattr(self, name)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Any:
        return self._next(self._target)


class _Batch:
    """Stands in for a batch of plyvel. It collects the changes, so that they are timed as one."""

    def __init__(self, batch: Any, watch: Stopwatch) -> None:
        self._batch = batch
        self._changes: list[tuple[bytes, bytes | None]] = []
        self._watch = watch

    def put(self, key: bytes, value: bytes) -> None:
        self._changes.append((key, value))

    def delete(self, key: bytes) -> None:
        self._changes.append((key, None))

    def write(self) -> None:
        self._watch.timed(self._write)()

    def _write(self) -> None:
        put, delete = self._batch.put, self._batch.delete
        for key, value in self._changes:
            if value is None:
                delete(key)
            else:
                put(key, value)
        self._batch.write()


class Meter:
    """The stopwatches of one measurement."""

    def __init__(self) -> None:
        self.reads, self.writes = Stopwatch(), Stopwatch()
        self._step, self._state, self._apply = Stopwatch(), Stopwatch(), Stopwatch()
        self._empty, self._around_empty = Stopwatch(), Stopwatch()

    @contextmanager
    def timing_leveldb(self) -> Iterator[None]:
        """Times the calls of every LevelDB that is opened meanwhile."""
        open_database = plyvel.DB

        def open_timed(*arguments: Any, **options: Any) -> Any:
            database = open_database(*arguments, **options)
            timed: Any = Timed(database, self.reads)
            timed.write_batch = lambda **how: _Batch(database.write_batch(**how), self.writes)
            return timed

        with patch.object(plyvel, "DB", open_timed):
            yield

    def measure(self, chain: Chain, bodies: Iterable[bytes]) -> Cost:
        """Executes and stores blocks, and returns the cost of one of their updates."""
        store, updates = chain.stores.chain, 0
        parent = Parent.of(store.header(chain.height))
        state = Timed(store.parent_state, self._state)
        execute, apply = self._step.timed(step), self._apply.timed(store.apply)
        for watch in vars(self).values():
            watch.ns = watch.calls = 0
        others_ns, written = _other_threads_ns(), written_bytes(os.getpid())
        for body in bodies:
            block = Block.decode(1, EntryKind.BLOCK, body)
            prepared = unchecked(block, self._step.timed(limits_of)(state))
            done = execute(parent, state, block, chain.genesis.chain_id, prepared=prepared)
            ledgers.require_committed(done)
            apply(done)
            parent, updates = done.as_parent(), updates + len(prepared)
            self._around_empty.timed(self._call_empty)()
        ledgers.wait_for_compactions()
        others_ns, written = _other_threads_ns() - others_ns, written_bytes(os.getpid()) - written
        return self._cost(updates, others_ns, written)

    def _call_empty(self) -> None:
        empty = self._empty.timed(bool)
        for _ in range(_EMPTY_CALLS):
            empty(0)

    def _cost(self, updates: int, others_ns: int, written: int) -> Cost:
        # Timing a call adds `inside_ns` to its own stopwatch, and `around_ns` to those around it.
        inside_ns = self._empty.ns / self._empty.calls
        watches = self.reads, self.writes, self._state, self._apply, self._step, self._around_empty
        reads, writes, state, apply, execution, empty = (
            watch.ns - watch.calls * inside_ns for watch in watches
        )
        around_ns = empty / self._empty.calls
        python = state + apply - reads - writes - (self.reads.calls + self.writes.calls) * around_ns
        rest = execution - state - self._state.calls * around_ns
        thousands = updates * 1000
        return Cost(
            reads_us=reads / thousands,
            writes_us=writes / thousands,
            background_us=others_ns / thousands,
            python_us=python / thousands,
            step_us=rest / thousands,
            reads=self.reads.calls / updates,
            written_kb=written / thousands,
        )


def _other_threads_ns() -> int:
    return process_time_ns() - thread_time_ns()


def measure(folder: Path, twins: int, age: int, parts: Iterable[int]) -> Iterator[Cost]:
    """Updates a copy of a cached ledger, and yields a cost for each number of updates."""
    layout = ledgers.first_copy_of(ledgers.built(twins, age), folder)
    meter, names = Meter(), ledgers.twin_names(twins)
    with meter.timing_leveldb(), ledgers.chain_of(layout) as chain:
        for updates in parts:
            yield meter.measure(chain, ledgers.update_bodies(layout, names, updates))


@click.command(context_settings={"show_default": True})
@click.option("--twins", default=KEYS, type=click.IntRange(1), help="The twins of the ledger.")
@click.option("--updates", default=300_000, type=click.IntRange(1), help="Update until so many.")
@click.option("--every", default=50_000, type=click.IntRange(1), help="The updates of one row.")
@click.option("--age", default=0, type=click.IntRange(0), help="Start from a cached, aged ledger.")
@click.option("--json", "file", type=Path, metavar="FILE", help="Also write the results here.")
def main(twins: int, updates: int, every: int, age: int, file: Path | None) -> None:
    """Prints the CPU time in µs and the bytes that storing one update takes, as a ledger ages."""
    if age >= updates:
        raise click.UsageError("--age must be less than --updates")
    ends = sorted(range(updates, age, -every))
    parts = [end - start for start, end in zip([age, *ends], ends, strict=False)]
    click.echo(
        "| up to update | reads | writes | background | LevelDB | our Python | storage"
        " | KB written | calls that read | `step` alone |\n" + "|--:" * 10 + "|"
    )
    rows = {}
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder:
        for cost, end in zip(
            measure(Path(folder) / "ledger", twins, age, parts), ends, strict=True
        ):
            figures = (
                *(cost.reads_us, cost.writes_us, cost.background_us, cost.leveldb_us),
                *(cost.python_us, cost.storage_us, cost.written_kb, cost.reads, cost.step_us),
            )
            click.echo(f"| {end:,} | {' | '.join(f'{each:.1f}' for each in figures)} |")
            rows[end] = asdict(cost)
            if file:
                file.write_text(json.dumps(rows, indent=1) + "\n")

"""Times proofs of the past of a plant with 10,000 series, at 200,000 and 2,000,000 hours of series.

A chain is executed, and its blocks go to the mirror's own writer. The plant gets its age from one
sample an hour. Then it sends one reading of every series each minute, from one checkpoint to the
next. That gives the lasting bytes of a sample, and heights at every distance from a checkpoint.
"""

import random
import time
from collections.abc import Iterator, Sequence
from contextlib import closing
from itertools import count
from typing import Final

from sqlalchemy import func, select

from scripts.benchmark.chain import ADMIN, TIME_US, Chain
from scripts.benchmark.parts.proofs import four_members
from twinledger.client import operations as op
from twinledger.client import proofs
from twinledger.core.execution.step import genesis_block
from twinledger.core.ledger.limits import HOUR_US
from twinledger.mirror.database import schema
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.past.progress import no_progress
from twinledger.mirror.past.questions import PermittedProver
from twinledger.mirror.reading.view import View
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.telemetry_pb2 import Batch, Record

from .parts import Figure, Setting
from .past import batches, certified, extend, table_bytes

_TWINS: Final = 2_000
_SERIES: Final = ("temperature", "pressure", "flow", "current", "vibration")
_AGES_HOURS: Final = (20, 200)
_HOURS_IN_A_SEND: Final = 20
_BATCHES_IN_A_BLOCK: Final = 500
_MINUTE_US: Final = HOUR_US // 60
_START_US: Final = (TIME_US // HOUR_US - 10_000) * HOUR_US


def measure(setting: Setting) -> Iterator[Figure]:
    """Yields the figures of each age."""
    chain = Chain.create(setting.folder / "chain", members=four_members(), kept_changes_bytes=0)
    chain.checks_signatures = False
    twins = [f"machine-{number:05}" for number in range(setting.scaled(_TWINS))]
    width, hours, some = len(twins) * len(_SERIES), 0, random.Random(1)  # noqa: S311
    with (
        closing(chain),
        closing(Database.open(setting.database)) as database,
        closing(Writer(database, chain.genesis.chain_id)) as writer,
    ):

        def send(times_us: Sequence[int]) -> None:
            readings = (_readings(twin, times_us, some) for twin in twins)
            size = _BATCHES_IN_A_BLOCK // (len(_SERIES) * len(times_us))
            extend(chain, writer, batches(readings, size), at_once=10)

        def send_to_checkpoint(minutes_us: Iterator[int]) -> int:
            previous, sends = _checkpoint(database), 0
            while _checkpoint(database) == previous:
                send([next(minutes_us)])
                sends += 1
            return sends

        writer.append([certified(genesis_block(chain.genesis))])
        extend(chain, writer, batches(map(op.create_twin, twins), 100))
        for age in _AGES_HOURS:
            for part in batches(range(hours, age), _HOURS_IN_A_SEND):
                send([hour * HOUR_US for hour in part])
            minutes_us, hours = count(age * HOUR_US, _MINUTE_US), age
            for _ in range(2):  # until the checkpoints have the distance of this load
                send_to_checkpoint(minutes_us)
            first, before = _checkpoint(database), sum(table_bytes(database).values())
            samples = send_to_checkpoint(minutes_us) * width
            last, after = _checkpoint(database), sum(table_bytes(database).values())
            setup = f"{age * width:,} hours of series"
            yield Figure(f"{setup}: disk for a sample", (after - before) / samples, "bytes")
            heights = {"after": first + 1, "halfway to": (first + last) // 2, "before": last - 1}
            for position, height in heights.items():
                name = f"{setup}: a proof {position} a checkpoint"
                yield Figure(name, _proof_seconds(database, twins[0], height), "s", "5 s")


def _readings(twin: str, times_us: Sequence[int], some: random.Random) -> Operation:
    readings = [
        Batch(series=name, times_us=[_START_US + at], doubles=[round(some.uniform(10, 90), 2)])
        for name in _SERIES
        for at in times_us
    ]
    return Operation(record=Record(twin_id=twin, batches=readings))


def _checkpoint(database: Database) -> int:
    with database.reading(None) as connection:
        return connection.scalar(select(func.max(schema.version_checkpoints.c.height))) or 0


def _proof_seconds(database: Database, twin: str, height: int) -> float:
    begun = time.perf_counter()
    with database.reading(None) as connection:
        view = View.open(connection, ADMIN.identity, TIME_US)
        PermittedProver(view, no_progress).prove(proofs.twin(twin, at=height))
    return time.perf_counter() - begun

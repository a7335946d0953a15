"""The same readings by PostgreSQL's COPY: one synced transaction a send, into an indexed table."""

import time
from contextlib import closing
from pathlib import Path
from typing import Any, Final

import click
import psycopg

from scripts.benchmark.machine import cpu_seconds
from scripts.benchmark.plant.shapes import AGES, SHAPES, Shape
from scripts.benchmark.targets.probes import Named, Scale, prefixed
from tests.support.servers.postgres import Postgres, find_programs

_TABLE: Final = """CREATE TABLE samples (
    twin_id text, series text, time_us bigint, value float8, PRIMARY KEY (twin_id, series, time_us)
)"""
_SENDS: Final = 3


def measure(_folder: Path, scale: Scale) -> Named:
    """Returns the cost of a sample for each plant and age."""
    if (programs := find_programs()) is None:
        raise click.ClickException("it needs PostgreSQL: sudo apt-get install postgresql")
    figures = Named()
    with closing(Postgres(programs, "fsync=on")) as server:
        for name, shape in SHAPES.items():
            with psycopg.connect(server.new_database(), autocommit=True) as connection:
                figures |= prefixed(name, _of_plant(connection, shape.scaled(scale.factor)))
    return figures


def _of_plant(connection: psycopg.Connection[Any], shape: Shape) -> Named:
    def send(seconds: range) -> None:
        for second in seconds:
            with connection.cursor().copy("COPY samples FROM STDIN") as copy:
                for row in shape.readings([second]):
                    copy.write_row(row)

    def times() -> Named:
        return {
            "client_us": time.process_time(),
            "node_us": cpu_seconds(connection.info.backend_pid),
        }

    connection.execute(_TABLE)
    figures, sent = Named(), 0
    for age, factor in AGES.items():
        send(range(sent, first := shape.young_hours * factor))
        before = times()
        send(range(first, sent := first + _SENDS))
        cost = {it: (now - before[it]) * 1e6 / _SENDS / shape.width for it, now in times().items()}
        ((size,),) = connection.execute("SELECT pg_total_relation_size('samples')")
        figures |= prefixed(age, cost | {"node_bytes": size / sent / shape.width})
    return figures

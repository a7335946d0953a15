"""Times `twinledger.testing`, as a test session that has just started meets it."""

import json
import statistics
import subprocess
import sys
from typing import Final

import click

_SESSION: Final = """
import json, sys, time
marks = [time.perf_counter()]
from twinledger.testing import TestLedger
for _ in range(int(sys.argv[2])):
    with TestLedger([f"member{number}" for number in range(int(sys.argv[1]))]) as ledger:
        marks.append(time.perf_counter())
        ledger.client().twins.create("pump-7")
        marks.append(time.perf_counter())
        ledger.advance(days=365)
        marks.append(time.perf_counter())
    marks.append(time.perf_counter())
    print(json.dumps([later - earlier for earlier, later in zip(marks, marks[1:])]))
    marks = [time.perf_counter()]
"""


@click.command()
@click.option("--members", "-m", type=click.IntRange(1, 20), multiple=True, default=(1, 2, 3, 4))
@click.option("--ledgers", type=click.IntRange(2), default=11, help="For each number of members.")
def main(members: tuple[int, ...], ledgers: int) -> None:
    """Times the first test ledger of a process, with its imports, and the median of later ones."""
    click.echo("| members | ledger | start | first write | a year's advance | close |")
    click.echo("|---|---|---|---|---|---|")
    for count in members:
        command = [sys.executable, "-c", _SESSION, str(count), str(ledgers)]
        output = subprocess.check_output(command, text=True)  # noqa: S603
        first, *later = map(json.loads, output.splitlines())
        medians = map(statistics.median, zip(*later, strict=True))
        for name, seconds in (("first", first), ("later", medians)):
            click.echo(f"| {count} | {name} | {' | '.join(f'{each:.3f} s' for each in seconds)} |")

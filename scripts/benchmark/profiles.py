"""Samples the stacks of running processes with py-spy, and sums them up by function.

The files hold folded stacks, which speedscope and flamegraph.pl draw. Time in compiled code counts
for the interpreted function that called it.
"""

import signal
import subprocess
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import click

_OPTIONS: Final = ("--format=raw", "--rate=100", "--nonblocking", "--nolineno")
_FUNCTIONS_LISTED: Final = 22


@contextmanager
def sampling(pids: Mapping[str, int], prefix: Path) -> Iterator[None]:
    """Samples each process into PREFIX-ROLE.txt meanwhile, and then prints their summaries."""
    prefix.parent.mkdir(parents=True, exist_ok=True)
    files = {pid: Path(f"{prefix}-{role}.txt") for role, pid in pids.items()}
    samplers = []
    for pid, file in files.items():
        file.unlink(missing_ok=True)
        command = ["py-spy", "record", *_OPTIONS, f"--pid={pid}", f"--output={file}"]
        samplers.append(subprocess.Popen(command, stdout=subprocess.DEVNULL))  # noqa: S603 - fixed arguments
    try:
        yield
    finally:
        for sampler in samplers:
            sampler.send_signal(signal.SIGINT)
        for sampler in samplers:
            sampler.wait()
    for file in files.values():
        text = summary(file.read_text()) if file.exists() else "py-spy wrote nothing"
        click.echo(f"\n{file}\n{text}", err=True)


def summary(folded: str) -> str:
    """Returns the functions with the most samples: in themselves, and with what they call."""
    own, inclusive = Counter[str](), Counter[str]()
    for line in folded.splitlines():
        stack, _, count = line.rpartition(" ")
        frames = stack.split(";")
        own[frames[-1]] += int(count)
        inclusive.update(dict.fromkeys(frames, int(count)))
    total = own.total()
    rows = [
        f"{count / total:6.1%} {inclusive[name] / total:6.1%}  {name or '(no Python frame)'}"
        for name, count in own.most_common(_FUNCTIONS_LISTED)
    ]
    return "\n".join([f"   own    all  of {total} samples", *rows])

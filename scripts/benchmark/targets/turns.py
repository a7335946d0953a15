"""Lets the two sides of a comparison take short turns, each on nodes that keep running.

A shared machine changes its speed within seconds, so only many pairs of adjacent runs show a
difference of a few percent. A worker ends a turn by printing its figures and its nodes, and
begins the next when it reads a line. Its nodes are stopped meanwhile, or they would take time from
the other side.
"""

import json
import os
import signal
import sys
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress

import click


def end_turn(figures: Mapping[str, float], pids: Sequence[int]) -> None:
    """Reports a turn's figures, and blocks until the next turn. Nodes survive a common pause."""
    with ExitStack() as stopped:
        for pid in pids:
            stopped.callback(_send, pid, signal.SIGCONT)
            os.kill(pid, signal.SIGSTOP)
        click.echo(json.dumps([figures, pids]))
        if not sys.stdin.readline():
            raise click.Abort


def kill_stopped(pids: Sequence[int]) -> None:
    """Ends the nodes that a worker has left stopped."""
    for pid in pids:
        _send(pid, signal.SIGKILL)


def _send(pid: int, number: signal.Signals) -> None:
    with suppress(ProcessLookupError):  # a turn reports a missing node
        os.kill(pid, number)

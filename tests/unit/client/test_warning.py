"""Warnings of the SDK: where they point, what they keep, and how the command line prints them."""

import asyncio
import json
import sys
import warnings

import click
import pytest
from click.testing import CliRunner

from twinledger.cli.shell.lazy_group import LazyGroup
from twinledger.cli.shell.output import print_json, use_json, warnings_json
from twinledger.client import Finding, LedgerWarning
from twinledger.client.blocking.loop_thread import LoopThread
from twinledger.system import warning
from twinledger.system.warning import warn


async def _warning_call() -> None:
    warn([Finding("GAP", "mind the gap", twin="t")])


def test_a_warning_from_the_blocking_client_points_at_the_line_that_waits() -> None:
    with LoopThread() as thread, pytest.warns(LedgerWarning, match="gap") as caught:
        line, _ = sys._getframe().f_lineno, thread.run(_warning_call())
    assert (caught[0].filename, caught[0].lineno) == (__file__, line)


def test_endless_different_warnings_take_bounded_memory() -> None:
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("default")
        warn(Finding("GAP", f"twin {number // 2}") for number in range(2000))
        assert len(caught) == 1000
        warn(Finding("GAP", f"series {number}") for number in range(5000))
    assert len(warning._registry) < 1100
    assert len(globals().get("__warningregistry__", ())) < 10


@click.command()
@click.argument("form")
def _command(form: str) -> None:
    if form != "text":
        use_json()
    for _ in range(2):
        asyncio.run(_warning_call())
    if form == "object":
        print_json(warnings_json(["its own"]))


@pytest.mark.parametrize("form", ["text", "list", "object"])
def test_the_command_line_prints_each_warning_once(form: str, monkeypatch) -> None:
    group = LazyGroup(lazy_commands={})
    monkeypatch.setattr(group, "get_command", lambda *_: _command)
    done = CliRunner().invoke(group, ["try", form])
    if form == "object":
        coded = {
            "code": "GAP",
            "weight": "warn",
            "message": "mind the gap",
            "fields": {"twin": "t"},
        }
        assert json.loads(done.stdout) == {
            "warnings": ["mind the gap", "its own"],
            "findings": [coded],
        }
    assert done.stderr == ("" if form == "object" else "Warning: mind the gap\n")

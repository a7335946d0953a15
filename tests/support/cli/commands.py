"""Runs twinledger commands inside the test's process, which saves their start-up time."""

import asyncio
import json
from collections.abc import Sequence
from typing import Any

from click.testing import CliRunner, Result

from twinledger.cli.root import root
from twinledger.devnet.layout import Layout, NodeEntry


def invoke(*arguments: object, text: str | None = None) -> Result:
    """Runs a command, with `text` as its standard input."""
    return CliRunner().invoke(root, [*map(str, arguments)], input=text, catch_exceptions=False)


def run(*arguments: object, text: str | None = None) -> Result:
    """Runs a command with --json."""
    return invoke(*arguments, "--json", text=text)


def answer(*arguments: object, text: str | None = None) -> Any:
    """Returns the output of a command that must succeed."""
    done = run(*arguments, text=text)
    assert done.exit_code == 0, done.stderr
    return json.loads(done.stdout)


async def command(layout: Layout, *words: str) -> Any:
    """Runs a command on a devnet without blocking the test's event loop; returns its output."""
    return await asyncio.to_thread(answer, *words, "--devnet", layout.path)


async def vote_out(layout: Layout, member: str, others: Sequence[NodeEntry]) -> None:
    """Removes a member by the other members' votes. It must be the devnet's first proposal."""
    first, *rest = (f"{node.member}/admin" for node in others)
    await command(layout, "consortium", "propose", "remove", member, "--as", first)
    for admin in rest:
        await command(layout, "consortium", "vote", "1", "--approve", "--as", admin)


def refusal(*arguments: object) -> str:
    """Returns the error code of a command that must fail."""
    done = run(*arguments)
    assert done.exit_code == 1, done.stdout
    return str(json.loads(done.stderr)["code"])

"""The command line as its operators type it, run inside the test's process: it starts at once."""

import asyncio
import json
from collections.abc import Sequence
from typing import Any

from click.testing import CliRunner, Result

from twinledger.cli.commands import root
from twinledger.devnet.layout import Layout, NodeEntry


def run(*arguments: object) -> Result:
    """Run a command with --json."""
    words = [*map(str, arguments), "--json"]
    return CliRunner().invoke(root, words, catch_exceptions=False)


def answer(*arguments: object) -> Any:
    """What a command that must succeed answers."""
    done = run(*arguments)
    assert done.exit_code == 0, done.stderr
    return json.loads(done.stdout)


async def command(layout: Layout, *words: str) -> Any:
    """What a command answers about a devnet, while the test's event loop goes on."""
    return await asyncio.to_thread(answer, *words, "--devnet", layout.path)


async def vote_out(layout: Layout, member: str, others: Sequence[NodeEntry]) -> None:
    """Have the members of the other nodes remove one: the first proposal of this devnet."""
    first, *rest = (f"{node.member}/admin" for node in others)
    await command(layout, "consortium", "propose", "remove", member, "--as", first)
    for admin in rest:
        await command(layout, "consortium", "vote", "1", "--approve", "--as", admin)


def refusal(*arguments: object) -> str:
    """The code of the error with which a command must fail."""
    done = run(*arguments)
    assert done.exit_code == 1, done.stdout
    return str(json.loads(done.stderr)["code"])

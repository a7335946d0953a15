"""The fixture that runs a command, and readers of its JSON output."""

import json
from collections.abc import Callable
from typing import Any

import pytest
from click.testing import Result

from tests.support.cli.commands import invoke

Run = Callable[..., Result]


@pytest.fixture
def run(monkeypatch: pytest.MonkeyPatch) -> Run:
    """Runs `twinledger ARGUMENTS` with nothing in the environment."""
    monkeypatch.delenv("TWINLEDGER_DEVNET", raising=False)
    monkeypatch.delenv("TWINLEDGER_PROFILE", raising=False)
    return invoke


def json_of(run: Run, *arguments: object, text: str | None = None) -> Any:
    """Returns the output of a command that must succeed."""
    done = run(*arguments, "--json", text=text)
    assert done.exit_code == 0, done.output
    return json.loads(done.stdout)


def code_of(run: Run, *arguments: object) -> str:
    """Returns the error code of a command that must fail."""
    done = run(*arguments, "--json")
    assert done.exit_code == 1, done.output
    return str(json.loads(done.stderr)["code"])

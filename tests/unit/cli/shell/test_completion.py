"""The Tab key completes the command line."""

from pathlib import Path

import click
import pytest
from click.shell_completion import ShellComplete

from twinledger.cli.root import root
from twinledger.cli.shell.lazy_group import LazyCommand, LazyGroup
from twinledger.client import Identity


def offered(group: click.Group, line: str) -> list[str]:
    *words, incomplete = line.split(" ")
    completions = ShellComplete(group, {}, "twinledger", "").get_completions(words, incomplete)
    return [item.value if item.type == "plain" else f"<{item.type}>" for item in completions]


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("de", ["devnet", "demo"]),
        ("--v", ["--version"]),
        ("node r", ["run", "rotate-key", "restore"]),
        ("twin set pump-7 --expec", ["--expected-version"]),
        ("twin get pump-7 --profile ", ["<file>"]),
        ("devnet up --dir ", ["<dir>"]),
    ],
)
def test_commands_options_and_paths_are_offered(line: str, expected: list[str]) -> None:
    assert offered(root, line) == expected


def test_a_command_whose_library_is_not_installed_does_not_break_completion() -> None:
    absent = LazyCommand("a_library_that_is_not_installed", "Run.", "node")
    group = LazyGroup(lazy_commands={"run": absent}, example="twinledger run")
    assert offered(group, "") == ["run"]


def test_the_tab_key_never_asks_for_a_passphrase(
    profile: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    key = profile.with_name("gateway.key")
    key.unlink()
    Identity.generate("utility/gateway").save(key, passphrase=b"secret")
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr(click, "prompt", lambda *_, **__: pytest.fail("it asked"))
    assert offered(root, f"twin get --profile {profile} ") == []

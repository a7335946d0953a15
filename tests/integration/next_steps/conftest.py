"""A user in an empty folder. The names of all files have a space, so they must be quoted."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support.cli.user import User

DEVNET = "it's a net"


@pytest.fixture
def user(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> User:
    monkeypatch.chdir(tmp_path)
    return User()


@pytest.fixture
def start_devnet(user: User, tmp_path: Path) -> Iterator[Callable[..., Path]]:
    """Starts a devnet of its own for a test; returns its folder as the user types it."""

    def start(nodes: int, *options: str) -> Path:
        user.type("devnet", "up", "--nodes", nodes, "--dir", DEVNET, "--detach", *options)
        return Path(DEVNET)

    yield start
    if (tmp_path / DEVNET).exists():
        user.type("devnet", "down", "--dir", tmp_path / DEVNET)

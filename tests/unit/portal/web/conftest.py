from pathlib import Path

import pytest
from nacl.pwhash import argon2id

from twinledger.portal.web import logins


class StoppedClock:
    def __init__(self) -> None:
        self.now_s = 1000.0

    def __call__(self) -> float:
        return self.now_s


@pytest.fixture
def clock() -> StoppedClock:
    return StoppedClock()


@pytest.fixture
def path(tmp_path, monkeypatch) -> Path:
    """The path of a file of logins whose passwords are hashed as cheaply as possible."""
    monkeypatch.setattr(logins, "HASH_COST", (argon2id.OPSLIMIT_MIN, argon2id.MEMLIMIT_MIN))
    return Path(tmp_path / "logins.json")

"""Every test writes its key files into a folder of its own."""

from pathlib import Path

import pytest

from tests.support.servers.key_holders import agent, hsm  # noqa: F401 - fixtures


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)

"""A ledger of two members for each file of tests, and a folder to work in."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support.cli.commands import invoke
from tests.support.nodes.devnets import running_devnet
from twinledger.client import SyncLedger, connect_sync
from twinledger.devnet.layout import Layout


@pytest.fixture(scope="module")
def layout(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Layout]:
    with running_devnet(tmp_path_factory.mktemp("imports") / "D", 2) as devnet:
        yield devnet.layout


@pytest.fixture(scope="module")
def ledger(layout: Layout) -> Iterator[SyncLedger]:
    with connect_sync(profile=layout.profile, identity=layout.identity()) as connected:
        yield connected


@pytest.fixture
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., str]:
    """Writes lines into a file of the working folder, and returns its name."""
    monkeypatch.chdir(tmp_path)

    def write(*lines: str, name: str = "data.csv") -> str:
        Path(name).write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
        return name

    return write


@pytest.fixture
def command(layout: Layout, ledger: SyncLedger, file: object) -> Callable[..., object]:
    """Runs a command on the ledger, whose client then reads what it wrote."""

    def run(*words: object, text: str | None = None) -> object:
        done = invoke(*words, "--devnet", layout.path, text=text)
        ledger.linearize()
        return done

    return run

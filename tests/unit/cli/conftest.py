"""A fake node, a profile that names it, and a way to run the command line against it."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import Result

from tests.support.cli.running import Run, run  # noqa: F401 - a fixture
from tests.support.client.fake_node import FakeNode
from twinledger.client import Identity
from twinledger.core.ledger.key_file import SealCost, StoredKey


@pytest.fixture(autouse=True)
def _cheap_seals(monkeypatch: pytest.MonkeyPatch) -> None:
    """A real seal costs a second at each use; tests/unit/client/test_identity.py makes one."""
    seal = StoredKey.sealed
    monkeypatch.setattr(
        StoredKey, "sealed", lambda key, passphrase: seal(key, passphrase, SealCost(1, 8192))
    )


@pytest.fixture
def node() -> Iterator[FakeNode]:
    made = FakeNode()
    yield made
    made.stop()


@pytest.fixture
def profile(node: FakeNode, tmp_path: Path) -> Path:
    Identity.generate("utility/gateway").save(tmp_path / "gateway.key")
    path = tmp_path / "profile.toml"
    path.write_text(
        f'chain_id = "{node.ledger.chain_id.hex()}"\ninsecure = true\nkey = "gateway.key"\n'
        f'trust = ["{node.name.partition("-")[0]}"]\n'
        f'[[nodes]]\nid = "{node.name}"\nclient_address = "{node.address}"\n'
        'peer_address = "127.0.0.1:1"\n'
    )
    return path


@pytest.fixture
def talk(run: Run, profile: Path) -> Run:  # noqa: F811
    """Runs a command that talks to the fake node, which proves nothing."""

    def run_with_profile(*arguments: object, text: str | None = None) -> Result:
        word = () if arguments[0] == "node" else ("--unverified",)
        return run(*arguments, "--profile", profile, *word, text=text)

    return run_with_profile

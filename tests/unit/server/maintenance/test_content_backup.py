"""`node backup` and `node restore` keep a node's private content, or refuse and make nothing."""

import json
import shutil
from pathlib import Path

import pytest

from scripts.benchmark.chain import BLOCK_US, NODE, TIME_US, Chain
from tests.support.cli.running import Run, run  # noqa: F401 - a fixture
from tests.support.storage.items import files_in, sample
from twinledger.client import operations
from twinledger.consensus import EntryKind
from twinledger.core.ledger.block import encode_body
from twinledger.server.configuration import load

pytestmark = pytest.mark.slow


def write_settings(folder: Path, node_id: str, genesis: Path) -> Path:
    folder.mkdir(exist_ok=True)
    (folder / "node.toml").write_text(f"""
        node = {{ id = "{node_id}", genesis = "{genesis}" }}
        listen = {{ client = "127.0.0.1:1", peer = "127.0.0.1:2" }}
        storage.min_free_mib = 1
        content.margin_mib = 0
    """)
    return folder / "node.toml"


@pytest.fixture
def data(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The data folder of a stopped node that holds one private value."""
    monkeypatch.setenv("TWINLEDGER_PASSPHRASE", "open sesame")
    data = tmp_path / "node/data"
    chain = Chain.create(data)
    chain_id = chain.genesis.chain_id
    price = sample(b"4217", "reported/price", "utility/admin", chain_id=chain_id)
    path, commitment = price.reference.path, price.reference.commitment
    put = operations.put_content("pump-7", path, commitment, ["member:utility"])
    transaction = chain.sign(1, operations.create_twin("pump-7"), put)
    chain.extend([(EntryKind.BLOCK, encode_body(TIME_US + BLOCK_US, [transaction]))])
    chain.close()
    config = write_settings(data.parent, NODE, data / "genesis.json")
    price.put(load(config).content_store(chain_id))
    return data


@pytest.fixture
def backup(data: Path, run: Run, tmp_path: Path) -> Path:  # noqa: F811
    result = run("node", "backup", data, tmp_path / "backup", "--json")
    assert json.loads(result.stdout)["content_items"] == 1
    return tmp_path / "backup"


def refusal(run: Run, *words: object) -> str:  # noqa: F811
    result = run("node", *words)
    assert result.exit_code != 0
    return " ".join(result.output.split())


def test_a_backup_refuses_the_settings_of_another_node(
    data: Path,
    run: Run,  # noqa: F811
    tmp_path: Path,
) -> None:
    other = write_settings(tmp_path / "other", "maker-1", data / "genesis.json")
    for node in ([data], ["--node", NODE]):
        output = refusal(run, "backup", *node, tmp_path / "backup", "--content", other)
        assert f"the settings of maker-1, not of {NODE}" in output
    assert not (tmp_path / "backup").exists()


def test_a_backup_refuses_settings_whose_folders_lack_the_nodes_content(
    data: Path,
    run: Run,  # noqa: F811
    tmp_path: Path,
) -> None:
    for folder in ("content", "content-keys"):
        shutil.rmtree(data.parent / folder)
    for option in ([], ["--content", data.parent / "node.toml"]):
        assert "BACKUP_LACKS_CONTENT" in refusal(run, "backup", data, tmp_path / "backup", *option)
    assert not (tmp_path / "backup").exists()


def test_a_backup_refuses_both_content_options_and_a_missing_passphrase(
    data: Path,
    run: Run,  # noqa: F811
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    words = "backup", data, tmp_path / "backup"
    both = "--content", data.parent / "node.toml", "--no-content"
    assert "not both" in refusal(run, *words, *both)
    monkeypatch.delenv("TWINLEDGER_PASSPHRASE")
    assert "Set TWINLEDGER_PASSPHRASE" in refusal(run, *words)
    assert not (tmp_path / "backup").exists()


def test_a_backup_with_content_gets_no_blocks_while_its_content_cannot_follow(
    data: Path,
    backup: Path,
    run: Run,  # noqa: F811
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    chain = Chain.open(data)
    chain.configuration()
    chain.close()
    blocks = sorted((backup / "blocks").iterdir())
    copy = shutil.copytree(data, tmp_path / "elsewhere/data")
    assert "would not be updated" in refusal(run, "backup", copy, backup)
    monkeypatch.setenv("TWINLEDGER_PASSPHRASE", "open barley")
    assert "KEY_LOCKED" in refusal(run, "backup", data, backup)
    assert sorted((backup / "blocks").iterdir()) == blocks


def test_a_new_data_folder_is_made_only_with_its_content_or_with_no_content(
    backup: Path,
    run: Run,  # noqa: F811
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    new = tmp_path / "new"
    config = write_settings(new, "utility-2", backup / "genesis.json")
    words = "restore", backup, "--id", "utility-2", "--dir"
    output = refusal(run, *words, new / "data")
    assert "add --content NODE_TOML" in output
    assert "add --no-content" in output
    old_config = tmp_path / "node/node.toml"
    assert "not of utility-2" in refusal(run, *words, new / "data", "--content", old_config)
    with monkeypatch.context() as mistaken:
        mistaken.setenv("TWINLEDGER_PASSPHRASE", "open barley")
        assert "KEY_LOCKED" in refusal(run, *words, new / "data", "--content", config)
    assert list(new.iterdir()) == [config]

    result = run("node", *words, new / "data", "--content", config, "--json")
    assert json.loads(result.stdout)["content_items"] == 1
    assert len(files_in(new, "*.item")) == 1
    assert run("node", *words, tmp_path / "audited/data", "--no-content").exit_code == 0

"""Settings are checked before anything is opened, and every fault names its key."""

import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from tests.support.ledger.refusals import refused
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.configuration import Configuration, load

OPERATIONS = Path(__file__).resolve().parents[3] / "docs" / "operations"
SETTINGS = [
    pytest.param(text, id=f"{page.name}-{number}")
    for page in sorted(OPERATIONS.glob("*.md"))
    if page.name != "sso.md"  # its settings are a mirror's
    for number, text in enumerate(
        re.findall(r"^```toml\n(.*?)^```$", page.read_text(), re.MULTILINE | re.DOTALL)
    )
]

GOOD = '[node]\nid = "a-1"\n[listen]\nclient = "127.0.0.1:1"\npeer = "127.0.0.1:2"\n'

BAD = {
    "not TOML at all": "[node",
    "a missing section": '[node]\nid = "a-1"\n',
    "an unknown key": GOOD + "[pool]\nmax_transaction = 5\n",
    "an address without a port": GOOD.replace(":2", ""),
    "a number out of range": GOOD + "[consensus]\ntick_ms = 0\n",
    "an election that is over before a heartbeat": GOOD
    + "[consensus]\nelection_ticks = 3\nheartbeat_ticks = 3\n",
    "an unknown log level": GOOD + '[log]\nlevel = "loud"\n',
    "content in the data folder": GOOD + '[content]\nfolder = "data/content"\n',
    "its keys in the data folder": GOOD + '[content]\nkeys_folder = "other/../data/keys"\n',
    "its keys with the content": GOOD + '[content]\nkeys_folder = "content"\n',
    "a negative quota": GOOD + "[content]\nquotas_mib = { maker = -1 }\n",
}


def test_paths_are_relative_to_the_file(tmp_path):
    path = tmp_path / "node.toml"
    path.write_text(GOOD)
    configuration = load(path)
    assert configuration.node.data_dir == tmp_path / "data"
    assert configuration.node.genesis == tmp_path / "genesis.json"


def test_the_content_store_gets_its_quotas_in_bytes(tmp_path):
    path = tmp_path / "node.toml"
    path.write_text(GOOD + "[content]\nquota_mib = 2\nquotas_mib = { maker = 3 }\n")
    quotas = load(path).content_store(bytes(32))._quotas
    assert (quotas.of("utility"), quotas.of("maker")) == (2 << 20, 3 << 20)


@pytest.mark.parametrize("fault", BAD)
def test_a_faulty_file_is_refused_and_named(tmp_path, fault):
    path = tmp_path / "node.toml"
    path.write_text(BAD[fault])
    with refused(Code.CONFIG_INVALID, "node.toml"):
        load(path)


def test_a_mistyped_key_is_named(tmp_path):
    path = tmp_path / "node.toml"
    path.write_text(BAD["an unknown key"])
    with pytest.raises(LedgerError, match="max_transaction"):
        load(path)


@pytest.mark.parametrize("name", [".", "node.toml", "data"])
def test_root_is_refused_the_node_of_another_user_and_told_to_become_that_user(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    path = tmp_path / "node.toml"
    path.write_text(GOOD)
    (tmp_path / "data").mkdir()
    user = os.geteuid() or 4711
    os.chown(tmp_path / name, user, -1)
    monkeypatch.setattr(os, "geteuid", lambda: user)
    load(path)
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    with refused(Code.CONFIG_INVALID, f"sudo -u '#{user}'"):
        load(path)


def test_a_missing_file_is_a_configuration_fault(tmp_path):
    with refused(Code.CONFIG_INVALID):
        load(tmp_path / "nowhere.toml")


@pytest.mark.parametrize("written", SETTINGS)
def test_the_settings_that_a_page_shows_are_understood(tmp_path: Path, written: str) -> None:
    path = tmp_path / "node.toml"
    path.write_text(written if "[node]" in written else GOOD + written)
    load(path)


def test_the_page_on_nodes_shows_every_setting_and_its_default(tmp_path: Path) -> None:
    (written,) = [each.values[0] for each in SETTINGS if each.id == "node.md-0"]
    assert isinstance(written, str)
    needed = re.findall(r"^(?:id|client|peer) = .*$", written, re.MULTILINE)
    left_out = "[node]\n{}\n[listen]\n{}\n{}\n".format(*needed)
    for name, text in (("written.toml", written), ("left-out.toml", left_out)):
        (tmp_path / name).write_text(text)
    assert load(tmp_path / "written.toml") == load(tmp_path / "left-out.toml")
    documented = set(re.findall(r"^(?:# )?(\[?[a-z_]+)", written, re.MULTILINE))
    for section, field in Configuration.model_fields.items():
        assert f"[{section}" in documented
        settings = getattr(field.annotation, "model_fields", {}).keys() - {"root"}
        assert settings <= documented, section


@pytest.mark.slow
def test_a_node_does_not_start_with_a_libsodium_that_accepts_more_keys(tmp_path):
    path = tmp_path / "node.toml"
    path.write_text(GOOD)
    program = (
        "import nacl.bindings, pathlib, sys, twinledger.server.main\n"
        "nacl.bindings.crypto_core_ed25519_is_valid_point = lambda key: True\n"
        "sys.exit(twinledger.server.main.run(pathlib.Path(sys.argv[1])))"
    )
    command = [sys.executable, "-c", program, path]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, "CVE-2025-69277" in done.stderr) == (78, True), done.stderr
    assert not (tmp_path / "data").exists()


def test_every_setting_can_be_given_by_the_environment_instead(tmp_path, monkeypatch):
    (page,) = [str(each.values[0]) for each in SETTINGS if each.id == "node.md-0"]
    text = re.sub(r'^# (\w+ =|"sensors)', r"\1", page, flags=re.MULTILINE)
    text = text.replace("quotas_mib = {}", "quotas_mib = { maker = 5 }")
    expected = load(tmp_path / "node.toml", text)
    for table, settings in tomllib.loads(text).items():
        for key, value in settings.items() if table != "peers" else ():
            written = "{ maker = 5 }" if isinstance(value, dict) else str(value)
            monkeypatch.setenv(f"TWINLEDGER_{table}__{key}".upper(), written)
    monkeypatch.setenv("TWINLEDGER_PEERS__", '{ sensors-1 = "192.0.2.7:7201" }')
    assert load(tmp_path / "node.toml", "") == expected


def test_a_variable_overrides_the_file_and_an_empty_one_restores_the_default(tmp_path, monkeypatch):
    monkeypatch.setenv("TWINLEDGER_NODE__ID", "007")
    monkeypatch.setenv("TWINLEDGER_LOG__LEVEL", "")
    monkeypatch.setenv("TWINLEDGER_NODE_PORT", "tcp://192.0.2.1:7101")  # as Kubernetes sets it
    settings = load(tmp_path / "node.toml", GOOD + '[log]\nlevel = "debug"\n')
    assert (settings.node.id, settings.log.level) == ("007", "info")


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("POOL__MAX_TRANSACTION", "5"),
        ("POOLS__MAX_TRANSACTIONS", "5"),
        ("POOL__MAX_TRANSACTIONS", "many"),
        ("CONTENT__QUOTAS_MIB", '{"maker": 5}'),
        ("CONTENT__QUOTAS_MIB", "{ maker = -1 }"),
        ("PEERS__", "sensors-1"),
        ("LISTEN__HTTP", "127.0.0.1:99999"),
    ],
)
def test_a_faulty_variable_is_refused_and_named(tmp_path, monkeypatch, name, value):
    monkeypatch.setenv(f"TWINLEDGER_{name}", value)
    with refused(Code.CONFIG_INVALID, f"TWINLEDGER_{name}"):
        load(tmp_path / "node.toml", GOOD)


def test_all_that_a_node_writes_lies_under_its_state_folder(tmp_path, monkeypatch):
    monkeypatch.setenv("TWINLEDGER_NODE__STATE_DIR", str(volume := tmp_path / "volume"))
    settings = load(tmp_path / "node.toml", GOOD)
    written = settings.node.data_dir, settings.content.folder, settings.content.keys_folder
    assert written == (volume / "data", volume / "content", volume / "content-keys")
    assert (settings.keys.folder.parent, settings.node.genesis.parent) == (tmp_path, tmp_path)


@pytest.mark.parametrize("name", ["data", "content", "content-keys"])
def test_a_state_folder_that_would_hide_an_existing_folder_is_refused(tmp_path, monkeypatch, name):
    (tmp_path / name).mkdir()
    load(tmp_path / "node.toml", GOOD)
    monkeypatch.setenv("TWINLEDGER_NODE__STATE_DIR", "volume")
    with refused(Code.CONFIG_INVALID, f"move {tmp_path / name} there"):
        load(tmp_path / "node.toml", GOOD)

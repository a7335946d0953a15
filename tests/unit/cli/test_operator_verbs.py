"""The operators' commands: keys, genesis files, nodes, identities, blocks, consortium, sim."""

import json
import re
import time
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from tests.support.cli.cases import join, sent
from tests.support.cli.running import Run, json_of
from tests.support.client.fake_node import FakeNode, Refusal
from twinledger.client import Identity, OutcomeUnknown, SignedTransaction
from twinledger.client.sending.sender import Sender
from twinledger.server.main import _last_exit_of
from twinledger.server.storage.disk.failure import REBUILD_CHAIN, REPLACE_NODE, Remedy, damaged
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.server.storage.folder.last_exit import LastExit, write_last_exit
from twinledger.v1.consortium_service_pb2 import IdentityRecord
from twinledger.v1.ledger_service_pb2 import TransactionStatus
from twinledger.v1.operation_pb2 import ROLE_DEVICE


def test_keygen_writes_a_key_and_shows_its_public_half(run: Run, tmp_path: Path) -> None:
    path = tmp_path / "gateway.key"
    done = run("keygen", "utility/gateway-1", "--out", path, "--json")
    assert done.exit_code == 0
    printed = json.loads(done.stdout)
    assert printed["public_key"] == Identity.load(path).public_key.hex()
    assert json.loads(path.read_text())["private_key"] not in done.output
    again = run("keygen", "utility/gateway-1", "--out", path, "--json")
    assert again.exit_code == 1
    assert json.loads(again.stderr)["code"] == "CONFIG_INVALID"


@pytest.fixture
def folder(run: Run, tmp_path: Path) -> Path:
    """What `consortium join init` made, with the genesis file that it led to beside it."""
    folder = tmp_path / "node"
    join(run, folder, "utility", 1)
    genesis = tmp_path / "genesis.json"
    assert run("genesis", "create", genesis, "--name", "n", "--limit", "max_operations=10")
    assert run("genesis", "add", genesis, folder / "join.json").exit_code == 0
    key = folder / "utility.admin.key"
    assert run("genesis", "sign", genesis, "--key", key).exit_code == 0
    return folder


@pytest.fixture
def genesis(folder: Path) -> Path:
    return folder.with_name("genesis.json")


def test_a_node_is_made(run: Run, genesis: Path, folder: Path) -> None:
    arguments = ("node", "init", "--id", "utility-1", "--genesis", genesis, "--dir", folder)
    assert run(*arguments).exit_code == 0
    assert (folder / "genesis.json").read_bytes() == genesis.read_bytes()
    with DataFolder.open(folder / "data") as data:
        assert data.node_id == "utility-1"
    again = run(*arguments, "--json")
    assert again.exit_code == 1
    assert json.loads(again.stderr)["code"] == "CONFIG_INVALID"


def test_a_node_that_the_genesis_file_does_not_name_is_not_made(
    run: Run, genesis: Path, tmp_path: Path
) -> None:
    folder = tmp_path / "elsewhere"
    done = run("node", "init", "--id", "x-1", "--genesis", genesis, "--dir", folder, "--json")
    assert json.loads(done.stderr)["code"] == "NO_SUCH_NODE"
    assert "utility-1" in json.loads(done.stderr)["message"]
    assert "--join" in json.loads(done.stderr)["message"]
    assert not folder.exists()


def test_a_node_is_not_made_with_other_keys_than_the_genesis_file_names(
    run: Run, genesis: Path, tmp_path: Path
) -> None:
    folder = tmp_path / "impostor"
    join(run, folder, "utility", 1)
    arguments = ("--id", "utility-1", "--genesis", genesis, "--dir", folder)
    done = run("node", "init", *arguments, "--json")
    assert json.loads(done.stderr)["code"] == "KEY_MISMATCH"
    assert not (folder / "data").exists()


def test_a_node_is_not_made_for_a_genesis_file_that_lacks_a_signature(
    run: Run, genesis: Path, folder: Path
) -> None:
    genesis.write_bytes(genesis.read_bytes().partition(b"\n\n")[0] + b"\n")
    arguments = ("--id", "utility-1", "--genesis", genesis, "--dir", folder)
    done = run("node", "init", *arguments, "--json")
    assert json.loads(done.stderr)["code"] == "GENESIS_NOT_SIGNED"
    assert not (folder / "data").exists()


def test_a_node_that_runs_reports_its_state(talk: Run, node: FakeNode) -> None:
    printed = json.loads(talk("node", "status", "--node", node.address, "--json").stdout)
    assert printed["running"] is True
    assert printed["role"] == "leader"
    assert node.name in talk("node", "status", "--node", node.name).stdout


def test_a_node_that_the_profile_does_not_name_is_not_asked(talk: Run) -> None:
    done = talk("node", "status", "--node", "nobody-1", "--json")
    assert json.loads(done.stderr)["code"] == "NO_SUCH_NODE"
    assert "node-1" in json.loads(done.stderr)["message"]


@pytest.mark.slow
def test_a_node_that_is_down_reports_why_it_stopped(run: Run, genesis: Path, folder: Path) -> None:
    run("node", "init", "--id", "utility-1", "--genesis", genesis, "--dir", folder)
    asked = ("node", "status", "--config", folder / "node.toml", "--timeout", "1")
    never_ran = run(*asked, "--json")
    assert never_ran.exit_code == 1
    assert json.loads(never_ran.stdout) == {"running": False, "last_exit": None}
    last = LastExit("DISK_FULL", "The disk is full.", "Make room.", 75, time.time_ns() // 1000)
    write_last_exit(folder / "data" / "last_exit.json", last)
    printed = json.loads(run(*asked, "--json").stdout)
    assert printed["last_exit"]["code"] == "DISK_FULL"
    displayed = run(*asked)
    assert displayed.exit_code == 1
    assert "The disk is full." in displayed.stdout
    assert "Make room." in displayed.stdout


@pytest.mark.parametrize(("remedy", "replaced"), [(REPLACE_NODE, True), (REBUILD_CHAIN, False)])
def test_the_commands_for_damaged_data_do_not_depend_on_how_the_advice_was_worded(
    run: Run, genesis: Path, folder: Path, remedy: Remedy, replaced: bool
) -> None:
    run("node", "init", "--id", "utility-1", "--genesis", genesis, "--dir", folder)
    last = replace(_last_exit_of(damaged("A byte flipped", remedy)), next_step="Other words.")
    write_last_exit(folder / "data" / "last_exit.json", last)
    status = run("node", "status", "--config", folder / "node.toml", "--timeout", "0.1")
    assert "Other words." in status.stdout
    assert ("consortium replace-node utility-1" in status.stdout) == replaced


def test_a_node_must_be_named_by_exactly_one_option(run: Run) -> None:
    assert run("node", "status").exit_code == 2


def test_running_with_an_invalid_configuration_exits_with_78(run: Run, tmp_path: Path) -> None:
    assert run("node", "run", "--config", tmp_path / "nowhere.toml").exit_code == 78


def test_identities_are_admitted_and_revoked(talk: Run, tmp_path: Path) -> None:
    key = tmp_path / "new.key"
    printed = json_of(talk, "identity", "add", "utility/new", "--role", "device", "--out", key)
    assert printed["outcome"] == "COMMITTED"
    assert Identity.load(key).name == "utility/new"
    assert json_of(talk, "identity", "revoke", "utility/new")["outcome"] == "COMMITTED"
    assert json_of(talk, "identity", "list") == {"identities": []}


@pytest.mark.parametrize(
    ("fields", "displayed"),
    [
        ({}, ["-", "-", "-"]),
        ({"revoked": True}, ["revoked", "-", "-"]),
        ({"valid_until_us": 1_000_000}, ["expired", "-", "1970-01-01T00:00:01.000+00:00"]),
        ({"valid_from_us": 1 << 60}, ["not yet", f"{1 << 60} us", "-"]),
    ],
)
def test_the_identity_list_says_whether_each_may_sign_now_and_until_when(
    fields: dict[str, Any], displayed: list[str], talk: Run, node: FakeNode
) -> None:
    key = bytes(32)
    record = IdentityRecord(identity="utility/a", public_key=key, role=ROLE_DEVICE, **fields)
    node.identities.append(record)
    done = talk("identity", "list")
    _, line = done.stdout.splitlines()
    assert re.split(r"  +", line) == ["utility/a", "device", *displayed, key.hex()]
    (printed,) = json_of(talk, "identity", "list")["identities"]
    assert fields.items() <= printed.items()


def test_an_identitys_validity_may_be_given_in_human_readable_form(
    talk: Run, node: FakeNode, tmp_path: Path
) -> None:
    between = ("--valid-from", "1970-01-01T00:00:01Z", "--valid-until", "9000000000000000")
    key = tmp_path / "new.key"
    json_of(talk, "identity", "add", "utility/new", "--role", "device", "--out", key, *between)
    admitted = sent(node).admit_identity
    assert (admitted.valid_from_us, admitted.valid_until_us) == (1_000_000, 9_000_000_000_000_000)


def test_an_identity_that_was_not_admitted_leaves_no_key(
    talk: Run, node: FakeNode, tmp_path: Path
) -> None:
    node.ledger.outcomes.append("ACCESS_DENIED")
    key = tmp_path / "new.key"
    done = talk("identity", "add", "utility/new", "--role", "device", "--out", key)
    assert done.exit_code == 1
    assert not key.exists()


def test_the_key_of_an_identity_that_may_have_been_admitted_is_kept(
    talk: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def unknown(*_: object) -> None:
        raise OutcomeUnknown(SignedTransaction(b"id", b"raw", 1))

    monkeypatch.setattr(Sender, "sign", unknown)
    key = tmp_path / "new.key"
    done = talk("identity", "add", "utility/new", "--role", "device", "--out", key, "--json")
    assert json.loads(done.stderr)["code"] == "OUTCOME_UNKNOWN"
    assert Identity.load(key).name == "utility/new"


def test_a_refused_admission_keeps_the_key_and_says_how_to_try_again(
    talk: Run, node: FakeNode, tmp_path: Path
) -> None:
    node.steps.append(Refusal("BAD_SIGNATURE"))
    key, add = tmp_path / "new.key", ("identity", "add", "utility/new", "--role", "admin")
    done = talk(*add, "--out", key)
    assert done.exit_code == 1
    public_key, proof = re.findall(r"(\w+) as --", done.stderr)
    assert public_key == Identity.load(key).public_key.hex()
    assert talk(*add, "--public-key", public_key, "--key-proof", proof).exit_code == 0


@pytest.mark.parametrize("verb", [("add", "--role", "device"), ("rotate",)])
def test_a_rejection_that_cannot_be_confirmed_keeps_the_key(
    talk: Run, node: FakeNode, tmp_path: Path, verb: tuple[str, ...]
) -> None:
    node.ledger.outcomes.append("ACCESS_DENIED")
    node.statuses.append(TransactionStatus(transaction_id=bytes(32)))
    key = tmp_path / "new.key"
    assert talk("identity", *verb, "utility/new", "--out", key).exit_code == 1
    assert key.exists()


def test_an_expired_identity_is_not_admitted(talk: Run, node: FakeNode, tmp_path: Path) -> None:
    key = tmp_path / "new.key"
    add = ("identity", "add", "utility/new", "--role", "device", "--out", key)
    assert talk(*add, "--valid-until", "2001-01-01T00:00Z").exit_code == 2
    assert not key.exists()


def test_an_identity_needs_a_key(talk: Run) -> None:
    assert talk("identity", "add", "utility/new", "--role", "device").exit_code == 2
    both = ("--public-key", "00" * 32, "--out", "x.key")
    assert talk("identity", "add", "utility/new", "--role", "device", *both).exit_code == 2
    done = talk("identity", "add", "u/n", "--role", "device", "--public-key", "zz", "--json")
    assert json.loads(done.stderr)["code"] == "BAD_REQUEST"


def test_blocks_are_shown(talk: Run) -> None:
    talk("twin", "set", "pump-7", "flow=13.0")
    printed = json_of(talk, "block", "get", "1")
    assert printed["transactions"][0]["outcome"] == "COMMITTED"
    assert printed["transactions"][0]["operations"][0]["twin"] == "pump-7"
    assert "flow=13.0" in talk("block", "get", "1").stdout
    assert json_of(talk, "block", "get", "0")["transactions"] == []


def test_an_invalid_block_is_refused(talk: Run) -> None:
    for height, code in (("9", "BLOCK_NOT_FOUND"), ("x", "BAD_REQUEST"), ("9" * 30, "BAD_REQUEST")):
        done = talk("block", "get", height, "--json")
        assert json.loads(done.stderr)["code"] == code


def test_the_consortium_is_shown(talk: Run, node: FakeNode) -> None:
    printed = json_of(talk, "consortium", "show")
    assert printed["members"][0]["nodes"][0]["client_address"] == node.address
    displayed = talk("consortium", "show").stdout
    assert node.address in displayed
    assert "member-without-node" in displayed


def test_a_simulated_world_is_the_same_on_every_run(run: Run) -> None:
    arguments = ("sim", "--seed", "7", "--nodes", "3", "--events", "300", "--json")
    first, second = json.loads(run(*arguments).stdout), json.loads(run(*arguments).stdout)
    assert first["seed"] == 7
    # What the world did is the same; how long this machine took for it is not.
    for taken in ("cpu_seconds", "wall_seconds"):
        assert first.pop(taken) > 0
        assert second.pop(taken) > 0
    assert first == second
    assert "seed 7" in run(*arguments[:-1]).stdout

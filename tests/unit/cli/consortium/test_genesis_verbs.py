"""`genesis` and `consortium join`: from nothing to a file that every founder signed."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.certificates.strange_certificates import of_version_1
from tests.support.cli.cases import join
from tests.support.cli.running import Run, code_of, json_of
from twinledger.client import Identity, Profile
from twinledger.core.consortium.files.join_file import LOG_LINE, WITNESS_LINE, JoinFile, build_join
from twinledger.core.consortium.governance.protocol import NEWEST_VERSION
from twinledger.core.consortium.nodes import NodeCertificate
from twinledger.core.ledger.key_file import Purpose
from twinledger.system.credentials.key_files import read_without_unsealing
from twinledger.system.credentials.node_keys import NodeKeys


def test_two_founders_make_a_genesis_file(run: Run, tmp_path: Path) -> None:
    file = tmp_path / "genesis.json"
    for port, member in ((1, "utility"), (11, "maker")):
        join(run, tmp_path / member, member, port)
    rule = ("--rule", "proposal_lifetime_us=90000000000")
    json_of(run, "genesis", "create", file, "--name", "two", *rule, "--limit", "max_operations=10")
    json_of(run, "genesis", "add", file, tmp_path / "utility" / "join.json")
    added = json_of(run, "genesis", "add", file, tmp_path / "maker" / "join.json")
    assert added["not_signed"] == ["maker", "utility"]
    assert "Not yet signed by: maker, utility." in run("genesis", "show", file).stdout
    for member in ("utility", "maker"):
        key = tmp_path / member / f"{member}.admin.key"
        signed = json_of(run, "genesis", "sign", file, "--key", key)
        assert signed["chain_id"] == added["chain_id"]
        assert code_of(run, "genesis", "sign", file, "--key", key) == "GENESIS_SIGNED_TWICE"
    checked = json_of(run, "genesis", "show", file)
    assert checked["signed_by"] == ["maker/admin", "utility/admin"]
    assert checked["limits"]["max_operations"] == 10
    assert checked["rules"]["proposal_lifetime_us"] == 90000000000
    assert checked["members"][0]["nodes"][0]["node_id"] == "maker-1"
    assert (
        code_of(run, "genesis", "add", file, tmp_path / "maker" / "join.json") == "GENESIS_SEALED"
    )
    text = run("genesis", "show", file).stdout
    assert added["chain_id"] in text
    assert "maker/admin" in text


def test_a_profile_of_the_founders_names_the_key_to_sign_with(run: Run, tmp_path: Path) -> None:
    file, key = tmp_path / "genesis.json", tmp_path / "utility" / "utility.admin.key"
    join(run, tmp_path / "utility", "utility", 1)
    json_of(run, "genesis", "create", file, "--name", "n")
    json_of(run, "genesis", "add", file, tmp_path / "utility" / "join.json")
    made = ("genesis", "profile", file, "--out", tmp_path / "profile.toml", "--key", key)
    assert code_of(run, *made) == "GENESIS_NOT_SIGNED"
    json_of(run, "genesis", "sign", file, "--key", key)
    chain_id = json_of(run, *made)["chain_id"]
    profile = Profile.load(tmp_path / "profile.toml")
    assert (profile.chain_id.hex(), profile.key) == (chain_id, key)
    assert [node.node_id for node in profile.nodes] == ["utility-1"]


def test_a_genesis_file_is_never_overwritten(run: Run, tmp_path: Path) -> None:
    file = tmp_path / "genesis.json"
    json_of(run, "genesis", "create", file, "--name", "n")
    before = file.read_bytes()
    assert code_of(run, "genesis", "create", file, "--name", "m") == "CONFIG_INVALID"
    assert file.read_bytes() == before


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        (("--name", ""), "GENESIS_INVALID"),
        (("--name", "n", "--limit", "max_fun=1"), "BAD_REQUEST"),
        (("--name", "n", "--limit", "max_operations=x"), "BAD_REQUEST"),
        (("--name", "n", "--limit", "max_operations=0"), "GENESIS_INVALID"),
        (("--name", "n", "--rule", "admit_member_percent=49"), "GENESIS_INVALID"),
    ],
)
def test_a_draft_that_could_not_be_signed_is_not_begun(
    run: Run, tmp_path: Path, arguments: tuple[str, ...], code: str
) -> None:
    assert code_of(run, "genesis", "create", tmp_path / "g.json", *arguments) == code
    assert "Next: Correct " in run("genesis", "create", tmp_path / "g.json", *arguments).stderr
    assert not (tmp_path / "g.json").exists()


def test_a_join_file_that_was_altered_is_not_added(run: Run, tmp_path: Path) -> None:
    join(run, tmp_path / "utility", "utility", 1)
    file, altered = tmp_path / "genesis.json", tmp_path / "utility" / "join.json"
    json_of(run, "genesis", "create", file, "--name", "n")
    altered.write_text(altered.read_text().replace("127.0.0.1:2", "127.0.0.1:3"))
    assert code_of(run, "genesis", "add", file, altered) == "JOIN_INVALID"


def test_join_init_makes_private_keys_and_never_overwrites_them(run: Run, tmp_path: Path) -> None:
    join(run, tmp_path, "utility", 1)
    keys = [*(tmp_path / "keys").iterdir(), tmp_path / "utility.admin.key"]
    assert sorted(key.name for key in keys) == [
        "log.key",
        "transport.key",
        "utility.admin.key",
        "witness.key",
    ]
    assert {key.stat().st_mode & 0o777 for key in keys} == {0o600}
    again = ("--member", "utility", "--node", "utility-2", "--admin", "second")
    addresses = ("--peer-address", "h:1", "--client-address", "h:2")
    arguments = ("consortium", "join", "init", tmp_path, *again, *addresses)
    assert code_of(run, *arguments) == "CONFIG_INVALID"
    # As an interrupted command leaves it.
    (tmp_path / "join.json").unlink()
    assert "name another folder" in run(*arguments).stderr
    assert not (tmp_path / "utility.second.key").exists()


@pytest.mark.parametrize(
    "wrong",
    [
        ("--member", "a b"),
        ("--node", "a/b"),
        ("--node", "another-1"),
        ("--admin", ""),
        ("--peer-address", "h"),
        ("--peer-address", "h:2"),
    ],
)
def test_join_init_creates_nothing_from_input_that_is_invalid_in_a_join_file(
    run: Run, tmp_path: Path, wrong: tuple[str, str]
) -> None:
    about = {
        "--member": "m",
        "--node": "m-1",
        "--peer-address": "h:1",
        "--client-address": "h:2",
        **dict([wrong]),
    }
    arguments = [text for pair in about.items() for text in pair]
    folder = tmp_path / "new"
    assert code_of(run, "consortium", "join", "init", folder, *arguments) == "BAD_REQUEST"
    assert not folder.exists()


def test_keys_are_sealed_on_demand_and_the_passphrase_never_comes_as_an_argument(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "gateway.key"
    arguments = ("keygen", "utility/gateway", "--out", path, "--sealed")
    assert code_of(run, *arguments) == "KEY_LOCKED"
    monkeypatch.setenv("TWINLEDGER_PASSPHRASE", "open sesame")
    json_of(run, *arguments)
    assert read_without_unsealing(path, Purpose.IDENTITY).seal is not None


def test_a_join_file_of_a_second_node_names_the_existing_admin(run: Run, tmp_path: Path) -> None:
    join(run, tmp_path / "first", "utility", 1)
    key = tmp_path / "first" / "utility.admin.key"
    addresses = ("--peer-address", "h:1", "--client-address", "h:2", "--key", key)
    second = ("consortium", "join", "init", tmp_path / "second", "--node", "utility-2", *addresses)
    json_of(run, *second, "--member", "utility")
    made = JoinFile.parse((tmp_path / "second" / "join.json").read_bytes()).member
    before = JoinFile.parse((tmp_path / "first" / "join.json").read_bytes()).member
    assert made.admins == before.admins
    assert not (tmp_path / "second" / "utility.admin.key").exists()
    third = ("consortium", "join", "init", tmp_path / "third", "--node", "m-1", *addresses)
    assert code_of(run, *third, "--member", "maker") == "BAD_REQUEST"


def test_a_join_file_with_a_certificate_that_nobody_can_connect_to_is_refused(
    run: Run, tmp_path: Path
) -> None:
    folder, file = tmp_path / "utility", tmp_path / "genesis.json"
    join(run, folder, "utility", 1)
    member = JoinFile.parse((folder / "join.json").read_bytes()).member
    (node,) = member.nodes
    keys, admin = NodeKeys.load(folder / "keys", node), Identity.load(folder / "utility.admin.key")
    strange = NodeCertificate(of_version_1(keys.transports[0]).certificate, 1)
    signers = {admin.name: admin.key, LOG_LINE: keys.log, WITNESS_LINE: keys.witness}
    altered = replace(member, nodes=(replace(node, certificates=(strange,)),))
    (tmp_path / "strange.json").write_bytes(build_join(altered, signers))
    json_of(run, "genesis", "create", file, "--name", "one")
    assert code_of(run, "genesis", "add", file, tmp_path / "strange.json") == "BAD_CERTIFICATE"


def test_a_ledger_is_founded_only_with_the_newest_protocol(run: Run, tmp_path):
    join(run, tmp_path / "utility", "utility", 1)
    create = (
        "genesis",
        "create",
        "--name",
        "n",
        tmp_path / "draft",
        tmp_path / "utility/join.json",
    )
    assert run(*create, "--protocol", "1").exit_code == 2
    assert json_of(run, *create)["protocol"] == NEWEST_VERSION

"""`genesis merge` and `node setup`: from copies signed in parallel to a node that can run."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.cli.cases import join
from tests.support.cli.running import Run, code_of, json_of
from twinledger.client import Identity, Profile
from twinledger.core.consortium.files.genesis import Genesis, build
from twinledger.core.ledger.transaction import Signer
from twinledger.server.configuration import load
from twinledger.server.maintenance import node_check
from twinledger.server.maintenance.node_setup import local_address
from twinledger.server.remedies import commands_to_initialise
from twinledger.system.credentials.profile import TrustedNode
from twinledger.system.files.signed_files import load_genesis, load_join

pytestmark = pytest.mark.slow

FOUNDERS = ("utility", "maker", "insurer")
COPIES = ("maker.signed", "insurer.signed")


@pytest.fixture(autouse=True)
def signed_copies(run: Run, tmp_path: Path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for number, member in enumerate((*FOUNDERS, "plant")):
        join(run, Path(member), member, 1 + 10 * number)
    files = [f"{member}/join.json" for member in FOUNDERS]
    json_of(run, "genesis", "create", "g.json", *files, "--name", "n", *key_of("utility"))
    for member in FOUNDERS[1:]:
        json_of(run, "genesis", "sign", "g.json", *key_of(member), "--out", f"{member}.signed")


def key_of(member):
    return "--key", f"{member}/{member}.admin.key"


def refusal(run, *arguments):
    """Returns the error of a setup, which must have changed nothing."""
    files = {each: each.stat().st_mtime_ns for each in Path().rglob("*")}
    done = run("node", "setup", *arguments)
    assert (done.exit_code, files) == (1, {it: it.stat().st_mtime_ns for it in Path().rglob("*")})
    return " ".join(done.stderr.split())


def admitted(**changes):
    """Writes the profile that a member would send to the newcomer."""
    founding = Profile.of_genesis(load_genesis(Path("g.json")))
    (node,) = load_join(Path("plant/join.json")).member.nodes
    fresh = replace(founding, nodes=(*founding.nodes, TrustedNode.of(node)), height=5)
    replace(fresh, **changes).save("fresh.toml")
    return fresh


def test_copies_merge_to_the_bytes_of_signing_in_turn_whatever_their_order_or_mailer(run: Run):
    assert json_of(run, "genesis", "show", "g.json")["not_signed"] == ["insurer", "maker"]
    mailed = Path("maker.signed").read_bytes().replace(b"\n", b"\r\n")
    Path("maker.signed").write_bytes(b"\xef\xbb\xbf" + mailed)
    assert json_of(run, "genesis", "merge", "a", "maker.signed")["not_signed"] == ["insurer"]
    assert json_of(run, "genesis", "merge", "a", "insurer.signed")["not_signed"] == []
    json_of(run, "genesis", "merge", "b", *reversed(COPIES), "a", "g.json")
    for member in FOUNDERS[1:]:
        json_of(run, "genesis", "sign", "g.json", *key_of(member))
    assert Path("a").read_bytes() == Path("b").read_bytes() == Path("g.json").read_bytes()


def test_nothing_is_merged_with_or_written_over_a_different_file(run: Run):
    json_of(run, "genesis", "create", "other", "maker/join.json", "--name", "n")
    files = {name: Path(name).read_bytes() for name in ("g.json", "other", "maker/join.json")}
    assert code_of(run, "genesis", "merge", "g.json", "maker.signed", "other") == "GENESIS_INVALID"
    assert code_of(run, "genesis", "merge", "other", *COPIES) == "GENESIS_INVALID"
    assert "maker/join.json" in run("genesis", "merge", "maker/join.json", *COPIES).stderr
    signing = "genesis", "sign", "g.json", *key_of("maker"), "--out", "other"
    assert code_of(run, *signing) == "CONFIG_INVALID"
    assert files == {name: Path(name).read_bytes() for name in files}
    assert run("genesis", "create", "empty", "--name", "n", *key_of("maker")).exit_code == 2


def test_a_founder_gets_settings_the_whole_genesis_file_and_a_profile(run: Run):
    made = json_of(run, "node", "setup", "utility", *COPIES, "--listen-http", "0.0.0.0:7301")
    settings, profile = load(Path(made["config"])), Profile.load(made["profile"])
    assert (settings.node.id, settings.listen.http) == ("utility-1", "0.0.0.0:7301")
    assert (settings.node.join, settings.node.peers_profile) == (None, None)
    assert load_genesis(settings.node.genesis).unsigned == ()
    assert (profile.chain_id.hex(), len(profile.nodes)) == (made["chain_id"], 3)
    assert Identity.load(profile.key).name == "utility/admin"
    assert "holds a node" in refusal(run, "utility", *COPIES)
    settings.node.data_dir.rename("lost")
    assert "DATA_MISSING" in refusal(run, "utility", *COPIES)
    Path("utility/node.toml").unlink()
    assert "DATA_MISSING" in refusal(run, "utility", *COPIES)
    assert commands_to_initialise(Path("utility/node.toml")) == ""
    again = run(
        "node", "init", "--id", "utility-1", "--genesis", "utility/genesis.json", "--dir", "utility"
    )
    assert (again.exit_code, "forgotten its votes" in " ".join(again.stderr.split())) == (0, True)


def test_a_setup_records_the_folders_of_the_environment_and_never_advises_to_overwrite_one(
    run: Run, monkeypatch
):
    with monkeypatch.context() as patch:
        patch.setenv("TWINLEDGER_LISTEN__PEER", "127.0.0.1:1")
        assert "would override" in refusal(run, "maker", *COPIES, "--listen-peer", "127.0.0.1:2")
        for name in (
            "NODE__STATE_DIR",
            "NODE__DATA_DIR",
            "CONTENT__FOLDER",
            "CONTENT__KEYS_FOLDER",
        ):
            patch.setenv(f"TWINLEDGER_{name}", name.lower())
        patch.setenv("TWINLEDGER_LISTEN_HTTP", "127.0.0.1:3")
        assert code_of(run, "node", "setup", "maker", "maker.signed") == "GENESIS_NOT_SIGNED"
        (warning,) = json_of(run, "node", "setup", "maker", *COPIES)["warnings"]
        assert "LISTEN_HTTP is ignored" in warning
        meant = load(Path("maker/node.toml"))
    recorded = load(Path("maker/node.toml"))
    assert (recorded.node, recorded.content) == (meant.node, meant.content)
    Path("maker/node__data_dir").mkdir()
    assert "Overwrite neither" in run("node", "check", "--config", "maker/node.toml").stderr


def test_a_join_file_given_twice_counts_once_and_a_wrong_one_is_named(run: Run):
    files = "maker/join.json", "./maker/join.json"
    assert len(json_of(run, "genesis", "create", "a", *files, "--name", "n")["members"]) == 1
    assert "maker.signed:" in run("genesis", "create", "b", *files, *COPIES, "--name", "n").stderr


def test_a_profile_names_the_admins_key_wherever_it_is_kept(run: Run):
    Path("utility/utility.admin.key").rename("safe.key")
    Path("maker/maker.admin.key").unlink()
    assert "nowhere" in refusal(run, "utility", *COPIES, "--key", "nowhere")
    json_of(run, "node", "setup", "utility", *COPIES, "--key", "safe.key")
    assert Profile.load("utility/admin.toml").key == Path("safe.key").resolve()
    assert "names no key" in run("node", "setup", "maker", *COPIES).stdout


def test_a_founder_is_refused_a_genesis_file_that_is_not_the_agreed_one(run: Run):
    assert "no admin of insurer" in refusal(run, "maker", "maker.signed")
    assert "not that of --chain-id" in refusal(run, "maker", *COPIES, "--chain-id", "00" * 32)
    assert "has no join.json" in refusal(run, "elsewhere", *COPIES)

    member = load_join(Path("maker/join.json")).member
    moved = replace(member, nodes=(replace(member.nodes[0], client_address="other.example:1"),))
    admin = Identity.load("maker/maker.admin.key")
    genesis = Genesis.parse(build("n", 1, [moved])).signed_by(Signer(admin.name, admin.key))
    Path("moved").write_bytes(genesis.raw)
    assert "does not describe maker as" in refusal(run, "maker", "moved")


def test_a_newcomer_keeps_the_profile_of_its_admission_without_the_senders_settings(run: Run):
    fresh = admitted(key=Path("theirs.key"), first_node="maker-1")
    chain = "--chain-id", fresh.chain_id.hex().upper()
    json_of(run, "node", "setup", "plant", *COPIES, "--peers", "fresh.toml", *chain)
    settings = load(Path("plant/node.toml"))
    assert settings.node.join == Path("plant/join.json").resolve()
    assert Profile.load(settings.node.peers_profile) == fresh
    own_key = Path("plant/plant.admin.key").resolve()
    assert Profile.load("plant/admin.toml") == replace(fresh, key=own_key)
    settings.node.peers_profile.unlink()
    assert (
        "no longer needs that setting" in run("node", "check", "--config", "plant/node.toml").stdout
    )


def test_a_check_does_not_fill_the_temporary_folder_with_a_copy(run: Run, monkeypatch):
    json_of(run, "node", "setup", "maker", *COPIES)
    monkeypatch.setattr(node_check, "is_writable", lambda _: False)
    monkeypatch.setattr(node_check, "free_bytes", lambda _: 1 << 20)
    assert "--scratch" in run("node", "check", "--config", "maker/node.toml").stderr


def test_a_newcomer_is_refused_a_profile_that_does_not_show_its_admission(run: Run):
    arguments = "plant", *COPIES, "--peers", "fresh.toml"
    *founders, own = admitted().nodes
    assert "does not name plant-1" in refusal(run, "plant", *COPIES)
    namesake = replace(own, certificates=founders[0].certificates)
    for changes, cause in (
        ({"nodes": tuple(founders)}, "from after its admission"),
        ({"nodes": (*founders, namesake)}, "names another plant-1"),
        ({"chain_id": bytes(32)}, "WRONG_CHAIN"),
        ({"insecure": True}, "without TLS"),
    ):
        admitted(**changes)
        assert cause in refusal(run, *arguments)


def test_a_node_listens_everywhere_unless_this_machine_has_its_public_address():
    expected = {
        "127.0.0.1:7201": "127.0.0.1:7201",
        "localhost:7201": "localhost:7201",
        "plant.example:7201": "0.0.0.0:7201",
        "203.0.113.9:7201": "0.0.0.0:7201",
        "[2001:db8::9]:7201": "[::]:7201",
    }
    assert {public: local_address(public) for public in expected} == expected


def test_only_the_founder_who_merges_is_told_to_send_the_genesis_file(run: Run):
    draft = Path("g.json").read_bytes()
    assert "Send utility/genesis.json" in run("node", "setup", "utility", "g.json", *COPIES).stdout
    assert Path("g.json").read_bytes() == draft
    signed = Path("utility/genesis.json").read_bytes()
    Path("maker/genesis.json").write_bytes(signed.replace(b"\n", b"\r\n"))
    done = run("node", "setup", "maker", "maker/genesis.json")
    assert (done.exit_code, "Send" in done.stdout) == (0, False)
    assert Path("maker/genesis.json").read_bytes() == signed


@pytest.mark.parametrize("rule", [0, 1, 99])
def test_a_founder_reads_how_many_must_really_sign_and_every_setting_in_words(run: Run, rule):
    files = [f"{member}/join.json" for member in (*FOUNDERS, "plant")]
    option = f"--rule=certificate_quorum={rule}"
    created = run("genesis", "create", "draft", *files, "--name", "n", option)
    signed = run("genesis", "sign", "draft", *key_of("maker"), "--out", "copy")
    numbers = json_of(run, "genesis", "show", "draft")
    assert numbers["rules"]["certificate_quorum"] == rule
    for text in (created.stdout, signed.stdout, run("genesis", "show", "draft").stdout):
        assert "must sign the ledger for a proof is 3 of 4" in text
        assert "must approve a new member is more than 50 %, now 3 of 4." in text
        assert "The time to vote on a proposal is 7 days. (proposal_lifetime_us)" in text
        assert all(f"({name})" in text for name in numbers["rules"] | numbers["limits"])
        assert ("asks for 99" in text) == (rule == 99)

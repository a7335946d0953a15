"""The profile: the file that lists the nodes that a client trusts."""

from dataclasses import replace
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest

from tests.support.ledger.refusals import refused
from twinledger.client import Code, LedgerError, Profile, TrustedNode
from twinledger.client.connection.nodes import endpoints_of

CHAIN = bytes(range(32))
NODES = (
    TrustedNode("utility-1", "10.0.0.1:7101", "10.0.0.1:7201", (b"old", b"new")),
    TrustedNode("sensors-1", "10.0.0.2:7101", "10.0.0.2:7201", (b"\x00\xff",)),
)
PROFILE = Profile(CHAIN, NODES, height=12)
NODE = '[[nodes]]\nid = "a"\nclient_address = "a:1"\npeer_address = "a:2"\n'


def fault(folder: Path, text: str) -> str:
    path = folder / "profile.toml"
    path.write_text(text)
    with refused(Code.CONFIG_INVALID, str(path)) as raised:
        Profile.load(path)
    return raised.value.detail


def test_a_profile_reads_back_as_it_was_written(tmp_path):
    PROFILE.save(tmp_path / "profile.toml")
    assert Profile.load(tmp_path / "profile.toml") == PROFILE


def test_a_zone_and_trust_stay_when_the_nodes_change_but_are_not_handed_to_others(tmp_path):
    own = replace(PROFILE, zone="Europe/Berlin", trust=("sensors",), key=tmp_path / "my.key")
    own.with_nodes(NODES[:1], 13).save(tmp_path / "profile.toml")
    loaded = Profile.load(tmp_path / "profile.toml")
    assert (loaded.time_zone, loaded.trust) == (ZoneInfo("Europe/Berlin"), ("sensors",))
    assert own.for_others() == PROFILE


@pytest.mark.parametrize(
    "zone", ['"Berlin"', '"+01:00"', '"localtime"', '"Europe"', '""', "1", "[]"]
)
def test_a_zone_must_be_an_iana_name(tmp_path, zone):
    assert "IANA name" in fault(tmp_path, f"zone = {zone}\n{PROFILE.to_toml()}")


@pytest.mark.parametrize("trust", ['"maker"', "[1]", '[["maker"]]', "true", "{maker = true}"])
def test_trust_must_be_a_list_of_members(tmp_path, trust):
    assert "list of members" in fault(tmp_path, f"trust = {trust}\n{PROFILE.to_toml()}")


def test_a_text_is_no_trust_although_it_contains_the_name_of_a_member():
    with refused(Code.BAD_REQUEST, "trust"):
        replace(PROFILE, trust="maker-of-pumps")


def test_the_key_path_of_a_profile_is_relative_to_the_profile(tmp_path):
    replace(PROFILE, key=Path("gateway.key")).save(tmp_path / "profile.toml")
    assert Profile.load(tmp_path / "profile.toml").key == tmp_path / "gateway.key"


def test_an_insecure_profile_says_so_and_needs_no_certificates(tmp_path):
    plain = Profile(CHAIN, tuple(replace(n, certificates=()) for n in NODES), insecure=True)
    plain.save(tmp_path / "profile.toml")
    assert "insecure = true" in (tmp_path / "profile.toml").read_text()
    assert Profile.load(tmp_path / "profile.toml") == plain


def test_records_of_a_later_height_replace_those_of_an_earlier_one():
    assert PROFILE.with_nodes(NODES[:1], 13) == replace(PROFILE, nodes=NODES[:1], height=13)
    assert PROFILE.with_nodes(NODES[:1], 11) == PROFILE


def test_a_profile_keeps_its_owners_order_and_new_nodes_are_appended():
    joined = replace(NODES[0], node_id="surveyor-1")
    moved = PROFILE.with_nodes((joined, *reversed(NODES)), 13)
    assert moved == replace(PROFILE, nodes=(*NODES, joined), height=13)


def test_a_profile_names_its_first_node_until_that_is_gone(tmp_path):
    chosen = replace(PROFILE, first_node=NODES[1].node_id)
    chosen.save(tmp_path / "profile.toml")
    assert Profile.load(tmp_path / "profile.toml") == chosen
    assert endpoints_of(chosen)[0].node_id == NODES[1].node_id
    assert chosen.with_nodes(NODES, 13).first_node == NODES[1].node_id
    assert chosen.with_nodes(NODES[:1], 13).first_node == ""


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", "chain_id"),
        ("chain_id = 5", "chain_id"),
        (f'chain_id = "{"zz" * 32}"', "hex"),
        (f'chain_id = "{"00" * 32}"', "nodes"),
        (f'chain_id = "{"00" * 32}"\nnodes = []', "nodes"),
        (f'chain_id = "{"00" * 32}"\nnodes = [1]', "nodes[0]"),
        (f'chain_id = "{"00" * 32}"\nheight = -1\n{NODE}', "height"),
        (f'chain_id = "{"00" * 32}"\nkey = 5\n{NODE}', "key"),
        (f'chain_id = "{"00" * 32}"\ninsecure = 1\n{NODE}', "insecure"),
        (f'chain_id = "{"00" * 32}"\ninsecure = true\nfirst_node = "b"\n{NODE}', "first_node"),
        (f'chain_id = "{"00" * 32}"\ninsecure = true\nfirst_node = []\n{NODE}', "first_node"),
        (f'chain_id = "{"00" * 32}"\ncolour = "red"\n{NODE}', "colour"),
        (f'chain_id = "{"00" * 32}"\n{NODE}colour = "red"', "nodes[0].colour"),
        (f'chain_id = "{"00" * 32}"\n{NODE}', "nodes[0].certificates"),
        (f'chain_id = "{"00" * 32}"\n{NODE}certificates = ["*"]', "base64"),
        (f'chain_id = "{"00" * 32}"\n{NODE}certificates = [5]', "base64"),
        (f'chain_id = "{"00" * 32}"\n[[nodes]]\nid = "a"', "client_address"),
        ("chain_id = [", "profile.toml"),
    ],
)
def test_a_fault_in_a_profile_is_named(tmp_path, text, expected):
    assert expected in fault(tmp_path, text)


def test_a_profile_that_is_not_there_is_named(tmp_path):
    with pytest.raises(LedgerError) as raised:
        Profile.load(tmp_path / "nowhere.toml")
    assert "nowhere.toml" in raised.value.detail


def test_one_node_gets_new_certificates_at_a_later_height():
    fresh = PROFILE.with_certificates("sensors-1", [b"newest"], 13)
    assert fresh.nodes == (NODES[0], replace(NODES[1], certificates=(b"newest",)))
    assert fresh.height == 13
    assert PROFILE.with_certificates("sensors-1", [b"newest"], 11) == PROFILE

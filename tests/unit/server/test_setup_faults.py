"""Settings that would fail silently are named at the start."""

import socket
from types import SimpleNamespace

import pytest

from twinledger.server.configuration import load
from twinledger.server.listening.connections import Port
from twinledger.server.peers.former_addresses import moved_warnings
from twinledger.server.setup_faults import content_warnings, loopback_warnings


def settings(folder, peer="127.0.0.1:2", more=""):
    text = f'[node]\nid = "a-1"\n[listen]\nclient = "127.0.0.1:1"\npeer = "{peer}"\n{more}'
    return load(folder / "node.toml", text)


@pytest.mark.parametrize(
    ("host", "resolved", "warns"),
    [
        ("insurer.pilot.test", "127.0.1.1", True),
        ("insurer.pilot.test", "192.0.2.7", False),
        ("localhost", "127.0.0.1", False),
        ("127.0.0.1", "127.0.0.1", False),
        ("[::1]", "::1", False),
    ],
)
def test_a_public_name_that_resolves_to_loopback_is_named(
    tmp_path, monkeypatch, host, resolved, warns
):
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: [(0, 0, 0, "", (resolved, 7201))])
    resources = SimpleNamespace(configuration=settings(tmp_path, f"{host}:7201"))
    port = Port.at("peers", f"{host}:7201", 16, 50, for_nodes=True)
    warnings = loopback_warnings(resources, [port])
    assert ['peer = "0.0.0.0:7201"' in each for each in warnings] == [True] * warns


def test_a_content_folder_that_cannot_be_made_is_named_without_its_path(tmp_path):
    (tmp_path / "file").touch()
    assert content_warnings(settings(tmp_path)) == []
    (warning,) = content_warnings(settings(tmp_path, more='[content]\nfolder = "file/content"'))
    assert warning.startswith("content.folder cannot be written")
    assert str(tmp_path) not in warning


@pytest.mark.parametrize(
    ("listening", "warns"),
    [("10.0.0.1:2", False), ("0.0.0.0:2", False), ("0.0.0.0:3", True), ("10.0.0.9:2", True)],
)
def test_a_node_that_listens_elsewhere_than_recorded_learns_the_way_back(listening, warns):
    assert ("at its former address" in "".join(moved_warnings("10.0.0.1:2", listening))) == warns

"""A plaintext devnet of real processes, and the errors of clients and nodes that expect TLS."""

import json
import time
from collections.abc import Iterator
from dataclasses import replace

import pytest
from click.testing import CliRunner

from tests.support.certificates.transport_keys import credential
from tests.support.ledger.refusals import refused
from twinledger.cli.root import root
from twinledger.client import Code, connect_sync, operations
from twinledger.devnet.control import Devnet
from twinledger.devnet.layout import Layout


@pytest.fixture(scope="module")
def layout(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Layout]:
    folder = tmp_path_factory.mktemp("insecure") / "D"
    arguments = ("devnet", "up", "--nodes", "3", "--insecure", "--dir", str(folder), "--detach")
    done = CliRunner().invoke(root, arguments, catch_exceptions=False)
    assert done.exit_code == 0, done.output
    yield Layout.load(folder)
    Devnet(Layout.load(folder)).down()


def test_it_refuses_every_private_write_before_anything_is_sent(layout, tmp_path):
    readers, samples = ["member:utility"], {"pulse": [(1_735_732_800_000_000, 61)]}
    (tmp_path / "day.csv").write_text("time,pulse\n2025-01-01T12:00Z,61\n")
    with connect_sync(profile=layout.profile, identity=layout.identity()) as ledger:
        height = ledger.twins.create("patient").height
        for write in (
            lambda: ledger.twins.create("other", set={"diagnosis": "flu"}, readers=readers),
            lambda: ledger.twins.update("patient", set={"diagnosis": "flu"}, readers=readers),
            lambda: ledger.content.attach("patient", b"scan", name="scan", readers=readers),
            lambda: ledger.twins.record("patient", samples, readers=readers),
            lambda: ledger.imports.load(tmp_path / "day.csv", twin="new", readers=readers),
            lambda: ledger.models.make_private("Ward", readers),
            lambda: ledger.submit(operations.bind_series("patient", ["pulse"], readers)),
        ):
            with refused(Code.PRIVACY_NEEDS_TLS):
                write()
        assert ledger.linearize() == height


def test_it_works_and_says_that_it_is_insecure(layout):
    with connect_sync(profile=layout.profile, identity=layout.identity()) as ledger:
        assert ledger.submit(operations.create_twin("in-the-open")).height > 0
        assert any("Nothing is encrypted" in each for each in ledger.status().warnings)
    log = (layout.node_folder(layout.nodes[0]) / "node.log").read_text()
    messages = [json.loads(line)["message"] for line in log.splitlines()]
    assert "insecure transport: connections are neither encrypted nor authenticated" in messages


def test_a_client_that_wants_tls_learns_that_there_is_none(layout):
    pinned = tuple(
        replace(node, certificates=(credential(node.node_id).certificate,))
        for node in layout.profile.nodes
    )
    profile = replace(layout.profile, insecure=False, nodes=pinned)
    with refused(Code.TLS_MISSING), connect_sync(profile=profile):
        pytest.fail("it connected")


def test_a_node_that_wants_tls_names_the_plaintext_peer(layout):
    """One node is set to use TLS: both sides report why they cannot connect."""
    settings = layout.node_folder(layout.nodes[2]) / "node.toml"
    text = settings.read_text()
    assert "insecure = true" in text
    settings.write_text(text.replace("insecure = true", "insecure = false"))
    process = Devnet(layout).process(layout.nodes[2])
    process.ask_to_stop()
    process.end(time.monotonic() + 15)
    process.start()
    deadline = time.monotonic() + 90
    while not (has_reported(layout, 2, "TLS_MISSING") and has_reported(layout, 0, "TLS_REQUIRED")):
        assert time.monotonic() < deadline, "nobody names the plaintext peer"
        time.sleep(0.1)


def has_reported(layout: Layout, number: int, code: str) -> bool:
    return code in (layout.node_folder(layout.nodes[number]) / "node.log").read_text()

"""Programs of 1.2.0 work on a ledger that this version founds with its defaults."""

from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.integration.releases import story, story_of_protocol_2
from tests.support.cli.user import until
from tests.support.mirror.browser import launched, watched
from tests.support.proofs.files import ProofFile
from tests.support.proofs.html_verifier import HtmlVerifier
from tests.support.releases.connector import ReleasedConnector, publish
from tests.support.releases.programs import ROOT, Program, program, unpack
from tests.support.servers.mosquitto import Device, Mosquitto
from twinledger.devnet.control import take_down
from twinledger.devnet.layout import Layout, profile_path

pytestmark = pytest.mark.timeout(900)


class Site(NamedTuple):
    folder: Path
    sources: Path
    old: Program
    new: Program


@pytest.fixture(scope="module")
def site(tmp_path_factory) -> Iterator[Site]:
    sources = unpack("1.2.0", tmp_path_factory.mktemp("release"))
    folder = tmp_path_factory.mktemp("new")
    with program(sources, folder) as old, program(ROOT, folder) as new:
        try:
            new.run("devnet up --nodes 2 --dir D --detach --no-mirror")
            yield Site(folder, sources, old, new)
        finally:
            take_down(folder / "D")


def test_a_released_mirror_follows_past_a_private_series(site: Site):
    site.old.run("twin create bed\ntwin record bed pulse 61 --for member:utility")
    height = site.new.ask("twin get bed")[1][0]["height"]

    def has_followed() -> bool:
        _, (status,) = site.old.ask("mirror status --dir M")
        return (status.get("height") or 0) >= height

    with site.old.mirror("--dir M"):
        until(has_followed, "the mirror to follow")


def test_a_released_verifier_accepts_its_proofs(site: Site):
    site.new.run("twin create valve open=true\ntwin prove valve --out valve.by-new")
    chain_id = site.new.ask("genesis show D/genesis.json")[1][0]["chain_id"]
    assert "PROVEN" in site.old.run(f"verify valve.by-new --chain-id {chain_id}")


@pytest.mark.full
def test_a_released_client_does_all_that_it_can_and_its_page_verifies_the_proofs(site: Site):
    story.found_consortium(site.old, site.folder, nodes_by=site.new)
    for age in story.AGES:
        story.make_twins(site.old, age)
        story_of_protocol_2.make_twins(site.old, site.folder, age)
    story.make_proofs(site.old, "old")
    site.old.run("twin create counter")
    height = site.old.ask("twin get new-pump")[1][0]["height"]
    for line in (*story.node_questions(height), *story_of_protocol_2.NODE_QUESTIONS):
        site.old.run(line)
    chain_id = Layout.load(site.folder / "D").chain_id
    files = [ProofFile(it.name, it.read_bytes(), chain_id) for it in site.folder.glob("*.proof")]
    url = (site.sources / "node/twinledger/proofs/static/verifier.html").as_uri()
    with launched() as browser, watched(browser.new_page(offline=True)) as page:
        assert [*map(HtmlVerifier(page, url).check, files)] == ["PROVEN"] * 8


@pytest.mark.full
def test_the_commands_of_the_releases_work_with_this_version_too(tmp_path: Path):
    with program(ROOT, tmp_path) as user:
        try:
            story.found_consortium(user, tmp_path)
            story.make_twins(user, "old")
            story_of_protocol_2.make_twins(user, tmp_path, "old")
            story.make_proofs(user, "old")
            assert user.ask("twin get old-box")[1][0]["owner"] == "maintenance"
        finally:
            take_down(tmp_path / "D")


@pytest.mark.full
def test_a_released_connector_records(site: Site, tmp_path: Path):
    layout, at = Layout.load(site.folder / "D"), datetime(2026, 3, 1, tzinfo=UTC)
    site.new.run("twin create press")
    access = profile_path(layout.path), layout.key_file("utility/admin")
    with (
        Mosquitto(tmp_path) as broker,
        Device(broker) as device,
        ReleasedConnector(site.old, tmp_path / "connector", broker, *access) as connector,
    ):
        publish(device, "press", at, 71.5)
        until(lambda: connector.status()["recorded"] == 1, "the reading to be recorded")
    assert "71.5" in site.new.run("twin samples press temperature")

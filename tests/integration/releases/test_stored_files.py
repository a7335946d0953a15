"""The files that a release keeps beside its nodes and its mirror's database work with this code.

Release 1.0.0 has none of them.
"""

import csv
import json
import os
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import requests

from tests.support.cli.user import WITHIN_S, until
from tests.support.mirror.receiving import Receiving, write_webhooks
from tests.support.releases.programs import RELEASES, ROOT, Program, program
from tests.support.servers.key_holders import PIN, Agent, Hsm, agent, hsm  # noqa: F401
from twinledger.devnet.control import take_down
from twinledger.devnet.creation import free_ports
from twinledger.devnet.layout import Layout

pytestmark = [
    pytest.mark.full,
    pytest.mark.parametrize("release", [*RELEASES][1:], indirect=True),
]

CRASHED_IMPORT = """
import asyncio
from twinledger.client import Identity, connect_sync, operations
from twinledger.client.importing.journal import Journal
admin = Identity.load("D/keys/utility.admin.key")
with connect_sync(profile="D/profile.toml", identity=admin) as ledger:
    signed = ledger.sign(operations.record("logged", {"flow": [(1_773_388_500_000_000, 4.75)]}))
    async def note(journal):
        async with journal.locked(print):
            if hasattr(journal, "add"):  # release 1.1.0
                journal.add(signed)
            else:
                await journal.begin(signed)
    asyncio.run(note(Journal(ledger.chain_id)))
    ledger.send(signed)
"""
"""Leaves what an import leaves that is killed before it gets a receipt."""


@dataclass
class Site:
    """A devnet that the release made. Its node runs the release until `upgrade`."""

    folder: Path
    old: Program
    new: Program

    def upgrade(self) -> None:
        self.old.run("devnet down --dir D")
        self.new.run("devnet up --dir D --detach --no-mirror")

    def answer(self, line: str):
        code, documents = self.new.ask(line)
        assert code == 0, documents
        return documents[0]


@pytest.fixture
def site(release, tmp_path_factory) -> Iterator[Site]:
    folder = tmp_path_factory.mktemp("files")
    with program(release, folder) as old, program(ROOT, folder) as new:
        try:
            old.run("devnet up --nodes 1 --dir D --detach --no-mirror")
            yield Site(folder, old, new)
        finally:
            take_down(folder / "D")


def request(method: str, url: str, **options) -> requests.Response:
    with requests.Session() as session:
        session.trust_env = False
        return session.request(method, url, timeout=WITHIN_S, **options)


def until_served(url: str, **options) -> None:
    until(lambda: request("GET", url, **options).ok, url)


def test_a_webhook_goes_on_after_the_last_event_that_the_release_delivered(site: Site):
    (site.folder / "hooks").mkdir()
    site.old.run("twin create hooked")
    height = site.old.ask("twin get hooked")[1][0]["height"]
    with Receiving() as receiver:
        write_webhooks(site.folder / "hooks/webhooks.toml", {"url": receiver.url, "after": height})
        with site.old.mirror("--dir hooks"):
            for value in (1, 2):
                site.old.run(f"twin set hooked a={value}")
            until(lambda: len(receiver.first_copies()) == 2, "the release's events")
        site.old.run("twin set hooked a=3")
        site.upgrade()
        with site.new.mirror("--dir hooks"):
            until(lambda: len(receiver.first_copies()) == 3, "the event that was missed")
    versions = [each.event["data"]["updates"][0]["version"] for each in receiver.posted]
    assert versions in ([2, 3, 4], [2, 3, 3, 4])  # the release may have stopped before an answer


def test_a_token_still_signs_and_a_repeated_request_takes_no_effect(site: Site):
    (site.folder / "signing/keys").mkdir(mode=0o700, parents=True)
    printed = site.old.run("""
        identity add utility/erp --role operator --out signing/keys/utility.erp.key
        twin create counted
        mirror token add erp utility/erp --sign --dir signing
    """)
    (token,) = [line.split()[1] for line in printed.splitlines() if line.split()[:1] == ["token"]]
    login, answers = {"Authorization": f"Bearer {token}"}, []
    for user, keys in ((site.old, "a"), (site.new, "ab")):
        if user is site.new:
            site.upgrade()
        with user.mirror("--dir signing --sign --keys signing/keys") as url:
            until_served(twin := f"{url}/api/v1/twins/counted", headers=login)
            for key in keys:
                headers = login | {"Idempotency-Key": key * 32}
                answer = request(
                    "POST", f"{twin}/samples/level", json={"value": 1}, headers=headers
                )
                answers.append((answer.json()["version"], answer.json()["repeated"]))
    assert answers == [(2, False), (2, True), (3, False)]


def test_a_printed_label_still_leads_to_the_same_values(site: Site):
    (port,) = free_ports(1)
    site.old.run(
        "twin create pack-7 --model Pack soh=83 cost=4100\n twin create pack-8 --model Pack"
    )
    with site.old.mirror("--dir public") as url:
        until_served(f"{url}/api/v1/twins/pack-8")
        site.old.run(f"""
            publish address --listen 127.0.0.1:{port} --dir public --yes
            publish add Pack --values soh --dir public --yes
            twin qr --model Pack --out labels.csv --dir public
            publish withdraw --twin pack-8 --dir public --yes
        """)
    with (site.folder / "labels.csv").open(encoding="utf-8-sig") as file:
        kept, withdrawn = [row["address"] for row in csv.DictReader(file)]
    site.upgrade()
    with site.new.mirror("--dir public"):

        def is_served() -> bool:
            try:
                return request("GET", kept).ok
            except requests.ConnectionError:
                return False

        until(is_served, "the public page")
        values = request("GET", f"{kept}.json").json()["values"]
        assert [(each["key"], each["value"]) for each in values] == [("reported/soh", 83)]
        assert request("GET", withdrawn).status_code == 404


def test_a_printed_label_outlives_a_sale(release, tmp_path: Path):
    (port,) = free_ports(1)
    with program(release, tmp_path) as old, program(ROOT, tmp_path) as new:
        try:
            old.run("devnet up --nodes 2 --dir D --detach --no-mirror")
            old.run("twin create pack-7 --model Pack soh=83 cost=4100")
            with old.mirror("--dir public") as url:
                until_served(f"{url}/api/v1/twins/pack-7")
                old.run(f"""
                    publish address --listen 127.0.0.1:{port} --dir public --yes
                    publish add Pack --values soh --dir public --yes
                    twin qr --model Pack --out labels.csv --dir public
                    access transfer pack-7 maintenance --also-sign D/keys/maintenance.admin.key
                """)
            with (tmp_path / "labels.csv").open(encoding="utf-8-sig") as file:
                (address,) = [row["address"] for row in csv.DictReader(file)]

            def shows(*keys: str) -> bool:
                try:
                    values = request("GET", f"{address}.json").json().get("values")
                except requests.ConnectionError:
                    return False
                return values is not None and [each["key"] for each in values] == [*keys]

            Site(tmp_path, old, new).upgrade()
            with new.mirror("--dir public"):
                until(shows, "the page without values")
                new.run("publish labels Pack --values cost --yes --as maintenance/admin")
                until(lambda: shows("reported/cost"), "the buyer's choice")
        finally:
            take_down(tmp_path / "D")


def test_an_import_goes_on_with_the_releases_journal_and_mapping(site: Site):
    table, lines = site.folder / "logger.csv", ["Zeit;flow", "13.03.2026 08:50;4,5"]
    table.write_text("\n".join(lines))
    site.old.run("""
        twin create logged
        import logger.csv --twin logged --zone Europe/Berlin --save-mapping logger.toml --yes
    """)
    site.old.execute(CRASHED_IMPORT)
    chain_id = Layout.load(site.folder / "D").chain_id.hex()
    journal = Path(os.environ["XDG_STATE_HOME"], "twinledger/imports", chain_id)
    assert len([*journal.iterdir()]) == 2
    table.write_text("\n".join([*lines, "13.03.2026 08:55;4,75", "13.03.2026 09:00;5,5"]))
    site.upgrade()
    site.new.run("import logger.csv --mapping logger.toml --yes")
    assert site.answer("twin samples logged flow")["values"] == [4.5, 4.75, 5.5]
    assert [each.name for each in journal.iterdir()] == ["lock"]


def test_an_archive_is_imported_into_a_new_ledger(site: Site, tmp_path: Path):
    (site.folder / "level.csv").write_text("2026-03-01T08:00Z,0.25\n")
    site.old.run("""
        twin create kept-1 flow=12.5 starts=3
        twin create kept-2
        twin relate kept-1 feeds kept-2 metres=3
        twin record kept-1 level --csv level.csv
        export kept.zip --prefix kept- --history --samples
    """)
    with program(ROOT, tmp_path) as user:
        try:
            user.run(f"""
                devnet up --nodes 1 --dir D --detach --no-mirror
                import {site.folder / "kept.zip"} --yes
            """)
            _, (twin,) = user.ask("twin get kept-1")
            _, (samples,) = user.ask("twin samples kept-1 level")
        finally:
            take_down(tmp_path / "D")
    assert repr(twin["reported"]) == repr({"flow": 12.5, "starts": 3})
    assert [each["properties"] for each in twin["relationships"]] == [{"metres": 3}]
    assert samples["values"] == [0.25]


def test_a_case_and_an_approval_verify_alike(site: Site):
    (site.folder / "heat.csv").write_text("2026-03-01T08:00Z,2100\n")
    site.old.run("""
        identity add utility/lead --role delegate
        twin create disputed soh=100
        twin record disputed heat --csv heat.csv
        twin correct disputed heat 2026-03-01T08:00Z 21 --reason 'decimal slip'
        twin set disputed soh=83 --ask --approver identity:utility/lead --reason measured
        approval approve 1 --as utility/lead
        approval prove 1 --out approval.proof
    """)
    with site.old.mirror("--dir cases") as url:
        until_served(f"{url}/api/v1/twins/disputed/history/4")
        period = "--from 2026-03-01T00:00Z --to now"
        site.old.run(f"twin evidence disputed {period} --dir cases --out case.proof --yes")
    chain = f"--chain-id {Layout.load(site.folder / 'D').chain_id.hex()}"
    for name, words in (("approval", ("measured", "utility/lead")), ("case", ("83", "slip"))):
        statement = site.new.run(f"verify {name}.proof {chain}")
        assert [each for each in words if each not in statement] == []


def signs(release: Path, site: Site, name: str, option: str) -> bool:
    """Has the release write a key file, and returns whether this code writes as its identity."""
    with program(release, site.folder, passphrase=PIN) as old:
        old.run(f"identity add utility/{name} --role operator {option}")
    assert "location" in json.loads((site.folder / f"D/keys/utility.{name}.key").read_text())
    site.upgrade()
    with program(ROOT, site.folder, passphrase=PIN) as new:
        new.run(f"twin create of-{name} --as utility/{name}")
        return f"utility/{name}" in new.run(f"twin history of-{name}")


def test_a_key_file_still_names_its_key_in_an_agent(release, site: Site, agent: Agent):  # noqa: F811
    assert signs(release, site, "ada", f"--ssh-agent {agent.add('ada')}")


def test_a_key_file_still_names_its_key_in_a_token(release, site: Site, hsm: Hsm):  # noqa: F811
    hsm.add_keys("bob")
    assert signs(release, site, "bob", f"--pkcs11 {shlex.quote(hsm.uri('bob'))}")

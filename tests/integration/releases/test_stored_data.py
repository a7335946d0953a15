"""What a release stored opens whole in this code, and gives the same answers.

The release itself writes everything, answers the questions, and stops. Then this code takes over.
"""

import asyncio
import json
import re
import shutil
import sqlite3
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import psycopg
import pytest

from tests.integration.releases import story, story_of_protocol_2
from tests.integration.releases.answers import differences, get, is_served
from tests.support.cli.user import until
from tests.support.mirror.story import execute
from tests.support.nodes.accounts import same_head
from tests.support.releases.programs import RELEASES, ROOT, Program, program
from tests.support.servers.postgres import DATABASES, Postgres, find_programs
from twinledger.connectors.store import Store
from twinledger.devnet.control import take_down
from twinledger.devnet.layout import Layout
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.writing import Writer
from twinledger.server.storage.folder.migrations import FORMAT

# The first test to run includes the minutes in which the release writes everything.
pytestmark = pytest.mark.timeout(1200)

SNAPSHOT_HEIGHT = 1200
"""A node keeps the 1,024 blocks before its snapshot, so this leaves it none of the old twins'."""
PRUNING = f'snapshot_every = {SNAPSHOT_HEIGHT}\nkeep_blocks = 1\narchive = "utility/admin"\n'
NODES = ("utility-1", "maintenance-1")
PROTOCOLS = {"1.0.0": 1, "1.1.0": 2, "1.2.0": 3}
"""The protocol with which each release begins a ledger."""
PROGRESS = {"mirror", "version_ranges", "replay_failures", "episode_head"}
"""The tables that only say how far a mirror has come."""
UNDATED = dict.fromkeys(("version", "height", "block_time_us"), 0)
"""A silence that is not yet an alarm has the date of the newest block at its last check."""
UNUSED = {
    *("approval_hand_overs", "custody", "custody_entries", "tree_pages"),
    *("lake", "lake_files", "moved_days", "moved_stretches"),
    *("iceberg_namespace_properties", "iceberg_tables"),
}
"""The tables of release 1.2.0 that the stories leave empty."""
USERS_OWN = """CREATE SCHEMA own; CREATE VIEW own.means AS SELECT mean FROM v_totals;
    CREATE VIEW own.numbers AS SELECT number FROM samples;
    GRANT SELECT ON v_totals, samples TO pg_monitor"""


@dataclass
class Site:
    """The folder in which a release has worked, and what it answered there."""

    folder: Path
    databases: dict[str, str]
    protocol: int
    server: Postgres | None = None
    height: int = 0
    """The last block with a transaction."""
    answers: dict[str, Any] = field(default_factory=dict)

    @property
    def has_protocol_2(self) -> bool:
        return self.protocol >= 2

    @property
    def layout(self) -> Layout:
        return Layout.load(self.folder / "D")

    @property
    def node_questions(self) -> list[str]:
        further = story_of_protocol_2.NODE_QUESTIONS * self.has_protocol_2
        return [*story.node_questions(self.height), *further]

    @property
    def rest_questions(self) -> list[str]:
        further = story_of_protocol_2.REST_QUESTIONS * self.has_protocol_2
        return [*story.rest_questions(self.height), *further]

    def make_twins(self, user: Program, age: str) -> None:
        story.make_twins(user, age)
        if self.has_protocol_2:
            story_of_protocol_2.make_twins(user, self.folder, age)

    def options(self, kind: str) -> str:
        return f"--dir {kind} --database {self.databases[kind]}"

    @contextmanager
    def mirrors(self, user: Program) -> Iterator[dict[str, str]]:
        with ExitStack() as stack:
            yield {
                kind: stack.enter_context(
                    user.mirror(f"{self.options(kind)} --node utility-1 --require-login")
                )
                for kind in self.databases
            }

    def catch_up(self, mirrors: dict[str, str]) -> None:
        height = asyncio.run(same_head(self.layout))
        for url in mirrors.values():
            until(partial(is_served, f"{url}/api/v1/blocks/{height}"), "the mirror")

    def ask(self, user: Program, mirrors: dict[str, str]) -> dict[str, Any]:
        """Returns the answers of the nodes and the mirrors, by question."""
        self.catch_up(mirrors)
        if self.protocol >= 3:
            for url in self.databases.values():
                until(partial(has_episodes, url, self.height), "the mirror's episodes")
        answers = {line: user.ask(line) for line in self.node_questions}
        for kind, url in mirrors.items():
            for path in self.rest_questions:
                answers |= {f"{kind} {n} {path}": get(url + path, n) for n in story.LOGINS}
            line = f"prediction list old-pump {self.options(kind)}"
            answers[f"{kind} predictions"] = user.ask(line)
            answers[f"{kind} tables"] = tables(self.databases[kind], self.height)
        return answers

    def verify(self, user: Program, pattern: str) -> dict[str, Any]:
        chain = f"--chain-id {self.layout.chain_id.hex()}"
        files = sorted(each.name for each in self.folder.glob(pattern))
        return {name: user.ask(f"verify {name} {chain}") for name in files}


def connected(url: str) -> closing[Any]:
    return closing(psycopg.connect(url) if "://" in url else sqlite3.connect(url))


def has_episodes(url: str, height: int) -> bool:
    with connected(url) as database:
        heads = database.execute("SELECT height, unchecked FROM episode_head").fetchall()
    return any(checked >= height and not unchecked for checked, unchecked in heads)


def structure(url: str) -> dict[str, Any]:
    """Returns a database's tables, columns, indexes and views, as its own catalogue has them."""
    if "://" in url:
        queries = [
            """SELECT table_name || '.' || column_name, data_type, is_nullable, collation_name
            FROM information_schema.columns WHERE table_schema = 'public'""",
            "SELECT indexname, indexdef FROM pg_indexes WHERE schemaname = 'public'",
            "SELECT viewname, definition FROM pg_views WHERE schemaname = 'public'",
        ]
    else:
        queries = [
            """SELECT m.name || '.' || c.name, c.type, c."notnull", c.dflt_value, c.pk
            FROM sqlite_master m, pragma_table_info(m.name) c WHERE m.name NOT LIKE 'sqlite%'""",
            "SELECT name, sql FROM sqlite_master WHERE type != 'table'",
            "SELECT 'application id', application_id FROM pragma_application_id",
        ]
    with connected(url) as database:
        return {name: rest for query in queries for name, *rest in database.execute(query)}


def tables(url: str, height: int) -> dict[str, dict[str, list[str]]]:
    """Returns each column of each table and view, without the empty blocks of later starts."""
    names = {name.partition(".")[0] for name in structure(url) if "." in name} - PROGRESS
    content = {}
    with connected(url) as database:
        for name in sorted(names):
            cursor = database.execute(f"SELECT * FROM {name}")
            columns = [each[0] for each in cursor.description]
            rows = [dict(zip(columns, row, strict=True)) for row in cursor]
            if name == "episode_alarms":
                rows = [row | UNDATED if row["state"] == "pending" else row for row in rows]
            rows = [row for row in rows if (row.get("height") or 0) <= height]
            rows.sort(key=lambda row: repr([*row.values()]))
            content[name] = {column: [repr(row[column]) for row in rows] for column in columns}
    return content


def fill(site: Site, release: Path) -> None:
    with program(release, site.folder, seconds_ago=7200) as user:
        story.found_consortium(user, site.folder)
        site.make_twins(user, "old")
        story.make_proofs(user, "old")
        user.run("node backup --node utility-1 first-backup\n devnet down")
    with program(release, site.folder) as user:
        user.run("devnet up --dir D --detach --no-mirror")
        for kind in site.databases:
            for name, identity in story.LOGINS.items():
                user.run(f"mirror login add {name} {identity} --dir {kind}", story.PASSWORD)
        # The mirrors take these blocks in batches, which costs far less than following each.
        user.call("grow", SNAPSHOT_HEIGHT - 20)
        with site.mirrors(user) as mirrors:
            site.catch_up(mirrors)
            for node in NODES:
                start_pruning(site.folder / "D/nodes" / node / "node.toml")
                user.run(f"devnet restart {node} --dir D")
            user.run("twin set counter --increment count=1\n" * 20)
            site.make_twins(user, "new")
            user.call("use_outbox", ["new-tank", "missing"], [*range(10)], {"line": 10}, True)
            story.make_proofs(user, "new")
            site.height = asyncio.run(same_head(site.layout))
            until(lambda: user.ask("block get 3")[0] == 1, "pruning")
            user.run("node backup --node utility-1 backup")
            site.answers = site.ask(user, mirrors)
        user.run("devnet kill maintenance-1 --dir D\n devnet down")
        user.call("use_outbox", ["new-tank"], [*range(10, 30)], {"line": 30}, False)
        site.answers["outbox"] = user.call("outbox_status")
        site.answers["proofs"] = site.verify(user, "*.proof")


def start_pruning(settings: Path) -> None:
    text = settings.read_text()
    assert "[storage]" not in text
    own = PRUNING if "utility" in settings.parent.name else PRUNING.rpartition("archive")[0]
    settings.write_text(f"{text}\n[storage]\n{own}")


@pytest.fixture(scope="module")
def site(release, tmp_path_factory) -> Iterator[Site]:
    """What the release left. Without PostgreSQL the tests of its mirror skip, and no others."""
    folder = tmp_path_factory.mktemp("site")
    made = Site(folder, {"sqlite": str(folder / "sqlite/mirror.sqlite")}, PROTOCOLS[release.name])
    with ExitStack() as stack:
        if programs := find_programs():
            made.server = stack.enter_context(closing(Postgres(programs)))
            made.databases["postgresql"] = made.server.new_database()
        stack.callback(take_down, folder / "D")
        fill(made, release)
        if made.server:
            execute(made.databases["postgresql"], USERS_OWN)
        for node in NODES:
            shutil.copytree(folder / "D/nodes" / node, folder / "released" / node)
        yield made


@pytest.fixture(scope="module")
def user(site) -> Iterator[Program]:
    """This code, in the release's folder."""
    with program(ROOT, site.folder) as current:
        yield current


@pytest.fixture(scope="module")
def answers(site: Site, user: Program) -> dict[str, Any]:
    """What this code answers. Its nodes go on running."""
    checks = {kind: user.ask(f"mirror check {site.options(kind)}") for kind in site.databases}
    user.run("devnet up --dir D --detach --no-mirror")
    with site.mirrors(user) as mirrors:
        return site.ask(user, mirrors) | {"checks": checks}


def changed(site: Site, answers: dict[str, Any], questions: list[str]) -> list[str]:
    assert questions
    return [*differences({q: site.answers[q] for q in questions}, answers, site.height)]


def require(site: Site, kind: str) -> None:
    if kind not in site.databases:
        pytest.skip("PostgreSQL is not installed: sudo apt-get install postgresql")


def test_the_release_has_stored_something_of_every_kind(site):
    genesis = (site.folder / "D/genesis.json").read_text()
    assert f'"format": {site.protocol},' in genesis
    stored = site.answers["sqlite tables"]
    assert {name for name, columns in stored.items() if not all(columns.values())} <= UNUSED
    assert site.answers["block get 3"][1][0]["code"] == "PRUNED"
    assert site.answers["twin history old-tank"][1][0]["code"] == "PRUNED"
    assert site.answers["sqlite ana /api/v1/twins/old-tank/history"][0] == 200
    assert [*site.folder.glob("released/utility-1/data/snapshots/*")]
    failures = [q for q in site.node_questions if site.answers[q][0]]
    assert {site.answers[q][1][0]["code"] for q in failures} == {"PRUNED"}
    assert {site.answers[f"sqlite ana {q}"][0] for q in site.rest_questions} == {200}


@pytest.mark.parametrize("node", NODES)
def test_each_record_of_a_data_folder_is_what_this_code_derives_from_its_log(site, user, node):
    """The audit migrates a copy, executes its log again, and compares every record and index."""
    code, (report,) = user.ask(f"node audit released/{node}/data")
    assert (code, report["findings"]) == (0, [])
    assert report["to_height"] >= site.height


def test_the_nodes_give_the_same_answers(site, answers):
    assert changed(site, answers, site.node_questions) == []


def test_private_values_and_files_are_still_held_by_each_member(site, user, answers):
    for age in story.AGES:
        for node in NODES:
            asker = f"--as {node.removesuffix('-1')}/admin --node {node}"
            assert story.SECRET in user.run(f"twin get {age}-tank {asker}")
            user.run(f"twin fetch {age}-tank manual.bin --out copy.bin --force {asker}")
            assert (site.folder / "copy.bin").read_bytes() == story.FILE


@pytest.mark.parametrize("kind", DATABASES)
def test_a_mirror_keeps_its_logins_and_its_pruned_blocks_and_answers_the_same(site, answers, kind):
    require(site, kind)
    assert changed(site, answers, [q for q in site.answers if q.startswith(kind)]) == []
    code, (report,) = answers["checks"][kind]
    assert (code, report["findings"]) == (0, [])


@pytest.mark.parametrize("kind", DATABASES)
def test_a_migrated_mirror_has_the_tables_of_a_new_one(site, answers, kind, tmp_path):
    """If this fails, `schema` or `views` has changed without a migration that does the same."""
    require(site, kind)
    url = site.server.new_database() if site.server and kind != "sqlite" else f"{tmp_path}/new"
    with closing(Database.open(url)) as database:
        Writer(database, site.layout.chain_id).close()
    assert structure(site.databases[kind]) == structure(url)


def test_a_users_view_and_grant_outlast_the_migration(site, answers):
    require(site, "postgresql")
    with connected(site.databases["postgresql"]) as database:
        for view, table in (("means", "v_totals"), ("numbers", "samples")):
            assert database.execute(f"SELECT count(*) FROM own.{view}").fetchone()[0] > 0
            granted = f"SELECT has_table_privilege('pg_monitor', '{table}', 'SELECT')"
            assert database.execute(granted).fetchone() == (True,)


@pytest.mark.parametrize("kind", DATABASES)
def test_a_mirror_replays_the_releases_blocks_and_proves_what_the_nodes_have_pruned(
    site, user, answers, release, kind
):
    require(site, kind)
    with connected(site.databases[kind]) as database:
        first = "SELECT min(height) FROM updates WHERE twin_id = 'old-pump'"
        ((height,),) = database.execute(first).fetchall()
    assert user.ask(f"block get {height}")[1][0]["code"] == "PRUNED"
    options = site.options(kind)
    with user.mirror(f"{options} --node utility-1 --require-login"):
        user.run(f"twin prove old-pump --property flow --at {height} --out {kind}.early {options}")

        def coverage() -> list[tuple[int, str]]:
            _, (status,) = user.ask(f"mirror status {options}")
            return [(each["first_height"], each["coverage"]) for each in status["past"]]

        until(lambda: coverage() == [(0, "covered")], "the replay")
    statement = user.run(f"verify {kind}.early --chain-id {site.layout.chain_id.hex()}")
    assert "12.5" in statement
    assert f"block {height}" in statement
    code, (compacted,) = user.ask(f"mirror compact {options}")
    assert (code, compacted["differing_blocks"]) == (0, 0)
    assert compacted["rows"] or release.name != "1.1.0"  # no other stored every passing total
    code, (report,) = user.ask(f"mirror check {options}")
    assert (code, report["findings"]) == (0, [])


def test_proofs_verify_alike_in_both_directions(site, user, answers, release):
    proofs = site.answers["proofs"]
    assert {code for code, _ in proofs.values()} == {0}
    assert len(proofs) == 16
    # A series' record does not show whether its last author recorded a sample or corrected one.
    reworded = json.dumps(proofs).replace("to add any was", "to add or correct any was")
    now = json.dumps(site.verify(user, "*.proof"))
    if site.protocol < 3:  # Nor does a proof show whether the series also has private samples.
        now = now.replace(" public sample", " sample")
        now = now.replace(", apart from any private samples,", "")
    assert [*differences(json.loads(reworded), json.loads(now), site.height)] == []
    story.make_proofs(user, "later")
    with program(release, site.folder) as auditor:
        assert [code for code, _ in site.verify(auditor, "later-*.proof").values()] == [0] * 8


def test_the_outbox_sends_what_waited_and_remembers_what_it_had(site, user, answers, tmp_path):
    stored = site.answers["outbox"]
    assert (stored["waiting"], stored["recorded"], stored["rejected"]) == (20, 10, 10)
    mark = user.call("use_outbox", ["new-tank"], [*range(30)], {}, True)
    assert mark == 30
    assert user.call("outbox_status") == stored | {"waiting": 0, "recorded": 30, "repeats": 30}
    _, (samples,) = user.ask("twin samples new-tank level")
    assert samples["values"] == [n / 4 for n in range(30)]
    Store(tmp_path / "new", site.layout.chain_id, "utility/admin", 1).close()
    assert structure(str(site.folder / "plant.outbox")) == structure(str(tmp_path / "new"))


@pytest.mark.full
@pytest.mark.parametrize("release", [*RELEASES][1:], indirect=True)
def test_what_the_release_left_open_under_protocol_2_goes_on(site, user, answers):
    _, (listed,) = user.ask("approval list --all")
    statuses = [each["status"] for each in listed["approvals"]]
    assert sorted(statuses) == sorted(["open", "executed", "declined", "withdrawn"] * 2)
    (site.folder / "warm.csv").write_text("2026-03-01T09:40Z,9.0\n2026-03-01T10:00Z,9.0\n")
    pruned = "--samples trip.csv --reason slip --as maintenance/admin"
    user.run(f"""
        approval approve 4 --as maintenance/lead
        twin correct old-box temperature 2026-03-01T08:05Z 9.25 {pruned}
    """)
    recorded = user.run("twin record old-box temperature --csv warm.csv --as maintenance/admin")
    assert user.ask("twin get old-offered")[1][0]["owner"] == "maintenance"
    _, (totals,) = user.ask(f"twin totals old-box temperature {story.MARCH}")
    assert [(each["sum"], each["corrections"]) for each in totals["totals"]] == [(45.75, 2)]
    assert "utility/cold@1 fired 1 time" in recorded


def test_backups_are_restored_and_extended(site, user, answers):
    user.run("""
        node restore first-backup --id utility-2 --dir restored/first --no-content
        node audit restored/first
        twin create after-the-upgrade
        node backup --node utility-1 backup
    """)
    statement = "consortium recover statement --key D/keys/utility.admin.key"
    heights = []
    for backup in ("first-backup", "backup"):  # this executes it, and checks its certificates
        code, (stated,) = user.ask(f"{statement} --data {backup} --out {backup}.statement")
        assert code == 0, stated
        heights.append(stated["committed_height"])
    assert 0 < heights[0] < site.height < heights[1]


def test_the_release_reads_a_data_folder_of_its_format_and_refuses_any_other(
    site, user, answers, release
):
    """If this fails, what a node stores has changed, and its format has not. It ends the nodes."""
    user.run("twin set new-tank last=1 secret=2 --for member:maintenance\n devnet down")
    released = (site.folder / "released/utility-1/data/folder").read_text()
    with program(release, site.folder) as earlier:
        code, (report,) = earlier.ask("node audit D/nodes/utility-1/data")
    if re.search(rf"^format {FORMAT.version}\b", released, re.MULTILINE):
        assert (code, report["findings"]) == (0, [])
    else:
        assert f"says 'format {FORMAT.version}'" in str(report["findings"])

"""The private series that a release stored open whole: in a node, a mirror and each kind of file.

The release itself writes everything, answers the questions, and stops. Then this code takes over.
"""

import asyncio
import shutil
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from tests.integration.releases import story
from tests.integration.releases.answers import differences, get, is_served
from tests.support.cli.user import until
from tests.support.nodes.accounts import same_head
from tests.support.releases.programs import RELEASES, ROOT, Program, program
from twinledger.devnet.control import take_down
from twinledger.devnet.layout import Layout

pytestmark = [
    pytest.mark.full,
    pytest.mark.parametrize("release", [*RELEASES][2:], indirect=True),
    pytest.mark.timeout(1200),
]

FILES = {
    "cold.rule": 'rule cold for twin "box" when telemetry.heat > 8 for 10m then raise warm\n',
    "sealed.csv": """2026-03-01T08:00Z,5.0
2026-03-01T08:05Z,95.0
2026-03-01T08:20Z,9.0
2026-03-01T08:25Z,4.5
""",
    "unsealed.csv": "2026-03-02T08:00Z,0.30000000000000004\n",
}
HEAT = [5.0, 9.5, 9.0, 4.5, 0.30000000000000004, 6.25]
"""Only the last is of the second period, which maintenance reads too."""
SHOCK = [5.0, 95.0, 9.0, 4.5]
OWNER, BOTH = ["member:utility"], ["member:maintenance", "member:utility"]
MIRROR = "--dir M --node utility-1 --require-login"
SETTINGS = "D/nodes/utility-1/node.toml"
AS_MAINTENANCE = "--as maintenance/admin --node maintenance-1"
NODE_QUESTIONS = [
    "twin get box",
    "twin history box",
    "twin corrections box heat",
    *(f"twin samples box {series}" for series in ("heat", "shock")),
    *(f"twin totals box {series} {story.MARCH}" for series in ("heat", "shock")),
    f"twin totals box heat {story.MARCH} --hourly",
    f"twin samples box heat {AS_MAINTENANCE}",
]
REST_QUESTIONS = [
    "alarms",
    "alarm-groups",
    "twins/box",
    "twins?heat.gt=6",
    "twins/box/samples/telemetry/heat",
    "twins/box/samples/telemetry/shock",
    "twins/box/totals/heat?from=2026-03-01T00:00Z&to=2026-03-04T00:00Z",
    "corrections?twin=box",
]
FILL_OUTBOX = """
import asyncio
from twinledger.client import Identity
from twinledger.connectors import Outbox, Reading
async def put():
    admin = Identity.load("D/keys/utility.admin.key")
    privacy = {"readers": ["member:maintenance"], "keep": "40y"}
    async with Outbox("plant.outbox", profile="D/profile.toml", identity=admin, **privacy) as box:
        await box.put([Reading("van", "fuel", 1_772_352_000_000_000 + n, n / 4) for n in range(5)])
asyncio.run(put())
"""
"""The twin `van` has nothing private yet, so only the outbox knows the readers."""


@dataclass
class Site:
    """The folder in which a release has worked, and what it answered there."""

    folder: Path
    height: int = 0
    answers: dict[str, Any] = field(default_factory=dict)

    def catch_up(self, user: Program, mirror: str) -> None:
        height = asyncio.run(same_head(Layout.load(self.folder / "D")))
        until(lambda: is_served(f"{mirror}/api/v1/blocks/{height}"), "the mirror")
        until(lambda: lake_of(user)["samples"] == len(HEAT + SHOCK), "the private samples")
        until(lambda: peaks_of_checked_alarms(mirror) == [9.5], "the corrected alarm")

    def ask(self, user: Program, mirror: str) -> dict[str, Any]:
        """Returns the answers of the nodes and the mirror, by question."""
        self.catch_up(user, mirror)
        answers = {line: user.ask(line) for line in NODE_QUESTIONS}
        return answers | {path: get(f"{mirror}/api/v1/{path}") for path in REST_QUESTIONS}

    def changed(self, answers: dict[str, Any], questions: list[str]) -> list[str]:
        stored = {question: self.answers[question] for question in questions}
        return [*differences(stored, answers, self.height)]


def answer(user: Program, line: str) -> Any:
    code, documents = user.ask(line)
    assert code == 0, (line, documents)
    return documents[0]


def terms_of(user: Program, twin_id: str) -> dict[str, list[tuple[list[str], int]]]:
    """Returns the readers and retention of each period, for a twin without public samples."""
    twin = answer(user, f"twin get {twin_id}")
    assert twin["series"] == []
    return {
        series["name"]: [(period["readers"], period["keep_days"]) for period in series["bindings"]]
        for series in twin["private_series"]
    }


def lake_of(user: Program) -> dict[str, Any]:
    return user.ask("mirror status --dir M")[1][0]["private_samples"] or {"samples": 0}


def peaks_of_checked_alarms(mirror: str) -> list[float]:
    _, alarms = get(f"{mirror}/api/v1/alarms")
    return [alarm["episode"]["peak"] for alarm in alarms.get("items", []) if alarm["seen_at_us"]]


def fill(site: Site, old: Program) -> None:
    for name, text in FILES.items():
        (site.folder / name).write_text(text)
    old.run("devnet up --nodes 2 --dir D --detach --no-mirror")
    old.run("mirror login add ana utility/admin --dir M", story.PASSWORD)
    old.run("""
        twin create van
        twin create box
        rule add cold.rule --accept
        twin record box heat --csv sealed.csv --for member:utility
        twin record box shock --csv sealed.csv --for member:utility --keep 50y
        twin correct box heat 2026-03-01T08:05Z 9.5 --reason 'decimal slip'
    """)
    with old.mirror(MIRROR) as mirror:
        until(lambda: lake_of(old)["samples"] == 8, "the first day")
        old.run("""
            mirror seal --dir M
            twin share box heat member:maintenance
            twin record box heat --csv unsealed.csv
            twin record box heat 6.25
        """)
        site.answers = site.ask(old, mirror) | {"lake": lake_of(old)}
    site.height = asyncio.run(same_head(Layout.load(site.folder / "D")))
    old.run(f"""
        node backup --node utility-1 --content {SETTINGS} backup
        export box.zip --prefix box --samples
        devnet down
    """)
    old.execute(FILL_OUTBOX)


@pytest.fixture(scope="module")
def site(release, tmp_path_factory) -> Iterator[Site]:
    made = Site(tmp_path_factory.mktemp("private"))
    try:
        with program(release, made.folder) as old:
            fill(made, old)
        yield made
    finally:
        take_down(made.folder / "D")


@pytest.fixture(scope="module")
def user(site) -> Iterator[Program]:
    """This code, whose nodes run in the release's folder."""
    with program(ROOT, site.folder) as current:
        current.run("devnet up --dir D --detach --no-mirror")
        yield current


@pytest.fixture(scope="module")
def answers(site: Site, user: Program) -> dict[str, Any]:
    with user.mirror(MIRROR) as mirror:
        return site.ask(user, mirror)


def test_the_release_has_stored_something_of_every_kind(site: Site):
    assert {site.answers[line][0] for line in NODE_QUESTIONS} == {0}
    assert {site.answers[path][0] for path in REST_QUESTIONS} == {200}
    assert site.answers["twin samples box heat"][1][0]["values"] == HEAT
    assert site.answers[f"twin samples box heat {AS_MAINTENANCE}"][1][0]["values"] == HEAT[-1:]
    (alarm,) = site.answers["alarms"][1]["items"]
    assert (alarm["state"], alarm["is_private"]) == ("open", True)
    assert site.answers["lake"]["unsealed_days"] == 1
    assert [*site.folder.glob("M/lake/*/samples-*.parquet")]


def test_the_nodes_give_the_same_samples_and_totals(site: Site, user: Program, answers):
    assert site.changed(answers, NODE_QUESTIONS) == []
    assert terms_of(user, "box") == {"heat": [(OWNER, 0), (BOTH, 0)], "shock": [(OWNER, 18_263)]}


def test_the_mirror_gives_the_same_samples_totals_and_alarms(site: Site, user: Program, answers):
    assert site.changed(answers, REST_QUESTIONS) == []
    assert answer(user, "mirror check --dir M")["findings"] == []


def test_the_mirror_seals_the_day_that_the_release_left_unsealed(site: Site, user, answers):
    with user.mirror(MIRROR) as mirror:
        site.catch_up(user, mirror)
        user.run("mirror seal --dir M")
        until(lambda: lake_of(user)["unsealed_days"] == 0, "the seal's block in the lake")
        assert site.changed(site.ask(user, mirror), NODE_QUESTIONS + REST_QUESTIONS) == []


def test_the_outbox_delivers_its_waiting_readings_in_private(user: Program, answers):
    assert user.call("outbox_status")["waiting"] == 5
    user.call("use_outbox", [], [], {}, True)
    status = user.call("outbox_status")
    assert (status["waiting"], status["recorded"], status["rejected"]) == (0, 5, 0)
    assert answer(user, "twin samples van fuel")["values"] == [n / 4 for n in range(5)]
    assert terms_of(user, "van") == {"fuel": [(BOTH, 14_610)]}


def test_the_backups_content_is_restored_before_and_after_its_encryption(
    site: Site, user: Program, answers
):
    """No other member holds the first period, and no mirror gives a node anything back."""
    shutil.copytree(site.folder / "backup", site.folder / "extended")
    user.run(f"node backup --node utility-1 --content {SETTINGS} extended")
    for backup in ("extended", "backup"):
        user.run("devnet kill utility-1 --dir D")
        for name in ("content", "content-keys"):
            shutil.rmtree(site.folder / "D/nodes/utility-1" / name)
        user.run(f"node restore {backup} --content {SETTINGS}\n devnet restart utility-1 --dir D")
        until(lambda: user.ask("twin samples box shock")[0] == 0, "the node's content")
        restored = {line: user.ask(line) for line in NODE_QUESTIONS}
        assert site.changed(restored, NODE_QUESTIONS) == []


def test_the_archive_is_imported_with_its_samples_in_private(site: Site, tmp_path: Path):
    with program(ROOT, tmp_path) as importer:
        try:
            importer.run(f"""
                devnet up --nodes 1 --dir D --detach --no-mirror
                import {site.folder / "box.zip"} --yes
            """)
            assert answer(importer, "twin samples box heat")["values"] == HEAT
            assert answer(importer, "twin samples box shock")["values"] == SHOCK
            terms = terms_of(importer, "box")
        finally:
            take_down(tmp_path / "D")
    assert terms == {"heat": [(OWNER, 0)], "shock": [(OWNER, 18_263)]}

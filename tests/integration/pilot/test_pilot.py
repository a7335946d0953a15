"""Four companies on 1.0.0 upgrade and use what 1.1 adds, while nodes crash and writers write."""

import asyncio
import signal
import struct
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from tests.integration.pilot import story
from tests.integration.pilot.crashes import Crashes
from tests.integration.pilot.readings import days_ago, measured, totals_of
from tests.integration.pilot.story import SLIP_AT, Pilot
from tests.support.cli.pages import terminal_in
from tests.support.cli.user import WITHIN_S
from tests.support.clients.drivers import running_driver
from tests.support.mirror.browser import launched, watched
from tests.support.mirror.mirror_run import MirrorRun
from tests.support.mirror.receiving import Receiving
from tests.support.nodes.accounts import same_head
from tests.support.proofs.files import ProofFile
from tests.support.proofs.html_verifier import HtmlVerifier
from tests.support.releases.programs import ROOT, program, unpack
from twinledger.client import connect_sync

pytestmark = [pytest.mark.full, pytest.mark.timeout(3600)]

SEED = 1
NODES = ("utility-1", "maintenance-1", "sensors-1", "regulator-1", "plant-1")


@dataclass
class Ending:
    """The running consortium after the story, with its writers stopped."""

    pilot: Pilot
    mirror: MirrorRun
    receiver: Receiving
    acknowledged: dict[str, int]

    def ledger_at(self, node: str) -> Any:
        """Returns a client that asks only this node."""
        layout = self.pilot.layout
        entry = layout.node(node)
        return connect_sync(
            entry.client_address,
            profile=layout.profile,
            identity=layout.identity(f"{entry.member}/admin"),
            discover=False,
            timeout_seconds=WITHIN_S,
        )


@pytest.fixture(scope="module")
def ending(tmp_path_factory) -> Iterator[Ending]:
    with launched():
        pass  # without Chromium, skip before the story and not in its middle
    release = unpack("1.0.0", tmp_path_factory.mktemp("release"))
    folder = tmp_path_factory.mktemp("pilot")
    with ExitStack() as stack:
        go = stack.enter_context(running_driver("go"))
        terminal = stack.enter_context(terminal_in(folder))  # its exit takes the devnet down
        receiver = stack.enter_context(Receiving())
        old, new, *writers = (
            stack.enter_context(program(it, folder)) for it in [release, ROOT] * 2
        )
        pilot = Pilot(folder, old, new, Crashes(folder / "D", *writers, SEED))

        story.record_earlier_blocks(release, folder)
        old.run("devnet up --dir D --detach --no-mirror")
        with old.mirror(f"--dir mirror {' '.join(story.MIRROR_OPTIONS)}"):
            pilot.crashes.start_writers()
            story.work_on_the_release(pilot)
            story.upgrade_nodes(pilot)
            pilot.await_mirror_now()
        mirror = stack.enter_context(story.upgraded_mirror(pilot))
        story.vote_for_protocol_2(pilot)
        story.admit_delegate(pilot)
        story.import_spreadsheet(pilot)
        story.correct_reading(pilot)
        mirror.stop(signal.SIGKILL)
        mirror.start()
        story.offer_pack(pilot)
        story.buy_pack(pilot, mirror)
        story.subscribe(pilot, receiver)
        story.use_pack(pilot, receiver)
        story.join(pilot, terminal)
        story.write_from_go(pilot, go)
        story.prove_old_capacity(pilot)

        acknowledged = pilot.crashes.stop_writers()
        pilot.await_mirror(asyncio.run(same_head(pilot.layout)))
        yield Ending(pilot, mirror, receiver, acknowledged)


def time_of(us: int) -> datetime:
    return datetime.fromtimestamp(us / 1e6, UTC)


def test_every_node_has_crashed_and_so_have_leaders_of_both_releases(ending: Ending):
    crashes = ending.pilot.crashes.history
    assert len(crashes) == 13
    assert {(each.led, each.upgraded) for each in crashes} >= {(True, False), (True, True)}
    assert {each.node for each in crashes} == {*NODES}


def test_the_mirror_has_a_year_of_each_company_in_blocks_of_ten_months(ending: Ending):
    query = "SELECT time_us, number FROM samples WHERE twin_id = ? AND series = ? ORDER BY 1"
    expected = {(twin, "temperature"): measured(twin, 375, 6) for twin in story.TWINS.values()}
    expected["pack-7", "temperature"] = story.temperatures_of_pack()
    for series, readings in expected.items():
        rows = ending.pilot.sql(query, *series)
        assert [(time_of(us), value) for us, value in rows] == [*readings.items()], series
    [(first_us, last_us)] = ending.pilot.sql("SELECT min(time_us), max(time_us) FROM blocks")
    assert (time_of(last_us) - time_of(first_us)).days == 300


def test_the_spreadsheet_adds_its_new_readings_once_at_their_times_in_utc(ending: Ending):
    with ending.ledger_at("sensors-1") as ledger:
        for series, expected in (
            ("temperature", measured("pack-7", 9, 1)),
            ("current", measured("current", 5, 1)),
        ):
            samples = ledger.twins.samples("pack-7", series, days_ago(9), days_ago(0))
            assert [(time_of(us), value) for us, value in samples] == [*expected.items()]


@pytest.mark.parametrize("period", ["hour", "day", "month"])
def test_the_totals_follow_the_correction_of_a_reading_of_the_release(ending: Ending, period: str):
    expected = totals_of(story.temperatures_of_pack(), period)
    rows = ending.pilot.sql(
        """SELECT from_us, count, min, max, sum FROM totals
        WHERE twin_id = 'pack-7' AND series = 'temperature' AND period = ?""",
        period,
    )
    assert {time_of(us): tuple(totals) for us, *totals in rows} == expected

    start = max(each for each in expected if each <= SLIP_AT)
    next_month = (start + timedelta(days=31)).replace(day=1)
    end = {"hour": start + timedelta(hours=1), "day": start + timedelta(1)}.get(period, next_month)
    line = f"twin totals pack-7 temperature --from {start.isoformat()} --to {end.isoformat()}"
    (totals,) = ending.pilot.answer(line)["totals"]
    figures = tuple(totals[name] for name in ("count", "min", "max", "sum", "corrections"))
    assert figures == (*expected[start], 1)
    assert totals["min"] == story.RIGHT


def test_the_pack_is_sold_once_by_seller_and_buyer_and_its_rules_fire_afterwards(ending: Ending):
    assert ending.pilot.answer("twin get pack-7")["owner"] == "maintenance"
    query = "SELECT kind, authors FROM updates WHERE twin_id = 'pack-7' ORDER BY version"
    updates = [(kind, sorted(authors.split())) for kind, authors in ending.pilot.sql(query)]
    sale = ("TWIN_TRANSFERRED", ["maintenance/ben", "utility/admin"])
    assert updates[updates.index(sale) :] == [
        sale,
        ("SAMPLES_RECORDED", ["maintenance/admin"]),
        ("EVENT_RAISED", ["utility/warranty@1"]),
        ("TWIN_UPDATED", ["maintenance/admin"]),
        ("EVENT_RAISED", ["utility/watchdog@1"]),
    ]


def test_the_overload_and_the_silence_arrive_by_webhook_with_a_valid_signature(ending: Ending):
    events = ending.receiver.first_copies()
    assert [each["type"] for each in events] == ["alarm.raised"] * 2
    assert [[each["data"][key] for key in ("twin", "name", "value")] for each in events] == [
        ["pack-7", "overloaded", 62.5],
        ["pack-7", "unheard", None],
    ]


def test_an_outsider_verifies_the_old_capacity_in_a_browser_but_no_altered_one(ending: Ending):
    pilot = ending.pilot
    file = ProofFile("", (pilot.folder / "capacity.proof").read_bytes(), pilot.layout.chain_id)
    altered = file.raw.replace(struct.pack(">d", 98.5), struct.pack(">d", 99.5))
    assert altered != file.raw
    with launched() as browser, watched(browser.new_context(offline=True).new_page()) as page:
        verifier = HtmlVerifier(page)
        assert verifier.check(file) == "PROVEN"
        overview = " ".join(verifier.texts("#answer > p, #overview p"))
        assert "the ledger held 98.5 as pack-7's capacity." in overview
        assert verifier.check(replace(file, raw=altered)) == "NOT PROVEN"


@pytest.mark.parametrize("node", NODES)
def test_every_acknowledged_write_is_on_each_node_exactly_once(ending: Ending, node: str):
    samples, increments = ending.acknowledged["record"], ending.acknowledged["count"]
    with ending.ledger_at(node) as ledger:
        ledger.linearize()
        assert ledger.twins.samples("record", "level").values == [*range(1, samples + 1)]
        counter, valve = ledger.twins.get("count"), ledger.twins.get("valve-1")
    assert (counter.reported, counter.version) == ({"count": increments}, 1 + increments)
    assert (valve.owner, valve.reported) == ("plant", {"open": True, "cycles": story.GO_WRITES})


def test_every_acknowledged_write_is_in_the_mirror_exactly_once(ending: Ending):
    def numbers(table: str, twin: str) -> list[float]:
        query = f"SELECT number FROM {table} WHERE twin_id = ? AND number NOTNULL ORDER BY version"
        return [number for (number,) in ending.pilot.sql(query, twin)]

    assert numbers("samples", "record") == [*range(1, ending.acknowledged["record"] + 1)]
    assert numbers("changes", "count") == [*range(1, ending.acknowledged["count"] + 1)]
    assert numbers("changes", "valve-1") == [*range(1, story.GO_WRITES + 1)]


def test_five_nodes_and_the_mirror_have_one_head_and_pass_their_audits(ending: Ending):
    pilot = ending.pilot
    height = asyncio.run(same_head(pilot.layout))
    pilot.await_mirror(height)
    [(head,)] = pilot.sql("SELECT hash FROM blocks WHERE height = ?", height)
    _, (status,) = pilot.new.ask("devnet status --dir D")
    assert {each["name"]: each["head"] for each in status["nodes"]} == dict.fromkeys(NODES, head)
    pilot.type("mirror check --dir mirror")
    assert [line for line in ending.mirror.logged() if line["level"] == "error"] == []
    for node in pilot.layout.nodes:
        pilot.new.run(f"""
            devnet kill {node.name} --dir D
            node audit {pilot.layout.node_folder(node)}/data
            devnet restart {node.name} --dir D
        """)

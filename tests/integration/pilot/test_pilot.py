"""Four companies go from 1.0.0 through each release to this one, and a fifth joins: `story.py`."""

import asyncio
import csv
import struct
import warnings
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from pyiceberg.table import StaticTable

from tests.integration.pilot import release_1_1, release_1_2
from tests.integration.pilot.joining import GO_WRITES, WEAR
from tests.integration.pilot.readings import days_ago, measured, totals_of
from tests.integration.pilot.release_1_0 import SLIP_AT, TWINS
from tests.integration.pilot.release_1_2 import OWNER, PEAK, TRIP, meter_time, on_trip
from tests.integration.pilot.story import Ending, play
from tests.support.cli.user import until
from tests.support.mirror.browser import launched, watched
from tests.support.mirror.public_site import get
from tests.support.nodes.accounts import same_head
from tests.support.proofs.files import ProofFile
from tests.support.proofs.html_verifier import HtmlVerifier
from twinledger.client import LedgerError, LedgerWarning

pytestmark = [pytest.mark.full, pytest.mark.timeout(3600)]

NODES = ("utility-1", "maintenance-1", "sensors-1", "regulator-1", "plant-1")
MINUTE_US = 60_000_000


@pytest.fixture(scope="module")
def ending(tmp_path_factory) -> Iterator[Ending]:
    with ExitStack() as stack:
        yield play(stack, tmp_path_factory.mktemp("pilot"))


def time_of(us: int) -> datetime:
    return datetime.fromtimestamp(us / 1e6, UTC)


def test_every_node_has_crashed_and_so_have_leaders_of_all_releases(ending: Ending):
    crashes = ending.pilot.crashes.history
    assert {it.release for it in crashes if it.led} == {it.for_nodes for it in ending.releases}
    assert {each.node for each in crashes} == {*NODES}


def test_four_kills_fall_into_the_join(ending: Ending):
    victims, progress = zip(*ending.join.kills, strict=True)
    assert victims[1:] == ("plant-1", "maintenance-1", "plant-1")
    assert all(each.snapshot_files for each in progress)
    assert [each.has_state for each in progress] == [False, False, True, True]
    assert 0 < progress[2].private_files < progress[3].private_files < len(WEAR) / 6


# What the companies did on the earlier releases.


def test_the_mirror_has_a_year_of_each_company_in_blocks_of_ten_months(ending: Ending):
    query = "SELECT time_us, number FROM samples WHERE twin_id = ? AND series = ? ORDER BY 1"
    expected = {(twin, "temperature"): measured(twin, 375, 6) for twin in TWINS.values()}
    expected["pack-7", "temperature"] = release_1_1.temperatures_of_pack()
    for series, readings in expected.items():
        rows = ending.pilot.sql(query, *series)
        assert [(time_of(us), value) for us, value in rows] == [*readings.items()], series
    [(first_us, last_us)] = ending.pilot.sql("SELECT min(time_us), max(time_us) FROM blocks")
    assert (time_of(last_us) - time_of(first_us)).days == 300


def test_the_spreadsheet_adds_its_new_readings_once_at_their_times_in_utc(ending: Ending):
    with ending.pilot.ledger_at("sensors-1") as ledger:
        for series, expected in (
            ("temperature", measured("pack-7", 9, 1)),
            ("current", measured("current", 5, 1)),
        ):
            samples = ledger.twins.samples("pack-7", series, days_ago(9), days_ago(0))
            assert [(time_of(us), value) for us, value in samples] == [*expected.items()]


@pytest.mark.parametrize("period", ["hour", "day", "month"])
def test_the_totals_follow_the_correction_of_a_reading_of_the_release(ending: Ending, period: str):
    expected = totals_of(release_1_1.temperatures_of_pack(), period)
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
    assert totals["min"] == release_1_1.RIGHT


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
    events = [it for it in ending.receiver.first_copies() if it["data"].get("twin") == "pack-7"]
    raised = [it["data"] for it in events if it["type"] == "alarm.raised"]
    assert [(it["name"], it["value"]) for it in raised] == [("overloaded", 62.5), ("unheard", None)]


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


# What they did on this release.


def private_series(ending: Ending) -> dict[tuple[str, str], dict[str, dict[datetime, Any]]]:
    """Returns the samples that each member may read of each private series."""

    def read_by(samples: dict[datetime, Any], *members: str) -> dict[str, dict[datetime, Any]]:
        return dict.fromkeys(members, samples)

    def leg(start: str, end: str) -> dict[datetime, float]:
        return {at: it for at, it in (TRIP | PEAK).items() if on_trip(start) <= at < on_trip(end)}

    flow = {meter_time(it): it for it in range(1, ending.acknowledged["meter-3"] + 1)}
    lift, owner = release_1_2.private_temperatures_of_lift(), "maintenance"
    mechanic = {release_1_2.VISITED_AT: release_1_2.KEPT_SECRET}
    return {
        ("lift-2", "temperature"): read_by(lift, owner, "utility"),
        ("cabin-2", "mechanic"): read_by(mechanic, owner, "utility"),
        ("cabin-2", "noise"): read_by(measured("noise", 5, 3), *TWINS, "plant"),
        ("cabin-2", "wear"): read_by(WEAR, owner, "plant"),
        ("gauge-9", "current"): read_by(measured("drift", 5, 3), "regulator", "sensors"),
        ("meter-3", "flow"): read_by(flow, owner, "sensors", "utility"),
        ("box-2", "temperature"): {
            owner: TRIP | PEAK,
            "sensors": leg("08:00", "10:00"),
            "regulator": leg("10:00", "23:00"),
        },
    }


def samples_or_code(ledger: Any, twin: str, series: str) -> Any:
    try:
        with warnings.catch_warnings(action="ignore", category=LedgerWarning):  # of other legs
            samples = ledger.twins.samples(
                twin, series, days_ago(5 if twin in TWINS.values() else 99)
            )
    except LedgerError as error:
        return error.code
    assert {gap.kind for gap in samples.gaps} <= ({"private"} if twin == "box-2" else set())
    return sorted((time_of(us), value) for us, value in samples)


@pytest.mark.parametrize("node", NODES)
def test_a_node_has_each_private_sample_of_its_member_once_and_no_other(ending: Ending, node: str):
    member, series = node.removesuffix("-1"), private_series(ending)
    with ending.pilot.ledger_at(node) as ledger:
        ledger.linearize()
        operated = ledger.node(ending.pilot.layout.node(node).client_address)
        until(lambda: not operated.status().private_series.missing_files, "all files")
        for name, readers in series.items():
            expected = sorted(readers[member].items()) if member in readers else "SERIES_IS_PRIVATE"
            assert samples_or_code(ledger, *name) == expected, name
        assert samples_or_code(ledger, "cabin-2", "badge") == "SERIES_ERASED"
        collections = operated.status().private_series.collections
    legs = [{"maintenance", each} for each in series.pop(("box-2", "temperature"))]
    lists_of_readers = {frozenset(each) for each in (*series.values(), *legs)}
    assert collections == sum(member in each for each in lists_of_readers)


def test_the_iceberg_tables_have_the_samples_that_the_mirror_may_read(ending: Ending):
    def rows(table: str, condition: str = "true") -> list[tuple[Any, ...]]:
        scan = StaticTable.from_metadata(str(ending.pilot.folder / "lake" / table)).scan(condition)
        return sorted(
            (it["twin"], it["series"], it["time"], it["text"] or it["number"])
            for it in scan.to_arrow().to_pylist()
        )

    def is_written() -> bool:
        tables = ending.pilot.answer("mirror status --dir mirror")["iceberg"]
        return tables["private_samples"] >= len(private) and tables["public_height"] >= height

    private = sorted(
        (*name, *sample)
        for name, readers in private_series(ending).items()
        for sample in readers.get("maintenance", {}).items()
    )
    [(height,)] = ending.pilot.sql("SELECT max(height) FROM samples")
    until(is_written, "the tables", every_s=1)
    assert rows("private_samples") == private
    pack = rows("public_samples", "twin = 'pack-7' and series = 'temperature'")
    assert [each[2:] for each in pack] == [*release_1_1.temperatures_of_pack().items()]
    boiler = [value for *_, value in rows("public_samples", "twin = 'boiler-1'")]
    assert boiler == [*range(1, ending.acknowledged["boiler-1"] + 1)]


def test_no_private_value_is_in_a_data_folder_a_log_or_the_sql_database(ending: Ending):
    pilot = ending.pilot
    secrets = [it.encode() for it in (release_1_2.KEPT_SECRET, release_1_2.ERASED_SECRET)]
    folders = [pilot.layout.node_folder(each) for each in pilot.layout.nodes]
    files = [it for folder in folders for it in folder.rglob("*") if it.is_file()]
    for file in (*files, *pilot.folder.glob("*.log"), *pilot.folder.glob("mirror/mirror.sqlite*")):
        with suppress(FileNotFoundError):  # the nodes go on tidying up
            assert not any(each in file.read_bytes() for each in secrets), file
    for twin, series in private_series(ending):
        query = "SELECT 1 FROM samples WHERE twin_id = ? AND series = ? AND time_us >= ?"
        since = days_ago(5 if twin in TWINS.values() else 99)
        assert pilot.sql(query, twin, series, since.timestamp() * 1e6) == []


def test_the_erasure_is_proven_and_the_corrected_days_are_sealed_and_provable(ending: Ending):
    pilot, chain_id = ending.pilot, ending.pilot.layout.chain_id.hex()
    pilot.installed.run(f"verify erased.proof --chain-id {chain_id}")
    release_1_2.seal(pilot)
    period = f"--from {days_ago(4).isoformat()} --to {days_ago(3).isoformat()}"
    pilot.type(f"twin totals lift-2 temperature {period} --proof lift.proof {OWNER}")
    _, (verdict,) = pilot.installed.ask(f"verify lift.proof --chain-id {chain_id}")
    whole = verdict["facts"]["totals"]
    expected = totals_of(release_1_2.private_temperatures_of_lift(), "day")[days_ago(4)]
    assert tuple(whole[it] for it in ("count", "min", "max", "sum", "corrections")) == (
        *expected,
        1,
    )
    assert (verdict["proven"], verdict["facts"]["authors"]) == (True, [])


@pytest.mark.parametrize(("box", "owner"), [("box-1", "utility"), ("box-2", "maintenance")])
def test_an_alarm_has_the_late_peak_and_the_minutes_of_each_carrier(ending, box: str, owner: str):
    listed = ending.pilot.answer(f"alarm list --twin {box} --dir mirror --as {owner}/admin")
    (group,) = (it for it in listed["items"] if it["newest"]["name"] != "rule-failed")
    alarm, episode = group["newest"], group["newest"]["episode"]
    assert (group["count"], alarm["state"], episode["peak"]) == (1, "open", *PEAK.values())
    assert [time_of(episode[it]) for it in ("start_us", "end_us")] == [
        on_trip("09:40"),
        on_trip("10:30"),
    ]
    minutes = {it["member"]: it["held_us"] / MINUTE_US for it in alarm["custodians"]}
    assert minutes == {"sensors": 20, "regulator": 30}


def test_an_outsider_sees_in_a_browser_who_had_each_box_during_its_alarm(ending: Ending):
    pilot = ending.pilot
    with launched() as browser, watched(browser.new_context(offline=True).new_page()) as page:
        verifier = HtmlVerifier(page)
        for box in ("box-1", "box-2"):
            file = ProofFile(
                "", (pilot.folder / f"{box}.proof").read_bytes(), pilot.layout.chain_id
            )
            assert verifier.check(file) == "PROVEN"
            answer = " ".join(verifier.texts("#answer > p, #overview p"))
            assert "50 minutes, peak 14.5" in answer
            assert "with sensors for 20 minutes and regulator for 30 minutes." in answer
            altered = file.raw.replace(struct.pack(">d", 14.5), struct.pack(">d", 7.5))
            assert altered != file.raw
            assert verifier.check(replace(file, raw=altered)) == "NOT PROVEN"


def test_the_contract_binds_the_buyer_and_the_label_shows_the_quarantine(ending: Ending):
    pilot = ending.pilot
    custody = pilot.answer("twin custody box-1")
    assert (custody["owner"], custody["custodian"]) == ("utility", "regulator")
    assert [(it["receiver"], time_of(it["since_us"])) for it in custody["entries"]] == [
        ("sensors", on_trip("08:00")),
        ("regulator", on_trip("10:00")),
    ]
    for release in ending.releases[2:]:
        code, _, errors = release.for_story.call("command", "twin set box-1 quality=good")
        assert (code, "PARTY_MISSING" in errors) == (1, True), errors
    (label,) = csv.DictReader((pilot.folder / "labels.csv").read_text().splitlines())
    page = get(label["address"]).text
    assert ("Needs attention" in page, "quarantined" in page) == (True, True)


# What holds for the whole ledger.


def test_the_released_verifier_and_connector_work_after_the_vote(ending: Ending):
    release_1_2.check_released_verifier(ending.pilot, ending.releases[2].for_story)
    status = ending.connector.status()
    counts = [status[it] for it in ("recorded", "waiting", "rejected", "discarded")]
    assert counts == [ending.acknowledged["boiler-1"], 0, 0, 0]


@pytest.mark.parametrize("node", NODES)
def test_every_acknowledged_write_is_on_each_node_exactly_once(ending: Ending, node: str):
    """The newcomer has no block from before its snapshot, but it has the totals."""
    with ending.pilot.ledger_at(node) as ledger:
        ledger.linearize()
        for twin, series in (("record", "level"), ("boiler-1", "temperature")):
            numbers = [*range(1, ending.acknowledged[twin] + 1)]
            it = ledger.twins.totals(twin, series, datetime(2026, 1, 1, tzinfo=UTC), days_ago(-1))
            assert (it.count, it.min, it.max, it.sum) == (
                len(numbers),
                1,
                numbers[-1],
                sum(numbers),
            )
            assert node == "plant-1" or ledger.twins.samples(twin, series).values == numbers
        counter, valve = ledger.twins.get("count"), ledger.twins.get("valve-1")
    increments = ending.acknowledged["count"]
    assert (counter.reported, counter.version) == ({"count": increments}, 1 + increments)
    assert (valve.owner, valve.reported) == ("plant", {"open": True, "cycles": GO_WRITES})


def test_every_acknowledged_write_is_in_the_mirror_exactly_once(ending: Ending):
    def numbers(table: str, twin: str) -> list[float]:
        query = f"SELECT number FROM {table} WHERE twin_id = ? AND number NOTNULL"
        return [number for (number,) in ending.pilot.sql(f"{query} ORDER BY version, number", twin)]

    for table, twin in (("samples", "record"), ("samples", "boiler-1"), ("changes", "count")):
        assert numbers(table, twin) == [*range(1, ending.acknowledged[twin] + 1)], twin
    assert numbers("changes", "valve-1") == [*range(1, GO_WRITES + 1)]


def test_five_nodes_and_the_mirror_have_one_head_and_pass_their_audits(ending: Ending):
    pilot = ending.pilot
    height = asyncio.run(same_head(pilot.layout))
    pilot.await_mirror(height)
    [(head,)] = pilot.sql("SELECT hash FROM blocks WHERE height = ?", height)
    _, (status,) = pilot.installed.ask("devnet status --dir D")
    assert {each["name"]: each["head"] for each in status["nodes"]} == dict.fromkeys(NODES, head)
    pilot.type("mirror check --dir mirror")
    assert [line for line in ending.mirror.logged() if line["level"] == "error"] == []
    for node in pilot.layout.nodes:
        pilot.installed.run(f"""
            devnet kill {node.name} --dir D
            node audit {pilot.layout.node_folder(node)}/data
            devnet restart {node.name} --dir D
        """)

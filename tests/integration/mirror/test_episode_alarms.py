"""Alarms that only a mirror has, from a real node to the command line and REST."""

import json
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime
from functools import partial

import pytest
import requests
from playwright.sync_api import expect

from tests.support.cli.user import WITHIN_S, User, until
from tests.support.mirror.browser import launched, visit
from tests.support.mirror.mirror_run import MirrorRun
from tests.support.nodes.devnets import running_devnet
from twinledger.client import connect_sync
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.limits import DAY_US, MINUTE_US
from twinledger.portal.explorer.acting.wording import effects_of

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")

START_US = 20_500 * DAY_US
RULE = 'rule cold for model "Box" when telemetry.heat > 8 for 10m then raise warm'


@pytest.fixture(scope="module")
def mirror(tmp_path_factory) -> Iterator[MirrorRun]:
    folder = tmp_path_factory.mktemp("episodes")
    with (
        running_devnet(folder / "D", protocol=3) as net,
        MirrorRun(net.layout, folder / "mirror", "--sign") as mirror,
    ):
        with ledger_of(mirror) as ledger:
            ledger.rules.add(RULE, accept=True)
        yield mirror
    assert [line for line in mirror.logged() if line["level"] == "error"] == []


def ledger_of(mirror: MirrorRun):
    return connect_sync(profile=mirror.layout.profile, identity=mirror.layout.identity(None))


def rest(mirror: MirrorRun, path: str):
    return json.loads(mirror.get(f"/api/v1{path}")[1])


def peaks_of(items):
    """A firing has no episode until the mirror has checked its readings."""
    return [it["episode"] and it["episode"]["peak"] for it in items]


def await_open(mirror: MirrorRun, twin_id: str, *peaks: float):
    def has_them() -> bool:
        items = rest(mirror, f"/alarms?twin={twin_id}").get("items")
        return items is not None and peaks_of(items) == [*peaks]

    until(has_them, f"{twin_id} has alarms with the peaks {peaks}")


def excursion(mirror: MirrorRun, twin_id: str, hour: int, peak: float, **options):
    """Twenty warm minutes, with dropouts that keep the ledger from firing."""
    values = [None if it % 5 == 4 else peak for it in range(20)] + [4.0]
    samples = [(START_US + (60 * hour + it) * MINUTE_US, x) for it, x in enumerate(values)]
    with ledger_of(mirror) as ledger:
        if not hour:
            ledger.twins.create(twin_id, model="Box")
        ledger.twins.record(twin_id, {"heat": samples}, **options)


def test_the_printed_command_closes_a_private_alarm_and_no_later_one(mirror: MirrorRun):
    user, devnet = User(TWINLEDGER_MIRROR__DIR=str(mirror.folder)), mirror.layout.path
    excursion(mirror, "vial", 0, 12.25, readers=["member:utility"])
    await_open(mirror, "vial", 12.25)
    seen = user.type("alarm", "list", "--twin", "vial", "--devnet", devnet)
    assert "20 minutes  12.25  over" in seen
    excursion(mirror, "vial", 1, 30.5)
    await_open(mirror, "vial", 30.5, 12.25)
    assert "Closed the alarms warm of vial" in user.follow(Step.CLOSE_SEEN_ALARM, seen)
    await_open(mirror, "vial", 30.5)
    history = user.type("twin", "history", "vial", "--json", "--devnet", devnet)
    assert ("close_alarm" in history, "12.25" in history) == (True, False)
    user.type("alarm", "close", "vial", "warm", "--devnet", devnet)
    await_open(mirror, "vial")
    time = user.type("alarm", "time", "cold", "--twin", "vial", "--devnet", devnet)
    assert "The condition of utility/cold held for 40 minutes." in time
    assert "4 gaps" in user.type("alarm", "episodes", "cold", "vial", "--devnet", devnet)


def test_time_out_of_range_over_erased_readings_needs_partial(mirror: MirrorRun):
    user, devnet = User(TWINLEDGER_MIRROR__DIR=str(mirror.folder)), mirror.layout.path
    excursion(mirror, "ampoule", 0, 12.25, readers=["member:utility"])
    await_open(mirror, "ampoule", 12.25)
    user.type("twin", "erase", "ampoule", "telemetry/heat", "--yes", "--devnet", devnet)
    await_open(mirror, "ampoule")
    words = "alarm", "time", "cold", "--twin", "ampoule", "--devnet", devnet
    assert "--partial" in user.fail("ANSWER_INCOMPLETE", *words)
    assert "erased" in user.type(*words, "--partial")
    path = "/rules/utility/cold/time-out-of-range?twin=ampoule"
    assert rest(mirror, path)["code"] == "ANSWER_INCOMPLETE"
    assert rest(mirror, f"{path}&partial=true")["complete"] is False


def test_a_mirror_that_lacks_blocks_gives_time_out_of_range_only_as_partial(
    mirror: MirrorRun, tmp_path
):
    excursion(mirror, "barrel", 0, 9.5)
    with MirrorRun(mirror.layout, tmp_path / "stopped") as stopped:
        await_open(stopped, "barrel", 9.5)
    excursion(mirror, "barrel", 1, 9.5)
    user = User(TWINLEDGER_MIRROR__DIR=str(stopped.folder))
    words = "alarm", "time", "cold", "--twin", "barrel", "--devnet", mirror.layout.path
    assert "of the ledger's" in user.fail("ANSWER_INCOMPLETE", *words)
    assert "held for 20 minutes" in user.type(*words, "--partial")


def test_a_program_closes_a_missed_alarm_by_its_version_and_only_once(mirror: MirrorRun):
    excursion(mirror, "crate", 0, 9.5)
    await_open(mirror, "crate", 9.5)
    (alarm,) = rest(mirror, "/alarms?twin=crate")["items"]
    assert (alarm["verdict"], alarm["firings"], alarm["holds"]) == ("missed", 0, False)
    total = rest(mirror, "/rules/utility/cold/time-out-of-range?twin=crate")
    (episode,) = rest(mirror, "/twins/crate/episodes/utility/cold")["items"]
    assert (total["held_us"], episode) == (20 * MINUTE_US, alarm["episode"])

    def close(**fields):
        body = {"name": "warm", "through_version": alarm["version"], **fields}
        url = f"{mirror.url}/api/v1/twins/crate/alarms/close"
        return requests.post(url, json=body, timeout=WITHIN_S)

    assert close(seen_at_us=0).status_code == 400
    assert close().ok
    await_open(mirror, "crate")
    assert "NO_OPEN_ALARM" in close().text


def test_an_operator_sees_how_far_alarms_are_checked_and_repairs_them(mirror: MirrorRun):
    user, file = User(), mirror.folder / "private-episodes.sqlite"
    excursion(mirror, "drum", 0, 11.5)
    excursion(mirror, "flask", 0, 13.75, readers=["member:utility"])
    await_open(mirror, "drum", 11.5)
    await_open(mirror, "flask", 13.75)
    assert "checked up to height" in user.type("mirror", "status", *mirror.where)
    assert mirror.metric("mirror_alarms_problem") == 0
    user.type("mirror", "check", *mirror.where)
    mirror.stop()
    file.write_bytes(b"no database" * 100)
    with closing(sqlite3.connect(mirror.folder / "mirror.sqlite", isolation_level=None)) as it:
        it.execute("UPDATE episodes SET peak = 8.5 WHERE twin_id = 'drum'")
    findings = user.attempt("mirror", "check", *mirror.where).stdout
    assert ("drum utility/cold" in findings, file.name in findings) == (True, True)
    assert "with the rules again" in user.type("mirror", "check", "--repair", *mirror.where)
    mirror.start()
    await_open(mirror, "flask", 13.75)
    user.type("mirror", "check", *mirror.where)


@pytest.mark.parametrize("section", ["telemetry", "reported"])
def test_there_is_nothing_to_close_until_a_reading_meets_the_condition(mirror: MirrorRun, section):
    with ledger_of(mirror) as ledger:
        ledger.twins.create(twin_id := f"tank-{section}", set={"level": 1})
        text = f'rule {section} for twin "{twin_id}" when {section}.level > 8 then raise full'
        ledger.rules.add(text, accept=True)

        def write(**values):
            if section == "reported":
                ledger.twins.update(twin_id, set=values)
            else:
                now = datetime.now(UTC)
                ledger.twins.record(twin_id, {name: [(now, it)] for name, it in values.items()})

        def is_refused(**options):
            try:
                ledger.twins.close_alarm(twin_id, "full", **options)
            except LedgerError as error:
                return error.code == "NO_OPEN_ALARM"
            return False

        write(level=2)
        assert is_refused()
        write(level=9)
        fired = ledger.twins.get(twin_id).version
        write(level=10)
        assert not is_refused(through_version=fired)
        assert is_refused(through_version=fired)
        write(level=30)
        assert not is_refused()
        write(level=3, other=99)
        assert is_refused()


def test_a_missed_alarm_can_be_closed_after_its_rule_was_relaxed_and_disabled(mirror: MirrorRun):
    text = 'rule silo for twin "silo" when telemetry.heat > {} for 10m then raise smoulders'
    with ledger_of(mirror) as ledger:
        ledger.twins.create("silo")
        ledger.rules.add(text.format(8), accept=True)
        excursion(mirror, "silo", 1, 9.5)
        await_open(mirror, "silo", 9.5)
        ledger.rules.add(text.format(80), accept=True)
        ledger.rules.disable("silo")
        ledger.twins.close_alarm("silo", "smoulders")
    await_open(mirror, "silo")


def test_an_alarm_that_a_cool_reading_completes_after_a_closing_can_be_closed(mirror: MirrorRun):
    with ledger_of(mirror) as ledger:
        excursion(mirror, "keg", 0, 9.5)
        start_us = START_US + 60 * MINUTE_US
        ledger.twins.record("keg", {"heat": [(start_us, 11.0), (start_us + MINUTE_US, None)]})
        await_open(mirror, "keg", 9.5)
        ledger.twins.close_alarm("keg", "warm")
        ledger.twins.record("keg", {"heat": [(start_us + 12 * MINUTE_US, 4.0)]})
        until(lambda: rest(mirror, "/alarms?twin=keg&name=warm")["items"], "the next alarm opens")
        ledger.twins.close_alarm("keg", "warm")
        until(lambda: not rest(mirror, "/alarms?twin=keg&name=warm")["items"], "it is closed")


def test_an_alarm_that_a_dated_closing_has_left_open_can_be_closed_by_version(mirror: MirrorRun):
    excursion(mirror, "cask", 0, 9.5)
    await_open(mirror, "cask", 9.5)
    (alarm,) = rest(mirror, "/alarms?twin=cask")["items"]
    with ledger_of(mirror) as ledger:
        ledger.twins.record("cask", {"heat": [(START_US + 90_000_000, 30.0)]})
        close = partial(ledger.twins.close_alarm, "cask", "warm", through_version=alarm["version"])
        close(seen_at=alarm["seen_at_us"])
        await_open(mirror, "cask", 30.0)
        close()
    await_open(mirror, "cask")


def test_a_correction_looks_like_no_failure_and_marks_the_alarm_of_a_replaced_version(
    mirror: MirrorRun,
):
    text = 'rule urn for twin "urn" when telemetry.heat > {} for 10m then raise stews'
    with ledger_of(mirror) as ledger:
        ledger.twins.create("urn")
        ledger.rules.add(text.format(8), accept=True)
        samples = [(START_US + it * MINUTE_US, 9.5 if it < 20 else 4.0) for it in range(21)]
        ledger.twins.record("urn", {"heat": samples})
        await_open(mirror, "urn", 9.5)
        ledger.rules.add(text.format(9), accept=True)
        done = ledger.twins.correct("urn", "heat", START_US + MINUTE_US, 9.25, reason="r")
        trial = ledger.twins.correct("urn", "heat", START_US, 9.25, reason="r", dry_run=True)
    assert "a mirror judges any alarm" in str([*effects_of(trial.simulation)])
    mirror.wait_for(height := done.receipts[-1].height)
    until(lambda: rest(mirror, "/alarms?twin=urn")["items"][-1]["is_outdated"], "it is outdated")
    user = User(TWINLEDGER_MIRROR__DIR=str(mirror.folder))
    listed = user.type("alarm", "list", "--twin", "urn", "--devnet", mirror.layout.path)
    assert "urn, stews: Readings were corrected or added after the rule was replaced" in listed
    assert "20       9.5" in user.follow(Step.LIST_EPISODES, listed)
    pages = {
        "/alarms?twin=urn": "Readings were corrected or added after the rule was replaced",
        "/twins/urn": "left the alarm to the mirror",
        "/rules/utility/urn": "the ledger could not tell the duration",
        f"/blocks/{height}": "Rules left an alarm to the mirror 1 time.",
    }
    with launched() as browser:  # only now, because its event loop rules out the command line
        tab = browser.new_page()
        for path, words in pages.items():
            visit(tab, mirror.url + path)
            expect(tab.locator("main")).to_contain_text(words)
            expect(tab.locator("main")).not_to_contain_text("failed")

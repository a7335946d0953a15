"""An owner shortens the retention of samples that are recorded, and no young sample is lost."""

import asyncio
import warnings
from datetime import timedelta
from pathlib import Path

import pytest

from tests.integration.segments.writing.looking import BOTH, INSURER, refused, values
from tests.support.cli.commands import invoke
from tests.support.cli.user import User
from twinledger.client import Code, LedgerError, Permission, operations
from twinledger.client.correcting import alarm_rules, shortening
from twinledger.client.internal.writing import PrivateWrite
from twinledger.connectors import Outbox, Reading
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.limits import SECOND_US

GATEWAY = "clinic/gateway"


@pytest.fixture
def run(site):
    return lambda *words: invoke(*words, "--profile", site.profile_file())


@pytest.fixture
def copy(tmp_path):
    return tmp_path / "copy.csv"


@pytest.fixture
def while_closed(monkeypatch):
    """Runs a function after the last read of the samples, and before their erasure."""

    def install(action):
        save = shortening._save
        monkeypatch.setattr(shortening, "_save", lambda *given: (save(*given), action()))

    return install


@pytest.fixture
def aged(site, clinic, twin):
    """A twin whose pulse is kept for ever, with an old and a young sample."""
    samples = [(site.now - timedelta(100), 77), (site.now - timedelta(2), 60)]
    clinic.twins.record(twin, {"pulse": samples}, readers=INSURER)
    return twin


def test_the_shown_retention_is_true_of_old_samples_until_the_owner_shortens_it(
    site, clinic, aged, run, tmp_path
):
    shorten = "twin", "shorten", aged, "pulse", "--keep", "30d", "--copy", tmp_path / "copy.csv"
    clinic.content.share(aged, "pulse", keep="30d")
    assert "for 30 days; for ever before" in run("twin", "get", aged).output
    assert "keeps 1 later sample" in run(*shorten, "--dry-run").output
    assert "add --yes" in run(*shorten).output
    assert values(clinic, aged) == [77, 60]
    assert run(*shorten, "--yes").exit_code == 0
    assert (values(site.client("insurer"), aged), [*tmp_path.iterdir()]) == ([60], [])
    assert clinic.twins.get(aged).latest == {"pulse": 60}
    assert "for 30 days\n" in run("twin", "get", aged).output
    assert "no sample of pulse" in run(*shorten, "--yes").output


@pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")
@pytest.mark.parametrize("action", ["raise racing", 'set reported.state = "racing"'])
def test_a_series_that_a_rule_reads_is_shortened_only_on_request(
    site, clinic, new_twin, run, copy, action
):
    twin = new_twin(model="")
    clinic.twins.record(twin, {"pulse": [(site.now, 60)]}, readers=INSURER)
    rule = f'rule of-{twin} for twin "{twin}" when telemetry.pulse > 150 then {action}'
    clinic.rules.add(rule, accept=True, ignore_rules=True)
    shorten = "twin", "shorten", twin, "pulse", "--keep", "30d", "--copy", copy, "--yes"
    height = clinic.linearize()
    assert "add --ignore-rules" in run(*shorten).output
    assert clinic.linearize() == height
    assert run(*shorten, "--ignore-rules").exit_code == 0
    assert values(clinic, twin) == [60]


@pytest.fixture
def shorten_own(site, clinic, new_twin, run, copy):
    """Records a series that no other test has, and returns its names and what shortens it."""
    twin = new_twin(model="")
    series = twin.replace("-", "")
    clinic.twins.record(twin, {series: [(site.now, 160)]}, readers=INSURER)
    words = "twin", "shorten", twin, series, "--keep", "30d", "--copy", copy, "--yes"
    return twin, series, lambda: run(*words)


def add_rule(clinic, twin, reading):
    rule = f'rule of-{twin} for twin "{twin}" when {reading} > 150 then raise racing'
    return clinic.rules.add(rule, accept=True, ignore_rules=True).id


@pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")
@pytest.mark.parametrize("end", ["disabled", "replaced"])
def test_a_rule_that_once_read_the_series_stops_the_shortening(clinic, shorten_own, end):
    twin, series, shorten = shorten_own
    version = add_rule(clinic, twin, f"telemetry.{series}")
    if end == "disabled":
        clinic.rules.disable(f"of-{twin}")
    else:
        add_rule(clinic, twin, "telemetry.weight")
    assert f"{version} may have raised alarms" in shorten().output


@pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")
def test_a_rule_of_another_twin_stops_it_only_if_it_reads_along_a_relationship(
    clinic, new_twin, shorten_own
):
    _, series, shorten = shorten_own
    add_rule(clinic, new_twin(model=""), f"telemetry.{series}")
    assert shorten().exit_code == 0
    version = add_rule(clinic, new_twin(model=""), f"related(watches).telemetry.{series}")
    other = new_twin(model="")
    clinic.twins.record(other, {series: [(clinic.now_us, 160)]}, readers=INSURER)
    with refused(Code.BAD_REQUEST, f"{version} may have raised alarms"):
        clinic.twins.shorten(other, series, "30d", Path("unused"), dry_run=True)


@pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")
def test_too_many_earlier_versions_of_rules_stop_the_shortening(clinic, shorten_own, monkeypatch):
    twin, _, shorten = shorten_own
    for name in ("weight", "height"):
        add_rule(clinic, twin, f"telemetry.{name}")
    monkeypatch.setattr(alarm_rules, "_VERSIONS_MAX", 0)
    assert "add --ignore-rules" in shorten().output


def test_totals_of_the_kept_period_need_partial_and_those_of_later_hours_do_not(
    site, clinic, aged, copy
):
    hour = site.now.replace(minute=0, second=0, microsecond=0)
    clinic.twins.shorten(aged, "pulse", "30d", copy)
    kept = aged, "pulse", hour - timedelta(5), hour - timedelta(1)
    with refused(Code.ANSWER_INCOMPLETE, "were erased"):
        clinic.twins.totals(*kept)
    with warnings.catch_warnings(action="ignore"):
        assert clinic.twins.totals(*kept, partial=True).sum == 60
    later = hour + timedelta(hours=2), hour + timedelta(hours=3)
    assert clinic.twins.totals(aged, "pulse", *later).gaps == ()


def test_shortening_gives_no_sample_to_a_later_reader(clinic, aged, run, tmp_path):
    clinic.content.share(aged, "pulse", ["member:maker"])
    options = "--keep", "30d", "--copy", tmp_path / "copy.csv", "--yes"
    assert "samples with other readers" in run("twin", "shorten", aged, "pulse", *options).output
    assert values(clinic, aged) == [77, 60]


def test_shortening_reopens_no_erased_period(clinic, aged, run, tmp_path):
    clinic.content.erase(aged, "telemetry/pulse")
    clinic.content.share(aged, "pulse", ["member:maker"])
    options = "--keep", "30d", "--copy", tmp_path / "copy.csv", "--yes"
    assert "this would undo that" in run("twin", "shorten", aged, "pulse", *options).output


def test_an_interrupted_shortening_is_completed_from_its_copy(
    site, clinic, aged, run, tmp_path, monkeypatch
):
    async def fail(*_, **__):
        raise LedgerError(Code.HOLDER_REFUSED)

    copy = tmp_path / "copy.csv"
    with monkeypatch.context() as patch:
        patch.setattr(PrivateWrite, "send", fail)
        stopped = run("twin", "shorten", aged, "pulse", "--keep", "30d", "--copy", copy, "--yes")
    assert (str(copy) in stopped.output, copy.stat().st_mode & 0o777) == (True, 0o600)
    hour = site.now.replace(minute=0, second=0, microsecond=0)
    with refused(Code.ANSWER_INCOMPLETE, "were erased"):
        clinic.twins.totals(aged, "pulse", hour - timedelta(5), hour - timedelta(1))
    User().follow(Step.RECORD_COPY, stopped.output)
    clinic.linearize()
    assert values(clinic, aged) == [60]


@pytest.mark.parametrize("writer", ["clinic/admin", GATEWAY])
def test_a_sample_sent_just_before_the_erasure_is_refused_and_taken_afterwards(
    site, clinic, aged, copy, while_closed, writer
):
    late = {"pulse": [(site.now, 61)]}

    async def record():
        async with site.connect(writer) as ledger:
            with refused(Code.ACCESS_DENIED):
                await ledger.twins.record(aged, late)

    while_closed(lambda: asyncio.run(record()))
    assert clinic.twins.shorten(aged, "pulse", "30d", copy).kept == 1
    site.client(writer).twins.record(aged, late)
    assert (values(clinic, aged), clinic.access.policy(aged).rules) == ([60, 61], ())


def test_an_outbox_delivers_its_young_readings_after_a_shortening(site, clinic, aged, copy):
    async def deliver(*readings):
        who = {"profile": site.profile_file(GATEWAY), "identity": site.identity(GATEWAY)}
        async with Outbox(copy.with_name("outbox"), **who) as outbox, asyncio.timeout(60):
            await outbox.put(readings)
            await outbox.flush()
            return outbox.status()

    old, young = (Reading(aged, "pulse", site.now - timedelta(age), age) for age in (50, 1))
    clinic.twins.shorten(aged, "pulse", "30d", copy)
    assert asyncio.run(deliver(old, young)).discarded == 1
    assert values(clinic, aged) == [60, 1]
    clinic.content.erase(aged, "telemetry/pulse")
    clinic.content.share(aged, "pulse", INSURER, keep="10d", make_private=True)
    asyncio.run(deliver(Reading(aged, "pulse", site.now - timedelta(3), 3)))
    assert values(clinic, aged) == []


def test_a_shortening_that_is_overtaken_erases_nothing_and_lets_writers_in_again(
    site, clinic, aged, copy, while_closed
):
    async def share():
        async with site.connect() as ledger:
            await ledger.content.share(aged, "pulse", ["member:maker"])

    while_closed(lambda: asyncio.run(share()))
    with refused(Code.BAD_REQUEST, "samples with other readers"):
        clinic.twins.shorten(aged, "pulse", "30d", copy)
    clinic.twins.record(aged, {"pulse": [(site.now, 61)]})
    assert (values(clinic, aged), copy.exists()) == ([77, 60, 61], False)


def test_a_shortening_that_could_outlast_its_denial_erases_nothing(
    clinic, aged, copy, while_closed, monkeypatch
):
    late_us = clinic.now_us + 31 * 60 * SECOND_US
    while_closed(lambda: monkeypatch.setattr(shortening.Shortener, "_now_us", late_us))
    with refused(Code.TOO_LARGE, "took too long, and nothing was erased"):
        clinic.twins.shorten(aged, "pulse", "30d", copy)
    assert (values(clinic, aged), copy.exists()) == ([77, 60], False)
    assert clinic.access.policy(aged).rules == ()


@pytest.mark.parametrize("eraser", ["content.erase", "submit", "submit_many"])
def test_the_time_of_a_sample_that_this_client_erased_is_not_reported_as_taken(
    site, clinic, twin, eraser
):
    time, erasure = site.now - timedelta(2), operations.erase_series(twin, ["pulse"])
    clinic.twins.record(twin, {"pulse": [(time, 60)]}, readers=INSURER)
    match eraser:
        case "content.erase":
            clinic.content.erase(twin, "telemetry/pulse")
        case "submit":
            clinic.submit(erasure)
        case "submit_many":
            list(clinic.submit_many([erasure]))
    clinic.submit(operations.bind_series(twin, ["pulse"], BOTH, reopens=True))
    with warnings.catch_warnings(action="error"):
        clinic.twins.record(twin, {"pulse": [(time, 61)]})
    assert values(clinic, twin) == [61]


def test_a_shortening_lifts_no_denial_of_the_owner(clinic, aged, copy):
    clinic.access.revoke(aged, "everyone", [Permission.CORRECT], path="telemetry/pulse")
    with refused(Code.BAD_REQUEST, "has a denial for everyone"):
        clinic.twins.shorten(aged, "pulse", "30d", copy)
    assert len(clinic.access.policy(aged).rules) == 1


def test_a_shortening_needs_an_admin_and_a_new_file(site, clinic, aged, copy):
    with refused(Code.ACCESS_DENIED):
        site.client(GATEWAY).twins.shorten(aged, "pulse", "30d", copy)
    copy.write_text("mine")
    with refused(Code.BAD_REQUEST, "Name a new file"):
        clinic.twins.shorten(aged, "pulse", "30d", copy)
    assert (values(clinic, aged), copy.read_text()) == ([77, 60], "mine")

"""The readers and the retention that a writer names apply, or nothing is sent."""

import asyncio
from datetime import timedelta

import pytest

from tests.integration.segments.writing.looking import BOTH, INSURER, readers, refused, values
from tests.support.cli.commands import invoke
from twinledger.client import Code, Permission, Samples
from twinledger.client import operations as op
from twinledger.client.internal.writing import Privacy, PrivateWrite, writer_of
from twinledger.core.ledger.limits import DAY_US


@pytest.fixture
def run(site):
    return lambda *words: invoke(*words, "--profile", site.profile_file())


@pytest.fixture
def table(site, tmp_path):
    def write(*pulses_by_age):
        rows = (f"{site.now - timedelta(age):%Y-%m-%d}T00:00Z,{it}\n" for age, it in pulses_by_age)
        (tmp_path / "week.csv").write_text("time,pulse\n" + "".join(rows))
        return tmp_path / "week.csv"

    return write


@pytest.mark.parametrize("named", [{"readers": INSURER}, {"keep": "30d"}])
def test_a_sample_under_earlier_terms_is_refused_on_every_way_in(
    site, clinic, twin, run, table, named
):
    clinic.submit(op.bind_series(twin, ["pulse"], BOTH[:1]))
    clinic.content.share(twin, "pulse", **named)
    height, old = clinic.linearize(), {"pulse": [(site.now - timedelta(100), 77)]}
    with refused(Code.READERS_DIFFER, "member:clinic, kept for ever, in its samples dated before"):
        clinic.twins.record(twin, old, **named)
    with refused(Code.READERS_DIFFER), clinic.twins.batcher(**named) as batcher:
        batcher.record(twin, old)
    with refused(Code.IMPORT_REFUSED, "--existing-terms"):
        clinic.imports.load(table((100, 77)), twin=twin, **named)
    option = ("--keep", "30d") if "keep" in named else ("--for", *INSURER)
    recorded = run("twin", "record", twin, "pulse", "--csv", table((100, 77)), *option)
    assert "leave out --for and --keep" in recorded.output
    assert clinic.linearize() == height
    clinic.twins.record(twin, {"pulse": [(site.now, 60)]}, **named)
    clinic.twins.record(twin, old, readers=[])
    clinic.imports.load(table((99, 78)), twin=twin, existing_terms=True, **named)
    assert values(clinic, twin) == [77, 78, 60]


def test_a_file_that_is_recorded_already_is_refused_for_a_later_reader(clinic, twin, run, table):
    record = "twin", "record", twin, "pulse", "--csv", table((7, 77)), "--for"
    run(*record, "member:clinic")
    clinic.content.share(twin, "pulse", INSURER)
    assert "READERS_DIFFER" in run(*record, *INSURER).output
    with refused(Code.IMPORT_REFUSED, "--existing-terms"):
        clinic.imports.load(table((7, 77)), twin=twin, readers=INSURER)


def test_a_request_of_too_many_days_binds_nothing(site, clinic, twin):
    now_us = clinic.now_us

    async def send():
        samples = Samples([now_us - day * DAY_US for day in range(40)], range(40))
        async with site.connect() as ledger:
            write = await PrivateWrite.of(
                writer_of(ledger), twin, "pulse", Privacy(()), may_begin=False
            )
            await write.check(samples)
            await write.send(together=True)

    with refused(Code.TOO_LARGE):
        asyncio.run(send())
    assert not readers(clinic, twin)


@pytest.mark.full
@pytest.mark.parametrize("reader", ["member:clinic", "custodian"])
def test_a_call_may_fill_a_twin_with_series(site, clinic, new_twin, reader):
    twin = new_twin("Plant")
    samples = {f"s{number}": [(site.now, 1.0)] for number in range(1_024)}
    clinic.twins.record(twin, samples, readers=[reader])
    assert (values(clinic, twin, "s0"), values(clinic, twin, "s999")) == ([1.0], [1.0])


def test_a_stream_follows_the_owner_only_after_the_last_period_that_it_names(site, clinic, twin):
    clinic.submit(op.bind_series(twin, ["pulse"], BOTH, keep_days=30))
    clinic.content.share(twin, "pulse", keep="forever")
    between = site.now
    clinic.content.share(twin, "pulse", keep="30d")
    with refused(Code.READERS_DIFFER), clinic.twins.batcher(keep="30d") as batcher:
        batcher.record(twin, {"pulse": [(between, 1), (site.now, 2)]})
    assert values(clinic, twin) == [2]


def test_a_refused_call_binds_none_of_its_series(site, clinic, new_twin):
    def record(ledger, count):
        samples = {f"s{number}": [(site.now, 1.0)] for number in range(count)}
        with refused(Code.TOO_MANY_SERIES if ledger is clinic else Code.ACCESS_DENIED):
            ledger.twins.record(twin, samples, readers=[])

    twin = new_twin("Plant")
    clinic.access.grant(twin, "identity:maker/monitor", [Permission.WRITE])
    clinic.submit(op.bind_series(twin, [f"t{number}" for number in range(30)], BOTH))
    height = clinic.linearize()
    record(clinic, 1_100)
    record(clinic, 1_000)
    assert clinic.linearize() == height
    record(site.client("maker/monitor"), 500)
    assert len(readers(clinic, twin)) == 30


def test_an_import_of_too_many_series_makes_no_twin(clinic, tmp_path):
    rows = (f"2025-03-01T08:00:00Z,wide,s{number},1\n" for number in range(1_100))
    (file := tmp_path / "wide.csv").write_text("time,twin,series,value\n" + "".join(rows))
    height = clinic.linearize()
    with refused(Code.TOO_MANY_SERIES):
        clinic.imports.load(file, readers=INSURER)
    assert clinic.linearize() == height

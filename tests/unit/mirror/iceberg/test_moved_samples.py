"""Old samples leave the SQL database and return, whatever happens to the store or the chain."""

import shutil
import threading

import psycopg
import pytest

from tests.support.execution.chain import START_US
from tests.support.mirror.aged import FROM_US, MIDNIGHT_US, ROWS, TO_US, Aged, move_days
from tests.support.mirror.story import execute, refused
from tests.support.servers.postgres import empty_database
from twinledger.core.inputs.steps import Steps
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import HOUR_US, MINUTE_US
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror.database.checking import check
from twinledger.mirror.iceberg import moves, stretch_files
from twinledger.mirror.iceberg.stores import Folder
from twinledger.mirror.reading import facets, hidden_parameters, twins
from twinledger.mirror.reading.series import samples
from twinledger.mirror.reading.sql import old_samples

pytestmark = pytest.mark.slow

SAMPLES = [(us, n + 0.5) for n, us in enumerate(range(FROM_US, TO_US, 5 * MINUTE_US))]
MOVABLE = 48
"""All but the ends of five hours, and two more at the series' beginning."""


@pytest.fixture(params=["sqlite", pytest.param("postgresql", marks=pytest.mark.full)])
def ledger(request, tmp_path):
    with Aged(empty_database(request, request.param), tmp_path) as result:
        result.record("a", "heat", SAMPLES[:42])
        result.record("a", "heat", SAMPLES[42:])
        result.lake.catch_up(HOUR_US)
        yield result


def listed(ledger, **period):
    return [(it.time_us, it.value) for it in ledger.ask(samples.page, "a", "heat", **period).items]


def alter_files(ledger):
    for path in ledger.store.rglob("*.parquet"):
        content = bytearray(path.read_bytes())
        content[40] ^= 1
        path.write_bytes(content)


def test_only_whole_days_leave_and_the_view_has_nothing_of_them_until_they_return(ledger):
    view, before = "SELECT time_us, number FROM v_samples ORDER BY 1", ledger.rows(ROWS)
    ledger.move(TO_US)
    assert (ledger.moved, ledger.rows(view), listed(ledger)) == (28, SAMPLES[36:], SAMPLES)
    assert moves.due_days(ledger.database, TO_US) == []
    shutil.rmtree(ledger.store)
    ledger.writer.forget_lake()
    assert (ledger.rows(ROWS), ledger.rows(view)) == (before, SAMPLES)


@pytest.mark.parametrize("ledger", ["postgresql"], indirect=True)
def test_a_role_under_row_level_security_still_reads_the_view_and_learns_only_the_days(ledger):
    execute(
        ledger.url,
        """CREATE ROLE "10% tenant";
        GRANT SELECT ON samples, series_ids, sample_rows TO "10% tenant";
        ALTER VIEW samples SET (security_invoker = true);
        ALTER TABLE sample_rows ENABLE ROW LEVEL SECURITY;
        CREATE POLICY low ON sample_rows USING (number < 40)""",
    )
    ledger.move(TO_US)
    with psycopg.connect(ledger.url) as tenant:
        tenant.execute('SET ROLE "10% tenant"')
        rows = tenant.execute("SELECT time_us, number FROM samples ORDER BY 1").fetchall()
        assert rows == SAMPLES[36:40]
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            tenant.execute("SELECT samples FROM moved_days")


def test_nothing_leaves_unless_the_lake_has_the_same_samples(ledger):
    execute(ledger.url, "UPDATE sample_rows SET number = 0 WHERE number = 5.5")
    with refused(Code.LAKE_DAMAGED):
        move_days(ledger, START_US)
    execute(ledger.url, "UPDATE sample_rows SET number = 5.5 WHERE number = 0")
    alter_files(ledger)
    with refused(Code.LAKE_DAMAGED):
        move_days(ledger, START_US)
    assert len(ledger.rows(ROWS)) == len(SAMPLES)


def test_a_step_spares_a_late_sample_and_is_refused_after_a_correction_or_a_cut(ledger):
    days = moves.due_days(ledger.database, START_US)
    (first,), (second,) = ([*moves.moves_of(ledger.database, each)] for each in days)
    ledger.record("a", "heat", [(SAMPLES[5][0], 99.0)])
    ledger.correct("a", "heat", SampleChange(*SAMPLES[40], 7.0))
    assert [*map(ledger.writer.move_samples, (first, second))] == [True, False]
    assert listed(ledger) == sorted(ledger.samples["a", "heat"])
    ledger.writer.cut(second.height - 1)
    ledger.writer.replace_state(second.height - 1, ledger.states[second.height - 1])
    assert not ledger.writer.move_samples(second)


def test_with_altered_files_only_the_queries_that_need_them_fail(ledger):
    def others():
        chart = ledger.ask(samples.chart, "a", "heat", steps=Steps(HOUR_US))
        return chart, ledger.ask(twins.get, "a"), ledger.ask(facets.span)

    before = others()
    ledger.move()
    alter_files(ledger)
    with refused(Code.LAKE_DAMAGED):
        listed(ledger)
    assert others() == before
    ledger.correct("a", "heat", SampleChange(*SAMPLES[40], withdrawn=True))
    hour = listed(ledger, from_us=MIDNIGHT_US, to_us=MIDNIGHT_US + HOUR_US)
    assert hour == [*SAMPLES[36:40], *SAMPLES[41:48]]
    assert check(ledger.database).findings == ()


def test_a_query_fails_rather_than_take_a_part_of_its_samples(ledger, monkeypatch):
    ledger.move()
    execute(ledger.url, "DELETE FROM lake_files WHERE day = (SELECT max(day) FROM lake_files)")
    with refused(Code.LAKE_DAMAGED):
        listed(ledger)
    for limit in ("STRETCHES_MAX", "FETCHED_MAX"):
        with monkeypatch.context() as patch, refused(Code.QUESTION_TOO_SLOW):
            patch.setattr(old_samples, limit, 2)
            listed(ledger, to_us=MIDNIGHT_US)


def test_only_one_query_waits_for_a_store_that_hangs(ledger, monkeypatch):
    ledger.move(TO_US)
    answers, get = threading.Event(), Folder.get
    monkeypatch.setattr(Folder, "get", lambda *args: answers.wait(30) and get(*args))
    try:
        for seconds in (0.01, 60):
            monkeypatch.setattr(stretch_files, "_PATIENT_SECONDS", seconds)
            with refused(Code.LAKE_UNAVAILABLE):
                listed(ledger)
        assert listed(ledger, from_us=MIDNIGHT_US) == SAMPLES[36:]
    finally:
        answers.set()
    stretch_files._overdue[f"file://{ledger.store}"].result()
    assert listed(ledger) == SAMPLES


def test_a_cut_through_a_stretch_keeps_its_earlier_samples_and_clearing_keeps_none(ledger):
    ledger.move()
    assert ledger.moved == MOVABLE
    height = ledger.height - 1
    ledger.writer.cut(height)
    ledger.writer.replace_state(height, ledger.states[height])
    assert check(ledger.database).findings == ()
    with refused(Code.LAKE_DAMAGED):
        listed(ledger)
    ledger.move()
    assert listed(ledger) == SAMPLES[:42]
    ledger.writer.clear()
    ledger.writer.append(ledger.blocks)
    assert (ledger.moved, len(ledger.rows("SELECT * FROM samples"))) == (0, len(SAMPLES))


def test_a_correction_that_comes_with_a_copied_state_reaches_a_moved_sample(ledger):
    ledger.move()
    ledger.writer.forget_state()
    ledger.correct("a", "heat", SampleChange(*SAMPLES[40], 7.0))
    ledger.writer.replace_state(ledger.height, ledger.states[-1])
    assert listed(ledger) == ledger.samples["a", "heat"]


def test_a_query_that_hides_its_parameters_gets_old_samples_too(ledger):
    def hiding(view):
        hidden_parameters.prepare(view.connection)
        hidden_parameters.require_hidden(view.connection)
        return samples.chart(view, "a", "heat", increase=True)

    before = ledger.ask(samples.chart, "a", "heat", increase=True)
    ledger.move()
    assert ledger.ask(hiding) == before


def test_a_check_finds_a_changed_or_lost_stretch(ledger):
    ledger.move()
    for table, statement in (
        ("moved_stretches", "UPDATE moved_stretches SET last_height = last_height - 1"),
        ("moved_days", "UPDATE moved_days SET last_height = 0"),
        ("samples", "DELETE FROM moved_stretches"),
    ):
        assert table not in {each.table for each in check(ledger.database).findings}
        execute(ledger.url, statement)
        assert table in {each.table for each in check(ledger.database).findings}

"""Every answer is the same, whether old samples are in the SQL database or in the lake."""

import re
from pathlib import Path
from random import Random
from zoneinfo import ZoneInfo

import pytest

from tests.support.mirror.aged import FROM_US, MIDNIGHT_US, ROWS, SERIES, TO_US, Aged
from tests.support.mirror.mirrored import Mirrored
from tests.support.servers.postgres import DATABASES, empty_database
from twinledger.client import operations as op
from twinledger.core.inputs.steps import Steps
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US, MINUTE_US
from twinledger.core.twins.series.range_totals import covering_keys
from twinledger.mirror.database import moved_samples
from twinledger.mirror.database.checking import check
from twinledger.mirror.predictions.queries import Outcomes
from twinledger.mirror.proofs import comparing, proving
from twinledger.mirror.reading import facets, history, path_values, twins
from twinledger.mirror.reading.filtering import filters
from twinledger.mirror.reading.series import (
    past_values,
    plots,
    ranking,
    recorded_hours,
    samples,
    totals,
)
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.trials.replaying import try_rule
from twinledger.portal.api import write_warnings

RULE = 'rule hot for model "Pump" when telemetry.heat > 50 for 3m then raise e(telemetry.heat)'


def questions(random, ledger):
    """Returns one random question for each reader of samples."""
    twin_id, series = random.choice(SERIES)
    key, count = f"telemetry/{series}", random.choice([1, 2, 7, 60, 130])
    grid_us = random.choice([MINUTE_US, MINUTE_US, MINUTE_US, HOUR_US])
    start_us = random.randrange(FROM_US, TO_US, grid_us) + random.choice([0, 0, 1, -1])
    period = Period(start_us, start_us + random.choice([2, 13, 60, 200]) * MINUTE_US)
    ends = {name: us for name, us in period._asdict().items() if random.random() < 0.8}
    length_us = random.choice([10 * MINUTE_US, HOUR_US, DAY_US])
    steps = Steps(length_us, ZoneInfo(random.choice(["UTC", "Asia/Kolkata"])))
    version, height = random.randint(2, 15), random.randrange(ledger.height)
    by, hour_us = random.choice([*ranking.Statistic]), start_us // HOUR_US * HOUR_US
    flag, own, at = random.random() < 0.5, (twin_id, series), {"time_us": start_us}

    def pages(view):
        first = samples.page(view, *own, limit=count, **ends)
        return first, samples.page(view, *own, limit=count, after=first.next, **ends)

    def update(view):
        return comparing.signed_update(view, comparing.update_row(view, twin_id, version))

    return {
        "pages": pages,
        "chart": lambda v: samples.chart(v, *own, steps=steps, increase=flag, **ends),
        "plot": lambda v: plots.plot(v, *own, **ends),
        "recent": lambda v: plots.time_of_recent(v, *own, count),
        "ranking": lambda v: ranking.rank(v, series, by=by, **ends),
        "reporters": lambda v: samples.reporters_in(v, twin_id, key, period),
        "latest": lambda v: ranking.latest_us(v, series, filters.EVERY_TWIN, *period),
        "totals": lambda v: totals.of_series(v, *own, *period),
        "hour": lambda v: recorded_hours.page(v, *own, hour_us, limit=count),
        "twin": lambda v: twins.get(v, twin_id, **(at if flag else {})),
        "value": lambda v: path_values.of_twin(v, *own, start_us),
        "map": lambda v: twins.values_at(v, series, **at),
        "list": lambda v: twins.page(v, filters.parse([("heat.gt", "45")]), columns=[series]),
        "span": facets.span,
        "version": lambda v: past_values.value_at(v, twin_id, key, version),
        "marks": lambda v: history.sample_marks(v, update(v), key, start_us),
        "outcomes": lambda v: Outcomes(v, *own).within(period, count),
        "outcome": lambda v: Outcomes(v, *own).latest(period, height),
        "trial": lambda v: try_rule(v, RULE, since_us=start_us, as_recorded=flag),
        "part of a trial": lambda v: try_rule(
            v, RULE, since_us=start_us, until_us=period.to_us, as_recorded=flag
        ),
        "proven update": lambda v: comparing.require_derived(v, update(v)),
        "proven sample": lambda v: len(proving._sample(v, twin_id, key, version, None, False)),
        "proven totals": lambda v: comparing.stored_totals(
            v.at(v.newest_height), covering_keys(*own, hour_us, TO_US, hourly=flag)
        ),
        "repetition": lambda v: write_warnings.of_operations(
            v, [op.record(twin_id, {series: [(start_us, 1.0)]})]
        ),
    }


def answer(mirrored, question, height):
    try:
        text = repr(Aged.ask(mirrored, question, at=height))
    except LedgerError as error:
        return error.code, error.detail
    if mirrored.database.path:
        return text
    # PostgreSQL adds in the order of its pages, which can change a sum's last digit.
    return re.sub(r"(?:(?<=sum=)|(?<=mean=))[\d.]+", lambda it: f"{float(it[0]):.9g}", text)


_LONG = [pytest.param(DATABASES[n % 2], n, 16, marks=pytest.mark.full) for n in range(1, 5)]


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "seed", "rounds"), [("sqlite", 0, 2), *_LONG])
def test_a_random_history_gives_the_same_answers(
    request, tmp_path, monkeypatch, kind, seed, rounds
):
    random = Random(seed)
    monkeypatch.setattr(moved_samples, "STEP_SAMPLES", 100)
    monkeypatch.setattr(samples, "REPORTS_EXAMINED", 44)
    with (
        Aged(empty_database(request, kind), tmp_path) as ledger,
        Mirrored(empty_database(request, kind)) as whole,
    ):
        ledger.play(random)
        ledger.move()
        whole.writer.append(ledger.blocks[1:])
        assert ledger.moved > 2 * len(ledger.rows(ROWS))
        assert check(ledger.database).findings == ()
        answered = set()
        for number in range(rounds):
            while number == rounds // 2 and ledger.writer.return_samples(MIDNIGHT_US):
                pass
            height = random.randrange(9, ledger.height) if number % 2 else None
            for name, question in (asked := questions(random, ledger)).items():
                expected = answer(whole, question, height)
                assert answer(ledger, question, height) == expected, (number, name)
                answered |= {name} if isinstance(expected, str) else set()
        assert rounds < 5 or answered == asked.keys()
        ledger.writer.return_all_samples()
        assert ledger.rows(ROWS) == whole.rows(ROWS)


def test_no_query_reads_samples_without_stating_which_it_needs():
    root = Path(moved_samples.__file__).parents[2]
    direct = re.compile(r"schema\.sample(s|_rows)\b|AS_RECORDED|(FROM|JOIN) (v_)?sample(s|_rows)\b")
    sources = (path for each in ("cli", "mirror", "portal") for path in (root / each).rglob("*.py"))
    outside = (path for path in sources if not path.is_relative_to(root / "mirror/database"))
    readers = {path.name for path in outside if direct.search(path.read_text())}
    assert readers == {"old_samples.py", "fetched_samples.py", "moves.py"}

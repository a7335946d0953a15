"""Questions about the past by the custodian or owner of that time, against plain lists."""

import random
import re
from collections import defaultdict
from functools import partial
from pathlib import Path

import pytest

from tests.support.execution.ruling import MODEL
from tests.support.ledger.refusals import refused
from tests.support.lengths import only_full
from tests.support.mirror.aged import FROM_US, TO_US, Aged
from tests.support.mirror.carried import BOTH, OTHER, Carried
from tests.support.mirror.episodes import at
from tests.support.servers.postgres import empty_database
from twinledger.client import operations as op
from twinledger.core.inputs.steps import Steps
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.mirror.alarms import exposure
from twinledger.mirror.alarms import queries as alarms
from twinledger.mirror.alarms.answers import AlarmFilter
from twinledger.mirror.reading import holding
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN, parse_search
from twinledger.mirror.reading.holding import Holding
from twinledger.mirror.reading.series import held_ranking, ranking, totals
from twinledger.mirror.reading.series.ranking import Statistic

pytestmark = pytest.mark.slow

BY_CUSTODIAN = Holding.of(group_by="custodian")
KINDS = [("sqlite", False), ("sqlite", True), *only_full([("postgresql", False)])]


@pytest.fixture(params=KINDS, ids=str)
def box(request, tmp_path):
    kind, is_private = request.param
    with Carried(empty_database(request, kind), tmp_path / "m", is_private=is_private) as result:
        yield result


@pytest.fixture
def public(tmp_path):
    with Carried(tmp_path / "mirror.sqlite", tmp_path / "m") as result:
        yield result


def rank(box, held, where=EVERY_TWIN, **options):
    return box.query(held_ranking.rank, "heat", where, held, **options)


def test_each_sample_counts_for_the_member_that_had_its_twin_at_its_microsecond(box):
    choices, expected = random.Random(1), defaultdict(list)
    box.run(*(op.create_twin(name, model=MODEL) for name in ("a", "b")))
    for name, count in (("a", 4), ("b", 1), ("box", 0)):
        borders = sorted(choices.sample(range(5, 3_300), count))
        near = [it + step / MINUTE_US for it in borders for step in (-1, 0, 1)]
        every = sorted({*near, *range(0, 3_400, 37)})
        samples = [(it, float(choices.randrange(100))) for it in every]
        box.send(samples, twin_id=name)
        for minutes in borders:
            box.hand(minutes, name)
        for minutes, value in samples:
            member = [*OTHER][sum(it <= minutes for it in borders) % 2]
            expected[name, member].append((at(minutes), value))
    box.settle()
    for period in ((0, at(4_000)), (at(90), at(3_030)), (at(47), at(2_222))):
        wanted = {
            k: [v for t, v in own if period[0] <= t < period[1]] for k, own in expected.items()
        }
        wanted = {k: (len(own), max(own), sum(own)) for k, own in wanted.items() if own}
        ends = {"from_us": period[0], "to_us": period[1], "by": Statistic.MAX}
        answer = rank(box, BY_CUSTODIAN, **ends)
        assert {(it.id, it.member): (it.count, it.max, it.sum) for it in answer.twins} == wanted
        assert {it.member: it.sum for it in answer.members} == {
            member: sum(it[2] for k, it in wanted.items() if k[1] == member) for member in OTHER
        }
        assert answer.members[0].max == answer.twins[0].max
        one = rank(box, Holding.of("maker"), **ends)
        assert {(it.id, "maker"): it.sum for it in one.twins} == {
            key: it[2] for key, it in wanted.items() if key[1] == "maker"
        }
        assert (one.members, one.unranked) == ((), ())
    days = Steps.parse("1d")
    sums = box.query(
        totals.of_series, "a", "heat", at(-30), at(3_450), holding=Holding.of("maker"), steps=days
    )
    values = [value for _, value in expected["a", "maker"]]
    assert (sums.totals.count, sums.totals.sum) == (len(values), sum(values))
    assert sum(it.count for it in sums.buckets) == len(values)


def test_a_value_that_holds_across_a_hand_over_is_split_there(box):
    box.adopt()
    box.send([(0, 4.0), (10, 9.0), (25, 10.0), (40, 12.0), (60, 4.0), (70, 4.0)])
    box.hand(30)
    box.settle()
    answer = box.query(exposure.time_out_of_range, "utility/rule", holding=BY_CUSTODIAN)
    minutes = [(it.member, it.held_us / MINUTE_US) for it in answer.members]
    assert (minutes, answer.twins) == ([("maker", 30), ("utility", 20)], 1)
    one = box.query(exposure.time_out_of_range, "utility/rule", holding=Holding.of("maker"))
    assert "30 minutes while held by maker." in one.summary
    (alarm,) = box.query(alarms.page, AlarmFilter()).items
    assert alarm.summary.endswith(
        "It began with utility (20 minutes), and went on with maker (30 minutes)."
    )
    if not box.is_private:
        peaks, minutes_in_sql = (box.rows(each) for each in recipes())
        assert (peaks, minutes_in_sql) == ([("maker", 1, 12), ("utility", 1, 10)], minutes)


IN_TOTAL = "when telemetry.heat > 8 for 30m in total then raise sum(telemetry.heat)"
SPELLS = [(0, 4.0), (10, 9.0), (30, 4.0), (70, 9.0), (85, 9.0)]


def custodians(box):
    """Of the only alarm, by both queries: one of them has the stores open meanwhile."""
    box.settle()
    (alarm,), (group,) = (box.query(it, AlarmFilter()).items for it in (alarms.page, alarms.groups))
    assert alarm.custodians == group.newest.custodians
    return [(it.member, it.held_us / MINUTE_US) for it in alarm.custodians]


@pytest.mark.parametrize(
    ("hand_overs", "last", "expected"),
    [
        ([40, 60], (90, 4.0), [("utility", 40)]),
        ([5, 30, 70], (90, 4.0), [("maker", 40)]),
        ([40, 60, 95], (90, 9.0), [("utility", 40)]),
        ([25, 60, 80], (90, 4.0), [("utility", 25), ("maker", 15)]),
        ([5], (90, 4.0), [("maker", 40)]),
    ],
)
def test_a_total_names_only_those_who_had_the_twin_during_one_of_its_spells(
    box, hand_overs, last, expected
):
    box.adopt(IN_TOTAL)
    box.send([*SPELLS, last])
    for minutes in hand_overs:
        box.hand(minutes)
    assert custodians(box) == expected


def test_a_replaced_versions_total_is_not_shared_out_by_the_spells_of_the_new_one(box):
    box.adopt(IN_TOTAL)
    box.send([(0, 4.0), (10, 9.0), (30, 7.0), (45, 4.0), (70, 9.0), (90, 4.0)])
    box.hand(30)
    box.hand(60)
    assert custodians(box) == [("utility", 40)]
    box.adopt(IN_TOTAL.replace("8 for 30m", "6 for 9h"), 2)
    assert custodians(box) == []


def test_an_alarm_that_a_correction_has_split_names_nobody_for_the_time_between(box):
    box.adopt()
    box.send([(0, 4.0), (10, 9.0), (18, 9.0), (26, 9.0), (34, 4.0)])
    box.hand(18)
    box.hand(26)
    assert custodians(box) == [("utility", 16), ("maker", 8)]
    box.change(18, 9.0, 4.0)
    assert custodians(box) == [("utility", 16)]


@pytest.mark.parametrize("ending", [op.retire_twin("box"), op.disable_rule("utility/rule")])
def test_the_time_after_a_last_warm_reading_counts_for_nobody_when_the_rule_ends(public, ending):
    public.adopt()
    public.send([(0, 4.0), (10, 9.0), (25, 10.0)])
    public.hand(30)
    public.settle()
    public.run(ending)
    public.settle()
    answer = public.query(exposure.time_out_of_range, "utility/rule", holding=BY_CUSTODIAN)
    assert {it.member: it.held_us for it in answer.members if it.held_us} == {
        "utility": 15 * MINUTE_US
    }
    assert (answer.gap_us, answer.unconfirmed_us > 0) == (0, True)
    spells = public.query(exposure.episodes, "utility/rule", "box").items
    assert [it.held_us for it in spells if not it.not_checked] == [15 * MINUTE_US]
    assert public.rows(recipes()[1]) == [("utility", 15)]
    assert public.rows("SELECT gaps, gap_minutes FROM v_episodes") == [(0, 0)]


@pytest.mark.parametrize("ending", [op.retire_twin("box"), op.disable_rule("utility/rule")])
def test_a_limit_that_is_lowered_after_the_last_reading_gives_no_minutes(public, ending):
    public.adopt("when telemetry.heat > reported.limit for 10m then raise warm")
    public.run(op.update_twin("box", set={"limit": 20}, observed_at=Timestamp(at(-5))))
    public.send([(0, 4.0), (25, 10.0)])
    public.run(op.update_twin("box", set={"limit": 8}, observed_at=Timestamp(at(28))))
    public.hand(30)
    public.run(ending)
    public.settle()
    assert public.query(exposure.time_out_of_range, "utility/rule").held_us == 0
    assert public.rows("SELECT minutes, gaps FROM v_episodes WHERE state = 'held'") == [(0, 0)]


@pytest.mark.parametrize(
    ("line", "length", "state"),
    [
        ("", "35m", "unfounded"),
        ("protects alarms", "35m", "open"),
        ("protects alarms", "35m in total", "open"),
    ],
)
@pytest.mark.parametrize("kind", ["fired", "private"])
def test_a_late_cold_sample_dismisses_no_protected_alarm(tmp_path, kind, line, length, state):
    when = f"when telemetry.heat > 8 for {length} then raise warm"
    samples = [(0, 4.0), (10, 9.0), (25, 10.0), (45, 12.0), (50, 4.0)]
    with Carried(tmp_path / "mirror.sqlite", tmp_path / "m", is_private=kind == "private") as box:
        if box.is_private:
            box.slot()
        box.adopt(f"ends only with utility {line} {when}")
        box.hand(30)
        box.send(samples)
        box.settle()
        box.send([(27, 4.0)])
        box.settle()
        (row,) = (it for it in box.alarms(state) if it.name == "warm")
        assert (row.verdict, row.firings) == ("unfounded", kind == "fired")
        if state == "open":
            (alarm,) = box.query(alarms.page, AlarmFilter(name="warm")).items
            assert "not borne out by the readings" in alarm.summary
            box.run(op.close_alarm("box", "warm", alarm.version))
            box.settle()
            assert [it.name for it in box.alarms("closed")] == ["warm"]


def test_a_late_cold_sample_dismisses_no_protected_total_of_short_spells(public):
    when = "when telemetry.heat > 8 for 35m in total then raise warm"
    public.adopt(f"ends only with utility protects alarms {when}")
    public.send([(0, 4.0), (10, 9.0), (30, 4.0), (40, 9.0), (60, 4.0)])
    public.settle()
    public.send([(11, 4.0)])
    public.settle()
    assert [(it.verdict, it.firings) for it in public.alarms("open")] == [("unfounded", 0)]


PROTECTED = "ends only with utility protects alarms when telemetry.heat > 8 for 30m"


def test_a_protected_alarm_that_has_returned_needs_a_new_closing(box):
    box.adopt(f"{PROTECTED} in total then raise warm")

    def close():
        (alarm,) = box.query(alarms.page, AlarmFilter(name="warm")).items
        box.run(op.close_alarm("box", "warm", alarm.version))
        box.settle()
        assert not box.alarms("open")

    box.send([(0, 4.0), (10, 9.0), (25, 9.0), (45, 9.0)])
    box.settle()
    close()
    box.send([(65, 20.0), (85, 25.0), (105, 25.0), (110, 4.0)])
    box.settle()
    box.send([(it + 0.1, 4.0) for it in (10, 25, 45, 65, 85, 105)])
    box.settle()
    assert [it.verdict for it in box.alarms("open")] == ["unfounded"]
    close()


def test_a_protected_alarm_that_only_rested_on_a_batchs_last_value_is_dismissed(box):
    box.adopt(f"{PROTECTED} in total then raise warm")
    box.send([(50, 4.0), (55, 9.0)])
    box.settle()
    box.settle(60)
    assert len(box.alarms("open")) == 1
    box.send([(60, 4.0)])
    box.settle()
    box.restart()
    box.settle(600)
    assert (box.alarms("open"), len(box.alarms("unfounded"))) == ([], 1)


def test_one_party_cannot_remove_a_protected_alarm_by_erasing_its_series(public):
    public.run(op.bind_series("box", ["heat"], ["member:utility", "member:maker"]))
    public.adopt(f"{PROTECTED.replace('utility', 'utility, maker')} then raise warm")
    erasure = op.erase_series("box", ["heat"])
    assert public.chain.outcome(erasure) == "PARTY_MISSING"
    assert public.chain.outcome(erasure, by=BOTH) == "COMMITTED"


def recipes():
    page = (Path(__file__).parents[4] / "docs" / "sql.md").read_text()
    section = page.partition("## Who had it when")[2].partition("\n## ")[0]
    section = section.replace("temperature", "heat").replace("maker/cold", "utility/rule")
    return re.findall(r"```sql\n(.*?)```", section, re.DOTALL)


def test_a_carrier_gets_the_private_figures_of_its_own_leg_and_a_gap_for_the_rest(tmp_path):
    with Carried(tmp_path / "mirror.sqlite", tmp_path / "m", is_private=True) as box:
        box.run(op.bind_series("box", ["heat"], ["custodian", "member:utility"]))
        box.send([(0, 20.0)])
        box.hand(10)
        box.send([(15, 5.0), (20, 6.0)])
        box.settle()
        own = rank(box, Holding.of("maker"), reader="maker/admin")
        assert [it.max for it in own.twins] == [6.0]
        other = rank(box, Holding.of("utility"), reader="maker/admin")
        assert (other.twins, other.unranked[0].reason) == ((), "private")
        assert [it.to_us for it in other.gaps] == [at(10)]


@pytest.mark.parametrize("kind", ["sqlite", *only_full(["postgresql"])])
def test_on_protocol_2_an_owners_time_has_the_figures_of_its_period_also_from_the_lake(
    request, tmp_path, kind
):
    with Aged(empty_database(request, kind), tmp_path) as aged:
        aged.play(random.Random(1), steps=4)
        sold_us = random.Random(1).randrange(FROM_US, TO_US) // MINUTE_US * MINUTE_US
        sales = [op.transfer_twin(each, "maker") for each in ("a", "b", "tank")]
        for each in sales:
            each.transfer_twin.observed_at_us = sold_us
        aged.run(*sales, by=BOTH)
        aged.run(op.create_twin("later"))
        assert aged.moved
        cases = [("heat", "sum", None), ("on", "count", None), ("level", "max", None)]
        for series, by, height in [*cases, ("heat", "increase", aged.height - 1)]:
            for member, ends in (("utility", "to_us"), ("maker", "from_us")):
                held = partial(held_ranking.rank, holding=Holding(None, member), by=Statistic(by))
                plain = partial(ranking.rank, by=Statistic(by), **{ends: sold_us})
                held, plain = (aged.ask(it, series, at=height).twins for it in (held, plain))
                assert plain
                assert [*map(_figures, held)] == [*map(_figures, plain)], (series, member)


def _figures(it):
    numbers = (round(each or 0, 6) for each in (it.min, it.max, it.sum, it.increase))
    return it.id, it.unit, it.count, it.span, it.reporters, it.corrections, *numbers


def test_the_owner_of_that_time_counts_and_the_filter_by_todays_owner_says_so(public):
    public.send([(0, 14.2), (20, 5.0)])
    public.sell(10)
    before = {"from_us": at(0), "to_us": at(5)}
    today = rank(public, Holding(), parse_search("owner=maker"), **before)
    assert len(today.twins) == 1
    assert "means today's owner" in today.warnings[0]
    later = rank(public, Holding.of(owned_by="maker"), **before)
    assert later.twins == ()
    assert later.warnings == ("No such twin that you may see was owned by maker in this period.",)
    assert [it.max for it in rank(public, Holding.of(owned_by="utility")).twins] == [14.2]
    with refused(Code.BAD_FILTER):
        rank(public, Holding.of("makr"))


def test_the_increases_of_a_counters_legs_add_up(public):
    public.send([(0, 100.0), (10, 110.0), (20, 130.0), (40, 170.0), (50, 175.0)])
    for minutes in (10, 25, 40):
        public.hand(minutes)
    answer = rank(public, BY_CUSTODIAN, by=Statistic.INCREASE)
    assert [(it.member, it.increase) for it in answer.members] == [("utility", 50), ("maker", 25)]


def test_a_former_custodian_learns_nothing_and_a_leg_without_readings_is_named(public, monkeypatch):
    public.admit("maker/driver")
    public.send([(0, 9.0)])
    public.hand(10)
    (absent,) = rank(public, Holding.of("maker"), by=Statistic.MAX).unranked
    assert (absent.reason, absent.twins) == ("no_values", ("box",))
    public.hand(20)
    with public.view("maker/driver") as view, refused(Code.SERIES_NOT_FOUND):
        held_ranking.rank(view, "heat", holding=BY_CUSTODIAN)
    monkeypatch.setattr(holding, "SHARES_MAX", 2)
    with refused(Code.BAD_REQUEST):
        rank(public, BY_CUSTODIAN)

"""Each value is stored once, and every stretch that may lack some is filled or noted."""

import random
from collections import Counter
from contextlib import suppress
from dataclasses import replace

import pytest
from asyncua import ua

from tests.support.connectors.opcua_history import OVERFLOW, Recorder, Server, at, value
from twinledger.client import Code, LedgerError
from twinledger.plugins.opcua import backfill
from twinledger.plugins.opcua.session import unavailable
from twinledger.plugins.opcua.values import datetime_of, microseconds_of
from twinledger.plugins.opcua.variables import GAPS_MAX, Phase


@pytest.fixture
def recorder(monkeypatch):
    """Has stored the value of second 1, and was then restarted."""
    monkeypatch.setattr(backfill, "PAGE_VALUES", 3)
    made = Recorder("flow", "heat", "level")
    made.receive(1)
    made.restart()
    return made


def test_the_first_value_of_a_subscription_is_not_stored_again(recorder):
    recorder.receive(1, 2)
    assert (recorder.values(), recorder.gaps()) == ([1, 2], [])


@pytest.mark.parametrize(
    ("history", "values", "gaps"),
    [
        (range(12), range(1, 10), []),
        (range(5, 12), [1, 5, 6, 7, 8, 9], [(1, 5)]),
        (range(4), [1, 2, 3, 9], [(3, 9)]),
        ((), [1, 9], [(1, 9)]),
        ([1, 2, value(3, "BadDataLost"), 7, 9], [1, 2, 7, 9], [(2, 7)]),
        ([1, value(3, "BadSensorFailure"), 7, 9], [1, 7, 9], []),
        ([value(1, "BadBoundNotFound"), 7, 9], [1, 7, 9], [(1, 7)]),
        ([value(1, number=4.0), 7, 9], [1, 7, 9], [(1, 1)]),
    ],
    ids=[
        "whole",
        "begins late",
        "ends early",
        "empty",
        "hole",
        "bad value",
        "no bound",
        "replaced",
    ],
)
def test_a_history_is_believed_only_as_far_as_it_reaches(recorder, history, values, gaps):
    recorder.receive(9, server=Server(*history))
    assert recorder.values() == [*values]
    assert [gap[:2] for gap in recorder.gaps()] == gaps


def test_the_time_in_which_the_server_was_down_is_a_gap_even_with_a_history(recorder):
    recorder.receive(9, server=Server(1, 2, 8, 9, started_us=at(7)))
    assert (recorder.values(), recorder.gaps()) == ([1, 2, 8, 9], [(2, 8, "SERVER_DOWN")])


@pytest.mark.parametrize("status", ["BadNodeIdUnknown", "BadNodeIdInvalid"])
def test_the_time_without_a_variable_is_a_gap_even_with_a_history_and_a_restart(recorder, status):
    recorder.receive(1, 2, value(3, status))
    assert recorder.gaps() == [(2, 3, "DELETED")]
    recorder.restart()
    recorder.receive(9, server=Server(1, 2, 8, 9))
    assert (recorder.values(), recorder.gaps()) == ([1, 2, 8, 9], [(2, 8, "DELETED")])


def test_a_server_that_goes_on_with_a_variable_that_it_made_again_leaves_a_gap_too(recorder):
    recorder.receive(1, value(3, "BadNodeIdUnknown"), 8, 9)
    assert (recorder.values(), recorder.gaps()) == ([1, 8, 9], [(1, 8, "DELETED")])


def test_an_overflow_within_a_message_is_filled_in_its_order(recorder):
    recorder.receive(1, 2, value(6, flags=OVERFLOW), 7, server=Server(*range(8)))
    assert (recorder.values(), recorder.gaps()) == ([*range(1, 8)], [])


def test_a_variable_that_comes_back_bad_gets_its_history_at_once(recorder):
    recorder.receive(value(5, "BadNoCommunication"), server=Server(1, 2, 3))
    assert recorder.values() == [1, 2, 3]
    recorder.receive(value(6, "UncertainLastUsableValue"), 3, 8)
    assert (recorder.values(), recorder.gaps()) == ([1, 2, 3, 8], [])
    assert (recorder.intake.counts["bad"], recorder.intake.counts["uncertain"]) == (3, 3)


def test_waiting_for_initial_data_is_neither_a_gap_nor_a_problem(recorder):
    recorder.receive(value(5, "BadWaitingForInitialData"), 1)
    assert (recorder.values(), recorder.gaps(), recorder.problems.open) == ([1], [], ())


def test_an_outage_is_a_gap_also_of_a_variable_that_was_never_good():
    recorder = Recorder()
    recorder.receive(value(1, "BadSensorFailure"))
    recorder.restart()
    recorder.receive(9)
    assert (recorder.values(), [gap[:2] for gap in recorder.gaps()]) == ([9], [(1, 9)])


def test_a_status_that_turns_good_again_repeats_nothing_but_another_value_counts(recorder):
    recorder.receive(1, value(2, "BadSensorFailure"), 1, value(1, number=7.0))
    assert recorder.values() == [1, 7]


def test_after_a_clock_went_back_changes_are_recorded_and_the_history_doubles_none(recorder):
    recorder.receive(1, 2000, 2001, 1000)
    assert Code.CLOCK_WENT_BACK in [each.code for each in recorder.problems.open]
    recorder.restart()
    recorder.receive(2003, server=Server(1000, 1500, 2000, 2001, 2002, 2003))
    assert recorder.values() == [1, 2000, 2001, 1000, 2002, 2003]
    assert recorder.gaps() == [(1000, 2001, "CLOCK")]


def test_an_older_first_value_may_be_stored_already_and_so_becomes_a_gap(recorder):
    recorder.receive(0)
    assert (recorder.values(), recorder.gaps()) == ([1], [(0, 1, "CLOCK")])


def test_one_time_far_in_the_future_does_not_block_later_histories(recorder):
    recorder.receive(1, 10**10, 2)
    recorder.restart()
    recorder.receive(4, server=Server(2, 3, 4))
    assert (recorder.values()[2:], recorder.gaps()) == ([2, 3, 4], [])


def test_a_value_without_a_source_time_gets_the_servers_or_that_of_its_arrival():
    recorder = Recorder()
    recorder.receive(
        ua.DataValue(ua.Variant.from_python(1.0), ServerTimestamp=datetime_of(at(5))),
        ua.DataValue(ua.Variant.from_python(2.0)),
    )
    assert [each.time for each in recorder.readings] == [at(5), at(999)]
    assert [each.code for each in recorder.problems.open] == [Code.SOURCE_TIME_DOUBTFUL]


@pytest.mark.parametrize(
    "number", [float("-inf"), 4.2e299, "42" * 1000, 2**64 - 42, ua.Range(4, 2)]
)
def test_an_unusable_value_is_counted_and_never_quoted(number):
    recorder = Recorder()
    is_unsigned = isinstance(number, int)
    recorder.receive(
        value(1, number=ua.Variant(number, ua.VariantType.UInt64) if is_unsigned else number)
    )
    (problem,) = recorder.problems.open
    assert (recorder.readings, recorder.intake.counts["unusable"]) == ([], 1)
    assert str(number) not in str(problem)


def test_the_oldest_gaps_are_merged_and_not_forgotten(recorder):
    for second in range(2, GAPS_MAX + 4):
        recorder.receive(value(second, flags=OVERFLOW))
    assert (len(recorder.gaps()), recorder.gaps()[0]) == (GAPS_MAX, (1, 4, "SEVERAL"))


def too_many(parameters):
    if len(parameters.NodesToRead) > 1:
        raise unavailable("too many", ua.StatusCodes.BadTooManyOperations)


@pytest.mark.parametrize(
    "refusal",
    [
        too_many,
        lambda it: it.NodesToRead[1:] and ua.StatusCodes.BadNoContinuationPoints,
        lambda it: it.HistoryReadDetails.ReturnBounds and ua.StatusCodes.BadBoundNotSupported,
    ],
    ids=["operations", "continuation points", "bounds"],
)
def test_a_request_is_fitted_to_limits_that_the_server_did_not_state(recorder, refusal):
    server = Server(*range(10))
    server.refusal = refusal
    recorder.receive(9, server=server)
    assert (recorder.values("level"), recorder.gaps("level")) == ([*range(1, 10)], [])


def test_a_server_without_the_service_leaves_gaps(recorder):
    def unsupported(_parameters):
        raise unavailable("no", ua.StatusCodes.BadServiceUnsupported)

    server = Server()
    server.refusal = unsupported
    recorder.receive(9, server=server)
    assert (recorder.values("level"), recorder.gaps("level")) == ([1, 9], [(1, 9, "NO_HISTORY")])


def test_a_history_that_never_ends_is_given_up_and_its_points_are_released(recorder):
    server = Server(*[1] * 100)
    recorder.receive(9, server=server)
    assert (recorder.gaps(), server.points) == ([(1, 9, "HISTORY_SHORT")], {})


def test_a_variable_that_is_far_ahead_of_another_in_one_request_still_gets_its_history(recorder):
    recorder.receive(*range(1, 55), only="heat")
    recorder.restart()
    recorder.receive(58, server=Server(*range(59)))
    assert recorder.values("heat") == recorder.values() == [*range(1, 59)]
    assert recorder.gaps("heat") == []


def busy(*history, **options):
    server = Server(*history, **options)
    server.refusal = lambda _: ua.StatusCodes.BadServerTooBusy
    return server


def test_a_history_that_failed_for_a_passing_reason_is_read_later(recorder):
    recorder.receive(9, 10, server=busy(started_us=at(5)))
    recorder.retry(busy())
    assert (recorder.gaps(), recorder.intake.gap_count) == ([(1, 9, "HISTORY_FAILED")], 3)
    recorder.restart()
    recorder.receive(10)
    for _ in range(2):
        recorder.retry(Server(1, 2, 3, 6, 7, 8, 9, 10, started_us=at(5)))
    recorder.receive(11)
    assert recorder.values() == [1, 9, 10, 2, 3, 6, 7, 8, 11]
    assert recorder.gaps() == [(3, 6, "SERVER_DOWN")]


def test_a_page_of_an_open_gap_is_stored_even_if_it_brings_no_later_time(recorder):
    recorder.receive(9, server=busy())
    recorder.retry(Server(1, 2, 3, *(value(3, number=it) for it in (4.0, 5.0, 6.0)), 9))
    assert (recorder.values(), recorder.gaps()) == ([1, 9, 2, 3, 4, 5, 6], [])


def test_an_open_gap_is_not_filled_with_values_that_came_live_after_all(recorder):
    recorder.receive(9, 4, server=busy())
    recorder.retry(Server(*range(10)))
    assert (recorder.values(), recorder.gaps()) == ([1, 9, 4], [(1, 9, "CLOCK")])


@pytest.mark.parametrize("seed", range(30))
def test_failures_and_crashes_while_gaps_are_open_lose_and_double_nothing(recorder, seed):
    chance, history = random.Random(seed), []
    for now in range(10, 100, 10):
        is_bad = now < 90 and chance.random() < 0.3
        history += [*range(now - 9, now), value(now, "BadSensorFailure" if is_bad else "Good")]
        server = Server(*history)

        def fail_sometimes(_parameters, server=server, now=now):
            server.is_up = now == 90 or chance.random() < 0.8
            return now < 90 and chance.random() < 0.3 and ua.StatusCodes.BadTimeout

        server.refusal = fail_sometimes
        with suppress(LedgerError):
            recorder.receive(history[-1], server=server)
            recorder.retry(server)
        recorder.restart()
    good = [it.Value.Value for it in server.history if it.StatusCode.is_good()]
    assert (sorted(recorder.values("heat")), recorder.gaps("heat")) == (good, [])


def after_an_outage_from_1000_to_1010(recorder, *values, **options):
    recorder.watch_until(1000)
    recorder.restart()
    recorder.now_us = at(1010)
    recorder.receive(*values, **options)
    return recorder.gaps()


def test_a_gap_begins_at_the_last_value_since_any_source_may_deliver_late(recorder):
    recorder.receive(1)
    assert after_an_outage_from_1000_to_1010(recorder, 1008) == [(1, 1008, "HISTORY_SHORT")]
    assert recorder.variables[0].gaps[0].watched_us == at(1000)


def test_a_start_of_the_server_before_the_outage_is_no_gap(recorder):
    recorder.receive(1)
    server = Server(1, 1008, started_us=at(500))
    assert after_an_outage_from_1000_to_1010(recorder, 1008, server=server) == []


@pytest.mark.parametrize("status", ["BadSensorFailure", "BadWaitingForInitialData"])
def test_a_first_good_value_while_it_watches_follows_no_gap(status):
    recorder = Recorder()
    recorder.receive(value(1, status))
    recorder.receive(9)
    assert (recorder.values(), recorder.gaps()) == ([9], [])


def test_a_sensor_that_is_still_broken_after_a_restart_has_no_gap(recorder):
    recorder.receive(1, value(5, "BadSensorFailure"))
    recorder.restart()
    recorder.receive(value(5, "BadSensorFailure"), 9)
    assert (recorder.values(), recorder.gaps()) == ([1, 9], [])


def test_a_bad_value_with_an_old_time_does_not_hide_an_outage(recorder):
    recorder.receive(value(0, "BadNoCommunication"), 9)
    assert recorder.gaps() == [(1, 9, "HISTORY_SHORT")]


def test_without_source_times_an_unchanged_value_is_not_recorded_again():
    recorder = Recorder()
    for second, number in enumerate([1.0, 1.0, 1.0, 2.0, 2.0]):
        recorder.receive(
            ua.DataValue(ua.Variant.from_python(number), ServerTimestamp=datetime_of(at(second)))
        )
        recorder.restart()
    assert recorder.values() == [1, 2]


def test_a_change_is_not_lost_at_a_restart_if_the_source_time_is_stuck(recorder):
    for number in (2.0,), (2.0, 3.0), (3.0,):
        recorder.receive(*(value(1, number=each) for each in number))
        recorder.restart()
    assert (recorder.values(), recorder.gaps()) == ([1, 2, 3], [(1, 1, "CLOCK")])


def test_an_outage_is_a_gap_while_the_source_time_is_known_to_be_stuck(recorder):
    recorder.receive(1, value(1, number=2.0))
    recorder.restart()
    recorder.receive(value(1, number=2.0), 5)
    recorder.restart()
    recorder.receive(5)
    assert (recorder.values(), recorder.gaps()) == ([1, 2, 5], [(1, 1, "CLOCK")])


@pytest.mark.parametrize(("second", "gaps"), [(2, []), (5, [(1, 1, "CLOCK")]), (9, [])])
@pytest.mark.parametrize("status", ["Good", "BadSensorFailure"])
def test_only_a_server_time_within_the_outage_shows_that_a_value_came(second, gaps, status):
    recorder = Recorder()
    for data, server_second in (value(1), 2), (value(1, status), second):
        recorder.restart()
        recorder.variables[0].subscribed_us = at(8)
        recorder.receive(replace(data, ServerTimestamp=datetime_of(at(server_second))))
    assert (recorder.values(), recorder.gaps()) == ([1], gaps)


@pytest.mark.parametrize(
    ("server", "gaps"),
    [
        (Server(0, 1), []),
        (Server(0), [(1, 1, "CLOCK")]),
        (Server(1, value(1, number=2.0), 1), [(1, 1, "CLOCK")]),
        (busy(1), [(1, 1, "CLOCK")]),
        (Server(1, started_us=at(2)), []),
        (Server(1, started_us=at(4)), [(1, 1, "CLOCK")]),
        (Server(1, 3, 1), [(1, 1, "CLOCK")]),
        (Server(1, 9), []),
    ],
    ids=[
        "unchanged",
        "absent",
        "changed back",
        "busy",
        "started before",
        "restarted",
        "moved on",
        "later",
    ],
)
def test_the_history_decides_whether_a_new_server_time_is_a_change(server, gaps):
    recorder = Recorder()
    for second in 2, 5:
        recorder.restart()
        recorder.variables[0].subscribed_us = at(8)
        recorder.receive(replace(value(1), ServerTimestamp=datetime_of(at(second))), server=server)
    assert (recorder.values(), recorder.gaps()) == ([1], gaps)


@pytest.mark.parametrize(
    ("server", "gaps"),
    [
        (Server(*range(-30, 2)), []),
        (Server(1, 1, 3), []),
        (Server(1, value(3, number=1.0), 1), []),
        (Server(*range(40)), []),
        (busy(1), []),
        (Server(*range(-30, 2), value(1, number=2.0), 1), [(1, 1, "CLOCK")]),
        (Server(3, 1), [(1, 1, "CLOCK")]),
    ],
    ids=[
        "unchanged",
        "written twice",
        "logged again",
        "changed since",
        "busy",
        "changed back",
        "went back",
    ],
)
def test_the_history_can_contradict_a_variable_that_seems_unchanged(recorder, server, gaps):
    recorder.receive(1, server=server)
    assert (recorder.values(), recorder.gaps(), server.points) == ([1], gaps, {})


def test_an_overflow_that_ends_with_the_stored_value_and_time_is_a_gap(recorder):
    recorder.receive(1, value(1, flags=OVERFLOW), server=Server(1))
    assert (recorder.values(), recorder.gaps()) == ([1], [(1, 1, "CLOCK")])


@pytest.mark.parametrize(("second", "gaps"), [(50, []), (70, [(1, 1, "CLOCK")])])
def test_a_new_outbox_gives_a_value_a_minute_to_reach_the_server(second, gaps):
    recorder = Recorder()
    recorder.variables[0].resume_from(at(1), lambda it: it == 1)
    recorder.variables[0].subscribed_us = at(99)
    recorder.receive(replace(value(1), ServerTimestamp=datetime_of(at(second))))
    assert (recorder.values(), recorder.gaps()) == ([], gaps)


@pytest.mark.parametrize(("lead", "first"), [(-3, 3), (3, 6)])
def test_a_first_wait_begins_by_the_earlier_of_the_two_clocks(lead, first):
    recorder = Recorder()
    recorder.marks |= recorder.variables[0].start(at(5))
    recorder.restart()
    recorder.variables[0].count_wait(lead * 10**6)
    recorder.receive(9, server=Server(*range(10)))
    assert (recorder.values(), recorder.gaps()) == ([*range(first, 10)], [])
    assert recorder.marks["opcua/start/sample flow of pump"] is None


def test_a_position_with_six_fields_is_read(recorder):
    recorder.marks = {"opcua/at/sample flow of pump": [at(1), at(1), 0, 0, "", 0]}
    recorder.restart()
    recorder.receive(1, 2, only="flow")
    assert (recorder.values(), recorder.gaps()) == ([1, 2], [])


@pytest.mark.parametrize("seed", range(20))
def test_with_a_coarse_clock_each_value_is_stored_once_or_lies_in_a_gap(recorder, seed):
    chance, made, sent, second = random.Random(seed), [value(1)], 1, 1
    recorder.receive(replace(value(1), ServerTimestamp=datetime_of(at(1000))))
    for last in [False] * 7 + [True]:
        for _ in range(chance.randrange(1, 8)):
            second += chance.random() < 0.7
            made.append(value(second, number=(made[-1].Value.Value + chance.choice([1, 2])) % 3))
        oldest = datetime_of(at(second - chance.choice([0, 3, 99, 99])))
        server = Server(*(it for it in made if it.SourceTimestamp >= oldest))

        def fail_sometimes(_parameters, server=server, last=last):
            server.is_up = last or chance.random() < 0.9
            return chance.random() < 0.2 and ua.StatusCodes.BadTimeout

        server.refusal = fail_sometimes
        if recorder.variables[0].phase is Phase.BEHIND or chance.random() < 0.5:
            recorder.restart()
            sent = len(made) - 1
        for variable in recorder.variables:
            variable.subscribed_us = at(10**4)
        stamp = datetime_of(at(1000 + len(made)))
        try:
            recorder.receive(
                *(replace(it, ServerTimestamp=stamp) for it in made[sent:]), server=server
            )
            recorder.retry(server)
        except LedgerError:
            recorder.restart()
        sent = len(made)
    rows = {it.row().digest: it for it in recorder.readings if it.name == "heat"}  # as an outbox
    stored = Counter((it.time, it.value) for it in rows.values())
    produced = Counter((microseconds_of(it.SourceTimestamp), it.Value.Value) for it in made)
    assert not stored - produced
    for time_us, _ in produced - stored:
        assert any(it.after_us <= time_us <= it.before_us for it in recorder.variables[1].gaps)


def test_a_history_that_keeps_only_milliseconds_doubles_nothing():
    recorder = Recorder()
    recorder.receive(value(1.0006, number=1.0))
    recorder.restart()
    recorder.receive(value(3.0004, number=3.0), server=Server(value(1.001, number=1.0), 2, 3))
    assert (recorder.values(), recorder.gaps()) == ([1, 2, 3], [])


def test_the_history_is_not_read_across_a_change_of_the_unit():
    recorder = Recorder()
    for second, unit in (1, "bar"), (9, "kilopascal"):
        recorder.restart()
        recorder.variables[0].unit = unit
        recorder.receive(second, server=Server(*range(10)))
    assert (recorder.values(), recorder.gaps()) == ([1, 9], [(1, 9, "UNIT")])


def test_a_value_that_the_server_gives_again_in_another_unit_is_not_doubled(recorder):
    recorder.variables[0].unit = "bar"
    recorder.receive(1)
    recorder.restart()
    recorder.variables[0].unit = "kilopascal"
    recorder.receive(value(1, number=100.0))
    assert (recorder.values(), recorder.gaps()) == ([1], [(1, 1, "UNIT")])


def test_the_gap_of_a_new_unit_has_all_values_that_came_since_it_was_checked(recorder):
    recorder.variables[0].unit = "bar"
    recorder.receive(1, 2)
    recorder.watch_until(1000)
    recorder.receive(3, 4)
    recorder.restart()
    recorder.variables[0].unit, recorder.now_us = "kilopascal", at(1010)
    recorder.receive(1008)
    assert recorder.gaps() == [(2, 1008, "UNIT")]


@pytest.mark.parametrize("seed", range(20))
def test_outages_and_crashes_within_a_history_lose_and_double_nothing(recorder, seed):
    chance = random.Random(seed)
    for now in range(10, 100, 10):
        server = Server(*range(now + 1))

        def fail_sometimes(_parameters, server=server, now=now):
            server.is_up = now == 90 or chance.random() < 0.6

        server.refusal = fail_sometimes
        with suppress(LedgerError):
            recorder.receive(value(now, flags=OVERFLOW), server=server)
        if chance.random() < 0.5:
            recorder.restart()
    assert (recorder.values("heat"), recorder.gaps("heat")) == ([*range(1, 91)], [])


def test_a_good_value_that_is_no_reading_is_set_aside_once_but_a_blank_is_not(recorder):
    huge = value(2, number=ua.Variant(2**63, ua.VariantType.UInt64))
    recorder.receive(1, value(1.5, number=float("nan")), value(1.7, "BadSensorFailure"), huge)
    recorder.restart()
    recorder.receive(huge)
    (kept,) = [each for each in recorder.unusable if each.source.endswith("flow")]
    assert str(2**63).encode() in kept.payload
    assert [*kept.samples] == [("pump", "flow", at(2))]

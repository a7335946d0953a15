"""Recording samples: the series, its totals, and every refusal."""

import hashlib
import math
from dataclasses import replace
from typing import Any

import pytest

from tests.support.execution.chain import MAKER, SECOND_US, START_US, Chain, MemoryState, signer
from tests.support.ledger.wire import admit, batch, create, put_rule, record, retire
from tests.support.twins import content
from tests.support.twins.build import array, enum, model, prop, telemetry
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, DEFAULT_LIMITS, HOUR_US
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import Overlay
from twinledger.core.ledger.values import to_wire
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.records import Series
from twinledger.core.twins.series.totals import CALENDAR_END_US, Period, PeriodRecord, periods_at
from twinledger.core.twins.state_kinds import kind_of
from twinledger.v1.model_pb2 import RegisterModel
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.telemetry_pb2 import Batch

HOUR, DAY, MONTH = "1970-01-01T00", "1970-01-01", "1970-01"


def recorded(*batches: Batch) -> Chain:
    """A chain in which each batch was recorded by an operation of its own."""
    chain = Chain()
    assert chain.submit(create("pump"), *[record("pump", each) for each in batches]).committed
    return chain


def totals(chain: Chain, period: str) -> PeriodRecord:
    return PeriodRecord.decode(chain.state.leaves[f"totals/pump/t/{period}".encode()])


def series(chain: Chain) -> Series:
    (only,) = content.series(chain.state, TwinId("pump"))
    return only


def test_a_batch_counts_in_its_hour_day_and_month():
    chain = recorded(
        batch("t", [1, 2], [1.5, -2.0]), batch("t", [HOUR_US], [7.0]), batch("t", [DAY_US], [9.0])
    )
    assert totals(chain, HOUR)[1:8] == (2, 2, -2.0, 1.5, -0.5, 2, 2)
    assert totals(chain, DAY)[1:] == (3, 3, -2.0, 7.0, 6.5, 2, 3, b"", 0, 0)
    assert totals(chain, MONTH)[1:] == (4, 4, -2.0, 9.0, 15.5, 2, 4, b"", 0, 0)


def test_the_last_sample_is_the_latest_by_time_and_then_by_recording():
    chain = recorded(batch("t", [5, 9], [1, 2]), batch("t", [9], [3]), batch("t", [2], [4]))
    assert (series(chain).count, series(chain).earliest_us) == (4, 2)
    assert (series(chain).latest_us, series(chain).value) == (9, 3)


def test_totals_do_not_depend_on_the_cuts_between_batches_nor_on_the_column():
    times, values = range(5), [1e16, 1.0, 1.0, -1e16, 3.0]
    whole = totals(recorded(batch("t", times, values)), HOUR)
    assert whole.sum == 3.0  # a compensated sum would be 5.0
    for cut in range(1, 5):
        ints = [int(each) for each in values[cut:]]
        parts = recorded(batch("t", times[:cut], values[:cut]), batch("t", times[cut:], ints))
        assert totals(parts, HOUR)[1:6] == whole[1:6]
        assert totals(parts, HOUR).digest == whole.digest


@pytest.mark.parametrize(
    ("values", "figures"),
    [
        ([5, 5.0], "(5, 5, 10.0)"),
        ([-0.0, 0.0], "(-0.0, -0.0, 0.0)"),
        ([2.0**53, 2**53 + 1], "(9007199254740992.0, 9007199254740993, 1.8014398509481984e+16)"),
        ([2**63 - 1, "off", -(2**63)], "(-9223372036854775808, 9223372036854775807, 0.0)"),
    ],
)
def test_extremes_keep_their_type_and_sign(values: list[Any], figures: str):
    chain = recorded(*[batch("t", [1], [each]) for each in values])
    assert repr(totals(chain, MONTH)[3:6]) == figures


def test_ints_after_a_double_are_doubles_unless_none_equals_them():
    chain = recorded(batch("t", [1], [0.5]), batch("t", [2, 3], [2**53 + 1, -5]))
    stored = (series(chain).value, totals(chain, HOUR).min, totals(chain, HOUR).max)
    assert repr(stored) == repr((-5.0, -5.0, 2**53 + 1))
    assert repr(series(recorded(batch("t", [1], [5]))).value) == "5"
    assert repr(series(recorded(batch("t", [1], [4]), batch("t", [2], [5]))).value) == "5"


def test_of_equal_extremes_the_one_recorded_first_stays():
    hour = totals(recorded(batch("t", [1], [5]), batch("t", [2], [5.0])), HOUR)
    assert repr((hour.min, hour.max)) == "(5, 5)"


def test_values_that_are_no_numbers_are_only_counted():
    chain = recorded(batch("t", [1, 2], ["on", True]))
    assert totals(chain, HOUR)[1:6] == (2, 0, None, None, 0.0)
    assert chain.submit(record("pump", batch("t", [3], [4]))).committed
    assert totals(chain, HOUR)[1:6] == (3, 1, 4, 4, 4.0)


@pytest.mark.parametrize("extreme", [1e280, -1e280, 2**63 - 1, -(2**63)])
def test_extreme_samples_block_no_later_ones(extreme: float):
    chain = recorded(*[batch("t", range(100), [extreme] * 100)] * 3, batch("t", [1], [1.0]))
    assert totals(chain, MONTH).sum == pytest.approx(300 * extreme)


REFUSED: dict[str, tuple[Any, str]] = {
    "no samples": (Batch(series="t"), "BAD_BATCH"),
    "more times than values": (batch("t", [1, 2], [1.0]), "BAD_BATCH"),
    "two columns": (Batch(series="t", times_us=[1], doubles=[1], ints=[1]), "BAD_BATCH"),
    "a number among values": (Batch(series="t", times_us=[1], values=[to_wire(1)]), "BAD_BATCH"),
    "a double among values": (Batch(series="t", times_us=[1], values=[to_wire(1.5)]), "BAD_BATCH"),
    "falling times": (batch("t", [1, 3, 2], [1, 2, 3]), "BAD_BATCH"),
    "across an hour": (batch("t", [HOUR_US - 1, HOUR_US], [1, 2]), "BAD_BATCH"),
    "before 1970": (batch("t", [-1], [1]), "BAD_SAMPLE_TIME"),
    "beyond the calendar": (batch("t", [2**63 - 1], [1]), "BAD_SAMPLE_TIME"),
    "in the future": (batch("t", [START_US + 600 * SECOND_US + 1], [1]), "BAD_SAMPLE_TIME"),
    "ending in the future": (
        batch("t", [START_US + 600 * SECOND_US, START_US + 600 * SECOND_US + 1], [1, 2]),
        "BAD_SAMPLE_TIME",
    ),
    "infinite": (batch("t", [1, 2], [1.0, -math.inf]), "NOT_FINITE"),
    "not a number": (batch("t", [1, 2], [1.0, math.nan]), "NOT_FINITE"),
    "too great for sums": (batch("t", [1, 2], [1.0, -1.1e280]), "SAMPLE_TOO_LARGE"),
    "too long": (batch("t", [1], ["x" * 1020]), "SAMPLE_TOO_LARGE"),
    "a bad name": (batch("t t", [1], [1]), "BAD_PATH"),
}


@pytest.mark.parametrize(("bad", "code"), REFUSED.values(), ids=REFUSED)
def test_a_bad_batch_is_refused_with_its_code_and_nothing_is_recorded(bad: Batch, code: str):
    chain = recorded()
    assert chain.outcome(record("pump", batch("t", [1], [1]), bad)) == code
    assert not list(chain.state.scan(b"totals/"))


def test_the_bounds_themselves_are_allowed():
    recorded(batch("t", [START_US + 600 * SECOND_US], [1]), batch("t", [0, 0], ["x" * 1019, None]))


def test_recording_needs_an_active_twin_a_batch_and_the_expected_version():
    chain, one = recorded(), batch("t", [1], [1])
    assert chain.outcome(record("pump")) == "BAD_BATCH"
    assert chain.outcome(record("tank", one)) == "TWIN_NOT_FOUND"
    assert chain.outcome(record("pump", one, expected=7)) == "VERSION_MISMATCH"
    assert chain.outcome(retire("pump"), record("pump", one)) == "TWIN_RETIRED"


def test_the_owners_devices_may_record_and_others_only_where_a_rule_lets_them():
    chain, device = recorded(), signer("utility/meter")
    chain.submit(admit(device.identity, device.key.public_key, Role.DEVICE))
    speed, flow = batch("motor/speed", [1], [1]), batch("flow", [1], [1])
    assert chain.submit(record("pump", speed, flow), by=[device]).committed
    chain.submit(put_rule("pump", "member:maker", Permission.WRITE, path="telemetry/motor"))
    assert chain.submit(record("pump", speed), by=[MAKER]).committed
    assert chain.outcome(record("pump", speed, flow), by=[MAKER]) == "ACCESS_DENIED"


def test_a_twin_at_its_limit_of_series_still_takes_samples_for_those_it_has():
    chain = recorded(batch("a", [1], [1]))
    chain.limit(replace(DEFAULT_LIMITS, max_properties=2))
    assert chain.submit(record("pump", batch("b", [1], [1]))).committed
    assert chain.outcome(record("pump", batch("c", [1], [1]))) == "TOO_MANY_SERIES"
    chain.limit(replace(DEFAULT_LIMITS, max_properties=1))
    assert chain.submit(record("pump", batch("b", [2], [1]))).committed


def modelled() -> Chain:
    contents = (
        telemetry("t", "double"),
        telemetry("n", "integer"),
        telemetry("wave", array("double")),
        telemetry("s", enum("on", "off")),
    )
    chain, pump = Chain(), model("dtmi:utility:Pump;1", *contents, prop("flow", "double"))
    registering = Operation(register_model=RegisterModel(model=pump))
    assert chain.submit(registering, create("pump", model=pump.id)).committed
    return chain


def test_ints_for_a_models_double_are_doubles():
    chain = modelled()
    assert chain.submit(record("pump", batch("t", [1, 2], [5, 6]))).committed
    assert repr((totals(chain, HOUR).min, series(chain).value)) == "(5.0, 6.0)"


@pytest.mark.parametrize(("signed", "hashed"), [(5, 5.0), (2**53 + 1, 2**53 + 1), (True, True)])
def test_a_digest_has_a_double_only_for_an_int_that_equals_it(signed: Any, hashed: Any):
    assert totals(recorded(batch("t", [7], [signed])), HOUR).digest == digest_of(7, hashed)


def test_a_digest_is_over_the_signed_value_and_not_what_the_model_makes_of_it():
    chain = modelled()
    assert chain.submit(record("pump", batch("wave", [7], [[5]]))).committed
    hour = PeriodRecord.decode(chain.state.leaves[f"totals/pump/wave/{HOUR}".encode()])
    assert (repr(series(chain).value), hour.digest) == ("[5.0]", digest_of(7, [5]))


def digest_of(time_us: int, value: Any) -> bytes:
    sample = time_us.to_bytes(8, "big") + encode(value)
    return hashlib.sha256(b"twinledger/v1/sample\0" + bytes(32) + sample).digest()


@pytest.mark.parametrize(
    ("bad", "rule"),
    [
        (batch("t", [1], ["hot"]), "t must be a double"),
        (batch("n", [1], [1.0]), "n must be an integer"),
        (batch("n", [1, 2, 3], [1, 2**31, 1]), "n must be an integer of 32 bits"),
        (batch("s", [1, 2], ["on", "of"]), "s must be one of"),
        (batch("other", [1], [1]), "other is not defined"),
        (batch("flow", [1], [1]), "flow is a property"),
    ],
)
def test_the_model_refuses_samples_and_gives_its_reason_only_to_readers(bad: Batch, rule: str):
    chain, device = modelled(), signer("maker/meter")
    assert chain.outcome(record("pump", bad)) == "MODEL_VIOLATION"
    assert f"in dtmi:utility:Pump;1, {rule}" in chain.newest.refusals[0].detail
    chain.submit(admit(device.identity, device.key.public_key, Role.DEVICE), by=[MAKER])
    chain.submit(put_rule("pump", "member:maker", Permission.WRITE, path="telemetry"))
    assert chain.outcome(record("pump", bad), by=[device]) == "MODEL_VIOLATION"
    assert "dtmi" not in chain.newest.refusals[0].detail


def test_a_snapshot_counts_series_as_execution_did():
    chain, draft = recorded(batch("a/b", [1], [1]), batch("c", [1], [1])), Overlay(MemoryState())
    for key, raw in chain.state.leaves.items():
        if count := kind_of(key, Code.INTERNAL).count:
            count(draft, key, raw)
    assert draft.tallies == chain.state.tallies == {b"telemetry/pump": 2}


@pytest.mark.parametrize("time_us", [0, 951_868_799_999_999, START_US, CALENDAR_END_US - 1])
def test_a_period_contains_its_time_and_comes_back_from_its_name(time_us: int):
    for period in periods_at(time_us):
        assert period.from_us <= time_us < period.to_us
        assert Period.parse(period.name) == period


@pytest.mark.parametrize(
    "name", ["1969-12", "1970-01-00", "2026-13", "2026-02-29", "2026-02-01T24", "9999-12-32", "26"]
)
def test_other_names_are_no_periods(name: str):
    with pytest.raises(LedgerError, match="names no hour"):
        Period.parse(name)

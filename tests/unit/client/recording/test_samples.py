"""Samples become batches that the ledger accepts, with nothing changed."""

import math
from datetime import UTC, datetime
from typing import Any
from unittest.mock import Mock

import numpy as np
import pytest

from tests.unit.client.recording.recorded import EIGHT_US, counting
from twinledger.client import Code, LedgerError, Samples, Timestamp, operations, samples
from twinledger.core.ledger.limits import DEFAULT_LIMITS, HOUR_US
from twinledger.core.twins.operations.registry import read_operation

EIGHT = datetime(2023, 11, 15, 8, tzinfo=UTC)


def batches(pairs: Any) -> list[tuple[list[int], list[Any]]]:
    record = read_operation(operations.record("pump-7", {"flow": pairs}), DEFAULT_LIMITS).value
    return [([t - EIGHT_US for t in each.times_us], each.values) for each in record.batches]


def test_batches_end_at_the_full_hour_and_where_time_steps_back() -> None:
    offsets = [-1, 0, 0, HOUR_US - 1, HOUR_US, 5, 4, 3 * HOUR_US]
    cut = batches((EIGHT_US + offset, 1.0) for offset in offsets)
    assert [times for times, _ in cut] == [
        [-1],
        [0, 0, HOUR_US - 1],
        [HOUR_US],
        [5],
        [4],
        [3 * HOUR_US],
    ]


@pytest.mark.parametrize(
    ("values", "columns"),
    [
        ([1, 2], [[1, 2]]),
        ([1, 2.5], [[1.0, 2.5]]),
        ([2**53 + 1, 2.5], [[2**53 + 1], [2.5]]),
        ([1.5, None, True, "on", 2], [[1.5], [None, True, "on"], [2]]),
    ],
)
def test_values_share_a_column_only_if_it_holds_them_exactly(values, columns) -> None:
    cut = batches([(EIGHT, value) for value in values])
    assert repr([column for _, column in cut]) == repr(columns)


class PandasTimes:
    """Has what a column of times has in pandas."""

    def __init__(self, zone: object) -> None:
        self.dtype = Mock(kind="M", tz=zone)
        self.values = np.array(["2023-11-15T08:00"], "datetime64[ns]")

    def __iter__(self) -> Any:
        raise AssertionError("that would be slow")


@pytest.mark.parametrize(
    "times",
    [
        [EIGHT],
        [Timestamp(EIGHT_US)],
        np.array([EIGHT_US]),
        [np.int64(EIGHT_US)],
        PandasTimes(UTC),
    ],
)
@pytest.mark.parametrize("values", [[1.5], np.array([1.5], "float32"), [np.float32(1.5)]])
def test_columns_of_other_libraries_become_plain_values(times, values) -> None:
    assert repr([*Samples(times, values)]) == repr([(EIGHT_US, 1.5)])


@pytest.mark.parametrize(
    ("time", "value", "code"),
    [
        (EIGHT_US, math.nan, Code.NOT_FINITE),
        (EIGHT_US, -1e300, Code.SAMPLE_TOO_LARGE),
        (EIGHT_US, "x" * 2_000, Code.SAMPLE_TOO_LARGE),
        (EIGHT_US, 2**63, Code.BAD_VALUE),
        (EIGHT_US, object(), Code.BAD_VALUE),
        (EIGHT_US // 10**6, 1.0, Code.BAD_REQUEST),
        (float(EIGHT_US), 1.0, Code.BAD_REQUEST),
        (EIGHT_US * 1_000, 1.0, Code.BAD_SAMPLE_TIME),
        (np.datetime64("2023-11-15T08:00"), 1.0, Code.BAD_VALUE),
        (EIGHT.replace(tzinfo=None), 1.0, Code.BAD_VALUE),
    ],
)
def test_a_bad_sample_is_named_by_series_and_index(time, value, code: Code) -> None:
    with pytest.raises(LedgerError, match=r"samples\['flow'\]: sample 2: ") as raised:
        batches([*counting(2), (time, value), *counting(2)])
    assert raised.value.code is code


def test_an_array_of_numpys_times_has_no_zone_and_is_refused() -> None:
    with pytest.raises(LedgerError, match="tz_localize"):
        Samples(np.array(["2023-11-15T08:00"], "datetime64[ns]"), [1.5])


def test_columns_that_do_not_fit_are_refused() -> None:
    with pytest.raises(LedgerError, match="expected pairs"):
        batches([1.0, 2.0])
    with pytest.raises(LedgerError, match="1 times, but 2 values"):
        Samples([EIGHT], [1, 2])
    with pytest.raises(LedgerError, match="tz_localize"):
        Samples(PandasTimes(None), [1])


def test_plain_numbers_are_not_examined_one_by_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(samples, "sample_of")
    assert len(batches(counting(100))) == 1

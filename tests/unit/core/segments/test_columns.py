"""The loops over columns, compiled and interpreted, against their plain definitions."""

import math
import random
import runpy
import struct
from functools import reduce
from itertools import accumulate, pairwise
from operator import add
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.support.lengths import seeds
from twinledger import compiled
from twinledger.core import segments
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN
from twinledger.core.segments import columns as loaded_columns
from twinledger.core.segments import scans as loaded_scans

INTS = [
    INT_MIN,
    INT_MAX,
    *(
        sign * 2**bits + near
        for sign in (1, -1)
        for bits in (0, 31, 53, 61, 62)
        for near in (-1, 0, 1)
    ),
]
# Compiled code uses -113 as its sign of an error.
DOUBLES = [
    0.0,
    -0.0,
    5e-324,
    0.5,
    -2.5,
    0.1 + 0.2,
    1e-9,
    -113.0,
    2.0**52 + 1,
    2.0**53,
    1e280,
    -2e280,
]
OTHERS = [math.nan, math.inf, -math.inf, True, None, "a", [1], 2**70, type("Own", (float,), {})(1)]


def from_source(name):
    return SimpleNamespace(**runpy.run_path(str(Path(segments.__file__).with_name(f"{name}.py"))))


@pytest.fixture(params=["loaded", "interpreted"])
def columns(request):
    return loaded_columns if request.param == "loaded" else from_source("columns")


@pytest.fixture(params=["loaded", "interpreted"])
def scans(request, monkeypatch):
    monkeypatch.setattr(compiled, "FORM", "interpreted")
    return loaded_scans if request.param == "loaded" else from_source("scans")


@pytest.fixture(params=seeds(2, 40))
def chance(request):
    return random.Random(request.param)


def wrapped(number):
    return (number - INT_MIN) % 2**64 + INT_MIN


def column_of(first, unit, zigzags):
    width = (max(zigzags, default=0).bit_length() + 7) // 8
    planes = bytes(each >> 8 * plane & 255 for plane in range(width) for each in zigzags)
    return struct.pack(">qQB", first, unit, width) + planes


def some_ints(chance):
    unit, count = chance.choice([0, 1, 10**7, 2**61, 2**63]), chance.randrange(1, 7)
    steps = [unit * chance.choice([1, 1, 1, 0, -1, 6, -113]) for _ in range(count)]
    regular = [*map(wrapped, accumulate(steps, initial=chance.choice(INTS)))]
    return chance.choice([regular, chance.choices(INTS, k=count)])


def some_doubles(chance):
    scale, most = 10.0 ** chance.randrange(11), 2 ** chance.choice([2, 14, 51, 52, 53, 54])
    values = [chance.randrange(-most, most) / scale for _ in range(chance.randrange(1, 7))]
    return chance.choice(
        [values, values, [*values, chance.choice(DOUBLES)], chance.choices(DOUBLES, k=2)]
    )


def plain_numbers(values):
    for decimals in range(10):
        scale = 10.0**decimals
        if max(map(abs, values)) * scale < 2**53:
            numbers = [round(each * scale) for each in values]
            if repr([each / scale for each in numbers]) == repr(values):
                return decimals, numbers
    return 17, [struct.unpack("q", struct.pack("d", each))[0] for each in values]


def plain_totals(numbers):
    return [min(numbers, default=None), max(numbers, default=None), reduce(add, numbers, 0.0)]


def outcome(function, values):
    try:
        return repr(function(values))
    except (TypeError, ValueError) as error:
        return repr(error)


def test_a_column_is_packed_with_the_greatest_unit_and_the_least_width(columns, chance):
    for _ in range(1000):
        numbers = some_ints(chance)
        steps = [wrapped(after - before) for before, after in pairwise(numbers)]
        unit = math.gcd(*steps)
        zigzags = [abs(each) // (unit or 1) * 2 - (each < 0) for each in steps]
        assert columns.pack_column(numbers) == column_of(numbers[0], unit, zigzags)


def test_any_steps_of_any_unit_are_unpacked_and_wrap_at_64_bits(columns, chance):
    for _ in range(1000):
        unit, *zigzags = (each % 2**64 for each in chance.choices([*INTS, -113], k=6))
        first, steps = chance.choice(INTS), [(it >> 1 ^ -(it & 1)) * unit for it in zigzags]
        expected = [*map(wrapped, accumulate(steps, initial=first))]
        assert columns.unpack_column(column_of(first, unit, zigzags), 6) == expected


def test_doubles_get_the_fewest_decimals_that_keep_every_bit(columns, chance):
    for _ in range(2000):
        values = some_doubles(chance)
        assert columns.to_numbers(values) == plain_numbers(values)


def test_an_int_of_any_size_becomes_the_double_that_python_computes(columns, chance):
    numbers = [*INTS, -113, *(wrapped(chance.getrandbits(64)) >> it % 14 for it in range(500))]
    for kind in range(10):
        assert repr(columns.from_numbers(kind, numbers)) == repr(
            [it / 10.0**kind for it in numbers]
        )


def test_a_scan_has_the_result_or_the_error_of_the_built_in_functions(scans, chance):
    for _ in range(2000):
        values = chance.choice([some_ints(chance), some_doubles(chance), []])
        if chance.random() < 0.4:
            values.insert(chance.randint(0, len(values)), chance.choice([*OTHERS, 1, 1.0]))
        values = chance.choice([list, list, list, tuple])(values)
        assert outcome(scans.least, values) == outcome(min, values)
        assert outcome(scans.greatest, values) == outcome(max, values)
        assert outcome(scans.min_max_sum, values) == outcome(plain_totals, values)
        assert scans.types_of(values) == set(map(type, values))
        if scans.surely_ascends(values):
            assert values == sorted(set(values))
        if scans.surely_within(values, 1e280):
            assert all(type(each) is float and abs(each) <= 1e280 for each in values)


def test_ints_become_an_array_of_this_machine(scans):
    for numbers in ([], [*INTS, -113]):
        assert memoryview(scans.int_bytes(numbers)).cast("q").tolist() == numbers

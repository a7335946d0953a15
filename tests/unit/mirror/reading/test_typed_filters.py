"""Random typed values and filters give the same twins as plain Python does, on both databases."""

import json
import operator
import random
from collections import Counter
from datetime import UTC, datetime
from typing import Any

import pytest

from tests.support.lengths import by_length
from tests.support.mirror.mirrored import Mirrored
from tests.support.servers.postgres import DATABASES, empty_database
from tests.unit.mirror.reading.world import walk
from twinledger.client import operations
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN, Timestamp
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.deriving.typed_values import fold, instant_of, number_of, typed
from twinledger.mirror.reading import twins
from twinledger.mirror.reading.filtering.filters import parse
from twinledger.mirror.reading.sql import selecting, sorting
from twinledger.mirror.reading.sql.selecting import Selection
from twinledger.mirror.reading.view import View

NUMBERS = (
    INT_MIN,
    -(2**53) - 1,
    -2.5,
    -0.0,
    0,
    5e-324,
    2,
    2.0,
    2.0**53,
    2**53 + 1,
    INT_MAX - 1,
    INT_MAX,
    2.0**63,
    1e300,
)
TIMES = (
    "2021-05-04T10:00:00+09:00",
    "2021-05-04T01:00:00Z",
    "2021-05-03T22:30-03:30",
    "2021-05-04",
    "2021-05-04 01:00:00.000001",
    "1969-12-31T23:59:59Z",
)
TEXTS = (
    "",
    "2",
    "true",
    "Öl",
    "öl",
    "ÖLPUMPE",
    "Straße",
    "STRASSE",
    "ΟΔΌΣ",
    "οδός",
    "Zebra",
    "apple",
    "50%_",
    "x" * 70 + "a",
    "x" * 70 + "B",
)
OPERANDS = (*NUMBERS, *TIMES, *TEXTS, True, False)
VALUES = (*OPERANDS, Timestamp(1_620_090_000_000_000), Timestamp(-1_000_000), None, b"1")
ORDERINGS = {"gt": operator.gt, "gte": operator.ge, "lt": operator.lt, "lte": operator.le}
PATHS = ("v", "site/v")
UNORDERED = (4, 0)


def meaning(value: Any) -> tuple[int, Any]:
    """Returns the kind of a value, and what Python compares."""
    if type(value) in (int, float):
        return 0, value
    if isinstance(value, Timestamp):
        return 1, datetime.fromtimestamp(value.us / 1e6, UTC)
    if value in TIMES:
        time = datetime.fromisoformat(value)
        return 1, time if time.tzinfo else time.replace(tzinfo=UTC)
    if isinstance(value, bool):
        return 2, value
    return (3, (value.casefold(), value)) if isinstance(value, str) else UNORDERED


def members(value: Any) -> list[Any]:
    return [m for each in value for m in members(each)] if isinstance(value, list) else [value]


def meets(twin: dict[str, Any], path: str, test: str, operands: list[Any]) -> bool:
    if test == "exists" or path not in twin:
        return test == "exists" and (path in twin) == operands[0]
    values, (kind, operand) = members(twin[path]), meaning(operands[0])
    if test == "contains":
        return any(isinstance(each, str) and operand[0] in each.casefold() for each in values)
    if test in ORDERINGS:
        return any(k == kind and ORDERINGS[test](v, operand) for k, v in map(meaning, values))
    return any(meaning(each) in map(meaning, operands) for each in values) != (test == "ne")


def in_order(state: dict[str, Any], ids: list[str], sort: str) -> list[str]:
    def key(twin_id: str) -> tuple[int, Any]:
        kind, value = meaning(state[twin_id].get(sort.lstrip("-")))
        return kind, value[0][:64] if kind == 3 else value

    by_value = sorted(ids, key=lambda each: (key(each), each), reverse=sort.startswith("-"))
    return sorted(by_value, key=lambda each: key(each)[0])


def random_twin(chance: random.Random) -> tuple[dict[str, Any], dict[str, Any]]:
    """Returns the properties to write, and the values by path that they amount to."""
    own, first, second = (
        chance.sample(VALUES, chance.randrange(4))
        if chance.random() < 0.2
        else chance.choice(VALUES)
        for _ in range(3)
    )
    forms: list[tuple[dict[str, Any], dict[str, Any]]] = [
        ({"site": {"v": first, "w": second}}, {"site/v": first}),
        ({"site/v": first}, {"site/v": first}),
        ({"site": [{"v": first}, {"v": second}]}, {"site/v": [first, second]}),
        ({"site": {"w": first}}, {}),
        ({}, {}),
    ]
    written, meant = chance.choices(forms, [4, 4, 1, 1, 1])[0]
    plain = {"v": own} if chance.random() < 0.7 else {}
    return written | plain, meant | plain | ({"site": {}} if written else {})


def operand_text(operand) -> str:
    """A stored text may lack a zone, and a filter's time near other times may not."""
    if operand not in TIMES:
        return json.dumps(operand)
    if operand == "2021-05-04":
        return f"{operand}T00:00Z"
    return f"{operand}Z" if operand.endswith(".000001") else operand


def random_condition(chance: random.Random) -> tuple[str, str, list[Any]]:
    test = chance.choice([*ORDERINGS, "eq", "ne", "in", "contains", "exists"])
    if test == "exists":
        return chance.choice([*PATHS, "site"]), test, [chance.random() < 0.5]
    choices = TEXTS if test == "contains" else OPERANDS[:-2] if test in ORDERINGS else OPERANDS
    return chance.choice(PATHS), test, chance.sample(choices, 5 if test == "in" else 1)


@pytest.fixture(scope="module", params=DATABASES)
def ledger(request):
    """A mirror, and its twins' values at two heights. Half of the twins change between them."""
    chance, ids = random.Random(43), [f"t{number:02}" for number in range(80)]
    early, late = ({each: random_twin(chance) for each in some} for some in (ids, ids[::2]))
    samples = [{each: chance.choice(OPERANDS[:-2]) for each in ids[::6]} for _ in range(2)]
    with Mirrored(empty_database(request, request.param)) as mirrored:
        mirrored.run(*(operations.create_twin(t, set=written) for t, (written, _) in early.items()))
        states = {}
        for now, sampled in zip((early, early | late), samples, strict=True):
            if now is not early:
                mirrored.run(
                    *(operations.update_twin(t, delete=[*early[t][0]]) for t in late if early[t][0])
                )
                mirrored.run(
                    *(operations.update_twin(t, set=late[t][0]) for t in late if late[t][0])
                )
            time_us = mirrored.chain.now_us
            mirrored.run(*(operations.record(t, {"v": [(time_us, v)]}) for t, v in sampled.items()))
            states[len(mirrored.blocks) - 1] = {
                t: ({"v": sampled[t]} if t in sampled else {}) | meant
                for t, (_, meant) in now.items()
            }
        assert check(mirrored.database).findings == ()
        yield mirrored, states


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [0, 1, *(pytest.param(n, marks=pytest.mark.full) for n in range(2, 12))]
)
def test_random_filters_and_orders_give_the_twins_of_plain_python(ledger, seed, monkeypatch):
    for module, name in ((selecting, "FEW"), (sorting, "FEW_TO_SORT"), (sorting, "WALK")):
        monkeypatch.setattr(module, name, (2, 1_000)[seed % 2])
    (mirrored, states), chance, sizes = ledger, random.Random(seed), Counter[bool]()
    for _ in range(by_length(12, 25)):
        conditions = [random_condition(chance) for _ in range(chance.choice([0, 1, 1, 1, 1, 2]))]
        pairs = [
            (f"{path}.{test}", ",".join(map(operand_text, operands)))
            for path, test, operands in conditions
        ]
        height, state = chance.choice([*states.items()])
        sort = chance.choice(["", "-"]) + chance.choice([*PATHS, "id"])
        expected = [t for t in state if all(meets(state[t], *each) for each in conditions)]
        with mirrored.database.reading(None) as connection:
            view, where = View.open(connection, "utility/admin", 0).at(height), parse(pairs)
            limit = len(expected) // 2 + 1
            listed = walk(twins.page, view, where, sort=sort, columns=PATHS, limit=limit)
            assert [each.id for each in listed] == in_order(state, expected, sort), (pairs, sort)
            assert twins.count(view, where) == len(expected)
            assert twins.among(view, where, [*state][:41]) == {t for t in expected if t <= "t40"}
            assert sorted(connection.scalars(Selection.of(view, where).ids())) == expected
        for twin in listed:
            columns = {path: each.value for path, each in twin.values.items()}
            assert columns == {path: v for path, v in state[twin.id].items() if path in PATHS}
        sizes[0 < len(expected) < len(state)] += 1
    assert sizes[True] > 0.4 * sizes.total()


def test_sort_keys_order_integers_and_doubles_exactly():
    chance = random.Random(1)
    longs = [chance.randrange(INT_MIN + 9, INT_MAX - 9) >> chance.randrange(16) for _ in range(500)]
    numbers = [*NUMBERS, *(n for each in longs for n in (each, each + 1, float(each), 1 / each))]
    assert [number_of(key) for key in sorted(typed(n).sort_key for n in numbers)] == sorted(numbers)


@pytest.mark.parametrize(
    "pair",
    [
        ("İZMİR", "izmir"),
        ("ISPARTA", "\u0131sparta"),
        ("E\u0301", "é"),
        ("ЖЁЛТЫЙ", "жёлтый"),
        ("STRASSE", "Straße"),
        ("ΟΔΌΣ", "οδόσ"),
    ],
)
def test_case_and_the_spelling_of_an_accent_are_folded(pair):
    assert fold(pair[0]) == fold(pair[1])


@pytest.mark.parametrize(
    ("text", "instant_us"),
    [
        ("1970-01-01t00:00:01.123456789z", 1_123_456),
        ("1969-12-31T23:59:60Z", 0),
        ("2021-05-04T24:00:30Z", None),
        ("0001-01-01T00:00:00+01:00", -62_135_600_400_000_000),
        *((text, None) for text in ("2021-02-30", "20210504", "2021-05-04-01", "2021-05-04T25:00")),
    ],
)
def test_only_a_real_date_is_an_instant(text, instant_us):
    assert instant_of(text) == instant_us

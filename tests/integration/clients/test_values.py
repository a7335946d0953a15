"""Values and names mean the same in every language."""

import json
import math
import random
from collections.abc import Callable

import pytest

from tests.integration.clients.site import fails
from tests.support.clients.drivers import LANGUAGES, Client, Driver
from tests.support.clients.python_driver import ESCAPES, escaped
from tests.support.clients.values import Native, assert_same
from tests.support.lengths import by_length
from twinledger.client import SyncLedger, Timestamp

NEW_YEAR_US = 1_735_689_600_000_000
VALUES = {
    "null": None,
    "booleans": [True, False],
    "integers": [0, 13, -1, 2**53 - 1, 2**53, 2**53 + 1, -(2**53) - 1, 2**63 - 1, -(2**63)],
    "doubles": [0.0, -0.0, 13.0, 0.1, 2.0**53, 2.0**63, 1e300, 5e-324, -1.7976931348623157e308],
    "whole": 13.0,
    "texts": ["", "13", "a\0b", "\ufeffmark", "e\u0301", "\ufffd", "水😀", "2025-01-01T00:00:00Z"],
    "bytes": [b"", b"\0\xff"],
    "times": [Timestamp(us) for us in (0, -1, NEW_YEAR_US + 1, 2**53 + 1, 2**63 - 1, -(2**63))],
    "empty": [[], {}],
    "nested": {"a": [{"b": [None, {"c": 1}]}]},
    # UTF-16 puts the last two in the other order, and JavaScript puts 9 before 10.
    "keys": [dict.fromkeys(["10", "9", "B", "a", "a.b", "a/b", "a b", "\uffee", "😀"], 1)],
    "inherited": [{"__proto__": {"x": 1}, "constructor": 2, "toString": 3}],
    "__proto__": 1,
    "motor/rated.speed": 1450,
}


@pytest.mark.parametrize("reader", LANGUAGES)
def test_values_are_read_as_they_were_written(
    client: Client, twin: str, reader: str, client_of: Callable[[str], Client]
):
    created = client.call("create", twin=twin, set=VALUES, desired={"whole": 13})
    other = client_of(reader)
    other.call("update", twin=twin, increment={"count": 1})  # its reads now include the creation
    state = other.call("get", twin=twin)
    assert_same(state["reported"], VALUES | {"count": 1})
    assert_same(state["desired"], {"whole": 13})
    first, _ = other.call("history", twin=twin)
    assert first["transaction"] == created["transaction"]
    written = {path: it for _, section, path, it in first["changes"] if section == "reported"}
    assert written == VALUES  # an update in JavaScript has 13 for 13.0


def test_a_languages_everyday_values_are_converted(client: Client, twin: str):
    expected = {
        "a time with a zone": Timestamp(NEW_YEAR_US + 5000),
        "a plain integer": 13,
        "a plain fraction": 12.5,
    }
    client.call("create", twin=twin, set={"all": [Native(each) for each in expected]})
    assert_same(client.call("get", twin=twin)["reported"], {"all": [*expected.values()]})


REFUSED = {
    "NaN": (math.nan, "NOT_FINITE"),
    "infinity": (-math.inf, "NOT_FINITE"),
    "large": (Native("an integer that is too large"), "BAD_VALUE"),
    "text": (Native("invalid text"), "BAD_VALUE"),
    "key": (Native("an invalid key"), "BAD_VALUE"),
    "time": (Native("an invalid time"), "BAD_VALUE"),
    "function": (Native("a function"), "BAD_VALUE"),
    "cycle": (Native("a cycle"), "VALUE_TOO_DEEP"),
}


@pytest.mark.parametrize(("value", "code"), REFUSED.values(), ids=REFUSED)
def test_a_value_that_the_ledger_cannot_hold_is_refused_wherever_it_stands(
    client: Client, twin: str, value: object, code: str
):
    client.call("create", twin=twin)
    for call, arguments in [
        ("update", {"set": {"flow": value}}),
        ("update", {"desired": {"flow": [{"deep": value}]}}),
        ("record", {"samples": {"flow": [[Timestamp(NEW_YEAR_US), value]]}}),
        ("command", {"name": "start", "value": value, "within_seconds": 1}),
    ]:
        with fails(code):
            client.call(call, twin=twin, **arguments)
    assert client.call("get", twin=twin)["version"] == 1


NAMES = [
    *("pump-7", "AHU 1/2", "Kühler-1", "Ku\u0308hler-1", "=A1+B2-M1", "x y", "a_.20 b", "a__b c"),
    *("Жд 1", "水泵", "😀", "Flow [l/s]", "a (b/c)/d", "a / b", r"a\/b", "motor.drives"),
    *(
        "",
        " a",
        "a\u00a0",
        "a\u00a0b",
        "a\n",
        "a\u200bb",
        "a\u200db",
        "a\ufe0f",
        "\ufeffa",
        "\u212a",
    ),
    *("/a", "a/", "a//b", "a" * 64, "a" * 65, "a" * 128, "a" * 129, "ü" * 16, "ü" * 17),
]
PIECES = [
    *"axX0_.-:/\\ ()[]ü\u0308ÿĀж水😀\u200c\u3000\u0085\u2028",
    "_.",
    "__",
    "20",
    "u0416",
    " / ",
]


@pytest.mark.parametrize("kind", ESCAPES)
def test_names_are_escaped_and_read_back_alike(driver: Driver, kind: str):
    chance = random.Random(kind)
    lengths = (chance.randint(1, 8) for _ in range(by_length(1_000, 30_000)))
    names = [*NAMES, *("".join(chance.choices(PIECES, k=each)) for each in lengths)]
    answers = zip(names, driver.call("escape", kind=kind, names=names), strict=True)
    wrong = {name: (it, escaped(kind, name)) for name, it in answers if it != escaped(kind, name)}
    assert not wrong, json.dumps([*wrong.items()][:10])


def test_every_call_takes_a_plants_own_names(client: Client, ledger: SyncLedger, twin: str):
    name, twin_id, path = f"{twin} Kühler 1/2", f"{twin}_.20K_.FChler_.201_.2F2", "Flow [l/s]"
    client.call("create", twin=name, set={path: 1, "old one": 0})
    client.call("create", twin=f"{twin} tank")
    client.call("update", twin=name, increment={path: 1}, delete=["old one"], desired={path: 3})
    client.call("relate", twin=name, name="feeds into", target=f"{twin} tank")
    client.call("record", twin=name, samples={"Wärme": [[Timestamp(NEW_YEAR_US), 1.5]]})
    state = client.call("get", twin=name)
    assert (state["id"], state["name"]) == (twin_id, name)
    assert (state["reported"], state["desired"]) == ({path: 2}, {path: 3})
    ledger.linearize()
    assert [*ledger.twins.get(twin_id).reported] == ["Flow_.20_.5Bl_.2Fs_.5D"]
    assert state["relationships"] == [["feeds__20into", f"{twin}_.20tank", {}]]
    assert state["series"] == [["W_.E4rme", 1, 1.5]]
    assert [each["id"] for each in client.call("list", prefix=f"{twin} Kü")] == [twin_id]
    assert len(client.call("history", twin=name)) == 4

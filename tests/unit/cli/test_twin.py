"""The `twin` commands: what they send and what they print."""

import json

import pytest

from tests.support.cli.cases import sent
from tests.support.cli.running import Run, json_of
from tests.support.client.fake_node import FakeNode
from twinledger.client import Operation, Timestamp, Value, operations
from twinledger.v1 import twin_service_pb2


@pytest.mark.slow
def test_create_sends_values_as_they_are_meant(talk: Run, node: FakeNode) -> None:
    values = ["flow=12.5", "count=13", "state=on", "on=true", "note=null", 'raw={"$bytes":"aGk="}']
    done = talk(
        *("twin", "create", "pump-7", *values, 'at={"$time_us": 5}', "text=a=b"),
        *("--model", "Pump", "--desired", "flow=15.0"),
        *("--observed-at", "2001-09-09T01:46:40Z"),
    )
    assert done.exit_code == 0, done.stderr
    reported: dict[str, Value] = {
        "flow": 12.5,
        "count": 13,
        "state": "on",
        "on": True,
        "note": None,
        "raw": b"hi",
        "at": Timestamp(5),
        "text": "a=b",
    }
    expected = operations.create_twin(
        "pump-7", set=reported, desired={"flow": 15.0}, model="Pump", observed_at=10**15
    )
    assert sent(node) == expected


def test_set_sends_every_kind_of_change(talk: Run, node: FakeNode) -> None:
    done = talk(
        *("twin", "set", "pump-7", "flow=13.0", "--delete", "note", "--increment", "starts=1"),
        *("--increment", "hours=0.5", "--desired", "flow=15.0", "--expected-version", "3"),
    )
    assert done.exit_code == 0, done.stderr
    expected = operations.update_twin(
        "pump-7",
        set={"flow": 13.0},
        delete=["note"],
        increment={"starts": 1, "hours": 0.5},
        desired={"flow": 15.0},
        expected_version=3,
    )
    assert sent(node) == expected


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (("relate", "a", "feeds", "b"), operations.relate("a", "feeds", "b")),
        (
            ("unrelate", "a", "feeds", "b", "--expected-version", "2"),
            operations.unrelate("a", "feeds", "b", expected_version=2),
        ),
        (("retire", "a", "--successor", "b"), operations.retire_twin("a", successor="b")),
    ],
)
def test_the_other_changes_are_sent(
    talk: Run, node: FakeNode, arguments: tuple[str, ...], expected: Operation
) -> None:
    done = talk("twin", *arguments)
    assert done.exit_code == 0, done.stderr
    assert sent(node) == expected


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        (("flow=NaN",), "NOT_FINITE"),
        (("flow=[Infinity]",), "NOT_FINITE"),
        (("flow=99999999999999999999",), "BAD_VALUE"),
        (('flow={"$bytes": 1}',), "BAD_VALUE"),
        (("--increment", "starts=many"), "WRONG_TYPE"),
    ],
)
def test_an_invalid_value_has_its_own_code(
    talk: Run, node: FakeNode, arguments: tuple[str, ...], code: str
) -> None:
    done = talk("twin", "set", "pump-7", *arguments, "--json")
    assert done.exit_code == 1
    assert json.loads(done.stderr)["code"] == code
    assert node.received == []


@pytest.mark.parametrize("arguments", [("flow",), ("flow=1", "flow=2"), ("--observed-at", "noon")])
def test_an_argument_that_makes_no_sense_is_a_usage_error(
    talk: Run, arguments: tuple[str, ...]
) -> None:
    assert talk("twin", "set", "pump-7", *arguments).exit_code == 2


def test_a_receipt_is_printed(talk: Run) -> None:
    printed = json.loads(talk("twin", "set", "pump-7", "flow=13.0", "--json").stdout)
    assert printed["outcome"] == "COMMITTED"
    assert printed["cursor"] == "1:0"
    assert printed["events"] == [
        {"kind": "TWIN_UPDATED", "subject": "pump-7", "version": 1, "effect": ""}
    ]
    assert "version 2" in talk("twin", "set", "pump-7", "flow=13.0").stdout


def test_twins_are_read(talk: Run) -> None:
    talk("twin", "set", "pump-7", "flow=13.0")
    talk("twin", "set", "pump-7", "flow=13")
    assert json_of(talk, "twin", "get", "pump-7")["version"] == 2
    assert [t["id"] for t in json_of(talk, "twin", "list")["twins"]] == [
        "twin-1",
        "twin-2",
        "twin-3",
    ]
    history = json_of(talk, "twin", "history", "pump-7")
    values = [update["operation"]["changes"][0]["set"] for update in history["updates"]]
    assert [type(value) for value in values] == [float, int]
    trace = json_of(talk, "twin", "trace", "pump-7")
    assert trace["relationships"] == [{"source": "pump-7", "name": "feeds", "target": "tank-1"}]


@pytest.mark.parametrize("verb", ["get", "history", "trace"])
def test_twins_are_also_printed_in_human_readable_form(talk: Run, verb: str) -> None:
    talk("twin", "set", "pump-7", "flow=13.0")
    done = talk("twin", verb, "pump-7")
    assert done.exit_code == 0, done.stderr
    assert "Traceback" not in done.output


def test_watching_ends_after_as_many_updates_as_are_wanted(talk: Run) -> None:
    for flow in range(4):
        talk("twin", "set", "pump-7", f"flow={flow}")
    done = talk("twin", "watch", "pump-7", "--after", "1:0", "--limit", "2", "--json")
    assert done.exit_code == 0
    assert [json.loads(line)["version"] for line in done.stdout.splitlines()] == [2, 3]


def test_an_invalid_cursor_is_refused(talk: Run) -> None:
    done = talk("twin", "watch", "--after", "yesterday", "--json")
    assert json.loads(done.stderr)["code"] == "BAD_REQUEST"


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        ("twin", "get", "pump-7"),
        ("twin", "history", "pump-7"),
        ("twin", "watch", "pump-7", "--after", "0:0", "--limit", "1"),
        ("block", "get", "1"),
    ],
)
def test_a_long_value_is_shortened_unless_it_is_asked_for_in_full(
    talk: Run, node: FakeNode, command: tuple[str, ...]
) -> None:
    long = "x" * 80_000
    talk("twin", "set", "pump-7", "flow=1.0", f"manual=\x9b{long}")
    node.properties = [
        twin_service_pb2.Property(path=each.path, section=each.section, value=each.set)
        for each in sent(node).update_twin.changes
    ]
    short, full = talk(*command).stdout, talk(*command, "--full").stdout
    assert max(map(len, short.splitlines())) < 200
    assert "(80,008 characters, see --full)" in short
    assert f'"\\u009b{long}"' in full
    assert len(full) < len(long) + 2000


@pytest.mark.parametrize("value", ["9" * 5000, f"[-{'9' * 5000}]"], ids=["alone", "in a list"])
def test_a_number_of_thousands_of_digits_is_refused(talk: Run, node: FakeNode, value: str) -> None:
    done = talk("twin", "set", "pump-7", f"flow={value}")
    assert done.exit_code == 1
    assert "a whole number must fit in 64 bits" in done.stderr
    assert node.received == []


def test_a_history_says_what_a_rule_grants(talk: Run) -> None:
    talk("access", "grant", "pump-7", "member:maker", "write", "--path", "reported/motor")
    history = talk("twin", "history", "pump-7").stdout
    assert all(word in history for word in ("maker", "write", "reported/motor"))


def test_a_usage_error_that_ends_in_a_question_gets_no_full_stop(talk: Run) -> None:
    done = talk("twin", "get", "pump-7", "--jsn", "--json")
    assert json.loads(done.stderr)["message"].rstrip(")").endswith("?")

"""The messages for the usual mistakes of a newcomer."""

from pathlib import Path

import pytest

from tests.support.cli.running import Run
from tests.support.client.fake_node import FakeNode


def test_without_a_ledger_the_error_says_how_to_name_or_start_one(run: Run) -> None:
    error = run("twin", "get", "pump-7").stderr
    assert "NO_LEDGER_NAMED" in error
    assert "`twinledger devnet up --dir " in error


def test_a_profile_that_cannot_be_used_is_called_a_profile(run: Run, tmp_path: Path) -> None:
    path = tmp_path / "notes.txt"
    asked = ("twin", "get", "pump-7", "--profile", path)
    assert f"profile {path}: No such file" in run(*asked).stderr
    path.write_text("hello")
    assert f"{path} is not a valid profile" in run(*asked).stderr


@pytest.mark.parametrize(
    ("time", "advice"),
    [
        ("yesterday", "is not a time with a zone, like 2027-03-01T08:00Z"),
        ("2027-03-01", "has no zone: write 2027-03-01T00:00Z for UTC"),
        ("2027-03-01T08:00", 'set it once in the profile: zone = "Europe/Berlin"'),
    ],
)
def test_a_wrong_time_is_answered_with_a_right_one(talk: Run, time: str, advice: str) -> None:
    change = ("twin", "set", "pump-7", "flow=1", "--observed-at")
    assert advice in " ".join(talk(*change, time).stderr.split())
    assert talk(*change, "2027-03-01T08:00Z").exit_code == 0


@pytest.mark.parametrize("values", [(), ("flow", "13")])
def test_a_change_without_a_value_is_answered_with_an_example(
    talk: Run, values: tuple[str, ...]
) -> None:
    done = talk("twin", "set", "pump-7", *values)
    assert done.exit_code == 2
    assert "such as flow=12.5" in done.stderr


def test_a_node_that_is_down_is_named_once_with_the_reason(
    talk: Run, node: FakeNode, profile: Path
) -> None:
    profile.write_text(profile.read_text().replace(node.address, "127.0.0.1:2"))
    error = talk("twin", "get", "pump-7", "--timeout", "0.5").stderr
    assert error.count("127.0.0.1:2") == 1
    assert "last error" not in error

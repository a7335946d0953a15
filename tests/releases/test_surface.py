"""A program that was written against a release finds all that it used."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.releases import surface
from tests.releases.surface import Surface, breaks, parse

HERE = Path(__file__).resolve().parent
RELEASES = sorted(HERE.glob("surface-*.txt"))
SHARED = HERE.parents[2] / "shared" / "released"


@pytest.fixture(scope="module")
def present() -> Surface:
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
    command = [sys.executable, surface.__file__]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return parse(done.stdout)


def test_all_that_a_release_offered_is_there_and_nothing_more_is_required(present: Surface) -> None:
    assert RELEASES
    for file in RELEASES:
        sentences = breaks(parse(file.read_text(encoding="utf-8")), present)
        assert not sentences, "\n".join([f"This breaks what {file.name} promises:", *sentences])


@pytest.mark.parametrize(
    ("before", "after", "sentences"),
    [
        ("cli a: --b=", "cli z: --b=", ["cli a is gone"]),
        ("cli a: --b=", "cli a: --c=", ["cli a: --b= is gone"]),
        ("cli a: --b", "cli a: --b=", ["cli a: --b is gone"]),
        ("cli a: --b= --b=x", "cli a: --b= --b=y", ["cli a: --b=x is gone"]),
        ("cli a:", "cli a: --b= !--b", ["cli a: --b is required"]),
        ("sdk f(): 0:a", "sdk f(): 0:a !a", ["sdk f(): a is required"]),
        ("sdk f(): 0:a", "sdk f(): 0:b 1:a", ["sdk f(): 0:a is gone"]),
        ("sdk f(): 0:a", "sdk f(): a", ["sdk f(): 0:a is gone"]),
        ("sdk f(): 0:a !a b", "sdk f(): 0:a 1:b c\nsdk g(): !d d", []),
    ],
)
def test_only_a_change_that_can_break_a_program_is_named(
    before: str, after: str, sentences: list[str]
) -> None:
    assert breaks(parse(before), parse(after)) == sentences


def holds(line: str, present: Surface) -> bool:
    """Checks a line of the shared list, which has one fact on each."""
    if line in present or f"{line}()" in present:
        return True
    if call := re.fullmatch(r"(sdk \S+)\((\w+)(?: at (\d+))?\)( is optional)?", line):
        function, name, position, is_optional = call.groups()
        if (words := present.get(f"{function}()")) is None:
            return False
        if position and name != "self":
            return bool(words & {f"{position}:{name}", f"{position}:*"})
        is_there = name == "self" or any(each.split(":")[-1] in (name, "**") for each in words)
        return is_there and not (is_optional and f"!{name}" in words)
    if line.startswith(("sdk ", "sql ")):
        subject, _, name = line.rpartition(".")
        return name in present.get(subject, ()) or (subject in present and is_inherited(line))
    subject, _, word = line.replace(" argument ", " ").rpartition(" ")
    return bool(present.get(subject, set()) & {word, f"{word}="})


def is_inherited(line: str) -> bool:
    """Returns whether a name of the SDK exists; the lister omits what Python's own classes give."""
    from twinledger import client, connectors

    top, *names = line.removeprefix("sdk ").split(".")
    owner = {"client": client, "connectors": connectors}.get(top)
    for name in names[:-1]:
        owner = getattr(owner, name)
    return hasattr(owner, names[-1])


@pytest.mark.skipif(not SHARED.exists(), reason="needs ../shared/released")
@pytest.mark.parametrize("name", ["surface-1.0.0.txt", "surface-1.1.0.txt"])
def test_every_line_of_the_shared_list_holds(present: Surface, name: str) -> None:
    lines = (SHARED / name).read_text(encoding="utf-8").splitlines()
    assert lines
    assert [line for line in lines if not holds(line, present)] == []
    absent = ("cli twinledger twin get --when", "sdk client.Twin.colour", "sql twins.colour")
    moved = ("sdk client.connect(addresses at 1)", "sdk client.Ledger.block(height) is optional")
    assert [line for line in (*absent, *moved) if holds(line, present)] == []

"""A program that was written against a release finds all that it used, or its upgrade step."""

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
SHARED = HERE.parents[2] / "shared" / "released" / "surface-1.2.0.txt"
CHANGELOG = HERE.parents[1] / "CHANGELOG.md"


@pytest.fixture(scope="module")
def present() -> Surface:
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
    command = [sys.executable, surface.__file__, "--with-internals"]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return parse(done.stdout)


def removed_names() -> set[str]:
    """Returns the names in the first column of the changelog's table "Removed names"."""
    unreleased = CHANGELOG.read_text(encoding="utf-8").split("\n## ")[1]
    section = unreleased.partition("\n### Removed names\n")[2].partition("\n#")[0]
    first_cells = re.findall(r"(?m)^\| (.*?) \|", section)
    names = re.findall(r"`(.*?)`", " ".join(first_cells))
    return {re.sub(r" [A-Z]+$", " ARGUMENT", name) for name in names}


def changelog_name(fact: str) -> str:
    """Returns a line of the shared list, or a sentence of `breaks`, in the changelog's spelling."""
    kind, _, name = fact.removesuffix(" is gone").removesuffix(" is optional").partition(" ")
    if kind == "cli":
        name = name.removeprefix("twinledger ").replace(": ", " ")
        name = re.sub(r" (argument )?\d+\*?$", " ARGUMENT", name)
        return re.sub(r"[=*].*", "", name)
    name = re.sub(r"^client\.(proofs\.)?(Sync(?=Ledger))?", "", name)
    name = re.sub(r"\(\): (\d+:)?(.*)", r"(\2)", name).removesuffix("()")
    return re.sub(r" at \d+", "", name).replace(": ", ".")


def is_announced(fact: str, removed: set[str]) -> bool:
    """Returns whether the changelog names this, or the command, class or function that had it."""
    name = changelog_name(fact)
    return any(re.match(rf"{re.escape(gone)}($|[ .(])", name) for gone in removed)


def test_all_that_a_release_offered_is_there_or_in_the_changelog(present: Surface) -> None:
    assert RELEASES
    removed = removed_names()
    for file in RELEASES:
        sentences = breaks(parse(file.read_text(encoding="utf-8")), present)
        unannounced = [sentence for sentence in sentences if not is_announced(sentence, removed)]
        assert not unannounced, "\n".join([f"This breaks what {file.name} promises:", *unannounced])


@pytest.mark.parametrize(
    ("fact", "removed", "expected"),
    [
        ("cli twinledger a b is gone", "a b", True),
        ("cli twinledger a b --c", "a b", True),
        ("cli twinledger a b: --c=x is gone", "a b --c", True),
        ("cli twinledger a b argument 0", "a b ARGUMENT", True),
        ("cli twinledger a b: --c-d is gone", "a b --c", False),
        ("cli twinledger a b is gone", "a b --c", False),
        ("sdk client.A: b is gone", "A.b", True),
        ("sdk client.SyncLedger.b() is gone", "Ledger.b", True),
        ("sdk client.A.b(): 1:c is gone", "A.b(c)", True),
        ("sdk client.A.b(c at 1)", "A.b(c)", True),
        ("sdk client.A: b_c is gone", "A.b", False),
    ],
)
def test_the_changelog_excuses_only_what_it_names(fact: str, removed: str, expected: bool) -> None:
    assert is_announced(fact, {removed}) == expected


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
def test_every_line_of_the_shared_list_holds_or_is_in_the_changelog(present: Surface) -> None:
    lines, removed = SHARED.read_text(encoding="utf-8").splitlines(), removed_names()
    assert lines
    gone = [line for line in lines if not holds(line, present)]
    assert [line for line in gone if not is_announced(line, removed)] == []
    absent = ("cli twinledger twin get --when", "sdk client.Twin.colour", "sql twins.colour")
    moved = ("sdk client.connect(addresses at 1)", "sdk client.Ledger.block(height) is optional")
    assert [line for line in (*absent, *moved) if holds(line, present)] == []

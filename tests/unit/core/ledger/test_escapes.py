"""A plant's own names have one legal form each, and come back from it."""

import re
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import (
    escape_key,
    escape_path,
    escape_prefix,
    escape_relationship,
    escape_segment,
    escape_twin_id,
    path_name,
    relationship_name,
    segment_name,
    twin_name,
    with_own_names,
)
from twinledger.core.proofs.wording import phrases

FORMATS = Path(__file__).resolve().parents[4] / "docs" / "formats" / "README.md"
PIECES = [*"x_. /\\()[]-:2Eu0üжз泵😀", "_.", "_.20", "_.2F", "_.5C", "__20", "_.u0416", "_.uD83D_"]
texts = st.lists(st.sampled_from(PIECES), min_size=1, max_size=6).map("".join)


def test_the_documented_examples_hold_in_both_directions():
    section = (
        FORMATS.read_text(encoding="utf-8").partition("### Own names")[2].partition("\n## ")[0]
    )
    rows = re.findall(r"^\| `(.+)` \| `(.+)` \| `(.+)` \| `(.+)` \|$", section, re.MULTILINE)
    assert len(rows) == 10
    for name, twin_id, segment, link in rows:
        assert (escape_twin_id(name), twin_name(twin_id)) == (twin_id, name)
        assert (escape_segment(name), segment_name(segment)) == (segment, name)
        assert (escape_relationship(name), relationship_name(link)) == (link, name)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("escape", "inverse", "check"),
    [
        (escape_twin_id, twin_name, names.twin_id),
        (escape_segment, segment_name, lambda text: names.path(text, 1)),
        (escape_path, path_name, lambda text: names.path(text, 16)),
        (escape_relationship, relationship_name, names.relationship),
    ],
)
@given(text=texts)
def test_every_escape_is_legal_and_is_the_escape_of_its_name(escape, inverse, check, text):
    try:
        escaped = escape(text)
    except LedgerError:
        return
    assert check(escaped) == escape(escaped) == escape(inverse(escaped))
    assert escape is escape_path or text in (escaped, inverse(escaped))


@pytest.mark.parametrize("twin_id", ["pump_20", "a_.41", "a_.2f", "a_.20", "a_.0Ab", "a_.u202E_b"])
def test_an_id_that_only_looks_like_an_escape_is_its_own_name(twin_id):
    assert twin_name(twin_id) == twin_id


@pytest.mark.parametrize(
    ("name", "segments"),
    [
        ("Global CMP22 (vent/cor) [W/m^2]", 1),
        ("Vorlauftemperatur Kühler 1 [°C]", 1),
        ("冷却水泵出口温度传感器一", 1),
        ("Supply / return", 1),
        ("Flow m3\\/h", 1),
        ("Motor 1/Strom [A]", 2),
    ],
)
def test_real_headings_fit_and_come_back(name, segments):
    path = escape_path(name)
    assert (path.count("/") + 1, path_name(path)) == (segments, name)


@pytest.mark.parametrize("name", ["AHU 1/2", "=A1+B2", "жж 1", "冷却水泵", "x y"])
def test_each_beginning_of_a_name_finds_its_id(name):
    twin_id = escape_twin_id(name)
    assert all(twin_id.startswith(escape_prefix(name[:n])) for n in range(len(name) + 1))


def test_both_spellings_of_an_umlaut_are_one_twin():
    assert escape_twin_id("Ku\u0308hler") == escape_twin_id("K\u00fchler") == "K_.FChler"


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("", "is empty"),
        ("pump ", "white space"),
        ("a\nb", "U+000A"),
        ("a\u202eb", "U+202E"),
        ("pump-9\u3164", "U+3164"),
        ("pump-9\ufe0f", "U+FE0F"),
        ("a\ud800", "U+D800"),
        ("ü" * 40, "characters once it is escaped"),
        ("(" * 100_000, "too long"),
    ],
    ids=range(9),
)
def test_what_cannot_be_a_name_is_refused_with_the_reason(name, reason):
    for escape, code in (
        (escape_twin_id, Code.BAD_TWIN_ID),
        (escape_path, Code.BAD_PATH),
        (escape_relationship, Code.BAD_RELATIONSHIP),
    ):
        with pytest.raises(LedgerError, match=re.escape(reason)) as raised:
            escape(name)
        assert raised.value.code is code


@pytest.mark.parametrize(
    ("key", "escaped"),
    [
        ("content/reported/a b", "content/reported/a_.20b"),
        ("relationship/is in/AHU 1/2", "relationship/is__20in/AHU_.201_.2F2"),
        ("command/re boot/#12", "command/re_.20boot/#12"),
        ("reported/*", "reported/*"),
        ("reported/a ", "reported/a "),
    ],
)
def test_a_key_is_escaped_by_its_parts_unless_the_ledger_should_refuse_it(key, escaped):
    assert escape_key(key) == escaped


def test_a_name_never_gets_into_a_command_that_may_be_pasted():
    twin_id = escape_twin_id("a$(b)")
    commands = f"`twinledger twin get {twin_id}`, or: twinledger twin files {twin_id}"
    assert with_own_names(f"See {twin_id}. {commands}") == f"See a$(b). {commands}"


def test_a_proof_tells_look_alikes_apart():
    words = phrases.name(escape_twin_id("t\u0430nk 1/2"))
    assert words == '"t\u0430nk 1/2" [t_.u0430_nk_.201_.2F2]'
    assert phrases.without_escapes(f'{words} "a" [b_.20c]') == '"t\u0430nk 1/2" "a" [b_.20c]'

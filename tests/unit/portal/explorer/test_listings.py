"""The keywords and constants in a printed rule."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from twinledger.portal.explorer.listings import pieces


@pytest.mark.parametrize(
    ("line", "keywords", "constants"),
    [
        ("rule cold-2", ["rule"], []),
        ("when reported.set < 40 && reported.x1", ["when"], ["40"]),
        (
            '  send stop("go \\" on 3") on feeds within 5m',
            ["send", "on", "within"],
            ['"go \\" on 3"', "5m"],
        ),
        ("require reported.`a on 1` > -1.5", ["require"], ["-1.5"]),
    ],
)
def test_names_and_texts_are_not_taken_for_keywords(line, keywords, constants):
    assert [text.strip() for text, kind in pieces(line) if kind == "keyword"] == keywords
    assert [text for text, kind in pieces(line) if kind == "constant"] == constants


@given(st.text('set on"`\\1.-b'))
def test_marking_changes_no_character(line: str):
    assert "".join(text for text, _ in pieces(line)) == line

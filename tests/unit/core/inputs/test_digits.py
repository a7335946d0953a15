"""Which untyped texts may be a number or a text."""

import pytest

from twinledger.core.inputs.digits import is_in_doubt, may_be_padding, number_in, question
from twinledger.core.inputs.values import read_sample


def doubted(texts: list[str], *, is_measured: bool) -> list[str]:
    return [it for it in texts if is_in_doubt(it, read_sample(it), is_measured=is_measured)]


def test_codes_and_decimal_commas_are_in_doubt_and_versions_unless_they_are_measured():
    always = ["0071", "4E21", "12,5", "1,234"]
    versions = ["1.10", "01.5", "0.12345678901234567891", "9007199254740993.0"]
    clear = ["0", "10", "13.0", "20.00", "1e-05", "1.5e3", "9007199254740993", '"1.10"', "1.10.2"]
    assert doubted(always + versions + clear, is_measured=False) == always + versions
    assert doubted(always + versions + clear, is_measured=True) == always


@pytest.mark.parametrize(
    ("text", "number"), [("0071", 71), ("12,5", 12.5), ("1.10", 1.1), ("1,234", None), ("a", None)]
)
def test_a_text_that_must_be_a_number_is_one_unless_its_mark_is_in_doubt(text, number):
    assert number_in(text) == number


def test_the_question_names_each_number_that_may_be_meant():
    assert "write 1234 or 1.234 for a number, or add --text" in question("1,234", "add --text")


def test_only_a_column_of_short_numbers_or_with_decimals_shows_padding():
    assert may_be_padding(["045", "090", "180", "007"])
    assert may_be_padding(["0071", "12.5"])
    assert not may_be_padding(["045"])
    assert not may_be_padding(["0071", "0072", "0073", "0074"])

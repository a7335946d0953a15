"""Which typed numbers lose digits."""

from twinledger.inputs.digits import doubtful_numerals, loses_digits


def test_codes_padding_and_excess_precision_are_lost():
    lost = ["1.10", "0071", "01.5", "4E21", "0.12345678901234567891", "9007199254740993.0"]
    kept = ["0", "10", "13.0", "0.5", "1e-05", "1.5e3", "0.10000000000000001", "9007199254740993"]
    assert [*filter(loses_digits, lost + kept)] == lost
    assert not loses_digits("1.10", is_quantity=True)


def test_numbers_are_found_at_any_depth_but_not_in_texts():
    assert doubtful_numerals('{"a": [1.5, 1.10], "b": "2.20"}') == ["1.10"]
    assert doubtful_numerals("1.10.2") == []

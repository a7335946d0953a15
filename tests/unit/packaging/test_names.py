"""A loop's variable is named after what it holds."""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
UNNAMED = re.compile(
    r"^\s*(?:async )?for (?:it|each) in |\b(it|each)\b.* for \1 in |lambda (it|each):"
)


def test_no_loop_of_the_product_calls_its_variable_it_or_each():
    assert UNNAMED.search("names = [each.name for each in members]")
    sources = [file for root in ("node", "consensus") for file in (ROOT / root).rglob("*.py")]
    lines = [line for file in sources for line in file.read_text().splitlines()]
    assert [
        line for line in lines if "for " in line or "lambda" in line if UNNAMED.search(line)
    ] == []

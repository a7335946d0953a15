"""Programs act on the codes of findings, so the manual lists each."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[4]
LITERAL = re.compile(r'\b(?:Finding|findings)\(\s*"([A-Z_]+)"')


def test_the_manual_explains_each_code_of_a_finding():
    sources = (each.read_text("utf-8") for each in (ROOT / "node").rglob("*.py"))
    codes = {
        code for each in sources if "inputs.findings" in each for code in LITERAL.findall(each)
    }
    pages = "".join(
        (ROOT / "docs" / each).read_text("utf-8") for each in ("writing.md", "rules.md")
    )
    assert "FLEET_IS_EMPTY" in codes
    assert sorted(each for each in codes if f"`{each}`" not in pages) == []

"""The worked cases of docs/formats are those of the code."""

import json
import re
from pathlib import Path

from tests.unit.execution import vectors_2
from tests.unit.execution.vectors import vectors

ROOT = Path(__file__).resolve().parents[3]
FILE = ROOT / "docs" / "formats" / "vectors.json"


def test_the_vectors_are_up_to_date():
    text = FILE.read_text(encoding="ascii")
    assert text == json.dumps(vectors(), indent=1, ensure_ascii=True) + "\n", (
        "these vectors are released: a change of what is hashed or signed needs a new version"
    )


def test_the_vectors_of_protocol_2_are_up_to_date():
    assert FILE.with_name("vectors-2.json").read_text(encoding="ascii") == vectors_2.text(), (
        "these vectors are released: a change of what is hashed or signed needs a new version"
    )


def test_the_page_lists_every_prefix_of_the_code():
    sources = [path for top in ("consensus", "node") for path in (ROOT / top).rglob("*.py")]
    code = "".join(path.read_text(encoding="utf-8") for path in sources)
    page = "".join(each.read_text(encoding="utf-8") for each in FILE.parent.glob("*.md"))
    listed = re.findall(r"(?m)^\| `twinledger/v1/([a-z-]+)\\0` \|", page)
    assert sorted(listed) == sorted(re.findall(r'b"twinledger/v1/([a-z-]+)\\(?:0|x00)"', code))

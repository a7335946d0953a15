"""The worked cases of docs/formats are those of the code."""

import json
from pathlib import Path

from tests.unit.execution.vectors import vectors

FILE = Path(__file__).resolve().parents[3] / "docs" / "formats" / "vectors.json"


def test_the_vectors_are_up_to_date():
    text = FILE.read_text(encoding="ascii")
    assert text == json.dumps(vectors(), indent=1, ensure_ascii=True) + "\n", (
        "these vectors are released: a change of what is hashed or signed needs a new version"
    )

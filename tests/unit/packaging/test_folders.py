"""The product's folders stay small enough to survey."""

from collections import Counter
from pathlib import Path

PRODUCT = Path(__file__).resolve().parents[3] / "node" / "twinledger"
FILES_MAX = 20


def test_no_folder_holds_more_than_twenty_python_files() -> None:
    counts = Counter(str(path.parent.relative_to(PRODUCT)) for path in PRODUCT.rglob("*.py"))
    assert counts
    assert {folder: count for folder, count in counts.items() if count > FILES_MAX} == {}

"""Reads a graph file whole, and sorts its records by kind."""

import json
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from twinledger.bulk import records
from twinledger.bulk.recognition import read_recognized
from twinledger.core.ledger.errors import Code, LedgerError

REAL = Path(__file__).resolve().parents[4] / "shared" / "data" / "real"
needs_real_files = pytest.mark.skipif(not REAL.exists(), reason=f"{REAL} is absent")


class Graph:
    def __init__(self, path: Path) -> None:
        self.records = list(read_recognized(path, path.name))
        self.entries = self._all(records.TwinEntry)
        self.twins = {each.id: (each.model, each.reported) for each in self.entries}
        self.relationships = [each[1:4] for each in self._all(records.RelationshipEntry)]
        self.described = [each.properties for each in self._all(records.RelationshipEntry)]
        self.models = [json.loads(each.content) for each in self._all(records.ModelDocument)]
        self.refusals = self._all(records.Refusal)
        self.notes = [each.text for each in self._all(records.Note)]
        self.losses = Counter[str]()
        for loss in self._all(records.Loss):
            self.losses[loss.what] += loss.number
        assert isinstance(self.records[0], records.Note)

    def _all(self, kind: type) -> list[Any]:
        return [each for each in self.records if isinstance(each, kind)]


def saved(folder: Path, content: Any, name: str = "g.json") -> Path:
    """Writes bytes or a text as they are, and anything else as JSON."""
    text = content if isinstance(content, bytes | str) else json.dumps(content)
    (folder / name).write_bytes(text.encode() if isinstance(text, str) else text)
    return folder / name


def lines(*values: Any) -> str:
    return "".join(f"{json.dumps(each)}\n" for each in values)


def error_of(path: Path, code: Code = Code.FILE_UNREADABLE) -> str:
    with pytest.raises(LedgerError) as raised:
        Graph(path)
    assert raised.value.code is code
    return raised.value.detail

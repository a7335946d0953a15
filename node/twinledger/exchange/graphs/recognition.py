"""Recognizes a graph file by its content."""

from collections.abc import Iterator
from pathlib import Path

from twinledger.exchange.records import Record


def read_graph(path: Path, name: str, sheet: str | None = None) -> Iterator[Record] | None:
    """Returns the records of a graph or DTDL file; None if it may be a table."""
    del path, name, sheet
    return None

"""Reads ifc."""

from collections.abc import Iterator
from pathlib import Path

from twinledger.exchange.records import Record


def read_ifc(path: Path, name: str) -> Iterator[Record]:
    """Yields the records of a file."""
    raise NotImplementedError

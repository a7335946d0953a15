"""Reads EPCIS."""

from collections.abc import Iterable, Iterator
from typing import Any

from twinledger.exchange.records import Position, Record


def read_epcis(values: Iterable[tuple[Position, Any]]) -> Iterator[Record]:
    """Yields the records of a file's outermost JSON values."""
    raise NotImplementedError

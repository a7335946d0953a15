"""The result of an export. It stands apart so that clients load the exporter only on use."""

from collections.abc import Callable
from pathlib import Path
from typing import TypeAlias

from twinledger.bulk.archive.manifest import LeftOut
from twinledger.core.ledger.frozen import frozen

ExportProgress: TypeAlias = Callable[[str, int, int], object]
"""Takes a stage's name, the number done, and the total, which is 0 if it is unknown."""


@frozen
class Export:
    """A finished export.

    Attributes:
        path: Its file or folder.
        format: One of `archive`, `azure`, `xlsx`, `csv`, `epcis` and `fhir`.
        chain_id: The chain's id, 32 bytes.
        height: The block after which everything was read.
        block_time_us: That block's time.
        proven: Whether the reads were checked against a certified head.
        models: The number of models that it holds.
        twins: The number of its twins.
        relationships: The number of its relationships.
        samples: The number of its samples.
        updates: The number of updates in its history.
        left_out: What it does not hold, and why. Nothing counts that is hidden from the caller.
        events: The number of its EPCIS events.
        rights: The number of its rights, fleet rights and sign-offs.
        private_values: The number of its private values.
        files: The number of its attached files.
    """

    path: Path
    format: str
    chain_id: bytes
    height: int
    block_time_us: int
    proven: bool
    models: int
    twins: int
    relationships: int
    samples: int
    updates: int
    left_out: tuple[LeftOut, ...]
    events: int = 0
    rights: int = 0
    private_values: int = 0
    files: int = 0

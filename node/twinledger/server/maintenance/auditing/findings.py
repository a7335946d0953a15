"""The findings and the report of an audit."""

import math
from dataclasses import dataclass, field
from typing import Final

MAX_FINDINGS: Final = 100
"""The number of findings that are listed individually; all are counted."""


@dataclass(frozen=True, slots=True)
class Finding:
    """One fault in a folder.

    Attributes:
        height: The block that it belongs to; None if it belongs to none.
        store: The file or store in the data folder, such as `chain`, `log` or `boot`; or `content`.
        record: A description of the faulty record or file.
        problem: How it is wrong: the rest of a sentence, without a full stop.
        key: The record's key, if it is in a store.
        first: The offset of the first wrong byte; None if the whole record is missing, surplus or
            unreadable.
        end: The offset after the last wrong byte.
    """

    height: int | None
    store: str
    record: str
    problem: str
    key: bytes | None = None
    first: int | None = None
    end: int | None = None

    @property
    def location(self) -> str:
        """The store, key and bytes as text for a person."""
        parts = [self.store]
        if self.key is not None:
            parts.append(f"key {self.key.hex()}")
        if self.first is not None and self.end is not None:
            last = self.end - 1
            parts.append(f"byte {last}" if last == self.first else f"bytes {self.first} to {last}")
        return ", ".join(parts)


@dataclass(slots=True)
class Findings:
    """Counts all findings, lists up to MAX_FINDINGS, and tracks the one of the lowest height."""

    listed: list[Finding] = field(default_factory=list)
    count: int = 0
    first: Finding | None = None
    """The finding of the lowest height; findings without a height rank last."""

    def add(self, finding: Finding) -> None:
        """Adds a finding."""
        self.count += 1
        if len(self.listed) < MAX_FINDINGS:
            self.listed.append(finding)
        if self.first is None or _order(finding) < _order(self.first):
            self.first = finding


def _order(finding: Finding) -> float:
    return math.inf if finding.height is None else finding.height


@dataclass(frozen=True, slots=True)
class Report:
    """The result of an audit.

    Attributes:
        node_id: The folder's node; empty if the folder does not name it.
        chain_id: The folder's chain; empty likewise.
        start: The height where execution began: 0, or that of the snapshot the log begins with.
        height: The last height that was executed.
        transactions: The number of executed transactions.
        seconds: The duration of the audit.
        findings: The faults.
        notes: Sentences about things that are no faults but worth knowing.
    """

    node_id: str
    chain_id: bytes
    start: int
    height: int
    transactions: int
    seconds: float
    findings: Findings
    notes: tuple[str, ...]

    @property
    def sound(self) -> bool:
        """Whether nothing is wrong."""
        return self.findings.count == 0

    @property
    def blocks_per_second(self) -> float:
        """The rate, comparison included."""
        return (self.height - self.start) / self.seconds if self.seconds else 0.0

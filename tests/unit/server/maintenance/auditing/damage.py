"""Damages a node's folder, and reads what the audit finds."""

from collections.abc import Callable
from pathlib import Path

import plyvel

from twinledger.server.maintenance.auditing.findings import Finding, Report


def edit(folder: Path, store: str, key: bytes, change: Callable[[bytes], bytes | None]) -> None:
    """Change a record so that LevelDB finds it whole."""
    database = plyvel.DB(str(folder / store))
    value = change(database.get(key))
    database.delete(key) if value is None else database.put(key, value)
    database.close()


def flipped(offset: int) -> Callable[[bytes], bytes]:
    return lambda value: value[:offset] + bytes([value[offset] ^ 1]) + value[offset + 1 :]


def first_finding(report: Report) -> Finding:
    assert report.findings.first is not None
    return report.findings.first


def everything(folder: Path) -> dict[str, tuple[bytes, int]]:
    return {
        str(path.relative_to(folder)): (path.read_bytes(), path.stat().st_mtime_ns)
        for path in sorted(folder.rglob("*"))
        if path.is_file()
    }


def other_signature(raw: bytes) -> bytes:
    """The same note with another byte in its last signature: it still reads as a note."""
    offset = raw.rindex(b"\n") - 12
    return raw[:offset] + (b"A" if raw[offset : offset + 1] != b"A" else b"B") + raw[offset + 1 :]

"""Lists the ways to damage a folder: one record of each kind is lost or has a byte flipped.

The kinds are discovered in the folder, not listed here: every first key byte in every LevelDB, each
of LevelDB's own files, and every file beside them. So anything added to the folder later is covered
too.
"""

from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from twinledger.server.maintenance.auditing.heads import name_head_record
from twinledger.server.storage.chain.record_names import name_record
from twinledger.server.storage.chain.store import CHANGED, REPLACED
from twinledger.server.storage.disk.database import Database, View
from twinledger.server.storage.disk.failure import REPLACE_NODE
from twinledger.server.storage.heads.records import EVIDENCE_PREFIX, NEWEST_KEY, SEEN_PREFIX
from twinledger.server.storage.snapshots.set_certificates import CERTIFICATES_NAME
from twinledger.system.files import paths

ADVICE: Final = {
    "peers.json": "advice: without it the node relearns its peers' progress",
    "shut-out": "advice: `node status` lists the shut-out names and flags non-members",
    "last_exit.json": "advice: it records how the last run ended; nothing depends on it",
    "former-addresses.json": "advice: without it the node dials peers only as recorded",
    "last-backup": "advice: only the alert for an old backup depends on it",
    "growth.json": "advice: only the reported growth depends on it",
    "log.marker": "one slot of two: a power cut can tear one, and the other is used",
    "head.mark": "one slot of two: the other is used, and the node resumes signing from it",
    "chain: latest expiry of the executed transactions": (
        "advice: a later time, or none, only costs lookups; an audit finds an earlier one"
    ),
}
"""Files and records in which a flipped byte is harmless, each with the reason."""
LOST_ADVICE: Final = {
    NEWEST_KEY: "advice: the members keep certifying, and the others hold it as well",
    SEEN_PREFIX: "advice: it comes again when that witness signs again",
    EVIDENCE_PREFIX: "advice: the other members hold it as well, and nothing here refers to it",
}
"""Kinds of records in the head book whose loss is harmless, each with the reason."""

_LOG_RECORDS: Final = {
    b"a": "anchor of the log",
    b"c": "list of configurations",
    b"e": "log entry",
    b"s": "term, vote and commit",
}
_NO_DATA: Final = frozenset({"LOCK", "LOG", "LOG.old"})
"""LevelDB's own diagnostic log and lock."""
_STORE_FILES: Final = {
    "*.ldb": 8,
    "*.log": 2,
    "MANIFEST-*": 2,
    "CURRENT": 2,
    **{f"{journal}/*.{kind}": 2 for journal in (REPLACED, CHANGED) for kind in ("data", "index")},
}
"""A store's other files, each with a divisor: the byte at size // divisor is flipped.

A table begins with its records. They are followed by a filter, whose damage LevelDB does not report
because it can do without; in the smallest tables the filter lies in the middle.
"""
_CACHE_BYTES: Final = 1 << 20


@dataclass(frozen=True, slots=True)
class Damage:
    """One way to damage a folder.

    Attributes:
        target: The kind of record or file.
        change: The kind of damage: a flipped byte, or loss.
        do: Applies the damage to a copy of the folder.
        advice: The reason why the damage is harmless; empty if it is not.
    """

    target: str
    change: str
    do: Callable[[Path], None]
    advice: str = ""


def damages(folder: Path, opened: Path) -> Iterator[Damage]:
    """Yields every way to damage a folder; `opened` is a copy whose stores may be opened."""
    stores = sorted(path.parent for path in folder.glob("*/CURRENT"))
    for store in stores:
        name = store.name
        for kind, key in _samples(opened / name).items():
            target = _record(name, kind, key)
            advice = ADVICE.get(target, "")
            yield Damage(target, "a byte flipped", _flip_record(name, key), advice)
            advice = LOST_ADVICE.get(kind, "") if name == "heads" else advice
            yield Damage(target, "lost", _lose_record(name, key), advice)
    for store in stores:
        for pattern, parts in _STORE_FILES.items():
            if any(_nonempty_files(store, pattern)):
                flip = _flip_file(store.name, pattern, parts)
                yield Damage(f"{store.name}/{pattern}", "a byte flipped", flip)
    yield from _of_a_snapshot(folder)
    for path in sorted(opened.iterdir()):
        if paths.is_file(path) and path.stat().st_size and path.name not in _NO_DATA:
            flip = _flip_file(".", path.name)
            yield Damage(path.name, "a byte flipped", flip, ADVICE.get(path.name, ""))


def _of_a_snapshot(folder: Path) -> Iterator[Damage]:
    for path in sorted(folder.glob("snapshots/[0-9]*-*/*"))[:1]:
        snapshot = path.parent.relative_to(folder)
        parts = {"manifest": "manifest", path.name: "chunk", CERTIFICATES_NAME: "certificates"}
        for name, target in parts.items():
            if any(_nonempty_files(folder / snapshot, name)):
                flip = _flip_file(str(snapshot), name)
                yield Damage(f"{target} of a snapshot", "a byte flipped", flip)


def _record(store: str, kind: bytes, key: bytes) -> str:
    if store == "log":
        return f"log: {_LOG_RECORDS.get(kind, repr(kind))}"
    if store == "heads":
        return f"heads: {name_head_record(key)}"
    return f"{store}: {name_record(key, bytes(32)).words}"


def _samples(store: Path) -> dict[bytes, bytes]:
    """Returns a key of each kind, from the middle so that it is neither first nor last."""
    samples = dict[bytes, bytes]()
    with closing(_open(store)) as database:
        for byte in range(256):
            kind = bytes([byte])
            keys = [key for key, _ in database.scan(kind, kind + b"\xff" * 8)]
            if keys:
                samples[kind] = keys[len(keys) // 2]
    return samples


def _open(store: Path) -> Database:
    return Database(store, REPLACE_NODE, cache_bytes=_CACHE_BYTES)


def _edit(store: Path, change: Callable[[View], list[tuple[bytes, bytes | None]]]) -> None:
    with closing(_open(store)) as database:
        database.write(change(database), sync=True)


def _flip_record(store: str, key: bytes) -> Callable[[Path], None]:
    """Returns a damage that flips a byte in the middle of a record, or in an empty one's key."""

    def change(view: View) -> list[tuple[bytes, bytes | None]]:
        value = view.get(key) or b""
        if value:
            return [(key, _flipped(value))]
        return [(key, None), (key[:-1] + _flipped(key[-1:]), value)]

    return lambda folder: _edit(folder / store, change)


def _lose_record(store: str, key: bytes) -> Callable[[Path], None]:
    return lambda folder: _edit(folder / store, lambda _: [(key, None)])


def _flip_file(store: str, pattern: str, parts: int = 2) -> Callable[[Path], None]:
    """Returns a damage that flips the byte at size // `parts` in the largest matching file.

    The file is written anew, so that its hard links stay intact.
    """

    def do(folder: Path) -> None:
        path = max(_nonempty_files(folder / store, pattern), key=lambda file: file.stat().st_size)
        content = path.read_bytes()
        content = _flipped(content, len(content) // parts)
        path.unlink()
        path.write_bytes(content)

    return do


def _nonempty_files(store: Path, pattern: str) -> Iterator[Path]:
    return (path for path in store.glob(pattern) if path.stat().st_size)


def _flipped(content: bytes, position: int | None = None) -> bytes:
    offset = len(content) // 2 if position is None else position
    return content[:offset] + bytes([content[offset] ^ 1]) + content[offset + 1 :]

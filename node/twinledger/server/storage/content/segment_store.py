"""All segments and seals that a node holds, in the two folders of content.

    KEYS/CHAIN/segments/COLLECTION/DAY/NAME-N.key      label and key
    CONTENT/CHAIN/segments/COLLECTION/DAY/NAME-N.item  encrypted blocks
    CONTENT/CHAIN/segments/COLLECTION/DAY/entries      see `entry_lists`
    CONTENT/CHAIN/segments/**/*.note                   small records without any sample
    KEYS/CHAIN/segments/**/*.mark                      empty; says that such a note should exist
    CONTENT/CHAIN/segments/drafts/*.part               copies that are being written

N is 0 or 1. A copy takes the free one, and is durable before the one that it replaces is destroyed.
"""

import os
import re
import shutil
import threading
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import lru_cache, partial
from pathlib import Path
from typing import Any, Final

from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.storage.content.files import (
    ItemFiles,
    as_content_error,
    drop_saved_mark,
    make_folder,
    names_in,
    read_record,
    seal_record,
)
from twinledger.server.storage.content.room import Margin
from twinledger.server.storage.content.segment_files import Copy, CopyLabel, DayId, Draft, FileId
from twinledger.system.files import durable, paths

_BESIDE_BYTES: Final = 8 << 10
"""A copy's key, and the unused rest of its last block on the disk."""
_DISK_PART: Final = 4
_LOCKS: Final = 64
_NOTE_BYTES_MAX: Final = 64 << 20


@lru_cache(256)
def _of_day(folder: Path, day: DayId) -> Path:
    return folder / f"{day.collection}/{day.day}"


@dataclass(kw_only=True)
class SegmentStore:
    """The segments of one chain. Thread-safe; it blocks and raises as `ContentStore` does."""

    folder: Path
    keys_folder: Path
    margin: Margin
    epoch: int
    """Differs after each recovery of the chain."""
    member: str
    quota_bytes: int | None
    """For each other member; None for a quarter of the disk."""
    quotas: Mapping[str, int]
    """The exceptions. The own member has no quota unless it is here."""
    _used: Counter[str] = field(default_factory=Counter)
    _counted: dict[DayId, Counter[str]] = field(default_factory=dict)
    _room_lock: threading.Lock = field(default_factory=threading.Lock)
    _locks: list[threading.RLock] = field(
        default_factory=lambda: [threading.RLock() for _ in range(_LOCKS)]
    )
    _run: str = field(default_factory=lambda: os.urandom(8).hex())

    @contextmanager
    def locked(self, day: DayId) -> Iterator[Path]:
        """Yields a day's folder, which no other thread changes meanwhile."""
        with self._locks[hash(day) % _LOCKS], as_content_error("use its segments"):
            yield _of_day(self.folder, day)

    # Copies.

    def draft(self, label: CopyLabel | None) -> Draft:
        """Begins a copy. Without a label it is for an erasure, which no limit may stop."""
        path = self.folder / f"drafts/{self._run}-{os.urandom(8).hex()}.part"
        with as_content_error("write a segment"):
            make_folder(path.parent)
            room = partial(self._require_room, label)
            room(label.size if label else 0, label.size if label else 0)
        return Draft(path, room)

    def keep(self, copy: Copy, permit: Callable[[], bool]) -> bool:
        """Makes a finished draft the copy of its file, and destroys the former one.

        It does nothing unless `permit` agrees. A listing that starts after that has the copy.
        """
        day, name = copy.label.id.day, copy.label.id.name
        with self.locked(day):
            if not permit():
                return False
            self.count(day)
            former = self.named(day, name)
            generation = former.label.generation + 1 if former else 0
            copy = replace(copy, label=copy.label._replace(generation=generation))
            files = self._files(day, name, generation)
            self._destroy(day, files)
            make_folder(files.folder)
            make_folder(files.keys_folder)
            durable.create(files.key, copy.key_file(self.epoch), 0o600)
            self._charge(copy.label, 1)
            copy.path.rename(files.complete)
            durable.sync_directory(files.folder)
            self._destroy(day, self._files(day, name, generation + 1))
            return True

    def find(self, file: FileId) -> Copy | None:
        """Returns the copy of a file, or None. Only reading it shows damage."""
        return self.named(file.day, file.name)

    def named(self, day: DayId, name: str) -> Copy | None:
        """Returns the copy with one of `names`; None if its key or its bytes are lost."""
        with self.locked(day):
            whole = [copy for copy in self._keys(day, name) if paths.exists(copy.path)]
        return max(whole, key=lambda copy: copy.label.generation, default=None)

    def sole_copy(self, day: DayId, name: str) -> Copy | None:
        """Returns what `named` does, after destroying any other key of that name."""
        with self.locked(day):
            copy = self.named(day, name)
            for files in (self._files(day, name, 0), self._files(day, name, 1)):
                if copy.path != files.complete if copy else paths.exists(files.key):
                    self._destroy(day, files)
            return copy

    def destroy(self, day: DayId, name: str, expected: Copy | None) -> None:
        """Destroys the keys and then the bytes of a name, unless it has another copy by now."""
        with self.locked(day):
            if self.named(day, name) == expected:
                for generation in (0, 1):
                    self._destroy(day, self._files(day, name, generation))

    def destroy_day(self, day: DayId) -> None:
        """Destroys all of a day."""
        for name in self.names(day):
            with self.locked(day):
                self.destroy(day, name, self.named(day, name))
        with self.locked(day):
            for folder in filter(paths.is_dir, self._folders(day)):
                shutil.rmtree(folder)
            with self._room_lock:
                self._used -= self._counted.pop(day, Counter())

    def drop_old_drafts(self) -> None:
        """Removes the drafts that a crash has left."""
        for name in self.listed("drafts"):
            if not name.startswith(self._run):
                with suppress(OSError):
                    (self.folder / f"drafts/{name}.part").unlink()

    def _destroy(self, day: DayId, files: ItemFiles) -> None:
        if paths.exists(files.key) or paths.exists(files.complete):
            copy = Copy.load(day, files, self.epoch)
            files.destroy()
            if copy is not None and day in self._counted:
                self._charge(copy.label, -1)
        else:
            drop_saved_mark(files.key)

    def _keys(self, day: DayId, name: str) -> list[Copy]:
        copies = [
            Copy.load(day, self._files(day, name, generation), self.epoch) for generation in (0, 1)
        ]
        return [copy for copy in copies if copy is not None]

    def _files(self, day: DayId, name: str, generation: int) -> ItemFiles:
        return ItemFiles(*self._folders(day), f"{name}-{generation % 2}")

    def _folders(self, day: DayId) -> tuple[Path, Path]:
        return _of_day(self.folder, day), _of_day(self.keys_folder, day)

    # Listing.

    def listed(self, below: str) -> list[str]:
        """Returns the names in a folder of the store, without their endings."""
        with as_content_error("list its segments"):
            return names_in(self.folder / below, self.keys_folder / below)

    def collections(self) -> list[str]:
        """Returns the collections of which anything is on the disk."""
        return [name for name in self.listed("") if re.fullmatch("[0-9a-f]{32}", name)]

    def days(self, collection: str) -> list[DayId]:
        """Returns the days of which anything is on the disk."""
        for lock in self._locks:
            with lock:
                pass  # a copy that is being kept has its folder afterwards
        return [
            DayId(collection, int(name)) for name in self.listed(collection) if name.isdecimal()
        ]

    def names(self, day: DayId) -> set[str]:
        """Returns the names of a day's files."""
        with self.locked(day):
            return {
                name[:-2] for name in names_in(*self._folders(day)) if name.endswith(("-0", "-1"))
            }

    # Notes.

    def note(self, name: str) -> list[Any] | None:
        """Returns a note; None if it is absent, damaged, or from before a recovery."""
        with as_content_error("read a note"):
            record = read_record(self.folder / f"{name}.note", _NOTE_BYTES_MAX)
        items: Any = decode(record) if record else [None]
        return items[1:] if items[0] == self.epoch else None

    def write_note(self, name: str, items: list[Any] | None) -> None:
        """Durably replaces a note, or removes it. The caller is its only writer."""
        path = self.folder / f"{name}.note"
        with as_content_error("write a note"):
            make_folder(path.parent)
            record = seal_record(encode([self.epoch, *(items or ())]))
            durable.replace(path, record, sole_writer=True, private=True)
            if items is None:
                path.unlink()

    def mark(self, name: str, *, is_listed: bool) -> None:
        """Has a note `listed` even after the loss of its folder, or ends that."""
        path = self.keys_folder / f"{name}.mark"
        with as_content_error("write a note"):
            if not is_listed:
                path.unlink(missing_ok=True)
            elif not paths.exists(path):
                make_folder(path.parent)
                durable.create(path, b"", 0o600)

    # Room.

    def count(self, day: DayId) -> None:
        """Counts a day's copies against the quotas, unless that is done."""
        with self.locked(day):
            if day not in self._counted:
                labels = [copy.label for name in self.names(day) for copy in self._keys(day, name)]
                self._counted[day] = Counter()
                for label in labels:
                    self._charge(label, 1)

    def usage(self) -> dict[str, int]:
        """Returns the bytes of each member in the days counted so far. It does not block."""
        with self._room_lock:
            return dict(+self._used)

    def quota(self, member: str) -> int | None:
        """Returns a member's quota in bytes; None if only the disk limits it."""
        if member in self.quotas or member == self.member:
            return self.quotas.get(member)
        if self.quota_bytes is None:
            with as_content_error("measure its disk"):
                return shutil.disk_usage(self.folder).total // _DISK_PART
        return self.quota_bytes

    def _charge(self, label: CopyLabel, sign: int) -> None:
        with self._room_lock:
            for account in (self._used, self._counted[label.id.day]):
                account[label.payer] += sign * (label.size + _BESIDE_BYTES)

    def _require_room(self, label: CopyLabel | None, size: int, more: int) -> None:
        if label is None:
            return
        if (quota := self.quota(label.payer)) is not None:
            # A seal may exceed it, since only a seal frees the room of segments.
            most = quota + quota // 2 if label.id.is_seal else quota
            if self._used[label.payer] + size + _BESIDE_BYTES > most:
                detail = f"the node keeps {quota >> 20:,} MiB of private series for {label.payer}"
                raise LedgerError(Code.CONTENT_QUOTA, detail)
        self.margin.require(self.folder, more)
        self.margin.require(self.keys_folder, _BESIDE_BYTES, keys=True)

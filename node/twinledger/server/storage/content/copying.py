"""Copies the files of a content store into a backup, also while its node runs, and back.

A backup has the store's two folders. It follows the store: what the node has destroyed is destroyed
there too. A lost or replaced disk must not be mistaken for such a destruction, so each folder has
the store's random name, and a backup follows only the store from which it was begun. A lost item
must not pass for a destroyed one either, so each gets a mark in the store, which only its
destruction removes.

No lock is shared with the node. An item counts once its key is copied, which is done last, and
only if that key was the same before and after its bytes were read.

The items are encrypted already, so a backup encrypts only their keys. Each key keeps a file of its
own, which an erasure can overwrite. Backups of release 1.2.0 have plain keys.
"""

import filecmp
import os
import shutil
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import BinaryIO, Final

from nacl.exceptions import CryptoError
from nacl.secret import SecretBox

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.storage.content.files import (
    drop_saved_mark,
    make_folder,
    read_record,
    saved_mark,
)
from twinledger.system.files import durable, paths, platform

_NAME: Final = ".name"
_RESTORED: Final = ".restored"
_BACKED_UP: Final = ".backed-up"
_ENTRIES: Final = "entries"
"""The list of a day's segments, which only grows while the day has any."""
_UNFINISHED: Final = (".part", ".new")
_PASSES_MAX: Final = 5
_ENCRYPTED: Final = b"twinledger encrypted key 1\n"
"""The beginning of an encrypted key's file. A secretbox of the plain file follows."""


@dataclass(frozen=True, slots=True)
class Folders:
    """The two folders of one chain's content."""

    content: Path
    keys: Path
    secret: bytes | None = field(default=None, repr=False)
    """What a backup's keys are encrypted with; None for a node's folders."""

    def __iter__(self) -> Iterator[Path]:
        return iter((self.content, self.keys))

    @property
    def has_items(self) -> bool:
        """Whether there is the key of any value, file or segment."""
        return any(name.suffix == ".key" for name in _files(self.keys))

    @property
    def restored(self) -> Path:
        """The file that says that the store may have content which was erased long ago."""
        return self.keys / _RESTORED

    def key_of(self, item: Path) -> Path:
        """Returns the key's file for the relative path of an item."""
        return self.keys / item.with_suffix(".key")

    def read_key(self, item: Path) -> bytes | None:
        """Returns an item's plain key file, unless it is absent, damaged or being overwritten."""
        path = self.key_of(item)
        raw = _read(path)
        if raw is not None and self.secret is not None and raw.startswith(_ENCRYPTED):
            try:
                return SecretBox(self.secret).decrypt(raw.removeprefix(_ENCRYPTED))
            except CryptoError:
                return None
        return raw if read_record(path) else None

    def stored_form(self, key: bytes) -> bytes:
        """Returns a plain key file as these folders store it."""
        if self.secret is None:
            return key
        return _ENCRYPTED + SecretBox(self.secret).encrypt(key)


def back_up(store: Folders, backup: Folders) -> int:
    """Makes a backup agree with a store; returns its number of items.

    Raises:
        LedgerError: BACKUP_INVALID if the backup is of another store.
        OSError: a disk refused.
    """
    _pair(store, backup)
    _encrypt_plain_keys(backup)
    for _ in range(_PASSES_MAX):
        has_missed = False
        for name in _files(store.content):
            try:
                _copy(store, backup, name)
                if name.suffix == ".item":
                    _mark(store.key_of(name))
            except FileNotFoundError:
                has_missed = True
        # What has gone may have been replaced in a folder that this pass had left already.
        if not _drop_destroyed(store, backup) and not has_missed:
            break
    return sum(1 for _ in _files(backup.keys))


def note_backup(store: Folders, began_us: int) -> None:
    """Records in a store when a backup began that is now complete.

    Raises:
        OSError: the disk refused.
    """
    durable.replace(store.keys / _BACKED_UP, b"%d\n" % began_us)


def last_backup_us(store: Folders) -> int | None:
    """Returns the time of `note_backup`; 0 if none can be read, None if the store is empty."""
    try:
        if not store.has_items:
            return None
        began_us = int((store.keys / _BACKED_UP).read_bytes())
    except OSError, ValueError:
        return 0
    return max(0, min(began_us, platform.now_us()))


def _encrypt_plain_keys(backup: Folders) -> None:
    """Encrypts the keys that release 1.2.0 saved, also those of items that the store has lost."""
    for name in _files(backup.keys):
        path = backup.keys / name
        if read_record(path):
            with path.open("r+b") as plain:
                durable.replace(path, backup.stored_form(plain.read()), private=True)
                # Do not overwrite a key that an earlier copy still shares through a hard link.
                if os.fstat(plain.fileno()).st_nlink == 0:
                    _overwrite(plain)


def unreadable_keys(backup: Folders) -> int:
    """Returns the number of a backup's keys that are damaged, or encrypted with another secret."""
    return sum(backup.read_key(name) is None for name in _files(backup.keys))


def lost_items(store: Folders, backup: Folders) -> set[Path]:
    """Returns the items of a backup that its store has lost, and not destroyed."""
    return {
        name
        for name in _files(backup.content)
        if name.suffix == ".item"
        and not (paths.exists(store.content / name) or paths.exists(store.key_of(name)))
        and paths.exists(saved_mark(store.key_of(name)))
    }


def _mark(key: Path) -> None:
    if not paths.exists(mark := saved_mark(key)) and os.access(key, os.W_OK):
        make_folder(mark.parent)
        mark.touch(0o600)
        if not paths.exists(key):  # it was destroyed just now
            drop_saved_mark(key)


def restore(backup: Folders, store: Folders) -> int:
    """Adds to a stopped node's store what it lacks; returns the number of those items.

    Raises:
        OSError: a disk refused.
    """
    count = add_missing(backup, store)
    # This backup may follow the store now. Another of the lost disk may not: it could have more.
    for source, target in zip(store, backup, strict=True):
        with suppress(OSError):  # it may be read-only
            _give_name(source, target)
    return count


def add_missing(backup: Folders, store: Folders) -> int:
    """Does what `restore` does, but only reads `backup`, which may thus be another node's store."""
    for folder in store:
        make_folder(folder)
    durable.replace(store.restored, b"")
    count = 0
    for name in _files(backup.content):
        has_bytes = paths.exists(store.content / name)
        if name.suffix != ".item":
            if not has_bytes or (name.name == _ENTRIES and _is_shorter(store, backup, name)):
                _copy_file(backup.content / name, store.content / name)
        elif key := backup.read_key(name):
            own_key = store.read_key(name)
            if has_bytes and own_key == key:  # bytes that differ under one key are damaged
                if not filecmp.cmp(backup.content / name, store.content / name, shallow=False):
                    _copy_file(backup.content / name, store.content / name)
                    count += 1
            elif not (has_bytes and own_key):
                (store.content / name.with_suffix(".part")).unlink(missing_ok=True)
                count += _copy(backup, store, name)
    return count


def _pair(store: Folders, backup: Folders) -> None:
    """Gives a new backup the names of a store's folders, and compares those of an existing one."""
    for source, target in zip(store, backup, strict=True):
        if not paths.exists(target / _NAME):
            _give_name(source, target)
        elif _read(source / _NAME) != _read(target / _NAME):
            raise LedgerError(
                Code.BACKUP_INVALID,
                f"its content came from a folder other than {source}, and may be the only copy",
                next_step="Restore it into this node first, or back up into a new folder.",
            )


def _give_name(folder: Path, copy: Path) -> None:
    make_folder(folder)
    with suppress(FileExistsError):
        durable.create(folder / _NAME, os.urandom(16).hex().encode())
    _copy_file(folder / _NAME, copy / _NAME)


def _copy(source: Folders, target: Folders, name: Path) -> bool:
    """Copies a file, and an item with its key, unless it is there; returns whether it did."""
    is_current = _stamp(source.content / name) == _stamp(target.content / name)
    if name.suffix != ".item":
        is_current |= name.name == _ENTRIES and _is_shorter(source, target, name)
        if not is_current:
            _copy_file(source.content / name, target.content / name)
        return not is_current
    key = source.read_key(name)
    copied_key = target.key_of(name)
    if key is None:
        return False
    if key == target.read_key(name):
        # Under one key, a file changes only by a repair or by damage. A shorter one is damaged.
        if is_current or _is_shorter(source, target, name):
            return False
    else:
        _destroy_key(copied_key)
    _copy_file(source.content / name, target.content / name)
    if key != source.read_key(name):
        raise FileNotFoundError(name)
    if not paths.exists(copied_key):
        make_folder(copied_key.parent)
        durable.create(copied_key, target.stored_form(key), 0o600)
    return True


def _drop_destroyed(store: Folders, backup: Folders) -> bool:
    """Destroys what the store has destroyed; returns whether there was an item among it."""
    has_dropped = False
    lost = lost_items(store, backup)
    folders = {path.parent for path in lost}
    for name in _files(backup.content):
        is_item = name.suffix == ".item"
        if paths.exists(store.content / name) or (is_item and paths.exists(store.key_of(name))):
            continue  # an item that has lost only one of its files was not destroyed
        if name.name == _ENTRIES and paths.exists(store.keys / name.parent):
            continue
        is_of_day = name.name == _ENTRIES or name.suffix == ".note"
        if name.with_suffix(".item") in lost or (is_of_day and name.parent in folders):
            continue
        if is_item:
            _destroy_key(backup.key_of(name))
            has_dropped = True
        (backup.content / name).unlink()
        for folder in backup:
            with suppress(OSError):
                (folder / name.parent).rmdir()
    return has_dropped


def _destroy_key(path: Path) -> None:
    with suppress(FileNotFoundError):
        with path.open("r+b") as file:
            # Do not overwrite a key that an earlier copy still shares through a hard link.
            if os.fstat(file.fileno()).st_nlink == 1:
                _overwrite(file)
        path.unlink()
        durable.sync_directory(path.parent)


def _overwrite(file: BinaryIO) -> None:
    file.seek(0)
    file.write(bytes(os.fstat(file.fileno()).st_size))
    file.flush()
    platform.sync(file.fileno())


def _copy_file(source: Path, target: Path) -> None:
    """Copies a file atomically and durably, for this user alone, with its time of change."""
    temporary = target.with_name(".copy")
    with source.open("rb") as original:
        about = os.fstat(original.fileno())
        make_folder(target.parent)
        temporary.unlink(missing_ok=True)
        with os.fdopen(platform.create(temporary, 0o600), "wb") as copy:
            shutil.copyfileobj(original, copy)
            copy.flush()
            platform.sync(copy.fileno())
    os.utime(temporary, ns=(about.st_atime_ns, about.st_mtime_ns))
    platform.rename(temporary, target)
    durable.sync_directory(target.parent)


def _files(root: Path, below: Path = Path()) -> Iterator[Path]:
    """Yields the relative paths of the finished files in a folder. It follows no link."""
    with suppress(FileNotFoundError), os.scandir(root / below) as entries:
        for entry in entries:
            if entry.name.startswith(".") or entry.name.endswith(_UNFINISHED):
                continue
            if entry.is_dir(follow_symlinks=False):
                yield from _files(root, below / entry.name)
            elif entry.is_file(follow_symlinks=False):
                yield below / entry.name


def _read(path: Path) -> bytes | None:
    with suppress(FileNotFoundError):
        return path.read_bytes()
    return None


def _is_shorter(folders: Folders, other: Folders, name: Path) -> bool:
    return _stamp(folders.content / name)[0] < _stamp(other.content / name)[0]


def _stamp(path: Path) -> tuple[int, int]:
    """Returns a file's size and time of change."""
    with suppress(FileNotFoundError):
        about = path.stat()
        return about.st_size, about.st_mtime_ns
    return -1, -1

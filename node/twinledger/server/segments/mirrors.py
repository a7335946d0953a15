"""The mirrors of this node's member that may have private samples, and how far each has erased.

A mirror is on the disk before it gets its first byte, and stays until an admin retires it. If its
note is damaged or lost, it has confirmed nothing.
"""

import re
import threading
from typing import Final, NamedTuple

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.private.collections import Collection, first_kept_day
from twinledger.server.replication.statements import Erased
from twinledger.server.storage.content.segment_store import SegmentStore

MIRRORS_MAX: Final = 64


class MirrorWord(NamedTuple):
    """A mirror's identity, and the height and the time up to which it has erased."""

    identity: str = "?"
    height: int = 0
    time_us: int = 0


class Mirrors:
    """Thread-safe; every method may block."""

    def __init__(self, store: SegmentStore) -> None:
        self._store = store
        self._lock = threading.RLock()
        self._words: dict[str, MirrorWord] | None = None

    def words(self) -> dict[str, MirrorWord]:
        """Returns each mirror's last word, by its name."""
        with self._lock:
            if self._words is None:
                notes = {
                    name: self._store.note(f"mirrors/{name}")
                    for name in self._store.listed("mirrors")
                }
                self._words = {name: MirrorWord(*note or ()) for name, note in notes.items()}
            return self._words

    def progress(self, collection: Collection, named: frozenset[str]) -> dict[str, Erased]:
        """Returns how far each mirror has erased a collection, by the mirror's label in warnings.

        An identity that the operator has `named` counts even if it has never called, because it may
        have samples from a node that this one replaces.
        """
        words = self.words()
        progress = {
            f"{name} ({word.identity})": Erased(
                word.height, _first_held_day(collection, word.time_us)
            )
            for name, word in words.items()
        }
        for identity in named - {word.identity for word in words.values()}:
            progress[identity] = Erased(0, _first_held_day(collection, 0))
        return progress

    def add(self, name: str, identity: str) -> None:
        """Notes a mirror that is about to read, unless it is known."""
        with self._lock:
            if name not in self.words():
                self.set(name, MirrorWord(identity))

    def set(self, name: str, word: MirrorWord | None) -> None:
        """Replaces a mirror's word, even by less: it may be restored. None retires the mirror."""
        if not re.fullmatch("[A-Za-z0-9-]{1,64}", name):
            raise LedgerError(Code.BAD_REQUEST, "a mirror's name has letters, digits and hyphens")
        with self._lock:
            others = {other: kept for other, kept in self.words().items() if other != name}
            if word is None and name not in self.words():
                known = ", ".join(others) or "none"
                raise LedgerError(
                    Code.BAD_REQUEST, f"no mirror is called {name}; known are {known}"
                )
            if len(others) >= MIRRORS_MAX:
                raise LedgerError(
                    Code.BAD_REQUEST, f"retire one of the node's {MIRRORS_MAX} mirrors"
                )
            if word != self.words().get(name):
                self._store.mark(f"mirrors/{name}", is_listed=word is not None)
                self._store.write_note(f"mirrors/{name}", list(word) if word else None)
                self._words = others | {name: word} if word else others


def _first_held_day(collection: Collection, time_us: int) -> int:
    """Returns the first day with samples that had not expired at a time."""
    first = first_kept_day(collection.keep_days, time_us)
    return next((day for day in collection.days if day >= first), INT_MAX)

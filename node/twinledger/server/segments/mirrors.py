"""The mirrors of this node's member that may have private samples, and how far each has erased.

A mirror is on the disk before it gets its first byte, and stays until an admin retires it. If its
note is damaged or lost, it has confirmed nothing.
"""

import re
import threading
from typing import Final, NamedTuple

from twinledger.core.ledger.errors import Code, LedgerError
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
                    it: self._store.note(f"mirrors/{it}") for it in self._store.listed("mirrors")
                }
                self._words = {name: MirrorWord(*note or ()) for name, note in notes.items()}
            return self._words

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
            others = {each: it for each, it in self.words().items() if each != name}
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

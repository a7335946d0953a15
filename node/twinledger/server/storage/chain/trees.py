"""Reads of the Merkle trees through a view of the database, and the cache of their pages."""

from collections import OrderedDict
from typing import Final

from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.trees.history_tree import SubtreeId
from twinledger.core.ledger.trees.state_tree import TreeUpdate
from twinledger.core.ledger.trees.state_tree_page import (
    HEIGHT_SIZE,
    Page,
    PageKey,
    decode_page,
    describe_page,
)
from twinledger.server.storage.chain.records import (
    OLDEST_KEY,
    PAGE_PREFIX,
    STATE_PREFIX,
    after_prefix,
    decode_height,
    history_key,
    newest_page_key,
)
from twinledger.server.storage.disk.database import View
from twinledger.server.storage.disk.failure import REBUILD_CHAIN, damaged
from twinledger.server.storage.disk.journal import JournalReader

UPPER_DIGITS: Final = 4
"""The state tree's pages with at most this many digits are upper pages: 69,905 at the most."""
MAX_LOWER_PAGES: Final = 24_576
"""A page takes 0.5 to 3.5 KiB."""
_UPPER_KEY_SIZE: Final = HEIGHT_SIZE + 1 + UPPER_DIGITS
_TOP_KEY_SIZE: Final = HEIGHT_SIZE + 1 + 2
_LOADED_PAGES_MAX: Final = 512
_BEYOND_EVERY_HEIGHT: Final = 2**64


class PageCache:
    """Pages of the newest trees, as blocks wrote them. One thread writes; any thread may read.

    The page under a key never changes, so one cache serves every view of the database. Upper pages,
    which all blocks share, stay until a block replaces them; of the others the oldest are evicted.
    A few pages that readers loaded are kept too, because all proofs at one height share the top.
    The caches of cachetools would need a lock, which each step of each proof would have to take.
    """

    def __init__(self, max_lower_pages: int = MAX_LOWER_PAGES) -> None:
        self._upper: dict[PageKey, Page] = {}
        self._lower: OrderedDict[PageKey, Page] = OrderedDict()
        self._max_lower_pages = max_lower_pages
        self._loaded: dict[PageKey, Page] = {}

    def get(self, key: PageKey) -> Page | None:
        """Returns a cached page, or None."""
        return self._upper.get(key) or self._lower.get(key) or self._loaded.get(key)

    def add_loaded(self, key: PageKey, page: Page) -> None:
        """Takes a page from the disk, if it is among the top 273 of a state. For any thread."""
        if len(key) <= _TOP_KEY_SIZE and not key[HEIGHT_SIZE]:
            if len(self._loaded) >= _LOADED_PAGES_MAX:
                self._loaded = {}
            self._loaded[key] = page

    def advance(self, update: TreeUpdate) -> None:
        """Takes the pages that a block wrote, and drops those that it made stale."""
        upper, lower = self._upper, self._lower
        for key in update.stale:
            if upper.pop(key, None) is None:
                lower.pop(key, None)
        for key, page in update.pages.items():
            if len(key) <= _UPPER_KEY_SIZE and not key[HEIGHT_SIZE]:  # no twin's id follows
                upper[key] = page
            else:
                lower[key] = page
        for _ in range(len(lower) - self._max_lower_pages):
            lower.popitem(last=False)


class ChainTrees:
    """Read access to all trees. Implements the ledger's PageReader and HistoryReader.

    Any method raises LedgerError DATA_DAMAGED for data that is missing or unreadable, and
    StorageFailure if a read fails.
    """

    def __init__(self, view: View, replaced: JournalReader, cache: PageCache) -> None:
        """`cache` is shared by all views of one database."""
        self._replaced = replaced
        self._view = view
        self._cache = cache

    @property
    def oldest_height(self) -> int:
        """The oldest height whose state can be proven."""
        return max(
            decode_height(self._view.get(OLDEST_KEY) or b""), self._replaced.heights.start - 1
        )

    def tree_page(self, key: PageKey) -> Page:
        """Returns a page of the state tree or of a twin's."""
        return self._cache.get(key) or self._stored_page(key)

    def _stored_page(self, key: PageKey) -> Page:
        newest = self._view.get(newest_page_key(key))
        written = key[:HEIGHT_SIZE]
        record: bytes | None
        if newest is not None and newest.startswith(written):
            record = newest[HEIGHT_SIZE:]
        else:
            record = self._replaced.only_value(PAGE_PREFIX + key, _after(decode_height(written)))
        if record is None:
            raise damaged(f"{_page_name(key)} is missing", REBUILD_CHAIN)
        try:
            page = decode_page(key, record)
        except LedgerError as error:
            raise damaged(f"{_page_name(key)} is not readable", REBUILD_CHAIN) from error
        self._cache.add_loaded(key, page)
        return page

    def history_hash(self, subtree: SubtreeId) -> bytes:
        """Returns the hash of a complete subtree of the history tree."""
        record = self._view.get(history_key(subtree))
        if record is None or len(record) != 32:  # noqa: PLR2004 - a hash
            detail = f"The history tree's hash {subtree.number} of level {subtree.level} is missing"
            raise damaged(detail, REBUILD_CHAIN)
        return record

    def replaced_keys(self, height: int) -> tuple[bytes, ...]:
        """Returns the state keys whose values a block changed or removed, if still listed."""
        keys = self._replaced.block(height)
        return tuple([key[len(STATE_PREFIX) :] for key in keys if key.startswith(STATE_PREFIX)])

    def value_at(self, key: bytes, height: int) -> bytes | None:
        """Returns the value that a key of the state had after a kept height.

        The key must have existed then: a block does not record the keys that it creates.
        """
        replaced = self._replaced.first_value(STATE_PREFIX + key, _after(height))
        return self._view.get(STATE_PREFIX + key) if replaced is None else replaced

    def values_at(self, prefix: bytes, height: int) -> dict[bytes, bytes]:
        """Returns the values after a kept height of all keys with a prefix that may have existed.

        Keys that a later block created are included; only their values reveal that.
        """
        start = STATE_PREFIX + prefix
        values = dict(self._view.short_scan(start, after_prefix(start)))
        values.update(self._replaced.first_values(start, _after(height)))
        return {key[len(STATE_PREFIX) :]: value for key, value in values.items()}


def _after(height: int) -> range:
    return range(height + 1, _BEYOND_EVERY_HEIGHT)


def _page_name(key: PageKey) -> str:
    description = describe_page(key)
    return description[0].upper() + description[1:]

"""Reads of the Merkle trees through a view of the database, and the cache of their pages."""

from itertools import islice
from threading import Lock
from typing import Final

from twinledger.ledger.errors import LedgerError
from twinledger.ledger.trees.history_tree import SubtreeId
from twinledger.ledger.trees.state_tree_page import Page, PageKey
from twinledger.storage.chain.records import (
    OLDEST_KEY,
    STATE_PREFIX,
    after_prefix,
    decode_height,
    decode_list,
    history_key,
    is_replaced,
    page_key,
    replaced_key,
    replaced_range,
    split_replaced,
    stale_key,
)
from twinledger.storage.disk.database import View
from twinledger.storage.disk.failure import REBUILD_CHAIN, damaged

UPPER_DIGITS: Final = 3
"""Pages with at most this many digits are upper pages. A large tree has 4369 of them."""
MAX_PAGES: Final = 6144
"""The cache holds this many upper pages and as many lower ones, each at most about 3 KiB."""
_LAST_HEIGHT: Final = 2**64 - 1


class PageCache:
    """The most recently written or read pages of the trees. Any thread may use it.

    The page under a key never changes, so one cache serves every view of the database. The upper
    pages of the state tree, which all blocks share, are cached separately. Otherwise many scattered
    changes in a large tree, or changes of many twins, would evict them.
    """

    def __init__(self, max_pages: int = MAX_PAGES) -> None:
        """`max_pages` is the limit for upper pages, and again for lower ones."""
        self._upper: dict[PageKey, Page] = {}
        self._lower: dict[PageKey, Page] = {}
        self._max_pages = max_pages
        self._lock = Lock()

    def get(self, key: PageKey) -> Page | None:
        """Returns a cached page, or None."""
        return self._pages_for(key).get(key)

    def keep(self, key: PageKey, page: Page) -> None:
        """Caches a page. If the cache is full, evicts the page that was cached first."""
        pages = self._pages_for(key)
        with self._lock:
            if len(pages) >= self._max_pages:
                pages.pop(next(iter(pages)))
            pages[key] = page

    def drop(self, key: PageKey) -> None:
        """Evicts a page that no later block will read."""
        with self._lock:
            self._pages_for(key).pop(key, None)

    def _pages_for(self, key: PageKey) -> dict[PageKey, Page]:
        is_upper = not key.tree and len(key.prefix) <= UPPER_DIGITS
        return self._upper if is_upper else self._lower


class ChainTrees:
    """Read access to all trees. Implements the ledger's PageReader and HistoryReader.

    Any method raises LedgerError DATA_DAMAGED for data that is missing or unreadable, and
    StorageFailure if a read fails.
    """

    def __init__(self, view: View, cache: PageCache) -> None:
        """`cache` is shared by all views of one database."""
        self._view = view
        self._cache = cache

    @property
    def oldest_height(self) -> int:
        """The oldest height whose state can be proven."""
        return decode_height(self._view.get(OLDEST_KEY) or b"")

    def tree_page(self, key: PageKey) -> Page:
        """Returns a page of the state tree or of a twin's."""
        page = self._cache.get(key)
        if page is None:
            page = self._stored_page(key)
            self._cache.keep(key, page)
        return page

    def _stored_page(self, key: PageKey) -> Page:
        record = self._view.get(page_key(key))
        if record is None:
            raise damaged(f"{_page_name(key)} is missing", REBUILD_CHAIN)
        try:
            return Page.decode(record)
        except LedgerError as error:
            raise damaged(f"{_page_name(key)} is not readable", REBUILD_CHAIN) from error

    def history_hash(self, subtree: SubtreeId) -> bytes:
        """Returns the hash of a complete subtree of the history tree."""
        record = self._view.get(history_key(subtree))
        if record is None or len(record) != 32:  # noqa: PLR2004 - a hash
            detail = f"The history tree's hash {subtree.number} of level {subtree.level} is missing"
            raise damaged(detail, REBUILD_CHAIN)
        return record

    def replaced_keys(self, height: int) -> tuple[bytes, ...]:
        """Returns the state keys whose values a block changed or removed, if still listed."""
        record = self._view.get(stale_key(height))
        stale = decode_list(record) if record is not None else ()
        return tuple([split_replaced(key)[0] for key in stale if is_replaced(key)])

    def value_at(self, key: bytes, height: int) -> bytes | None:
        """Returns the value that a key of the state had after a kept height.

        The key must have existed then: a block does not record the keys that it creates.
        """
        later = self._view.scan(replaced_key(key, height + 1), replaced_key(key, _LAST_HEIGHT))
        for _, value in islice(later, 1):
            return value
        return self._view.get(STATE_PREFIX + key)

    def values_at(self, prefix: bytes, height: int) -> dict[bytes, bytes]:
        """Returns the values after a kept height of all keys with a prefix that may have existed.

        Keys that a later block created are included; only their values reveal that.
        """
        values: dict[bytes, bytes] = {}
        for record_key, value in self._view.scan(*replaced_range(prefix)):
            key, until = split_replaced(record_key)
            if until > height:
                values.setdefault(key, value)
        start = STATE_PREFIX + prefix
        for record_key, value in self._view.scan(start, after_prefix(start)):
            values.setdefault(record_key[len(STATE_PREFIX) :], value)
        return values


def _page_name(key: PageKey) -> str:
    return key.description[0].upper() + key.description[1:]

"""Appending a leader's own entries, and the limit on uncommitted bytes."""

from twinledger.consensus.core import Core
from twinledger.consensus.types import EntryKind, Index, make_entry


def append_own(core: Core, kind: EntryKind, payload: bytes) -> Index:
    """Appends an entry of the current term and returns its index."""
    log = core.log
    entry = make_entry(log.last_hash, Index(log.last_index + 1), core.term, kind, payload)
    log.append((entry,))
    core.uncommitted.append((entry.index, entry.size))
    core.uncommitted_bytes += entry.size
    return entry.index


def fits(core: Core, size: int) -> bool:
    """Returns whether an entry of this size fits the uncommitted limit. A lone one always does."""
    total = core.uncommitted_bytes + size
    return not core.uncommitted or total <= core.settings.max_uncommitted_bytes


def count_uncommitted(core: Core) -> None:
    """Counts the uncommitted entries that an earlier leader left in our log."""
    low = Index(core.log.commit + 1)
    high = Index(core.log.last_index + 1)
    while low < high:
        page = core.log.entries(low, high, core.settings.max_append_bytes)
        core.uncommitted.extend((entry.index, entry.size) for entry in page)
        low = Index(page[-1].index + 1)
    core.uncommitted_bytes = sum(size for _, size in core.uncommitted)


def forget_committed(core: Core) -> None:
    """Stops counting the entries that have been committed."""
    while core.uncommitted and core.uncommitted[0][0] <= core.log.commit:
        core.uncommitted_bytes -= core.uncommitted.popleft()[1]

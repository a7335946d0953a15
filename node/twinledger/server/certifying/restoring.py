"""Rebuilds the state machine for heads from a node's stores when the node starts."""

import logging
from collections.abc import Callable
from functools import partial
from itertools import takewhile

from twinledger.core.consortium.heads import HeadKeeper
from twinledger.core.consortium.heads.own_heads import OwnHeads
from twinledger.core.consortium.heads.restoring import StoredHeads, restore
from twinledger.core.consortium.members import CONSORTIUM_KEY, Consortium, load_consortium
from twinledger.core.consortium.recovery.opening import load_recovery
from twinledger.core.consortium.storing import find_endorsement
from twinledger.core.consortium.witnesses import WitnessSet, witness_set
from twinledger.core.execution.results import Execution
from twinledger.core.ledger.heads.checkpoint import origin_of
from twinledger.core.ledger.heads.evidence import decode_evidence
from twinledger.server.resources import Resources
from twinledger.server.storage.chain.store import ChainStore
from twinledger.server.storage.heads.book import HeadBook
from twinledger.server.storage.heads.records import size_of

logger = logging.getLogger(__name__)


def restore_keeper(resources: Resources, now_us: Callable[[], int]) -> HeadKeeper:
    """Returns the state machine as it was before the node stopped.

    Raises:
        LedgerError: DIVERGED.
    """
    stores = resources.stores
    consortium = load_consortium(resources.stores.chain)
    origin = origin_of(resources.folder.chain_id, consortium.epoch)
    own = OwnHeads(origin, stores.chain.trees, (stores.chain.applied_height or 0) + 1)
    mark = stores.head_mark.mark if stores.head_mark is not None else None
    owned = mark is not None and mark.key == resources.keys.witness.public_key
    initial, after = _beginning(stores.chain, consortium.epoch, resources.genesis.consortium)
    newest = _newest(stores.heads, origin)
    first, changes = open_changes(stores.heads, witness_set(initial), after)
    certificates = ((size, stores.heads.change(size)) for size, _ in changes)
    stored = StoredHeads(
        signed=mark.head if mark is not None and owned and mark.origin == origin else None,
        endorsed=partial(find_endorsement, stores.chain),
        first=first,
        changes=changes,
        change_certificates={size: raw for size, raw in certificates if raw is not None},
        newest=newest,
        seen={
            key: head
            for key, head in stores.heads.seen().items()
            if head.checkpoint.origin == origin
        },
        evidence=[decode_evidence(raw) for raw in stores.heads.evidence()],
    )
    keeper = restore(own, stored, now_us)
    if newest is not None and size_of(newest) > keeper.gathering.size:
        # An audit names the bad certificate. Here it is only replaced: a bad signature must not
        # keep a node from starting.
        logger.warning("a stored certificate is invalid: asking other nodes for it")
    return keeper


def _beginning(chain: ChainStore, epoch: int, genesis: Consortium) -> tuple[Consortium, int]:
    """Returns an epoch's first consortium, and the size above which changes belong to the epoch."""
    opening = opening_height(chain, epoch)
    if opening is None:
        return genesis, 0
    return Consortium.decode(chain.consortium_at(opening)), opening + 1


def opening_height(chain: ChainStore, epoch: int) -> int | None:
    """Returns the height of the block that opened an epoch; None for the first epoch."""
    recovery = load_recovery(chain, epoch)
    return None if recovery is None else recovery.fork.height + 1


def _newest(book: HeadBook, origin: str) -> bytes | None:
    """Returns the newest stored certificate, if it belongs to this epoch."""
    newest = book.newest
    of_this = newest is not None and newest.startswith(origin.encode() + b"\n")
    return newest if of_this else None


def open_changes(
    book: HeadBook, initial: WitnessSet, after_size: int
) -> tuple[WitnessSet, tuple[tuple[int, WitnessSet], ...]]:
    """Returns the changes of the witnesses that the state machine still needs.

    They begin with the last change up to which all are certified. Earlier ones are certified for
    good and are not loaded, however many there are.

    Args:
        book: The stored changes and certificates.
        initial: The witnesses at the beginning of the epoch.
        after_size: Changes above this size belong to the epoch.

    Returns:
        The witnesses before these changes, and (size, set after it) for each, ascending.
    """
    sizes = [height + 1 for height, _ in book.members() if height + 1 > after_size]
    certified = {size for size, _ in book.changes(after_size)}
    skipped = max(0, sum(1 for _ in takewhile(certified.__contains__, sizes)) - 1)
    first = _set_after(book, sizes[skipped - 1]) if skipped else initial
    return first, tuple([(size, _set_after(book, size)) for size in sizes[skipped:]])


def _set_after(book: HeadBook, size: int) -> WitnessSet:
    return witness_set(Consortium.decode(book.newest_members(size)[1]))


def note_changes(chain: ChainStore, book: HeadBook) -> Callable[[Execution], None]:
    """Returns a callback that records changes of the witnesses; call it before storing a block.

    The book must never know fewer changes than the chain. Then a restart that finds the newest
    certificate also finds all changes above it, whatever the unsynced chain has lost.
    """

    def note(execution: Execution) -> None:
        leaf = execution.writes.get(CONSORTIUM_KEY)
        if leaf is not None:
            previous = load_consortium(chain).set_number
            if Consortium.decode(leaf).set_number != previous:
                book.note_members(execution.header.height, leaf)

    return note

"""Opens the database of a mirror that has run, and describes how long work shows its progress."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, closing, contextmanager

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.position import identify


@frozen
class Progress:
    """How the caller shows that long work is going on.

    Attributes:
        stage: Returns a context that lasts as long as the stage of that name.
        bar: Returns a context whose function takes a stage's name, the number done and the total.
    """

    stage: Callable[[str], AbstractContextManager[object]]
    bar: Callable[[], AbstractContextManager[Callable[[str, int, int], None]]]


@contextmanager
def open_mirror(database_url: str, chain_id: bytes) -> Iterator[Database]:
    """Yields the database at a path or an address, after `require_mirror`."""
    with closing(Database.open(database_url)) as database:
        require_mirror(database, chain_id)
        yield database


def require_mirror(database: Database, chain_id: bytes) -> None:
    """Raises unless the database answers, and a mirror of this chain has run on it."""
    try:
        with database.reading(any_version=True) as snapshot:
            stored_chain = identify(snapshot, database.name, any_version=True)
    except LedgerError as error:
        if error.code is not Code.MIRROR_NOT_READY:
            raise
        raise LedgerError(Code.CONFIG_INVALID, f"no mirror has run here: {error.detail}") from None
    if stored_chain != chain_id.hex():
        raise LedgerError(Code.DATABASE_OF_OTHER_CHAIN, database.name)

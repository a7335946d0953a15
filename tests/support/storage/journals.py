"""Changes a stopped node's journal so that its checksums still hold."""

import shutil
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from twinledger.server.storage.chain.store import ChainStore
from twinledger.server.storage.disk.journal import Journal


def forge(journal: Path, height: int, key: bytes, change: Callable[[bytes], bytes | None]) -> None:
    """Changes or removes the first record of a block whose key begins with `key`."""
    with closing(Journal(journal, (ChainStore.height_in(journal.parent) or 0) + 1)) as stored:
        blocks = {each: stored.block(each) for each in stored.heights}
    key = next(each for each in blocks[height] if each.startswith(key))
    if (value := change(blocks[height].pop(key))) is not None:
        blocks[height][key] = value
    shutil.rmtree(journal)
    with closing(Journal(journal, min(blocks))) as forged:
        for each, records in blocks.items():
            forged.append(each, records)

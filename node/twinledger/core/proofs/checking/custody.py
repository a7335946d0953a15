"""Reads a twin's consecutive custody entries from the state values of any kind of evidence."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from twinledger.core.proofs.series.excerpts import require
from twinledger.core.twins.custody import ENTRIES, CustodyEntry, entry_key

ENTRIES_MAX: Final = 1_000
_NUMBER: Final = re.compile(rb"[0-9]{1,15}")


def run_of_entries(
    twin_id: str, values: Mapping[bytes, bytes | None]
) -> list[tuple[int, CustodyEntry]]:
    """Returns the entries among checked values, with their numbers.

    Raises:
        LedgerError: PROOF_STATE unless they are one twin's, and consecutive; DATA_DAMAGED.
    """
    texts = [key.rpartition(b"#")[2] for key in values if key.startswith(ENTRIES)]
    require(len(texts) <= ENTRIES_MAX, f"it has over {ENTRIES_MAX:,} hand-overs")
    first = min((int(text) for text in texts if _NUMBER.fullmatch(text)), default=1)
    raws = {at: values.get(entry_key(twin_id, at)) for at in range(first, first + len(texts))}
    require(all(raws.values()), "it lacks a hand-over of its period")
    return [(at, CustodyEntry.decode(raw or b"")) for at, raw in raws.items()]

"""The private series that a rule with parties has reported for a twin.

No rule sees a private series. An owner can also get there without the rule's parties: by accepting
the rule later, by buying or migrating the twin, or through a related twin. So the rule fails once
for each new private series that it reads, and for each erasure of one.
"""

from __future__ import annotations

import hashlib
from typing import Final, NamedTuple

from twinledger.core.consortium.operations.context import Context, WorkBudget
from twinledger.core.ledger.canonical import MapForm, encode
from twinledger.core.ledger.state import CountedState, StateDraft, split_leaf
from twinledger.core.twins import tallies
from twinledger.core.twins.change import chained_salt
from twinledger.core.twins.records import TwinRecord

UNSEEN: Final[bytes] = b"unseen/"

_FORM: Final = MapForm(digest=bytes, salt=bytes)
_SERIES_WORK: Final = 15
_STORE_WORK: Final = 150


class Unseen(NamedTuple):
    """The state key and the digest of a report that is due, and the first of its series."""

    key: bytes
    digest: bytes
    first: str

    def store(self, state: StateDraft, twin: TwinRecord, context: Context) -> None:
        """Notes that it was made."""
        context.budget.charge(_STORE_WORK)
        salt = chained_salt(context, self.key + twin.history_head, state.get(self.key))
        state.put(self.key, _FORM.encode(self.digest, salt))


def decode_unseen(raw: bytes) -> bytes:
    """Returns the digest in a record, or raises DATA_DAMAGED."""
    digest: bytes = split_leaf(_FORM, raw)[0]
    return digest


def unreported(
    state: CountedState,
    twin: TwinRecord,
    version: str,
    series: list[tuple[str, str]],
    budget: WorkBudget,
) -> Unseen | None:
    """Returns the report that is due, given the `contracts.agreed_series` of a version."""
    budget.charge(_SERIES_WORK * len(series))
    unseen = []
    for link, name in series:
        twin_id = tallies.only_target(state, twin.twin_id, link) if link else twin.twin_id
        if twin_id is not None and (mark := tallies.private_mark(state, twin_id, name)):
            unseen.append([twin_id, name, mark - 1])
    if not unseen:
        return None
    key = UNSEEN + f"{twin.twin_id}/{version.partition('@')[0]}".encode()
    digest = hashlib.sha256(encode([version, *unseen])).digest()
    raw = state.get(key)
    if raw is not None and decode_unseen(raw) == digest:
        return None
    first_twin_id, first_series, _ = unseen[0]
    return Unseen(key, digest, f"{first_series} of {first_twin_id}")

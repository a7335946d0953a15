"""The daily quota for a member's actions that need no vote.

These are changes of its admins, keys and node, and proposals. Each causes lasting work for the
others: they must certify the changes, prove them to new clients and load them at start-up, and must
find the proposals that matter among all others. Without a quota, one member alone could flood a
consortium with them.
"""

from __future__ import annotations

from typing import Final

from twinledger.core.ledger.canonical import MapForm
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.names import MemberName
from twinledger.core.ledger.state import StateDraft, split_leaf

OWN_CHANGES: Final = b"own-changes/"
CHANGES_A_DAY: Final = 50

_COUNTED = MapForm(count=int, day=int)


def count_own_change(state: StateDraft, member: MemberName, time_us: int) -> None:
    """Counts a change against its member's quota. Days are UTC days of block time.

    Raises:
        LedgerError: TOO_MANY_CHANGES.
    """
    today = time_us // DAY_US
    key = OWN_CHANGES + member.encode()
    raw = state.get(key)
    count, day = (0, today) if raw is None else split_leaf(_COUNTED, raw)
    if day != today:
        count = 0
    if count >= CHANGES_A_DAY:
        detail = f"{member} has made {count} changes today (UTC); the limit is {CHANGES_A_DAY}"
        raise LedgerError(Code.TOO_MANY_CHANGES, detail)
    state.put(key, _COUNTED.encode(count + 1, today))

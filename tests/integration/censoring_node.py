"""A node that, as leader, leaves out other members' transactions. Only tests start it.

It also refuses everything that one particular follower forwards, with a false error code.
"""

import sys
from collections.abc import Sequence
from pathlib import Path

from twinledger.consensus import NodeId
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.transaction import author_names
from twinledger.server.main import run
from twinledger.server.ordering.pool import Pending, Pool
from twinledger.server.ordering.submission import Submission

ALLOWED = "utility/"
REFUSED = "sensors-1"
honest, honest_to_others = Pool.take, Submission.take_forwarded


def censoring(pool: Pool, max_transactions: int, max_bytes: int, max_work: int) -> list[Pending]:
    """Returns the honest pool's transactions, without those that other members signed."""
    taken = honest(pool, max_transactions, max_bytes, max_work)
    return [p for p in taken if all(name.startswith(ALLOWED) for name in author_names(p.raw))]


async def refusing(
    submission: Submission, raws: Sequence[bytes], follower: NodeId
) -> list[tuple[int, LedgerError]]:
    """Answers like an honest node, except that it refuses everything from one follower."""
    if follower == REFUSED:
        return [(position, LedgerError(Code.BAD_SIGNATURE)) for position in range(len(raws))]
    return await honest_to_others(submission, raws, follower)


Submission.take_forwarded = refusing  # type: ignore[method-assign,assignment]
Pool.take = censoring  # type: ignore[method-assign,assignment]
sys.exit(run(Path(sys.argv[sys.argv.index("--config") + 1])))

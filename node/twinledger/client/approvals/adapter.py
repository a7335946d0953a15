"""`Approvals.ask_for`: puts the first write of a user's own function up for approval.

That function knows nothing of plans, and `ask_for` promises that nothing after its first write
runs, whatever errors it handles. Only an exception outside `Exception` can keep that promise.
twinledger itself does not use this: it makes a plan, and hands that to the ``asker``.
"""

from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager
from typing import NoReturn

from twinledger.client.approvals.asker import Asker
from twinledger.client.operations import Operation
from twinledger.client.plans.plan import WritePlan
from twinledger.client.plans.writer import Writer
from twinledger.client.records.approvals import AskedApproval, AskingTerms
from twinledger.client.sending.asking import ADAPTER
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.credentials.identity import Identity


class _Asked(BaseException):
    """Ends the user's function."""


@contextmanager
def asking(terms: AskingTerms) -> Iterator[list[AskedApproval]]:
    """Ends a block at its first write, and adds the approval for that to the list."""
    asked: list[AskedApproval] = []

    async def ask(
        writer: Writer, operations: WritePlan | Sequence[Operation], authors: Sequence[Identity]
    ) -> NoReturn:
        inner = ADAPTER.set(None)
        try:
            asked.append(await Asker(writer, terms).ask(operations, authors))
        finally:
            ADAPTER.reset(inner)
        raise _Asked

    outer = ADAPTER.set(ask)
    try:
        yield asked
    except _Asked:
        return
    finally:
        ADAPTER.reset(outer)
    raise LedgerError(Code.APPROVAL_NOT_NEEDED, "it would change nothing")


def asked_by(call: Callable[[], object], terms: AskingTerms) -> AskedApproval:
    """Runs a blocking call, and returns the approval that it asked for instead of writing."""
    with asking(terms) as asked:
        if isinstance(result := call(), Coroutine):  # awaited later, it would execute
            result.close()
    return asked[0]

"""A call that is closed from outside ends at once, and says why."""

import asyncio

from tests.support.client.looped import looped
from tests.support.ledger.refusals import refused
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.calls.admission_control import Closable


@looped
async def test_a_call_that_waits_ends_with_the_first_error_it_was_closed_with():
    call = Closable()
    waiting = asyncio.create_task(call.until_closed(asyncio.Event().wait()))
    await asyncio.sleep(0)
    call.close(LedgerError(Code.REQUEST_TIMEOUT, "first"))
    await asyncio.sleep(0)
    call.close(LedgerError(Code.OVERLOADED, "second"))
    with refused(Code.REQUEST_TIMEOUT, "first"):
        await waiting


@looped
async def test_a_closed_call_waits_for_nothing_more():
    call = Closable()
    call.close(LedgerError(Code.REQUEST_TIMEOUT, "too late"))
    with refused(Code.REQUEST_TIMEOUT):
        await call.until_closed(asyncio.sleep(0))

"""A series' terms are for those who have a right to it, and its erasures for former writers."""

import asyncio
from datetime import timedelta

import pytest

from tests.integration.segments.writing.looking import BOTH, refused
from twinledger.client import Code, Permission
from twinledger.client import operations as op
from twinledger.client.internal.connection import session_of
from twinledger.client.sending.write_terms import KnownTerms

MONITOR = "maker/monitor"
SUBJECT = f"identity:{MONITOR}"


def terms_of(site, twin_id):
    async def ask():
        async with site.connect(MONITOR) as ledger:
            known = KnownTerms(session_of(ledger), None)
            await known.refresh({twin_id: ["pulse"]})
            return known.twins[twin_id].series["pulse"]

    return asyncio.run(ask())


def test_a_stranger_learns_only_that_a_series_is_private(site, clinic, twin):
    clinic.submit(op.bind_series(twin, ["heat", "pulse"], BOTH, keep_days=9))
    before = terms_of(site, twin)
    assert (before.is_private, before.number, before.bindings) == (True, 0, ())
    clinic.submit(op.erase_series(twin, ["pulse"]))
    assert repr(terms_of(site, twin)) == repr(before)
    with refused(Code.ACCESS_DENIED):
        site.client(MONITOR).twins.record(twin, {"pulse": [(site.now, 1)]})


@pytest.mark.parametrize("loss", ["deleted", "expired", "fleet"])
def test_a_former_writer_learns_of_an_erasure_but_no_readers(site, clinic, new_twin, loss):
    twin, end = new_twin("Gurney"), site.now + timedelta(minutes=5)
    rule = op.rule(SUBJECT, [Permission.WRITE], expires_at=end)
    grant = op.put_fleet_rule("Gurney", rule) if loss == "fleet" else op.put_rule(twin, rule)
    clinic.submit(grant, op.bind_series(twin, ["pulse"], BOTH[:1]))
    if loss == "expired":
        site.advance(minutes=10)
    elif loss == "fleet":
        clinic.submit(op.delete_fleet_rule("Gurney", SUBJECT))
    else:
        clinic.submit(op.delete_rule(twin, SUBJECT))
    clinic.submit(op.erase_series(twin, ["pulse"]))
    terms = terms_of(site, twin)
    assert (terms.is_erased, terms.latest.readers) == (True, ())

"""A series' terms are for those who have a right to it, and its erased periods for everybody."""

import asyncio
import random
from contextlib import suppress
from dataclasses import replace

import pytest

from tests.integration.segments.writing.looking import BOTH, refused
from twinledger.client import Code, LedgerWarning, Rejected
from twinledger.client import operations as op
from twinledger.client.internal.connection import session_of
from twinledger.client.sending.write_terms import KnownTerms
from twinledger.core.twins.series.totals import CALENDAR_END_US

MONITOR, GATEWAY = "maker/monitor", "clinic/gateway"


def terms_of(site, twin_id, who=MONITOR):
    async def ask():
        async with site.connect(who) as ledger:
            known = KnownTerms(session_of(ledger), None)
            await known.refresh({twin_id: ["pulse"]})
            return known.twins[twin_id].series["pulse"], known.time_us

    return asyncio.run(ask())


def test_a_stranger_learns_only_that_a_series_is_private_and_what_is_gone(site, clinic, twin):
    clinic.submit(op.bind_series(twin, ["heat", "pulse"], BOTH[:1]))
    clinic.content.share(twin, "pulse", BOTH[1:])
    before, _ = terms_of(site, twin)
    assert (before.is_private, before.number, before.bindings, before.gone_us) == (True, 0, (), ())
    clinic.submit(op.erase_series(twin, ["pulse"]))
    assert repr(terms_of(site, twin)[0]) == repr(replace(before, gone_us=(0, CALENDAR_END_US)))
    with refused(Code.ACCESS_DENIED):
        site.client(MONITOR).twins.record(twin, {"pulse": [(site.now, 1)]})


@pytest.mark.parametrize("seed", range(2))
def test_a_stranger_destroys_the_same_readings_as_a_writer(site, clinic, twin, seed):
    chance = random.Random(seed)
    for step in range(12):
        keep_days, reopens = chance.choice([0, 3, 9]), chance.random() < 0.5
        bind = op.bind_series(twin, ["pulse"], BOTH, keep_days=keep_days, reopens=reopens)
        ends = op.erase_series(twin, ["pulse"]), op.unshare_series(twin, ["pulse"], BOTH[1:])
        with suppress(Rejected):
            clinic.submit(chance.choice([bind, *ends]) if step else bind)
        (told, first_us), (terms, last_us) = terms_of(site, twin), terms_of(site, twin, GATEWAY)
        own, derived = told.gone(last_us), terms.gone(first_us)
        for time_us in {
            end + it for each in own + derived for end in (each.start, each.stop) for it in (-1, 0)
        }:
            assert any(time_us in each for each in own) == any(time_us in it for it in derived)
    assert len(terms.bindings) > 2


def test_a_seller_s_writer_keeps_its_terms_and_its_erasure_ends_with_the_sale(site, clinic, twin):
    clinic.submit(op.bind_series(twin, ["pulse"], BOTH))
    with pytest.warns(LedgerWarning):
        clinic.access.transfer(twin, "insurer", authors=[site.identity(), site.identity("insurer")])
    (sold,) = terms_of(site, twin, GATEWAY)[0].bindings
    assert (sold.sold, sold.refusal) == (True, "")
    clinic.submit(op.erase_series(twin, ["pulse"], former_owner="clinic"))
    assert terms_of(site, twin)[0].gone_us == (0, sold.to_us)

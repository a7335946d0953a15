"""A day's segments are destroyed once it is sealed, also under a read that has begun."""

import asyncio
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pytest

from tests.integration.segments.holding import Ward
from twinledger.bulk.archive.reading import read_archive
from twinledger.bulk.records import SampleRun
from twinledger.client import Code, LedgerError, LedgerWarning, proofs
from twinledger.client.correcting.private_hours import PrivateHours
from twinledger.client.private_series.reading import pages
from twinledger.core.ledger.limits import DAY_US
from twinledger.mirror.proofs.fetching import from_node
from twinledger.server.segments.reading.source import ReadableFiles
from twinledger.testing import TestLedger


@pytest.fixture(scope="module")
def ledger():
    with TestLedger(["clinic", "insurer"], protocol=3) as started:
        yield started


@pytest.fixture
def ward(ledger):
    ward = Ward(ledger)
    ward.write(10)
    return ward


def seal(ward):
    ward.seal(10)
    ward.answer()
    for member in ("clinic", "insurer"):
        ward.review(member)
        assert [it.label.id.is_seal for it in ward.copies(member)] == [True]


def test_a_read_whose_head_is_older_than_the_seal_has_no_gap(ward, monkeypatch):
    honest, early = pages.page_request, []

    async def overtaken(*arguments):
        if not ward.record.seals:
            early.extend([await honest(*arguments)] * 2)  # one for each holder
            await asyncio.to_thread(seal, ward)
        return early.pop() if early else await honest(*arguments)

    monkeypatch.setattr(pages, "page_request", overtaken)
    day_us = ward.day.day * DAY_US
    totals = ward.client.twins.totals(ward.twins[0], "pulse", day_us, day_us + DAY_US)
    assert (totals.sum, [*totals.gaps], len(ward.record.seals)) == (10, [], 1)


@pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")
def test_an_export_keeps_a_day_that_is_sealed_meanwhile(ward, monkeypatch, tmp_path):
    honest = pages.page_request

    async def overtaken(calls, question):
        if not ward.record.seals:
            await asyncio.to_thread(seal, ward)
        return await honest(calls, question)

    monkeypatch.setattr(pages, "page_request", overtaken)
    result = ward.client.export(tmp_path / "a.zip", prefix=ward.twins[0], private=True)
    runs = (it for it in read_archive(result.path, "a.zip") if isinstance(it, SampleRun))
    assert [it.values for it in runs] == [[10]]
    kinds = {it.kind for it in result.left_out}
    assert kinds & {"later_samples", "faulty_samples"} == {"later_samples"}


@pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")
@pytest.mark.parametrize("code", [Code.PRUNED, Code.OVERLOADED])
def test_an_export_asks_its_own_node_again_if_other_holders_have_only_a_part(
    ward, monkeypatch, tmp_path, code
):
    """So a node answers that has just sealed a day which only it holds."""
    samples = {"heat": [(ward.day.day * DAY_US, 7)]}
    ward.client.twins.record(ward.twins[0], samples, readers=["member:clinic"], copies=1)
    honest, errors = pages.page_request, [LedgerError(code)]

    async def refused_once(*arguments):
        if errors:
            raise errors.pop()
        return await honest(*arguments)

    monkeypatch.setattr(pages, "page_request", refused_once)
    result = ward.client.export(tmp_path / "a.zip", prefix=ward.twins[0], private=True)
    runs = (it for it in read_archive(result.path, "a.zip") if isinstance(it, SampleRun))
    assert (sorted(it.values for it in runs), errors) == ([[7], [10]], [])


def test_a_proof_at_a_block_before_the_seal_is_refused_and_shows_no_gap(ward):
    day_us = ward.day.day * DAY_US
    now = proofs.private_series(ward.twins[0], "pulse", day_us, day_us + DAY_US)
    earlier = replace(now, fields={**now.fields, "height": ward.client.linearize()})
    seal(ward)
    assert ward.client.prove(now).series.totals.count == 1
    with pytest.raises(LedgerError, match="sealed after block") as caught:
        ward.client.prove(earlier)
    assert caught.value.code is Code.PRUNED
    node = SimpleNamespace(prove=partial(asyncio.to_thread, ward.client.prove))
    mirror = SimpleNamespace(at_node=lambda _: nullcontext(node))
    with pytest.raises(LedgerError, match="this mirror is behind") as caught:
        asyncio.run(from_node(mirror, "clinic/admin", earlier))
    assert caught.value.code is Code.HEIGHT_NOT_REACHED


def test_a_correction_that_no_holder_shows_is_not_blamed_on_somebody_else(ward, monkeypatch):
    honest = PrivateHours.check

    def without_files(*arguments):
        monkeypatch.setattr(ReadableFiles, "open", lambda *_: None)
        return honest(*arguments)

    monkeypatch.setattr(PrivateHours, "check", without_files)
    with pytest.warns(LedgerWarning, match="its effect could not be read"):
        ward.client.twins.correct(ward.twins[0], "pulse", ward.day.day * DAY_US, 11, reason="slip")

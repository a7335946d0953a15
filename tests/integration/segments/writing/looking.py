"""Reads what the tests of writers have recorded."""

import warnings
from contextlib import contextmanager

import pytest

from twinledger.client import LedgerError
from twinledger.client.private_series.transport import SegmentTransport

INSURER = ["member:insurer"]
BOTH = ("member:clinic", "member:insurer")
SECRET = "a secret of the patient"


def values(ledger, twin_id, series="pulse"):
    with warnings.catch_warnings(action="ignore"):
        samples = ledger.twins.samples(twin_id, series)
    assert not [each for each in samples.gaps if each.kind in ("refused", "missing")]
    return samples.values


def readers(ledger, twin_id):
    return {it.name: it.latest.present_readers for it in ledger.twins.get(twin_id).private_series}


def transactions_since(ledger, height):
    """Returns the bytes of all transactions from a height on, also of the rejected ones."""
    return [
        raw for block in ledger.blocks(height, ledger.linearize()) for raw in block.transactions
    ]


@contextmanager
def refused(code, match=None):
    with pytest.raises(LedgerError, match=match) as caught:
        yield caught
    assert caught.value.code is code, caught.value


def after_staging(monkeypatch, site, *operations):
    """Has the clinic's admin submit operations between the next staging and its transaction."""
    stage = SegmentTransport.stage

    async def staged(*arguments, **options):
        await stage(*arguments, **options)
        monkeypatch.setattr(SegmentTransport, "stage", stage)
        async with site.connect("clinic") as admin:
            await admin.submit(*operations)

    monkeypatch.setattr(SegmentTransport, "stage", staged)

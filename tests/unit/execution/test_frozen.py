"""Version 1 of the protocol is released, and stays as it is. See docs/formats, "Stability".

If a test here fails, the change needs a new protocol version. Never write these files again.
"""

import json
import lzma
from functools import cache
from hashlib import sha256
from pathlib import Path
from typing import Any

from tests.support.execution.chain import Chain
from tests.support.reference.second_rules import LedgerWithRules
from twinledger.consensus import EntryKind
from twinledger.consortium.files.genesis import Genesis
from twinledger.ledger.receipt import EventKind, Receipt

FORMATS = Path(__file__).resolve().parents[3] / "docs" / "formats"


@cache
def chains() -> list[Any]:
    return list(json.loads(lzma.decompress((FORMATS / "chains-1.json.xz").read_bytes())))


def test_the_released_vectors_are_unchanged():
    listed = dict(line.split()[::-1] for line in (FORMATS / "SHA256SUMS").read_text().splitlines())
    assert listed.keys() >= {"vectors.json", "bundles.json", "chains-1.json.xz", "wire-1.binpb"}
    assert {name: sha256((FORMATS / name).read_bytes()).hexdigest() for name in listed} == listed


def test_the_ledger_derives_every_header_of_the_released_chains():
    events = set[EventKind]()
    for recorded in chains():
        chain = Chain(genesis=Genesis.parse(recorded["genesis"].encode()))
        for height, entry in enumerate(recorded["entries"], start=1):
            payload = bytes.fromhex(entry["payload"])
            chain.newest = chain.execute(payload, entry["term"], EntryKind(entry["kind"]))
            chain.state.take(chain.newest)
            assert chain.newest.header.encode().hex() == entry["header"], (recorded["name"], height)
            receipts = map(Receipt.decode, chain.newest.receipts)
            events |= {event.kind for receipt in receipts for event in receipt.events}
    kinds = list(EventKind)
    assert events == set(kinds[: kinds.index(EventKind.SAMPLES_RECOUNTED)])  # those of protocol 1


def test_the_independent_reader_derives_them_too():
    for recorded in chains():
        reader = LedgerWithRules(recorded["genesis"].encode())
        for height, entry in enumerate(recorded["entries"], start=1):
            header = reader.execute(entry["term"], entry["kind"], bytes.fromhex(entry["payload"]))
            assert header.hex() == entry["header"], (recorded["name"], height)

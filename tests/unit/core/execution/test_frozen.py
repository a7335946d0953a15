"""The meaning of a stored ledger never changes. See docs/formats, "Stability".

If a test here fails, the change needs a new protocol version. Never write these files again.
"""

import json
import lzma
import re
from collections.abc import Iterator
from functools import cache
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorSet
from google.protobuf.message import Message

from tests.support.execution.chain import Chain, judged
from tests.support.reference.second_protocol_2 import LedgerOfBothVersions
from tests.support.reference.second_protocol_3 import LedgerOfAllVersions
from tests.support.reference.second_rules import LedgerWithRules
from twinledger.consensus import EntryKind
from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.execution.results import Execution
from twinledger.core.ledger.catalogue.private_series import PRIVATE_SERIES
from twinledger.core.ledger.receipt import EventKind, Receipt
from twinledger.core.ledger.wire import is_repeated
from twinledger.v1 import custody_pb2, private_series_pb2
from twinledger.v1.transaction_pb2 import SignedTransaction, TransactionBody

FORMATS = Path(__file__).resolve().parents[4] / "docs" / "formats"
RELEASED = {
    *("vectors.json", "bundles.json", "chains-1.json.xz", "wire-1.binpb"),
    *("vectors-2.json", "bundles-2.json", "chains-2.json.xz", "wire-2.binpb"),
    *("vectors-3.json", "bundles-3.json", "chains-3.json.xz", "wire-3.binpb"),
}
REFUSALS_OF_2 = {
    *("PROTOCOL_TOO_OLD", "BAD_REASON", "VALUE_IS_LATE", "BAD_CORRECTION", "SAMPLE_NOT_FOUND"),
    *("HOUR_CHANGED", "RECOUNT_MISSING", "BAD_APPROVAL", "NOT_APPROVABLE", "APPROVAL_TOO_LARGE"),
    *("APPROVAL_NOT_FOUND", "APPROVAL_DIFFERS", "APPROVAL_CLOSED", "APPROVAL_EXPIRED"),
    *("APPROVAL_OUTDATED", "NOT_AN_APPROVER", "TOO_MANY_APPROVALS", "PARTY_MISSING"),
    *("RULES_NOT_AGREED", "RULE_NOT_DUE", "RULE_NOT_FOLLOWING"),
}
AT_LIMITS = {"BLOCK_FULL", "RULE_TOO_COSTLY", "TOO_MANY_ACCEPTED", "POLICY_TOO_LARGE"}
OF_HOSTILE_TRANSACTIONS = {"MALFORMED", "BAD_SIGNATURE", "DUPLICATE", "ACCESS_DENIED"}


@cache
def chains(protocol: int) -> list[Any]:
    return list(json.loads(lzma.decompress((FORMATS / f"chains-{protocol}.json.xz").read_bytes())))


def replayed(protocol: int) -> Iterator[Execution]:
    """Yields each block that the ledger derives, after comparing it with the recorded one."""
    for recorded in chains(protocol):
        chain = Chain(genesis=Genesis.parse(recorded["genesis"].encode()))
        for height, entry in enumerate(recorded["entries"], start=1):
            payload = bytes.fromhex(entry["payload"])
            chain.newest = chain.execute(payload, entry["term"], EntryKind(entry["kind"]))
            chain.state.take(chain.newest)
            assert chain.newest.header.encode().hex() == entry["header"], (recorded["name"], height)
            work = sum(each.own + each.rules for each in chain.newest.work)
            assert work == entry.get("work", work), (recorded["name"], height)
            yield chain.newest


def events_of(block: Execution) -> set[EventKind]:
    return {event.kind for raw in block.receipts for event in Receipt.decode(raw).events}


def names_on_the_wire(protocol: int) -> set[str]:
    """Returns the fields and the enums' values of the files that operations are made of."""
    released = FileDescriptorSet.FromString((FORMATS / f"wire-{protocol}.binpb").read_bytes())
    files = [each for each in released.file if not each.name.endswith("_service.proto")]
    fields = {f"{m.name}.{f.name}" for each in files for m in each.message_type for f in m.field}
    return fields | {v.name for each in files for enum in each.enum_type for v in enum.value}


def names_in(message: Message) -> Iterator[str]:
    for field, content in message.ListFields():
        yield f"{message.DESCRIPTOR.name}.{field.name}"
        for value in content if is_repeated(field) else [content]:
            if isinstance(value, Message):
                yield from names_in(value)
            elif field.enum_type and value in field.enum_type.values_by_number:
                yield field.enum_type.values_by_number[value].name


def test_the_released_files_are_unchanged():
    listed = dict(line.split()[::-1] for line in (FORMATS / "SHA256SUMS").read_text().splitlines())
    assert listed.keys() >= RELEASED
    assert {name: sha256((FORMATS / name).read_bytes()).hexdigest() for name in listed} == listed


@pytest.mark.slow
def test_the_ledger_derives_every_header_of_protocol_1():
    events = {kind for block in replayed(1) for kind in events_of(block)}
    kinds = list(EventKind)
    assert events == set(kinds[: kinds.index(EventKind.SAMPLES_RECOUNTED)])


def used_by(protocol: int) -> tuple[set[EventKind], set[str], set[str], set[str]]:
    """Replays chains, and returns their events, outcomes, kinds of records and committed fields."""
    events, outcomes, written, names = set[EventKind](), set[str](), set[str](), set[str]()
    for block in replayed(protocol):
        events |= events_of(block)
        written |= {key.partition(b"/")[0].decode() for key, raw in block.writes.items() if raw}
        for raw, result in zip(block.transactions, judged(block), strict=False):
            outcomes.add(result.outcome)
            if result.committed:
                body = SignedTransaction.FromString(raw).body
                names.update(names_in(TransactionBody.FromString(body)))
    return events, outcomes, written, names


@pytest.mark.slow
def test_the_ledger_derives_every_header_of_protocol_3_whose_chains_use_all_that_it_adds():
    events, outcomes, written, names = used_by(3)
    assert set([*EventKind][[*EventKind].index(EventKind.SERIES_BOUND) :]) - events == set()
    assert {*PRIVATE_SERIES, "READERS_DIFFER", "TOO_MANY_SERIES"} - outcomes == set()
    assert {"NOT_CUSTODIAN", "BAD_HAND_OVER", "BAD_HAND_OVER_TIME"} - outcomes == set()
    assert {"Approve.reservation", "TransferTwin.keeps_custody"} - names == set()
    assert {"TransferTwin.grants_writes", "Propose.release_sign_offs"} - names == set()
    files = (private_series_pb2.DESCRIPTOR, custody_pb2.DESCRIPTOR)
    messages = [message for each in files for message in each.message_types_by_name.values()]
    assert {f"{m.name}.{f.name}" for m in messages for f in m.fields} - names == set()
    tables = re.findall(r"(?s)key \(ASCII\).*?\n\n", (FORMATS / "protocol-3.md").read_text("utf-8"))
    records = set(re.findall(r"(?m)^\| `([a-z-]+)", "".join(tables)))
    assert (len(records), records - written) == (15, set())


@pytest.mark.slow
def test_the_ledger_derives_every_header_of_protocol_2_whose_chains_use_all_that_it_adds():
    events, outcomes, written, names = used_by(2)
    kinds = [*EventKind][: [*EventKind].index(EventKind.SERIES_BOUND)]
    assert set(kinds[kinds.index(EventKind.SAMPLES_RECOUNTED) :]) - events == set()
    assert (REFUSALS_OF_2 | AT_LIMITS | OF_HOSTILE_TRANSACTIONS) - outcomes == set()
    added = names_on_the_wire(2) - names_on_the_wire(1)
    assert {"Operation.end_rule", "ROLE_DELEGATE"} <= added
    assert added - names == set()
    table = (FORMATS / "protocol-2.md").read_text("utf-8").split("## State")[1].split("## ")[0]
    records = set(re.findall(r"(?m)^\| `([a-z-]+)", table))
    assert (len(records), records - written) == (12, set())
    assert {Genesis.parse(each["genesis"].encode()).protocol for each in chains(2)} == {1, 2}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("protocol", "reader_type"),
    [
        (1, LedgerWithRules),
        (2, LedgerOfBothVersions),
        pytest.param(3, LedgerOfAllVersions, marks=pytest.mark.full),
    ],
    ids=["1", "2", "3"],
)
def test_the_independent_reader_derives_them_too(protocol: int, reader_type: type[LedgerWithRules]):
    for recorded in chains(protocol):
        reader = reader_type(recorded["genesis"].encode())
        for height, entry in enumerate(recorded["entries"], start=1):
            header = reader.execute(entry["term"], entry["kind"], bytes.fromhex(entry["payload"]))
            assert header.hex() == entry["header"], (recorded["name"], height)
            work = reader.consumed_work
            assert work == entry.get("work", work), (recorded["name"], height)

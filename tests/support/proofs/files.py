"""Proof files of every kind, for comparing verifiers: the released ones, and those of any chain."""

import json
import lzma
from base64 import b64decode
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path

from tests.support.execution.chain import Judged, judged, two_members
from tests.support.proofs.cases import cases, claim_of, everything
from tests.support.proofs.world import World
from twinledger.consensus import EntryKind
from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import Receipt
from twinledger.core.proofs.approvals import encode_approval, transaction_ids
from twinledger.core.proofs.building.builder import Builder
from twinledger.core.proofs.building.histories import history_claim, transaction_claim
from twinledger.core.proofs.building.reads import (
    block_claim,
    parts_claim,
    state_claim,
    updates_claim,
)
from twinledger.core.proofs.claims import Claim
from twinledger.core.proofs.traces import encode_trace
from twinledger.core.twins.approvals import approval_key, find_approval
from twinledger.core.twins.series.range_totals import covering_keys
from twinledger.core.twins.series.totals import TotalsKey
from twinledger.core.twins.state_keys import twin_key

FORMATS = Path(__file__).resolve().parents[3] / "docs" / "formats"
_ABSENT_KEYS = (
    b"reported/no/such",
    b"desired/none",
    b"relationship/none/pump-9",
    b"telemetry/none",
    b"command/none/#7",
    b"content/file/none.pdf",
)


@dataclass(frozen=True)
class ProofFile:
    """A file, and the other inputs of `twinledger verify`."""

    name: str
    raw: bytes
    chain_id: bytes | None
    head: bytes | None = None
    recovery: bytes | None = None
    attached: bytes | None = None


class Ledger(World):
    """A world that begins at any genesis, and says what became of each transaction."""

    def __init__(self, genesis: Genesis | None = None) -> None:
        super().__init__(genesis=genesis or two_members())

    def append(self, *transactions: bytes, time_us: int | None = None) -> list[Judged]:
        super().append(*transactions, time_us=time_us)
        return judged(self.newest)

    def follow(self, payload: bytes, term: int = 1, kind: EntryKind = EntryKind.BLOCK) -> bool:
        """Appends a block, unless it changes the witnesses, whose keys are not known here."""
        execution = self.execute(payload, term, kind)
        if execution.header.consortium_hash != self.newest.header.consortium_hash:
            leaf = execution.writes[b"consortium"] or b""
            if self.consortium.decode(leaf).set_number != self.consortium.set_number:
                return False
        self.newest = execution
        self._take(execution)
        return True

    def file(self, name: str, claim: Claim) -> ProofFile:
        return ProofFile(name, self.builder().bundle(claim), self.genesis.chain_id)


def published_files() -> Iterator[ProofFile]:
    """Yields the files of docs/formats/bundles.json."""
    published = json.loads((FORMATS / "bundles.json").read_bytes())
    chain_id, head = bytes.fromhex(published["chain_id"]), b64decode(published["trusted_head"])
    for each in published["bundles"]:
        raw = b64decode(each["file"])
        anchor = (chain_id, None) if each["anchor"] == "chain_id" else (None, head)
        yield ProofFile(each["name"], raw, *anchor)
    second = published["second_chain"]
    for each in (*second["bundles"], {"name": "trace", "file": second["trace"]}):
        yield ProofFile(each["name"], b64decode(each["file"]), bytes.fromhex(second["chain_id"]))


def published_files_2(name: str = "bundles-2.json") -> Iterator[tuple[ProofFile, str]]:
    """Yields the files of bundles-2.json or a later one, each with its error or PROVEN."""
    published = json.loads((FORMATS / name).read_bytes())
    chain_id = bytes.fromhex(published["chain_id"])
    for each in (*published["bundles"], *published["refused"]):
        yield (
            ProofFile(each["name"], b64decode(each["file"]), chain_id),
            each.get("error", "PROVEN"),
        )


def case_files() -> list[ProofFile]:
    """Returns the files that lead through changes of the witnesses and through a recovery."""
    return [ProofFile(each.name, each.raw, each.chain_id, each.head) for each in cases()]


def released_chains() -> Iterator[tuple[str, Ledger]]:
    """Yields the chains of docs/formats, each up to its first change of the witnesses."""
    for recorded in json.loads(lzma.decompress((FORMATS / "chains-1.json.xz").read_bytes())):
        ledger = Ledger(Genesis.parse(recorded["genesis"].encode()))
        for entry in recorded["entries"]:
            payload = bytes.fromhex(entry["payload"])
            if not ledger.follow(payload, entry["term"], EntryKind(entry["kind"])):
                break
        yield recorded["name"], ledger


def files_of(ledger: Ledger, *, each_transaction: bool = True) -> Iterator[ProofFile]:
    """Yields a file for each block, transaction, twin, leaf, model, series and approval."""
    builder, chain_id = ledger.builder(), ledger.genesis.chain_id
    twin_ids = [TwinId(each) for each in _names(ledger, b"twin/")]
    claims = [*_of_blocks(ledger, builder, each_transaction), *_of_state(ledger, builder)]
    for twin_id in twin_ids:
        claims += _of_twin(ledger, builder, twin_id)
    claims += [
        (f"nothing at {key.decode()}", builder.property_claim(twin_id, key))
        for twin_id in twin_ids[:1]
        for key in _ABSENT_KEYS
    ]
    for name, claim in claims:
        yield ProofFile(name, builder.bundle(claim), chain_id)
    for twin_id in twin_ids:
        yield ProofFile(f"trace of {twin_id}", _trace(ledger, builder, twin_id), chain_id)
    for number in map(int, _names(ledger, b"approval/")):
        record = state_claim(builder, [approval_key(number)])
        ids = transaction_ids(find_approval(ledger.state, number))
        signed = [transaction_claim(builder, each) for each in ids]
        bundles = [builder.bundle(each) for each in (record, *signed)]
        yield ProofFile(f"record of approval {number}", bundles[0], chain_id)
        yield ProofFile(f"approval {number}", encode_approval(bundles), chain_id)


def _names(ledger: Ledger, prefix: bytes) -> list[str]:
    return [key.removeprefix(prefix).decode() for key, _ in ledger.state.scan(prefix)]


def _of_blocks(
    ledger: Ledger, builder: Builder, each_transaction: bool
) -> Iterator[tuple[str, Claim]]:
    yield "head", builder.head_claim()
    for height, block in enumerate(ledger.blocks):
        yield f"block {height}", block_claim(builder, height)
        for index, raw in enumerate(block.receipts if each_transaction else ()):
            if Receipt.decode(raw).consumed:
                yield f"transaction {index} of block {height}", claim_of(builder, height, index)


def _of_twin(ledger: Ledger, builder: Builder, twin_id: TwinId) -> Iterator[tuple[str, Claim]]:
    keys = [leaf.key for leaf in ledger.twin(twin_id, ledger.size - 1).leaves]
    yield f"twin {twin_id}", builder.twin_claim(twin_id)
    if ledger.twin(twin_id, ledger.size - 2).twin.value == ledger.state.get(twin_key(twin_id)):
        heights = ledger.size - 2, ledger.size - 1
        yield f"silence of {twin_id}", builder.silence_claim(twin_id, *heights)
    yield f"parts of {twin_id}", parts_claim(builder, {twin_id: keys[::2]})
    yield f"history of {twin_id}", history_claim(builder, twin_id, None, everything, _any_effect)
    yield f"pruned {twin_id}", history_claim(builder, twin_id, None, lambda at, _: at % 2 == 0)
    yield f"updates of {twin_id}", updates_claim(builder, twin_id, 0, 9, everything, _any_effect)
    for _, (key, *_) in groupby(keys, lambda key: key.partition(b"/")[0]):
        yield f"{key.decode()} of {twin_id}", builder.property_claim(twin_id, key)


def _any_effect(_height: int, _effect_id: bytes) -> bool:
    return True


def _of_state(ledger: Ledger, builder: Builder) -> Iterator[tuple[str, Claim]]:
    models = [key for key, _ in ledger.state.scan(b"model/")]
    for keys in [*([key] for key in models), models]:
        yield f"models {keys}", state_claim(builder, keys)
    periods = map(TotalsKey.parse, _names(ledger, b"totals/"))
    hours = [it for it in periods if it.period.to_us - it.period.from_us == HOUR_US]
    for twin_id, series, period in hours:
        name = f"{twin_id}/{series}/{period.name}"
        around = covering_keys(twin_id, series, period.from_us, period.to_us + HOUR_US, hourly=True)
        keys = [each.encode() for each in around]
        yield f"totals of {name}", state_claim(builder, keys)
        if corrections := [key for key, _ in ledger.state.scan(f"correction/{name}/".encode())]:
            yield f"corrected totals of {name}", state_claim(builder, keys + corrections)


def _trace(ledger: Ledger, builder: Builder, start: TwinId) -> bytes:
    reached = [start]
    for twin_id in reached:
        links = _names(ledger, f"relationship/{twin_id}/".encode())
        targets = dict.fromkeys(TwinId(each.partition("/")[2]) for each in links)
        reached += [each for each in targets if each not in reached]
    return encode_trace([builder.bundle(builder.twin_claim(each)) for each in reached])

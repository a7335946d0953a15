"""Measures the size of proofs and the time to verify them, by the number of twins.

    scripts/bench proofs

A chain of four members is executed into LevelDB; the node's code builds the bundles and an
auditor's verifier checks them. Besides the total size it reports the size of the claim alone
(without the genesis file and the certificate), and of a bundle that starts from a trusted head.
"""

import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median

import click
from rich import box
from rich.console import Console
from rich.table import Table

from scripts.benchmark.chain import BLOCK_US, TIME_US, Chain, member, witness_key
from twinledger.client import operations as op
from twinledger.consensus import EntryKind
from twinledger.core.consortium.members import Member
from twinledger.core.consortium.storing import find_endorsement
from twinledger.core.consortium.witnesses import certify, witness_set
from twinledger.core.ledger.block import encode_body
from twinledger.core.ledger.heads.checkpoint import Checkpoint, origin_of
from twinledger.core.ledger.heads.cosignature import cosign
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import Receipt
from twinledger.core.proofs.building.builder import Builder
from twinledger.core.proofs.building.change_paths import ChangePaths
from twinledger.core.proofs.building.histories import history_claim, transaction_claim
from twinledger.core.proofs.checking.trust import TrustState
from twinledger.core.proofs.claims import Claim
from twinledger.core.proofs.verify import verify
from twinledger.server.services.proving import ProvenSnapshot
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.v1 import operation_pb2

NAMES = ("utility", "maker", "plant", "regulator")
PER_TRANSACTION = 400
PUMP = TwinId("pump-7")
UPDATES = 10
PROPERTIES = 8


@dataclass(frozen=True, slots=True)
class NoChanges:
    """The book of certificates of a consortium whose witnesses never changed."""

    def change(self, size: int) -> None:
        """Returns None: no change has a certificate."""
        del size

    def newest_change(self, until_size: int) -> int:
        """Returns 0: there is no change up to any size."""
        del until_size
        return 0

    def newest_members(self, until_size: int) -> tuple[int, bytes]:
        """Returns the result that means the founding members, for any size."""
        del until_size
        return 0, b""


@dataclass(frozen=True, slots=True)
class Row:
    """One kind of proof."""

    twins: int
    kind: str
    whole: int
    claim: int
    from_head: int
    milliseconds: float
    """The CPU time of one verification."""


@click.command()
@click.option("--twins", default="1000,10000,100000", show_default=True, help="How many there are.")
@click.option("--times", default=50, show_default=True, help="Verifications of each.")
def main(twins: str, times: int) -> None:
    """Measures proofs and prints a table."""
    rows: list[Row] = []
    for size in [int(number) for number in twins.split(",")]:
        with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder:
            chain = Chain.create(Path(folder) / "chain", members=four_members())
            _fill(chain, size)
            rows += _measured(chain, size, times)
            chain.close()
    table = Table(title="Proofs, four members", box=box.SIMPLE_HEAD)
    for name in ("twins", "proof", "bytes", "claim alone", "from a head", "ms to verify"):
        table.add_column(name, justify="left" if name == "proof" else "right")
    for row in rows:
        numbers = [f"{number:,}" for number in (row.whole, row.claim, row.from_head)]
        table.add_row(f"{row.twins:,}", row.kind, *numbers, f"{row.milliseconds:.2f}")
    Console().print(table)


def four_members() -> list[Member]:
    """Returns the members of the chain."""
    return [
        member(name, f"127.0.0.1:{2 * number + 1}", f"127.0.0.1:{2 * number + 2}")
        for number, name in enumerate(NAMES)
    ]


def _fill(chain: Chain, twins: int) -> None:
    names = [f"pump-{number}" for number in range(twins)]
    for start in range(0, twins, PER_TRANSACTION):
        created = [
            op.create_twin(name, set={"flow": 1.0})
            for name in names[start : start + PER_TRANSACTION]
        ]
        _block(chain, *created)
    for number in range(UPDATES):
        values = {f"sensor-{sensor}": float(number) for sensor in range(PROPERTIES - 1)}
        _block(chain, op.update_twin(PUMP, set=values))
    for _ in range(5):
        _block(chain)


def _block(chain: Chain, *operations: operation_pb2.Operation) -> None:
    height = chain.height + 1
    transactions = [chain.sign(height, *operations)] if operations else []
    body = encode_body(TIME_US + height * BLOCK_US, transactions)
    chain.extend([(EntryKind.BLOCK, body)])


def certified_builder(chain: Chain, reader: ChainReader) -> Builder:
    """Returns a builder under the newest head, which all of `four_members` have signed."""
    view = ProvenSnapshot(reader)
    witnesses = witness_set(chain.genesis.consortium)
    origin = origin_of(chain.genesis.chain_id)
    head = Checkpoint(origin, view.size, view.history_root(view.size))
    signed = [
        cosign(key, each.name, head, TIME_US // 1_000_000)
        for each in witnesses.witnesses
        for key in map(witness_key, NAMES)
        if key.public_key == each.public_key
    ]
    certificate = certify(witnesses, head, signed).encode()
    return Builder(
        view,
        ChangePaths(NoChanges(), chain.genesis.anchor, partial(find_endorsement, reader)),
        certificate,
    )


def _measured(chain: Chain, twins: int, times: int) -> list[Row]:
    with chain.stores.chain.snapshot() as reader:
        builder = certified_builder(chain, reader)
        head = builder.head
        updated = Receipt.decode(reader.receipts(head.height - 6)[0]).transaction_id
        makers: dict[str, Callable[[], Claim]] = {
            "head": builder.head_claim,
            f"twin, {PROPERTIES} properties": lambda: builder.twin_claim(PUMP),
            "one property": lambda: builder.property_claim(PUMP, b"reported/flow"),
            "absence": lambda: builder.absent_claim(TwinId("nobody")),
            f"history, {UPDATES + 1} updates": lambda: history_claim(
                builder, PUMP, None, readable=lambda *_: True
            ),
            "silence": lambda: builder.silence_claim(PUMP, head.height - 4, None),
            "transaction": lambda: transaction_claim(builder, updated),
        }
        first = verify(builder.bundle(builder.head_claim()), chain.genesis.chain_id).trusted
        return [_row(builder, twins, kind, make(), first, times) for kind, make in makers.items()]


def _row(
    builder: Builder, twins: int, kind: str, claim: Claim, head: TrustState | None, times: int
) -> Row:
    raw = builder.bundle(claim)
    fixed = len(builder.paths.genesis) + len(builder.certificate)
    begun = len(builder.bundle(claim, builder.head.size))
    spent = []
    for _ in range(times):
        started = time.process_time()
        verify(raw, head.chain_id if head else None)
        spent.append(time.process_time() - started)
    return Row(twins, kind, len(raw), len(raw) - fixed, begun, median(spent) * 1e3)

"""A fake ledger that rejects chosen samples, and tells which ones it has recorded."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from tests.support.client.fake_node import FakeLedger, FakeNode
from twinledger.client import Identity, connect
from twinledger.core.ledger.transaction import operation_messages
from twinledger.v1 import block_pb2, transaction_pb2

EIGHT_US = 1_700_035_200_000_000
"""2023-11-15T08:00Z."""


def counting(count: int, start: int = 0, step_us: int = 1) -> list[tuple[int, float]]:
    """Returns samples whose values count up."""
    return [(EIGHT_US + n * step_us, float(n)) for n in range(start, start + count)]


def samples_in(raw: bytes) -> list[tuple[str, str, int, float]]:
    body = transaction_pb2.SignedTransaction.FromString(raw).body
    return [
        (operation.record.twin_id, batch.series, time_us, value)
        for operation in operation_messages(body)
        for batch in operation.record.batches
        for time_us, value in zip(batch.times_us, batch.doubles, strict=True)
    ]


@dataclass
class RecordingLedger(FakeLedger):
    """`fault` returns the code with which a twin's sample in a series is rejected, or None."""

    fault: Callable[[str, str, float], str | None] = lambda *_: None

    def _receipt(self, identity: bytes, outcome: str) -> block_pb2.Receipt:
        faults = (self.fault(*each[:2], each[3]) for each in samples_in(self.raws[-1]))
        return super()._receipt(identity, next(filter(None, faults), outcome))

    def recorded(self, twin_id: str = "pump-7", series: str = "flow") -> list[tuple[int, float]]:
        with self.changed:
            outcomes = [*zip(self.raws, self.receipts.values(), strict=True)]
        return [
            each[2:]
            for raw, receipt in outcomes
            if receipt.outcome == "COMMITTED"
            for each in samples_in(raw)
            if each[:2] == (twin_id, series)
        ]


def connected(*nodes: FakeNode) -> Any:
    identity = Identity.generate(f"member-{nodes[0].name}/gateway")
    return connect([n.address for n in nodes], insecure=True, verify=False, identity=identity)

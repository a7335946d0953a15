"""Inputs that tests of several commands share, and what the fake node received from them."""

from pathlib import Path

from tests.support.cli.running import Run
from tests.support.client.fake_node import CHAIN_ID, FakeNode
from tests.support.consortium.liars import evidence_against
from twinledger.client import Operation
from twinledger.core.ledger.transaction import operation_messages
from twinledger.v1 import transaction_pb2
from twinledger.v1.transaction_pb2 import SignedTransaction, TransactionBody

MAKER = evidence_against("maker", CHAIN_ID)
UPDATE = '{"operation": "update", "twin": "pump-7", "set": {"flow": %d.0}}\n'


def submitted(node: FakeNode) -> bytes:
    body = SignedTransaction.FromString(node.ledger.raws[-1]).body
    (operation,) = TransactionBody.FromString(body).operations
    return operation.submit_evidence.evidence


def join(run: Run, folder: Path, member: str, port: int) -> None:
    addresses = ("--peer-address", f"127.0.0.1:{port}", "--client-address", f"127.0.0.1:{port + 1}")
    about = ("--member", member, "--node", f"{member}-1", *addresses)
    done = run("consortium", "join", "init", folder, *about)
    assert done.exit_code == 0, done.output


def sent(node: FakeNode) -> Operation:
    """The operation of the last transaction."""
    body = transaction_pb2.SignedTransaction.FromString(node.received[-1]).body
    (operation,) = operation_messages(body)
    return operation

"""Measures the cost of nodes not trusting each other: signed votes, and bounds on every field.

scripts/bench votes
"""

import os
import time
from collections.abc import Callable
from dataclasses import replace
from typing import Final

import click

from twinledger.consensus import (
    Append,
    AppendAccepted,
    EntryKind,
    Heartbeat,
    Index,
    Message,
    NodeId,
    QuorumProof,
    Term,
    make_entry,
)
from twinledger.core.consortium.nodes import Node, NodeCertificate
from twinledger.core.ledger.block import BlockBody
from twinledger.core.ledger.names import MemberName
from twinledger.server.peers import bounds as peer_bounds
from twinledger.server.peers import consensus_wire
from twinledger.server.peers.node_records import NodeRecords
from twinledger.server.peers.vote_signatures import NodeSignatures, sign_with
from twinledger.system.credentials import certificates
from twinledger.system.credentials.channels import Credential
from twinledger.v1.peer_service_pb2 import ConsensusBatch, ExchangeRequest

VOTERS: Final = (4, 7, 21)
_TRANSACTIONS: Final = 100
_TRANSACTION_BYTES: Final = 420
_CHAIN: Final = bytes(32)
_ENDS: Final = (NodeId("node-0"), NodeId("node-1"))


@click.command()
def main() -> None:
    """Prints the costs of elections and of messages."""
    click.echo("\nWhat signed votes add to an election, in processor time\n")
    click.echo("| voters | each node, ms | votes shown, bytes |\n|--:|--:|--:|")
    for voters in VOTERS:
        click.echo("| {} | {:.2f} | {:,} |".format(voters, *election(voters)))
    click.echo("\nWhat the bounds of fields add to a message between nodes\n")
    click.echo("| message | to read it, us | of that its bounds, us |\n|---|--:|--:|")
    for name, message in messages().items():
        reading, bounds = reading_us(message)
        click.echo(f"| {name} | {reading:.0f} | {bounds:.1f} |")


def election(voters: int) -> tuple[float, int]:
    """Returns the extra milliseconds that each node spends, and the size of a quorum proof."""
    held = {NodeId(f"node-{number}"): _credential(number) for number in range(voters)}
    records = NodeRecords(_ENDS[0], [_record(node, own) for node, own in held.items()], 0)
    signatures = NodeSignatures(_CHAIN, records, lambda: [held[_ENDS[0]]])
    unsigned = QuorumProof(Term(7), _ENDS[0], elected=True, signatures=())
    quorum = sorted(held)[: voters // 2 + 1]
    signed = unsigned.statement
    votes = replace(
        unsigned, signatures=tuple((node, sign_with(held[node], _CHAIN, signed)) for node in quorum)
    )

    def check() -> bool:
        return all(signatures.verify(node, signed, each) for node, each in votes.signatures)

    sign_ms, check_ms = (_us(work) / 1000 for work in (lambda: signatures.sign(signed), check))
    # Pre-votes, then votes: every node signs each once and checks a quorum's signatures.
    return 2 * (sign_ms + check_ms), len(votes.encode())


def messages() -> dict[str, Message]:
    """Returns the messages that nodes exchange for a block."""
    transactions = tuple(os.urandom(_TRANSACTION_BYTES) for _ in range(_TRANSACTIONS))
    payload = BlockBody(1, transactions).encode()
    entry = make_entry(bytes(32), Index(9), Term(7), EntryKind.BLOCK, payload)
    ends = (*_ENDS, Term(7))
    return {
        "heartbeat": Heartbeat(*ends, Index(9), 3),
        "acknowledgement": AppendAccepted(*ends, Index(9)),
        f"block of {_TRANSACTIONS}": Append(
            *ends, Index(8), Term(7), bytes(32), (entry,), Index(8)
        ),
    }


def reading_us(message: Message) -> tuple[float, float]:
    """Returns the microseconds to decode a message, and the part spent checking bounds."""
    batch = ConsensusBatch(messages=[consensus_wire.encode(message)])
    raw = ExchangeRequest(consensus=batch).SerializeToString()
    parsed = ExchangeRequest.FromString(raw)

    def read() -> None:
        request = ExchangeRequest.FromString(raw)
        peer_bounds.check(request)
        for each in request.consensus.messages:
            consensus_wire.decode(each)

    return _us(read), _us(lambda: peer_bounds.check(parsed))


def _us(work: Callable[[], object], times: int = 500) -> float:
    """Returns the CPU microseconds of a function: the best of five runs."""
    return min(_timed(work, times) for _ in range(5)) / times * 1e6


def _timed(work: Callable[[], object], times: int) -> float:
    started = time.process_time()
    for _ in range(times):
        work()
    return time.process_time() - started


def _credential(number: int) -> Credential:
    key = certificates.generate_key()
    return Credential(certificates.self_signed(f"node-{number}", key), key)


def _record(node_id: NodeId, own: Credential) -> tuple[MemberName, Node]:
    presented = (NodeCertificate(own.certificate, 0),)
    return MemberName("member"), Node(node_id, "", "", True, b"", b"", presented)

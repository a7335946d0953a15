"""The proofs that a node serves to peers, for example to find where two histories diverge."""

from collections.abc import Iterable
from dataclasses import dataclass
from itertools import islice

from twinledger.core.consortium.members import load_consortium
from twinledger.core.consortium.recovery.opening import load_recovery
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.trees.history_proof import encode_path
from twinledger.core.twins.state_keys import TWINS
from twinledger.core.twins.tree import TwinLeaf
from twinledger.server.peers.bounds import CERTIFICATES_MAX
from twinledger.server.services.rendering import block_message
from twinledger.server.storage.chain.proofs import ChainProofs
from twinledger.server.storage.chain.store import ChainSnapshot, ChainStore
from twinledger.server.storage.heads.book import HeadBook
from twinledger.v1 import peer_service_pb2 as pb


@dataclass(frozen=True, slots=True)
class PeerProofs:
    """The proofs for peers. Every answer is bounded, and is read at one height."""

    chain: ChainStore
    book: HeadBook

    def certificates(self, after_size: int) -> pb.GetCertificatesResponse:
        """Returns the certificates of the witness changes above a size.

        Only if there are none, it returns the newest certificate and the recovery that opened its
        epoch. A node that has missed many changes asks repeatedly, and a recovery may be a
        mebibyte.
        """
        changes = [raw for _, raw in islice(self.book.changes(after_size), CERTIFICATES_MAX)]
        if changes:
            return pb.GetCertificatesResponse(changes=changes)
        with self.chain.snapshot() as snapshot:
            recovery = load_recovery(snapshot, load_consortium(snapshot).epoch)
        return pb.GetCertificatesResponse(
            newest=self.book.newest or b"", recovery=recovery.raw if recovery else b""
        )

    def consistency(self, first: int, second: int) -> pb.GetConsistencyResponse:
        """Proves that the head of the second size extends that of the first.

        Raises:
            LedgerError: HEIGHT_NOT_REACHED, BAD_REQUEST.
        """
        with self.chain.snapshot() as snapshot:
            proofs = ChainProofs(snapshot)
            path = proofs.consistency(first, second)
            return pb.GetConsistencyResponse(
                first_root=proofs.history_root(first),
                second_root=proofs.history_root(second),
                path=encode_path(path),
            )

    def executed(self, height: int, size: int) -> pb.GetExecutedResponse:
        """Returns a block with its inclusion proof under the head of a size.

        Raises:
            LedgerError: HEIGHT_NOT_REACHED, BAD_REQUEST, BLOCK_NOT_FOUND.
        """
        with self.chain.snapshot() as snapshot:
            path = ChainProofs(snapshot).inclusion(height, size)
            block = block_message(snapshot.block(height))
        del block.refusals[:]  # no hash covers them, and rules can add more than a peer accepts
        return pb.GetExecutedResponse(block=block, path=encode_path(path))

    def state(self, height: int, keys: Iterable[bytes]) -> pb.GetStateResponse:
        """Returns the values of state keys after a height; for twins, all their leaves too.

        Raises:
            LedgerError: HEIGHT_NOT_REACHED, PRUNED, BAD_REQUEST.
        """
        with self.chain.snapshot() as snapshot:
            return pb.GetStateResponse(values=[_value(snapshot, key, height) for key in keys])


def _value(snapshot: ChainSnapshot, key: bytes, height: int) -> pb.StateValue:
    proofs = ChainProofs(snapshot)
    leaves = tuple[TwinLeaf, ...]()
    if key.startswith(TWINS):
        try:
            twin_id = TwinId(key[len(TWINS) :].decode("ascii"))
        except UnicodeDecodeError as error:
            raise LedgerError(Code.BAD_REQUEST, "a twin's id is ASCII") from error
        proven, leaves = proofs.twin(twin_id, height)
    else:
        proven = proofs.state(key, height)
    return pb.StateValue(
        value=proven.value,
        proof=proven.proof.encode(),
        leaves=[pb.StateLeaf(key=k, salt=salt, record=record) for k, salt, record in leaves],
    )

"""A chain in real stores, from which a node's services build proofs."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

from tests.support.execution.chain import START_US, UTILITY, Chain, MemoryState, signer
from tests.support.proofs.world import Book, witness_key
from tests.support.storage.writing import chain as entries
from tests.support.storage.writing import persist
from twinledger.client import Question
from twinledger.core.consortium.identities import find_identity
from twinledger.core.consortium.members import CONSORTIUM_KEY, Consortium
from twinledger.core.consortium.storing import find_endorsement
from twinledger.core.consortium.witnesses import Certificate, certify, witness_set
from twinledger.core.execution.results import Execution
from twinledger.core.execution.transaction import parse
from twinledger.core.ledger.heads.checkpoint import Checkpoint, origin_of
from twinledger.core.ledger.heads.cosignature import cosign
from twinledger.core.ledger.transaction import Signer, TransactionId
from twinledger.core.ledger.trees.state_tree_page import Page, PageKey
from twinledger.core.proofs.building.change_paths import ChangePaths
from twinledger.core.proofs.bundle import Bundle
from twinledger.core.proofs.claims import Claim
from twinledger.core.proofs.verify import verify
from twinledger.server.calls.authentication import Authenticator, Caller
from twinledger.server.calls.methods import Audience
from twinledger.server.certifying.heads import Heads
from twinledger.server.clock import Clock
from twinledger.server.services.proving import ClaimProver
from twinledger.server.storage.chain.proofs import ChainProofs
from twinledger.server.storage.chain.store import ChainStore
from twinledger.server.storage.log.store import LogStore
from twinledger.v1 import ledger_service_pb2 as pb

KEPT = 6
DEVICE, OTHER = signer("maker/sensor"), signer("maker/other")
SECRET = b"s3cret"
HIDDEN = b"vault-1"


class StoredState(MemoryState):
    """A state that is kept in memory for comparison, and read from the disk."""

    def __init__(self, folder: Path, genesis_hash: bytes) -> None:
        super().__init__()
        self._folder = folder
        self._genesis_hash = genesis_hash
        if not (folder / "log").exists():
            LogStore.create(folder / "log", folder / "log.marker", genesis_hash)
            ChainStore.create(folder / "chain")
        self.open()

    def open(self) -> None:
        folder = self._folder
        self.log = LogStore.open(folder / "log", folder / "log.marker", self._genesis_hash)
        self.store = ChainStore.open(folder / "chain", self.log, kept_heights=KEPT)

    def close(self) -> None:
        self.store.close()
        self.log.close()

    def get(self, key: bytes) -> bytes | None:
        return self.store.get(key)

    def scan(self, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        return self.store.scan(prefix)

    def tally(self, key: bytes) -> int:
        return self.store.tally(key)

    def keys_after(self, prefix: bytes, after: bytes, count: int) -> list[bytes]:
        return self.store.keys_after(prefix, after, count)

    def seen(self, transaction_id: TransactionId, expires_at_us: int) -> bool:
        return self.store.seen(transaction_id, expires_at_us)

    def tree_page(self, key: PageKey) -> Page:
        return self.store.tree_page(key)

    def take(self, execution: Execution) -> None:
        if execution.header.height:
            self.log.write(persist(*entries(self.log, [b"body"])))
        self.store.apply(execution)
        for key, value in execution.writes.items():
            if value is None:
                self.leaves.pop(key, None)
            else:
                self.leaves[key] = value


class StoredBodies(StoredState):
    """Keeps the blocks' bodies as well: proofs of transactions need them."""

    payload: bytes = b""

    def take(self, execution: Execution) -> None:
        if execution.header.height:
            self.log.write(persist(*entries(self.log, [self.payload])))
        self.store.apply(execution)
        self.leaves |= {key: value for key, value in execution.writes.items() if value is not None}


@dataclass
class Ledger(Chain):
    """One node's stores, certified up to their newest block, and its proving."""

    folder: Path
    ids: list[bytes] = field(default_factory=list)

    def __post_init__(self) -> None:
        super().__init__()
        self.stored = self.state = StoredBodies(self.folder, self.genesis.chain_id)
        self.state.take(self.newest)

    def commit(self, *operations: Any, by: Signer = UTILITY) -> bytes:
        """One transaction in a block of its own, which must have its effect; returns its id."""
        raw = self.sign(*operations, by=[by])
        self.stored.payload = self.payload(raw)
        (receipt,) = self.append(raw)
        assert receipt.outcome == "COMMITTED"
        return parse(raw, self.genesis.limits).id

    @property
    def certificate(self) -> Certificate:
        consortium = Consortium.decode(self.state.leaves[CONSORTIUM_KEY])
        proofs = ChainProofs(self.stored.store)
        origin = origin_of(self.genesis.chain_id, consortium.epoch)
        head = Checkpoint(origin, proofs.size, proofs.history_root(proofs.size))
        witnesses = witness_set(consortium)
        signed = [
            cosign(witness_key(each.name.partition("/")[2]), each.name, head, START_US // 10**6)
            for each in witnesses.witnesses
        ]
        return certify(witnesses, head, signed)

    def ask(
        self,
        who: Signer,
        question: Question,
        certificate: Certificate | None = None,
        under_size: int = 0,
    ) -> Claim:
        """The claim of the answer, which must hold, and hold nothing hidden from a device.

        The newest certificate that the node knows is one of its newest block unless it is named.
        """
        message = question.to_message(0)
        message.under_size = under_size
        raw = self.answer(who, message, certificate).bundle
        verify(raw, self.genesis.chain_id)
        if who in (DEVICE, OTHER):
            assert SECRET not in raw
            assert HIDDEN not in raw
        return Bundle.decode(raw).claim

    def answer(
        self, who: Signer, message: pb.ProveRequest, certificate: Certificate | None = None
    ) -> pb.ProveResponse:
        """Returns the node's answer, with its newest block certified."""
        return self.proving(certificate).prove(message, self.caller(who))

    def caller(self, who: Signer) -> Caller:
        store = self.stored.store
        authenticator = Authenticator(
            store, self.genesis.chain_id, "utility-1", "utility", Clock(lambda: START_US)
        )
        record = find_identity(store, who.identity)
        assert record is not None
        return Caller(authenticator, record, Audience.PER_CALLER)

    def proving(self, certificate: Certificate | None = None) -> ClaimProver:
        store = self.stored.store
        heads = cast("Heads", SimpleNamespace(certificate=certificate or self.certificate))
        paths = ChangePaths(Book([], []), self.genesis.anchor, partial(find_endorsement, store))
        return ClaimProver(store, heads, paths)

"""Builds real chains quickly, by executing signed transactions directly into a folder's stores."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from twinledger.client import operations as op
from twinledger.client.operations import update_node
from twinledger.consensus import (
    Configuration,
    Entry,
    EntryKind,
    HardState,
    Index,
    NodeId,
    Persist,
    Term,
    make_entry,
)
from twinledger.core.consortium.files.genesis import Genesis, build
from twinledger.core.consortium.members import Admin, Member, Node, NodeCertificate, load_consortium
from twinledger.core.consortium.operations.nodes import endorse_witness
from twinledger.core.execution.prepare import Prepared, read_transaction
from twinledger.core.execution.results import Block, Execution, Parent
from twinledger.core.execution.step import genesis_block, limits_of, step
from twinledger.core.ledger.block import encode_body
from twinledger.core.ledger.key_proof import prove_key
from twinledger.core.ledger.keys import MessageSigner, SigningKey
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import IdentityName, MemberName
from twinledger.core.ledger.transaction import Signer, sign
from twinledger.server.storage.chain.changed_records import KEPT_CHANGES_BYTES
from twinledger.server.storage.folder.data_folder import DataFolder, Stores
from twinledger.v1 import operation_pb2

NODE = NodeId("utility-1")
TIME_US = 1_795_000_000_000_000
BLOCK_US = 120_000_000
"""Long enough that blocks can soon be pruned, even given the minimum transaction lifetime."""
_AT_ONCE = 100


def admin_of(name: str) -> Signer:
    """Returns the only admin of a member."""
    key = SigningKey.load(name.encode().ljust(32, b"-"))
    return Signer(IdentityName(f"{name}/admin"), key)


ADMIN = admin_of("utility")


def witness_key(name: str) -> SigningKey:
    """Returns the key with which a member's node signs heads."""
    return SigningKey.load(name.encode().ljust(32, b"."))


def member(name: str, peer: str = "127.0.0.1:1", client: str = "127.0.0.1:2") -> Member:
    """Returns a member with one node and one admin."""
    node = Node(
        node_id=NodeId(f"{name}-1"),
        peer_address=peer,
        client_address=client,
        voter=True,
        witness_key=witness_key(name).public_key,
        log_key=SigningKey.load(witness_key(name).seed[::-1]).public_key,
        certificates=(NodeCertificate(name.encode(), 2 * TIME_US),),
    )
    return Member(MemberName(name), (Admin("admin", admin_of(name).key.public_key),), (node,))


def unchecked(block: Block, limits: Limits) -> list[Prepared]:
    """Returns a block's transactions as if their signatures had been checked."""
    return [
        Prepared(raw, read_transaction(raw, limits), None, limits) for raw in block.within(limits)
    ]


@dataclass
class Chain:
    """A chain of one member that grows in an open folder."""

    folder: DataFolder
    stores: Stores
    genesis: Genesis
    checks_signatures: bool = True

    @classmethod
    def create(
        cls,
        path: Path,
        *,
        kept_heights: int = 16,
        kept_changes_bytes: int = KEPT_CHANGES_BYTES,
        lifetime_us: int = 3_600 * BLOCK_US,
        members: Sequence[Member] = (),
    ) -> "Chain":
        """Creates a folder with the genesis block. The first member signs the transactions."""
        members = members or [member("utility")]
        genesis = Genesis.parse(
            build("chains", TIME_US, members, Limits(max_lifetime_us=lifetime_us))
        )
        for one in members:
            genesis = genesis.signed_by(admin_of(one.name))
        DataFolder.create(path, genesis.raw, NODE, reserve_bytes=1 << 20)
        chain = cls.open(path, kept_heights=kept_heights, kept_changes_bytes=kept_changes_bytes)
        chain.begin()
        return chain

    def begin(self) -> None:
        """Writes the genesis block."""
        self.stores.chain.apply(genesis_block(self.genesis))

    @classmethod
    def open(
        cls, path: Path, *, kept_heights: int = 16, kept_changes_bytes: int = KEPT_CHANGES_BYTES
    ) -> "Chain":
        """Opens a folder made by `create`."""
        folder = DataFolder.open(path, reserve_bytes=1 << 20)
        stores = folder.open_stores(
            kept_heights=kept_heights, kept_changes_bytes=kept_changes_bytes
        )
        return cls(folder, stores, Genesis.parse(folder.genesis))

    def sign(self, height: int, *operations: operation_pb2.Operation, salt: int = 0) -> bytes:
        """Returns a transaction, signed by the admin, for the block at a height."""
        return sign(
            self.genesis.chain_id,
            [ADMIN],
            operations,
            TIME_US + height * BLOCK_US + 10_000_000,
            (height << 32 | salt).to_bytes(16, "big"),
        )

    @property
    def height(self) -> int:
        """The newest height."""
        return self.stores.chain.applied_height or 0

    def configuration(self) -> Execution:
        """Appends and executes a configuration entry, which is an empty block."""
        (done,) = self.extend([(EntryKind.CONFIGURATION, Configuration((NODE,)).encode())])
        return done

    def extend(self, contents: Sequence[tuple[EntryKind, bytes]]) -> list[Execution]:
        """Appends entries in one synced write, and executes them."""
        log, first = self.stores.log, self.height + 1
        rolling, entries = log.hash(Index(first - 1)), list[Entry]()
        term = max(
            Term(1), log.term(Index(first - 1))
        )  # the first entry after a recovery has a later term
        for index, (kind, payload) in enumerate(contents, first):
            entries.append(make_entry(rolling, Index(index), term, kind, payload))
            rolling = entries[-1].hash
        vote = HardState(Term(1), NODE) if first == 1 else None
        # As in a running node, the commit index of these entries is stored only by the next write.
        log.write(Persist(1, vote, None, tuple(entries), Index(first - 1), ()))
        return [self.execute(entry) for entry in entries]

    def change_witness_key(self, key: MessageSigner, node_id: NodeId = NODE) -> Execution:
        """Appends a block in which the admin gives the node a new witness key."""
        height, consortium = self.height + 1, load_consortium(self.stores.chain)
        chain_id = self.genesis.chain_id
        endorsement = endorse_witness(consortium, chain_id, ADMIN, node_id, key.public_key, node_id)
        change = update_node(
            node_id,
            witness_key=key.public_key,
            endorsement=endorsement,
            witness_key_proof=prove_key(key, node_id),
        )
        body = encode_body(TIME_US + height * BLOCK_US, [self.sign(height, change)])
        (done,) = self.extend([(EntryKind.BLOCK, body)])
        return done

    def execute(self, entry: Entry) -> Execution:
        """Executes a log entry."""
        parent = Parent.of(self.stores.chain.header(self.height))
        state, block = self.stores.chain.parent_state, Block.of(entry)
        prepared = [] if self.checks_signatures else unchecked(block, limits_of(state))
        done = step(parent, state, block, self.genesis.chain_id, prepared=prepared)
        self.stores.chain.apply(done)
        return done

    def close(self) -> None:
        """Closes the stores and the folder."""
        self.stores.close()
        self.folder.close()

    def grow(self, blocks: int, twins: int = 8) -> None:
        """Appends blocks of mixed operations; all but the first have one transaction."""
        names = [f"pump-{number}" for number in range(twins)]
        last = self.height + blocks
        while self.height < last:
            heights = range(self.height + 1, min(last, self.height + _AT_ONCE) + 1)
            self.extend([(EntryKind.BLOCK, self._body(height, names)) for height in heights])

    def _body(self, height: int, names: list[str]) -> bytes:
        if height == 1:
            operations = [op.create_twin(name, set={"flow": 0.0}) for name in names]
        else:
            operations = [_operation(height, names)]
        transactions = [self.sign(height, one, salt=salt) for salt, one in enumerate(operations)]
        return encode_body(TIME_US + height * BLOCK_US, transactions)


def _operation(height: int, names: list[str]) -> operation_pb2.Operation:
    name, target = names[height % len(names)], names[(height + 1) % len(names)]
    if height % 40 < len(names):
        build_operation = op.unrelate if height // 40 % 2 else op.relate
        return build_operation(name, "feeds", target)
    return op.update_twin(name, set={"flow": height / 2}, desired={"on": height % 2 == 0})

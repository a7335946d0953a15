"""A consortium of four in memory: blocks executed, heads certified, everything kept for ever."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from tests.support.consortium.governed import join_with
from tests.support.consortium.liars import evidence_against
from tests.support.execution.chain import START_US, Chain, MemoryState, member, node, signer
from tests.support.ledger.trees import MemoryHistory
from twinledger.client.operations import submit_evidence
from twinledger.consensus import EntryKind
from twinledger.core.consortium.configuration import load_configuration
from twinledger.core.consortium.files.genesis import Genesis, build
from twinledger.core.consortium.files.join_file import JoinFile
from twinledger.core.consortium.members import (
    CONSORTIUM_KEY,
    Admin,
    Consortium,
    Member,
    consortium_hash,
)
from twinledger.core.consortium.recovery.file import Fork, RecoveryFile, draft
from twinledger.core.consortium.recovery.opening import configuration_of
from twinledger.core.consortium.recovery.statement import (
    RecoveryStatement,
    SignedStatement,
    StatedHead,
    build_statement,
)
from twinledger.core.consortium.rules import Rules
from twinledger.core.consortium.witnesses import Witness, certify, eligible_keys, witness_set
from twinledger.core.execution.results import Execution
from twinledger.core.execution.step import genesis_block
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.heads.checkpoint import Checkpoint, origin_of
from twinledger.core.ledger.heads.cosignature import cosign
from twinledger.core.ledger.heads.endorsement import Endorsement, endorse
from twinledger.core.ledger.keys import MessageSigner
from twinledger.core.ledger.names import MemberName, TwinId
from twinledger.core.ledger.receipt import Receipt
from twinledger.core.ledger.trees.history_tree import consistency_proof, inclusion_proof, root
from twinledger.core.ledger.trees.merkle import EMPTY_ROOT
from twinledger.core.ledger.trees.state_proof import End, StateProof
from twinledger.core.ledger.trees.state_prover import prove
from twinledger.core.ledger.trees.state_tree import update
from twinledger.core.ledger.trees.state_tree_page import Branch
from twinledger.core.proofs.building.builder import Builder
from twinledger.core.proofs.building.change_paths import ChangePaths
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.state_keys import (
    twin_key,
)
from twinledger.core.twins.state_kinds import LeafPosition, leaf_record_key, twin_leaf, twin_leaves
from twinledger.core.twins.tree import TwinLeaf, prove_leaf

NAMES = ["maker", "plant", "regulator", "utility"]


class Proven(NamedTuple):
    value: bytes | None
    proof: StateProof


class Whole(NamedTuple):
    twin: Proven
    leaves: Sequence[TwinLeaf]


class Part(NamedTuple):
    twin: Proven
    leaf: TwinLeaf | None
    proof: StateProof | None


class Location(NamedTuple):
    version: int
    height: int
    transaction_index: int
    operation_index: int
    history_id: bytes


class KeepingState(MemoryState):
    """Nothing is ever pruned."""

    def take(self, execution: Execution) -> None:
        super().take(replace(execution, tree=replace(execution.tree, stale=())))


def witness_key(node_id: str) -> MessageSigner:
    return signer(f"{node_id} witness").key


def founded(name: str, names: Sequence[str], protocol: int = 1) -> Genesis:
    members = [member(each, 7000 + 10 * n) for n, each in enumerate(names)]
    genesis = Genesis.parse(build(name, START_US, members, protocol=protocol))
    for each in names:
        genesis = genesis.signed_by(signer(f"{each}/admin"))
    return genesis


class World(Chain):
    """The chain and the book of certificates of one honest node, to build proofs from."""

    def __init__(
        self, name: str = "four", members: Sequence[str] = NAMES, genesis: Genesis | None = None
    ) -> None:
        self.genesis = genesis or founded(name, members)
        self.state = KeepingState()
        self._salt = 0
        self.history = MemoryHistory()
        self.blocks: list[Execution] = []
        self.states: list[dict[bytes, bytes]] = []
        self.pruned_below = 0
        self._lost: dict[int, str] = {}
        self._keys: dict[bytes, MessageSigner] = {}
        self.endorsements: dict[bytes, Endorsement] = {}
        self._changes: list[tuple[int, bytes]] = []
        self._members: list[tuple[int, bytes]] = []
        self.newest = genesis_block(self.genesis)
        self._take(self.newest)

    def append(self, *transactions: bytes, time_us: int | None = None):
        self.newest = self.execute(
            self.payload(*transactions, time_us=time_us or self.now_us + 1000)
        )
        self._take(self.newest)
        return []

    def _take(self, execution: Execution) -> None:
        self.state.take(execution)
        self.blocks.append(execution)
        self.states.append(dict(self.state.leaves))
        self.history.append(execution.header_bytes)

    @property
    def consortium(self) -> Consortium:
        return Consortium.decode(self.state.leaves[CONSORTIUM_KEY])

    def replace_voter(self, name: str, node_id: str, *, lost: bool = False) -> None:
        """A block in which a member replaces its voting node; the set before certifies it.

        When the old one's key is lost, the new one's speaks for the member; somebody else is away.
        """
        before = self.consortium
        record = before.member(MemberName(name))
        assert record is not None
        (old,) = record.nodes
        new, witness = node(node_id, 9000 + len(self.blocks)), f"{name}/{node_id}"
        self._endorse(record, old.witness_key, new.witness_key, witness)
        changed = replace(record, nodes=(replace(new, previous_key=old.witness_key),))
        after = replace(before.with_member(changed), set_number=before.set_number + 1)
        self.write_consortium(after)
        if lost:
            self._lost[self.size] = name
        self.note_change()

    def disqualify(self, name: str, node_id: str) -> None:
        """A block with evidence against a witness; the set before, with the liar, certifies it."""
        evidence = evidence_against(name, self.genesis.chain_id, node_id=node_id)
        self.append(self.sign(submit_evidence(evidence.encode())))
        self.note_change()

    def change(self, after: Consortium, *, without: Sequence[str] = ()) -> None:
        """A block that changes the witnesses; these members do not sign its head."""
        self.write_consortium(replace(after, set_number=self.consortium.set_number + 1))
        self.note_change(without=without)

    def change_admin(self, name: str, *, without: Sequence[str] = ()) -> None:
        """A block in which a member's admin gets another key."""
        record = self.consortium.member(MemberName(name))
        assert record is not None
        key = signer(f"{name}/admin {self.size}").key
        self._keys[key.public_key] = key
        self._endorse(record, None, key.public_key, f"{name}/admin")
        changed = replace(record, admins=(Admin("admin", key.public_key),))
        self.change(self.consortium.with_member(changed), without=without)

    def change_witness_key(self, name: str, *, without: Sequence[str] = ()) -> None:
        """A block in which a member's node gets another witness key."""
        record = self.consortium.member(MemberName(name))
        assert record is not None
        key = signer(f"{name} witness {self.size}").key
        self._keys[key.public_key] = key
        (old,) = record.nodes
        self._endorse(record, old.witness_key, key.public_key, f"{name}/{old.node_id}")
        new = replace(old, witness_key=key.public_key, disqualified=False)
        changed = replace(record, nodes=(new,))
        self.change(self.consortium.with_member(changed), without=without)

    def admit(self, name: str, *, without: Sequence[str] = ()) -> None:
        """A block that admits a member with keys that nobody ever had, perhaps once more."""
        key = signer(f"{name}/admin {self.size}").key
        self._keys[key.public_key] = key
        joined = replace(
            member(name, 9000),
            admins=(Admin("admin", key.public_key),),
            nodes=(node(f"{name}-at-{self.size}", 9000),),
        )
        members = sorted([*self.consortium.members, joined], key=lambda each: each.name)
        after = replace(self.consortium, members=tuple(members), rules=Rules())
        self.change(after, without=without)

    def remove(self, name: str, *, without: Sequence[str] = ()) -> None:
        """A block that removes a member."""
        left = tuple(each for each in self.consortium.members if each.name != name)
        self.change(replace(self.consortium, members=left, rules=Rules()), without=without)

    def convict(self, name: str, *, without: Sequence[str] = ()) -> None:
        """A block that disqualifies the key of a member's node, whatever it is."""
        record = self.consortium.member(MemberName(name))
        assert record is not None
        changed = replace(record, nodes=(replace(record.nodes[0], disqualified=True),))
        self.change(self.consortium.with_member(changed), without=without)

    def _endorse(self, member: Member, before: bytes | None, after: bytes, name: str) -> None:
        """The member's admin endorses a key; without one before it, an admin's."""
        key = member.admins[0].public_key
        admin = self._keys.get(key) or signer(f"{member.name}/admin").key
        assert admin.public_key == key
        origin = origin_of(self.genesis.chain_id, self.consortium.epoch)
        signature = endorse(admin, origin, before or key, after, name)
        made = Endorsement(before or key, after, name, key, signature)
        self.endorsements[before or after] = made

    def note_change(self, *, without: Sequence[str] = ()) -> None:
        """The newest block changed the witnesses: the book keeps its certificate."""
        self._changes.append((self.size, self.certificate(self.size, without=without)))
        self._members.append((self.size - 1, self.consortium.encode()))

    def recover(self, by: Sequence[str] = NAMES[:3], *, lost: int = 2) -> RecoveryFile:
        """The newest block is the newest that is certified; the quorum is lost, and a new epoch
        opens with fresh nodes. `lost` heights above were signed by the one survivor."""
        epoch, chain_id = self.consortium.epoch + 1, self.genesis.chain_id
        builder, size = self.builder(), self.size
        head = StatedHead(size, root(self.history, size))
        survivor = self.consortium.member(MemberName("utility"))
        assert survivor is not None
        (of_survivor,) = survivor.nodes
        content = RecoveryStatement(
            chain_id,
            epoch - 1,
            survivor.name,
            of_survivor.node_id,
            size - 1 + lost,
            size - 1 + lost,
            StatedHead(size + lost, b"l" * 32) if lost else head,
            head,
        )
        log = signer(f"{of_survivor.node_id} log").key
        statement = SignedStatement.parse(build_statement(content, {"log_key": log}))
        proof = builder.bundle(builder.head_claim())
        fork = Fork(size - 1, self.newest.header_hash, head.root, proof)
        brought = [self._fresh(name, epoch, n) for n, name in enumerate(NAMES)]
        file = draft(chain_id, epoch, fork, [statement], brought)
        for name in by:
            file = file.with_signature(signer(f"{name}/admin"))
        target = configuration_of(load_configuration(self.state), file)
        self.newest = self.execute(target.encode(), kind=EntryKind.CONFIGURATION)
        self._take(self.newest)
        self._members.append((self.size - 1, self.consortium.encode()))
        return file

    def _fresh(self, name: str, epoch: int, position: int) -> JoinFile:
        port = 20_000 + 100 * epoch + 2 * position
        joining = replace(member(name, port), nodes=(node(f"{name}-e{epoch}", port),))
        return JoinFile.parse(join_with(joining))

    def write_consortium(self, consortium: Consortium) -> None:
        parent, leaf = self.newest, consortium.encode()
        height = parent.header.height + 1
        tree = update(
            self.state,
            Branch(parent.header.state_root, height - 1),
            height,
            {CONSORTIUM_KEY: leaf},
        )
        header = BlockHeader(
            height,
            1,
            parent.header.time_us,
            parent.header_hash,
            EMPTY_ROOT,
            EMPTY_ROOT,
            tree.root,
            consortium_hash(leaf),
        )
        self.newest = Execution(
            header, header.encode(), header.hash(), (), (), {CONSORTIUM_KEY: leaf}, tree, (), ()
        )
        self._take(self.newest)

    # What a builder reads of a chain.

    @property
    def size(self) -> int:
        return len(self.blocks)

    def header_bytes(self, height: int) -> bytes:
        return self.blocks[height].header_bytes

    def inclusion(self, height: int, size: int) -> tuple[bytes, ...]:
        return inclusion_proof(self.history, height, size)

    def consistency(self, first: int, second: int) -> tuple[bytes, ...]:
        return consistency_proof(self.history, first, second)

    def history_root(self, size: int) -> bytes:
        return root(self.history, size)

    def state_at(self, key: bytes, height: int) -> Proven:
        branch = Branch(self.blocks[height].header.state_root, height)
        proof = prove(self.state, branch, key)
        value = self.states[height].get(key)
        assert (proof.end is End.LEAF) == (value is not None)
        return Proven(value, proof)

    def twin(self, twin_id: TwinId, height: int) -> Whole:
        records = self.states[height].items()
        leaves = twin_leaves(
            lambda prefix: [item for item in records if item[0].startswith(prefix)], twin_id
        ).values()
        return Whole(self.state_at(twin_key(twin_id), height), sorted(leaves))

    def twin_property(self, twin_id: TwinId, key: bytes, height: int) -> Part:
        entry = self.state_at(twin_key(twin_id), height)
        if entry.value is None:
            return Part(entry, None, None)
        proof = prove_leaf(self.state, twin_id, TwinRecord.decode(twin_id, entry.value).tree, key)
        # Unlike a node, it also proves the absence of a key of no known kind, as a liar would.
        raw = None
        if proof.end is End.LEAF:
            raw = self.states[height][leaf_record_key(LeafPosition(twin_id, key), Code.INTERNAL)]
        return Part(entry, None if raw is None else twin_leaf(key, raw), proof)

    def transactions(self, height: int) -> Sequence[bytes]:
        if height < self.pruned_below:
            raise LedgerError(Code.PRUNED, f"the oldest body it keeps is {self.pruned_below}")
        return self.blocks[height].transactions

    def receipts(self, height: int) -> Sequence[bytes]:
        """Receipts go with bodies."""
        self.transactions(height)
        return self.blocks[height].receipts

    def updates(self, twin_id: str, after_version: int, limit: int) -> Sequence[Location]:
        locations = [
            Location(
                each.version,
                height,
                each.transaction_index,
                each.operation_index,
                each.effect_id
                or Receipt.decode(block.receipts[each.transaction_index]).transaction_id,
            )
            for height, block in enumerate(self.blocks)
            for each in block.updates
            if each.twin_id == twin_id and each.version > after_version
        ]
        return locations[:limit]

    def location(self, transaction_id: bytes) -> Location | None:
        return next(
            (
                Location(0, height, each.transaction_index, 0, transaction_id)
                for height, block in enumerate(self.blocks)
                for each in block.consumed
                if each.transaction_id == transaction_id
            ),
            None,
        )

    # The book of certificates.

    def certificate(
        self, size: int, *, without: Sequence[str] = (), at_s: int | None = None
    ) -> bytes:
        """The head of a size, signed by the set before its newest block."""
        before, after = (
            Consortium.decode(self.states[height][CONSORTIUM_KEY])
            for height in (max(size - 2, 0), size - 1)
        )
        # Those who were there before a recovery certify nothing any more.
        certifying = before if before.epoch == after.epoch else after
        witnesses, origin = witness_set(certifying), origin_of(self.genesis.chain_id, after.epoch)
        head = Checkpoint(origin, size, root(self.history, size))
        seconds = self.now_us // 1_000_000 if at_s is None else at_s
        lost = self._lost.get(size, "")
        away = {*without, *(["regulator"] if lost else [])}
        signed = [
            cosign(self._key_of(each), each.name, head, seconds)
            for each in witnesses.witnesses
            if each.member not in {*away, lost}
        ]
        if lost:
            new = witness_set(after).by_member[MemberName(lost)]
            chain = eligible_keys(witnesses, self.endorsements.get)[new.public_key]
            made = cosign(witness_key(new.name.partition("/")[2]), new.name, head, seconds)
            signed.append(replace(made, endorsements=chain))
        return certify(witnesses, head, signed).encode()

    def _key_of(self, witness: Witness) -> MessageSigner:
        return self._keys.get(witness.public_key) or witness_key(witness.name.partition("/")[2])

    @property
    def book(self) -> "Book":
        return Book(self._changes, self._members)

    def builder(
        self, size: int | None = None, *, without: Sequence[str] = (), endorsed: bool = True
    ) -> Builder:
        """Proofs under the newest head, or under an older one; endorsements may shorten them."""
        certificate = self.certificate(size or self.size, without=without)
        endorsements = self.endorsements if endorsed else dict[bytes, Endorsement]()
        paths = ChangePaths(self.book, self.genesis.anchor, endorsements.get)
        return Builder(View(self), paths, certificate)


@dataclass
class Book:
    """The certificates of changes by size, and the consortium's records after them by height."""

    all_changes: list[tuple[int, bytes]]
    all_members: list[tuple[int, bytes]]

    def change(self, size: int) -> bytes | None:
        return dict(self.all_changes).get(size)

    def newest_change(self, until_size: int) -> int:
        return max((size for size, _ in self.all_changes if size <= until_size), default=0)

    def newest_members(self, until_size: int) -> tuple[int, bytes]:
        changes = [(height + 1, leaf) for height, leaf in self.all_members if height < until_size]
        return max(changes, default=(0, b""))


@dataclass
class View:
    """The world's chain under the names that a builder uses; `state` is the chain's own."""

    world: World

    def __getattr__(self, name: str):
        return getattr(self.world, name)

    def state(self, key: bytes, height: int) -> Proven:
        return self.world.state_at(key, height)

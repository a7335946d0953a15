"""Step 1 of a node's start: opens its keys and stores, and checks them against its settings."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self, TypeAlias

from twinledger.consensus import NodeId, Term
from twinledger.core.consortium.files.genesis import Genesis, chain_id
from twinledger.core.consortium.members import Consortium, load_consortium
from twinledger.core.consortium.nodes import Node
from twinledger.core.consortium.recovery.file import RecoveryFile
from twinledger.core.consortium.storing import is_dead_node
from twinledger.core.execution.step import genesis_block, limits_of
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import MemberName
from twinledger.core.ledger.state import StateView
from twinledger.core.ledger.wire import optional
from twinledger.core.proofs.bundle import Bundle
from twinledger.core.proofs.claims import HeadClaim
from twinledger.server.calls.readers import check_read
from twinledger.server.configuration import Configuration, StorageSection
from twinledger.server.keys_in_use import HeldTransports
from twinledger.server.monitoring import shutting_out
from twinledger.server.peers.node_records import NodeRecords
from twinledger.server.peers.transport import PROTOCOL_VERSION
from twinledger.server.storage.folder.data_folder import DataFolder, Stores
from twinledger.server.storage.folder.peer_memory import PeerMemory, PeerProgress
from twinledger.system.credentials.key_files import (
    AskOnce,
    AskPassphrase,
    passphrase_of_environment,
)
from twinledger.system.credentials.node_keys import NodeKeys
from twinledger.system.credentials.profile import Profile
from twinledger.system.files import paths
from twinledger.system.files.signed_files import genesis_bytes, load_join, load_recovery
from twinledger.v1.peer_service_pb2 import PeerHello

Nodes: TypeAlias = Sequence[tuple[MemberName, Node]]


@dataclass(frozen=True, slots=True)
class Resources:
    """A node's settings, keys and open stores, checked against each other."""

    folder: DataFolder
    configuration: Configuration
    genesis: Genesis
    member: MemberName
    """The member that runs this node."""
    first_record: Node
    """This node's record when it started, which may be that of its join file."""
    keys: NodeKeys
    """The keys with which this node signs and authenticates itself."""
    held: HeldTransports
    """The transport keys in the key folder, which may change while the node runs."""
    records: NodeRecords
    """The nodes of the consortium, with their addresses and certificates."""
    stores: Stores
    memory: PeerMemory
    ledger_epoch: int
    """The chain's epoch when it was opened. A new epoch makes the node open it again."""
    recovery: RecoveryFile | None
    """The recovery that this node starts from, until its own chain contains its block."""

    @classmethod
    def open(
        cls,
        folder: DataFolder,
        configuration: Configuration,
        ask_passphrase: AskPassphrase = passphrase_of_environment,
        peer_profile: Profile | None = None,
    ) -> Self:
        """Opens the keys and the stores. An empty chain gets the genesis block.

        `peer_profile` holds node records of a height that this node may not have reached yet.

        Raises:
            LedgerError: CONFIG_INVALID, GENESIS_MISMATCH, GENESIS_INVALID, DATA_DAMAGED;
                KEY_MISMATCH, KEY_EXPOSED, KEY_LOCKED, NODE_REMOVED; WRONG_CHAIN for the profile.
            StorageFailure: the disk refused.
        """
        genesis = _read_genesis(folder, configuration)
        peer_profile = peer_profile or _configured_profile(configuration)
        if peer_profile is not None and peer_profile.chain_id != folder.chain_id:
            raise LedgerError(
                Code.WRONG_CHAIN, f"the profile is for chain {peer_profile.chain_id.hex()}"
            )
        ask_once = AskOnce(ask_passphrase)
        stores = _open_stores(folder, configuration.storage)
        try:
            if stores.chain.applied_height is None:
                stores.chain.apply(genesis_block(genesis))
            consortium = _consortium(stores)
            recovery = _pending_recovery(configuration, consortium, folder.chain_id)
            nodes = opened_nodes(recovery) if recovery else consortium.peers
            member, record = _record_of(
                nodes, folder.node_id, configuration.node.join, stores.chain
            )
            keys = NodeKeys.load(configuration.keys.folder, record, ask_once)
            if stores.head_mark is not None:
                folder.next_signer.take_over(stores.head_mark, keys.witness.public_key)
        except BaseException:
            stores.close()
            raise
        return cls(
            folder=folder,
            configuration=configuration,
            genesis=genesis,
            member=member,
            first_record=record,
            keys=keys,
            held=HeldTransports(configuration.keys.folder, ask_once, keys.transports),
            records=NodeRecords(
                folder.node_id,
                nodes,
                recovery.fork.height + 1 if recovery else stores.chain.applied_height or 0,
                insecure=configuration.transport.insecure,
                profile=peer_profile,
                shut_out=shutting_out.read(folder.path),
            ),
            stores=stores,
            memory=folder.peer_memory(),
            ledger_epoch=consortium.epoch,
            recovery=recovery,
        )

    @property
    def epoch(self) -> int:
        """The newest epoch that this node knows of."""
        return self.recovery.epoch if self.recovery else self.ledger_epoch

    def own_record(self) -> Node:
        """Returns this node's newest record."""
        return self.records.own or self.first_record

    def limits(self) -> Limits:
        """Returns the limits under which the next block is executed."""
        return limits_of(self.stores.chain.newest)

    def hello(self) -> PeerHello:
        """Returns this node's current greeting to its peers."""
        return PeerHello(
            node_id=self.folder.node_id,
            chain_id=self.folder.chain_id,
            protocol_version=PROTOCOL_VERSION,
            boot=self.folder.boot,
            height=self.stores.log.last_index(),
            epoch=self.epoch,
            **self._signed(),
        )

    def check_greeting(self, node_id: NodeId, hello: PeerHello) -> None:
        """Refuses a peer whose greeting reports less progress than an earlier one.

        Raises:
            LedgerError: PEER_REGRESSED.
        """
        signed_size = optional(hello, "signed_size")
        progress = PeerProgress(hello.boot, hello.height, signed_size, hello.signed_root.hex())
        self.memory.check(node_id, progress)

    def _signed(self) -> dict[str, Any]:
        """Returns the greeting's fields of the newest signed head, if the node may sign."""
        if self.stores.head_mark is None:
            return {}
        mark = self.stores.head_mark.mark
        return {"signed_size": mark.size, "signed_root": mark.root if mark.size else b""}


def _configured_profile(configuration: Configuration) -> Profile | None:
    path = configuration.node.peers_profile
    if path is not None and not paths.exists(path):
        advice = "A node that has caught up no longer needs that setting"
        raise LedgerError(Code.CONFIG_INVALID, f"node.peers_profile: {path} is missing. {advice}")
    return None if path is None else Profile.load(path)


def _read_genesis(folder: DataFolder, configuration: Configuration) -> Genesis:
    path = configuration.node.genesis
    raw = genesis_bytes(path, Code.CONFIG_INVALID)
    if chain_id(raw) != folder.chain_id:
        raise LedgerError(
            Code.GENESIS_MISMATCH, f"{path} is not the genesis this data folder was made with"
        )
    if configuration.node.id != folder.node_id:
        raise LedgerError(
            Code.CONFIG_INVALID,
            f"the data folder belongs to {folder.node_id}, not to {configuration.node.id}",
        )
    return Genesis.parse(raw)


def _open_stores(folder: DataFolder, settings: StorageSection) -> Stores:
    return folder.open_stores(
        kept_heights=settings.kept_heights,
        kept_changes_bytes=settings.kept_changes_mib << 20,
        check_read=check_read,
    )


def _consortium(stores: Stores) -> Consortium:
    with stores.chain.snapshot() as state:
        return load_consortium(state)


def _pending_recovery(
    configuration: Configuration, consortium: Consortium, chain_id: bytes
) -> RecoveryFile | None:
    """Returns the recovery that this node starts from, unless its chain already contains it."""
    path = configuration.node.recovery
    if path is None:
        return None
    recovery = load_recovery(path, Code.CONFIG_INVALID)
    if recovery.chain_id != chain_id:
        raise LedgerError(Code.RECOVERY_OTHER_HISTORY, f"{path} is of another chain")
    return recovery if recovery.epoch > consortium.epoch else None


def opening_term(recovery: RecoveryFile) -> Term:
    """Returns the term in which every node begins a new epoch: the one after the fork's.

    No quorum has agreed to this term, so nobody could prove it to a node with an empty log.
    """
    claim = Bundle.decode(recovery.fork.proof).claim
    header = BlockHeader.decode(claim.block.header) if isinstance(claim, HeadClaim) else None
    if header is None or header.hash() != recovery.fork.header_hash:
        raise LedgerError(Code.RECOVERY_INVALID, "its proof is not of the block that it names")
    return Term(header.term + 1)


def opened_nodes(recovery: RecoveryFile) -> Nodes:
    """Returns the nodes that begin an epoch, with their members."""
    return [
        (join_file.member.name, node)
        for join_file in recovery.members
        for node in join_file.member.nodes
    ]


def _record_of(
    nodes: Nodes, node_id: NodeId, join: Path | None, state: StateView
) -> tuple[MemberName, Node]:
    """Returns this node's record from the ledger or, while that has none, from the join file."""
    if all(record.node_id != node_id for _, record in nodes):
        if is_dead_node(state, node_id):
            raise LedgerError(Code.NODE_REMOVED, node_id)
        nodes = _joining(join) if join else ()
    for member, record in nodes:
        if record.node_id == node_id:
            return member, record
    detail = f"the ledger has no node {node_id}; a new node names its own join file in node.toml"
    raise LedgerError(Code.CONFIG_INVALID, detail)


def _joining(path: Path) -> Nodes:
    member = load_join(path, Code.CONFIG_INVALID).member
    return [(member.name, record) for record in member.nodes]

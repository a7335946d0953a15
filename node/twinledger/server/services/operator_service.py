"""OperatorService: the node's status, and taking the node out of service."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from importlib.metadata import version
from typing import ClassVar, Final

from twinledger.consensus import NodeId, Role
from twinledger.core.consortium.configuration import agreed_nodes
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.roles import LEDGER_READERS
from twinledger.server.calls.authentication import Caller
from twinledger.server.calls.methods import FIELDS, Audience, rpc
from twinledger.server.certifying import warnings as heads_warnings
from twinledger.server.certifying.heads import Heads
from twinledger.server.listening.connections import ConnectionWatch
from twinledger.server.monitoring import validity
from twinledger.server.monitoring.clock_watch import block_time_warnings, clock_warnings
from twinledger.server.monitoring.growth_watch import GrowthWatch
from twinledger.server.monitoring.monitors import Monitors
from twinledger.server.monitoring.readiness import Readiness
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.server.ordering.default_allowance import DefaultAllowance
from twinledger.server.ordering.pool import Pool
from twinledger.server.ordering.replica import Replica
from twinledger.server.ordering.statuses import Outcome
from twinledger.server.peers.former_addresses import moved_warnings
from twinledger.server.replication.alarms import ContentAlarms
from twinledger.server.resources import Resources
from twinledger.server.segments.keeping import Segments
from twinledger.server.snapshots.archive import Archive
from twinledger.server.snapshots.backup import BackupSender
from twinledger.server.storage.content.copying import Folders, last_backup_us
from twinledger.v1 import operator_service_pb2 as pb

_ROLES: Final = {
    Role.FOLLOWER: pb.NODE_ROLE_FOLLOWER,
    Role.PRE_CANDIDATE: pb.NODE_ROLE_PRE_CANDIDATE,
    Role.CANDIDATE: pb.NODE_ROLE_CANDIDATE,
    Role.LEADER: pb.NODE_ROLE_LEADER,
}


@dataclass(slots=True, kw_only=True)
class OperatorService:
    """The handlers of OperatorService."""

    DESCRIPTOR: ClassVar = pb.DESCRIPTOR.services_by_name["OperatorService"]

    resources: Resources
    replica: Replica
    pool: Pool
    notifier: CommitNotifier[Outcome]
    monitors: Monitors
    readiness: Readiness
    connections: ConnectionWatch
    heads: Heads
    archive: Archive
    content: ContentAlarms
    content_folders: Folders
    segments: Segments
    growth: GrowthWatch
    default_allowance: DefaultAllowance
    backups: BackupSender
    setup_warnings: Callable[[], list[str]]
    started_s: float
    protocol_versions: Collection[int]

    @rpc(Audience.STAFF, FIELDS)
    async def get_status(self, _: pb.GetStatusRequest, caller: Caller) -> pb.GetStatusResponse:
        """Returns the node's state."""
        response = self.status(with_writers=caller.record.role in LEDGER_READERS)
        with suppress(OSError):  # the field stays absent, which means that the node cannot tell
            response.holds_content = await asyncio.to_thread(lambda: self.content_folders.has_items)
        backed_up_at_us = await asyncio.to_thread(last_backup_us, self.content_folders)
        if backed_up_at_us is not None:
            response.content_backed_up_at_us = backed_up_at_us
        return response

    def status(self, *, with_writers: bool = False) -> pb.GetStatusResponse:
        """Returns the node's state, for a caller or for the metrics."""
        core = self.replica.core
        header = self.resources.stores.chain.header(self.notifier.height)
        response = pb.GetStatusResponse(
            node_id=self.resources.folder.node_id,
            member=self.resources.member,
            chain_id=self.resources.folder.chain_id,
            role=self._role(),
            term=core.term,
            leader_id=core.leader or "",
            height=core.last_index,
            committed_height=core.commit,
            applied_height=header.height,
            head=header.hash(),
            block_time_us=header.time_us,
            pool_transactions=len(self.pool),
            pool_bytes=self.pool.total_bytes,
            pool_capacity=self.pool.max_transactions,
            peers=self._peers(),
            disk_free_bytes=self.monitors.disk.free,
            uptime_us=int((time.monotonic() - self.started_s) * 1_000_000),
            version=_release(),
            warnings=self._warnings(header.time_us),
            certificates=self._certificates(),
            shut_out=self.monitors.shutting_out.members,
            clock_ahead_us=self.replica.clock.machine_ahead_us(),
            ready=not self.readiness.obstacles(),
            private_series=self.segments.status(),
            growth=self.growth.message(with_writers=with_writers),
            backed_up_at_us=self.backups.sent_at_us,
            proposal_expires_at_us=self.monitors.proposals.next_expiry_us(
                self.replica.clock.now_us()
            ),
        )
        self._add_heads(response)
        self._add_protocol(response)
        self._add_allowance(response, with_uses=with_writers)
        return response

    def _add_allowance(self, response: pb.GetStatusResponse, *, with_uses: bool) -> None:
        allowance = self.default_allowance
        if not allowance.daily_bytes:
            return
        response.default_allowance.daily_bytes = allowance.daily_bytes
        if with_uses:
            for member, size in sorted(allowance.used_bytes(self.replica.clock.now_us()).items()):
                response.default_allowance.uses.add(member=member, used_bytes=size)

    def _add_protocol(self, response: pb.GetStatusResponse) -> None:
        protocol = load_protocol(self.resources.stores.chain.newest)
        response.protocol_versions.extend(sorted(self.protocol_versions))
        response.protocol = protocol.at(response.applied_height + 1)
        if protocol.is_pending(response.applied_height + 1):
            response.pending_protocol = protocol.version
            response.pending_protocol_height = protocol.activation_height
        if protocol.version not in self.protocol_versions:
            response.warnings.append(
                f"This node stops before block {protocol.activation_height:,}: it does not execute"
                f" protocol {protocol.version}. Upgrade it."
            )

    @rpc(Audience.OWN_OPERATORS, FIELDS)
    async def transfer_leadership(
        self, request: pb.TransferLeadershipRequest
    ) -> pb.TransferLeadershipResponse:
        """Hands leadership over, or calls for another leader."""
        if request.call:
            self.monitors.leader.call()
        else:
            await self.monitors.drain.transfer(NodeId(request.to) if request.to else None)
        core = self.replica.core
        callers = sorted(self.monitors.leader.callers())
        return pb.TransferLeadershipResponse(
            leader_id=core.leader or "", term=core.term, callers=callers
        )

    @rpc(Audience.OWN_OPERATORS, FIELDS)
    async def drain(self, request: pb.DrainRequest) -> pb.DrainResponse:
        """Stops accepting writes, or accepts them again."""
        if request.undo:
            self.monitors.drain.undo()
        else:
            self.monitors.drain.begin()
        return pb.DrainResponse(waits_for=self.monitors.drain.waits_for())

    @rpc(Audience.OWN_OPERATORS, FIELDS)
    async def shut_out(self, request: pb.ShutOutRequest) -> pb.ShutOutResponse:
        """Shuts a member out, or undoes that."""
        shutting_out = self.monitors.shutting_out
        change = shutting_out.undo if request.undo else shutting_out.shut_out
        warnings = await change(request.member)
        return pb.ShutOutResponse(members=shutting_out.members, warnings=warnings)

    @rpc(Audience.OWN_OPERATORS, FIELDS)
    def backup(self, request: pb.BackupRequest) -> AsyncIterator[pb.BackupResponse]:
        """Sends the chain in parts."""
        return self.backups.parts(request)

    def _add_heads(self, response: pb.GetStatusResponse) -> None:
        keeper, certificate = self.heads.keeper, self.heads.certificate
        response.evidence_count = len(keeper.suspicions.evidence)
        if certificate is not None:
            response.certified_height = certificate.checkpoint.height
            response.certified_at_s = min(
                cosignature.timestamp_s for cosignature in certificate.cosignatures
            )
        if keeper.signing.signed is not None:
            response.signed_height = keeper.signing.signed.height

    def _certificates(self) -> list[pb.CertificateValidity]:
        if self.resources.records.insecure:
            return []
        return [
            pb.CertificateValidity(
                node_id=node_id,
                valid_until_us=record.certificates[-1].valid_until_us,
                days_left=validity.days_left(record, self.replica.clock.now_us()),
            )
            for node_id, record in sorted(self.resources.records.nodes.items())
        ]

    def _role(self) -> pb.NodeRole.ValueType:
        core = self.replica.core
        if not core.configuration.is_voter(self.resources.folder.node_id):
            return pb.NODE_ROLE_LEARNER
        return _ROLES[core.role]

    def _peers(self) -> list[pb.PeerStatus]:
        progress, clock = self.replica.core.progress, self.replica.clock
        ahead_us = clock.ahead_us()
        round_trips = clock.round_trips()
        return [
            pb.PeerStatus(
                node_id=peer.node_id,
                address=peer.address,
                connected=peer.connected,
                reaches_node=peer.reaches_node,
                match_height=progress[peer.node_id].match if peer.node_id in progress else 0,
                clock_ahead_us=ahead_us.get(peer.node_id),
                round_trip_us=round(round_trips[peer.node_id] * 1e6)
                if peer.node_id in round_trips
                else None,
            )
            for peer in self.replica.transport.peers.values()
        ]

    def _warnings(self, block_time_us: int) -> list[str]:
        consortium = load_consortium(self.resources.stores.chain)
        clock = self.replica.clock
        refusals = (self.monitors.drain.refusal(), self.monitors.disk.refusal())
        warnings = [refusal.message for refusal in refusals if refusal]
        reachability = self.monitors.reachability
        warnings += reachability.warnings()
        is_own_fault = reachability.is_walled_in or reachability.refusing
        if self.replica.core.leader is None and not is_own_fault:
            warnings.append(
                "No leader is known: nothing is ordered until a majority of nodes are connected."
                " If too many are lost for good, see docs/operations/quorum-loss.md."
            )
        if self.replica.core.leader is None and (own := self.resources.records.own):
            warnings += moved_warnings(own.peer_address, self.resources.configuration.listen.peer)
        warnings += self.monitors.leader.warnings()
        warnings += clock_warnings(clock).values()
        warnings += block_time_warnings(clock, block_time_us, consortium.limits.max_clock_lead_us)
        warnings += self.monitors.shutting_out.warnings()
        warnings += self._voter_warnings()
        warnings += self.connections.warnings()
        warnings += self.archive.warnings()
        warnings += self.content.warnings()
        warnings += self.segments.warnings()
        warnings += self.setup_warnings()
        if self.resources.records.insecure:
            warnings.append("Nothing is encrypted: transport.insecure is set in node.toml.")
        elif own := self.resources.records.own:
            warnings += [text for text in [validity.warning(own, clock.now_us())] if text]
        warnings.extend(heads_warnings.warnings(self.heads, consortium))
        return warnings + [
            warning for peer in self.replica.transport.peers.values() for warning in peer.warnings
        ]

    def _voter_warnings(self) -> list[str]:
        """Returns warnings if Raft's voters differ from the nodes that the ledger names."""
        agreed = agreed_nodes(load_consortium(self.resources.stores.chain))
        ordering = set(self.replica.core.configuration.voters)
        missing = sorted(agreed - ordering)
        left = sorted(ordering - agreed)
        warnings = []
        if missing:
            warnings.append(f"On the ledger, but without a vote in ordering: {', '.join(missing)}.")
        if left:
            warnings.append(f"Not on the ledger any more, but still ordering: {', '.join(left)}.")
        return warnings


@cache
def _release() -> str:
    return version("twinledger")  # it searches the installed packages

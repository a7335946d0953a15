"""The metrics of a node's status, as the node itself and its mirror report them."""

from collections.abc import Iterator
from typing import Final

from prometheus_client.core import GaugeMetricFamily, Metric

from twinledger.core.ledger.untrusted import from_node
from twinledger.system.metrics.gauges import LABEL_LENGTH_MAX, gauge, labelled
from twinledger.system.node_status import Growth, HeldSeries, NodeRole, NodeStatus

_US: Final = 1e6


def node_gauges(node: NodeStatus) -> Iterator[Metric]:
    """Yields the metrics of a status."""
    yield from _of_chain(node)
    yield from _of_machine(node)
    yield from _of_duties(node)
    yield from _of_peers(node)
    yield from _of_series(node.private_series or HeldSeries())
    yield from growth_gauges("node", node.growth or Growth())


def growth_gauges(part: str, growth: Growth) -> Iterator[Metric]:
    """Yields the metrics of a node's or a mirror's growth, without the writers."""
    days = growth.days_until_full
    yield gauge(f"{part}_stored_bytes", "The size of its data.", growth.stored_bytes)
    yield gauge(f"{part}_daily_growth_bytes", "Its growth in a day.", growth.bytes_per_day)
    yield gauge(f"{part}_growth_measured_seconds", "The time behind that rate.", growth.measured_s)
    yield gauge(
        f"{part}_disk_left_seconds", "The time until its disk is full.", days and days * 86_400
    )


def _seconds(microseconds: int | None) -> float | None:
    return None if microseconds is None else microseconds / _US


def _of_chain(node: NodeStatus) -> Iterator[Metric]:
    roles = {role.value: role is node.role for role in NodeRole}
    certified_at = None if node.certified_height is None else node.certified_at_s
    yield labelled("node_role", "1 for its role in consensus.", "role", roles)
    yield gauge("node_has_leader", "Whether it knows a leader.", node.leader_id is not None)
    yield gauge("node_term", "Its term, which every election raises.", node.term)
    yield gauge("node_committed_height", "Its newest committed block.", node.committed_height)
    yield gauge("node_executed_height", "Its newest executed block.", node.applied_height)
    yield gauge("node_certified_height", "Its newest certified block.", node.certified_height)
    yield gauge(
        "node_certified_timestamp_seconds",
        "The time of the oldest signature on its newest certificate.",
        certified_at,
    )
    yield gauge(
        "node_block_timestamp_seconds",
        "The time of its newest block.",
        _seconds(node.block_time_us),
    )
    yield gauge("node_convicted_witnesses", "Witnesses that signed twice.", node.evidence_count)


def _of_series(held: HeldSeries) -> Iterator[Metric]:
    yield gauge("node_series_bytes", "The size of its private series.", held.stored_bytes)
    yield gauge(
        "node_series_missing_files", "Segments and seals that it lacks.", held.missing_files
    )
    yield gauge("node_series_overdue", "Days that still keep their segments.", held.overdue_days)
    yield gauge(
        "node_series_unconfirmed_erasures",
        "Collections in which it or a mirror has an erasure left to do.",
        held.unconfirmed_erasures,
    )


def _of_machine(node: NodeStatus) -> Iterator[Metric]:
    info = GaugeMetricFamily(
        "twinledger_node_info", "Which node it is.", labels=["node", "member", "version"]
    )
    labels = (node.node_id, node.member, node.version)
    info.add_metric([from_node(label, LABEL_LENGTH_MAX) for label in labels], 1)
    yield info
    yield gauge("node_uptime_seconds", "The time since it started.", _seconds(node.uptime_us))
    yield gauge("node_warnings", "The warnings in its status.", len(node.warnings))
    yield gauge("node_shut_out_members", "Members that it has shut out.", len(node.shut_out))
    yield gauge("node_disk_free_bytes", "Free space on its disk.", node.disk_free_bytes)
    yield gauge("node_pool_transactions", "Transactions that wait in it.", node.pool_transactions)
    yield gauge("node_pool_transactions_max", "How many may wait.", node.pool_capacity)
    yield gauge("node_pool_bytes", "The size of those that wait.", node.pool_bytes)
    yield gauge(
        "node_clock_ahead_seconds",
        "How far its machine's clock is ahead of most nodes' clocks.",
        _seconds(node.clock_ahead_us),
    )


def _of_duties(node: NodeStatus) -> Iterator[Metric]:
    yield gauge("node_ready", "Whether clients should be sent to it.", node.ready)
    yield gauge(
        "node_backup_timestamp_seconds",
        "When it last sent a whole backup of its blocks; 0 if it never did.",
        _seconds(node.backed_up_at_us),
    )
    yield gauge(
        "node_content_backup_timestamp_seconds",
        "When its private content was last backed up; 0 if never, and missing if it holds none.",
        _seconds(node.content_backed_up_at_us),
    )
    yield gauge(
        "node_proposal_expiry_timestamp_seconds",
        "When the next open proposal expires.",
        _seconds(node.proposal_expires_at_us),
    )


def _of_peers(node: NodeStatus) -> Iterator[Metric]:
    yield labelled(
        "node_peer_reaches",
        "Whether another node's messages reach it.",
        "peer",
        {peer.node_id: peer.reaches_node for peer in node.peers},
    )
    yield labelled(
        "node_peer_connected",
        "Whether it is connected to another node.",
        "peer",
        {peer.node_id: peer.connected for peer in node.peers},
    )
    yield labelled(
        "node_peer_round_trip_seconds",
        "The time of a message to another node and back.",
        "peer",
        {peer.node_id: _seconds(peer.round_trip_us) for peer in node.peers},
    )
    yield labelled(
        "node_tls_certificate_left_seconds",
        "The time until a node's TLS certificate expires, rounded up to days.",
        "node",
        {name: days * 86_400 for name, days in node.certificate_days_left.items()},
    )

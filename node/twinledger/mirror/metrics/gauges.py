"""Turns a follower's progress into metrics, anew for every scrape, so that none can be stale.

A value that is unknown is left out. It is never reported as 0.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Final

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from twinledger.client.records.chain import NodeRole, NodeStatus
from twinledger.ledger.untrusted import from_node
from twinledger.mirror.following.progress import Phase, Progress

_US: Final = 1e6
_LABEL_LENGTH_MAX: Final = 100
_SERIES_MAX: Final = 200
"""The most label values of one metric. The node chooses them, and Prometheus stores each."""


class ProgressCollector(Collector):
    """Reports the mirror, and its node as long as that answers."""

    def __init__(self, progress: Callable[[], Progress]) -> None:
        self._progress = progress

    def collect(self) -> Iterator[Metric]:
        """Yields the metrics of this moment."""
        progress = self._progress()
        yield from _of_mirror(progress)
        yield _gauge("node_up", "Whether the node answers its mirror.", progress.node is not None)
        if progress.node is not None:
            yield from _of_chain(progress.node)
            yield from _of_machine(progress.node)
            yield from _of_peers(progress.node)


def _gauge(name: str, text: str, value: float | None) -> Metric:
    return GaugeMetricFamily(f"twinledger_{name}", text, value)


def _labelled(name: str, text: str, label: str, values: Mapping[str, float | None]) -> Metric:
    gauge = GaugeMetricFamily(f"twinledger_{name}", text, labels=[label])
    series = {from_node(key, _LABEL_LENGTH_MAX): value for key, value in values.items()}
    for key, value in list(series.items())[:_SERIES_MAX]:
        if value is not None:
            gauge.add_metric([key], value)
    return gauge


def _seconds(microseconds: int | None) -> float | None:
    return None if microseconds is None else microseconds / _US


def _of_mirror(progress: Progress) -> Iterator[Metric]:
    phases = {phase.value: phase is progress.phase for phase in Phase}
    errors = {} if progress.error is None else {str(progress.error.code): 1}
    yield _gauge("mirror_height", "The height of the state that it serves.", progress.height)
    yield _gauge(
        "mirror_history_height", "The height of its newest block.", progress.history_height
    )
    yield _gauge("mirror_lag_blocks", "Certified blocks that it has not stored yet.", progress.lag)
    yield _labelled("mirror_phase", "1 for the work that it is doing.", "phase", phases)
    yield _labelled("mirror_error", "1 for the error that holds it up.", "code", errors)
    yield CounterMetricFamily(
        "twinledger_mirror_failures", "Attempts to follow that have failed.", progress.errors
    )


def _of_chain(node: NodeStatus) -> Iterator[Metric]:
    roles = {role.value: role is node.role for role in NodeRole}
    certified_at = None if node.certified_height is None else node.certified_at_s
    yield _labelled("node_role", "1 for its role in consensus.", "role", roles)
    yield _gauge("node_has_leader", "Whether it knows a leader.", node.leader_id is not None)
    yield _gauge("node_term", "Its term, which every election raises.", node.term)
    yield _gauge("node_committed_height", "Its newest committed block.", node.committed_height)
    yield _gauge("node_executed_height", "Its newest executed block.", node.applied_height)
    yield _gauge("node_certified_height", "Its newest certified block.", node.certified_height)
    yield _gauge(
        "node_certified_timestamp_seconds",
        "The time of the oldest signature on its newest certificate.",
        certified_at,
    )
    yield _gauge(
        "node_block_timestamp_seconds",
        "The time of its newest block.",
        _seconds(node.block_time_us),
    )
    yield _gauge("node_convicted_witnesses", "Witnesses that signed twice.", node.evidence_count)


def _of_machine(node: NodeStatus) -> Iterator[Metric]:
    info = GaugeMetricFamily(
        "twinledger_node_info", "Which node it is.", labels=["node", "member", "version"]
    )
    labels = (node.node_id, node.member, node.version)
    info.add_metric([from_node(each, _LABEL_LENGTH_MAX) for each in labels], 1)
    yield info
    yield _gauge("node_uptime_seconds", "The time since it started.", _seconds(node.uptime_us))
    yield _gauge("node_warnings", "The warnings in its status.", len(node.warnings))
    yield _gauge("node_shut_out_members", "Members that it has shut out.", len(node.shut_out))
    yield _gauge("node_disk_free_bytes", "Free space on its disk.", node.disk_free_bytes)
    yield _gauge("node_pool_transactions", "Transactions that wait in it.", node.pool_transactions)
    yield _gauge("node_pool_transactions_max", "How many may wait.", node.pool_capacity)
    yield _gauge("node_pool_bytes", "The size of those that wait.", node.pool_bytes)
    yield _gauge(
        "node_clock_ahead_seconds",
        "How far its machine's clock is ahead of most nodes' clocks.",
        _seconds(node.clock_ahead_us),
    )


def _of_peers(node: NodeStatus) -> Iterator[Metric]:
    yield _labelled(
        "node_peer_connected",
        "Whether it is connected to another node.",
        "peer",
        {peer.node_id: peer.connected for peer in node.peers},
    )
    yield _labelled(
        "node_peer_round_trip_seconds",
        "The time of a message to another node and back.",
        "peer",
        {peer.node_id: _seconds(peer.round_trip_us) for peer in node.peers},
    )
    yield _labelled(
        "node_tls_certificate_left_seconds",
        "The time until a node's TLS certificate expires, rounded up to days.",
        "node",
        {name: days * 86_400 for name, days in node.certificate_days_left.items()},
    )

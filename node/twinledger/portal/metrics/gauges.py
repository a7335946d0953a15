"""Turns a follower's progress into metrics, anew for every scrape, so that none can be stale."""

from collections.abc import Callable, Iterator

from prometheus_client.core import CounterMetricFamily, Metric
from prometheus_client.registry import Collector

from twinledger.client import Growth
from twinledger.mirror.following.progress import (
    EpisodesReport,
    OutputReport,
    PastReport,
    Phase,
    Progress,
    TablesReport,
    TriggerReport,
)
from twinledger.mirror.lake.report import LakeReport
from twinledger.system.metrics.gauges import gauge, labelled
from twinledger.system.metrics.node_gauges import growth_gauges, node_gauges


class ProgressCollector(Collector):
    """Reports the mirror, and its node as long as that answers."""

    def __init__(
        self,
        progress: Callable[[], Progress],
        triggers: Callable[[], TriggerReport | None],
        outputs: Callable[[], OutputReport],
    ) -> None:
        self._progress = progress
        self._triggers = triggers
        self._outputs = outputs

    def collect(self) -> Iterator[Metric]:
        """Yields the metrics of this moment."""
        progress = self._progress()
        yield from _of_mirror(progress)
        yield from growth_gauges("mirror", progress.growth or Growth())
        if progress.past is not None:
            yield from _of_past(progress.past)
        if progress.lake is not None:
            yield from _of_lake(progress.lake, progress.height or 0)
        if progress.tables is not None:
            yield from _of_tables(progress.tables, progress.height or 0)
        if progress.episodes is not None:
            yield from _of_episodes(progress.episodes, progress.height or 0)
        if (report := self._triggers()) is not None:
            yield from _of_triggers(report)
        yield from _of_outputs(self._outputs())
        yield gauge("node_up", "Whether the node answers its mirror.", progress.node is not None)
        if progress.node is not None:
            yield from node_gauges(progress.node)


class WithWriters(Collector):
    """Adds the identities that write most, for a scraper who may read all blocks."""

    def __init__(self, others: Collector, progress: Progress) -> None:
        self._others, self._node = others, progress.node

    def collect(self) -> Iterator[Metric]:
        """Yields the other metrics, and that one."""
        yield from self._others.collect()
        if self._node is not None and self._node.growth is not None:
            text = "An identity's part of the recently written bytes."
            yield labelled("node_writer_ratio", text, "identity", self._node.growth.writers)


def _of_past(report: PastReport) -> Iterator[Metric]:
    first, left = report.provable_from, report.blocks_to_replay
    yield gauge("mirror_provable_from_height", "It can prove this height and all later.", first)
    yield gauge("mirror_replay_blocks_left", "Blocks that it has yet to replay.", left)
    yield gauge("mirror_replay_problem", "1 while its status names one.", report.has_failed)


def _of_lake(report: LakeReport, height: int) -> Iterator[Metric]:
    for suffix, text, value in (
        ("lag_blocks", "Blocks whose segments it has yet to take.", max(height - report.height, 0)),
        ("size_bytes", "The size of its files of private samples.", report.size_bytes),
        ("waiting_segments", "Segments that it has yet to fetch.", report.waiting_segments),
        ("missing_segments", "Segments that have not arrived whole.", report.missing_segments),
        ("refused_segments", "Segments of which a part does not count.", report.refused_segments),
        ("unsealed", "Past days with a segment that no seal covers.", report.unsealed_days),
        ("disputed", "Days whose newest seal is disputed.", report.disputed_days),
        ("series_to_erase", "Series that are hidden but still in files.", report.series_to_erase),
        ("problem", "1 while its status names one.", report.problem is not None),
    ):
        yield gauge(f"mirror_private_{suffix}", text, value)


def _of_tables(report: TablesReport, height: int) -> Iterator[Metric]:
    name = "mirror_iceberg"
    lag = max(height - report.height, 0)
    yield gauge(f"{name}_lag_blocks", "Blocks that its Iceberg tables lack.", lag)
    yield gauge(f"{name}_problem", "1 while its status names one.", report.problem is not None)
    yield gauge(f"{name}_versioned", "1 if their bucket keeps versions.", report.keeps_versions)


def _of_episodes(report: EpisodesReport, height: int) -> Iterator[Metric]:
    name = "mirror_alarms"
    lag = max(height - report.height, 0)
    yield gauge(f"{name}_lag_blocks", "Blocks that are not yet compared with rules.", lag)
    yield gauge(f"{name}_unchecked", "Twins whose readings wait to be checked.", report.unchecked)
    yield gauge(f"{name}_problem", "1 while its status names one.", report.problem is not None)


def _of_triggers(report: TriggerReport) -> Iterator[Metric]:
    name, overdue_seconds = "mirror_triggers", report.overdue_seconds
    yield gauge(f"{name}_watched", "Pairs of a rule and a twin that can be due.", report.watched)
    yield gauge(f"{name}_unchecked", "Twins that wait to be checked.", report.unchecked)
    yield gauge(f"{name}_due", "Pairs that are due.", report.due)
    yield gauge(f"{name}_overdue_seconds", "How long the oldest has been due.", overdue_seconds)
    yield gauge(f"{name}_problem", "1 while its status names one.", report.problem is not None)
    for suffix, text, count in (
        ("sent", "Triggers in transactions that took effect.", report.sent),
        ("in_vain", "Triggers in transactions of which nothing was due.", report.in_vain),
        ("failures", "Attempts to trigger that have failed.", report.failures),
    ):
        yield CounterMetricFamily(f"twinledger_{name}_{suffix}", text, count)


def _of_outputs(report: OutputReport) -> Iterator[Metric]:
    for suffix, text, field in (
        ("height", "The last block whose events are all delivered or set aside.", "height"),
        ("lag_blocks", "The mirror's blocks after that one.", "lag"),
        ("set_aside_events", "Events that wait for the operator.", "set_aside"),
        ("stopped", "1 while it is stopped by 410 Gone.", "stopped"),
    ):
        values = {webhook.name: getattr(webhook, field) for webhook in report.webhooks}
        yield labelled(f"mirror_webhook_{suffix}", text, "webhook", values)
    problems = {webhook.name: webhook.problem is not None for webhook in report.webhooks}
    yield labelled("mirror_webhook_problem", "1 while its status names one.", "webhook", problems)
    for field, text in (("delivered", "Accepted events."), ("failures", "Failed requests.")):
        family = CounterMetricFamily(f"twinledger_mirror_webhook_{field}", text, labels=["webhook"])
        for webhook in report.webhooks:
            family.add_metric([webhook.name], getattr(webhook, field))
        yield family
    is_unused = report.file_problem is not None
    yield gauge("mirror_webhooks_file_problem", "1 while a changed file is unusable.", is_unused)
    yield CounterMetricFamily(
        "twinledger_mirror_access_lost_lines",
        "Lines missing in the log of access.",
        report.lost_lines,
    )


def _of_mirror(progress: Progress) -> Iterator[Metric]:
    phases = {phase.value: phase is progress.phase for phase in Phase}
    errors = {} if progress.error is None else {str(progress.error.code): 1}
    yield gauge("mirror_height", "The height of the state that it serves.", progress.height)
    yield gauge("mirror_history_height", "The height of its newest block.", progress.history_height)
    yield gauge("mirror_lag_blocks", "Certified blocks that it has not stored yet.", progress.lag)
    yield labelled("mirror_phase", "1 for the work that it is doing.", "phase", phases)
    yield labelled("mirror_error", "1 for the error that holds it up.", "code", errors)
    yield CounterMetricFamily(
        "twinledger_mirror_failures", "Attempts to follow that have failed.", progress.errors
    )

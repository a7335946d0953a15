"""An operator's commands. They ask Kafka and the ledger, whether or not a connector runs."""

from collections.abc import Awaitable, Callable
from contextlib import aclosing
from dataclasses import astuple
from functools import partial
from typing import Final

from twinledger.client import Ledger, connect
from twinledger.connectors import Problems
from twinledger.connectors.inspection import Inspection, Report, StatusReport, Table, message_json
from twinledger.connectors.plugin import Setup
from twinledger.core.ledger.errors import Code
from twinledger.core.proofs.wording.phrases import plural
from twinledger.plugins.kafka import partitions
from twinledger.plugins.kafka.clients import Cluster
from twinledger.plugins.kafka.inspecting import read_status, waiting_letters
from twinledger.plugins.kafka.positions import Partition
from twinledger.plugins.kafka.retrying import Discarding, Retry
from twinledger.system.files import platform

_PARTITION_COLUMNS: Final = ("partition", "position", "waiting", "gaps")
_REJECTION_COLUMNS: Final = ("twin", "name", "count", "latest", "code", "reason")
_RETRY_OUTCOMES: Final = {
    "rejected": "Rejected again",
    "empty": "Without a reading",
    "lost": "Lost",
}


class KafkaInspection(Inspection):
    """The positions and the rejected messages of one settings file."""

    def __init__(self, setup: Setup) -> None:
        self._setup = setup
        self._problems = Problems(setup.on_problem)

    def status(self) -> StatusReport:
        """Returns the status of the whole consumer group."""
        status = self._run(read_status)
        rejections = [
            [getattr(rejection, column) for column in _REJECTION_COLUMNS]
            for rejection in status.rejections
        ]
        waiting = sum(partition.waiting for partition in status.partitions)
        return StatusReport(
            status,
            counts={"waiting": waiting, "rejected": status.rejected},
            problems=status.problems,
            set_aside=[Table(_REJECTION_COLUMNS, rejections)],
            details=[Table(_PARTITION_COLUMNS, [*map(astuple, status.partitions)])],
        )

    def list_set_aside(self, code: Code | None, show: Callable[[dict[str, object]], None]) -> None:
        """Shows each rejected message once for each of its reasons."""

        async def show_letters(cluster: Cluster, ledger: Ledger) -> None:
            async with aclosing(waiting_letters(cluster, ledger)) as letters:
                async for note, message in letters:
                    source = f"{note.topic}:{note.partition}@{note.offset}"
                    line = message_json(source, message.value if note.has_copy else None)
                    line["time_us"] = 1000 * note.time_ms
                    for reason in note.reasons:
                        if code in (None, reason.code):
                            show(line | reason._asdict())

        self._run(show_letters)

    def retry(self, *, uncertain: bool) -> Report:
        """Sends the rejected messages itself."""
        counts = self._run(
            lambda cluster, ledger: Retry(
                cluster, ledger, self._problems, uncertain=uncertain
            ).run()
        )
        text = f"Recorded {plural(counts['recorded'], 'message')}."
        for outcome, label in _RETRY_OUTCOMES.items():
            if counts[outcome]:
                text += f" {label}: {counts[outcome]:,}."
        return Report(counts, text)

    def discard(self, code: Code | None) -> tuple[int, int]:
        """Gives up rejected messages. Kafka keeps no single readings."""
        counts = self._run(
            lambda cluster, ledger: Discarding(cluster, ledger, self._problems, code).run()
        )
        return 0, counts["discarded"]

    def move(self, topic: str, number: int, offset: int) -> Report:
        """Sets the next message of a partition."""
        partition = Partition(topic, number)
        self._run(partial(partitions.move, partition=partition, offset=offset))
        record = {"partition": str(partition), "position": offset}
        return Report(record, f"{partition} goes on at offset {offset}.")

    def _run[Result](self, work: Callable[[Cluster, Ledger], Awaitable[Result]]) -> Result:
        settings, identity = self._setup.settings, self._setup.identity

        async def connected() -> Result:
            async with connect(profile=settings.ledger.profile, identity=identity) as ledger:
                return await work(Cluster(settings), ledger)

        return platform.run_with_sockets(connected())

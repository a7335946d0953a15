"""The targets, and the table that judges a comparison by them.

Relative goals were set against release 1.0.0. A figure is the mean of its runs, because a median
would hide what only some of them pay for, such as a compaction. A ratio is the working tree's
figure divided by the commit's. The quartiles are those of the ratios of adjacent runs.
"""

import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from statistics import mean, quantiles
from typing import Final

from scripts.benchmark.targets.sides import TREE


@dataclass(frozen=True, slots=True)
class Goal:
    """A bound on the ratio, or else on the working tree's own figure."""

    bound: float
    is_upper: bool = False
    is_relative: bool = True

    def __str__(self) -> str:
        return f"{'≤' if self.is_upper else '≥'} {self.bound:g}{' times' * self.is_relative}"

    def verdict(self, figure: float | None, ratio: float | None) -> str:
        """Returns `met` or `missed`; nothing if the figure that it bounds was not measured."""
        value = ratio if self.is_relative else figure
        if value is None:
            return ""
        return (
            "met" if (value <= self.bound if self.is_upper else value >= self.bound) else "missed"
        )


@dataclass(frozen=True, slots=True)
class Row:
    """One figure of one probe. A row without a goal explains the rows near it."""

    probe: str
    figure: str
    title: str
    goal: Goal | None = None
    baseline: str = ""
    """The commit's figure, if it is another one."""
    baseline_probe: str = ""


def at_most(times: float) -> Goal:
    """Returns an upper bound on the ratio."""
    return Goal(times, is_upper=True)


_SMALL_RATIO: Final = 0.1
_NO_SLOWER: Final = Goal(0.95)
"""Rates of the same program differ by that much."""

ROWS: Final = (
    Row("storage-aged", "leveldb_us", "LevelDB's CPU for an update at 300,000, µs", at_most(0.35)),
    Row("storage-aged", "storage_us", "the same with our Python, µs", at_most(0.35)),
    Row("storage-aged", "written_kb", "KB written for it", Goal(14, True, is_relative=False)),
    Row("storage-large", "leveldb_us", "LevelDB's CPU at 100,000 twins, µs", at_most(0.7)),
    Row("storage-large", "storage_us", "the same with our Python, µs", at_most(0.7)),
    Row("storage-large", "written_kb", "KB written for it"),
    Row("execution", "update_us", "CPU for executing a plain update, µs", at_most(1.03)),
    Row("stream-256", "leader_us", "leader's CPU for a streamed update, µs", at_most(0.9)),
    Row("stream-256", "nodes_us", "all nodes' CPU for a million updates, s"),
    Row("stream-256", "resident_mb", "memory of the largest node, MB", at_most(1.3)),
    Row("ageing", "300000.share", "rate after 300,000 updates over a new ledger's"),
    Row("ageing", "300000.written_kb", "KB that the leader writes for an update then"),
    Row(
        "ageing",
        "1000000.share",
        "rate after 1,000,000 over a new ledger's",
        Goal(0.85, is_relative=False),
    ),
    Row("ageing", "1000000.rate", "updates a second then"),
    Row("ageing", "1000000.written_kb", "KB that the leader writes for an update then"),
    Row("ageing", "1000000.nodes_us", "all nodes' CPU for a million updates then, s"),
    Row("ageing", "1000000.own_mb", "memory then, without mapped files, MB"),
    Row(
        "growth",
        "share",
        "rate at 1,000,000 twins over that at 10,000",
        Goal(0.55, is_relative=False),
    ),
    Row("growth", "rate", "updates a second at 1,000,000 twins"),
    Row("growth", "own_mb", "memory then, without mapped files, MB"),
    Row("reads", "plain-16.rate", "plain reads a second, 16 in flight", Goal(3)),
    Row("reads", "plain-16.node_us", "the node's CPU for one, µs"),
    Row("reads", "proven-16.rate", "proven reads a second, 16 in flight", Goal(2.5)),
    Row("reads", "proven-16.node_us", "the node's CPU for one, µs"),
    Row("reads", "plain-1.rate", "plain reads a second, one at a time", _NO_SLOWER),
    Row("reads", "proven-1.rate", "proven reads a second, one at a time", _NO_SLOWER),
    Row("list", "rate", "proven `list` of 10,000 twins, twins a second", Goal(4)),
    Row("list", "node_us", "the node's CPU for one twin, µs"),
    Row("fifty-40", "rate", "updates a second in transactions of 50", Goal(1.5)),
    Row("sdk-1", "p50_ms", "median of one write at a time, ms", at_most(0.85)),
    Row("foreign", "p50_ms", "the same to a new path through another member's node, ms"),
    Row("idle", "percent", "idle node, % of a core", at_most(0.333)),
    Row("stream-256", "rate", "streamed updates a second", _NO_SLOWER),
    Row("groups-256", "rate", "the same, signed in groups", _NO_SLOWER),
    Row("watch-256", "rate", "the same, with 20 watchers", _NO_SLOWER),
    Row("hot-256", "rate", "the same, all to one twin", _NO_SLOWER),
    Row("sdk-256", "rate", "`twins.update` calls a second", _NO_SLOWER),
    Row("plant", "single", "updates of twins with a model a second, one at a time", _NO_SLOWER),
    Row("plant", "concurrent", "the same, 256 in flight", _NO_SLOWER),
    Row("plant", "many", "the same by `submit_many`", _NO_SLOWER),
    Row("plant", "import", "their samples a second, by an import", _NO_SLOWER),
    Row("plant", "outbox", "the same by an outbox", _NO_SLOWER),
    Row("submit-1", "rate", "bare `Submit` calls a second, one at a time", _NO_SLOWER),
    Row("submit-256", "rate", "bare `Submit` calls a second", _NO_SLOWER),
    Row("mixed-64", "rate", "writes and proven reads a second, in turn", _NO_SLOWER),
    Row("proofs-16", "rate", "bare `Prove` calls a second", _NO_SLOWER),
)


@dataclass(slots=True)
class Comparison:
    """All that one run measured.

    Attributes:
        circumstances: The day, the machine and the form of the code.
        against: The commit; None if the working tree was measured alone.
        scale: The factor for sizes and times.
        rounds: For each probe and each of its runs, the figures of every side.
        rows: The rows of its table.
    """

    circumstances: str
    against: str | None
    scale: float
    rounds: dict[str, list[dict[str, dict[str, float]]]] = field(default_factory=dict)
    rows: Sequence[Row] = ROWS

    def values(self, probe: str, side: str, figure: str) -> list[float]:
        """Returns a figure from each of a side's runs that has it."""
        runs = (each.get(side, {}) for each in self.rounds.get(probe, ()))
        return [each[figure] for each in runs if figure in each]

    def cells(self, row: Row) -> list[str]:
        """Returns the line of a row whose probe was measured."""
        ours = self.values(row.probe, TREE, row.figure)
        probe = row.baseline_probe or row.probe
        theirs = self.values(probe, self.against or "", row.baseline or row.figure)
        summary = max if row.figure.endswith("_mb") else mean
        figure = summary(ours)
        ratios = [our / their for our, their in zip(ours, theirs, strict=False) if their]
        ratio = figure / summary(theirs) if ratios else None
        quartiles = quantiles(ratios, method="inclusive")[::2] if len(ratios) > 1 else []
        return [
            row.probe,
            row.title,
            rounded(summary(theirs)) if theirs else "",
            rounded(figure),
            "" if ratio is None else f"{ratio:.{3 if ratio < _SMALL_RATIO else 2}f}",
            " to ".join(f"{each:.2f}" for each in quartiles),
            str(row.goal or ""),
            row.goal.verdict(figure, ratio) if row.goal else "",
        ]

    def lines(self, probes: Sequence[str]) -> list[str]:
        """Returns the table's lines for these probes."""
        return [f"| {' | '.join(self.cells(row))} |" for row in self.rows if row.probe in probes]

    def table(self) -> str:
        """Returns the table of all that was measured, as Markdown."""
        scaled = f" Sizes and times are {self.scale:g} times those named, so no verdict counts."
        commit = self.against or "commit"
        lines = self.lines(list(self.rounds))
        head = [
            f"\n| probe | measure | {commit} | {TREE} | ratio | quartiles | goal | verdict |",
            "|---|---|--:|--:|--:|--:|---|---|",
        ]
        title = f"{self.circumstances}.{scaled * (self.scale != 1)}"
        return "\n".join([title, *head, *lines]) if lines else title

    def save(self, file: Path) -> None:
        """Writes every figure, and the table, as JSON."""
        content = asdict(self) | {"table": self.table().splitlines()}
        del content["rows"]
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(json.dumps(content, indent=1, ensure_ascii=False) + "\n", encoding="utf-8")


def rounded(value: float) -> str:
    """Returns a figure for a table."""
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"  # noqa: PLR2004 - three digits

"""Draws results as small SVG files, in the colours of the explorer."""

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final

import matplotlib as mpl
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import FuncFormatter, LogLocator, NullLocator

from scripts.benchmark.speed.results import Overload, Results, Size

_INK, _GREY, _RULE, _DATA = "#17211e", "#5d6b66", "#e9eeec", "#2b6a94"
_LINES: Final = {
    "stream": ("twinledger, stream", _DATA, "o"),
    "submit": ("twinledger, Submit", "#4299d6", "s"),
    "etcd": ("etcd", _INK, "^"),
    "etcd-lean": ("etcd, lean client", _GREY, "v"),
    "cometbft": ("CometBFT", "#b7c2bd", "D"),
}
"""The label, colour and marker of each workload that is drawn."""
_STYLE: Final[dict[Any, Any]] = {
    "svg.fonttype": "none",
    "svg.hashsalt": "twinledger",  # so that equal results give equal files
    "font.sans-serif": ["Roboto", "Helvetica", "Arial", "DejaVu Sans"],
    "font.size": 9,
    "figure.constrained_layout.wspace": 0.05,
    "text.color": _INK,
    "axes.edgecolor": "#c3cdc9",
    "axes.labelcolor": _GREY,
    "axes.titlelocation": "left",
    "axes.titlesize": 10,
    "axes.spines.top": False,
    "axes.spines.right": False,
    "axes.grid": True,
    "grid.color": _RULE,
    "xtick.color": _GREY,
    "ytick.color": _GREY,
    "xtick.major.size": 0,
    "ytick.major.size": 0,
    "legend.frameon": False,
    "lines.linewidth": 1.6,
    "lines.markersize": 4,
}
_PLAIN_NUMBER: Final = "{:,.10g}"


def save(results: Results, folder: Path, suffix: str = "svg") -> list[Path]:
    """Draws what the results allow into a folder, and returns the files."""
    folder.mkdir(parents=True, exist_ok=True)
    files = []
    with mpl.rc_context(_STYLE):
        for name, figure in _figures(results):
            figure.supxlabel(results.circumstances, x=0.005, ha="left", size=8, color=_GREY)
            files.append(folder / f"{name}.{suffix}")
            figure.savefig(files[-1], metadata={"Date": None})
    return files


def _figures(results: Results) -> Iterator[tuple[str, Figure]]:
    if any(results.open(workload) for workload in _LINES):
        yield "load", _over_load(results)
    if len(results.sizes) > 1:
        yield "growth", _over_twins(results.sizes)
    if results.overload:
        yield "overload", _over_time(results.overload)


def _panels(x_label: str, *titles: str) -> tuple[Figure, list[Axes]]:
    figure = Figure(figsize=(9.6, 3.4), layout="constrained")
    count = len(titles)
    return figure, [
        figure.add_subplot(1, count, number, title=title, xlabel=x_label)
        for number, title in enumerate(titles, 1)
    ]


def _over_load(results: Results) -> Figure:
    titles = ("Answered a second", "Median latency, ms", "99th percentile, ms")
    figure, panels = _panels("writes offered a second", *titles)
    panels[2].sharey(panels[1])
    for workload, (label, colour, marker) in _LINES.items():
        runs = sorted(results.open(workload), key=lambda run: run.offered or 0)
        offered = [run.offered or 0 for run in runs]
        for axes, field in zip(panels, ("rate", "p50_ms", "p99_ms"), strict=True):
            if runs:
                values = [getattr(run, field) for run in runs]
                axes.plot(offered, values, color=colour, marker=marker, label=label)
    for axes in panels:
        axes.set(xscale="log", yscale="log")
        for axis in (axes.xaxis, axes.yaxis):
            axis.set_major_locator(LogLocator(subs=(1, 3)))
    panels[0].legend(loc="upper left")
    return _with_plain_numbers(figure)


def _over_twins(sizes: Sequence[Size]) -> Figure:
    titles = ("Updates a second", "CPU seconds for 1,000 updates", "Memory of a node, MB")
    figure, (rate, cost, memory) = _panels("twins", *titles)
    twins = [size.twins for size in sizes]
    rate.plot(twins, [size.figures.rate for size in sizes], color=_DATA, marker="o")
    for role, colour in (("leader", _DATA), ("follower", _GREY)):
        seconds = [size.figures.cpu_seconds[role] for size in sizes]
        cost.plot(twins, seconds, color=colour, marker="o", label=role)
    cost.legend(loc="lower right")
    _memory(memory, twins, [(size.resident_mb, size.own_mb) for size in sizes], "o")
    for axes in (rate, cost, memory):
        axes.set(xscale="log", xticks=twins, ylim=(0, 1.15 * axes.dataLim.ymax))
    return _with_plain_numbers(figure)


def _over_time(run: Overload) -> Figure:
    titles = ("Updates a second", "99th percentile of the committed, ms", "Memory of a node, MB")
    figure, (rate, latency, memory) = _panels("seconds of overload", *titles)
    times = [each.until_seconds for each in run.intervals]
    rate.axhline(run.offered, color=_GREY, linestyle=":", label="offered")
    rate.axhline(run.peak, color=_GREY, linestyle="--", linewidth=1, label="peak before")
    rate.axhline(run.peak_after, color=_GREY, linestyle="-.", linewidth=1, label="peak after")
    rate.plot(times, [each.committed for each in run.intervals], color=_DATA, label="committed")
    rate.legend(loc="center right", bbox_to_anchor=(1, 0.62))
    latency.plot(times, [each.p99_ms for each in run.intervals], color=_DATA)
    _memory(memory, times, [(each.resident_mb, each.own_mb) for each in run.intervals], "")
    for axes in (rate, latency, memory):
        axes.set(xlim=(0, times[-1]), ylim=(0, 1.15 * max(1, axes.dataLim.ymax)))
    return _with_plain_numbers(figure)


def _memory(
    axes: Axes, x: Sequence[float], megabytes: Sequence[tuple[float, float]], marker: str
) -> None:
    resident, own = zip(*megabytes, strict=True)
    axes.plot(x, resident, color=_DATA, marker=marker, label="resident")
    axes.plot(x, own, color=_GREY, marker=marker, label="without mapped files")
    axes.legend()


def _with_plain_numbers(figure: Figure) -> Figure:
    for axes in figure.axes:
        for axis in (axes.xaxis, axes.yaxis):
            axis.set_major_formatter(FuncFormatter(lambda value, _: _PLAIN_NUMBER.format(value)))
            axis.set_minor_locator(NullLocator())
    return figure

"""The measurements of a wide plant. Each has a ledger of its own.

A send has one reading of every series, or six through the waiting outbox. Its cost does not depend
on the time since the previous one, except that the first of an hour adds that hour's totals. So a
send within an hour and the first of an hour are measured, and the difference is shared among an
hour's samples. A client's first send is not counted: it makes the series, or looks up the twins.

The mirror makes a checkpoint after several sends, so the batcher is measured from one to the next.
The other clients send once, directly after one, and get the batcher's share of it for that send.

A ledger is aged with one sample in each hour of each series. That gives the state its true size,
while the blocks and the mirror's samples stay fewer than in a real plant.
"""

import asyncio
from contextlib import ExitStack
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from itertools import islice
from pathlib import Path
from statistics import fmean
from typing import Final, NamedTuple

from scripts.benchmark.plant import postgres
from scripts.benchmark.plant.shapes import AGES, SHAPES
from scripts.benchmark.plant.site import Site
from scripts.benchmark.targets.probes import Named, Probe, Scale, prefixed
from scripts.benchmark.targets.turns import end_turn
from twinledger.core.consortium.governance.protocol import KNOWN_VERSIONS

_PRIVATE_PROTOCOL: Final = 3
_GOAL_TURNS: Final = 2
_READINGS: Final = {"mqtt": 1, "outbox": 6, "batcher": 1}
"""How many readings of a series each client sends at once."""


class Case(NamedTuple):
    """A plant that is read so many times an hour, and the clients that are measured for it."""

    title: str
    shape: str
    hourly: int
    senders: tuple[str, ...] = ("batcher", "mqtt")


CASES: Final = (
    Case("10,000 series, every 10 s", "series", 360, ("batcher", "mqtt", "outbox")),
    Case("10,000 series, every minute", "series", 60),
    Case("50,000 meters, every 15 minutes", "meters", 4),
)


def _measure(cases: list[Case], ages: list[str], folder: Path, scale: Scale) -> Named:
    """Takes a turn for each age, and returns the figures of the last."""
    shape, figures = SHAPES[cases[0].shape].scaled(scale.factor), Named()
    senders = [kind for kind in _READINGS if any(kind in case.senders for case in cases)]
    with ExitStack() as stack:
        site = Site(stack, folder, shape)
        for kind in senders[::-1]:
            site.send(kind, site.next_times())
        for age in ages:
            if figures:
                end_turn(figures, [*site.servers.values()])
            site.age_to(shape.young_hours * AGES[age])
            figures = prefixed(age, _figures(site, cases, senders))
    return figures


def _figures(site: Site, cases: list[Case], senders: list[str]) -> Named:
    site.send("batcher", site.next_times())
    while not site.is_at_checkpoint():
        site.send("batcher", site.next_times())
    sends = site.to_checkpoint(site.next_times())
    early, late = site.cost("batcher", islice(sends, 2)), site.cost("batcher", sends)
    counts = early.pop("readings"), late.pop("readings")
    mean = {name: fmean((early[name], late[name]), counts) for name in early}
    first = site.cost("batcher", site.to_checkpoint(site.next_hour()))
    hour = {name: (first[name] - mean[name]) * first["readings"] for name in mean}
    within = {"batcher": mean}
    for kind in (each for each in senders if each not in within):
        within[kind] = site.cost(kind, [site.next_times(_READINGS[kind])])
        for name in ("mirror_us", "mirror_bytes"):
            within[kind][name] += (mean[name] - early[name]) / _READINGS[kind]
    figures = prefixed("hour", hour)
    for case in cases:
        for kind in case.senders:
            sample = {name: within[kind][name] + hour[name] / case.hourly for name in hour}
            figures |= prefixed(f"{case.hourly}.{kind}", sample | site.peaks(kind))
    return figures


def _probe(cases: list[Case], ages: list[str]) -> Probe:
    return Probe(partial(_measure, cases, ages), turns=len(ages))


def _private(module: str, name: str, folder: Path, scale: Scale) -> Named:
    """A commit without private series has no figures, and cannot import their probes."""
    if _PRIVATE_PROTOCOL not in KNOWN_VERSIONS:
        return {}
    measure = getattr(import_module(f"{__package__}.{module}"), name)
    return Named(asyncio.run(measure(folder, scale)))


def _alarms(name: str, is_private: bool, folder: Path, scale: Scale) -> Named:
    """Nor has a commit without episodes."""
    if find_spec("twinledger.mirror.episodes") is None:
        return {}
    measure = getattr(import_module(f"{__package__}.alarms"), name)
    return Named(asyncio.run(measure(folder, scale, is_private=is_private)))


PROBES: Final = {
    "goals": _probe([CASES[0]._replace(senders=("batcher", "outbox"))], ["young"] * _GOAL_TURNS),
    **{name: _probe([it for it in CASES if it.shape == name], [*AGES]) for name in SHAPES},
    "copy": Probe(postgres.measure),
    **{
        f"private-{name}": Probe(partial(_private, "private", name))
        for name in ("cost", "peak", "proof", "endurance")
    },
    **{
        f"alarms-{name}-{kind}": Probe(partial(_alarms, name, kind == "private"))
        for name in ("cost", "late")
        for kind in ("public", "private")
    },
    "weeks": Probe(partial(_private, "weeks", "measure")),
}

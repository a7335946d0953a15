"""Two hours of a private plant with a rule and a retention, in which 24 days pass.

Each day has five minutes of readings at the real pace, and the rest of it is skipped. So the
mirrors seal days by themselves, and all holders destroy those that have expired.
"""

import json
import time
from pathlib import Path
from statistics import median
from typing import Final

import click
import psutil

from scripts.benchmark.machine import memory_mb
from scripts.benchmark.plant.consortium import OTHER, OWNER, READER, Consortium
from scripts.benchmark.plant.nights import Nights
from scripts.benchmark.plant.private import DAY_SECONDS, STEP_SECONDS, Plant, now, running, ticks
from scripts.benchmark.plant.shapes import SHAPES
from scripts.benchmark.targets.probes import Named, Scale

_DAYS, _SENDS, _KEPT_DAYS = 24, 30, 3
_NOON_SECONDS: Final = DAY_SECONDS // 2
_RULE: Final = (
    'rule hot for model "Asset" edition 2 when telemetry.temperature > 90 for 30s then raise hot'
)


async def measure(folder: Path, scale: Scale) -> Named:
    """Returns the figures of the last quarter, and their ratios to those of the second."""
    nights, shape = Nights(folder / "clock"), SHAPES["series"].scaled(scale.factor)
    nights.skip((_NOON_SECONDS - now()) % DAY_SECONDS)
    days, sends = list[Named](), max(scale.count(_SENDS), 5)
    async with running(folder, shape, now(), keep=f"{_KEPT_DAYS}d") as plant:
        async with plant.site.connect(OWNER) as ledger:
            await ledger.rules.add(_RULE, accept=True, ignore_rules=True)
        for _ in range(_DAYS):
            nights.skip(DAY_SECONDS - (now() - _NOON_SECONDS) % DAY_SECONDS)
            days.append(await _day(plant, sends, max(scale.seconds(STEP_SECONDS), 1)))
            click.echo(json.dumps({name: round(it, 1) for name, it in days[-1].items()}), err=True)
        if not plant.site.ask_mirror(OWNER, "/alarms?limit=1")["items"]:
            raise click.ClickException("the owner's mirror has no alarm")
    if days[-1]["samples"] != (_KEPT_DAYS + 1) * sends * shape.width:
        raise click.ClickException(f"the reader's mirror has {days[-1]['samples']:,} samples")
    quarter = _DAYS // 4
    last, second = (
        {name: median(it[name] for it in part) for name in days[0]}
        for part in (days[-quarter:], days[quarter : 2 * quarter])
    )
    return last | {f"{name}_growth": it / second[name] for name, it in last.items() if second[name]}


async def _day(plant: Plant, sends: int, step_seconds: float) -> Named:
    site, delays = plant.site, []
    plant.begin_day()
    async for due_at in ticks(sends, step_seconds):
        await plant.send([now()])
        await plant.mirrored()
        delays.append(time.monotonic() - due_at)
    status = await site.mirror_command(READER, "status")
    held = status["private_samples"]
    if held["disputed_days"] or held["problem"] or status["alarms"]["problem"]:
        raise click.ClickException(f"the reader's mirror reports {status}")
    figures = {"samples": held["samples"], "unsealed": held["unsealed_days"]}
    return figures | {"delay_s": median(delays)} | _of_processes(site) | _of_files(site)


def _of_processes(site: Consortium) -> Named:
    roles = {
        "node": [site.node_pid(OWNER)],
        "other": [site.node_pid(OTHER)],
        "mirror": site.mirror_pids(OWNER),
        "reader": site.mirror_pids(READER),
        "client": [psutil.Process().pid],
    }
    figures = {f"{role}_mb": sum(map(memory_mb, pids)) for role, pids in roles.items()}
    processes = [psutil.Process(pid) for pids in roles.values() for pid in pids]
    figures["open_files"] = sum(it.num_fds() for it in processes)
    return figures | {"threads": sum(it.num_threads() for it in processes)}


def _of_files(site: Consortium) -> Named:
    """Counts the files of samples at the reader. Blocks are kept, so they are left out."""
    folders = *site.node_folder(READER).rglob("segments"), site.mirrors[READER].folder / "lake"
    sizes = [size for each in folders for size in _sizes(each)]
    return {"files": len(sizes), "files_mb": sum(sizes) / 1e6}


def _sizes(folder: Path) -> list[int]:
    while True:
        try:
            return [it.stat().st_size for it in folder.rglob("*") if it.is_file()]
        except FileNotFoundError:  # one was merged or destroyed meanwhile
            continue

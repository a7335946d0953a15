"""A utility plans a repair with a forecast, and the ledger later says how good the forecast was.

Meanwhile the leading node is killed. The story never touches a node's data or memory: at the end it
counts what the nodes serve to any member.
"""

import asyncio
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path
from statistics import fmean
from typing import Final

from twinledger.client import Direction, Identity, Ledger, ModelHash, Permission
from twinledger.demos.stage import PATIENCE_SECONDS, Ending, Figure, Stage, Story
from twinledger.demos.water import hydraulics, scenario
from twinledger.demos.water.delivery import deliver
from twinledger.demos.water.gateways import MEMBERS, Gateway, assign_gateways
from twinledger.demos.water.hydraulics import CLOSING_HOUR, PIPE, STEP_SECONDS
from twinledger.demos.water.network import FEEDS, READING, Day, Element, Kind, Network
from twinledger.demos.water.tally import Tally, read_chains, tally
from twinledger.devnet.status import NodeView

CONTROL_ROOM: Final = "utility/control-room"
INSPECTOR: Final = "regulator/inspector"
TANK: Final = "tank-2"
PREDICTOR: Final = "tank-2-forecast"
REOPENING_HOURS: Final = (16, 14, 12)
"""The plans that the control room tries, beginning with the one that the repair crew prefers."""
RESERVE_M: Final = 1.0

_STEPS_PER_HOUR: Final = 3600 // STEP_SECONDS
_CLOSING_STEP: Final = CLOSING_HOUR * _STEPS_PER_HOUR


@dataclass(frozen=True, slots=True)
class Waterworks:
    """The network with its gateways, their keys, and the time at which its day begins."""

    network: Network
    gateways: Sequence[Gateway]
    keys: Mapping[str, Identity]
    start_us: int

    @property
    def tank(self) -> Element:
        """The tank behind the pipe."""
        return next(element for element in self.network.elements if element.twin_id == TANK)

    def time_us(self, step: int) -> int:
        """Returns the devices' time at a step of the day."""
        return self.start_us + step * STEP_SECONDS * 1_000_000

    def readings(self, day: Day, steps: Iterable[int]) -> list[scenario.Reading]:
        """Returns what the gateways report at these steps."""
        return list(scenario.readings(self.network, day, self.gateways, steps, self.start_us))


async def play(stage: Stage) -> Ending:
    """Plays yesterday. The gateways report every two hours, or every four in the short form."""
    steps = range(0, 24 * _STEPS_PER_HOUR + 1, (4 if stage.short else 2) * _STEPS_PER_HOUR)
    morning = [step for step in steps if step <= _CLOSING_STEP]
    later = steps[len(morning) :]

    with stage.step("Every element of the network becomes a twin"):
        works = await _build(stage)
        ledger = await stage.connect(CONTROL_ROOM)

    with stage.step(f"The gateways sign and send their readings until {CLOSING_HOUR}:00"):
        day = await asyncio.to_thread(hydraulics.day_of_repair, works.network, max(REOPENING_HOURS))
        sent = [
            transaction_id
            async for transaction_id in deliver(ledger, works.keys, works.readings(day, morning))
        ]

    with stage.step(f"Pipe {PIPE} needs a repair. What if it is closed now?"):
        hour, forecast = await _plan_repair(stage, works, ledger, later)

    with stage.step("The day goes on, with demands that the forecast did not know"):
        day = await asyncio.to_thread(hydraulics.day_of_repair, works.network, hour)
        sent_later, crash = await _send_through_crash(stage, works, works.readings(day, later))

    with stage.step("Every block of every node is read back and counted"):
        chains = await read_chains(stage.devnet.layout, await ledger.linearize())
        counts = _counts(works, tally(sent + sent_later, chains), len(steps))

    with stage.step("The regulator asks the mirror how good the forecast was"):
        scores = await _score(stage, forecast, works.network.series(day, works.tank), steps)

    worst = datetime.fromtimestamp(works.time_us(hour * _STEPS_PER_HOUR) / 1e6, UTC)
    return Ending(
        [*counts, *crash, *scores], view=f"/map?twin={TANK}&at={worst:%Y-%m-%dT%H:%M:%SZ}"
    )


async def _build(stage: Stage) -> Waterworks:
    """Admits everyone and registers the models; then each member creates and relates its twins."""
    network, _ = await asyncio.to_thread(hydraulics.simulate_net3)
    gateways = assign_gateways(network)
    keys = await stage.admit(scenario.roles(gateways))
    start_us = scenario.yesterday(time.time_ns() // 1000)
    ledger = await stage.connect("utility/admin")
    await ledger.models.add(Path(__file__).with_name("models.json"))
    for build in (scenario.creations, scenario.relations):
        for author, operations in build(network, gateways, start_us).items():
            await ledger.submit(*operations, authors=[keys[author]])
    maintenance = await stage.connect("maintenance/admin")
    for pump in (element for element in network.elements if element.kind is Kind.PUMP):
        await maintenance.access.grant(pump.twin_id, "member:utility", [Permission.READ])
    stage.say(f"Net3 has {len(network.elements)} elements; {len(gateways)} gateways report them.")
    return Waterworks(network, gateways, keys, start_us)


async def _plan_repair(
    stage: Stage, works: Waterworks, ledger: Ledger, steps: range
) -> tuple[int, dict[int, float]]:
    """Simulates plans from the ledger's readings, and records the first safe one's forecast.

    Returns its hour of reopening, and the tank's level at each of the steps.
    """
    trace = await ledger.twins.trace(
        f"pipe-{PIPE}", Direction.DOWNSTREAM, max_depth=100, names=[FEEDS]
    )
    junctions = sum(twin.id.startswith("junction-") for twin in trace.twins)
    stage.say(f"{junctions} junctions lie downstream. While it is closed, {TANK} drains.")
    inputs = {
        element.twin_id: await ledger.predictions.read(
            element.twin_id, READING[element.kind], works.time_us(_CLOSING_STEP)
        )
        for element in works.network.elements
        if element.kind in {Kind.TANK, Kind.PUMP}
    }
    newest = {twin: samples.values[-1] for twin, samples in inputs.items()}
    for hour in REOPENING_HOURS:
        simulated = await asyncio.to_thread(hydraulics.what_if, works.network, newest, hour)
        levels = works.network.series(simulated, works.tank)
        reserve_m = min(levels) - dict(works.tank.properties)["min_level"]
        stage.say(f"Closed until {hour}:00, EPANET leaves {TANK} a reserve of {reserve_m:.1f} m.")
        if reserve_m >= RESERVE_M:
            break
    forecast = {step: levels[step - _CLOSING_STEP] for step in steps}
    receipt = await ledger.predictions.forecast(
        PREDICTOR,
        TANK,
        READING[Kind.TANK],
        [(works.time_us(step), level) for step, level in forecast.items()],
        model=ModelHash.of("EPANET with Net3", hydraulics.network_file()),
        inputs=[samples.input for samples in inputs.values()],
        assumptions=f"pipe-{PIPE} is closed from {CLOSING_HOUR}:00 to {hour}:00; usual demands",
    )
    stage.say(f"The control room takes this plan. Its forecast is in block {receipt.height}.")
    return hour, forecast


async def _send_through_crash(
    stage: Stage, works: Waterworks, readings: Sequence[scenario.Reading]
) -> tuple[list[bytes], list[Figure]]:
    """Sends readings, and kills the leader after a quarter of them; afterwards restarts it."""
    ledger = await stage.connect(CONTROL_ROOM)
    sent: list[bytes] = []
    times: list[float] = []
    killed, first_term = await _leader(stage)
    async for transaction in deliver(ledger, works.keys, readings):
        sent.append(transaction)
        times.append(time.monotonic())
        if len(sent) == len(readings) // 4:
            await stage.devnet.kill(killed.entry.name)
            stage.say(f"The leading node, {killed.entry.name}, is killed with SIGKILL.")
    _, last_term = await _leader(stage)
    stage.say(f"The other three have carried on. {killed.entry.name} is back, and catches up.")
    pause_seconds = max(late - early for early, late in pairwise(times))
    return sent, [
        Figure("another leader was elected", last_term > first_term, expected=True),
        Figure("longest wait for a receipt", round(pause_seconds, 2), note="seconds"),
    ]


async def _leader(stage: Stage) -> tuple[NodeView, int]:
    """Starts any node that is down; returns the leader that all follow, and its term."""
    views = await stage.devnet.up(PATIENCE_SECONDS)
    terms = ((view, view.status.term) for view in views if view.status and view.leads)
    return max(terms, key=lambda entry: entry[1])


def _counts(works: Waterworks, counted: Tally, steps: int) -> list[Figure]:
    """Returns what the nodes' blocks hold, beside what the gateways had to report."""
    readings = steps * len(works.network.elements)
    transactions = steps * len(works.gateways)
    return [
        Figure("readings on the ledger", counted.updates, readings),
        Figure("their transactions", counted.confirmed, transactions, "on all four nodes"),
        Figure("lost", len(counted.lost), 0),
        Figure("duplicated", len(counted.duplicated), 0),
        Figure("all nodes have the same blocks", counted.heads_equal, expected=True),
    ]


async def _score(
    stage: Stage, forecast: Mapping[int, float], levels: Sequence[float], steps: range
) -> list[Figure]:
    """Returns the mirror's verdict. `forecast` and `levels` serve only to check it."""
    card = await (await stage.mirror()).get(f"/api/v1/twins/{PREDICTOR}/score", INSPECTOR)
    score, (prediction,) = card["forecast"], card["predictions"]
    error_m = fmean(abs(level - levels[step]) for step, level in forecast.items())
    recorded = await (await stage.connect(INSPECTOR)).predictions.read(TANK, READING[Kind.TANK])
    foreseen_m = min(level for _, level in card["points"])
    return [
        Figure("the forecast's input", prediction["input_check"], "matches", "the ledger"),
        Figure("levels forecast in advance", score["compared"], len(forecast)),
        Figure("their mean error", round(score["mae"], 3), round(error_m, 3), "metres"),
        Figure("skill", round(score["skill"], 2), note="1 is perfect"),
        Figure("lowest level, forecast", foreseen_m, min(forecast.values()), "metres"),
        Figure(
            "lowest level, recorded", min(recorded.values), min(levels[s] for s in steps), "metres"
        ),
    ]


STORY: Final = Story("Water: can this pipe be closed?", MEMBERS, play)

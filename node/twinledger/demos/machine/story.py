"""A machine fails. A rule orders service, a model warns earlier, and the insurer checks it all."""

from collections import Counter
from collections.abc import Sequence
from datetime import datetime, timedelta
from functools import partial
from itertools import pairwise
from pathlib import Path
from struct import pack
from typing import Final

from twinledger.client import Ledger, Permission
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.limits import HOUR_US
from twinledger.demos.machine.detector import ALARM_SCORE, MODEL, READINGS_A_DAY, Detector
from twinledger.demos.machine.plant import Plant, broker_program, start_plant
from twinledger.demos.machine.readings import INCIDENTS, Reading, load_readings, stretches
from twinledger.demos.stage import Ending, Figure, Stage, Story

MACHINE: Final = "machine-1"
PREDICTOR: Final = "machine-1-watch"
LIMIT: Final = 40
ORDERED: Final = "service_ordered"
ANOMALY: Final = "anomaly"
RULE: Final = f"""\
rule repair
for model "dtmi:plant:Machine;1"
when temperature < {LIMIT}
at most once in 1d
then
  create "WorkOrder" related by concerns with status = "open", reading = temperature
  raise {ORDERED}(temperature)
"""
HORIZON_HOURS: Final = 48
"""How soon an incident must follow an alarm."""


async def play(stage: Stage) -> Ending:
    """Plays the story."""
    readings = load_readings(short=stage.short)

    with stage.step("The plant registers its machine, and accepts the service company's rule"):
        await stage.admit(
            {"plant/gateway": "device", "plant/staff": "operator", "service/analyst": "operator"}
        )
        await agree_on_service(stage)
        stage.say(RULE)

    with stage.step("The plant connects its MQTT broker to the ledger"):
        plant = await start_plant(stage, "plant/gateway")

    with stage.step(f"The sensor publishes {len(readings):,} readings; a model scores them"):
        await replay(stage, plant, readings)

    with stage.step("The insurer gets the machine's passport, and checks it without any node"):
        passport = await check_passport(stage, readings)

    with stage.step("The mirror compares the signed scores with the incidents"):
        figures = [
            *await count_records(stage, readings),
            *await count_warnings(stage, readings),
            *passport,
        ]

    with stage.step("The plant claims for the last failure. Its two files need no installation"):
        figures += await make_claim(stage)
    return Ending(figures, view=f"/twins/{MACHINE}?chart=telemetry/temperature&range=All")


async def agree_on_service(stage: Stage) -> None:
    """Creates the machine. The service company may read it, and its rule binds it."""
    plant = await stage.connect("plant/admin")
    service = await stage.connect("service/admin")
    await plant.models.add(Path(__file__).with_name("models.json"))
    await plant.twins.create(MACHINE, model="dtmi:plant:Machine;1")
    operators = "member:service:operator"
    await plant.access.grant(MACHINE, operators, [Permission.READ])
    for event in (ORDERED, ANOMALY):
        await plant.access.grant(MACHINE, operators, [Permission.WRITE], path=f"event/{event}")
    await service.linearize()
    rule = await service.rules.add(RULE, offer_to=["plant"])
    await plant.linearize()
    await plant.rules.accept(rule.id)


async def replay(stage: Stage, plant: Plant, readings: Sequence[Reading]) -> None:
    """Lets the weeks pass. Nothing reaches the ledger before its turn, so nobody has hindsight."""
    staff = await stage.connect("plant/staff")
    analyst = Analyst(stage, await stage.connect("service/analyst"), readings[0].time)
    published = 0
    ordered: set[str] = set()
    for stretch in stretches(readings, LIMIT, READINGS_A_DAY * (3 if stage.short else 1)):
        plant.publish(MACHINE, stretch)
        published += len(stretch)
        await plant.until(partial(has_readings, analyst.ledger, published))
        now = stretch[-1].time
        await analyst.score_until(now)
        if stretch[-1].value < LIMIT:
            for order in await work_orders(analyst.ledger) - ordered:
                ordered.add(order)
                narrate(stage, now, f"the rule opens a work order, at {stretch[-1].value:.1f}")
        if now in INCIDENTS:
            kind = "failure" if now == INCIDENTS[-1] else "disturbance"
            await staff.twins.record(MACHINE, {"incident": [(now, kind)]})
            narrate(stage, now, "INCIDENT, logged by the plant's staff")


class Analyst:
    """The service company's program. It reads the ledger, never the sensor, and signs scores."""

    def __init__(self, stage: Stage, ledger: Ledger, start: datetime) -> None:
        self.ledger = ledger
        self._stage = stage
        self._detector = Detector()
        self._unread_from = start
        self._quiet_until = start

    async def score_until(self, now: datetime) -> None:
        """Scores the new readings, if a full hour is among them."""
        if now.replace(minute=0) < self._unread_from:
            return
        end = now + timedelta(seconds=1)
        new = await self.ledger.predictions.read(MACHINE, "temperature", self._unread_from, end)
        self._unread_from = end
        scores = self._detector.scores(zip(new.times_us, new.values, strict=True))
        await self.ledger.predictions.anomaly(
            PREDICTOR,
            MACHINE,
            "temperature",
            scores.items(),
            model=MODEL,
            inputs=[new.input],
            assumptions="The model has learnt from the inputs of all earlier predictions.",
            threshold=ALARM_SCORE,
            events="incident",
            horizon_seconds=HORIZON_HOURS * 3600,
        )
        for time_us, score in scores.items():
            time = Timestamp(time_us).to_datetime()
            if score >= ALARM_SCORE and time > self._quiet_until:
                self._quiet_until = time + timedelta(hours=HORIZON_HOURS)
                await self.ledger.twins.raise_event(
                    MACHINE, ANOMALY, round(score, 2), observed_at=time
                )
                narrate(self._stage, time, f"the model raises an alarm (score {score:.2f})")


async def check_passport(stage: Stage, readings: Sequence[Reading]) -> list[Figure]:
    """Exports the machine's whole history, and verifies it as it is and with a changed reading."""
    proof = stage.folder / "passport.proof"
    forged = stage.folder / "forged.proof"
    await stage.run("twin", "prove", MACHINE, "--history", "--out", proof)
    verdict = await stage.verify(proof.name)
    stage.say(verdict["summary"][0])
    operations = [update["operation"] for update in verdict["facts"]["updates"]]
    proven = [
        value
        for operation in operations
        for batch in operation.get("batches", ())
        if batch["series"] == "temperature"
        for value in batch["doubles"]
    ]
    events = sum(
        operation["operation"] == "raise_event" and operation["name"] == ORDERED
        for operation in operations
    )

    coldest = min(proven)
    stage.say(f"Somebody changes the lowest reading in the file from {coldest:.1f} to 85.0.")
    forged.write_bytes(proof.read_bytes().replace(pack("<d", coldest), pack("<d", 85.0)))
    refusal = await stage.attempt("The forged passport", stage.verify(forged.name))
    return [
        Figure("readings in the verified passport", len(proven), len(readings)),
        Figure("work orders in it", events, cold_spells(readings)),
        Figure("a forged passport", refusal, "PROOF_HISTORY", "refused"),
    ]


async def make_claim(stage: Stage) -> list[Figure]:
    """Writes the evidence of the days around the last incident, and counts its warnings."""
    failure = INCIDENTS[-1]
    start, end = (f"{failure + timedelta(days=days):%Y-%m-%d}T00:00Z" for days in (-2, 1))
    values = "temperature,incident"
    facts = await stage.evidence(MACHINE, "--from", start, "--to", end, "--values", values)
    (incident,) = [entry for entry in facts["timeline"] if entry["name"] == "incident"]
    warnings = [
        entry["name"]
        for entry in facts["timeline"]
        if entry["kind"] == "alarm" and entry["height"] < incident["height"]
    ]
    return [Figure("warnings in the evidence", len(warnings), 2, " and ".join(warnings))]


async def count_records(stage: Stage, readings: Sequence[Reading]) -> list[Figure]:
    """Compares what the insurer's own node proves with the published file."""
    insurer = await stage.connect("insurer/admin")
    samples = await insurer.twins.samples(MACHINE, "temperature")
    surplus = Counter[object]((Timestamp(us).to_datetime(), value) for us, value in samples)
    surplus.subtract(readings)
    wrong = sum(map(abs, surplus.values()))
    return [
        Figure("readings on the ledger", len(samples), len(readings)),
        Figure("readings lost, changed or doubled", wrong, 0),
        Figure("work orders", len(await work_orders(insurer)), cold_spells(readings)),
    ]


async def count_warnings(stage: Stage, readings: Sequence[Reading]) -> list[Figure]:
    """Counts the incidents that the rule announced, and asks the mirror for the model's record."""
    mirror = await stage.mirror()
    card = await mirror.get(f"/api/v1/twins/{PREDICTOR}/score", "insurer/admin")
    firings = await mirror.get(f"/api/v1/firings?twin={MACHINE}", "insurer/admin")
    record = card["anomaly"]
    predictions = card["predictions"]
    orders_us = [firing["time_us"] for firing in firings["items"] if not firing["failed"]]
    by_rule = [lead_us(event["time_us"], orders_us) for event in record["events"]]
    by_model = [event["lead_us"] for event in record["events"]]
    matching = sum(prediction["input_check"] == "matches" for prediction in predictions)
    return [
        Figure("incidents", len(by_model), sum(reading.time in INCIDENTS for reading in readings)),
        Figure("announced by the rule", len(by_rule) - by_rule.count(None), note=leads(by_rule)),
        Figure("announced by the model", record["caught"], note=leads(by_model)),
        Figure("false alarms of the model", record["false_alarms"]),
        Figure("incidents scored with hindsight", record["hindsight"], 0),
        Figure("signed predictions", len(predictions)),
        Figure("  with unconfirmed input", len(predictions) - matching, 0),
    ]


def lead_us(incident_us: int, warnings_us: Sequence[int]) -> int | None:
    """Returns how long before an incident the first warning within the horizon came, if any."""
    before_us = (incident_us - warning_us for warning_us in warnings_us)
    return max((us for us in before_us if 0 <= us <= HORIZON_HOURS * HOUR_US), default=None)


def leads(leads_us: Sequence[int | None]) -> str:
    """Returns the lead of each announced incident as text."""
    hours = (f"{round(ahead_us / HOUR_US, 1):g}" for ahead_us in leads_us if ahead_us is not None)
    return f"{', '.join(hours)} h ahead"


def cold_spells(readings: Sequence[Reading]) -> int:
    """Returns how often the readings fall below the limit, counting at most once in a day."""
    times: list[datetime] = []
    for before, reading in pairwise(readings):
        is_due = not times or reading.time - times[-1] >= timedelta(days=1)
        if before.value >= LIMIT > reading.value and is_due:
            times.append(reading.time)
    return len(times)


async def has_readings(ledger: Ledger, count: int) -> bool:
    """Returns whether the ledger has at least `count` of the machine's temperatures."""
    series = (await ledger.twins.get(MACHINE)).series
    return any(candidate.name == "temperature" and candidate.count >= count for candidate in series)


async def work_orders(ledger: Ledger) -> set[str]:
    """Returns the ids of the work orders."""
    return {summary.id async for summary in ledger.twins.summaries(model="label:WorkOrder")}


def narrate(stage: Stage, time: datetime, event: str) -> None:
    """Prints a line of the machine's diary."""
    stage.say(f"{time:%d %b %Y %H:%M}  {event}")


STORY: Final = Story(
    "Machine: was there a warning?", ("plant", "service", "insurer"), play, broker_program
)

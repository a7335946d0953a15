"""A pallet of vaccine goes to a hospital with two rival carriers, and one box gets warm."""

import random
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

from twinledger.client import Ledger
from twinledger.client import operations as op
from twinledger.client.internal.connection import redirected
from twinledger.demos.stage import Ending, Figure, Stage, Story

MEMBERS: Final = ("maker", "polar", "swift", "hospital")
DOCK, LOGGER, PHARMACY = "maker/dock", "maker/logger", "hospital/pharmacy"
POLAR, SWIFT = "polar/driver", "swift/driver"
BOX: Final = "dtmi:maker:ColdBox;1"
PALLET, WARM_BOX = "pallet-1", "box-5"
CONTRACT: Final = f"""rule cold for model "{BOX}"
follows the twin
ends only with maker, hospital
protects readings, results, alarms
writes without a grant
when temperature > 8 for 30m then raise excursion(temperature) set quality = "quarantined"
"""

# The trip, in minutes after midnight.
PACKED, PICKUP, MEETING, ARRIVAL = 5 * 60, 6 * 60, 10 * 60, 14 * 60
WARM_FROM, WARM_TO = 9 * 60 + 40, 10 * 60 + 30
STEP: Final = 5
_MINUTE_US: Final = 60_000_000
_MIDNIGHT: Final = datetime.now(UTC).replace(hour=0, minute=0, second=0, microsecond=0)


def at(minute: int) -> datetime:
    """Returns a minute of yesterday, the day of the trip."""
    return _MIDNIGHT + timedelta(days=-1, minutes=minute)


async def play(stage: Stage) -> Ending:
    """Plays the story."""
    boxes = [f"box-{number}" for number in (range(4, 7) if stage.short else range(1, 13))]
    staff = dict.fromkeys((DOCK, POLAR, SWIFT, PHARMACY), "operator")
    await stage.admit(staff | {LOGGER: "device"})
    maker, dock, polar, swift, pharmacy, logger = [
        await stage.connect(each) for each in ("maker/admin", DOCK, POLAR, SWIFT, PHARMACY, LOGGER)
    ]
    with stage.step(f"The maker packs {len(boxes)} boxes, under a contract with the hospital"):
        await pack(maker, boxes)
        stage.say(CONTRACT)
    with stage.step("Polar picks the pallet up at 06:00, and Swift takes it over at 10:00"):
        await accept(polar, await offer(dock, "polar", PICKUP))
        await accept(swift, await offer(polar, "swift", MEETING))
    with stage.step("At 14:00 the pharmacy looks at the delivery, while the loggers are read out"):
        delivery = await offer(swift, "hospital", ARRIVAL)
        seen = await look(pharmacy, delivery)
        for box in boxes:
            await logger.twins.record(box, {"temperature": temperatures(box)})
        await logger.twins.record(WARM_BOX, {"speed": speeds()}, readers=["custodian"])
        unwarned = await stage.attempt("It signs", accept(pharmacy, delivery, seen))
        await accept(pharmacy, delivery, await look(pharmacy, delivery), f"{WARM_BOX} was warm")
        stage.say("It looks again, and accepts with a reservation.")
    with stage.step("The maker alone tries to make the trouble go away"):
        await maker.linearize()
        release = maker.twins.update(WARM_BOX, set={"quality": "released"})
        lifting = await stage.attempt("Lifting the quarantine", release)
        correction = maker.twins.correct(WARM_BOX, "temperature", at(MEETING), 5.0, reason="drift")
        cooling = await stage.attempt("Correcting a warm reading", correction)
    with stage.step("The insurer gets one file, and needs no installation to check it"):
        facts = await stage.evidence(WARM_BOX, "--alarm", "excursion")

    quarantined = [it for it in boxes if (await maker.twins.get(it)).reported["quality"] != "good"]
    holders = [(await maker.custody.get(each)).custodian for each in boxes]
    return Ending(
        [
            Figure("boxes with the hospital", holders.count("hospital"), len(boxes)),
            Figure("boxes in quarantine", " ".join(quarantined), WARM_BOX),
            Figure("accepting before the alarm is seen", unwarned, "ALARM_UNSEEN", "refused"),
            Figure("one side lifts the quarantine", lifting, "PARTY_MISSING", "refused"),
            Figure("one side corrects a reading", cooling, "PARTY_MISSING", "refused"),
            *evidence_figures(facts["figures"]),
            await leg_figure(stage, "polar", PICKUP, MEETING),
            await leg_figure(stage, "swift", MEETING, ARRIVAL),
        ],
        view=f"/twins/{WARM_BOX}",
    )


STORY: Final = Story("Cold chain: who had it when it got warm?", MEMBERS, play, preview=3)


async def pack(maker: Ledger, boxes: Sequence[str]) -> None:
    """Adds the model and the contract, and creates the pallet with its boxes."""
    await maker.models.add(Path(__file__).with_name("models.json"))
    await maker.rules.add(CONTRACT, accept=True)
    changes = [op.create_twin(PALLET, model="Pallet")]
    for box in boxes:
        changes.append(op.create_twin(box, model=BOX, set={"quality": "good"}))
        changes.append(op.relate(PALLET, "contains", box))
    await maker.submit(*changes)


async def offer(giver: Ledger, receiver: str, minute: int) -> int:
    """Offers the pallet with its boxes, and returns the approval's number."""
    await giver.linearize()
    offered = await giver.custody.hand_over(PALLET, receiver, at=at(minute), with_parts=True)
    return (offered.approval and offered.approval.number) or 0


async def look(receiver: Ledger, number: int) -> int:
    """Returns the height of the newest alarm that a receiver sees."""
    await receiver.linearize()
    return (await receiver.approvals.preview(number)).alarm_height


async def accept(receiver: Ledger, number: int, seen: int = 0, reservation: str = "") -> None:
    """Accepts an offer."""
    await receiver.linearize()
    approval = await receiver.approvals.get(number)
    await receiver.approvals.approve(number, approval.hash, seen=seen, reservation=reservation)


def temperatures(box: str) -> list[tuple[datetime, float]]:
    """Returns a logger's readings. The warm box stood in the sun while the carriers met."""
    noise = random.Random(box)  # noqa: S311 - made-up readings
    readings = []
    for minute in range(PACKED, ARRIVAL, STEP):
        is_warm = box == WARM_BOX and WARM_FROM <= minute < WARM_TO
        usual = 9.0 + min(minute - WARM_FROM, WARM_TO - minute) / 5 if is_warm else 5.0
        readings.append((at(minute), round(usual + noise.uniform(-0.4, 0.4), 1)))
    return readings


def speeds() -> list[tuple[datetime, float]]:
    """Returns the speeds of the trucks, which would tell a rival the route and the stops."""
    return [(at(minute), float(minute * 7 % 90)) for minute in range(PICKUP, ARRIVAL, STEP)]


def evidence_figures(figures: Any) -> list[Figure]:
    """Compares what the verifier computed with the input."""
    minutes = {name: held_us // _MINUTE_US for name, held_us in figures["by_custodian"].items()}
    return [
        Figure("the warming began with", figures["began_with"], "polar", "says the verifier"),
        Figure("minutes warm with polar", minutes.get("polar", 0), MEETING - WARM_FROM),
        Figure("minutes warm with swift", minutes.get("swift", 0), WARM_TO - MEETING),
    ]


async def leg_figure(stage: Stage, carrier: str, start: int, end: int) -> Figure:
    """Counts the private speeds that a carrier's admin gets, which must be those of its leg."""
    admin = await stage.connect(f"{carrier}/admin")
    with redirected(lambda _: None):  # the other legs are named as gaps
        samples = await admin.twins.samples(WARM_BOX, "speed")
    own = [speed for time, speed in speeds() if at(start) <= time < at(end)]
    count = len(samples.values) if [*samples.values] == own else -1
    return Figure(f"speeds that {carrier} can read", count, len(own), f"of {len(speeds())}")

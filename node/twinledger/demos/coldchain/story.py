"""A pallet of vaccine goes to a hospital with two rival carriers, and one box gets warm."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from twinledger.client import Ledger
from twinledger.client import operations as op
from twinledger.demos.coldchain import documents
from twinledger.demos.coldchain.documents import (
    ARRIVAL,
    MEETING,
    PICKUP,
    WARM_FROM,
    WARM_NUMBER,
    WARM_TO,
    at,
    passage,
    report,
    speeds,
    temperatures,
    write_document,
)
from twinledger.demos.stage import Ending, Figure, Stage, Story
from twinledger.system.warning import redirected

MEMBERS: Final = ("maker", "polar", "swift", "hospital")
DOCK, LOGGER, PHARMACY = "maker/dock", "maker/logger", "hospital/pharmacy"
POLAR, SWIFT = "polar/driver", "swift/driver"
PARTIES: Final = {party: member for member, party in documents.PARTIES.items()}
BOX: Final = "dtmi:maker:ColdBox;1"
BOX_PREFIX: Final = "sgtin:09521234000013.box-"
"""An import names a twin by its GS1 key, with the check digit."""
WARM_BOX: Final = f"{BOX_PREFIX}{WARM_NUMBER}"
CONTRACT: Final = f"""rule cold for model "{BOX}"
follows the twin
ends only with maker, hospital
protects readings, results, alarms
writes without a grant
when temperature > 8 for 30m then raise excursion(temperature) set quality = "quarantined"
"""
_MINUTE_US: Final = 60_000_000


async def play(stage: Stage) -> Ending:
    """Plays the story."""
    numbers = range(4, 7) if stage.short else range(1, 13)
    boxes = [f"{BOX_PREFIX}{number}" for number in numbers]
    staff = dict.fromkeys((DOCK, POLAR, SWIFT, PHARMACY), "operator")
    await stage.admit(staff | {LOGGER: "device"})
    maker, dock, polar, swift, pharmacy, logger = [
        await stage.connect(identity)
        for identity in ("maker/admin", DOCK, POLAR, SWIFT, PHARMACY, LOGGER)
    ]
    with stage.step(f"The maker packs {len(boxes)} boxes, under a contract with the hospital"):
        await register(maker, boxes)
        stage.say(CONTRACT)
        await load(stage, dock, "packing", [documents.packing(numbers)])
    with stage.step("Polar picks the pallet up at 06:00, and Swift takes it over at 10:00"):
        for giver, receiver, terms in (
            (dock, polar, ("maker", "polar", PICKUP)),
            (polar, swift, ("polar", "swift", MEETING)),
        ):
            await load(stage, giver, f"{terms[0]}-ships", [passage("shipping", *terms)])
            await load(stage, receiver, f"{terms[1]}-receives", [passage("receiving", *terms)])
    with stage.step("At 14:00 the pharmacy looks at the delivery, while the loggers are read out"):
        await load(stage, swift, "swift-ships", [passage("shipping", "swift", "hospital", ARRIVAL)])
        unwarned = await receive(stage, pharmacy, logger, numbers)
    with stage.step("The maker alone tries to make the trouble go away"):
        await maker.linearize()
        release = maker.twins.update(WARM_BOX, set={"quality": "released"})
        lifting = await stage.attempt("Lifting the quarantine", release)
        correction = maker.twins.correct(WARM_BOX, "temperature", at(MEETING), 5.0, reason="drift")
        cooling = await stage.attempt("Correcting a warm reading", correction)
    with stage.step("The insurer gets one file, and needs no installation to check it"):
        facts = await stage.evidence(WARM_BOX, "--alarm", "excursion")

    quarantined = [
        box for box in boxes if (await maker.twins.get(box)).reported["quality"] != "good"
    ]
    serials = [twin_id.partition(".")[2] for twin_id in quarantined]
    holders = [(await maker.custody.get(box)).custodian for box in boxes]
    return Ending(
        [
            Figure("boxes with the hospital", holders.count("hospital"), len(boxes)),
            Figure("boxes in quarantine", " ".join(serials), f"box-{WARM_NUMBER}"),
            Figure("accepting before the alarm is seen", unwarned, "ALARM_UNSEEN", "refused"),
            Figure("one side lifts the quarantine", lifting, "PARTY_MISSING", "refused"),
            Figure("one side corrects a reading", cooling, "PARTY_MISSING", "refused"),
            *evidence_figures(facts["figures"]),
            await leg_figure(stage, "polar", PICKUP, MEETING),
            await leg_figure(stage, "swift", MEETING, ARRIVAL),
        ],
        view=f"/twins/{WARM_BOX}",
    )


STORY: Final = Story(
    "Cold chain: who had it when it got warm?", MEMBERS, play, has_private_series=True
)


async def register(maker: Ledger, boxes: Sequence[str]) -> None:
    """Adds the model and the contract, and creates the boxes with that model."""
    await maker.models.add(Path(__file__).with_name("models.json"))
    await maker.rules.add(CONTRACT, accept=True)
    await maker.submit(*(op.create_twin(box, model=BOX, set={"quality": "good"}) for box in boxes))


async def load(
    stage: Stage, ledger: Ledger, name: str, events: Sequence[documents.Event], **options: Any
) -> None:
    """Writes a company's document, and imports it."""
    path = write_document(stage.folder / f"{name}.json", events)
    plan = await ledger.imports.plan(path, parties=PARTIES, **options)
    stage.say(f"{path.name} records {(await ledger.imports.run(plan)).recorded}.")


async def receive(stage: Stage, pharmacy: Ledger, logger: Ledger, numbers: Sequence[int]) -> str:
    """Lets an alarm open between the pharmacy's plan and its signature; returns the outcome."""
    event = passage("receiving", "swift", "hospital", ARRIVAL)
    path = write_document(stage.folder / "hospital-receives.json", [event])
    plan = await pharmacy.imports.plan(path, parties=PARTIES)
    events = [report(number, "Temperature", "CEL", temperatures(number)) for number in numbers]
    await load(stage, logger, "temperatures", events)
    events = [report(WARM_NUMBER, "Speed", "KMH", speeds())]
    await load(stage, logger, "speeds", events, readers=["custodian"])
    unwarned = await stage.attempt("The pharmacy signs its plan", pharmacy.imports.run(plan))
    (offer,) = [approval async for approval in pharmacy.approvals.list()]
    seen = (await pharmacy.approvals.preview(offer.number)).alarm_height
    await pharmacy.approvals.approve(offer.number, offer.hash, seen=seen, reservation="a warm box")
    stage.say("It looks at the alarm, and accepts with a reservation.")
    await load(stage, pharmacy, path.stem, [event])
    return unwarned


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

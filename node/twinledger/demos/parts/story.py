"""A lot of air bag inflators is recalled, and the authority checks that no car was left out.

Relationships point where a defect spreads: a lot `contains` inflators, and an inflator is
`fittedIn` a car. The proof of a whole twin shows all that start from it, so the trace of a lot can
be proven complete. With the usual arrows, from a car to its parts, it could not.
"""

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any, Final, TypeAlias

from twinledger.client import Ledger, Operation, Permission, Wait, proofs
from twinledger.client import operations as op
from twinledger.core.proofs.bundle import Bundle
from twinledger.core.proofs.traces import decode_trace, encode_trace
from twinledger.demos.parts.fleet import BAD_LOT, Car, Fleet, Repair, inflators_of, make_fleet
from twinledger.demos.parts.joining import join
from twinledger.demos.stage import Ending, Figure, Stage, Story

CAR: Final = "dtmi:maker:Car;1"
INFLATOR: Final = "dtmi:maker:Inflator;1"
LOT: Final = "dtmi:maker:Lot;1"
NEWCOMER: Final = "newsupplier"
NEW_LOT: Final = "lot-N"

Twins: TypeAlias = Sequence[dict[str, Any]]
"""The twins of a verified trace, the lot first."""


async def play(stage: Stage) -> Ending:
    """Plays the story."""
    fleet = make_fleet(short=stage.short)
    keys = await stage.admit(dict.fromkeys(("maker/line", "garage/desk"), "operator"))
    maker = await stage.connect("maker/admin")
    line = await stage.connect("maker/line")
    supplier = await stage.connect("supplier/admin")
    garage = await stage.connect("garage/desk")
    await maker.models.add(Path(__file__).with_name("models.json"))

    with stage.step(f"The supplier ships {len(fleet.lots)} lots of air bag inflators"):
        await commit(supplier, (shipment(*lot, "supplier") for lot in fleet.lots.items()))
    with stage.step(f"The maker builds {len(fleet.cars)} cars, with the lots mixed on the line"):
        built_at = await commit(line, map(assembly, fleet.cars))
    with stage.step("The garage, which is also the dealer, takes them over and sells them"):
        both = [keys["maker/line"], keys["garage/desk"]]
        await commit(garage, (garage.sign(*sale(car), authors=both) for car in fleet.cars))
    with stage.step(f"Over the years it replaces {len(fleet.repairs)} inflators"):
        await commit(garage, map(replacement, fleet.repairs))
        stage.say(
            "Most come from the shelf, and one out of a wreck. The factory's list is now wrong."
        )
    with stage.step("A second supplier joins, while the ledger keeps running"):
        await join(stage, NEWCOMER, voter="garage")
        newcomer = await stage.connect(f"{NEWCOMER}/admin")
        new_inflators = inflators_of(NEW_LOT, len(fleet.lots[BAD_LOT]))
        await commit(newcomer, [shipment(NEW_LOT, new_inflators, NEWCOMER)])

    with stage.step(f"{BAD_LOT} is defective, and the supplier tries to make it smaller"):
        removal = supplier.twins.unrelate(BAD_LOT, "contains", fleet.lots[BAD_LOT][-1])
        shrinking = await stage.attempt("Without the maker's signature", removal)
        recalled_at = await commit(supplier, [op.update_twin(BAD_LOT, set={"state": "recalled"})])
    with stage.step("The maker writes one file, and the authority checks it offline"):
        question = (BAD_LOT, "--trace", "--at", recalled_at)
        await stage.run("twin", "prove", *question, "--out", "recall.proof")
        verdict = await stage.verify("recall.proof", "--html", "recall.html")
        stage.say(verdict["summary"][0])
        recalled = verdict["facts"]["twins"]
    with stage.step("Had the maker dropped a car from the file, the check would say so"):
        drop_twin(stage.folder / "recall.proof", min(cars_in(recalled)), "shortened.proof")
        shortened = await stage.attempt("The shortened file", stage.verify("shortened.proof"))
    with stage.step("The garage fits the second supplier's inflators into the recalled cars"):
        repaired_at = await commit(garage, map(replacement, remedies(recalled, new_inflators)))
    with stage.step("An owner asks what was in their car. The two files need no installation"):
        evidence = await car_evidence(stage, fleet.repairs[-1], recalled, new_inflators)

    members = len((await maker.consortium()).consortium.members)
    return Ending(
        [
            *recall_figures(fleet, recalled, await trace(maker, BAD_LOT, built_at)),
            Figure("the supplier shrinks the lot", shrinking, "SIGN_OFF_MISSING", "refused"),
            Figure("a file that lacks one car", shortened, "TRACE_INCOMPLETE", "refused"),
            Figure("members", members, len(STORY.members) + 1),
            *await remedy_figures(fleet, maker, repaired_at),
            evidence,
        ],
        view=f"/graph?question=downstream&twin={BAD_LOT}&at={verdict['block_time_us']}",
    )


STORY: Final = Story("Parts: are those really all the cars?", ("maker", "supplier", "garage"), play)


# What the companies sign. Each list is one transaction: all of it happens, or none.


def shipment(lot: str, inflators: Sequence[str], supplier: str) -> list[Operation]:
    """Creates a lot and its inflators, which the maker and the garage may then fit."""
    rights = [Permission.READ, Permission.WRITE, Permission.RELATE]
    changes = [op.create_twin(lot, model=LOT, set={"quantity": len(inflators), "state": "shipped"})]
    for inflator in inflators:
        changes += [
            op.create_twin(inflator, model=INFLATOR, set={"state": "in stock"}),
            op.relate(lot, "contains", inflator),
            op.put_rule(inflator, op.rule("member:maker", rights)),
            op.put_rule(inflator, op.rule("member:garage", rights)),
        ]
    both = op.sign_off(2, [f"member:{supplier}", "member:maker"], [Permission.RELATE])
    return [*changes, op.put_sign_off(lot, both)]


def assembly(car: Car) -> list[Operation]:
    """Creates a car with its inflator."""
    values: dict[str, Any] = {"series": car.series, "year": car.year, "state": "built"}
    return [op.create_twin(car.vin, model=CAR, set=values), *fitting(car.inflator, car.vin)]


def fitting(inflator: str, vin: str) -> list[Operation]:
    """Puts an inflator into a car. Its model allows one car at a time."""
    return [op.relate(inflator, "fittedIn", vin), op.update_twin(inflator, set={"state": "fitted"})]


def sale(car: Car) -> list[Operation]:
    """Hands a car's twin to the garage. The buyer's name stays off the ledger."""
    return [op.update_twin(car.vin, set={"state": "sold"}), op.transfer_twin(car.vin, "garage")]


def replacement(repair: Repair) -> list[Operation]:
    """Scraps a car's inflator and fits another."""
    changes = [
        op.unrelate(repair.old, "fittedIn", repair.vin),
        op.update_twin(repair.old, set={"state": "scrapped"}),
    ]
    if repair.donor:
        changes += [
            op.unrelate(repair.new, "fittedIn", repair.donor),
            op.update_twin(repair.donor, set={"state": "wrecked"}),
        ]
    return [*changes, *fitting(repair.new, repair.vin)]


def remedies(recalled: Twins, new_inflators: Sequence[str]) -> list[Repair]:
    """Returns a repair for each car that the authority's file names."""
    fitted = [
        (link["target"], twin["id"])
        for twin in recalled
        if twin["model"] == INFLATOR
        for link in twin["relationships"]
    ]
    return [Repair(*pair, new) for pair, new in zip(fitted, new_inflators, strict=False)]


async def commit(ledger: Ledger, transactions: Iterable[Any]) -> int:
    """Sends independent transactions; returns the height at which all are certified."""
    results = [result async for result in ledger.submit_many(transactions, wait=Wait.CERTIFIED)]
    return max(result.receipt.height for result in results)


def drop_twin(file: Path, twin_id: str, copy: str) -> None:
    """Writes a copy of a trace without one twin. Every signature in it is still valid."""
    bundles = decode_trace(file.read_bytes())
    kept = [
        bundle for bundle in bundles if getattr(Bundle.decode(bundle).claim, "id", "") != twin_id
    ]
    file.with_name(copy).write_bytes(encode_trace(kept))


# The count, from verified proofs only.


async def trace(ledger: Ledger, lot: str, height: int) -> Twins:
    """Returns a lot and everything downstream of it after a block."""
    twins: Twins = (await ledger.prove(proofs.trace(lot, at=height))).proven.claim.facts["twins"]
    return twins


def cars_in(twins: Twins) -> set[str]:
    """Returns the VINs in a trace."""
    return {twin["id"] for twin in twins if twin["model"] == CAR}


def recall_figures(fleet: Fleet, recalled: Twins, as_built: Twins) -> list[Figure]:
    """Compares the authority's file with the input, and with the factory's records."""
    cars = cars_in(recalled)
    listed = cars_in(as_built)
    truly = fleet.affected()
    at_first = fleet.affected(repaired=False)
    states = [twin["reported"]["state"] for twin in recalled if twin["model"] == INFLATOR]
    tally = ", ".join(f"{states.count(state)} {state}" for state in sorted(set(states)))
    return [
        Figure("inflators in the file", len(states), len(fleet.lots[BAD_LOT]), tally),
        Figure("cars recalled", len(cars), len(truly), f"of {len(fleet.cars)}"),
        Figure("cars left out or wrong", len(cars ^ truly), 0),
        Figure("missed by the factory's list", len(cars - listed), len(truly - at_first)),
        Figure("needlessly on that list", len(listed - cars), len(at_first - truly)),
    ]


async def car_evidence(
    stage: Stage, repair: Repair, recalled: Twins, new_inflators: Sequence[str]
) -> Figure:
    """Writes the evidence of the car that got its inflator out of a wreck."""
    (remedy,) = [remedy for remedy in remedies(recalled, new_inflators) if remedy.vin == repair.vin]
    facts = await stage.evidence(repair.vin, "--values", "state", "--with-parts")
    twins = (twin for state in facts["states"] for twin in state["twins"])
    fitted = {twin["id"] for twin in twins if twin["relationships"]}
    known = fitted & {repair.old, repair.new, remedy.new}
    return Figure("inflators in one car's evidence", len(known), 3, "as built, used and new")


async def remedy_figures(fleet: Fleet, maker: Ledger, height: int) -> list[Figure]:
    """Counts the cars of the new lot and of the bad one after the repairs."""
    repaired = cars_in(await trace(maker, NEW_LOT, height))
    remaining = cars_in(await trace(maker, BAD_LOT, height))
    return [
        Figure("cars repaired", len(repaired), len(fleet.affected()), f"with {NEW_LOT}"),
        Figure("cars still affected", len(remaining), 0),
    ]

"""Four firms build a house from one model, and its history decides who pays for wrong girders.

The house is published (see data/README.md). The firms, their dates and their dispute are made up.
On a girder's twin `desired` is the issued design. `reported` has what the import read from the IFC
file, and what was ordered and built. Depths are in millimetres.
"""

from collections.abc import Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from twinledger.client import Code, Ledger, Permission, operations, proofs
from twinledger.demos.building import dispute, drawing, house
from twinledger.demos.building.dispute import DEPTH, ORDERED
from twinledger.demos.building.house import Element
from twinledger.demos.stage import ACCEPTED, Ending, Figure, Stage, Story

FIRMS: Final = ("architect", "structure", "services", "contractor")
READERS: Final = tuple(f"member:{firm}" for firm in FIRMS)
DESIGNERS: Final = ("member:architect", "member:structure")
DRAWING: Final = "drawing.png"
DEEPER_MM: Final = 240
"""The depth of the girders once the roof is to carry solar panels."""

# The dates that the firms write down. The ledger records them, but cannot check them.
ISSUED: Final = datetime(2026, 3, 2, 9, tzinfo=UTC)
BACKDATED: Final = datetime(2026, 3, 9, 9, tzinfo=UTC)
FIRST_ORDER: Final = datetime(2026, 3, 16, 9, tzinfo=UTC)
SECOND_ORDER: Final = datetime(2026, 3, 30, 9, tzinfo=UTC)
BUILT: Final = datetime(2026, 4, 20, 9, tzinfo=UTC)


@dataclass(frozen=True)
class Project:
    """The house's load-bearing structure, and each firm's client."""

    stage: Stage
    structure: Sequence[Element]
    firms: dict[str, Ledger]

    async def client(self, firm: str) -> Ledger:
        """Returns a firm's client once it sees what the others have written."""
        await self.firms[firm].linearize()
        return self.firms[firm]


async def play(stage: Stage) -> Ending:
    """Plays the story."""
    structure = house.structure()
    girders = [element for element in structure if element.is_girder]
    early, late = (girders[1:2], girders[-1:]) if stage.short else (girders[:4], girders[4:])
    ordered = early + late

    with stage.step("Architect and engineers put their models of the house together"):
        firms = {firm: await stage.connect(f"{firm}/admin") for firm in FIRMS}
        project = Project(stage, structure, firms)
        shared = await count_model(project, await share_model(project))

    with stage.step("The girders' design is issued; a change now needs architect and engineer"):
        await issue(project, ordered, "A", ISSUED)
        await require_sign_offs(project, girders)
        attempts = await change_alone(project, early[0])

    with stage.step(f"16 March: the contractor orders {names(early)}"):
        await report(project, early, ORDERED, FIRST_ORDER)

    with stage.step("Solar panels need deeper girders; both designers sign revision B"):
        await issue(project, ordered, "B", BACKDATED, DEEPER_MM)
        stage.say("They date it 9 March, the day on which they first talked about it.")

    with stage.step(f"30 March: the contractor orders {names(late)}, from the old drawing"):
        await report(project, late, ORDERED, SECOND_ORDER)

    with stage.step("20 April: the roof is up, and too weak. Who pays?"):
        await report(project, ordered, DEPTH, BUILT)
        attempts += await rewrite_order(project, early[0])
        verdicts = await look_back(project, early, late)

    with stage.step("An adjudicator decides from files, without a node or a login"):
        proven = await adjudicate(project, early, late)
        drawings = await compare_drawings(project, early[0])

    refused = Figure("lone changes refused", await count_rejected(project), attempts)
    return Ending([*shared, refused, *verdicts, *proven, *drawings], f"/twins/{early[0].id}")


def names(girders: Sequence[Element]) -> str:
    """Returns the girders' names as a phrase."""
    return ", ".join(girder.name for girder in girders)


async def share_model(project: Project) -> dict[str, str]:
    """Has each designing firm import its IFC file, and returns the twin of each firm's design."""
    stage = project.stage
    designs = {}
    everyone_reads = operations.rule("everyone", [Permission.READ])
    for firm, name in house.FILES.items():
        (stage.folder / name).write_bytes(house.published(firm))
        ledger = await project.client(firm)
        plan = await ledger.imports.plan(stage.folder / name, attach_for=READERS)
        await ledger.imports.run(plan)
        (revision,) = plan.revisions
        own = [change.id for change in revision.added]
        await ledger.submit(*(operations.put_rule(twin_id, everyone_reads) for twin_id in own))
        shared = f" Another firm brought {revision.shared} more first." if revision.shared else ""
        stage.say(f"The firm {firm} imports {name}: {len(revision.added)} elements.{shared}")
        designs[firm] = revision.design
    return designs


async def count_model(project: Project, designs: Mapping[str, str]) -> list[Figure]:
    """Counts the elements and files that the contractor gets."""
    ledger = await project.client("contractor")
    elements = [
        summary async for summary in ledger.twins.summaries() if summary.model.startswith("Ifc")
    ]
    intact = 0
    for firm, design in designs.items():
        copy = project.stage.folder / f"from-{firm}.ifc"
        await ledger.content.fetch(design, "model.ifc", copy)
        intact += copy.read_bytes() == house.published(firm)
    return [
        Figure("elements in the shared model", len(elements), house.count_objects()),
        Figure("IFC files that the contractor got intact", intact, len(house.FILES)),
    ]


async def issue(
    project: Project,
    girders: Sequence[Element],
    revision: str,
    dated: datetime,
    depth: int | None = None,
) -> None:
    """Issues drawings and the depth, as modelled or new, in one transaction of both designers."""
    ledger = await project.client("structure")
    changes = []
    for girder in girders:
        design = {DEPTH: depth or girder.size[1]}
        sheet = drawing.sheet(project.structure, girder, design[DEPTH], revision, dated)
        path = sheet_path(project, girder, revision)
        path.write_bytes(sheet)
        changes.append(
            await ledger.content.stage_file(
                girder.id, path, name=DRAWING, readers=READERS, observed_at=dated
            )
        )
        changes.append(operations.update_twin(girder.id, desired=design, observed_at=dated))
    keys = [project.stage.devnet.layout.identity(f"{x}/admin") for x in ("structure", "architect")]
    await ledger.submit(*changes, authors=keys)


def sheet_path(project: Project, girder: Element, revision: str) -> Path:
    """Returns the file of a girder's drawing."""
    return project.stage.folder / f"{girder.name}-{revision}.png"


async def require_sign_offs(project: Project, girders: Sequence[Element]) -> None:
    """Makes design and drawing the two designers' together, and order and work the contractor's."""
    write = [Permission.WRITE]
    contractor = "member:contractor"
    rules = [operations.rule("member:architect", write, path="desired")]
    sign_offs = [operations.sign_off(2, DESIGNERS, write, path=x) for x in ("desired", "file")]
    for path in (f"reported/{ORDERED}", f"reported/{DEPTH}"):
        rules.append(operations.rule(contractor, write, path=path))
        sign_offs.append(operations.sign_off(1, [contractor], write, path=path))
    await project.firms["structure"].submit(
        *(operations.put_rule(girder.id, rule) for girder in girders for rule in rules),
        *(
            operations.put_sign_off(girder.id, sign_off)
            for girder in girders
            for sign_off in sign_offs
        ),
    )


async def change_alone(project: Project, girder: Element) -> int:
    """Has single firms try to change the design. Returns the number of attempts."""
    architect = await project.client("architect")
    engineer = await project.client("structure")
    slimmer = operations.update_twin(girder.id, desired={DEPTH: 160})
    attempts = {
        "The architect alone makes a girder slimmer": architect.submit(slimmer),
        "The engineer, who owns the twin, replaces its drawing": engineer.content.attach(
            girder.id, b"another drawing", name=DRAWING
        ),
        "The engineer lifts the sign-off": engineer.access.lift(girder.id, path="desired"),
    }
    for what, attempt in attempts.items():
        await project.stage.attempt(what, attempt)
    return len(attempts)


async def rewrite_order(project: Project, girder: Element) -> int:
    """Has the engineer try to change the contractor's order. Returns the number of attempts."""
    engineer = await project.client("structure")
    attempt = engineer.twins.update(girder.id, delete=[ORDERED])
    await project.stage.attempt("The engineer deletes the contractor's order", attempt)
    return 1


async def count_rejected(project: Project) -> int:
    """Counts the transactions in all blocks that were rejected for a missing signature."""
    ledger = await project.client("contractor")
    async with aclosing(ledger.blocks(1, await ledger.linearize())) as blocks:
        codes = [refusal.code async for block in blocks for refusal in block.refusals]
    return codes.count(Code.SIGN_OFF_MISSING)


async def report(project: Project, girders: Sequence[Element], path: str, dated: datetime) -> None:
    """Has the contractor record an order or finished work, with the depths of the IFC file."""
    await project.firms["contractor"].submit(
        *(
            operations.update_twin(girder.id, set={path: girder.size[1]}, observed_at=dated)
            for girder in girders
        ),
        public=True,  # a girder's drawing is private
    )


async def look_back(
    project: Project, early: Sequence[Element], late: Sequence[Element]
) -> list[Figure]:
    """Finds the wrong girders, and travels back to their orders by both clocks."""
    ledger = await project.client("contractor")
    wrong = [
        twin.id
        async for twin in ledger.twins.list(model="IfcBeam")
        if DEPTH in twin.reported and twin.reported[DEPTH] != twin.desired[DEPTH]
    ]
    by_dates = sum([await dispute.contractor_pays_by_dates(ledger, twin_id) for twin_id in wrong])
    by_blocks = sum([await dispute.contractor_pays_by_blocks(ledger, twin_id) for twin_id in wrong])
    project.stage.say(
        f"The designers: revision B is dated before every order, so you pay for {by_dates}.\n"
        f"The contractor: only {by_blocks} came after it reached the ledger."
    )
    ordered = len(early) + len(late)
    return [
        Figure("girders that differ from the design", len(wrong), ordered),
        Figure("contractor's fault, by the dates written down", by_dates, ordered),
        Figure("contractor's fault, by the ledger's order", by_blocks, len(late)),
    ]


async def adjudicate(
    project: Project, early: Sequence[Element], late: Sequence[Element]
) -> list[Figure]:
    """Has the contractor prove each girder's history, from which the adjudicator decides."""
    stage = project.stage
    at_fault = list[str]()
    for girder in (*early, *late):
        proof = f"{girder.name}.proof"
        history = await project.firms["contractor"].prove(proofs.history(girder.id))
        history.save(stage.folder / proof)
        pays = dispute.contractor_pays_by_proof(girder.id, (await stage.verify(proof))["facts"])
        stage.say(f"{girder.name}: the {'contractor pays' if pays else 'designers pay'}.")
        at_fault.append("contractor" if pays else "designers")
    return [
        Figure("proven offline: the designers pay for", at_fault.count("designers"), len(early)),
        Figure("proven offline: the contractor pays for", at_fault.count("contractor"), len(late)),
    ]


async def compare_drawings(project: Project, girder: Element) -> list[Figure]:
    """Checks both sides' drawings against the proof of the one that held at the order."""
    stage = project.stage
    figures = []
    order, _ = await dispute.first_order(project.firms["contractor"], girder.id)
    question = (girder.id, "--file", DRAWING, "--at", order.origin.height, "--out", "drawing.proof")
    await stage.run("twin", "prove", *question, "--as", "contractor/admin")
    for revision, expected in {"A": ACCEPTED, "B": "FILE_DIFFERS"}.items():
        check = stage.verify("drawing.proof", "--file", sheet_path(project, girder, revision))
        name = f"revision {revision} as the drawing at the first order"
        answer = await stage.attempt(f"Revision {revision}", check)
        figures.append(Figure(name, answer, expected, "" if answer == ACCEPTED else "refused"))
    return figures


STORY: Final = Story("Building: who changed the design, and when?", FIRMS, play)

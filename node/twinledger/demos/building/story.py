"""Four firms build a house from one model, and its history decides who pays for wrong girders.

The house is published (see data/README.md). The firms, their dates and their dispute are made up.
On a girder's twin `desired` is the design, and `reported` is what was ordered and built.
"""

from collections.abc import Sequence
from contextlib import aclosing
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from twinledger.client import Code, Ledger, Operation, Permission, operations, proofs
from twinledger.demos.building import dispute, drawing, ifc
from twinledger.demos.building.dispute import DEPTH, ORDERED
from twinledger.demos.building.ifc import Element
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
    """The house, and each firm's client."""

    stage: Stage
    house: Sequence[Element]
    firms: dict[str, Ledger]

    async def client(self, firm: str) -> Ledger:
        """Returns a firm's client once it sees what the others have written."""
        await self.firms[firm].linearize()
        return self.firms[firm]


async def play(stage: Stage) -> Ending:
    """Plays the story."""
    house = ifc.elements()
    girders = [each for each in house if each.is_girder]
    early, late = (girders[1:2], girders[-1:]) if stage.short else (girders[:4], girders[4:])
    ordered = early + late

    with stage.step("Architect and engineers put their models of the house together"):
        firms = {firm: await stage.connect(f"{firm}/admin") for firm in FIRMS}
        project = Project(stage, house, firms)
        await share_model(project)
        shared = await count_model(project)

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
    """Returns the girders' ids as a phrase."""
    return ", ".join(each.id for each in girders)


async def share_model(project: Project) -> None:
    """Has each designing firm create its elements, which it then owns, and attach its IFC file."""
    architect = project.firms["architect"]
    await architect.models.add(Path(__file__).with_name("models.json"))
    everyone_reads = operations.rule("everyone", [Permission.READ])
    await architect.submit(
        operations.create_twin("house", model=model("House"), set={"name": "Single-family house"}),
        operations.put_rule("house", everyone_reads),
        *(
            operations.put_rule(
                "house", operations.rule(f"member:{firm}", [Permission.WRITE], path=f"file/{name}")
            )
            for firm, name in ifc.FILES.items()
        ),
    )
    for firm, name in ifc.FILES.items():
        ledger = await project.client(firm)
        own = [each for each in project.house if each.author == firm]
        await ledger.submit(
            *map(creation, own),
            *(
                operations.relate(each.id, "isPartOf", each.whole, observed_at=ISSUED)
                for each in own
            ),
            *(operations.put_rule(each.id, everyone_reads) for each in own),
        )
        await ledger.content.attach("house", ifc.published(firm), name=name, readers=READERS)
        project.stage.say(f"The firm {firm} adds {len(own)} elements and {name}.")


def model(kind: str) -> str:
    """Returns the id of a model of models.json."""
    return f"dtmi:architect:house:{kind};1"


def creation(element: Element) -> Operation:
    """Returns the operation that creates an element's twin."""
    return operations.create_twin(
        element.id,
        model=model("Girder" if element.is_girder else "Element"),
        set={"name": element.name, "ifcGuid": element.guid},
        desired={DEPTH: element.size[1]} if element.is_girder else {},
        observed_at=ISSUED,
    )


async def count_model(project: Project) -> list[Figure]:
    """Counts the elements and files that the contractor gets."""
    ledger = await project.client("contractor")
    elements = [each async for each in ledger.twins.summaries() if each.id != "house"]
    intact = 0
    for firm, name in ifc.FILES.items():
        await ledger.content.fetch("house", name, project.stage.folder / name)
        intact += (project.stage.folder / name).read_bytes() == ifc.published(firm)
    return [
        Figure("elements in the shared model", len(elements), len(project.house)),
        Figure("IFC files that the contractor got intact", intact, len(ifc.FILES)),
    ]


async def issue(
    project: Project,
    girders: Sequence[Element],
    revision: str,
    dated: datetime,
    depth: int | None = None,
) -> None:
    """Issues drawings, and perhaps a new depth, in one transaction that both designers sign."""
    ledger = await project.client("structure")
    changes = []
    for each in girders:
        sheet = drawing.sheet(project.house, each, depth or each.size[1], revision, dated)
        path = sheet_path(project, each, revision)
        path.write_bytes(sheet)
        changes.append(
            await ledger.content.stage_file(
                each.id, path, name=DRAWING, readers=READERS, observed_at=dated
            )
        )
        if depth is not None:
            design = {DEPTH: depth}
            changes.append(operations.update_twin(each.id, desired=design, observed_at=dated))
    keys = [project.stage.devnet.layout.identity(f"{x}/admin") for x in ("structure", "architect")]
    await ledger.submit(*changes, authors=keys)


def sheet_path(project: Project, girder: Element, revision: str) -> Path:
    """Returns the file of a girder's drawing."""
    return project.stage.folder / f"{girder.id}-{revision}.png"


async def require_sign_offs(project: Project, girders: Sequence[Element]) -> None:
    """Makes design and drawing the two designers' together, and order and work the contractor's."""
    write, contractor = [Permission.WRITE], "member:contractor"
    rules = [operations.rule("member:architect", write, path="desired")]
    sign_offs = [operations.sign_off(2, DESIGNERS, write, path=x) for x in ("desired", "file")]
    for path in (f"reported/{ORDERED}", f"reported/{DEPTH}"):
        rules.append(operations.rule(contractor, write, path=path))
        sign_offs.append(operations.sign_off(1, [contractor], write, path=path))
    await project.firms["structure"].submit(
        *(operations.put_rule(each.id, rule) for each in girders for rule in rules),
        *(operations.put_sign_off(each.id, one) for each in girders for one in sign_offs),
    )


async def change_alone(project: Project, girder: Element) -> int:
    """Has single firms try to change the design. Returns the number of attempts."""
    architect, engineer = await project.client("architect"), await project.client("structure")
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
            operations.update_twin(each.id, set={path: each.size[1]}, observed_at=dated)
            for each in girders
        )
    )


async def look_back(
    project: Project, early: Sequence[Element], late: Sequence[Element]
) -> list[Figure]:
    """Finds the wrong girders, and travels back to their orders by both clocks."""
    ledger = await project.client("contractor")
    wrong = [
        twin.id
        async for twin in ledger.twins.list(prefix="girder-")
        if DEPTH in twin.reported and twin.reported[DEPTH] != twin.desired[DEPTH]
    ]
    by_dates = sum([await dispute.contractor_pays_by_dates(ledger, each) for each in wrong])
    by_blocks = sum([await dispute.contractor_pays_by_blocks(ledger, each) for each in wrong])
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
    stage, at_fault = project.stage, list[str]()
    for girder in (*early, *late):
        proof = f"{girder.id}.proof"
        history = await project.firms["contractor"].prove(proofs.history(girder.id))
        history.save(stage.folder / proof)
        pays = dispute.contractor_pays_by_proof(girder.id, (await stage.verify(proof))["facts"])
        stage.say(f"{girder.id}: the {'contractor pays' if pays else 'designers pay'}.")
        at_fault.append("contractor" if pays else "designers")
    return [
        Figure("proven offline: the designers pay for", at_fault.count("designers"), len(early)),
        Figure("proven offline: the contractor pays for", at_fault.count("contractor"), len(late)),
    ]


async def compare_drawings(project: Project, girder: Element) -> list[Figure]:
    """Checks both sides' drawings against the proof of the one that held at the order."""
    stage, figures = project.stage, []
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

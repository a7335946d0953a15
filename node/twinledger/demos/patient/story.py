"""A clinic monitors two patients. One ends the insurer's access, and then has everything erased."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from twinledger.client import Code, Ledger, Permission, Samples
from twinledger.core.ledger.errors import suppress_codes
from twinledger.demos.patient.recording import LOINC, WINDOW_SECONDS, Window, load_windows
from twinledger.demos.stage import (
    ACCEPTED,
    PATIENCE_SECONDS,
    Ending,
    Figure,
    Stage,
    Story,
    read_data,
)

MEMBERS: Final = ("clinic", "insurer", "maker")
DOCTOR: Final = "clinic/doctor"
MONITOR: Final = "clinic/monitor"
ASSESSOR: Final = "insurer/assessor"
SALES: Final = "insurer/sales"
INSURED: Final = f"identity:{ASSESSOR}"
OWN: Final = "member:clinic"
_REFUSALS: Final = (
    Code.SERIES_IS_PRIVATE,
    Code.SERIES_ERASED,
    Code.TWIN_NOT_FOUND,
    Code.ACCESS_DENIED,
)


@dataclass(frozen=True, slots=True)
class Patient:
    """A person, their FHIR id, a twin whose id tells nothing, and their part of the recording."""

    name: str
    id: str
    twin: str
    windows: Sequence[Window]


async def play(stage: Stage) -> Ending:
    """Plays the story."""
    await stage.admit(
        {DOCTOR: "operator", MONITOR: "device", ASSESSOR: "operator", SALES: "operator"}
    )
    doctor = await stage.connect(DOCTOR)
    clinic = await stage.connect("clinic/admin")

    with stage.step("Two patients are admitted, and consent to a year of sharing with the insurer"):
        ada, ben = await _admit(stage, clinic)
        stage.say(f"The ledger knows them as {ada.twin} and {ben.twin}. Only the clinic has names.")

    with stage.step("The monitor reports each pulse to the clinic and the insurer's assessor"):
        shared = ada.windows[: 2 * len(ada.windows) // 3]
        pulses = [*_pulses(ada, shared, WINDOW_SECONDS), *_pulses(ben, ben.windows, WINDOW_SECONDS)]
        await _report(stage, "pulses.ndjson", pulses, INSURED)
        await doctor.linearize()
        await doctor.content.attach(ben.twin, ben.windows[-1].picture(), name="pulse-wave.png")
        figures = [
            await _reads("pulses that the assessor reads", stage, ASSESSOR, ada, len(shared)),
            await _reads("  the insurer's sales staff", stage, SALES, ada, 0),
            await _reads("  the admin of the monitor's maker", stage, "maker/admin", ada, 0),
            Figure("private files on the insurer's disk", _keys(stage, "insurer")),
            Figure("  on the maker's", _keys(stage, "maker"), 0),
        ]

    with stage.step(f"{ada.name} ends her consent today; the treatment goes on"):
        figures += await _end_consent(stage, clinic, ada, ada.windows[len(shared) :])
        kept = len(ben.windows)
        figures += [
            await _reads("  the assessor, of the other patient", stage, ASSESSOR, ben, kept)
        ]

    with stage.step("She is discharged, and asks for everything to be erased"):
        figures += await _erase(stage, doctor, ada)
        figures += [
            await _reads("pulses of the other patient", stage, DOCTOR, ben, kept),
        ]
    return Ending(figures, view=f"/twins/{ben.twin}")


async def _admit(stage: Stage, clinic: Ledger) -> list[Patient]:
    """Imports the Patients, and finds their twins by the details that only the clinic reads."""
    (stage.folder / "patients.json").write_bytes(read_data("patient", "patients.json"))
    await stage.run("import", "patients.json", "--for", OWN, "--yes")
    await clinic.linearize()
    details: dict[str, Any] = {
        twin.id: twin.reported["details"] async for twin in clinic.twins.list(model="FHIR-Patient")
    }
    windows = load_windows()[: 6 if stage.short else None]
    halves = windows[: len(windows) // 2], windows[len(windows) // 2 :]
    people = sorted(
        (detail["names"][0], detail["id"], twin_id) for twin_id, detail in details.items()
    )
    patients = [Patient(*person, half) for person, half in zip(people, halves, strict=True)]
    for patient in patients:
        await _consent(clinic, patient, until=datetime.now(UTC) + timedelta(days=365))
    return patients


async def _consent(clinic: Ledger, patient: Patient, until: datetime) -> None:
    await clinic.access.grant(patient.twin, INSURED, [Permission.READ], expires_at=until)


def _pulses(patient: Patient, windows: Sequence[Window], seconds_apart: float) -> list[str]:
    """Returns the monitor's Observations, dated as if the last window had just ended."""
    now = datetime.now(UTC)
    step = timedelta(seconds=seconds_apart)
    times = [now - steps_back * step for steps_back in reversed(range(len(windows)))]
    return [
        window.observation(patient.id, time) for window, time in zip(windows, times, strict=True)
    ]


async def _report(stage: Stage, name: str, observations: Sequence[str], reader: str) -> None:
    (stage.folder / name).write_text("\n".join(observations), encoding="utf-8")
    await stage.run("import", name, "--for", reader, "--yes", "--as", MONITOR)


async def _end_consent(
    stage: Stage, clinic: Ledger, patient: Patient, later: Sequence[Window]
) -> list[Figure]:
    await _consent(clinic, patient, until=datetime.now(UTC))
    expired = await _reads("after consent: the assessor reads", stage, ASSESSOR, patient, 0)
    stage.say("The insurer's node now refuses its assessor. But it still has the values.")
    await stage.run("twin", "unshare", patient.twin, "results", INSURED)
    await clinic.linearize()
    await clinic.content.holders(patient.twin, wait=True, timeout_seconds=PATIENCE_SECONDS)
    stage.say("So the clinic ends the sharing, and the insurer signs that it has destroyed them.")
    # They are hardly dated back. Otherwise they would lie before the consent's end.
    await _report(stage, "later.ndjson", _pulses(patient, later, 0.001), OWN)
    return [
        expired,
        await _reads("  the insurer's admin", stage, "insurer/admin", patient, 0),
        await _reads("  the doctor", stage, DOCTOR, patient, len(patient.windows)),
    ]


async def _erase(stage: Stage, doctor: Ledger, patient: Patient) -> list[Figure]:
    await stage.run("twin", "erase", patient.twin, "--all", "--yes", "--as", DOCTOR)
    await doctor.linearize()
    statuses = await doctor.content.holders(
        patient.twin, wait=True, timeout_seconds=PATIENCE_SECONDS
    )
    owed = sum(holder.owes_deletion for status in statuses for holder in status.holders)
    await stage.run("twin", "prove", patient.twin, "--history", "--out", "history.proof")
    verdict = await stage.attempt("Her history", stage.verify("history.proof"))
    return [
        await _reads("after erasure: the clinic reads", stage, "clinic/admin", patient, 0),
        Figure("deletions not confirmed by signature", owed, 0),
        Figure("files with her name in plain text", _files_with(stage, patient.name), 0),
        Figure("  the code of a test", _files_with(stage, LOINC), 0),
        Figure("  her twin's id", _files_with(stage, patient.twin), note="the id stays for ever"),
        Figure("her history, checked offline", verdict, ACCEPTED),
    ]


async def _reads(name: str, stage: Stage, identity: str, patient: Patient, expected: int) -> Figure:
    """Counts the pulses that an identity can read and that are the ones in the recording."""
    reader = await stage.connect(identity)
    samples = Samples()
    await reader.linearize()
    with suppress_codes(*_REFUSALS):
        (series,) = (await reader.twins.get(patient.twin)).private_series
        samples = await reader.twins.samples(patient.twin, series.name)
    pairs = zip(samples.values, patient.windows, strict=False)
    return Figure(name, sum(value == window.pulse for value, window in pairs), expected)


def _keys(stage: Stage, member: str) -> int:
    """Returns the number of keys in a member's folder: one for each segment or private value."""
    layout = stage.devnet.layout
    folder = layout.node_folder(layout.node(f"{member}-1")) / "content-keys"
    return sum(1 for _ in folder.rglob("*.key"))


def _files_with(stage: Stage, text: str) -> int:
    """Returns the number of files in all nodes' folders in which a text stands."""
    layout, count = stage.devnet.layout, 0
    for node in layout.nodes:
        for path in layout.node_folder(node).rglob("*"):
            with suppress(IsADirectoryError, FileNotFoundError):  # the nodes are running
                count += text.encode() in path.read_bytes()
    return count


STORY: Final = Story(
    "Patient: who may see this pulse, and for how long?", MEMBERS, play, has_private_series=True
)

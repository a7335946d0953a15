"""A clinic monitors two patients. One ends the insurer's access, and then has everything erased."""

import secrets
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from twinledger.client import Code, Ledger, Permission, Samples
from twinledger.demos.patient.recording import WINDOW_SECONDS, Window, load_windows
from twinledger.demos.stage import ACCEPTED, PATIENCE_SECONDS, Ending, Figure, Stage, Story
from twinledger.ledger.errors import suppress_codes

MEMBERS: Final = ("clinic", "insurer", "maker")
DOCTOR: Final = "clinic/doctor"
MONITOR: Final = "clinic/monitor"
ASSESSOR: Final = "insurer/assessor"
SALES: Final = "insurer/sales"
INSURED: Final = f"identity:{ASSESSOR}"
PULSE: Final = "telemetry/pulse"
_REFUSALS: Final = (
    Code.SERIES_IS_PRIVATE,
    Code.SERIES_ERASED,
    Code.TWIN_NOT_FOUND,
    Code.ACCESS_DENIED,
)


@dataclass(frozen=True, slots=True)
class Patient:
    """A person, a twin whose id says nothing about them, and their part of the recording."""

    name: str
    twin: str
    windows: Sequence[Window]


async def play(stage: Stage) -> Ending:
    """Plays the story."""
    windows = load_windows()[: 6 if stage.short else None]
    half = len(windows) // 2
    ada = Patient("Ada Example", f"patient-{secrets.token_hex(4)}", windows[:half])
    ben = Patient("Ben Sample", f"patient-{secrets.token_hex(4)}", windows[half:])
    await stage.admit(
        {DOCTOR: "operator", MONITOR: "device", ASSESSOR: "operator", SALES: "operator"}
    )
    doctor, monitor = await stage.connect(DOCTOR), await stage.connect(MONITOR)
    clinic = await stage.connect("clinic/admin")

    with stage.step("Two patients are admitted, and consent to a year of sharing with the insurer"):
        await clinic.models.add(Path(__file__).with_name("models.json"))
        for patient in (ada, ben):
            await clinic.twins.create(
                patient.twin,
                model="dtmi:clinic:Patient;1",
                set={"fullName": patient.name},
                readers=[],
            )
            await _consent(clinic, patient, until=datetime.now(UTC) + timedelta(days=365))
        stage.say(f"The ledger knows them as {ada.twin} and {ben.twin}. Only the clinic has names.")

    with stage.step("The monitor reports each pulse to the clinic and the insurer's assessor"):
        shared = ada.windows[: 2 * len(ada.windows) // 3]
        await _report(monitor, ada, shared)
        await _report(monitor, ben, ben.windows)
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
        figures += await _end_consent(stage, clinic, monitor, ada, ada.windows[len(shared) :])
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


async def _consent(clinic: Ledger, patient: Patient, until: datetime) -> None:
    await clinic.access.grant(
        patient.twin, INSURED, [Permission.READ], path=PULSE, expires_at=until
    )


async def _report(monitor: Ledger, patient: Patient, windows: Sequence[Window]) -> None:
    """Sends a pulse for each window, dated as if the last had just ended."""
    await monitor.linearize()
    now = datetime.now(UTC)
    times = [now - timedelta(seconds=each * WINDOW_SECONDS) for each in range(len(windows))]
    pulses = Samples(reversed(times), [each.pulse for each in windows])
    await monitor.twins.record(patient.twin, {"pulse": pulses}, readers=[INSURED])


async def _end_consent(
    stage: Stage, clinic: Ledger, monitor: Ledger, patient: Patient, later: Sequence[Window]
) -> list[Figure]:
    await _consent(clinic, patient, until=datetime.now(UTC))
    expired = await _reads("after consent: the assessor reads", stage, ASSESSOR, patient, 0)
    stage.say("The insurer's node now refuses its assessor. But it still has the values.")
    await stage.run("twin", "unshare", patient.twin, "pulse", INSURED)
    await clinic.linearize()
    await clinic.content.holders(patient.twin, wait=True, timeout_seconds=PATIENCE_SECONDS)
    stage.say("So the clinic ends the sharing, and the insurer signs that it has destroyed them.")
    await monitor.linearize()
    for window in later:  # not dated back, or they would lie before the consent's end
        await monitor.twins.record(patient.twin, {"pulse": [(datetime.now(UTC), window.pulse)]})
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
        Figure("  her twin's id", _files_with(stage, patient.twin), note="the id stays for ever"),
        Figure("her history, checked offline", verdict, ACCEPTED),
    ]


async def _reads(name: str, stage: Stage, identity: str, patient: Patient, expected: int) -> Figure:
    """Counts the pulses that an identity can read and that are the ones in the recording."""
    reader, samples = await stage.connect(identity), Samples()
    await reader.linearize()
    with suppress_codes(*_REFUSALS):
        samples = await reader.twins.samples(patient.twin, "pulse")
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


STORY: Final = Story("Patient: who may see this pulse, and for how long?", MEMBERS, play, preview=3)

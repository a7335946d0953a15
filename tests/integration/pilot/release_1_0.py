"""Four companies found a consortium on release 1.0.0, and record a year of readings."""

import json
from pathlib import Path

from tests.integration.pilot import readings
from tests.integration.pilot.companies import Pilot, patient
from tests.integration.pilot.crashes import FOLLOWER
from tests.integration.pilot.readings import days_ago, measured
from tests.support.releases.programs import Program, program
from twinledger.devnet.control import LEADER

PACK = "dtmi:utility:Pack;1"
TWINS = {"utility": "pack-7", "maintenance": "lift-2", "sensors": "probe-4", "regulator": "gauge-9"}
VISITS = {(375, 301): 98.5, (300, 151): 91.25, (150, 6): 88.0}
"""The first and last day of the readings that are recorded together, and the pack's capacity."""
SLIP_AT, SLIP = days_ago(340, 8, 20), 1925.0

_MODEL = {
    "@context": "dtmi:dtdl:context;3",
    "@id": PACK,
    "@type": "Interface",
    "contents": [
        {"@type": "Telemetry", "name": "temperature", "schema": "double"},
        {"@type": "Telemetry", "name": "current", "schema": "double"},
        {"@type": "Property", "name": "capacity", "schema": "double"},
        {"@type": "Property", "name": "installed", "schema": "boolean"},
    ],
}


def record_earlier_blocks(release: Path, folder: Path) -> None:
    """Founds the consortium ten months ago, and runs it again five months ago."""
    (folder / "pack.json").write_text(json.dumps(_MODEL))
    for number, days in enumerate([*VISITS][:-1]):
        with program(release, folder, seconds_ago=(days[1] - 1) * 86_400) as then:
            then.run("devnet up --nodes 4 --dir D --detach --no-mirror")
            if number == 0:
                then.run(patient("model add pack.json"))
                for member, twin in TWINS.items():
                    then.run(patient(f"twin create {twin} --model {PACK} --as {member}/admin"))
                then.run(patient("identity add maintenance/mirror --role auditor"))
            record_readings(then, folder, days)
            then.run("devnet down --dir D")


def take_snapshots_often(pilot: Pilot) -> None:
    """So a newcomer fetches a snapshot, as on any ledger of that age."""
    for node in pilot.layout.nodes:
        with (pilot.layout.node_folder(node) / "node.toml").open("a") as settings:
            settings.write("\n[storage]\nsnapshot_every = 500\n")


def record_readings(user: Program, folder: Path, days: tuple[int, int]) -> None:
    for member, twin in TWINS.items():
        values = measured(twin, *days)
        if twin == "pack-7" and SLIP_AT in values:
            values[SLIP_AT] = SLIP
        readings.write_csv(folder / "log.csv", values)
        user.run(patient(f"twin record {twin} temperature --csv log.csv --as {member}/admin"))
    user.run(patient(f"twin set pack-7 capacity={VISITS[days]}"))


def work(pilot: Pilot) -> None:
    with pilot.crashes.meanwhile(LEADER):
        record_readings(pilot.installed, pilot.folder, [*VISITS][-1])
    pilot.crashes.crash(FOLLOWER)
    pilot.await_mirror_now()

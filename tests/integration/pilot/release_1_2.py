"""On this release, the maintenance company ships boxes and keeps readings private.

The sensors' company and the regulator carry the boxes, and the utility buys one.
"""

import json
import signal
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

from tests.integration.pilot import readings
from tests.integration.pilot.companies import Pilot
from tests.integration.pilot.crashes import FOLLOWER
from tests.integration.pilot.readings import Readings, days_ago, measured
from tests.integration.pilot.writers import ThreadWriter
from tests.support.cli.user import until
from tests.support.mirror.mirror_run import MirrorRun
from tests.support.nodes.single_node import free_address
from tests.support.releases.connector import ReleasedConnector
from tests.support.releases.programs import Program
from twinledger.devnet.control import LEADER

OWNER = "--as maintenance/admin"
BOX = "dtmi:maintenance:Box;1"
MISREAD_AT, REREAD = days_ago(4, 14, 20), 17.75
LATE = {days_ago(4, 11): 21.125}
VISITED_AT = days_ago(4, 9)
KEPT_SECRET, ERASED_SECRET = "Zoe Quartermain", "Ann Oxenford"

_BLOCKS_FOR_VOTING = 500
_TRIP = {"07:40": 5.0, "08:30": 5.5, "09:30": 5.25, "09:40": 9.5, "09:55": 11.0, "10:10": 13.0}
_TRIP |= {"10:20": 12.25, "10:30": 5.0, "10:40": 4.75}
_MODEL = {
    "@context": "dtmi:dtdl:context;3",
    "@id": BOX,
    "@type": "Interface",
    "contents": [
        {"@type": "Telemetry", "name": "temperature", "schema": "double"},
        {"@type": "Property", "name": "quality", "schema": "string"},
    ],
}
_RULES = {
    "cold": f"""for model "{BOX}" follows the twin ends only with maintenance, utility
        protects readings, results, alarms writes without a grant
        when temperature > 8 for 30m then raise excursion set quality = "quarantined"
    """,
    "warm": 'for twin "box-2" when telemetry.temperature > 8 for 30m then raise warm',
}


def on_trip(clock: str) -> datetime:
    return days_ago(2, *map(int, clock.split(":")))


def meter_time(number: int) -> datetime:
    """Returns the time of a writer's sample, which is on a day that the story seals."""
    return days_ago(1) + timedelta(seconds=number)


TRIP: Readings = {on_trip(clock): value for clock, value in _TRIP.items()}
PEAK: Readings = {on_trip("10:05"): 14.5}
"""A reading that is sent after all the others."""


def private_temperatures_of_lift() -> Readings:
    """Returns what the lift's series must hold in the end, after its public year."""
    return measured("lift-2", 5, 3) | {MISREAD_AT: REREAD} | LATE


def admit_gateway(pilot: Pilot) -> Path:
    """Returns the key of the device that records the boiler's readings."""
    pilot.type("twin create boiler-1\nidentity add utility/line-1 --role device")
    return pilot.folder / "D/keys/utility.line-1.key"


def check_released_verifier(pilot: Pilot, released: Program) -> None:
    """Both releases verify what either of them proves."""
    chain_id = pilot.layout.chain_id.hex()
    for prover in (released, pilot.installed):
        (pilot.folder / "probe.proof").unlink(missing_ok=True)
        pilot.type("twin prove probe-4 --out probe.proof --as sensors/admin", prover)
        for verifier in (released, pilot.installed):
            assert "PROVEN" in verifier.run(f"verify probe.proof --chain-id {chain_id}")


def vote_for_protocol_3(pilot: Pilot) -> None:
    """The default height lies as far ahead as the writers have come, which would take minutes."""
    height = pilot.answer("consortium show")["height"] + _BLOCKS_FOR_VOTING
    pilot.type(f"consortium propose protocol 3 {height}")
    pilot.vote(2)
    with pilot.crashes.meanwhile(LEADER):
        pilot.type("consortium activate")


def private_writer(pilot: Pilot, ledger: Any) -> ThreadWriter:
    """Returns a writer of this release. Two of its three readers' nodes are always up."""
    pilot.type(f"twin create meter-3 {OWNER}")
    readers = ["member:sensors", "member:utility"]
    for reader in readers:
        pilot.type(f"access grant meter-3 {reader} read {OWNER}")
    ledger.linearize()
    return ThreadWriter(
        lambda it: ledger.twins.record("meter-3", {"flow": [(meter_time(it), it)]}, readers=readers)
    )


def work(pilot: Pilot, mirror: MirrorRun, connector: ReleasedConnector) -> None:
    record_in_private(pilot)
    seal_and_correct(pilot)
    connector.stop(signal.SIGKILL)
    erase_badge(pilot, mirror)
    connector.start()
    pack_boxes(pilot)
    carry_boxes(pilot)
    read_loggers(pilot)
    sell_box(pilot)
    make_evidence(pilot)


def record(pilot: Pilot, series: str, values: dict[datetime, Any], options: str = OWNER) -> None:
    readings.write_csv(pilot.folder / "log.csv", values)
    pilot.type(f"twin record {series} --csv log.csv {options}")


def record_in_private(pilot: Pilot) -> None:
    """The lift's series of release 1.0.0 goes on in private. The mirror may not read the gauge."""
    with pilot.crashes.meanwhile("utility-1"):
        pilot.type(f"access grant lift-2 member:utility read {OWNER}")
        pilot.type(f"twin create cabin-2 {OWNER}")
        for_utility = f"--for member:utility {OWNER}"
        record(pilot, "lift-2 temperature", measured("lift-2", 5, 3), for_utility)
        record(pilot, "cabin-2 noise", measured("noise", 5, 3), f"--for all {OWNER}")
        for series, name in (("badge", ERASED_SECRET), ("mechanic", KEPT_SECRET)):
            record(pilot, f"cabin-2 {series}", {VISITED_AT: name}, for_utility)
        for_sensors = "--for member:sensors --as regulator/admin"
        record(pilot, "gauge-9 current", measured("drift", 5, 3), for_sensors)


def seal(pilot: Pilot) -> None:
    pilot.type(f"mirror seal --dir mirror {OWNER}")


def seal_and_correct(pilot: Pilot) -> None:
    with pilot.crashes.meanwhile("maintenance-1"):
        seal(pilot)
    with pilot.crashes.meanwhile(LEADER):
        at = MISREAD_AT.isoformat()
        pilot.type(f"twin correct lift-2 temperature {at} {REREAD} --reason misread {OWNER}")
        record(pilot, "lift-2 temperature", LATE)


def erase_badge(pilot: Pilot, mirror: MirrorRun) -> None:
    """The badge shares a seal with other series. Its other holder and the mirror are down."""
    mirror.stop(signal.SIGKILL)
    with pilot.crashes.down("utility-1"):
        pilot.type(f"twin erase cabin-2 badge --yes {OWNER}")
    mirror.start()
    pilot.type(f"content status cabin-2 --wait --proof erased.proof {OWNER}")


def pack_boxes(pilot: Pilot) -> None:
    """A contract binds box-1, which gets a label. Each carrier may read its own leg of box-2."""
    (pilot.folder / "box.json").write_text(json.dumps(_MODEL))
    for name, text in _RULES.items():
        (pilot.folder / f"{name}.rule").write_text(f"rule {name} {text}\n")
    lines = f"""
        model add box.json
        twin create box-1 --model {BOX} quality=good
        twin create box-2
        twin create pallet-1
        twin relate pallet-1 contains box-1
        twin relate pallet-1 contains box-2
        rule add cold.rule --accept
        rule add warm.rule --accept
        twin share box-2 temperature custodian --make-private
    """
    with pilot.crashes.meanwhile(FOLLOWER):
        pilot.type("\n".join(f"{line} {OWNER}" for line in lines.strip().splitlines()))
    pilot.await_mirror_now()
    address = free_address()
    pilot.type(f"""
        publish address --url http://{address} --listen {address} --dir mirror {OWNER}
        publish add {BOX} --values quality --yes --dir mirror {OWNER}
        twin qr --model {BOX} --out labels.csv --dir mirror {OWNER}
    """)


def import_event(pilot: Pilot, member: str, step: str, **fields: Any) -> None:
    event = {"type": "ObjectEvent", "action": "OBSERVE", "bizStep": step, **fields}
    event |= {"eventTime": on_trip("08:00").isoformat(), "eventTimeZoneOffset": "+01:00"}
    event["epcList"] = ["urn:twinledger:twin:pallet-1"]
    (pilot.folder / f"{step}.json").write_text(json.dumps(event))
    parties = "--party 9521234000006=maintenance --party 9521235000005=sensors"
    pilot.type(f"import {step}.json {parties} --yes --as {member}/admin")


def carry_boxes(pilot: Pilot) -> None:
    """The first hand-over comes as EPCIS events, and the second is typed."""
    giver, receiver = (f"urn:epc:id:pgln:{each}.00000" for each in (9521234, 9521235))
    with pilot.crashes.meanwhile(LEADER):
        import_event(
            pilot,
            "maintenance",
            "shipping",
            sourceList=[{"type": "possessing_party", "source": giver}],
            destinationList=[{"type": "possessing_party", "destination": receiver}],
        )
        import_event(
            pilot, "sensors", "receiving", readPoint={"id": "https://id.gs1.org/414/9521235000005"}
        )
    with pilot.crashes.meanwhile("regulator-1"):
        at = on_trip("10:00").isoformat()
        pilot.type(f"twin hand-over pallet-1 regulator --with-parts --at {at} --as sensors/admin")
        accept(pilot, "regulator", "--reservation 'arrived warm'")


def accept(pilot: Pilot, member: str, options: str = "") -> None:
    """Approves the only open approval, with the alarms that it shows."""
    who = f"--as {member}/admin"
    (approval,) = pilot.answer(f"approval list {who}")["approvals"]
    shown = pilot.answer(f"approval show {approval['number']} {who}")
    if "seen" in shown:
        options += f" --seen {shown['seen']}"
    pilot.type(f"approval approve {approval['number']} {options} {who}")


def read_loggers(pilot: Pilot) -> None:
    readings.write_logger_table(pilot.folder / "trip.csv", TRIP)
    with pilot.crashes.meanwhile("sensors-1"):
        for box in ("box-1", "box-2"):
            options = f"--rename Temp=temperature --zone {readings.ZONE} --yes {OWNER}"
            pilot.type(f"import trip.csv --twin {box} {options}")
    until(lambda: len(alarms_of_boxes(pilot)) == 2, "the alarms of both boxes")
    with pilot.crashes.meanwhile("maintenance-1"):
        record(pilot, "box-2 temperature", PEAK)
        record(pilot, "box-1 temperature", PEAK, f"--ask --reason 'read late' {OWNER}")
        accept(pilot, "utility")  # the contract protects the readings
    pilot.await_mirror_now()


def alarms_of_boxes(pilot: Pilot) -> dict[str, Any]:
    alarms = pilot.answer(f"alarm list --dir mirror {OWNER}")["items"]
    return {it["newest"]["twin"]: it for it in alarms if it["newest"]["twin"].startswith("box-")}


def sell_box(pilot: Pilot) -> None:
    with pilot.crashes.meanwhile(LEADER):
        pilot.type(f"access transfer box-1 utility --ask --reason 'order 4712' {OWNER}")
        accept(pilot, "utility")
    pilot.type(f"publish labels {BOX} --values quality --yes")


def make_evidence(pilot: Pilot) -> None:
    """The buyer proves the public alarm, and the owner the private one."""
    pilot.await_mirror_now()
    with pilot.crashes.meanwhile(FOLLOWER):
        pilot.type(f"""
            twin evidence box-1 --alarm excursion --out box-1.proof --yes --dir mirror
            twin evidence box-2 --alarm warm --out box-2.proof --yes --dir mirror {OWNER}
        """)

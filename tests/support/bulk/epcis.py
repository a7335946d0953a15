"""Makes EPCIS events and documents for tests."""

import json
from itertools import count
from pathlib import Path

from twinledger.plugins.epcis.documents.events import read_event
from twinledger.plugins.epcis.documents.facts import facts_of

GLNS = {"maker": "9521234000006", "polar": "9521235000005", "swift": "9521236000004"}
PARTIES = {gln: member for member, gln in GLNS.items()}
_NUMBERS = count(1)


def new_box():
    """Returns the EPC and the twin of a thing that no test has used."""
    number = next(_NUMBERS)
    return f"urn:epc:id:sgtin:9521234.000001.{number}", f"sgtin:09521234000013.{number}"


def time(hour):
    return f"2026-03-02T{hour:02}:00:00Z"


def event(hour, kind="ObjectEvent", **fields):
    action = {} if kind == "TransformationEvent" else {"action": "OBSERVE"}
    return (
        {"type": kind, "eventTime": time(hour), "eventTimeZoneOffset": "+00:00"} | action | fields
    )


def packing(hour, parent, *children, action="ADD", **fields):
    contents = {"parentID": parent, "childEPCs": [*children]}
    return event(hour, "AggregationEvent", action=action, **contents, **fields)


def passage(hour, step, epc, giver, receiver):
    def side(name, member):
        return [{"type": "possessing_party", name: f"https://id.gs1.org/417/{GLNS[member]}"}]

    sides = {"sourceList": side("source", giver), "destinationList": side("destination", receiver)}
    return event(hour, epcList=[epc], bizStep=step, **sides)


def measuring(hour, epc, values, unit="CEL", **fields):
    """Returns an event with temperatures, which are given by their hours."""
    reports = [
        {"type": "Temperature", "time": time(at), "value": value, "uom": unit}
        for at, value in values.items()
    ]
    return event(hour, epcList=[epc], sensorElementList=[{"sensorReport": reports}], **fields)


def declared(wrong):
    return wrong | {"errorDeclaration": {"declarationTime": time(23), "reason": "incorrect_data"}}


def document(folder: Path, *events, **fields) -> Path:
    content = {
        "@context": ["https://ref.gs1.org/standards/epcis/2.0.0/epcis-context.jsonld"],
        "type": "EPCISDocument",
        "schemaVersion": "2.0",
        "creationDate": time(23),
        "epcisBody": {"eventList": [*events]},
    }
    path = folder / f"events-{next(_NUMBERS)}.json"
    path.write_text(json.dumps(content | fields), encoding="utf-8")
    return path


def record_facts(ledger, *events):
    """Records the facts of events by hand, and changes no state."""
    for each in map(read_event, events):
        for twin_id, fact in facts_of(each, with_properties=True):
            ledger.twins.record(twin_id, {"epcis": [(fact.time_us, dict(fact.entries))]})


def doubts(plan):
    codes = ("DOUBTFUL_FACT", "NOT_RESTORED")
    return " ".join(str(each) for each in plan.warnings if each.code in codes)


def related(site, twin_id, name="contains"):
    twin = site.client().twins.get(twin_id)
    return {each.target_id for each in twin.relationships if each.name == name}


def export(ledger, path, **options):
    """Returns the exported events, and the kinds of things that were left out."""
    result = ledger.export(path, format="epcis", force=True, **options)
    events = json.loads(path.read_text(encoding="utf-8"))["epcisBody"]["eventList"]
    return events, {each.kind for each in result.left_out}

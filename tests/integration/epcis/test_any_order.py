"""Random events, imported in random files and order, give what a plain replay of them gives."""

import json
import random
from itertools import pairwise

import pytest

from tests.support.bulk.epcis import declared, document, event, measuring, new_box, packing
from twinledger import testing
from twinledger.client import Permission

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")


def random_events(chance, epcs, count):
    """Returns events with distinct hours. A thing only goes into one that is listed before it."""
    events = []
    for hour in range(1, count + 1):
        at = chance.randrange(len(epcs) - 2)
        children = chance.sample(epcs[at + 1 :], chance.randint(1, 2))
        state = chance.choice([{}, *({"disposition": it} for it in ("active", "damaged", "lost"))])
        readings = {it: float(it) for it in chance.sample(range(4), 2)}
        choices = [
            packing(hour, epcs[at], *children, **state),
            packing(hour, epcs[at], *children, action="OBSERVE"),
            packing(hour, epcs[at], *children, action="DELETE", **state),
            packing(hour, epcs[at], action="DELETE"),
            measuring(hour, chance.choice(epcs), readings, **state),
            event(hour, "TransformationEvent", inputEPCList=children, outputEPCList=[epcs[at]]),
        ]
        events += chance.choices(choices, weights=(5, 1, 2, 1, 4, 1))
    return events


def replayed(events, ids):
    """Returns the relationships, properties and samples after events in the order of time."""
    parents, origins, properties, samples = {}, set(), {}, set()
    for each in events:
        parent, children = each.get("parentID"), each.get("childEPCs", [])
        if parent and each["action"] != "DELETE":
            parents |= dict.fromkeys(children, parent)
        elif parent:
            leaving = children or [*parents]
            parents = {it: at for it, at in parents.items() if at != parent or it not in leaving}
        origins |= {(each["outputEPCList"][0], it) for it in each.get("inputEPCList", ())}
        for epc in each.get("epcList") or [parent, *children] if "disposition" in each else ():
            properties[ids[epc]] = {"disposition": each["disposition"]}
        for element in each.get("sensorElementList", ()):
            samples |= {(ids[each["epcList"][0]], it["value"]) for it in element["sensorReport"]}
    links = {(ids[at], "contains", ids[it]) for it, at in parents.items()}
    return (
        links | {(ids[it], "madeFrom", ids[at]) for it, at in origins},
        properties,
        sorted(samples),
    )


def state_of(ledger):
    twins = [*ledger.twins.list(prefix="sgtin:")]
    series = [(it.id, each.name) for it in twins for each in (*it.series, *it.private_series)]
    measured = [twin_id for twin_id, name in series if name == "temperature"]
    return (
        {(it.id, each.name, each.target_id) for it in twins for each in it.relationships},
        {it.id: it.reported for it in twins if it.reported},
        sorted(
            (it, each) for it in measured for _, each in ledger.twins.samples(it, "temperature")
        ),
    )


def forge(site, chance, ids):
    """Records random facts as a member that may only record telemetry."""
    present = [each.id for each in site.client().twins.list(prefix="sgtin:")]
    for twin_id in chance.sample(present, min(2, len(present))):
        action, other = {"action": chance.choice(["ADD", "DELETE"])}, chance.choice(ids)
        fact = chance.choice(
            [
                {"disposition": chance.choice(["active", "damaged", "lost"])},
                action | {"relationship": "contains", "target": other},
                {"action": "DELETE", "relationship": "contains"},
                action | {"parent": other},
            ]
        )
        time_us = 1_772_411_400_000_000 + chance.randrange(20) * 3_600_000_000
        site.client("polar/admin").twins.record(twin_id, {"epcis": [(time_us, fact)]})


def compare(seed, folder, count, *, is_forged=False):
    chance, ids = random.Random(seed), dict(new_box() for _ in range(5))
    events = random_events(chance, [*ids], count)
    wrong = chance.sample(events, count // 3)
    entries = [*events, *map(declared, wrong), *chance.sample(events, 2)]
    chance.shuffle(entries)
    cuts = [0, *sorted(chance.sample(range(1, len(entries)), count // 2)), len(entries)]
    files = [document(folder, *entries[a:b]) for a, b in pairwise(cuts)]
    with testing.TestLedger(["maker", "polar"], protocol=3) as site:
        ledger = site.client()
        ledger.access.grant_fleet("sgtin", "member:polar", [Permission.WRITE], path="telemetry")
        for path in files:
            ledger.imports.load(path)
            if is_forged:
                forge(site, chance, [*ids.values()])
        assert state_of(ledger) == replayed([it for it in events if it not in wrong], ids)
        for path in files:
            assert str(ledger.imports.plan(path).new) == "nothing"
        ledger.export(path := folder / f"export-{seed}.json", format="epcis")
    exported = json.loads(path.read_text(encoding="utf-8"))["epcisBody"]["eventList"]
    assert sorted(exported, key=json.dumps) == sorted(
        [*events, *map(declared, wrong)], key=json.dumps
    )


@pytest.mark.parametrize("seed", range(2))
def test_the_state_and_the_export_depend_on_the_events_alone(seed, tmp_path):
    compare(seed, tmp_path, 12)


@pytest.mark.parametrize("seed", range(2, 4))
def test_facts_of_a_writer_without_the_right_change_no_outcome(seed, tmp_path):
    compare(seed, tmp_path, 12, is_forged=True)

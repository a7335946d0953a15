"""Versions of results, in any files and any order, end as a plain model of them says."""

import random
from collections import Counter
from datetime import datetime

import pytest

from tests.support.bulk.fhir import code, observation, patient, resources_in, write_ndjson
from tests.support.lengths import only_full

PATIENTS = ("p1", "p2")
TESTS = ("8867-4", "9279-1")
TIMES = ("2026-03-01T08:00:00Z", "2026-03-01T09:00:00+01:00", "2026-03-02T10:30:00Z")
"""The first two are one instant."""


def history(chance, result_id):
    """Yields the versions of one result, oldest first. Few choices make many collisions."""
    choices = {"value": (60, 61, 61.5), "time": TIMES, "test": TESTS, "patient": PATIENTS}
    state = {key: chance.choice(each) for key, each in choices.items()}
    for number in range(1, chance.randint(2, 5)):
        yield observation(
            result_id,
            state["value"],
            f"Patient/{state['patient']}",
            meta={"versionId": str(number)},
            identifier=[{"system": "https://lab.example", "value": result_id}],
            status=chance.choice(("amended", "amended", "cancelled")) if number > 1 else "final",
            code=code(state["test"]),
            effectiveDateTime=state["time"],
        )
        for key in chance.sample([*choices], 2):
            state[key] = chance.choice(choices[key])


def expected_samples(newest):
    return Counter(
        (
            each["subject"]["reference"],
            "http://loinc.org|" + each["code"]["coding"][0]["code"],
            datetime.fromisoformat(each["effectiveDateTime"]).timestamp(),
            each["valueQuantity"]["value"],
        )
        for each in newest
        if each["status"] != "cancelled"
    )


def stored_samples(clinic):
    return Counter(
        (f"Patient/{patient_id}", twin.reported[series.name]["code"], time_us / 1e6, value)
        for patient_id, twin in clinic.twins().items()
        for series in twin.private_series
        for time_us, value in clinic.ledger.twins.samples(twin.id, series.name)
    )


@pytest.mark.parametrize("seed", [0, *only_full([1, 2, 3])])
def test_the_newest_version_of_each_result_counts_whatever_the_order(clinic, seed):
    chance = random.Random(seed)
    histories = [[*history(chance, f"o{number}")] for number in range(6)]
    patients, newest = [*map(patient, PATIENTS)], [each[-1] for each in histories]
    resources = [*patients, *(it for each in histories for it in each)]
    resources += chance.sample(resources, 3)
    chance.shuffle(resources)
    for number in range(count := chance.randint(2, 5)):
        clinic.load(*resources[number::count])
    assert stored_samples(clinic) == expected_samples(newest)
    expected = write_ndjson(clinic.folder / "expected.ndjson", *patients, *newest)
    assert resources_in(clinic.export("out.ndjson")[0]) == resources_in(expected)
    assert clinic.plan(*resources).new.total == 0

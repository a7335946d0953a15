"""One ledger of protocol 3 in this process; each test uses twins of its own."""

from itertools import count

import pytest

from twinledger import testing
from twinledger.client import Permission, Role

_NUMBERS = count()
_MODEL = {
    "@context": "dtmi:dtdl:context;3",
    "@id": "dtmi:clinic:Bed;1",
    "@type": "Interface",
    "contents": [
        {"@type": "Telemetry", "name": "pulse", "schema": "integer"},
        {"@type": "Telemetry", "name": "heat", "schema": "double"},
        {"@type": "Telemetry", "name": "word", "schema": "string"},
    ],
}


@pytest.fixture(scope="package")
def site():
    with testing.TestLedger(["clinic", "insurer", "maker"], protocol=3) as made:
        made.admit("clinic/gateway", Role.OPERATOR)
        made.admit("maker/monitor", Role.DEVICE)
        made.client().models.add(_MODEL)
        made.client().access.grant_fleet(_MODEL["@id"], "member:insurer", [Permission.READ])
        yield made


@pytest.fixture
def clinic(site):
    return site.client()


@pytest.fixture
def new_twin(clinic):
    def create(model=_MODEL["@id"]):
        twin_id = f"bed-{next(_NUMBERS)}"
        clinic.twins.create(twin_id, model=model)
        return twin_id

    return create


@pytest.fixture
def twin(new_twin):
    return new_twin()

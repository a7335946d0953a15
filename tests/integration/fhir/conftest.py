"""One ledger of protocol 3 in this process; each test imports under a source of its own."""

from itertools import count

import pytest

from tests.support.bulk.fhir_clinic import Clinic
from twinledger import testing

_NUMBERS = count()


@pytest.fixture(scope="package")
def site():
    with testing.TestLedger(["clinic", "insurer", "maker"], protocol=3) as made:
        yield made


@pytest.fixture
def clinic(site, tmp_path):
    return Clinic(site.client(), tmp_path, f"s{next(_NUMBERS)}")

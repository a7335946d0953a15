"""One ledger of protocol 3 in this process; each test uses twins of its own."""

from itertools import count

import pytest

from twinledger import testing

_NUMBERS = count()


@pytest.fixture(scope="package")
def site():
    with testing.TestLedger(["maker", "polar", "swift"], protocol=3) as made:
        for name in ("maker/dock", "polar/driver", "swift/driver"):
            made.admit(name)
        yield made


@pytest.fixture
def new_twin(site):
    def create(**values):
        twin_id = f"box-{next(_NUMBERS)}"
        site.client().twins.create(twin_id, set=values)
        return twin_id

    return create


@pytest.fixture
def box(new_twin):
    return new_twin(lot="L1", price=900)

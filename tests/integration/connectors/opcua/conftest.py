"""One ledger and one of asyncua's servers in this process; each test has a machine of its own."""

import pytest

from tests.support.connectors.opcua import GATEWAY, Plc, loop_in_thread
from twinledger import testing
from twinledger.client import Role
from twinledger.plugins.opcua import subscription


@pytest.fixture(scope="module")
def site():
    with testing.TestLedger(["clinic", "insurer"], protocol=3) as made:
        made.admit(GATEWAY, Role.DEVICE)
        yield made


@pytest.fixture(scope="module")
def plc():
    with loop_in_thread() as run:
        made = Plc(run)
        yield made
        run(made.server.stop())


@pytest.fixture(autouse=True)
def _quick_publishing(monkeypatch):
    monkeypatch.setattr(subscription, "PUBLISHING_SECONDS", 0.05)

"""One ledger in this process. Tests that are marked `full` get a real Kafka, the others a mock."""

import pytest

from tests.support import engines
from tests.support.connectors.kafka import GATEWAY, MockKafka, Plant
from twinledger import testing
from twinledger.client import Role
from twinledger.plugins.kafka import running


@pytest.fixture(scope="module")
def site():
    with testing.TestLedger(["clinic", "insurer"], protocol=3) as made:
        made.admit(GATEWAY, Role.DEVICE)
        yield made


@pytest.fixture(scope="module")
def real_kafka(tmp_path_factory):
    settings = {"log.cleaner.backoff.ms": 200}
    with engines.kafka(tmp_path_factory.mktemp("kafka"), secure=True, settings=settings) as broker:
        yield broker


@pytest.fixture
def kafka(request, monkeypatch):
    is_full = request.node.get_closest_marker("full")
    return request.getfixturevalue("real_kafka") if is_full else MockKafka(monkeypatch)


@pytest.fixture
def plant(site, kafka, tmp_path, monkeypatch):
    monkeypatch.setattr(running, "_REVIEW_SECONDS", 2.0)
    return Plant(site, kafka, tmp_path)

"""The fake node of these tests serves a `RecordingLedger`."""

from collections.abc import Iterator

import pytest

from tests.support.client.fake_node import GIVE_UP_SECONDS, FakeNode
from tests.unit.client.recording.recorded import RecordingLedger
from twinledger.client.connection import attempts


@pytest.fixture
def chain() -> RecordingLedger:
    return RecordingLedger()


@pytest.fixture
def node(chain: RecordingLedger, monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeNode]:
    monkeypatch.setattr(attempts, "LATE_SECONDS", GIVE_UP_SECONDS)
    made = FakeNode(chain)
    yield made
    made.stop()

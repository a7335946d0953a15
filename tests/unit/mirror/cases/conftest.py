"""A ledger of trips, and the answers of its evidence."""

import re
from contextlib import closing

import pytest

from tests.support.clients.verifiers import verifiers as verifiers  # noqa: PLC0414
from tests.support.mirror.evidence import facts
from tests.support.mirror.trips import Trips

IMPORTED = re.compile(
    r"( The rule was set after the readings\.)?( Readings recorded [^.]+\.)? As of [^.]+\.$"
)


@pytest.fixture(scope="module")
def trips(tmp_path_factory):
    with closing(Trips(tmp_path_factory.mktemp("trips") / "mirror.sqlite")) as trips:
        yield trips


@pytest.fixture
def answer(trips, verifiers):
    """Returns a case's answer, which both verifiers must give in the same words.

    It comes without the ending that all imported history has.
    """

    def of(case, chain=trips):
        assert verifiers.agreed([chain.file(case)]) == {"PROVEN": 1}
        assert len(facts(case)["answer"].split()) <= 53
        text, count = IMPORTED.subn("", facts(case)["answer"])
        assert count == 1
        return text

    return of

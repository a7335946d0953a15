"""Version 10 of the mirror's tables lists the events that it holds as open alarms."""

import pytest

from tests.support.execution.ruling import MODEL, adopted, definition
from tests.support.mirror.earlier import ask, downgrade
from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.story import opened
from tests.support.servers.postgres import database_url, postgres  # noqa: F401 - fixtures
from twinledger.client import operations as op
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.migrations import to_10


@pytest.mark.slow
def test_earlier_events_of_people_and_rules_become_open_alarms(database_url, monkeypatch):  # noqa: F811
    monkeypatch.setattr(to_10, "_EVENTS_AT_ONCE", 2)  # so that a step ends within a transaction
    with Mirrored(database_url) as mirrored:
        mirrored.run(*adopted(definition("when heat > 8 then raise hot(heat)", "heat")))
        mirrored.run(op.create_twin("a", model=MODEL, set={"heat": 9.5}))
        mirrored.run(*(op.raise_event("a", "door", each) for each in range(3)))
        mirrored.run(op.raise_event("a", "hot"))
    downgrade(database_url, 5)
    with opened(database_url) as (database, _):
        assert check(database).findings == ()
    query = "SELECT name, rule, json FROM v_alarms WHERE NOT closed ORDER BY version"
    assert ask(database_url, query) == [
        ("hot", "utility/heat", "9.5"),
        *(("door", "", each) for each in "012"),
        ("hot", "", None),
    ]

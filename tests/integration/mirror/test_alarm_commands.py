"""`twinledger alarm`, with one node and its mirror in this process."""

import json
from collections.abc import Iterator

import pytest

from tests.support.cli.user import User
from tests.support.mirror.followed import Followed
from tests.support.nodes.previewing import Site
from tests.support.nodes.single_node import SingleNode
from twinledger.client import Effect, Identity, LedgerWarning, Permission, Role, alarms
from twinledger.client import operations as op
from twinledger.core.ledger.catalogue.steps import Step


@pytest.fixture(scope="module")
def site(tmp_path_factory) -> Iterator[Site]:
    with SingleNode(tmp_path_factory.mktemp("alarms")) as node:
        site = Site(node)
        site.upgrade()
        yield site


def raised(site: Site, twin: str, name: str, *values: object) -> None:
    """Creates a twin, whose versions from 2 on are these events."""
    with site.sync() as ledger:
        ledger.submit(op.create_twin(twin), *(op.raise_event(twin, name, it) for it in values))


def test_the_printed_command_closes_what_was_listed_and_no_later_alarm(site: Site, tmp_path):
    raised(site, "AHU 1/2", "too hot", 41, "\x1b[2J")
    folder = tmp_path / "mirror"
    user = User(TWINLEDGER_MIRROR__DIR=str(folder))
    with Followed(site.profile_file, folder) as mirror, site.sync() as ledger:

        def listed(*words: str) -> str:
            mirror.reaches(ledger.linearize())
            return user.type("alarm", "list", "--profile", site.profile_file, *words)

        seen = listed("--twin", "AHU 1/2")
        row = seen.splitlines()[1]
        assert (row.split("  ")[:2], row.split()[-1]) == (["AHU 1/2", "too hot"], "2")
        assert "\x1b" not in seen
        ledger.twins.raise_event("AHU 1/2", "too hot", 43)
        closed = user.follow(Step.CLOSE_ALARM, seen)
        assert "Closed 2 alarms" in closed
        assert "through version 3. 1 later one stays open." in closed
        again = site.fail("NO_OPEN_ALARM", "alarm", "close", "AHU 1/2", "too hot", "--through", 3)
        mirror.reaches(ledger.linearize())
        assert " 43 " in user.follow(Step.LIST_ALARMS, again)
        rest = site.type("alarm", "close", "AHU 1/2", "too hot", "--reason", "fan\nfixed", "--json")
        answer = json.loads(rest)
        assert (answer["count"], answer["is_exact"], answer["through_version"]) == (1, True, 5)
        assert "any alarm that you have not seen. The newest is dated" in answer["warnings"][0]
        assert listed("--closed").splitlines()[1].endswith('utility/admin  "fan\\nfixed"')
        assert "no such open alarm" in listed("--name", "too hot")
    assert 'close the alarms "too hot"' in site.type("twin", "history", "AHU 1/2")


def test_a_count_is_a_lower_bound_if_the_history_is_too_long(site: Site, monkeypatch):
    monkeypatch.setattr(alarms, "EXAMINED_MAX", 2)
    monkeypatch.setattr(alarms, "_UPDATES_AT_ONCE", 2)
    raised(site, "busy", "leak", 1, 2, 3)
    site.fail("VERSION_MISMATCH", "alarm", "close", "busy", "leak", "--through", 9)
    assert "at least 2:" in site.type("alarm", "close", "busy", "leak", "--through", 4)


def test_one_who_may_not_read_the_alarms_closes_them_without_a_count(site: Site):
    raised(site, "blind", "leak", 1)
    clerk = Identity.generate("utility/clerk")
    with site.sync() as ledger:
        ledger.identities.admit(clerk.name, clerk.public_key, Role.OPERATOR)
        rule = op.rule(
            f"identity:{clerk.name}", [Permission.READ], path="event", effect=Effect.REVOKE
        )
        ledger.submit(op.put_rule("blind", rule))
    with site.sync(clerk) as ledger, pytest.warns(LedgerWarning, match="have not seen"):
        closed = ledger.twins.close_alarm("blind", "leak")
    assert (closed.count, closed.is_exact, closed.through_version) == (0, False, 3)

"""The rights that a rule needs, and those that it lacks under some policies."""

import asyncio
from types import SimpleNamespace
from typing import Any

from tests.support.execution.ruling import definition
from twinledger.client import Permission, TwinPolicy
from twinledger.client.operations import rule as access_rule
from twinledger.client.plans.consequences.rule_rights import MissingRight, missing_rights
from twinledger.core.ledger.limits import WIDEST_LIMITS
from twinledger.core.twins.access_rules import read_rule
from twinledger.core.twins.records import Origin
from twinledger.core.twins.rules.needs import implied_rights, needs_of

READ, WRITE = Permission.READ, Permission.WRITE
FOLLOWING = "follows the twin require flow < related(feeds).most"


def missing(body: str, targets: dict[str, str], *readers: str) -> list[MissingRight]:
    """For maker's rule on utility's pump, which feeds some pipes, each related by one member."""
    feeds = [
        SimpleNamespace(
            name="feeds", target_id=key, origin=Origin(b"", (f"{by}/a",), None, 0, 0, 0)
        )
        for key, by in targets.items()
    ]
    pump: Any = SimpleNamespace(id="pump", owner="utility", relationships=feeds)
    rules = [access_rule(f"member:{each}:operator", [READ]) for each in readers]
    grants = tuple(read_rule(each, WIDEST_LIMITS) for each in rules)

    async def policy_of(twin_id: str) -> TwinPolicy:
        return TwinPolicy("utility" if twin_id == "pump" else "grid", grants, (), False, 0, ())

    return asyncio.run(missing_rights([pump], "maker/a@1", definition(body), policy_of, 0))


def test_the_second_edition_needs_no_right_to_read_its_twin_or_to_raise_an_event():
    actions = "then set a = 1 on feeds raise hot"
    assert needs_of(definition(f"when t > 8 {actions}")) == [
        ("", READ, "reported/t"),
        ("", READ, "relationship/feeds"),
        ("feeds", WRITE, "reported/a"),
        ("", WRITE, "event/hot"),
    ]
    assert implied_rights(definition(f"when t > 8 {actions}")) == []
    second = definition(f"when silent(u) && t > related(pipe).most for 1h {actions}(before.v)")
    assert needs_of(second) == [("pipe", READ, "reported/most"), ("feeds", WRITE, "reported/a")]
    assert [each.path for each in implied_rights(second)] == [
        *("reported/t", "reported/u", "reported/v"),
        *("relationship/pipe", "relationship/feeds", "event/hot"),
    ]


def test_an_action_on_each_twin_is_examined_on_the_first_ten():
    pipes = {f"pipe-{n:02}": "utility" for n in range(12)}
    lacking = missing("when hot then set a = 1 on each feeds", pipes)
    assert lacking == [MissingRight(each, "reported/a", WRITE, False) for each in [*pipes][:10]]


def test_a_related_value_must_be_readable_also_by_the_member_that_made_the_relationship():
    body, lack = "require flow < related(feeds).most", ("pipe", "reported/most", READ, False)
    assert missing(body, {"pipe": "garage"}) == [MissingRight(*lack)]
    assert missing(body, {"pipe": "garage"}, "maker", "utility") == [MissingRight(*lack, "garage")]
    assert missing(body, {"pipe": "garage"}, "maker", "garage") == []
    assert missing(body, {"pipe": "maker"}, "maker") == []
    assert missing(FOLLOWING, {"pipe": "garage"}, "maker", "utility") == []

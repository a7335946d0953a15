"""The next time at which a condition with `now` changes is found, also if it changes back."""

import pytest

from tests.support.execution.ruling import definition
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.limits import DAY_US, SECOND_US
from twinledger.core.twins.rules.deciding import Budget
from twinledger.core.twins.rules.expressions import read_expression
from twinledger.mirror.triggers.deadlines import next_change_us

MIDNIGHT_US = 20_000 * DAY_US
DUE = Timestamp(MIDNIGHT_US + 600 * SECOND_US)
VALUES = {"due": DUE, "dates": [Timestamp(MIDNIGHT_US + 45 * SECOND_US)], "text": "soon"}


def seconds_until_change(condition: str, work: int = 200_000) -> float:
    node = read_expression(definition(f"when {condition} then raise late").when.condition)
    time_us = next_change_us(
        node, lambda path: VALUES[path.partition("/")[2]], MIDNIGHT_US, Budget(work)
    )
    return (time_us - MIDNIGHT_US) / SECOND_US


@pytest.mark.parametrize(
    ("condition", "seconds"),
    [
        ("now > due", 600),
        ("due >= now", 600),
        ('now - due > duration("5m")', 900),
        ('now > due && now < due + duration("1s")', 600),
        ('abs(now - due) < duration("2s")', 598),
        ("int(now) == int(due)", 600),
        ("int(now) % 1800 >= 100 && int(now) % 1800 < 110", 100),
        ("int(now) / 300 % 12 in [1]", 300),
        ('(text == "soon" ? now : due) > due', 600),
        ("dates.exists(day, now > day)", 45),
        ("now - due > due - now", 60),
        ('string(now) == "never"', 60),
        ("int(now) % 2 > 5", 60),
        ('now > due + duration("30d")', 3600),
        ("now > text", 3600),
    ],
)
def test_it_returns_the_change_or_an_earlier_time_to_ask_again(
    condition: str, seconds: int
) -> None:
    assert seconds <= seconds_until_change(condition) <= seconds + 0.01


def test_a_condition_that_costs_too_much_to_bisect_is_asked_again_in_a_minute() -> None:
    assert seconds_until_change("now > due", work=50) == 60

"""A devnet's ports come from the configured range, and none is assigned twice."""

import pytest

from tests.support.ledger.refusals import refused
from twinledger.core.ledger.errors import Code
from twinledger.devnet.creation import PORTS_VARIABLE, free_ports


def test_ports_come_from_where_the_variable_says(monkeypatch):
    monkeypatch.setenv(PORTS_VARIABLE, "9300-9399")
    assert set(free_ports(8)) <= set(range(9300, 9400))


def test_a_port_that_was_given_away_is_not_given_again(monkeypatch):
    monkeypatch.setenv(PORTS_VARIABLE, "9400-9449")
    first = free_ports(20)
    assert not set(first) & set(free_ports(20))
    with refused(Code.ADDRESS_IN_USE):
        free_ports(20)


@pytest.mark.parametrize("named", ["", "9400", "9400-", "-9400", "9449-9400", "1-70000", "a-b"])
def test_an_invalid_port_range_is_refused(monkeypatch, named):
    monkeypatch.setenv(PORTS_VARIABLE, named)
    with refused(Code.CONFIG_INVALID):
        free_ports(1)

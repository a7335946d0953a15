"""The fixture `test_ledger`. pytest finds it by an entry point, with any installation."""

from collections.abc import Iterator
from typing import Any

import pytest

from twinledger import testing


def pytest_addoption(parser: pytest.Parser) -> None:
    """Adds the setting that names the members for all tests."""
    parser.addini("twinledger_members", "the members of the fixture test_ledger", type="args")


def pytest_configure(config: pytest.Config) -> None:
    """Registers the marker."""
    text = "twinledger(members, protocol): the arguments of the fixture test_ledger"
    config.addinivalue_line("markers", text)


@pytest.fixture
def test_ledger(request: pytest.FixtureRequest) -> "Iterator[testing.TestLedger]":
    """A new, running `twinledger.testing.TestLedger`.

    Its arguments come from the markers `twinledger` of the test, its class and its module. The
    default members are those of the setting `twinledger_members`.
    """
    arguments: dict[str, Any] = {}
    if members := request.config.getini("twinledger_members"):
        arguments["members"] = members
    for marker in reversed(list(request.node.iter_markers("twinledger"))):
        if marker.args:
            pytest.fail('write @pytest.mark.twinledger(members=["a", "b"])', pytrace=False)
        arguments |= marker.kwargs
    with testing.TestLedger(**arguments) as ledger:
        yield ledger

"""One set of tests for the clients in every language. The Python SDK's behaviour is the reference.

A test that takes `driver`, `client` or `twin` runs once for each language.
"""

import itertools
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import cache

import pytest

from tests.integration.clients.site import Site
from tests.support.clients.drivers import LANGUAGES, Client, Driver, running_driver
from tests.support.nodes.single_node import SingleNode
from twinledger.client import SyncLedger

_numbers = itertools.count(1)


@pytest.fixture(scope="session")
def driver_of() -> Iterator[Callable[[str], Driver]]:
    """Starts each language's driver when it is first needed."""
    with ExitStack() as stack:
        yield cache(lambda language: stack.enter_context(running_driver(language)))


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with SingleNode(tmp_path_factory.mktemp("site")) as node:
        yield Site(node)


@pytest.fixture(scope="module")
def client_of(site: Site, driver_of: Callable[[str], Driver]) -> Iterator[Callable[[str], Client]]:
    """Connects each language's driver to the site once, as its admin."""
    with ExitStack() as stack:
        yield cache(lambda language: stack.enter_context(site.connect(driver_of(language))))


@pytest.fixture(scope="module")
def ledger(site: Site) -> Iterator[SyncLedger]:
    """The SDK in the test's own process, which prepares and checks what the drivers do."""
    with site.sync() as ledger:
        yield ledger


@pytest.fixture(params=LANGUAGES)
def driver(request: pytest.FixtureRequest, driver_of: Callable[[str], Driver]) -> Driver:
    return driver_of(request.param)


@pytest.fixture
def client(driver: Driver, client_of: Callable[[str], Client]) -> Client:
    return client_of(driver.language)


@pytest.fixture
def twin(driver: Driver) -> str:
    """An id that no twin has, and with which no other id begins."""
    return f"{driver.language}-{next(_numbers):04}"

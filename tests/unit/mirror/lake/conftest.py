from contextlib import ExitStack, closing

import pytest

from tests.support.execution.chain import MAKER, START_US, UTILITY
from tests.support.execution.protocol_3 import THEM, US, slots
from tests.support.mirror.lake import Files, KeptLake
from tests.support.mirror.mirrored import Mirrored
from twinledger.client import operations as op
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.twins.private.days import find_day
from twinledger.mirror.lake.manifest import DayId


class Site(Files):
    """It is noon. `utility` shares the series a, b and c of a pump with `maker`, for 400 days."""

    def __init__(self, folder, stack, url=None):
        super().__init__(stack.enter_context(Mirrored(url or folder / "mirror.sqlite")))
        self.folder, self.stack = folder, stack
        self.mirrored.upgrade(3)
        self.run = self.mirrored.run
        bind = op.bind_series("pump", ["a", "b", "c"], [US, THEM], keep_days=400)
        self.run(op.create_twin("pump"), bind, time_us=START_US + 12 * HOUR_US)
        self.a, self.b, self.c = map(self.slot, "abc")
        binding = slots(self.mirrored.chain, series="a")[self.a]
        self.at = DayId(binding.collection, START_US // DAY_US)

    def slot(self, series):
        return max(slots(self.mirrored.chain, series=series))

    def lake(self, name, who=UTILITY):
        return self.stack.enter_context(closing(KeptLake(self, self.folder / name, who)))

    @property
    def height(self):
        return self.mirrored.chain.newest.header.height

    @property
    def seals(self):
        return find_day(self.mirrored.chain.state, *self.at).seals


@pytest.fixture
def site(request, tmp_path):
    url = (
        request.getfixturevalue("database_url") if "database_url" in request.fixturenames else None
    )
    with ExitStack() as stack:
        yield Site(tmp_path, stack, url)


@pytest.fixture
def owner(site):
    return site.lake("the owner's [1]")


@pytest.fixture
def reader(site):
    return site.lake("reader", MAKER)

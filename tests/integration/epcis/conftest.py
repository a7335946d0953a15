"""One ledger of protocol 3 in this process; each test uses twins of its own."""

import pytest

from tests.support.bulk.epcis import PARTIES, document, event, new_box
from twinledger import testing


@pytest.fixture(scope="package")
def site(tmp_path_factory):
    with testing.TestLedger(["maker", "polar", "swift"], protocol=3) as made:
        for name in ("maker/dock", "polar/driver", "swift/driver"):
            made.admit(name)
        # A log that has private events would begin its public series only with `public`.
        first = document(tmp_path_factory.mktemp("first"), event(0, epcList=[new_box()[0]]))
        imports = made.client("maker/dock").imports
        imports.run(imports.plan(first, parties=PARTIES))
        yield made


@pytest.fixture
def plan(site, tmp_path):
    def make(*events, by="maker/dock", parties=PARTIES, **options):
        imports, file = site.client(by).imports, document(tmp_path, *events)
        made = imports.plan(file, parties=parties, **options)
        # Other tests on this ledger have the same names in private.
        if any("private on another twin" in refusal.cause for refusal in made.refusals):
            made = imports.plan(file, parties=parties, public=True, **options)
        assert "not accounted" not in str(made)
        return made

    return make


@pytest.fixture
def load(site, plan):
    """Imports events, and checks that the plan came true and that nothing is left to do."""

    def run(*events, by="maker/dock", **options):
        made = plan(*events, by=by, **options)
        assert site.client(by).imports.run(made).recorded == made.new
        assert str(plan(*events, by=by, **options).new) == "nothing"
        return made

    return run

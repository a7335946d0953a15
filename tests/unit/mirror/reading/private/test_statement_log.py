"""PostgreSQL's log tells nothing of private values."""

from contextlib import closing

import pytest

from tests.support.ledger.refusals import refused
from tests.support.servers.postgres import pgbouncer
from tests.unit.mirror.reading.private.tanks import T0, Site, where
from twinledger.client import operations as op
from twinledger.core.inputs.steps import Steps
from twinledger.core.ledger.errors import Code
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.deriving.typed_values import typed
from twinledger.mirror.reading import hidden_parameters, twins
from twinledger.mirror.reading.series import ranking, samples

PLANS = "-csession_preload_libraries=auto_explain -cauto_explain.log_min_duration=0"
OPERAND = typed(61.5).sort_key


@pytest.fixture(scope="module")
def site(postgres, tmp_path_factory):
    with Site(postgres.new_database(), tmp_path_factory.mktemp("site")) as site:
        site.run(*map(op.create_twin, ("tank-open", "tank-high", "tank-low")))
        site.record("tank-open", "level", [(T0, 70.0)])
        values = {site.bind("tank-high"): 88.0, site.bind("tank-low"): 11.0}
        values[site.bind("tank-high", series="heat")] = 99.0
        site.files.record({slot: [(T0, each)] for slot, each in values.items()})
        site.kept.catch_up()
        yield site


@pytest.fixture
def connect(site, postgres, monkeypatch, request):
    def connect(options="", server=None):
        url = (server or postgres.url("")) + site.database.name.rpartition("/")[2]
        options = options and "?options=" + options.replace("=", "%3D").replace(" ", "%20")
        monkeypatch.setattr(site, "database", Database.open(url + options))
        request.addfinalizer(site.database.close)

    return connect


def matches(site, path="level"):
    page = site.ask(twins.page, where(f"{path}.gt=61.5"), sort=f"-{path}", columns=[path])
    return [each.id for each in page.items]


def chart_of_a_match(view):
    hidden_parameters.hide(view.connection)  # as a mirror with a lake does
    return samples.chart(view, "tank-high", "level", steps=Steps.parse("1h"))


@pytest.mark.parametrize("options", ["-cdefault_transaction_read_only=on", PLANS])
def test_the_log_has_no_operand_and_names_no_twin_that_met_it(site, postgres, connect, options):
    connect(f"-clog_statement=all {options}")
    with (postgres._folder / "log").open() as log:
        log.seek(0, 2)
        assert matches(site) == ["tank-high", "tank-open"]
        assert site.ask(ranking.rank, "level", limit=1).total == 3
        assert site.ask(chart_of_a_match).buckets
        text = log.read()
    assert ("typed_values" in text, "Query Text" in text) == (True, options == PLANS)
    assert OPERAND not in text
    for spelled in (str, lambda it: it.encode().hex()):
        assert text.count(spelled("tank-high")) == text.count(spelled("tank-low"))


def test_the_server_gets_no_operand_if_all_values_are_private(site, monkeypatch):
    sent, original = [], hidden_parameters._without_values
    monkeypatch.setattr(
        hidden_parameters, "_without_values", lambda *it: sent.append(it) or original(*it)
    )
    assert matches(site, "heat") == ["tank-high"]
    assert ("tank-high" in str(sent), OPERAND in str(sent)) == (True, False)


def test_a_full_table_is_made_anew_also_behind_a_pooler(site, postgres, connect, monkeypatch):
    monkeypatch.setattr(hidden_parameters, "_BYTES_MAX", 1)
    with pgbouncer(postgres, "pool_mode = session") as url:
        connect(server=url.rpartition("/")[0] + "/")
        with closing(site.database):
            assert matches(site) == matches(site) == ["tank-high", "tank-open"]


def test_a_ledger_without_private_series_needs_no_table(postgres, tmp_path, monkeypatch):
    for name in ("prepare", "hide"):
        monkeypatch.delattr(hidden_parameters, name)
    with Site(postgres.new_database(), tmp_path) as site:
        site.run(op.create_twin("tank"))
        site.record("tank", "level", [(T0, 70.0)])
        assert (matches(site), site.ask(ranking.rank, "level").total) == (["tank"], 1)


def test_a_role_without_temporary_tables_gets_only_public_answers(site, postgres, connect):
    name = site.database.name.rpartition("/")[2]
    postgres.execute(f"REVOKE TEMPORARY ON DATABASE {name} FROM PUBLIC")
    connect("-crole=pg_read_all_data")
    assert site.ask(twins.count) == 3
    with refused(Code.DATABASE_READ_ONLY):
        matches(site)

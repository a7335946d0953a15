"""Version 10 of the mirror's tables derives what fleet rules depend on, and keeps users' views."""

from contextlib import closing

import pytest

from tests.support.mirror.earlier import ask, downgrade
from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.story import execute
from tests.support.servers.postgres import database_url, postgres  # noqa: F401 - fixtures
from tests.support.twins.build import model
from twinledger.client import operations as op
from twinledger.core.twins.access_rules import Permission
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.writing import Writer


@pytest.mark.slow
def test_earlier_sign_offs_and_models_get_their_rows(database_url):  # noqa: F811
    base, big = "dtmi:utility:Pack;1", "dtmi:utility:Big;2"
    sign_off = op.sign_off(1, ["member:maker"], [Permission.ADMINISTER], path="telemetry")
    with Mirrored(database_url) as mirrored:
        mirrored.run(op.register_model(model(base)), op.register_model(model(big, extends=[base])))
        mirrored.run(op.create_twin("pack"), op.put_sign_off("pack", sign_off))
    definitions = "SELECT name, sql FROM sqlite_master WHERE type != 'table' AND name != 'own'"
    if not database_url.startswith("sqlite"):
        definitions = """SELECT indexname, indexdef FROM pg_indexes WHERE schemaname = 'public'
            UNION SELECT viewname, definition FROM pg_views WHERE viewname LIKE 'v\\_%'"""
    fresh = sorted(ask(database_url, definitions))
    downgrade(database_url, 5)
    execute(database_url, "CREATE VIEW own AS SELECT * FROM v_updates")
    with closing(Database.open(database_url)) as database:
        assert check(database).findings == ()
        with closing(Writer(database, mirrored.chain.genesis.chain_id)):
            assert check(database).findings == ()
    assert sorted(ask(database_url, definitions)) == fresh
    assert ask(database_url, "SELECT path, parties FROM sign_offs WHERE administers") == [
        ("telemetry", "member:maker")
    ]
    families = ask(database_url, f"SELECT family FROM model_families WHERE model_id = '{big}'")
    assert sorted(families) == [("dtmi:utility:Big",), ("dtmi:utility:Pack",)]
    assert ask(database_url, "SELECT count(*) FROM own") == [(2,)]

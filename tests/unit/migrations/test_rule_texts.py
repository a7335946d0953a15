"""Version 16 of the mirror's tables prints the stored rules anew."""

from contextlib import closing

import pytest

from tests.support.mirror.earlier import ask, downgrade
from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.story import execute
from tests.support.servers.postgres import database_url, postgres  # noqa: F401 - fixtures
from twinledger.client import operations as op
from twinledger.client.rule_text import parse_rule
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.writing import Writer

RELEASED = 'rule pact\nfor model "Box"\nedition 2\nends only with maker\nrequire true'


@pytest.mark.slow
def test_a_rules_text_gets_what_a_release_left_to_its_defaults(database_url):  # noqa: F811
    with Mirrored(database_url) as mirrored:
        mirrored.upgrade(2)
        mirrored.run(op.add_rule(parse_rule(RELEASED), 1))
    downgrade(database_url, 15)
    execute(database_url, f"UPDATE rule_versions SET text = '{RELEASED}'")
    with closing(Database.open(database_url)) as database:
        assert check(database).findings == ()
        with closing(Writer(database, mirrored.chain.genesis.chain_id)):
            assert check(database).findings == ()
    ((text,),) = ask(database_url, "SELECT text FROM rule_versions")
    assert text == RELEASED.replace("model", "label").replace("maker", "maker\nprotects nothing")

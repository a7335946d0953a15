"""Version 15 of the mirror's tables adds episodes and their alarms."""

import pytest

from tests.support.mirror.earlier import ask, downgrade
from tests.support.mirror.episodes import Watched
from tests.support.mirror.story import execute, opened, story
from tests.support.servers.postgres import database_url, postgres  # noqa: F401 - fixtures
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.episodes.checking import check_episodes


@pytest.mark.slow
def test_a_database_of_version_10_gets_the_alarms_of_its_history(database_url, tmp_path):  # noqa: F811
    with Watched(database_url, tmp_path / "mirror") as box:
        box.adopt()
        box.send([(0, 9.0), (5, None), (20, 11.0), (30, 4.0)])
        box.writer.close()
        downgrade(database_url, 10)
        box.writer = Writer(box.database, box.chain.genesis.chain_id)
        box.restart()
        box.settle()
        assert check_episodes(box.database) == []
    query = "SELECT state, minutes, peak FROM v_alarm_states WHERE name = 'warm'"
    assert ask(database_url, query) == [("open", 30, 11)]


@pytest.mark.full
@pytest.mark.parametrize("has_policy", [False, True])
def test_only_roles_that_read_all_samples_and_alarms_read_episodes(postgres, has_policy):  # noqa: F811
    url, prefix = postgres.new_database(), f"v13_{has_policy:d}"
    with opened(url) as (_, writer):
        writer.append(story().blocks[:1])
    downgrade(url, 10)
    roles = {f"{prefix}_all": "ALL TABLES IN SCHEMA public", f"{prefix}_few": "alarms"}
    for role, tables in roles.items():
        execute(url, f"CREATE ROLE {role}; GRANT SELECT ON {tables} TO {role}")
        execute(url, f"ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO {role}")
    if has_policy:
        execute(url, "ALTER TABLE sample_rows ENABLE ROW LEVEL SECURITY")
    with opened(url):
        for name in (
            "episodes",
            "episode_pieces",
            "episode_alarms",
            "v_episodes",
            "v_alarm_states",
        ):
            asked = (f"SELECT has_table_privilege('{it}', '{name}', 'SELECT')" for it in roles)
            assert [ask(url, it)[0][0] for it in asked] == [not has_policy, False]

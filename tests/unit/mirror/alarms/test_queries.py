"""Every raised event is an open alarm until a closing covers it, for those who may read it."""

from contextlib import closing

import pytest

from tests.support.execution.chain import MAKER, START_US, key_proof, signer
from tests.support.execution.ruling import MODEL, adopted, definition
from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.open_alarms import open_count
from tests.support.mirror.story import execute, opened, pruned, refused
from tests.support.servers.postgres import empty_database
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.mirror.alarms import queries
from twinledger.mirror.alarms.answers import AlarmFilter
from twinledger.mirror.alarms.coverage import UNDER_WAY
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.connecting import driver_of
from twinledger.mirror.reading.view import View

ADMIN, GUEST = "utility/admin", "maker/guest"
DATABASES = ["sqlite", pytest.param("postgresql", marks=pytest.mark.full)]
OPEN = [
    ("b", "rule-failed", 3),
    ("a", "hot", 10),
    ("a", "hot", 7),
    ("b", "hot", 2),
    ("a", "door", 5),
]


def raise_events(mirrored):
    """Under protocol 1, `a` gets hot at its versions 2, 4 (by a rule) and 7, and `b` at 2."""
    key = signer(GUEST).key.public_key
    admit = op.admit_identity(GUEST, key, Role.OPERATOR, key_proof=key_proof(key, GUEST))
    mirrored.run(admit, op.create_twin("b", model="Fan"), by=[MAKER])
    mirrored.run(*adopted(definition("when heat > 8 then raise hot(heat)", "heat")))
    mirrored.run(op.create_twin("a", model=MODEL), op.raise_event("a", "hot"))
    mirrored.run(op.update_twin("a", set={"heat": 9.5}))
    mirrored.run(op.raise_event("a", "door", "x" * 2_000))
    mirrored.run(op.raise_event("b", "hot", "a\0b"), by=[MAKER])
    grant = op.rule(f"identity:{GUEST}", [Permission.READ], path="event/door")
    mirrored.run(op.put_rule("a", grant), op.raise_event("a", "hot", 11))


def close_some(mirrored):
    mirrored.upgrade()
    mirrored.run(op.close_alarm("a", "hot", 4, "fan\0replaced"), op.close_alarm("a", "hot", 3))
    mirrored.run(op.raise_event("a", "hot", 12))
    mirrored.run(op.raise_event("b", "rule-failed", "maker/admin"), by=[MAKER])


@pytest.fixture(scope="module", params=DATABASES)
def mirrored(request):
    with Mirrored(empty_database(request, request.param)) as mirrored:
        raise_events(mirrored)
        close_some(mirrored)
        yield mirrored


def ask(database, identity, question, *args, **kwargs):
    with database.reading(None) as connection:
        return question(View.open(connection, identity, START_US), *args, **kwargs)


def listed(database, identity=ADMIN, **where):
    """Follows the pages of one alarm each."""
    keys, after, wanted = [], None, AlarmFilter.of(**where)
    while True:
        page = ask(database, identity, queries.page, wanted, limit=1, after=after)
        keys += [(each.twin_id, each.name, each.version) for each in page.items]
        if not (after := page.next):
            return keys


def test_pages_list_the_alarms_that_meet_a_filter_and_may_be_read(mirrored):
    database = mirrored.database
    assert listed(database) == OPEN
    assert listed(database, twin_id="a", name="hot") == [("a", "hot", 10), ("a", "hot", 7)]
    assert listed(database, model="Fan") == listed(database, owner="maker") == OPEN[:1] + OPEN[3:4]
    assert listed(database, closed=True) == [("a", "hot", 4), ("a", "hot", 2)]
    assert listed(database, closed=True, rule="utility/heat") == [("a", "hot", 4)]
    assert listed(database, GUEST) == OPEN[:1] + OPEN[3:]
    assert listed(database, GUEST, closed=True) == []


def test_a_closed_alarm_has_its_rule_its_value_and_the_first_closing_that_covers_it(mirrored):
    by_rule, by_hand = ask(mirrored.database, ADMIN, queries.page, AlarmFilter(closed=True)).items
    assert (by_rule.rule, by_rule.value, by_hand.rule) == ("utility/heat@1", 9.5, None)
    assert by_hand.closing == by_rule.closing
    assert (by_rule.closing.version, by_rule.closing.reason) == (8, "fan\ufffdreplaced")
    query = "SELECT version, closed_by FROM v_alarms WHERE closed ORDER BY version"
    assert mirrored.rows(query) == [(2, ADMIN), (4, ADMIN)]
    assert check(mirrored.database).findings == ()


def test_groups_have_a_count_and_their_newest_alarm(mirrored):
    first = ask(mirrored.database, ADMIN, queries.groups, limit=3)
    (door,) = ask(mirrored.database, ADMIN, queries.groups, after=first.next).items
    assert [(each.count, each.newest.value) for each in first.items] == [
        *((1, "maker/admin"), (2, 12), (1, "a\0b"))
    ]
    assert first.items[0].newest.explanation == ""  # no rule raised it
    assert (door.newest.value, door.newest.value_left_out) == (None, True)
    (closed,) = ask(mirrored.database, ADMIN, queries.groups, AlarmFilter(closed=True)).items
    assert (closed.count, closed.newest.version) == (2, 4)
    counts = [ask(mirrored.database, each, open_count) for each in (ADMIN, GUEST)]
    assert counts == [(5, False), (3, False)]


def test_a_mistyped_filter_is_refused_or_gets_a_warning(mirrored):
    for code, where in (
        (Code.TWIN_NOT_FOUND, {"twin_id": "c"}),
        (Code.UNKNOWN_RULE, {"rule": "a/b"}),
        (Code.BAD_FILTER, {"owner": "hto"}),
        (Code.BAD_FILTER, {"model": "hto"}),
    ):
        with refused(code):
            listed(mirrored.database, **where)
    warnings = ask(mirrored.database, ADMIN, queries.page, AlarmFilter.of(name="hto")).warnings
    assert ("hto" in warnings[0], warnings[1:]) == (True, (UNDER_WAY,))  # no keeper runs


@pytest.mark.slow
@pytest.mark.parametrize("kind", DATABASES)
def test_a_check_finds_a_reopened_alarm_and_a_cut_opens_what_it_no_longer_closes(
    mirrored, request, kind
):
    url = empty_database(request, kind)
    with opened(url) as (database, writer):
        writer.append(mirrored.blocks)  # in one step, with closings between the alarms
        assert (listed(database), check(database).findings) == (OPEN, ())
        execute(url, "UPDATE alarms SET closed_version = 9 WHERE closed AND version = 2")
        assert [*map(str, check(database).findings)] == ["alarms a 2: differs from the closings"]
        execute(url, "UPDATE alarms SET closed_version = 8 WHERE closed")
        writer.cut(len(mirrored.blocks) - 4)
        assert check(database).findings == ()
        with database.reading(None) as connection:
            counts = connection.exec_driver_sql("SELECT closed, count FROM alarm_counts").all()
        assert (any(each[0] for each in counts), sum(each[1] for each in counts)) == (False, 5)


def test_a_mirror_that_lacks_blocks_says_that_alarms_may_be_missing(mirrored, tmp_path):
    with opened(str(tmp_path / "m.sqlite")) as (database, writer):
        writer.append([*mirrored.blocks[:5], *pruned(mirrored.blocks[5]), *mirrored.blocks[6:]])
        writer.replace_state(len(mirrored.blocks) - 1, sorted(mirrored.chain.state.scan(b"")))
        assert "Their alarms are missing" in ask(database, ADMIN, queries.page).warnings[0]


@pytest.mark.slow
def test_the_work_of_a_page_does_not_grow_with_the_number_of_alarms(tmp_path):
    url, many = f"sqlite:///{tmp_path / 'm.sqlite'}", 20_000
    with closing(Mirrored(url)) as mirrored:
        raise_events(mirrored)
        execute(
            url,
            f"""WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {many})
            INSERT INTO alarms SELECT 'a', 7 + i, 'hot', '', NULL, NULL, NULL, NULL, '{ADMIN}',
            NULL, 0, 7 + i, 0, '', FALSE, NULL FROM n""",
        )
        more = f"count = count + {many}, version = 7 + {many}, height = 7 + {many}"
        execute(url, f"UPDATE alarm_counts SET {more} WHERE twin_id = 'a' AND version = 7")
        hundreds: list[str] = []
        with mirrored.database.reading(None) as connection:
            driver_of(connection).set_progress_handler(lambda: hundreds.append(""), 100)
            for identity in (ADMIN, GUEST):
                view = View.open(connection, identity, START_US)
                open_count(view)
                for where in ({}, {"twin_id": "a"}, {"name": "door"}, {"model": "Fan"}):
                    first = queries.page(view, AlarmFilter.of(**where), limit=3)
                    assert queries.page(
                        view, AlarmFilter.of(**where), limit=3, after=first.next
                    ).items
                    assert queries.groups(view, AlarmFilter.of(**where), limit=3).items
            driver_of(connection).set_progress_handler(None, 0)
        assert 100 * len(hundreds) < many

"""Who had a twin when: in the tables, the views, lists and approvals."""

import random
from contextlib import closing

import pytest

from tests.support.execution.chain import UTILITY
from tests.support.ledger.refusals import refused
from tests.support.lengths import only_full
from tests.support.mirror.carried import BOTH, OTHER, Carried, handing, reporting
from tests.support.mirror.earlier import downgrade
from tests.support.mirror.episodes import at
from tests.support.mirror.story import execute, pruned
from tests.support.servers.postgres import empty_database
from tests.unit.mirror.reading.world import walk
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.roles import Role
from twinledger.mirror.approvals import queries as approvals
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.reading import custody, twins
from twinledger.mirror.reading.custody import Holder
from twinledger.mirror.reading.filtering.filters import parse_search
from twinledger.mirror.reading.view import View

pytestmark = pytest.mark.slow


@pytest.fixture(params=["sqlite", *only_full(["postgresql"])])
def box(request, tmp_path):
    with Carried(empty_database(request, request.param), tmp_path / "mirror") as result:
        yield result


def ids(box, search, **options):
    return [each.id for each in box.query(twins.page, parse_search(search), **options).items]


def test_a_twin_is_with_its_owner_of_each_time_until_it_is_handed_over(box):
    box.sell(10)
    before = box.height
    box.hand(40, note="sealed\0")
    box.run(reporting("box", "utility", "fell off"), by=BOTH)
    legs = box.query(custody.of_twin, "box").items
    assert [(it.member, it.from_us, it.to_us, it.kind) for it in legs] == [
        ("utility", at(40), None, "hand-over"),
        ("maker", at(10), at(40), "sale"),
        ("utility", None, at(10), "creation"),
    ]
    assert (legs[0].note, legs[0].report.reason) == ("sealed\ufffd", "fell off")
    then = [box.query(twins.get, "box", time_us=at(it)).custodian for it in (9, 10, 39, 40)]
    assert then == ["utility", "maker", "maker", "utility"]
    assert box.query(twins.get, "box").custodian == "utility"
    assert box.query(twins.get, "box", height=before).custodian == "maker"
    assert (ids(box, "custodian=utility"), ids(box, "custodian=maker")) == (["box"], [])
    assert ids(box, "custodian=maker", height=before) == ["box"]
    assert box.rows("SELECT custodian, report FROM v_custodians") == [("utility", "lost")]


def test_a_sale_in_the_transaction_of_the_first_hand_over_moves_a_thing_only_if_it_comes_first(
    database_url, tmp_path, request
):
    request.addfinalizer((box := Carried(database_url, tmp_path / "mirror")).close)
    box.run(op.create_twin("crate"))
    sales = {it: op.transfer_twin(it, "maker") for it in ("box", "crate")}
    for sale in sales.values():
        sale.transfer_twin.observed_at_us = at(10)
    box.run(sales["box"], handing("box", "maker", "utility", observed_at_us=at(40)), by=BOTH)
    box.run(
        handing("crate", "utility", "maker", observed_at_us=at(40)),
        sales["crate"],
        op.transfer_twin("crate", "utility"),
        by=BOTH,
    )
    assert [box.query(twins.get, it, time_us=at(20)).custodian for it in sales] == [*OTHER.values()]
    for name in sales:
        _compare(box, name)


def test_a_property_called_custodian_keeps_its_filter(box):
    box.run(op.create_twin("crate", set={"custodian": "maker"}))
    box.hand(0)
    page = box.query(twins.page, parse_search("custodian=maker"))
    assert [each.id for each in page.items] == ["crate"]
    assert "twin:custodian=" in page.warnings[0]
    assert ids(box, "twin:custodian=maker") == ["box"]


def test_views_pages_and_the_ledger_agree_after_any_operations_and_a_migration(
    database_url, tmp_path
):
    choices, names = random.Random(database_url[:6]), [f"t{n}" for n in range(12)]
    with Carried(database_url, tmp_path / "mirror") as box:
        box.run(*map(op.create_twin, names))
        box.run(op.ask_approval([handing("box", "utility", "maker")], ["member:maker"], "go"))
        for turn in range(8):
            block = []
            for name in names:
                has, time_us = box.custodian(name), at(10 * turn + choices.randrange(-3, 3) * 10)
                sale = op.transfer_twin(name, choices.choice([*OTHER]))
                sale.transfer_twin.observed_at_us = time_us
                sale.transfer_twin.keeps_custody = choices.random() < 0.1
                passing = handing(name, has, OTHER[has], observed_at_us=time_us)
                report = reporting(name, has, observed_at_us=time_us)
                block += choices.choices([sale, passing, report], [8, turn, turn / 2])
            box.append(*(box.chain.sign(each, by=BOTH) for each in block))
        box.writer.close()
        downgrade(database_url, 10)
        box.writer = Writer(box.database, box.chain.genesis.chain_id)
        assert check(box.database).findings == ()
        for name in names:
            _compare(box, name)
        kinds = {kind for (kind,) in box.rows("SELECT kind FROM v_legs")}
        assert kinds >= {"creation", "sale", "hand-over"}
        tables = {"custody", "custody_entries", "approval_hand_overs"}
        for table in tables:
            execute(database_url, f"DELETE FROM {table}")
        assert {each.table for each in check(box.database).findings} == tables


def _compare(box, name):
    with box.view() as view:
        legs = walk(custody.of_twin, view, name, limit=2)
        owners = custody.tenures(view, [name], Holder.OWNER)[name]
    assert legs[0].member == box.custodian(name)
    assert [it.to_us for it in legs] == [None, *(it.from_us for it in legs[:-1])]
    columns = "member, from_us, to_us, kind, entry, report, exact"
    stored = box.rows(f"SELECT {columns} FROM v_legs WHERE twin_id = '{name}'")
    listed = [
        (it.member, it.from_us, it.to_us, it.kind, it.entry, it.report and it.report.kind, True)
        for it in legs
    ]
    assert sorted(repr((*it[:-1], bool(it[-1]))) for it in stored) == sorted(map(repr, listed))
    for time_us in map(at, range(-40, 110, 10)):
        assert box.rows(
            f"""SELECT owner FROM v_ownership WHERE twin_id = '{name}'
            AND coalesce(from_us, 0) <= {time_us} AND (to_us > {time_us} OR to_us IS NULL)"""
        ) == [(it.member,) for it in owners if it.period.from_us <= time_us < it.period.to_us]


def test_a_mirror_that_lacks_a_sale_blames_nobody_and_still_has_every_hand_over(box, tmp_path):
    box.sell(10)
    lacking = box.height
    box.run(op.create_twin("crate"))
    box.hand(20, "crate")
    blocks = [*box.blocks[:lacking], *pruned(*box.blocks[lacking:])]
    with closing(Database.open(tmp_path / "late.sqlite")) as database:
        with closing(Writer(database, box.chain.genesis.chain_id)) as writer:
            writer.append(blocks)
            writer.replace_state(box.height, box.states[-1])
        with database.reading(None) as connection:
            view = View.open(connection, UTILITY.identity, box.chain.now_us)
            every = custody.tenures(view, ["box", "crate"], Holder.CUSTODIAN)
            query = "SELECT twin_id, member FROM v_legs WHERE NOT exact"
            assert connection.exec_driver_sql(query).all() == [("box", "utility")]
    assert [[it.member for it in each] for each in every.values()] == [["", "maker"]] * 2
    assert every["crate"][1].period.from_us == at(20)


def test_the_receivers_operators_find_a_hand_over_with_parts_that_they_cannot_read_yet(box):
    box.admit("maker/driver")
    box.admit("maker/meter", Role.DEVICE)
    box.run(op.create_twin("vial"), op.relate("box", "contains", "vial"))
    part = handing("vial", "utility", "maker", container="box", relationship="contains")
    box.run(op.ask_approval([handing("box", "utility", "maker"), part], ["member:maker"], "go"))
    for options in ({}, {"waiting": True}, {"twin_id": "box"}, {"twin_id": "vial"}):
        assert len(box.query(approvals.page, reader="maker/driver", **options).items) == 1
    assert not box.query(approvals.page, reader="maker/meter").items
    with refused(Code.TWIN_NOT_FOUND):
        box.query(custody.of_twin, "box", reader="maker/driver")
    box.hand(0)
    assert ids(box, "", reader="maker/driver") == ["box"]

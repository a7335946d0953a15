"""Outages that the times of the values do not show, against asyncua's server."""

from contextlib import ExitStack
from datetime import UTC, datetime
from itertools import count
from types import SimpleNamespace

import pytest
from asyncua import ua

from tests.support.connectors.opcua import (
    OPEN,
    START_US,
    connector,
    delete_outbox,
    make_public,
    settings_file,
    until,
    until_settled,
    values,
)
from twinledger.client import Code, LedgerError
from twinledger.plugins.opcua import running
from twinledger.plugins.opcua.session import Session
from twinledger.plugins.opcua.variables import read_gaps


def gaps(folder):
    every = read_gaps(folder / "outbox.sqlite")
    return [(it.after_us, it.before_us, it.cause) for it in every if it.name == "valve"]


STUCK = [(START_US - 1, START_US + 1, "CLOCK")]


def set_now(plc, node, number):
    plc.write(node, ua.DataValue(ua.Variant.from_python(number), SourceTimestamp=datetime.now(UTC)))


@pytest.mark.parametrize("is_killed", [True, False])
@pytest.mark.parametrize("absent", ["the ledger", "the variable"])
def test_the_wait_before_a_first_value_is_an_outage(
    site, plc, tmp_path, monkeypatch, absent, is_killed
):
    async def down(*_):
        raise LedgerError(Code.NO_LEADER)

    machine, name = plc.machine()
    site.client().twins.create(name)
    config = settings_file(tmp_path, site, plc.address, OPEN, name, "kept", "lost", "stuck")
    nodes = [plc.variable(machine, "kept", history=100)]
    nodes += [plc.variable(machine, each) for each in ("lost", "stuck")]
    monkeypatch.setattr(running, "_RETRY_SECONDS", 0)
    with monkeypatch.context() as outage, ExitStack() as first:
        if absent == "the ledger":
            outage.setattr(running, "look_up", down)
        else:
            outage.setattr(Session, "has_namespace", lambda *_: False)
        first.enter_context(connector(config, site))
        for number in (1.0, 2.0):
            set_now(plc, nodes[0], number)
            set_now(plc, nodes[1], number)
            plc.set(nodes[2], number, second=0)
        plc.until_historized(nodes[0], 2.0)
        if is_killed:
            first.close()
        outage.undo()
        if is_killed:
            first.enter_context(connector(config, site))
        until_settled(config, 4)
        assert [values(site, name, it) for it in ("kept", "lost", "stuck")] == [[1, 2], [2], [2]]
    causes = {each.name: each.cause for each in read_gaps(tmp_path / "outbox.sqlite")}
    assert (causes["lost"], causes["stuck"]) == ("NO_HISTORY", "CLOCK")


@pytest.fixture(params=["private", "public", "property"])
def stuck(request, site, plc, tmp_path):
    """A variable whose source time never moves, and one that shows how far the connector is."""
    machine, name = plc.machine()
    site.client().twins.create(name)
    node, clock = (plc.variable(machine, each) for each in ("valve", "clock"))
    config = settings_file(tmp_path, site, plc.address, OPEN, name, "valve", "clock")
    if request.param != "private":
        make_public(config)
    if request.param == "property":
        config.write_text(config.read_text().replace('series = "valve"', 'property = "valve"'))
    ticks = count(1)

    def change(*numbers):
        for number in numbers:
            plc.set(node, number, second=0)

    def require(*expected):
        plc.set(clock, tick := float(next(ticks)))
        until(lambda: site.client().twins.get(name).latest.get("clock") == tick)
        until_settled(config, 1)
        twin = site.client().twins.get(name)
        assert (twin.reported | twin.latest)["valve"] == expected[-1]
        if request.param != "property":
            assert values(site, name, "valve") == [*expected]

    return SimpleNamespace(run=lambda: connector(config, site), change=change, require=require)


def test_a_value_that_comes_back_under_a_stuck_time_is_recorded_each_time(stuck, tmp_path):
    with stuck.run():
        stuck.require(0)
        stuck.change(1.0, 0.0, 1.0, 0.0)
        stuck.require(0, 1, 0, 1, 0)
    assert gaps(tmp_path) == []


def test_a_new_outbox_records_a_change_under_a_stuck_time_once(stuck, tmp_path):
    with stuck.run():
        stuck.require(0)
    for number, expected in (5.0, (0, 5)), (5.0, (0, 5)), (0.0, (0, 5, 0)):
        delete_outbox(tmp_path)
        stuck.change(number)
        with stuck.run():
            stuck.require(*expected)
    assert gaps(tmp_path) == STUCK


def test_a_change_and_its_reversal_in_an_outage_are_a_gap_if_the_time_is_stuck(stuck, tmp_path):
    for _ in ("the first start", "an outage without a change"):
        with stuck.run():
            stuck.require(0)
    assert gaps(tmp_path) == []
    stuck.change(1.0, 0.0)
    with stuck.run():
        stuck.require(0)
    assert gaps(tmp_path) == STUCK


def test_a_new_outbox_notes_a_gap_if_the_server_got_a_value_long_after_its_time(stuck, tmp_path):
    with stuck.run():
        stuck.change(1.0)
        stuck.require(0, 1)
    delete_outbox(tmp_path)
    stuck.change(0.0, 1.0)
    with stuck.run():
        stuck.require(0, 1)
    assert gaps(tmp_path) == STUCK


@pytest.mark.parametrize("has_unit", [False, True])
def test_a_variable_that_is_deleted_and_made_again_is_recorded_again_after_a_gap(
    site, plc, tmp_path, monkeypatch, has_unit
):
    monkeypatch.setattr(running, "_RETRY_SECONDS", 0)
    machine, name = plc.machine()
    site.client().twins.create(name)
    config = settings_file(tmp_path, site, plc.address, OPEN, name, "valve")
    unit = ua.EUInformation(DisplayName=ua.LocalizedText("bar")) if has_unit else None
    node = plc.variable(machine, "valve", 1.0, unit=unit)
    with connector(config, site) as problems:
        until_settled(config, 1)
        plc.run(plc.server.delete_nodes([node]))
        until(lambda: gaps(tmp_path))
        (first,) = gaps(tmp_path)
        until(lambda: gaps(tmp_path) != [first])  # it grows while the variable is missing
        node = plc.run(make_valve(plc, machine, unit))
        until_settled(config, 2)
        set_now(plc, node, 3.0)
        until_settled(config, 3)
    assert values(site, name, "valve") == [1, 2, 3]
    ((after_us, before_us, cause),) = gaps(tmp_path)
    assert (after_us, cause) == (START_US, "DELETED")
    assert before_us > first[1]
    refusals = [each for each in problems if each.code is Code.VARIABLE_UNUSABLE]
    assert [each.ended for each in refusals] == [False, True]
    assert "BadNodeIdUnknown" in refusals[-1].message


async def make_valve(plc, machine, unit):
    """Makes a variable with its unit in one go, so that the connector never sees it without."""
    node_id = ua.NodeId(f"{machine.nodeid.Identifier}.valve", plc.index)
    names = node_id, ua.QualifiedName("valve", plc.index)
    node = await machine.add_variable_with_id(*names, ua.Variant.from_python(2.0))
    if unit:
        names = ua.NodeId(0, plc.index), ua.QualifiedName("EngineeringUnits", 0)
        await node.add_property_with_id(*names, ua.Variant.from_python(unit))
    return node

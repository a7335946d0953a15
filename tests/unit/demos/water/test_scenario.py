"""Every operation is signed by its owner, in time order, and none is left out."""

from itertools import pairwise

import pytest

from twinledger.core.ledger.roles import Role
from twinledger.demos.water.gateways import Gateway, assign_gateways
from twinledger.demos.water.hydraulics import simulate_net3
from twinledger.demos.water.network import Day, Network
from twinledger.demos.water.scenario import (
    creations,
    operator_of,
    readings,
    relations,
    roles,
    yesterday,
)

DAY_STARTS_US = 1_748_822_400_000_000


@pytest.fixture(scope="module")
def world() -> tuple[Network, Day, tuple[Gateway, ...]]:
    network, day = simulate_net3()
    return network, day, assign_gateways(network)


World = tuple[Network, Day, tuple[Gateway, ...]]


def test_every_gateway_is_a_device_and_the_regulator_only_reads(world: World) -> None:
    admitted = roles(world[2])
    assert len(admitted) == len(world[2]) + 4
    assert {admitted[gateway.identity] for gateway in world[2]} == {Role.DEVICE}
    assert admitted["regulator/inspector"] is Role.AUDITOR


def test_every_twin_is_created_once_by_its_owner(world: World) -> None:
    network, _, gateways = world
    created = creations(network, gateways, DAY_STARTS_US)
    ids = [each.create_twin.twin_id for operations in created.values() for each in operations]
    assert len(ids) == len(set(ids)) == 216 + len(gateways)
    pumps = {each.create_twin.twin_id for each in created[operator_of("maintenance")]}
    assert pumps == {"pump-10", "pump-335"}
    assert all(
        each.create_twin.twin_id.startswith("gateway-") for each in created[operator_of("sensors")]
    )


def test_a_relationship_is_signed_by_the_owner_of_its_source(world: World) -> None:
    network, _, gateways = world
    created, related = creations(network, gateways, 0), relations(network, gateways, 0)
    signer_of = {each.create_twin.twin_id: who for who, list_ in created.items() for each in list_}
    for signer, operations in related.items():
        assert {signer_of[each.relate.source_id] for each in operations} == {signer}
    assert sum(len(operations) for operations in related.values()) == 2 * 119 + 216


@pytest.mark.slow
def test_the_readings_come_in_time_order_and_are_all_there(world: World) -> None:
    network, day, gateways = world
    sent = list(readings(network, day, gateways, range(97), DAY_STARTS_US))
    assert len(sent) == 97 * len(gateways)
    assert all(early.step <= late.step for early, late in pairwise(sent))
    updates = [each.record for reading in sent for each in reading.operations]
    assert len(updates) == 20_952
    assert len({(each.twin_id, each.observed_at_us) for each in updates}) == 20_952
    assert updates[0].observed_at_us == DAY_STARTS_US
    assert updates[-1].observed_at_us == DAY_STARTS_US + 86_400_000_000


def test_a_reading_holds_the_value_that_was_simulated(world: World) -> None:
    network, day, gateways = world
    column = [element.twin_id for element in network.elements].index("tank-1")
    for reading in readings(network, day, gateways, range(3), DAY_STARTS_US):
        for each in reading.operations:
            if each.record.twin_id == "tank-1":
                (batch,) = each.record.batches
                assert batch.series == "level"
                assert batch.doubles == [day.readings[reading.step][column]]


@pytest.mark.parametrize("hours", [24, 47])
def test_the_day_is_the_last_one_that_has_ended(hours: int) -> None:
    assert yesterday(DAY_STARTS_US + hours * 3_600_000_000) == DAY_STARTS_US

"""Builds the demo's operations: those that create and relate the twins, and the day's readings.

It also names the identities that sign them, with their roles. Nothing is sent from here.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from twinledger.client import Operation
from twinledger.client.operations import create_twin, record, relate, set_property
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.roles import Role
from twinledger.demos.water.gateways import (
    MAINTENANCE,
    REGULATOR,
    SENSORS,
    UTILITY,
    Gateway,
    owner_of,
)
from twinledger.demos.water.network import FEEDS, READING, Day, Element, Network, model_id

MEASURES = "measures"
"""The relationship from a gateway's twin to each element that it reads."""

GATEWAY_MODEL = model_id("Gateway")

STAFF = {
    f"{UTILITY}/control-room": Role.OPERATOR,
    f"{MAINTENANCE}/workshop": Role.OPERATOR,
    f"{SENSORS}/factory": Role.OPERATOR,
    f"{REGULATOR}/inspector": Role.AUDITOR,
}
"""The identities besides the gateways, with their roles."""


@dataclass(frozen=True, slots=True)
class Reading:
    """The report of one gateway at one step: one transaction.

    Attributes:
        step: The step of the day, from 0.
        gateway: The gateway that signs it.
        operations: One sample for each of the gateway's elements.
    """

    step: int
    gateway: Gateway
    operations: tuple[Operation, ...]


def yesterday(now_us: int) -> int:
    """Returns the beginning of the last whole day of UTC: the devices' clock at the first step."""
    return (now_us // DAY_US - 1) * DAY_US


def roles(gateways: Sequence[Gateway]) -> dict[str, Role]:
    """Returns every identity that the admins must admit, with its role."""
    return STAFF | {gateway.identity: Role.DEVICE for gateway in gateways}


def operator_of(member: str) -> str:
    """Returns the identity that creates and relates a member's twins."""
    return next(name for name in STAFF if name.startswith(f"{member}/"))


def creations(
    network: Network, gateways: Sequence[Gateway], start_us: int
) -> dict[str, list[Operation]]:
    """Returns the operations that create all twins, grouped by signing identity."""
    created: dict[str, list[Operation]] = {}
    for element in network.elements:
        _add(created, owner_of(element), _create_element(element, start_us))
    for gateway in gateways:
        _add(created, SENSORS, create_twin(gateway.name, model=GATEWAY_MODEL, observed_at=start_us))
    return created


def relations(
    network: Network, gateways: Sequence[Gateway], start_us: int
) -> dict[str, list[Operation]]:
    """Returns the operations that relate the twins like the network, grouped by signer."""
    related: dict[str, list[Operation]] = {}
    for source, target in network.feeds():
        feeds = relate(source.twin_id, FEEDS, target.twin_id, observed_at=start_us)
        _add(related, owner_of(source), feeds)
    for gateway in gateways:
        for element in gateway.elements:
            measures = relate(gateway.name, MEASURES, element.twin_id, observed_at=start_us)
            _add(related, SENSORS, measures)
    return related


def readings(
    network: Network, day: Day, gateways: Sequence[Gateway], steps: Iterable[int], start_us: int
) -> Iterator[Reading]:
    """Yields the readings of these steps, gateway by gateway."""
    columns = {element: column for column, element in enumerate(network.elements)}
    for step in steps:
        values = day.readings[step]
        observed_at_us = start_us + step * day.step_seconds * 1_000_000
        for gateway in gateways:
            updates = tuple(
                _record_sample(element, values[columns[element]], observed_at_us)
                for element in gateway.elements
            )
            yield Reading(step, gateway, updates)


def _add(lists: dict[str, list[Operation]], member: str, operation: Operation) -> None:
    lists.setdefault(operator_of(member), []).append(operation)


def _create_element(element: Element, start_us: int) -> Operation:
    changes = [set_property(path, value) for path, value in element.properties]
    return create_twin(element.twin_id, changes, model=element.model, observed_at=start_us)


def _record_sample(element: Element, value: float, observed_at_us: int) -> Operation:
    samples = {READING[element.kind]: [(observed_at_us, value)]}
    return record(element.twin_id, samples, observed_at=observed_at_us)

"""Loads Net3, the example network that ships with wntr, and simulates it with EPANET.

This is the only file that uses wntr. EPANET is the hydraulic solver that water utilities use; wntr
includes it. Only the developer warnings of wntr and its libraries are hidden from the user.
"""

import contextlib
import logging
import random
import tempfile
import warnings
from collections.abc import Iterator, Mapping
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from twinledger.demos.water.network import Day, Element, Kind, Link, Network

if find_spec("wntr") is None:
    # Fail when the story is started, not in the middle of it.
    raise ModuleNotFoundError("No module named 'wntr'", name="wntr")

PIPE = "243"
"""The pipe that is to be repaired. While it is closed, nothing refills tank 2."""
CLOSING_HOUR = 8
STEP_SECONDS = 900

_LAKE_PUMP_STOPS_HOUR = 15  # as in the network's file
_DAY_HOURS = 24
_HOUR_SECONDS = 3_600
_DECIMALS = 3
"""EPANET reports single precision; more digits would be noise of the conversion to doubles."""


@contextlib.contextmanager
def _developer_warnings_hidden() -> Iterator[None]:
    """Hides warnings from wntr's code, and matplotlib's notice about building its font cache."""
    fonts = logging.getLogger("matplotlib.font_manager")
    previous = fonts.level
    fonts.setLevel(logging.ERROR)
    try:
        with warnings.catch_warnings():
            warnings.filterwarnings("ignore", module=r"wntr(\.|$)")
            yield
    finally:
        fonts.setLevel(previous)


def simulate_net3() -> tuple[Network, Day]:
    """Returns Net3 and its day as published, at 15-minute steps: 97 steps of 216 readings."""
    with _net3() as model:
        results = _run(model)
        network = _network(model, results)
        return network, _day(network, model, results)


def network_file() -> bytes:
    """Returns the file from which EPANET reads the network."""
    with _net3() as model:
        return Path(model.name).read_bytes()


def day_of_repair(network: Network, reopening_hour: int, surprise: float = 1.0) -> Day:
    """Returns the day that stands in for reality, with demands that no forecast knows.

    They are made up: 6% above the published ones, give or take 20% for each junction, all times
    `surprise`.
    """
    chance = random.Random(3)  # noqa: S311 - every run has the same day
    with _net3() as model:
        for _, junction in model.junctions():
            for demand in junction.demand_timeseries_list:
                demand.base_value *= 1 + surprise * chance.uniform(-0.14, 0.26)
        _switch(model, PIPE, CLOSING_HOUR, "Closed")
        _switch(model, PIPE, reopening_hour, "Open")
        return _day(network, model, _run(model))


def what_if(network: Network, readings: Mapping[str, float], reopening_hour: int) -> Day:
    """Returns the rest of the day, from the closing of the pipe on, with the published demands.

    `readings` has the tanks' levels and the pumps' flows at that moment, by twin.
    """
    with _net3() as model:
        model.options.time.pattern_start = CLOSING_HOUR * _HOUR_SECONDS
        model.options.time.duration -= CLOSING_HOUR * _HOUR_SECONDS
        for name, tank in model.tanks():
            tank.init_level = min(readings[f"tank-{name}"], tank.max_level)
        for name, pump in model.pumps():
            pump.initial_status = "Open" if readings[f"pump-{name}"] else "Closed"
        model.get_link("330").initial_status = (
            "Closed" if readings["pump-335"] else "Open"
        )  # bypass
        model.get_link(PIPE).initial_status = "Closed"
        # The file's timetable counts from midnight, and this simulation does not.
        for name, control in list(model.controls()):
            if "SYSTEM TIME" in str(control):
                model.remove_control(name)
        _switch(model, "10", _LAKE_PUMP_STOPS_HOUR - CLOSING_HOUR, "Closed")
        _switch(model, PIPE, reopening_hour - CLOSING_HOUR, "Open")
        return _day(network, model, _run(model))


@contextlib.contextmanager
def _net3() -> Iterator[Any]:
    with _developer_warnings_hidden():
        # Imported here because wntr takes seconds to import and warns meanwhile.
        import wntr  # noqa: PLC0415

        model = wntr.network.WaterNetworkModel(wntr.library.ModelLibrary().get_filepath("Net3"))
        model.options.time.duration = _DAY_HOURS * _HOUR_SECONDS
        model.options.time.report_timestep = STEP_SECONDS
        yield model


def _switch(model: Any, link: str, after_hours: int, status: str) -> None:
    from wntr.network import LinkStatus, controls  # noqa: PLC0415

    when = controls.SimTimeCondition(model, "=", after_hours * _HOUR_SECONDS)
    action = controls.ControlAction(model.get_link(link), "status", LinkStatus[status])
    model.add_control(f"{link} {status}", controls.Control(when, action))


def _run(model: Any) -> Any:
    from wntr.sim import EpanetSimulator  # noqa: PLC0415

    with tempfile.TemporaryDirectory() as folder:
        return EpanetSimulator(model).run_sim(file_prefix=str(Path(folder) / "net3"))


def _network(model: Any, results: Any) -> Network:
    """Points every link in its main flow direction; the file's direction is arbitrary."""
    nodes = {name: _element(node) for name, node in model.nodes()}
    links = []
    for name, link in model.links():
        ends = [nodes[link.start_node_name], nodes[link.end_node_name]]
        if results.link["flowrate"][name].mean() < 0:
            ends.reverse()
        links.append(Link(_element(link), *ends))
    return Network(tuple(nodes.values()), tuple(links))


_FIXED = {
    Kind.JUNCTION: ("elevation",),
    Kind.TANK: ("elevation", "diameter", "min_level", "max_level"),
    Kind.RESERVOIR: ("base_head",),
    Kind.PIPE: ("length", "diameter", "roughness"),
    Kind.PUMP: ("base_speed",),
}
"""The static properties of each kind of element, as wntr names them."""


def _element(component: Any) -> Element:
    kind = Kind(component.node_type if hasattr(component, "node_type") else component.link_type)
    fixed = {name.removeprefix("base_"): getattr(component, name) for name in _FIXED[kind]}
    if hasattr(component, "coordinates"):
        fixed["x"], fixed["y"] = component.coordinates
    properties = tuple((name, _rounded(value)) for name, value in fixed.items())
    return Element(kind, component.name, properties)


_RESULT = {
    Kind.JUNCTION: ("node", "pressure", 1),
    Kind.TANK: ("node", "pressure", 1),  # EPANET's pressure of a tank is its water level
    Kind.RESERVOIR: ("node", "demand", -_HOUR_SECONDS),  # its demand is negative: it supplies
    Kind.PIPE: ("link", "flowrate", _HOUR_SECONDS),
    Kind.PUMP: ("link", "flowrate", _HOUR_SECONDS),
}
"""The table, quantity and factor of each kind's reading in EPANET's results."""


def _day(network: Network, model: Any, results: Any) -> Day:
    for link in network.links:
        if model.get_link(link.element.name).start_node_name != link.source.name:
            results.link["flowrate"][link.element.name] *= -1
    columns = [_column(element, results) for element in network.elements]
    return Day(STEP_SECONDS, tuple(zip(*columns, strict=True)))


def _column(element: Element, results: Any) -> list[float]:
    side, quantity, factor = _RESULT[element.kind]
    return [_rounded(factor * value) for value in getattr(results, side)[quantity][element.name]]


def _rounded(value: Any) -> float:
    # Adding zero turns negative zero, which a sign can make, into zero.
    return round(float(value), _DECIMALS) + 0.0

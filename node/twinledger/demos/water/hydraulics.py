"""Loads Net3, the example network that ships with wntr, and simulates one day with EPANET.

This is the only file that uses wntr. EPANET is the hydraulic solver that water utilities use; wntr
includes it. Only the developer warnings of wntr and its libraries are hidden from the user.
"""

import contextlib
import logging
import tempfile
import warnings
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from twinledger.demos.water.network import Day, Element, Kind, Link, Network

if find_spec("wntr") is None:
    # Fail when the demonstration is started, not in the middle of it.
    raise ModuleNotFoundError("No module named 'wntr'", name="wntr")

STEP_SECONDS = 900
DAY_SECONDS = 86_400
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
    """Loads Net3 and runs EPANET over one day at 15-minute steps: 97 steps of 216 readings."""
    with _developer_warnings_hidden():
        # Imported here because wntr takes seconds to import and warns meanwhile.
        import wntr  # noqa: PLC0415

        path = wntr.library.ModelLibrary().get_filepath("Net3")
        model = wntr.network.WaterNetworkModel(path)
        model.options.time.duration = DAY_SECONDS
        model.options.time.report_timestep = STEP_SECONDS
        with tempfile.TemporaryDirectory() as folder:
            simulator = wntr.sim.EpanetSimulator(model)
            results = simulator.run_sim(file_prefix=str(Path(folder) / "net3"))
        _turn_flows_forward(model, results)
        network = _network(model)
        return network, _day(network, results)


def _turn_flows_forward(model: Any, results: Any) -> None:
    """Points every link in its main flow direction; the file's direction is arbitrary."""
    flows = results.link["flowrate"]
    for name, link in model.links():
        if flows[name].mean() < 0:
            link.start_node, link.end_node = link.end_node, link.start_node
            flows[name] = -flows[name]


def _network(model: Any) -> Network:
    nodes = {name: _element(node) for name, node in model.nodes()}
    links = (
        Link(_element(link), nodes[link.start_node_name], nodes[link.end_node_name])
        for _, link in model.links()
    )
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


def _day(network: Network, results: Any) -> Day:
    columns = [_column(element, results) for element in network.elements]
    return Day(STEP_SECONDS, tuple(zip(*columns, strict=True)))


def _column(element: Element, results: Any) -> list[float]:
    side, quantity, factor = _RESULT[element.kind]
    return [_rounded(factor * value) for value in getattr(results, side)[quantity][element.name]]


def _rounded(value: Any) -> float:
    # Adding zero turns negative zero, which a sign can make, into zero.
    return round(float(value), _DECIMALS) + 0.0

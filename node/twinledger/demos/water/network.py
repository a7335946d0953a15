"""The water network as values: its elements, their connections, and their twins' names."""

from collections.abc import Iterator
from dataclasses import dataclass
from enum import StrEnum

FEEDS = "feeds"
"""The relationship from an element to the next one in the direction the water runs."""


class Kind(StrEnum):
    """The kind of an element of a water network."""

    JUNCTION = "Junction"
    TANK = "Tank"
    RESERVOIR = "Reservoir"
    PIPE = "Pipe"
    PUMP = "Pump"


READING = {
    Kind.JUNCTION: "pressure",
    Kind.TANK: "level",
    Kind.RESERVOIR: "flow",
    Kind.PIPE: "flow",
    Kind.PUMP: "flow",
}
"""The series that a sensor reports, by kind: metres of water, or cubic metres an hour.

A flow is positive in the direction of the link."""


def model_id(name: str) -> str:
    """Returns the id of one of the models in ``models.json``."""
    return f"dtmi:utility:water:{name};1"


@dataclass(frozen=True, slots=True)
class Element:
    """One element of the network.

    Attributes:
        kind: Its kind.
        name: Its name in the network's file, unique among nodes or among links, not among both.
        properties: Its static properties. ``models.json`` has their units.
    """

    kind: Kind
    name: str
    properties: tuple[tuple[str, float], ...]

    @property
    def twin_id(self) -> str:
        """The id of its twin."""
        return f"{self.kind.lower()}-{self.name}"

    @property
    def model(self) -> str:
        """The model of its twin."""
        return model_id(self.kind)


@dataclass(frozen=True, slots=True)
class Link:
    """A pipe or pump between two nodes, directed like its average flow over the day."""

    element: Element
    source: Element
    target: Element


@dataclass(frozen=True, slots=True)
class Network:
    """A water network."""

    nodes: tuple[Element, ...]
    links: tuple[Link, ...]

    @property
    def elements(self) -> tuple[Element, ...]:
        """Every node and link, nodes first."""
        return self.nodes + tuple(link.element for link in self.links)

    def series(self, day: "Day", element: Element) -> list[float]:
        """Returns an element's reading at each step of a day."""
        column = self.elements.index(element)
        return [step[column] for step in day.readings]

    def feeds(self) -> Iterator[tuple[Element, Element]]:
        """Yields each pair in which one element feeds the other: node to link, link to node."""
        for link in self.links:
            yield link.source, link.element
            yield link.element, link.target


@dataclass(frozen=True, slots=True)
class Day:
    """The simulated readings of a network.

    Attributes:
        step_seconds: The time between two steps; the first step is at 0.
        readings: For each step, one reading for each of the network's elements, in their order.
    """

    step_seconds: int
    readings: tuple[tuple[float, ...], ...]

"""The formats IFC and Brick."""

from collections.abc import Iterator
from typing import Final

from twinledger.bulk.formats import Format
from twinledger.bulk.records import Record
from twinledger.bulk.source_file import SourceFile


class Ifc(Format):
    """A building model in a STEP file."""

    title = "IFC"
    signature = r"ISO-10303-21;.*FILE_SCHEMA[\s(]*'IFC"
    options = ("design", "attach_for")
    library = ("ifcopenshell", "ifc")

    def read(self, file: SourceFile) -> Iterator[Record]:
        """Yields the design, its elements and their relationships."""
        from twinledger.plugins.buildings.ifc import read_ifc

        return read_ifc(file.path, file.name)


class Brick(Format):
    """A building's graph in Turtle. Turtle without Brick's terms is refused when it is read."""

    title = "Brick"
    signature = (
        r"(?:#[^\n]*+\s*+)*+(@?prefix\s+[\w.-]*:\s*<|@base\s+<|<https?://[^\s>]+>\s+(<http|a\s))"
    )
    options = ("design", "attach_for")
    library = ("rdflib", "brick")

    def read(self, file: SourceFile) -> Iterator[Record]:
        """Yields the design, its entities and their relationships."""
        from twinledger.plugins.buildings.brick import read_brick

        return read_brick(file.path, file.name)


IFC: Final = Ifc()
BRICK: Final = Brick()

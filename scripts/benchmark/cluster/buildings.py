"""Measures the planning of an IFC import beside IfcOpenShell's own reading of the same file.

    scripts/bench ifc --elements 50000

The model is made up in the manner of an export from Revit. Each wall has a placement, a shape, a
material, one of 50 types, 19 values of its own in three sets, and 6 more from its type.
"""

import asyncio
import os
import random
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from itertools import count
from pathlib import Path
from typing import Final, NamedTuple

import click
import psutil

from scripts.benchmark.systems import ledger

_TYPES: Final = 50
_WALLS_PER_STOREY: Final = 800
_SAMPLING_S: Final = 0.1
_LIBRARY: Final = """
import sys, ifcopenshell, ifcopenshell.util.element as element
model = ifcopenshell.open(sys.argv[1])
sets = {each.GlobalId: element.get_psets(each) for each in model.by_type("IfcObjectDefinition")}
"""
_READER: Final = """
import sys, pathlib, twinledger.plugins.buildings.ifc as ifc
records = list(ifc.read_ifc(pathlib.Path(sys.argv[1]), "model"))
"""
_HEADER: Final = (
    "ISO-10303-21;\nHEADER;\nFILE_DESCRIPTION((''),'2;1');\nFILE_NAME('','',(''),(''),'','','');\n"
    "FILE_SCHEMA(('IFC4'));\nENDSEC;\nDATA;\n"
)


class Run(NamedTuple):
    """The seconds of one command, and the most memory that it and its children had together."""

    seconds: float
    megabytes: float


class _Writer:
    """Collects the statements of a model."""

    def __init__(self) -> None:
        self.lines: list[str] = []
        self._chance, self._numbers = random.Random(0), count(1)  # noqa: S311

    def add(self, kind: str, attributes: str) -> str:
        self.lines.append(f"{(key := f'#{next(self._numbers)}')}=IFC{kind}({attributes});\n")
        return key

    def rooted(self, kind: str, name: str, attributes: str) -> str:
        alphabet = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz_$"
        global_id = "2" + "".join(self._chance.choices(alphabet, k=21))
        return self.add(kind, f"'{global_id}',$,'{name}',$,{attributes}")

    def size(self) -> str:
        return f"{self._chance.uniform(100, 9000):.3f}"

    def property_set(self, name: str, values: dict[str, str]) -> str:
        keys = [
            self.add("PROPERTYSINGLEVALUE", f"'{key}',$,IFC{it},$") for key, it in values.items()
        ]
        return self.rooted("PROPERTYSET", name, f"({','.join(keys)})")

    def axes(self) -> str:
        origin = self.add("CARTESIANPOINT", f"({self.size()},{self.size()},0.)")
        return self.add("AXIS2PLACEMENT3D", f"{origin},$,$")

    def wall_type(self, number: int) -> str:
        values = {key: f"LABEL('{key} {number}')" for key in ("Maker", "Model", "Type Mark", "Use")}
        values |= {"Width": f"LENGTHMEASURE({self.size()})", "Roughness": "INTEGER(3)"}
        sets = self.property_set("Type data", values)
        return self.rooted("WALLTYPE", f"Type {number}", f"$,({sets}),$,$,$,.STANDARD.")

    def wall(self, number: int, storey: str, context: str, up: str) -> str:
        placement = self.add("LOCALPLACEMENT", f"{storey},{self.axes()}")
        profile = self.add("RECTANGLEPROFILEDEF", f".AREA.,$,$,{self.size()},200.")
        solid = self.add("EXTRUDEDAREASOLID", f"{profile},{self.axes()},{up},{self.size()}")
        body = self.add("SHAPEREPRESENTATION", f"{context},'Body','SweptSolid',({solid})")
        shape = self.add("PRODUCTDEFINITIONSHAPE", f"$,$,({body})")
        wall = self.rooted("WALL", f"Wall {number}", f"'Basic',{placement},{shape},'{number}',$")
        for definition in self._sets(number):
            self.rooted("RELDEFINESBYPROPERTIES", "", f"({wall}),{definition}")
        return wall

    def _sets(self, number: int) -> Iterator[str]:
        common = dict.fromkeys(["IsExternal", "LoadBearing", "ExtendToStructure"], "BOOLEAN(.T.)")
        common |= {"Reference": "IDENTIFIER('Basic')", "FireRating": "LABEL('F90')"}
        yield self.property_set("Pset_WallCommon", common | {"AcousticRating": "LABEL('52 dB')"})
        lengths = ("Base Offset", "Top Offset", "Unconnected Height")
        own = {key: f"LENGTHMEASURE({self.size()})" for key in lengths}
        own |= {key: f"TEXT('{key} {number}')" for key in ("Mark", "Comments", "Phase Created")}
        yield self.property_set("Constraints", own | {"Room Bounding": "BOOLEAN(.T.)"})
        kinds = dict.fromkeys(["Length", "Width", "Height"], "LENGTH")
        kinds |= {"GrossSideArea": "AREA", "NetSideArea": "AREA", "NetVolume": "VOLUME"}
        keys = [
            self.add(f"QUANTITY{it}", f"'{key}',$,$,{self.size()},$") for key, it in kinds.items()
        ]
        yield self.rooted("ELEMENTQUANTITY", "Qto_WallBaseQuantities", f"$,({','.join(keys)})")


def write_model(file: Path, elements: int) -> None:
    """Writes a model with this many walls."""
    model = _Writer()
    names = {"LENGTH": ".MILLI.,.METRE.", "AREA": "$,.SQUARE_METRE.", "VOLUME": "$,.CUBIC_METRE."}
    units = ",".join(model.add("SIUNIT", f"*,.{kind}UNIT.,{it}") for kind, it in names.items())
    context = model.add("GEOMETRICREPRESENTATIONCONTEXT", f"$,'Model',3,$,{model.axes()},$")
    assignment, up = model.add("UNITASSIGNMENT", f"({units})"), model.add("DIRECTION", "(0.,0.,1.)")
    project = model.rooted("PROJECT", "Tower", f"$,$,$,({context}),{assignment}")
    walls = []
    for first in range(0, elements, _WALLS_PER_STOREY):
        placement = model.add("LOCALPLACEMENT", f"$,{model.axes()}")
        storey = model.rooted("BUILDINGSTOREY", f"Storey {first}", f"$,{placement},$,$,$,$")
        model.rooted("RELAGGREGATES", "", f"{project},({storey})")
        numbers = range(first, min(first + _WALLS_PER_STOREY, elements))
        walls += [model.wall(each, placement, context, up) for each in numbers]
        model.rooted("RELCONTAINEDINSPATIALSTRUCTURE", "", f"({','.join(walls[first:])}),{storey}")
    for number in range(min(_TYPES, elements)):
        alike = ",".join(walls[number::_TYPES])
        model.rooted("RELDEFINESBYTYPE", "", f"({alike}),{model.wall_type(number)}")
        material = model.add("MATERIAL", f"'Concrete {number}',$,$")
        model.rooted("RELASSOCIATESMATERIAL", "", f"({alike}),{material}")
    file.write_text("".join([_HEADER, *model.lines, "ENDSEC;\nEND-ISO-10303-21;\n"]))


def _run(folder: Path, *arguments: str | Path) -> Run:
    environment = os.environ | {"XDG_STATE_HOME": str(folder)}
    started, peak = time.perf_counter(), 0
    command = [sys.executable, *map(str, arguments)]
    with subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL) as child:  # noqa: S603
        process = psutil.Process(child.pid)
        while child.poll() is None:
            try:
                family = [process, *process.children()]
                peak = max(peak, sum(each.memory_info().rss for each in family))
                child.wait(_SAMPLING_S)
            except psutil.Error, subprocess.TimeoutExpired:
                continue
    if child.returncode:
        raise click.ClickException(f"{command} failed")
    return Run(time.perf_counter() - started, peak / 1e6)


def _measure(folder: Path, elements: int) -> dict[str, Run]:
    write_model(file := folder / f"{elements}.ifc", elements)
    plan = "-m", "twinledger.cli", "import", file, "--dry-run", "--devnet", folder / "ledger"
    return {
        "IfcOpenShell's `open` and `get_psets`": _run(folder, "-c", _LIBRARY, file),
        "the reader alone": _run(folder, "-c", _READER, file),
        "`import --dry-run`": _run(folder, *plan),
    }


async def _compare(elements: int) -> None:
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as directory:
        async with ledger.consortium((folder := Path(directory)) / "ledger"):
            tenth = await asyncio.to_thread(_measure, folder, elements // 10)
            whole = await asyncio.to_thread(_measure, folder, elements)
    click.echo(
        f"| {elements:,} elements | seconds | against IfcOpenShell | against a tenth | MB |"
        " MB against a tenth |\n|---|--:|--:|--:|--:|--:|"
    )
    library = next(iter(whole.values()))
    for name, run in whole.items():
        click.echo(
            f"| {name} | {run.seconds:.1f} | {run.seconds / library.seconds:.2f} |"
            f" {run.seconds / tenth[name].seconds:.1f} | {run.megabytes:,.0f} |"
            f" {run.megabytes / tenth[name].megabytes:.1f} |"
        )


@click.command()
@click.option("--elements", type=click.IntRange(10), default=50_000, show_default=True)
def main(elements: int) -> None:
    """Prints the time and memory of planning the import of an IFC model."""
    asyncio.run(_compare(elements))

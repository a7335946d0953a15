"""The published house, as the story draws it."""

import hashlib
import re
from importlib.resources import files

from twinledger.demos.building import house


def test_the_files_are_those_that_their_source_note_names():
    note = (files("twinledger.demos.building") / "data" / "README.md").read_text()
    for firm, name in house.FILES.items():
        assert f"{hashlib.sha256(house.published(firm)).hexdigest()}  {name}" in note


def test_the_shapes_agree_with_the_stated_quantities():
    girders = [each for each in house.structure() if each.is_girder]
    stated = re.findall(
        r"'Length',\$,\$,([\d.]+),\$\);\n#\d+=IFCQUANTITYAREA\('CrossSectionArea',\$,\$,([\d.]+)",
        house.published("structure").decode(),
    )
    assert len(stated) == 6
    assert [(each.size[2], each.size[0] * each.size[1]) for each in girders] == [
        (round(float(length)), round(float(area) * 1e6)) for length, area in stated
    ]

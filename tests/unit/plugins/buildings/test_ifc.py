"""An IFC file's objects become twins, with their values and relationships."""

import pytest

from tests.support.bulk.step_files import Step, below, guid, read_model
from twinledger.bulk.records import (
    Design,
    Fate,
    Item,
    RefusedTwin,
    RelationshipEntry,
    Tally,
    TwinEntry,
)
from twinledger.core.ledger.errors import LedgerError
from twinledger.demos.stage import read_data

MILLIMETRE = "SIUNIT", "*,.LENGTHUNIT.,.MILLI.,.METRE."


@pytest.mark.parametrize("schema", ["IFC2X3", "IFC4", "IFC4X3", "IFC4X3_ADD2"])
def test_an_object_is_a_twin_named_by_its_global_id(tmp_path, schema):
    step = Step(schema)
    step.wall("north")
    design, *records = read_model(tmp_path, step.text()).records
    (twin,) = [each for each in records if isinstance(each, TwinEntry)]
    assert (type(design), design.path_root, design.file) == (Design, "ifc", twin.position.file)
    assert (twin.id, twin.model) == (guid("north"), "IfcWall")
    assert twin.reported == {"name": "north", "ifc/class": "IfcWall"}


def test_each_kind_of_property_keeps_its_values_and_the_rest_is_counted(tmp_path):
    step = Step()
    step.project(step.add(*MILLIMETRE))
    low, high = "IFCLENGTHMEASURE(1.)", "IFCLENGTHMEASURE(2.)"
    members = [
        step.single("Fire", "IFCLABEL('F90')"),
        step.single("External", "IFCBOOLEAN(.F.)"),
        step.single("Zero", "IFCINTEGER(0)"),
        step.single("Checked", "IFCLOGICAL(.U.)"),
        step.single("Empty", "$"),
        step.add("PROPERTYENUMERATEDVALUE", "'Status','Its phase',(IFCLABEL('NEW')),$"),
        step.add("PROPERTYLISTVALUE", f"'Gaps',$,({high},{low}),$"),
        step.add("PROPERTYBOUNDEDVALUE", f"'Range',$,{high},{low},$,$"),
        step.add("PROPERTYTABLEVALUE", f"'Curve',$,({low}),(IFCREAL(0.5)),$,$,$,$"),
        step.add("COMPLEXPROPERTY", f"'Core',$,'layer',({step.single('Width', high)})"),
        step.add("PROPERTYREFERENCEVALUE", "'Owner',$,$,$"),
    ]
    step.property_set("Set", *members, of=step.wall("north"))
    step.property_set("Loose", members[0])
    model = read_model(tmp_path, step.text())
    assert below(model.twins["north"], "ifc/sets/Set/") == {
        "Fire": "F90",
        "External": False,
        "Zero": 0,
        "Checked": "UNKNOWN",
        "Status": ["NEW"],
        "Gaps/mm": [2.0, 1.0],
        "Range/lower/mm": 1.0,
        "Range/upper/mm": 2.0,
        "Curve/defining/mm": [1.0],
        "Curve/defined": [0.5],
        "Core/Width/mm": 2.0,
    }
    assert model.losses == {
        "properties without a value": 1,
        "descriptions of properties": 1,
        "properties of the class IfcPropertyReferenceValue": 1,
        "property sets of no object": 1,
    }


def test_a_path_ends_in_the_own_unit_or_else_the_projects(tmp_path):
    step = Step()
    metre = step.add("SIUNIT", "*,.LENGTHUNIT.,$,.METRE.")
    factor = step.add("MEASUREWITHUNIT", f"IFCRATIOMEASURE(0.3048),{metre}")
    foot = step.add("CONVERSIONBASEDUNIT", f"$,.LENGTHUNIT.,'FOOT',{factor}")
    area = step.add("SIUNIT", "*,.AREAUNIT.,$,.SQUARE_METRE.")
    watt = step.add("SIUNIT", "*,.POWERUNIT.,$,.WATT.")
    kelvin = step.add("SIUNIT", "*,.THERMODYNAMICTEMPERATUREUNIT.,$,.KELVIN.")
    powers = [
        step.add("DERIVEDUNITELEMENT", it) for it in (f"{area},-1", f"{watt},1", f"{kelvin},-1")
    ]
    derived = step.add("DERIVEDUNIT", f"({','.join(powers)}),.THERMALTRANSMITTANCEUNIT.,$")
    mass = step.add("SIUNIT", "*,.MASSUNIT.,.KILO.,.GRAM.")
    step.project(foot, area, derived, mass, step.add("MONETARYUNIT", "'EUR'"))
    members = [
        step.single("Height", "IFCPOSITIVELENGTHMEASURE(9.)"),
        step.single("Width", "IFCLENGTHMEASURE(200.)", step.add(*MILLIMETRE)),
        step.single("U", "IFCTHERMALTRANSMITTANCEMEASURE(0.2)"),
        step.single("Cost", "IFCMONETARYMEASURE(5.)"),
        step.single("Volume", "IFCVOLUMEMEASURE(3.)"),
    ]
    step.property_set("Set", *members, of=(wall := step.wall("north")))
    side, weight = (step.add(f"QUANTITY{it}", f"'{it}',$,$,4.,$") for it in ("AREA", "WEIGHT"))
    quantities = step.rooted("ELEMENTQUANTITY", "Qto", f"$,({side},{weight})")
    step.relate("DEFINESBYPROPERTIES", f"({wall}),IFCPROPERTYSETDEFINITIONSET(({quantities}))")
    step.rooted("BUILDINGSTOREY", "first", "$,$,$,$,$,10.")
    twins = read_model(tmp_path, step.text()).twins
    assert below(twins["north"], "ifc/sets/") == {
        "Set/Height/foot": 9,
        "Set/Width/mm": 200,
        "Set/U/W.K-1.m-2": 0.2,
        "Set/Cost/EUR": 5,
        "Set/Volume": 3,
        "Qto/AREA/m2": 4,
        "Qto/WEIGHT/kg": 4,
    }
    assert twins["first"]["ifc/Elevation/foot"] == 10
    assert twins["project"]["ifc/units/foot/m"] == 0.3048


def test_a_unit_with_an_offset_has_that_beside_its_size(tmp_path):
    step = Step()
    kelvin = step.add("SIUNIT", "*,.THERMODYNAMICTEMPERATUREUNIT.,$,.KELVIN.")
    size = step.add("MEASUREWITHUNIT", f"IFCREAL(1.8),{kelvin}")
    kind = f"{step.add('DIMENSIONALEXPONENTS', '0,0,0,0,1,0,0')},.THERMODYNAMICTEMPERATUREUNIT."
    step.project(step.add("CONVERSIONBASEDUNITWITHOFFSET", f"{kind},'Fahrenheit',{size},-459.67"))
    project = read_model(tmp_path, step.text()).twins["project"]
    assert below(project, "ifc/units/fahrenheit/") == {"K": 1.8, "offset": -459.67}


def test_a_project_with_two_units_of_length_gives_a_value_neither(tmp_path):
    step = Step()
    step.project(step.add(*MILLIMETRE), step.add("SIUNIT", "*,.LENGTHUNIT.,$,.METRE."))
    step.property_set("Set", step.single("Width", "IFCLENGTHMEASURE(2.)"), of=step.wall("north"))
    model = read_model(tmp_path, step.text())
    assert below(model.twins["north"], "ifc/sets/") == {"Set/Width": 2}
    assert "several of LENGTHUNIT" in model.notes


def test_an_occurrence_inherits_from_its_type_and_its_own_values_win(tmp_path):
    step = Step()
    step.project(step.add(*MILLIMETRE))
    values = step.single("Fire", "IFCLABEL('F30')"), step.single("Width", "IFCREAL(1.)")
    kind = step.rooted("WALLTYPE", "type", f"$,({step.property_set('Set', *values)}),$,$,$,$")
    plain, special = step.wall("plain"), step.wall("special")
    step.relate("DEFINESBYTYPE", f"({plain},{special}),{kind}")
    step.property_set("Set", step.single("Width", "IFCLENGTHMEASURE(2.)"), of=special)
    brick, wool = (step.add("MATERIAL", f"'{it}',$,$") for it in ("brick", "wool"))
    layers = [
        step.add("MATERIALLAYER", f"{it},$,$,$,$,$") for it in (f"{wool},80.", f"{brick},90.")
    ]
    layer_set = step.add("MATERIALLAYERSET", f"({','.join(layers)}),$,$")
    step.relate("ASSOCIATESMATERIAL", f"({kind}),{layer_set}")
    step.relate("ASSOCIATESMATERIAL", f"({special}),{brick}")
    system = step.add("CLASSIFICATION", "$,$,$,'Uniclass',$,$,$")
    code = step.add("CLASSIFICATIONREFERENCE", f"$,'EF_25',$,{system},$,$")
    step.relate("ASSOCIATESCLASSIFICATION", f"({kind}),{code}")
    twins = read_model(tmp_path, step.text()).twins
    both = {"class": "IfcWall", "sets/Set/Fire": "F30", "classifications/Uniclass": "EF_25"}
    inherited = {"sets/Set/Width": 1, "materials": ["wool", "brick"], "layers/mm": [80, 90]}
    own = {"sets/Set/Width/mm": 2, "materials": ["brick"]}
    assert below(twins["plain"], "ifc/") == both | inherited
    assert below(twins["special"], "ifc/") == both | own


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_odd_names_and_texts_stay_whole(tmp_path, encoding):
    step = Step()
    texts = {
        "In/Out": "it''s; /* not */ #9=X",
        " Größe ": "Tür 扉",
        r"Line\X\0Abreak": r"\X2\00FCD83DDE00\X0\\X2\\X0\ \X\E4 \S\' C:\\X2\\",
        "": "",
        "long " * 20: "x",
    }
    members = [step.single(key, f"IFCTEXT('{it}')") for key, it in texts.items()]
    step.property_set("class", *members, of=step.wall("north"))
    step.lines.insert(1, "/* #1=IFCWALL('; */")
    content = step.text().replace("\n", "\r\n").encode(encoding)
    values = below(read_model(tmp_path, content).twins["north"], "ifc/sets/class/")
    assert values.pop(next(each for each in values if each.startswith("long_long"))) == "x"
    assert values == {
        r"In\/Out": "it's; /* not */ #9=X",
        "Größe": "Tür 扉",
        "Line break": "ü😀 ä § C:\\X2\\",
        "unnamed": "",
    }


@pytest.mark.parametrize("widths", [(1, 2, 1), (2, 1, 1)])
def test_sets_of_one_name_are_joined_and_differing_values_are_all_kept(tmp_path, widths):
    step = Step()
    wall = step.wall("north")
    for each in widths:
        step.property_set("Set", step.single("Width", f"IFCINTEGER({each})"), of=wall)
    values = below(read_model(tmp_path, step.text()).twins["north"], "ifc/sets/Set/")
    assert values == {"Width": 1, "Width (2)": 2}


def test_relationships_lead_from_the_part_to_the_whole_and_are_stated_once(tmp_path):
    step = Step()
    north, east = step.wall("north"), step.wall("east")
    storey = step.rooted("BUILDINGSTOREY", "storey", "$,$,$,$,$,$")
    hole = step.rooted("OPENINGELEMENT", "hole", "$,$,$,$,$")
    inlet, outlet = (step.rooted("DISTRIBUTIONPORT", it, "$,$,$,$,$,$") for it in ("in", "out"))
    step.relate("AGGREGATES", f"{step.rooted('BUILDING', 'house', '$,$,$,$,$,$,$,$')},({storey})")
    step.relate("CONTAINEDINSPATIALSTRUCTURE", f"({north}),{storey}")
    step.relate("VOIDSELEMENT", f"{north},{hole}")
    step.relate("FILLSELEMENT", f"{hole},{east}")
    step.relate("ASSIGNSTOGROUP", f"({east}),$,{step.rooted('SYSTEM', 'system', '$')}")
    step.relate("NESTS", f"{north},({inlet},{east})")
    step.relate("CONNECTSPORTTOELEMENT", f"{outlet},{east}")
    step.relate("CONNECTSPORTS", f"{inlet},{outlet},$")
    step.relate("CONNECTSELEMENTS", f"$,{north},{east}")
    step.relate("CONNECTSPATHELEMENTS", f"$,{east},{north},(),(),.ATEND.,.ATSTART.")
    step.relate("SPACEBOUNDARY", f"{storey},$,$,.VIRTUAL.,.INTERNAL.")
    step.relate("ASSIGNSTOPRODUCT", f"({east}),$,{north}")
    model = read_model(tmp_path, step.text())
    connections = (sorted(each, key=guid) for each in (("in", "out"), ("north", "east")))
    assert model.links == {
        ("storey", "isPartOf", "house"),
        ("north", "isContainedIn", "storey"),
        ("hole", "voids", "north"),
        ("east", "fills", "hole"),
        ("east", "isMemberOf", "system"),
        ("east", "isNestedIn", "north"),
        ("in", "isPortOf", "north"),
        ("out", "isPortOf", "east"),
        *((first, "connectsTo", second) for first, second in connections),
    }
    assert Tally(Item.RELATIONSHIPS, Fate.MERGED, 1) in model.records
    assert model.losses == {
        "positions of connections along walls": 1,
        "relationships bounds that lack an object at one end": 1,
        "relationships of the class IfcRelAssignsToProduct": 1,
    }


def shaped(*, first=1, x="0.", height="3.", is_reversed=False):
    step = Step(first=first)
    axes = step.add("AXIS2PLACEMENT3D", f"{step.add('CARTESIANPOINT', f'({x},0.,0.)')},$,$")
    origin = step.add("AXIS2PLACEMENT3D", f"{step.add('CARTESIANPOINT', '(0.,0.,0.)')},$,$")
    placement = step.add("LOCALPLACEMENT", f"{step.add('LOCALPLACEMENT', f'$,{axes}')},{origin}")
    blocks = [step.add("BLOCK", f"{origin},1.,1.,{each}") for each in (height, "7.")]
    items = ",".join(reversed(blocks) if is_reversed else blocks)
    body = step.add("SHAPEREPRESENTATION", f"$,'Body','CSG',({items})")
    step.wall("north", placement, step.add("PRODUCTDEFINITIONSHAPE", f"$,$,({body})"))
    step.property_set("Set", step.single("Fire", "IFCLABEL('F90')"), of=step.wall("east"))
    if is_reversed:
        step.lines.reverse()
    return step.text()


def test_another_export_of_the_same_model_gives_the_same_records(tmp_path):
    again = shaped(first=500, x="-1.E-13", height="3.00000000001", is_reversed=True)
    assert read_model(tmp_path, again).records == read_model(tmp_path, shaped()).records


def test_the_digests_show_a_wall_that_was_moved_or_reshaped(tmp_path):
    files = shaped(), shaped(x="0.01"), shaped(height="3.01")
    first, moved, taller = (read_model(tmp_path, each).twins["north"] for each in files)
    assert [key for key in first if moved[key] != first[key]] == ["ifc/placement"]
    assert [key for key in first if taller[key] != first[key]] == ["ifc/shape"]
    # Ledgers have them, so other digests would make every element of every model a change.
    assert (first["ifc/placement"], first["ifc/shape"]) == ("98e501f0ddbb8bf4", "5f27a81b314bb8f5")


def test_objects_without_a_global_id_of_their_own_are_refused(tmp_path):
    step = Step()
    north, _, _ = step.wall("north"), step.wall("repeated"), step.wall("repeated")
    step.relate("CONNECTSELEMENTS", f"$,{north},{step.wall('twice')}")
    for global_id in (f"'{guid('twice')}'", "$", "'pump-7'"):
        step.add("WALL", f"{global_id},$,'other',$,$,$,$,$,$")
    model = read_model(tmp_path, step.text())
    assert (set(model.twins), model.links) == ({"north", "repeated"}, set())
    assert sorted(each.cause.partition(";")[0] for each in model.refusals) == [
        *["an object has no valid GlobalId"] * 2,
        *["different objects have the same GlobalId"] * 2,
    ]
    assert [it.entry.id for it in model.records if type(it) is RefusedTwin] == [guid("twice")]
    assert model.records.count(Tally(Item.TWINS, Fate.READ)) == 5


def test_a_statement_that_was_read_only_in_part_is_a_refusal(tmp_path):
    step = Step()
    step.wall("north", placement="#77")
    step.add("WALL", f"'{guid('east')}',$,'east',$,$,$,$,$,.ROUND.")
    details = [each.detail for each in read_model(tmp_path, step.text()).refusals]
    assert len(details) == 2
    assert "#77" in "".join(details)
    assert "'ROUND'" in "".join(details)


DAMAGE = {
    "truncated in a statement": (lambda it: it[:-60], "is truncated"),
    "truncated after a statement": (lambda it: it[: it.rindex("ENDSEC")], "is truncated"),
    "truncated in the header": (lambda it: it[: it.index("ENDSEC")], "no DATA follows"),
    "a stray line": (lambda it: it.replace("#2=", "junk;\n#2="), r"\(line 9\) is damaged at 'junk"),
    "a lost semicolon": (lambda it: it.replace(";\n#2", "\n#2"), r"\(line 8\) is damaged"),
    "a lost quote": (lambda it: it.replace("north'", "north"), r"\(line 8\) is damaged"),
    "a bad number": (lambda it: it.replace("(2.)", "(1.E999)"), r"\(line 9\) is damaged: .*E999"),
    "an unknown class": (lambda it: it.replace("WALL", "WAL"), r"\(line 8\) .*'IFCWAL' not found"),
    "one number twice": (lambda it: it.replace("#2=", "#1="), "is damaged: Overwriting"),
    "two files in one": (lambda it: it + it, "is damaged at 'ENDSEC"),
    "another schema": (lambda it: it.replace("'IFC4'", "'IFC4X1'"), "has the schema 'IFC4X1'"),
    "a code page": (lambda it: it.replace("north", "Tür").encode("cp1252"), "convert it to UTF-8"),
    "half a character": (lambda it: it.replace("north", "\\X2\\D83D\\X0\\"), "neither UTF-8"),
    "a number as a name": (lambda it: it.replace("'north'", "5"), r"wrong type in #1 \(IfcWall"),
    "a text as a set": (lambda it: it.replace("(#1),#3", "(#1),'x'"), "wrong type in #4"),
    "a wall as a property": (lambda it: it.replace("(#2)", "(#1)"), "wrong type in #1"),
    "no object": (lambda it: it.replace(it[it.index("#1=") : it.index("#2=")], ""), "any object"),
    "a circle": (
        lambda it: it.replace("'north',$,$,$", "'north',$,$,#9").replace(
            "#2=", "#9=IFCLOCALPLACEMENT(#9,$);#2="
        ),
        "a circle of references",
    ),
}


@pytest.mark.parametrize(("damage", "cause"), DAMAGE.values(), ids=DAMAGE)
def test_a_damaged_file_is_refused_by_its_cause(tmp_path, damage, cause):
    step = Step()
    wall = step.wall("north")
    step.property_set("Set", step.single("Width", "IFCREAL(2.)"), of=wall)
    with pytest.raises(LedgerError, match=f"FILE_UNREADABLE.*{cause}"):
        read_model(tmp_path, damage(step.text()))


def test_the_published_house_has_what_a_count_without_the_library_finds(tmp_path):
    records = read_model(tmp_path, read_data("building", "Building-Architecture.ifc.gz")).records
    twins = [each for each in records if type(each) is TwinEntry]
    values = [it for each in twins for it in each.reported if it.startswith("ifc/sets/")]
    links = [each for each in records if type(each) is RelationshipEntry]
    assert (len(twins), len(links), len(values)) == (40, 40, 68)

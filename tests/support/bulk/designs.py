"""Writes small IFC models of walls on storeys, to be revised."""

from hashlib import sha256


def guid(project, name):
    return "0" + sha256(f"{project} {name}".encode()).hexdigest()[:21]


def ifc_text(project, walls, upstairs="", storey="ground floor", exported=""):
    """`walls` has each wall's properties by its name. `upstairs` names some of them."""
    lines = []

    def add(entity, name, rest, label=None):
        lines.append(f"IFC{entity}('{guid(project, name)}',$,'{label or name}',$,{rest})")
        return f"#{len(lines)}"

    top = add("PROJECT", "project", "$,$,$,$,$")
    floors = {add("BUILDINGSTOREY", "ground floor", "$,$,$,$,$,$", storey): []}
    if upstairs:
        floors[add("BUILDINGSTOREY", "first floor", "$,$,$,$,$,$")] = []
    add("RELAGGREGATES", "floors", f"{top},({','.join(floors)})")
    for name, values in walls.items():
        [*floors.values()][name in upstairs].append(wall := add("WALL", name, "$,$,$,$,$"))
        keys = []
        for key, value in values.items():
            lines.append(f"IFCPROPERTYSINGLEVALUE('{key}',$,IFCINTEGER({value}),$)")
            keys.append(f"#{len(lines)}")
        properties = add("PROPERTYSET", f"set {name}", f"({','.join(keys)})", "Wall")
        add("RELDEFINESBYPROPERTIES", f"has {name}", f"({wall}),{properties}")
    for floor, parts in floors.items():
        add("RELCONTAINEDINSPATIALSTRUCTURE", f"in {floor}", f"({','.join(parts)}),{floor}")
    head = f"FILE_DESCRIPTION((''),'2;1');\nFILE_NAME('','{exported}',(''),(''),'','','');"
    head += "\nFILE_SCHEMA(('IFC4'));"
    data = "\n".join(f"#{number}={line};" for number, line in enumerate(lines, 1))
    return f"ISO-10303-21;\nHEADER;\n{head}\nENDSEC;\nDATA;\n{data}\nENDSEC;\nEND-ISO-10303-21;\n"

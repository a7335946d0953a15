"""Writes IFC files statement by statement, and reads building models as an import does."""

from hashlib import sha256
from typing import NamedTuple

from twinledger.bulk.records import Loss, Note, Refusal, RelationshipEntry, Tally, TwinEntry
from twinledger.bulk.sources import read_source
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.core.ledger.escapes import path_name


def guid(name):
    return "0$" + sha256(name.encode()).hexdigest()[:20]


class Step:
    """The statements of a file, numbered from `first`."""

    def __init__(self, schema="IFC4", first=1):
        self.schema, self.first, self.lines = schema, first, []

    def add(self, kind, attributes):
        key = f"#{self.first + len(self.lines)}"
        self.lines.append(f"{key}=IFC{kind}({attributes});")
        return key

    def rooted(self, kind, name, rest):
        return self.add(kind, f"'{guid(name)}',$,'{name}',$,{rest}")

    def relate(self, kind, rest):
        return self.rooted(f"REL{kind}", f"{self.first + len(self.lines)}", rest)

    def wall(self, name, placement="$", shape="$"):
        return self.rooted(
            "WALL", name, f"$,{placement},{shape},$" + ",$" * (self.schema != "IFC2X3")
        )

    def project(self, *units):
        assignment = self.add("UNITASSIGNMENT", f"({','.join(units)})")
        return self.rooted("PROJECT", "project", f"$,$,$,$,{assignment}")

    def single(self, name, value, unit="$"):
        return self.add("PROPERTYSINGLEVALUE", f"'{name}',$,{value},{unit}")

    def property_set(self, name, *members, of=None):
        key = self.rooted("PROPERTYSET", name, f"({','.join(members)})")
        if of:
            self.relate("DEFINESBYPROPERTIES", f"({of}),{key}")
        return key

    def text(self):
        head = "FILE_DESCRIPTION((''),'2;1');\nFILE_NAME('','',(''),(''),'','','');"
        head += f"\nFILE_SCHEMA(('{self.schema}'));"
        data = "\n".join(self.lines)
        return (
            f"ISO-10303-21;\nHEADER;\n{head}\nENDSEC;\nDATA;\n{data}\nENDSEC;\nEND-ISO-10303-21;\n"
        )


class Model(NamedTuple):
    """A file's records. Twins and the ends of relationships are given by the property `name`."""

    records: list
    twins: dict
    links: set
    losses: dict
    refusals: list
    notes: str


def read_model(folder, content):
    path = folder / "model"
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    records = [
        each
        for each in read_source(path, TableMapping())
        if not (isinstance(each, Tally) and each.number == 0)
    ]

    def of(kind):
        return [each for each in records if isinstance(each, kind)]

    names = {each.id: each.reported.get("name") for each in of(TwinEntry)}
    return Model(
        records,
        {names[it.id]: {path_name(k): v for k, v in it.reported.items()} for it in of(TwinEntry)},
        {(names[it.source], it.name, names[it.target]) for it in of(RelationshipEntry)},
        dict(of(Loss)),
        of(Refusal),
        "\n".join(each.text for each in of(Note)),
    )


def below(values, prefix):
    return {key.removeprefix(prefix): it for key, it in values.items() if key.startswith(prefix)}

"""Valid inputs of each parser. A file to import comes with its options, as a saved mapping."""

import io
import json
import tarfile
from datetime import date, datetime, time
from decimal import Decimal
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import openpyxl
import pyarrow as pa
from pyarrow import parquet

from tests.support.mutating import unzipped, zipped
from twinledger.bulk.archive.manifest import Source
from twinledger.bulk.writers.destination import Destination
from twinledger.bulk.writers.writer import ExportedRelationship, ExportedTwin, HourOfSamples
from twinledger.client.dtdl.parser import parse
from twinledger.core.ledger.canonical import Timestamp

File = tuple[bytes, bytes]

NOW_US = 1_798_761_600_000_000
PUMP = "dtmi:utility:Pump;1"
DTDL = b"""{"@context": ["dtmi:dtdl:context;3", "dtmi:dtdl:extension:quantitativeTypes;1"],
"@id": "dtmi:utility:Pump;1", "@type": "Interface", "contents": [
{"@type": ["Telemetry", "Temperature"], "name": "heat", "schema": "double", "unit": "kelvin"},
{"@type": "Property", "name": "speed", "schema": "long", "writable": true},
{"@type": "Property", "name": "due", "schema": "dateTime"},
{"@type": "Property", "name": "state", "schema": {"@type": "Enum", "valueSchema": "integer",
 "enumValues": [{"name": "off", "enumValue": 0}, {"name": "on", "enumValue": 1}]}},
{"@type": "Relationship", "name": "feeds", "target": "dtmi:utility:Pump;1"},
{"@type": "Command", "name": "stop"}]}"""
MODELS = {each.id: each for each in parse({"pump.json": DTDL}).models}
_BERLIN = b'twin = "a"\nzone = "Europe/Berlin"\n'
_REGISTER = b'id = "Tag"\nmodel_column = "Type"\nrelate = ["feeds=Feeds"]\nsplit = ";"\n'


def tables() -> list[File]:
    return [
        (
            b"time,twin,series,value\n2026-03-01T08:00:00Z,a,f,1.5\n2026-03-01T09:00+01:00,b,s,on\n",
            b"",
        ),
        (
            b"Log\nZeit;Temp;p\n;C;bar\n25.10.2026 02:30;1,5;1.200,5\n25.10.2026 02:00;-2;NA\n",
            _BERLIN,
        ),
        (b'Time (UTC+1),x\n3/14/2026 8:50 PM,"1,234.5"\n3/15/2026 12:00 AM,7\n', b'twin = "a"\n'),
        (b"t\tx\n14 Mar 2026\t12 bar\n15 Mar 2026\t13.5 bar\n", _BERLIN + b"strip_units = true\n"),
        (b"t,x\n1773521400,true\n1773521401.5,FALSE\n", _BERLIN + b'time_format = "s"\n'),
        (b"t,x\n46095.868,1e3\n46096,5%\n", _BERLIN + b'time_format = "excel"\nnumber = ["*"]\n'),
        (b"t|x\n20260301 0830|0071\n", _BERLIN + b'time_format = "%Y%m%d %H%M"\ntext = ["x"]\n'),
        (
            b"t,x\n1/2/26 10:00,1\n",
            _BERLIN + b'time_format = "dmy"\nheader_row = 1\ndecimal = "."\n',
        ),
        (b"d,c,x\n2026-03-01,23:45,1\n2026-03-01,00:00,2\n", _BERLIN + b'time = ["d", "c=end"]\n'),
        (
            b"Time,Tag,Value,Quality\n2026-03-01 08:00,T1,5,Good\n",
            _BERLIN + b'good = ["Good"]\ngap = ["-9"]\n',
        ),
        (
            "t x\n2026-03-01T08:00 1\n".encode("utf-16"),
            _BERLIN + b'separator = "space"\nencoding = "utf-16"\ncolumn = ["2=y"]\n',
        ),
        (
            b'Tag,Type,Feeds,kW,Notes\nP-1,Pump,P-2; P-3,7.5,"[1, 2]"\nP-2,Pump,,11,"{""a"": 1}"\n',
            _REGISTER,
        ),
        (b"source,name,target,length\na,feeds,b,2.5\n", b'column = ["length"]\n'),
        (_exported("a.csv", has_samples=False), b""),
    ]


def _workbook(*rows: list[Any]) -> bytes:
    book = openpyxl.Workbook()
    for row in rows:
        book.active.append(row)
    book.active["B2"].number_format = "00000"
    book.active.merge_cells("C2:C3")
    book.save(file := io.BytesIO())
    return _without_dates(file.getvalue())


def _without_dates(raw: bytes) -> bytes:
    return zipped({name: it for name, it in unzipped(raw).items() if "docProps" not in name})


def workbooks() -> list[File]:
    at = datetime(2026, 3, 1, 8, 30)  # noqa: DTZ001 - a sheet has no zones
    explorer = [
        "ModelID",
        "ID (must be unique)",
        "Relationship (From)",
        "Relationship Name",
        "Init Data (JSON Format)",
    ]
    return [
        (
            _workbook(["Time", "a", "b"], [at, 1, 2.5], [at.replace(hour=9), 2]),
            _BERLIN + b'number = ["a"]\n',
        ),
        (
            _workbook(["d", "a", "b", "c"], [at.date(), 1, 2, time(8, 15)]),
            _BERLIN + b'time = ["d", "c"]\nnumber = ["a"]\n',
        ),
        (
            _workbook(
                ["Tag", "Zip", "Type", "Feeds"],
                ["P-1", 1067, "Pump", "P-2"],
                ["P-2", at, None, "=A2"],
            ),
            _REGISTER + b'text = ["Zip"]\n',
        ),
        (
            _workbook(explorer, [PUMP, "a", None, None, '{"speed": 1}'], [PUMP, "b", "a", "feeds"]),
            b"",
        ),
        (_without_dates(_exported("a.xlsx")), b""),
    ]


def parquet_files() -> list[File]:
    times = pa.array([NOW_US - 1, NOW_US - 2], pa.timestamp("us", "Europe/Berlin"))
    floats, codes = pa.array([1.5, None], pa.float32()), pa.array(["a", "b"]).dictionary_encode()
    columns = {"x": floats, "d": [Decimal("1.5"), None], "l": [[1], []]}
    register = {"Tag": codes, "Type": codes, "Feeds": codes, "on": [date(2026, 3, 1), None]}
    files = []
    for table, options in ({"time": times}, _BERLIN), (register, _REGISTER):
        for compression in ("none", "snappy"):
            parquet.write_table(
                pa.table(table | columns), file := io.BytesIO(), compression=compression
            )
            files.append((file.getvalue(), options))
    return files


def _exported(name: str, *, has_samples: bool = True) -> bytes:
    """Returns what `export` writes."""
    values = {"speed": 5, "a/b": [1.5, None], "c": b"hi", "d": Timestamp(7), "e": {"f": "=g"}}
    twins = [
        ExportedTwin("a", PUMP, "utility", {"speed": 1}),
        ExportedTwin("b", "", "utility", values, {"speed": 2}, retired=True, successor="a"),
    ]
    source = Source(bytes(32), 9, NOW_US, "utility/admin", proven=True)
    with TemporaryDirectory() as folder:
        with Destination(path := Path(folder, name), "", force=False).writer(source) as writer:
            writer.begin(MODELS)
            admitted = [*filter(writer.admit, twins)]
            writer.write_models([*MODELS.values()])
            writer.write_twins(admitted)
            writer.write_relationships([ExportedRelationship("a", "feeds", "a", {"m": 2})])
            if has_samples and writer.holds_samples:
                writer.write_samples([HourOfSamples("a", "heat", [1, 2, 3], [1.5, 2, "x"])])
            writer.finish()
        return path.read_bytes()


def archives() -> list[File]:
    with tarfile.open(fileobj=(file := io.BytesIO()), mode="w:xz") as package:
        (member := tarfile.TarInfo("pump.json")).size = len(DTDL)
        package.addfile(member, io.BytesIO(DTDL))
    archive = zipped(unzipped(_exported("a.zip")))
    others = zipped({"pump.json": DTDL}), file.getvalue()
    return [(each, b"") for each in (archive, archive, archive, *others)]


def _aas() -> dict[str, Any]:
    def element(kind: str, name: str, **keys: Any) -> dict[str, Any]:
        return {"modelType": kind, "idShort": name, **keys}

    link = {"type": "ModelReference", "keys": [{"type": "Submodel", "value": "urn:s"}]}
    values = {
        "int": "7",
        "decimal": "1.5",
        "dateTime": "2026-03-01T08:00:00Z",
        "date": "2026-03-01",
    }
    values |= {"duration": "P1DT2H", "base64Binary": "aGk=", "double": "1e3", "gYear": "2026"}
    typed = [element("Property", f"a{n}", valueType=f"xs:{n}", value=v) for n, v in values.items()]
    elements = [
        element("SubmodelElementCollection", "typed", value=typed, semanticId=link),
        element(
            "SubmodelElementList",
            "list",
            typeValueListElement="Range",
            valueTypeListElement="xs:int",
            value=[{"modelType": "Range", "valueType": "xs:int", "min": "1"}],
        ),
        element("MultiLanguageProperty", "name", value=[{"language": "de", "text": "Pumpe"}]),
        element(
            "Entity",
            "part",
            entityType="SelfManagedEntity",
            globalAssetId="urn:a",
            statements=[element("Blob", "blob", contentType="a/b", value="aGk=")],
        ),
        element("RelationshipElement", "link", first=link, second=link),
        element("ReferenceElement", "see", value=link),
    ]
    asset = {"assetKind": "Instance", "globalAssetId": "urn:a"}
    shell = element(
        "AssetAdministrationShell", "Pump", id="urn:p", assetInformation=asset, submodels=[link]
    )
    submodel = element("Submodel", "Data", id="urn:s", submodelElements=elements)
    return {"assetAdministrationShells": [shell], "submodels": [submodel]}


def graphs() -> list[File]:
    twin = {"$dtId": "a", "$metadata": {"$model": PUMP}, "motor": {"$metadata": {}, "speed": 2}}
    link = {"$sourceId": "a", "$relationshipName": "feeds", "$targetId": "a", "m": 1}
    graph = {"digitalTwins": [twin], "relationships": [link]}
    lamp = {"definition": ["a:b:1"], "properties": {"on": True}, "desiredProperties": {"on": False}}
    thing = {
        "thingId": "a:b",
        "definition": "a:b:1",
        "attributes": {"a": 1},
        "features": {"f": lamp},
    }
    documents = [
        {"digitalTwinsGraph": graph, "digitalTwinsModels": [json.loads(DTDL)]},
        {"value": [twin, link], "nextLink": "a"},
        {"items": [thing], "cursor": "a"},
        *[_aas()] * 3,
    ]
    xml = b"""<environment xmlns="https://admin-shell.io/aas/3/0"><submodels><submodel>
<idShort>Data</idShort><id>urn:s</id><submodelElements><property><idShort>speed</idShort>
<valueType>xs:int</valueType><value>7</value></property></submodelElements></submodel></submodels>
</environment>"""
    rels = b'<Relationships><Relationship Type="http://admin-shell.io/aasx/relationships/%b"'
    rels += b' Target="%b"/></Relationships>'
    aasx = {
        "_rels/.rels": rels % (b"aasx-origin", b"/aasx/aasx-origin"),
        "aasx/_rels/aasx-origin.rels": rels % (b"aas-spec", b"/aasx/a.xml"),
        "aasx/a.xml": xml,
    }
    files = [json.dumps(each).encode() for each in documents]
    return [(each, b"") for each in (*files, xml, zipped(aasx), _exported("a.ndjson"))]


RULES = [
    f'rule a for model "{PUMP}" {body}'.encode()
    for body in (
        "and subtypes follows the twin ends only with maker, insurer require speed >= before.speed",
        "require !has(before.speed) || heat <= related(feeds).speed * 1.5",
        "when heat > 8 for 10m at most once in 1d12h then raise hot(heat) send stop within 1m",
        "when silent(heat) && state == 1 for 1h then set desired.speed = 0 on each feeds",
        (
            'when now > due + duration("3d") || due < timestamp("2026-12-24T18:00:00Z") then create'
            ' "Order" related by concerns with `a b` = [1, b"\\x00", {"c": "\\u00e9"}][0]'
        ),
    )
]
SEARCHES = [
    b"heat.gt=30\xc2\xb0C&speed.in=1,2.5&due.lt=now-2h&sort=-speed",
    b'state=on&name.contains=\xc3\xb6l&town.in=["Aalen, Ost",Celle]&site/town.exists=false',
    b"model=Pump&subtypes=true&due.gte=2026-03-01T08:00+01:00&*.contains=12345&heat.ne=1e3 K",
]
CONNECTOR = b"""[ledger]
profile = "profile.toml"
[broker]
address = "127.0.0.1:1883"
client_id = "a"
max_qos = 1
subscribe = ["plant/#"]
[outbox]
file = "outbox.sqlite"
max_age_seconds = 1.5
[[readings]]
topic = "plant/{machine}/+"
twin = "pump-{machine}"
series = "heat"
each_at = "data"
value_at = "v.0"
time_at = "t"
time_zone = "Europe/Berlin"
unit_at = "u"
optional = true
[[readings]]
topic = "meter/{machine}"
twin = "{machine}"
property = "speed"
value_at = "v"
time_at = "t"
time_unit = "ms"
numeric = true
unit = "degreeFahrenheit"
[[readings]]
topic = "code/{machine}"
twin = "{machine}"
series = "code"
text = true
[[publish]]
prefix = "pump-"
state = "ledger/{twin}/state"
"""
PAYLOADS = [
    b'{"data": [{"v": [1.5], "t": "2026-10-25T02:30:00", "u": "K"}, {"v": [NaN]}]}',
    b'{"data": [{"v": [{"a": 1}], "t": "2026-03-01 08:50", "u": "K"}]}',
    b'[{"v": "74.1", "t": 1772355030000}, {"v": 3, "t": "1772355030000.5"}]',
    b'{"name": "start", "number": 4, "result": {"speed": 1450}, "error": null}',
    b"+0071.5",
]
WEBHOOKS = b"""[[webhook]]
name = "erp"
url = "https://ana:secret@127.0.0.1:7490/a?b"
proxy = "http://[::1]:3128"
secret_file = "hook.secret"
identity = "utility/admin"
events = ["updates", "alarms"]
twins = ["pump 7"]
after = 5
"""
SSO = b"""issuer = "https://127.0.0.1:8443/realms/maker"
client_id = "twinledger"
client_secret_file = "hook.secret"
scopes = ["email"]
[[mapping]]
group = "technicians"
domain = "maker.example"
identity = "maker/tech-{name}"
sign = true
"""
PUBLIC = b"""{"version": 1, "chain_id": "%b", "company": "maker", "secret": "%b",
"listen": "127.0.0.1:8080", "url": "https://127.0.0.1:8443/p", "tls_certificate": "a.pem",
"tls_key": "a.key", "withdrawn": ["pack-7"], "publications": [{"model": "Pack",
"values": ["reported/soh"], "parts": [{"name": "contains", "incoming": true}]}]}""" % (
    (b"ab" * 32,) * 2
)

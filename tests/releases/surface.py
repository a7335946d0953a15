"""Lists what twinledger offers to programs: commands, SDKs, error codes, REST, SQL and settings.

To record a release, run this in its checkout and commit the file. A recorded list is never edited.

    python tests/releases/surface.py > tests/releases/surface-VERSION.txt

Each line is a subject, a colon, and words. A word with `!` is a demand: a program must supply it,
so no later release may add one. Any other word is an offer: a later release that drops one names it
in the changelog, under "Removed names".

    cli twin get: 0 !0 --at= --json     an argument's position; `=` takes a value, `*` takes many
    sdk client.connect(): 0:addresses   a parameter, after its position if it has one
    sdk client.Wait: NONE NONE=none     a member; an enum's value too, unless it equals the name
    rest get /api/v1/twins: format=csv  a parameter, and each of its choices
    sql twins: owner                    a column
    settings node PoolSection: max_bytes   a key of a table; `environment` has the variables
    go Twins: Create                    an exported field or method; `go` has the package's names
    typescript Twins: create            a member; `typescript index` has a module's exports
"""

import asyncio
import enum
import inspect
import os
import re
import sqlite3
import sys
from collections.abc import Iterable, Iterator
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import Mock

import click

Surface = dict[str, set[str]]
Entries = Iterator[tuple[str, Iterable[str]]]

_CLIENTS = Path(__file__).resolve().parents[2] / "proto" / "clients"
_TYPESCRIPT_MODULES = (
    "index",
    "client/operations",
    "verify/index",
    "verify/result",
    "verify/case-result",
)
"""`verify/index` exports the types of the last two, and those of `verify/ledger-types`."""
_WITH_INTERNALS = "--with-internals" in sys.argv
"""Whether to list what serves only the product too, as the list in ../shared/released does."""
_INTERNAL_PARAMETERS = {"session", "sender", "wrapped", "writer"}
"""A class that is made from one of these is made by the SDK alone."""
_INTERNAL_MEMBERS = {
    "CollectionStatement": "sign",
    "CustodyEntry": "decode encode",
    "FileAnswer": "is_mere_blank",
    "FileQuestion": "depends_on of",
    "Gap": "of_hours",
    "Growth": "from_message",
    "HeldSeries": "from_message",
    "PrivateSeries": "decode encode read slots",
    "SeriesBinding": "is_held_by is_read_by lost_by",
    "TwinCondition": "from_message",
    "WritePlan": "meant",
}
"""The members that serve only the product itself."""
_INTERNAL_TABLES = re.compile(
    r"episode.*|version_checkpoints|version_summaries|tree_pages|lake_files|moved_stretches"
)


def _commands(command: click.Command, subject: str) -> Entries:
    arguments = [each for each in command.params if isinstance(each, click.Argument)]
    words = []
    for parameter in command.params:
        if isinstance(parameter, click.Option):
            names = [*parameter.opts, *parameter.secondary_opts]
            words += names if parameter.is_flag else [f"{name}=" for name in names]
        else:
            names = [str(arguments.index(parameter))]  # type: ignore[arg-type]
            words += names
        words += [f"!{names[0]}"] * parameter.required
        words += [f"{names[0]}*"] * (parameter.multiple or parameter.nargs < 0)
        words += [f"{names[-1]}={each}" for each in getattr(parameter.type, "choices", ())]
    yield subject, words
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in {*command.list_commands(context), *command.commands}:
            subcommand = command.get_command(context, name)
            assert subcommand is not None
            yield from _commands(subcommand, f"{subject} {name}")


def _parameters(function: Any) -> Iterator[str]:
    inner = inspect.unwrap(function)
    if inspect.iscoroutinefunction(inner):
        yield "(async)"
    for position, each in enumerate(inspect.signature(function).parameters.values()):
        if each.name == "self":
            continue
        if each.kind is each.VAR_POSITIONAL:
            yield f"{position}:*"
        elif each.kind is each.VAR_KEYWORD:
            yield "**"
        else:
            yield each.name if each.kind is each.KEYWORD_ONLY else f"{position}:{each.name}"
            if each.default is each.empty:
                yield f"!{each.name}"


def _is_ours(thing: object) -> bool:
    return (getattr(thing, "__module__", None) or "").startswith("twinledger.")


def _public(names: Iterable[str]) -> list[str]:
    return [name for name in names if not name.startswith("_")]


def _class(kind: Any, subject: str, attributes: Iterable[str] = ()) -> Entries:
    if hasattr(kind, "DESCRIPTOR"):
        yield subject, kind.DESCRIPTOR.fields_by_name
        return
    if issubclass(kind, enum.Enum):
        values = {name: each.value for name, each in kind.__members__.items()}
        yield subject, [*values, *(f"{k}={v}" for k, v in values.items() if k != v)]
        return
    bases = [each for each in kind.__mro__ if _is_ours(each)]
    internal = set() if _WITH_INTERNALS else set(_INTERNAL_MEMBERS.get(kind.__name__, "").split())
    names = _public({*attributes, *(name for each in bases for name in vars(each))} - internal)
    annotated = {name for each in bases for name in inspect.get_annotations(each)}
    yield subject, [*names, *_public(annotated - internal)]
    is_made_by_users = any("__init__" in vars(each) for each in bases)
    if is_made_by_users and not _INTERNAL_PARAMETERS & inspect.signature(kind).parameters.keys():
        yield f"{subject}()", _parameters(kind)
    for name in names:
        member = getattr(kind, name, None)
        if inspect.isfunction(member) or inspect.ismethod(member):
            yield f"{subject}.{name}()", _parameters(member)


def _module(module: Any, subject: str) -> Entries:
    submodule = r"[\w.]+" if _WITH_INTERNALS else "[a-z]+"
    is_own = re.compile(rf"{module.__name__}(\.{submodule})?").fullmatch
    own = [k for k, v in vars(module).items() if is_own(getattr(v, "__module__", None) or "")]
    names = _public(getattr(module, "__all__", own))
    yield subject, names
    for name in names:
        member = getattr(module, name)
        if inspect.ismodule(member):
            yield from _module(member, f"{subject}.{name}")
        elif inspect.isclass(member):
            yield from _class(member, f"{subject}.{name}")
        elif inspect.isfunction(member):
            yield f"{subject}.{name}()", _parameters(member)


def _sdk() -> Entries:
    from twinledger import client, connectors, testing

    yield from _module(client, "sdk client")
    yield from _module(connectors, "sdk connectors")
    yield from _module(testing, "sdk testing")
    # Most calls belong to parts of a client, such as `ledger.twins`, whose classes have no name.
    ledger = client.Ledger(Mock(), Mock())
    blocking = client.SyncLedger(ledger, Mock())  # this uses every part, and so makes it
    for each in (ledger, blocking):
        subject = f"sdk client.{type(each).__name__}"
        yield subject, _public(vars(each))
        for name in _public(vars(each)):
            yield from _class(type(getattr(each, name)), f"{subject}.{name}")


def _choices(schema: dict[str, Any], schemas: dict[str, Any]) -> Iterator[str]:
    if "$ref" in schema:
        schema = schemas[schema["$ref"].rpartition("/")[2]]
    yield from schema.get("enum", [schema["const"]] if "const" in schema else ())
    for each in schema.get("anyOf", ()):
        yield from _choices(each, schemas)


def _routes() -> Entries:
    from twinledger.portal import tiles
    from twinledger.portal.aas import routes as aas
    from twinledger.portal.api.routes import document

    others: list[Any] = [*aas.router.routes, *tiles.router.routes]
    for route in others:
        yield from ((f"rest {method.lower()} {route.path}", ()) for method in route.methods)
    schemas = document()["components"]["schemas"]
    for path, methods in document()["paths"].items():
        for method, operation in methods.items():
            words = []
            for each in operation.get("parameters", ()):
                name = each["name"]
                words += [name, *(f"{name}={c}" for c in _choices(each["schema"], schemas))]
                words += [f"!{name}"] * (each.get("required", False) and each["in"] != "path")
            yield f"rest {method} {path}", words


def _tables() -> Entries:
    from twinledger.mirror.database.connecting import Database
    from twinledger.mirror.database.writing import Writer
    from twinledger.portal.signing.idempotency import Store

    query = """SELECT t.name, c.name FROM sqlite_master t, pragma_table_info(t.name) c
        WHERE t.type IN ('table', 'view')"""
    with TemporaryDirectory() as folder:
        file = Path(folder, "mirror.sqlite")
        with (
            closing(Database.open(file)) as database,
            closing(Writer(database, bytes(32))) as writer,
        ):
            writer.position()  # creates the tables
        asyncio.run(Store(Path(folder)).close())  # the requests that the mirror has signed
        rows = []
        for each in Path(folder).rglob("*.sqlite"):
            with closing(sqlite3.connect(each)) as connection:
                rows += connection.execute(query).fetchall()
    yield from (
        (f"sql {table}", [column])
        for table, column in rows
        if _WITH_INTERNALS or not _INTERNAL_TABLES.fullmatch(table)
    )


def _settings() -> Entries:
    import twinledger.client
    from twinledger.bulk.tables.mapping import TABLE_OPTIONS
    from twinledger.plugins.kafka import settings as kafka
    from twinledger.plugins.mqtt import settings as mqtt
    from twinledger.plugins.opcua import settings as opcua
    from twinledger.portal.public.settings import PublicSettings
    from twinledger.portal.web.sso import configuration as sso
    from twinledger.portal.webhooks.settings import Entry
    from twinledger.server.configuration import Configuration

    yield "settings mapping", sorted(TABLE_OPTIONS)
    of_mirrors = {"public": PublicSettings, "sso": sso.Configuration, "webhook": Entry}
    of_connectors = {"kafka": kafka.Settings, "mqtt": mqtt.Settings, "opcua": opcua.Settings}
    for file, model in {"node": Configuration, **of_connectors, **of_mirrors}.items():
        schema = model.model_json_schema()
        for name, table in {"": schema, **schema.get("$defs", {})}.items():
            required = [f"!{key}" for key in table.get("required", ())]
            yield f"settings {file} {name}".strip(), [*table.get("properties", ()), *required]
    yield "environment", [kafka.PREFIX, mqtt.PREFIX, opcua.PREFIX]
    package = Path(twinledger.client.__file__).parents[1]
    for source in package.rglob("*.py"):
        yield "environment", re.findall(r'"(TWINLEDGER_[A-Z_]+)"', source.read_text("utf-8"))


def _go() -> Entries:
    """Reads the sources as gofmt lays them out, so that no toolchain is needed."""
    files = [each for each in _CLIENTS.glob("go/*.go") if not each.name.endswith("_test.go")]
    text = "".join(each.read_text("utf-8") for each in files)
    yield "go", re.findall(r"(?m)^(?:func|type|var|const) ([A-Z]\w*)", text)
    for kind, method in re.findall(r"(?m)^func \((?:\w+ )?\*?([A-Z]\w*)\S*\) ([A-Z]\w*)", text):
        yield f"go {kind}", [method]
    blocks = r"(?ms)^(?:(?:const|var) \(|type ([A-Z]\w*)\S* (?:struct|interface) \{)$(.*?)^[)}]"
    for kind, block in re.findall(blocks, text):
        names = re.findall(r"(?m)^\t([A-Z]\w*(?:, \w+)*)", block)
        yield f"go {kind}".strip(), ", ".join(names).replace(",", "").split()


def _typescript() -> Entries:
    """Reads the sources as Biome lays them out."""
    source, exported = _CLIENTS / "typescript" / "src", set[str]()
    for module in _TYPESCRIPT_MODULES:
        files = [module, "verify/ledger-types"] if module.startswith("verify/") else [module]
        text = "".join((source / f"{name}.ts").read_text("utf-8") for name in files)
        names = re.findall(r"(?m)^export (?:\* as|(?:async )?\w+) (\w+)", text)
        for listed in re.findall(r"(?m)^export (?:type )?\{([^}]*)\}", text):
            names += re.findall(r"(\w+)\s*(?:,|$)", listed)
        exported.update(names)
        yield f"typescript {module}", names
    for file in [
        *source.glob("client/*.ts"),
        *source.glob("core/*.ts"),
        *source.glob("verify/*.ts"),
    ]:
        text = re.sub(r"@internal.*?\*/\n *", "", file.read_text("utf-8"), flags=re.DOTALL)
        for kind, block in re.findall(
            r"(?ms)^export (?:class|interface) (\w+)[^{]*\{$(.*?)^\}", text
        ):
            members = re.findall(
                r"(?m)^  (?:(?:readonly|static|async|get|override) )*+\*?(\w+)\??[(:< ]", block
            )
            if kind in exported:
                yield f"typescript {kind}", set(members) - {"constructor", "private"}


def _listed() -> Surface:
    from twinledger.cli.root import root

    surface: Surface = {}
    parts = _sdk(), _routes(), _tables(), _settings(), _go(), _typescript()
    for entries in (_commands(root, "cli twinledger"), *parts):
        for subject, words in entries:
            surface.setdefault(subject, set()).update(words)
    return surface


def parse(text: str) -> Surface:
    """Reads a list."""
    lines = (f"{line} ".partition(": ") for line in text.splitlines())
    return {subject: set(words.split()) for subject, _, words in lines}


def breaks(released: Surface, present: Surface) -> list[str]:
    """Returns a sentence for each change that can break a program written against a release."""
    sentences = []
    for subject, before in released.items():
        if subject not in present:
            sentences.append(f"{subject} is gone")
            continue
        now = present[subject]
        # A parameter that has gained a position can still be passed by name.
        offered = now | {word.partition(":")[2] for word in now}
        sentences += [f"{subject}: {w} is gone" for w in sorted(before - offered) if w[0] != "!"]
        sentences += [
            f"{subject}: {w[1:]} is required" for w in sorted(now - before) if w[0] == "!"
        ]
    return sentences


if __name__ == "__main__":
    os.environ["TWINLEDGER_INTERPRETED"] = "1"  # compiled functions do not show their parameters
    for subject, words in sorted(_listed().items()):
        sys.stdout.write(" ".join([f"{subject}:", *sorted(words)]) + "\n")

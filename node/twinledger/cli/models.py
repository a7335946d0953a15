"""`twinledger model`: the types of twins."""

import json
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import click

from twinledger.cli.content.arguments import checked_readers
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.asking.options import ask, asking_terms
from twinledger.cli.shell.connection import (
    Connection,
    connection_options,
    find_target,
    ledger_options,
    writing_options,
)
from twinledger.cli.shell.consent import rules_consent_option
from twinledger.cli.shell.dry_runs import dry_run_option, submit_or_simulate, write_answer
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.options import FILE, FilesArgument
from twinledger.cli.shell.output import (
    fields_text,
    table_text,
    time_text,
)
from twinledger.cli.shell.proving import proof_options, prove_to_file
from twinledger.client import (
    AddedModels,
    InvalidDocuments,
    Ledger,
    ModelRecord,
    offline,
    operations,
    proofs,
)
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.twins.models.describing import Part, label, parts_by_path
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.core.twins.private.retention import audience
from twinledger.system.files import paths, platform
from twinledger.system.files.user_files import (
    errors_naming,
    is_model_file,
    write_new_file,
)
from twinledger.system.warning import warn
from twinledger.v1.model_pb2 import Model

_READ_SECONDS = 30.0


@click.group(
    cls=ExampledGroup, everyday="add list show check", example="twinledger model check pump.json"
)
def model() -> None:
    """Works with models, which say what properties and other parts a kind of twin has.

    Models are written in DTDL, the Digital Twins Definition Language, version 2 or 3.
    """


_FILES = click.argument(
    "paths",
    cls=FilesArgument,
    metavar="FILE...",
    nargs=-1,
    required=True,
    type=click.Path(path_type=Path),
)


@model.command(
    example="""
twinledger model check pump.json motor.json
twinledger model check ontology/ --json
""",
)
@_FILES
def check(paths: tuple[Path, ...]) -> Answer:
    """Checks that files are valid DTDL and that a ledger can hold their models.

    A folder stands for the DTDL in all .json and .jsonld files below it, except hidden ones. Needs
    no network, so give the files of the models that yours extend or have as components too. Exits
    1 if there are problems.
    """
    try:
        checked = offline.check_models(*paths)
    except InvalidDocuments as invalid:
        return _problems_answer(invalid)
    warn(checked.omissions)
    ids = [definition.id for definition in checked.models]
    lines = [*ids, f"{plural(len(ids), 'model')}, no problems."]
    return Answer({"models": ids, "problems": []}, lines)


def _problems_answer(invalid: InvalidDocuments) -> Answer:
    """Returns the problems of documents, with the exit code 1."""
    count = plural(len(invalid.problems), "problem")
    total = f"{count}; there may be more." if invalid.may_have_more else f"{count}."
    record = {"models": [], "problems": invalid.problems}
    return Answer(record, [*map(str, invalid.problems), total], exit_code=1, is_bare=True)


_MODEL = click.argument("model_id", metavar="ID")
_PREFIX = click.option("--prefix", default="", help="Only ids with this prefix.")


@model.command(
    example="""
twinledger model add pump.json motor.json --devnet D
twinledger model add ontology/ --devnet D --as maker/admin
""",
)
@_FILES
@click.option("--dry-run", is_flag=True, help="Change nothing; check the files against the ledger.")
@writing_options
def add(paths: tuple[Path, ...], dry_run: bool, connection: Connection) -> Answer:
    """Registers the models of DTDL files, for ever.

    A folder stands for the DTDL in all .json and .jsonld files below it, except hidden ones. They
    may build on registered models. Models that are registered already with the same content are
    skipped, so you can run it again.
    """

    async def work(ledger: Ledger) -> AddedModels:
        if asking_terms():
            await ask(ledger, await ledger.prepare.add_models(*paths))
        return await ledger.models.add(*paths, dry_run=dry_run)

    try:
        outcome = connection.run_up_to_date(work)
    except InvalidDocuments as invalid:
        return _problems_answer(invalid)
    return Answer(outcome, _added_lines(outcome, dry_run=dry_run), is_bare=True)


def _added_lines(outcome: AddedModels, *, dry_run: bool) -> Iterator[str]:
    yield from outcome.added
    count = plural(len(outcome.added), "model")
    if dry_run:
        yield f"Would register {count}. Nothing was changed."
    elif outcome.added:
        yield f"Registered {count} in {plural(len(outcome.receipts), 'transaction')}."
    if outcome.unchanged or not outcome.added:
        unchanged = plural(len(outcome.unchanged), "model was", "models were")
        yield f"{unchanged} registered already, with the same content."


@model.command("list", example="twinledger model list --prefix dtmi:maker: --devnet D")
@_PREFIX
@connection_options
def list_models(prefix: str, connection: Connection) -> Answer:
    """Lists the registered models in the order of their ids."""
    records = connection.collect(lambda ledger: ledger.models.list(prefix=prefix))
    rows = [
        (
            record.model.id,
            ",".join(record.origin.authors),
            time_text(record.origin.block_time_us),
            label(record.model.labels.display_name) or None,
        )
        for record in records
    ]
    return Answer({"models": records}, table_text(("MODEL", "BY", "BLOCK TIME", "NAME"), rows))


@model.command(example="twinledger model show 'dtmi:maker:Pump;1' --devnet D")
@_MODEL
@connection_options
def show(model_id: str, connection: Connection) -> Answer:
    """Shows all that a twin of a model can have, with what is inherited and in components.

    Put the id in quotes, or the shell ends the command at its semicolon. With --json it prints the
    whole definitions: the model's last, after those that it needs.
    """
    records = connection.run(lambda ledger: ledger.models.resolve(model_id))
    return Answer({"models": list(records.values())}, _model_lines(records))


def _model_lines(records: dict[str, ModelRecord]) -> Iterator[str]:
    model_id = next(reversed(records))  # the user may have typed a short name
    definition = records[model_id].model
    origin = records[model_id].origin
    authors = printable(",".join(origin.authors))
    yield fields_text(
        [
            ("model", definition.id),
            ("name", label(definition.labels.display_name) or None),
            ("description", label(definition.labels.description) or None),
            ("extends", ", ".join(definition.extends) or None),
            ("registered", f"by {authors} at {time_text(origin.block_time_us)}"),
        ]
    )
    if parts := parts_by_path(model_id, records).values():
        yield ""
        columns = ("PATH", "KIND", "UNIT", "WRITABLE", "FROM", "TYPE")
        yield table_text(columns, [_row(part, model_id) for part in parts])


def _row(part: Part, model_id: str) -> tuple[str | None, ...]:
    writable = "yes" if part.content.property.writable else "no"
    return (
        part.path,
        part.kind,
        part.unit() or None,
        writable if part.kind == "property" else None,
        None if part.model.id == model_id else part.model.id,
        part.type_text or None,
    )


@model.command(
    example="""
twinledger model export 'dtmi:maker:Pump;1' --devnet D
twinledger model export --prefix dtmi:maker: --out ontology --devnet D
""",
)
@click.argument("model_ids", metavar="[ID]...", nargs=-1)
@click.option("--prefix", help="Also the models whose ids have this prefix.")
@click.option(
    "--out",
    type=click.Path(path_type=Path),
    help="A new .json file, or a new or empty folder for one file per model. Default: print.",
)
@connection_options
def export(
    model_ids: tuple[str, ...], prefix: str | None, out: Path | None, connection: Connection
) -> Answer | None:
    """Writes models as DTDL that registers as the same models, with all that they build on.

    Without ids or a prefix it writes every model. Comments and whatever else the ledger does not
    store are not in it. It replaces no file.
    """
    if out is not None:
        _require_unused(out)
    documents = connection.run(lambda ledger: ledger.models.export(*model_ids, prefix=prefix))
    if out is None:
        # The answer is the DTDL itself, with or without --json.
        click.echo(offline.dtdl_text(documents, ensure_ascii=True), nl=False)
        return None
    if is_model_file(out.name):
        write_new_file(out, offline.dtdl_text(documents).encode())
    else:
        _write_folder(out, documents)
    record = {"models": [document["@id"] for document in documents], "out": out}
    text = f"Wrote {plural(len(documents), 'model')} to {printable(str(out))}."
    return Answer(record, text, is_bare=True)


def _require_unused(out: Path) -> None:
    with errors_naming(out):
        if out.exists() and (is_model_file(out.name) or not out.is_dir() or any(out.iterdir())):
            raise LedgerError(Code.BAD_REQUEST, f"{out} exists already; give --out a new name")


def _write_folder(folder: Path, documents: list[dict[str, Any]]) -> None:
    with errors_naming(folder):
        folder.mkdir(parents=True, exist_ok=True)
    for number, document in enumerate(documents, 1):
        name = document["@id"].removeprefix("dtmi:").replace(":", ".").replace(";", "-")
        path = folder / platform.file_name(f"{name}.json")
        if paths.exists(path):  # Windows and macOS do not tell Pump from pump
            path = path.with_stem(f"{path.stem}+{number}")
        with errors_naming(path), path.open("x", encoding="utf-8", newline="") as file:
            file.write(json.dumps(document, indent=2, ensure_ascii=False) + "\n")


@model.command(
    example="""
twinledger model generate ontology/ --out plant.py
twinledger model generate ontology/ --out plant.py --check
twinledger model generate 'dtmi:maker:Pump;1' --out plant.py --devnet D
""",
)
@click.argument("sources", cls=FilesArgument, metavar="FILE|ID...", nargs=-1, required=True)
@click.option("--out", type=FILE, required=True, help="The .py file to write.")
@click.option("--check", is_flag=True, help="Write nothing; exit 1 if that file is out of date.")
@ledger_options
def generate(sources: tuple[str, ...], out: Path, check: bool, **ledger: Any) -> Answer:
    """Writes Python classes for models, with which mypy and pyright check a program's values.

    Give DTDL files or folders, which needs no network, or the ids of registered models, or both.
    The classes are for the calls of `ledger.typed`. It replaces only a file that it generated.
    """
    if out.suffix != ".py" or not out.stem.isidentifier():
        raise click.UsageError("--out must be a file that Python can import, like plant.py")
    try:
        models = _models_of(sources, ledger)
    except InvalidDocuments as invalid:
        return _problems_answer(invalid)
    is_outdated = offline.write_classes(models, out, dry_run=check)
    name = printable(str(out))
    if not is_outdated:
        text = f"{name} is up to date."
    elif check:
        state = "is out of date" if out.exists() else "is missing"
        text = f"{name} {state}. Run this command without --check."
    else:
        text = f"Wrote the classes of {plural(len(models), 'model')} to {name}."
    ids = sorted(definition.id for definition in models)
    record = {"models": ids, "out": out, "changed": is_outdated}
    return Answer(record, text, exit_code=int(check and is_outdated), is_bare=True)


def _models_of(sources: Sequence[str], ledger_choice: Mapping[str, Any]) -> list[Model]:
    """Returns the models of files and of ids, with all that the registered ones build on."""
    ids = [source for source in sources if source.startswith(CHECKED_PREFIX)]
    registered: dict[str, Model] = {}

    async def resolve(ledger: Ledger) -> None:
        for model_id in ids:
            records = await ledger.models.resolve(model_id)
            registered.update((key, record.model) for key, record in records.items())

    if ids:
        Connection(find_target(**ledger_choice), _READ_SECONDS).run(resolve)
    files = [Path(source) for source in sources if source not in ids]
    for parsed in offline.check_models(*files, registered=registered.values()).models:
        if registered.setdefault(parsed.id, parsed) != parsed:
            raise LedgerError(Code.MODEL_EXISTS, f"{parsed.id}, whose file has other content")
    if not registered:
        raise LedgerError(Code.BAD_REQUEST, "the files have no models")
    return [*registered.values()]


@model.command(
    example="""
twinledger model private 'dtmi:clinic:Patient;1' --for member:insurer --keep 10y --devnet D
twinledger model private --devnet D
twinledger model private 'dtmi:clinic:Patient;1' --end --devnet D
""",
)
@click.argument("model_id", metavar="[MODEL]", required=False)
@click.option(
    "--for",
    "readers",
    multiple=True,
    metavar="READER",
    help="A reader besides your member: member:NAME, member:NAME:ROLE, identity:MEMBER/NAME,"
    " all, or custodian for whoever had the twin at a sample's time. Repeat it for more.",
)
@click.option("--keep", metavar="TIME", help="Keep samples so long: 30d, 10y. Default: forever.")
@click.option("--end", is_flag=True, help="Allow public series again. Private ones stay private.")
@rules_consent_option
@dry_run_option
@writing_options
def private(
    model_id: str | None,
    readers: tuple[str, ...],
    keep: str | None,
    end: bool,
    dry_run: bool,
    connection: Connection,
) -> Answer:
    """Makes the series of your member's twins of a model private; without MODEL, lists those.

    It covers every version and subtype, and the twins that your member gets later. They take no
    more public samples. It needs protocol 3 and an admin.
    """
    if (end and (readers or keep)) or (model_id is None and (end or readers or keep)):
        raise click.UsageError("give a MODEL, with either --end or --for and --keep")
    if model_id is None:
        return _list_private(connection)
    checked_readers(tuple(reader for reader in readers if reader != "all"))

    async def work(ledger: Ledger) -> Answer:
        change = operations.set_private_model(model_id, ())
        note = "Its series that are not private by now take public samples again."
        if not end:
            (change,) = ledger.prepare.make_private(model_id, readers, keep=keep)
            named = audience(change.set_private_model.readers, change.set_private_model.keep_days)
            note = (
                f"With its next sample, each series of these twins becomes private for {named}."
                " Earlier samples, and series that are private already, stay as they are."
            )
        result = await submit_or_simulate(ledger, [change], dry_run=dry_run)
        return write_answer(result, notes=[note])

    return connection.run(work)


def _list_private(connection: Connection) -> Answer:
    entries = connection.run(lambda ledger: ledger.models.private())
    rows = [
        (
            entry.model,
            ", ".join(entry.readers),
            plural(entry.keep_days, "day") if entry.keep_days else "forever",
        )
        for entry in entries
    ]
    return Answer({"models": entries}, table_text(("MODEL", "READERS", "KEPT"), rows))


@model.command(example="twinledger model tree --devnet D")
@_PREFIX
@connection_options
def tree(prefix: str, connection: Connection) -> Answer:
    """Draws which models extend which. A model stands below each of its parents."""
    records = connection.collect(lambda ledger: ledger.models.list(prefix=prefix))
    parents = {record.model.id: list(record.model.extends) for record in records}
    return Answer({"extends": parents}, map(printable, tree_lines(parents)))


def tree_lines(parents: Mapping[str, Sequence[str]]) -> Iterator[str]:
    """Yields the drawing of models, given their parents. Children are drawn only once."""
    children = defaultdict[str, list[str]](list)
    for model_id, extended in parents.items():
        for parent in extended:
            children[parent].append(model_id)
    drawn: set[str] = set()

    def branch(model_id: str, lead: str, indent: str) -> Iterator[str]:
        below = children[model_id]
        if model_id in drawn and below:
            yield f"{lead}{model_id} (see above)"
            return
        drawn.add(model_id)
        yield lead + model_id
        for child in below:
            fork, line = ("└── ", "    ") if child == below[-1] else ("├── ", "│   ")
            yield from branch(child, indent + fork, indent + line)

    for root in sorted(name for name in {*parents, *children} if not parents.get(name)):
        yield from branch(root, "", "")


@model.command(
    example="twinledger model prove 'dtmi:maker:Pump;1' --out pump.proof --devnet D",
)
@_MODEL
@proof_options
def prove(model_id: str, head: Path | None, out: Path, connection: Connection) -> Answer:
    """Writes a file that proves to anyone what a model says, with all that it builds on."""
    records = connection.run(lambda ledger: ledger.models.resolve(model_id))
    return prove_to_file(proofs.models(list(records)), head, out, connection)

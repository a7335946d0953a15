"""`twinledger model`: the types of twins."""

import json
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NoReturn

import click

from twinledger.cli.content.arguments import checked_readers
from twinledger.cli.shell.asking.options import ask, asking_terms, refuse_to_ask
from twinledger.cli.shell.connection import (
    Connection,
    connection_options,
    find_target,
    ledger_options,
    writing_options,
)
from twinledger.cli.shell.consent import rules_consent_option
from twinledger.cli.shell.dry_runs import dry_run_option, print_result, submit_or_simulate
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.options import FILE, FilesArgument
from twinledger.cli.shell.output import (
    print_answer,
    print_fields,
    print_json,
    print_table,
    time_text,
    wants_json,
    warnings_json,
)
from twinledger.cli.shell.proving import proof_options, write_proof
from twinledger.client import AddedModels, InvalidDocuments, Ledger, operations, proofs
from twinledger.client.dtdl.parser import DOCUMENT_BYTES_MAX, parse
from twinledger.client.dtdl.problems import PROBLEMS_MAX, Problem
from twinledger.client.dtdl.python_source import FIRST_LINE, python_source
from twinledger.client.internal.writing import (
    audience,
    making_private,
    read_documents,
    read_models,
    registrations,
    writer_of,
)
from twinledger.core.inputs.findings import findings
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.twins.models.describing import Part, label, parts_by_path
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.system.files import paths, platform
from twinledger.system.files.text import plain_text
from twinledger.system.files.user_files import (
    errors_naming,
    is_model_file,
    read_file,
    replace_file,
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
def check(paths: tuple[Path, ...]) -> None:
    """Checks that files are valid DTDL and that a ledger can hold their models.

    A folder stands for the DTDL in all .json and .jsonld files below it, except hidden ones. Needs
    no network, so give the files of the models that yours extend or have as components too. Exits
    1 if there are problems.
    """
    texts, skipped = read_documents(paths)
    warn(findings("FILES_SKIPPED", skipped))
    parsed = parse(texts)
    ids = [each.id for each in parsed.models]
    if parsed.problems:
        _exit_with_problems(parsed.problems)
    warn(findings("MODEL_INCOMPLETE", [*parsed.omissions, *parsed.protocol_1_omissions]))
    print_answer(
        {"models": ids, "problems": [], **warnings_json([])},
        "\n".join([*ids, f"{plural(len(ids), 'model')}, no problems."]),
    )


def _exit_with_problems(problems: Sequence[Problem]) -> NoReturn:
    """Prints the problems of documents and exits with 1."""
    if wants_json():
        print_json({"models": [], "problems": list(problems)})
    else:
        more = "; there may be more" if len(problems) == PROBLEMS_MAX else ""
        count = plural(len(problems), "problem")
        click.echo("\n".join([*map(str, problems), f"{count}{more}."]))
    click.get_current_context().exit(1)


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
def add(paths: tuple[Path, ...], dry_run: bool, connection: Connection) -> None:
    """Registers the models of DTDL files, for ever.

    A folder stands for the DTDL in all .json and .jsonld files below it, except hidden ones. They
    may build on registered models. Models that are registered already with the same content are
    skipped, so you can run it again.
    """

    async def work(ledger: Ledger) -> AddedModels:
        if asking_terms():
            writer = writer_of(ledger)
            parts = await registrations(writer, await read_models(writer.reads, paths, None), None)
            if len(parts) > 1:
                refuse_to_ask(f"the models need {len(parts)} transactions")
            await ask(ledger, parts[0] if parts else ())
        return await ledger.models.add(*paths, dry_run=dry_run)

    try:
        outcome = connection.run_up_to_date(work)
    except InvalidDocuments as invalid:
        _exit_with_problems(invalid.problems)
    if wants_json():
        print_json(outcome)
        return
    for model_id in outcome.added:
        click.echo(model_id)
    if dry_run:
        count = plural(len(outcome.added), "model")
        click.echo(f"Would register {count}. Nothing was changed.")
    elif outcome.added:
        transactions = plural(len(outcome.receipts), "transaction")
        click.echo(f"Registered {plural(len(outcome.added), 'model')} in {transactions}.")
    if outcome.unchanged or not outcome.added:
        unchanged = plural(len(outcome.unchanged), "model was", "models were")
        click.echo(f"{unchanged} registered already, with the same content.")


@model.command("list", example="twinledger model list --prefix dtmi:maker: --devnet D")
@_PREFIX
@connection_options
def list_models(prefix: str, connection: Connection) -> None:
    """Lists the registered models in the order of their ids."""
    records = connection.collect(lambda ledger: ledger.models.list(prefix=prefix))
    if wants_json():
        print_json({"models": records})
        return
    print_table(
        ("MODEL", "BY", "BLOCK TIME", "NAME"),
        [
            (
                each.model.id,
                ",".join(each.origin.authors),
                time_text(each.origin.block_time_us),
                label(each.model.labels.display_name) or None,
            )
            for each in records
        ],
    )


@model.command(example="twinledger model show 'dtmi:maker:Pump;1' --devnet D")
@_MODEL
@connection_options
def show(model_id: str, connection: Connection) -> None:
    """Shows all that a twin of a model can have, with what is inherited and in components.

    Put the id in quotes, or the shell ends the command at its semicolon. With --json it prints the
    whole definitions: the model's last, after those that it needs.
    """
    records = connection.run(lambda ledger: ledger.models.resolve(model_id))
    if wants_json():
        print_json({"models": list(records.values())})
        return
    model_id = next(reversed(records))  # it may have been a short name
    definition, origin = records[model_id].model, records[model_id].origin
    authors = printable(",".join(origin.authors))
    print_fields(
        [
            ("model", definition.id),
            ("name", label(definition.labels.display_name) or None),
            ("description", label(definition.labels.description) or None),
            ("extends", ", ".join(definition.extends) or None),
            ("registered", f"by {authors} at {time_text(origin.block_time_us)}"),
        ]
    )
    if parts := parts_by_path(model_id, records).values():
        click.echo()
        columns = ("PATH", "KIND", "UNIT", "WRITABLE", "FROM", "TYPE")
        print_table(columns, [_row(each, model_id) for each in parts])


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
) -> None:
    """Writes models as DTDL that registers as the same models, with all that they build on.

    Without ids or a prefix it writes every model. Comments and whatever else the ledger does not
    store are not in it. It replaces no file.
    """
    if out is not None:
        _require_unused(out)
    documents = connection.run(lambda ledger: ledger.models.export(*model_ids, prefix=prefix))
    if out is None:
        click.echo(_one_document(documents, ensure_ascii=True), nl=False)
        return
    if is_model_file(out.name):
        write_new_file(out, _one_document(documents, ensure_ascii=False).encode())
    else:
        _write_folder(out, documents)
    print_answer(
        {"models": [each["@id"] for each in documents], "out": out},
        f"Wrote {plural(len(documents), 'model')} to {printable(str(out))}.",
    )


def _require_unused(out: Path) -> None:
    with errors_naming(out):
        if out.exists() and (is_model_file(out.name) or not out.is_dir() or any(out.iterdir())):
            raise LedgerError(Code.BAD_REQUEST, f"{out} exists already; give --out a new name")


def _one_document(documents: list[dict[str, Any]], *, ensure_ascii: bool) -> str:
    """Returns a list of interfaces; on one line each if it would be too large to read again."""
    text = json.dumps(documents, indent=2, ensure_ascii=ensure_ascii) + "\n"
    if len(text.encode()) > DOCUMENT_BYTES_MAX:
        lines = (
            json.dumps(it, separators=(",", ":"), ensure_ascii=ensure_ascii) for it in documents
        )
        text = "[\n" + ",\n".join(lines) + "\n]\n"
    if len(text.encode()) > DOCUMENT_BYTES_MAX:
        limit = f"the {DOCUMENT_BYTES_MAX:,} bytes that one DTDL file may have"
        raise LedgerError(Code.BAD_REQUEST, f"the models exceed {limit}; give --out a folder")
    return text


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
def generate(sources: tuple[str, ...], out: Path, check: bool, **ledger: Any) -> None:
    """Writes Python classes for models, with which mypy and pyright check a program's values.

    Give DTDL files or folders, which needs no network, or the ids of registered models, or both.
    The classes are for the calls of `ledger.typed`. It replaces only a file that it generated.
    """
    previous = _generated_text(out)
    models = _models_of(sources, ledger)
    text = python_source(models)
    answer = {"models": sorted(each.id for each in models), "out": out, "changed": text != previous}
    name = printable(str(out))
    if text == previous:
        print_answer(answer, f"{name} is up to date.")
    elif check:
        state = "is missing" if previous is None else "is out of date"
        print_answer(answer, f"{name} {state}. Run this command without --check.")
        click.get_current_context().exit(1)
    else:
        replace_file(out.resolve(), text.encode())
        print_answer(answer, f"Wrote the classes of {plural(len(models), 'model')} to {name}.")


def _generated_text(out: Path) -> str | None:
    """Returns the text of a generated file, whatever its line ends; None if there is no file."""
    if out.suffix != ".py" or not out.stem.isidentifier():
        raise click.UsageError("--out must be a file that Python can import, like plant.py")
    with errors_naming(out, Code.BAD_REQUEST):
        if not out.exists():
            return None
        content = plain_text(read_file(out, Code.BAD_REQUEST)) if out.is_file() else b""
    text = content.decode(errors="replace").replace("\r\n", "\n")
    if not text.startswith(FIRST_LINE):
        raise LedgerError(Code.BAD_REQUEST, f"{out} was not generated; give --out another name")
    return text


def _models_of(sources: Sequence[str], ledger_choice: Mapping[str, Any]) -> list[Model]:
    """Returns the models of files and of ids, with all that the registered ones build on."""
    ids = [each for each in sources if each.startswith(CHECKED_PREFIX)]
    registered: dict[str, Model] = {}

    async def resolve(ledger: Ledger) -> None:
        for model_id in ids:
            records = await ledger.models.resolve(model_id)
            registered.update((key, each.model) for key, each in records.items())

    if ids:
        Connection(find_target(**ledger_choice), _READ_SECONDS).run(resolve)
    texts, skipped = read_documents([Path(each) for each in sources if each not in ids])
    warn(findings("FILES_SKIPPED", skipped))
    parsed = parse(texts, registered.values())
    if parsed.problems:
        _exit_with_problems(parsed.problems)
    for each in parsed.models:
        if registered.setdefault(each.id, each) != each:
            raise LedgerError(Code.MODEL_EXISTS, f"{each.id}, whose file has other content")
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
) -> None:
    """Makes the series of your member's twins of a model private; without MODEL, lists those.

    It covers every version and subtype, and the twins that your member gets later. They take no
    more public samples. It needs protocol 3 and an admin.
    """
    if (end and (readers or keep)) or (model_id is None and (end or readers or keep)):
        raise click.UsageError("give a MODEL, with either --end or --for and --keep")
    if model_id is None:
        _list_private(connection)
        return
    checked_readers(tuple(each for each in readers if each != "all"))

    async def work(ledger: Ledger) -> None:
        change = operations.set_private_model(model_id, ())
        note = "Its series that are not private by now take public samples again."
        if not end:
            change = making_private(writer_of(ledger), model_id, readers, keep)
            named = audience(change.set_private_model.readers, change.set_private_model.keep_days)
            note = (
                f"With its next sample, each series of these twins becomes private for {named}."
                " Earlier samples, and series that are private already, stay as they are."
            )
        print_result(await submit_or_simulate(ledger, [change], dry_run=dry_run), [], notes=[note])

    connection.run(work)


def _list_private(connection: Connection) -> None:
    entries = connection.run(lambda ledger: ledger.models.private())
    if wants_json():
        print_json({"models": entries})
        return
    rows = [
        (
            it.model,
            ", ".join(it.readers),
            plural(it.keep_days, "day") if it.keep_days else "forever",
        )
        for it in entries
    ]
    print_table(("MODEL", "READERS", "KEPT"), rows)


@model.command(example="twinledger model tree --devnet D")
@_PREFIX
@connection_options
def tree(prefix: str, connection: Connection) -> None:
    """Draws which models extend which. A model stands below each of its parents."""
    records = connection.collect(lambda ledger: ledger.models.list(prefix=prefix))
    parents = {each.model.id: list(each.model.extends) for each in records}
    if wants_json():
        print_json({"extends": parents})
        return
    for line in tree_lines(parents):
        click.echo(printable(line))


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

    for root in sorted(each for each in {*parents, *children} if not parents.get(each)):
        yield from branch(root, "", "")


@model.command(
    example="twinledger model prove 'dtmi:maker:Pump;1' --out pump.proof --devnet D",
)
@_MODEL
@proof_options
def prove(model_id: str, head: Path | None, out: Path, connection: Connection) -> None:
    """Writes a file that proves to anyone what a model says, with all that it builds on."""
    records = connection.run(lambda ledger: ledger.models.resolve(model_id))
    write_proof(proofs.models(list(records)), head, out, connection)

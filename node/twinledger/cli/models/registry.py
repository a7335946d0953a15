"""`twinledger model add|list|show|tree|prove`: the models on a ledger."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import click

from twinledger.cli.models.checking import exit_with_problems, files_argument
from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.examples import ExampledCommand
from twinledger.cli.shell.options import json_option
from twinledger.cli.shell.output import print_fields, print_json, print_table, time_text
from twinledger.cli.shell.proving import proof_options, write_proof
from twinledger.client import InvalidDocuments, Ledger, ModelRecord, proofs
from twinledger.ledger.untrusted import printable
from twinledger.proofs.wording.phrases import plural
from twinledger.twins.models.describing import Part, label, parts_by_path

_MODEL = click.argument("model_id", metavar="ID")
_PREFIX = click.option("--prefix", default="", help="Only ids with this prefix.")


@click.command(
    cls=ExampledCommand,
    example="""
twinledger model add pump.json motor.json --devnet D
twinledger model add ontology/ --devnet D --as maker/admin
""",
)
@files_argument
@click.option("--dry-run", is_flag=True, help="Change nothing; check the files against the ledger.")
@json_option
@connection_options
def add(paths: tuple[Path, ...], dry_run: bool, as_json: bool, connection: Connection) -> None:
    """Registers the models of DTDL files, for ever.

    A folder stands for all .json files below it. They may build on registered models. Models that
    are registered already with the same content are skipped, so you can run it again.
    """
    try:
        outcome = connection.run_up_to_date(
            lambda ledger: ledger.models.add(*paths, dry_run=dry_run)
        )
    except InvalidDocuments as invalid:
        exit_with_problems(invalid.problems, as_json)
    if as_json:
        print_json(outcome)
        return
    for model_id in outcome.added:
        click.echo(model_id)
    if dry_run:
        count = plural(len(outcome.added), "model", "models")
        click.echo(f"Would register {count}. Nothing was changed.")
    elif outcome.added:
        transactions = plural(len(outcome.receipts), "transaction", "transactions")
        click.echo(f"Registered {plural(len(outcome.added), 'model', 'models')} in {transactions}.")
    if outcome.unchanged or not outcome.added:
        unchanged = plural(len(outcome.unchanged), "model was", "models were")
        click.echo(f"{unchanged} registered already, with the same content.")


@click.command(
    "list", cls=ExampledCommand, example="twinledger model list --prefix dtmi:maker: --devnet D"
)
@_PREFIX
@json_option
@connection_options
def list_models(prefix: str, as_json: bool, connection: Connection) -> None:
    """Lists the registered models in the order of their ids."""
    records = _listed(connection, prefix)
    if as_json:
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


def _listed(connection: Connection, prefix: str) -> list[ModelRecord]:
    async def work(ledger: Ledger) -> list[ModelRecord]:
        return [each async for each in ledger.models.list(prefix=prefix)]

    return connection.run(work)


@click.command(cls=ExampledCommand, example="twinledger model show 'dtmi:maker:Pump;1' --devnet D")
@_MODEL
@json_option
@connection_options
def show(model_id: str, as_json: bool, connection: Connection) -> None:
    """Shows all that a twin of a model can have, with what is inherited and in components.

    Put the id in quotes, or the shell ends the command at its semicolon. With --json it prints the
    whole definitions: the model's last, after those that it needs.
    """
    records = connection.run(lambda ledger: ledger.models.resolve(model_id))
    if as_json:
        print_json({"models": list(records.values())})
        return
    model, origin = records[model_id].model, records[model_id].origin
    authors = printable(",".join(origin.authors))
    print_fields(
        [
            ("model", model.id),
            ("name", label(model.labels.display_name) or None),
            ("description", label(model.labels.description) or None),
            ("extends", ", ".join(model.extends) or None),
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


@click.command(cls=ExampledCommand, example="twinledger model tree --devnet D")
@_PREFIX
@json_option
@connection_options
def tree(prefix: str, as_json: bool, connection: Connection) -> None:
    """Draws which models extend which. A model stands below each of its parents."""
    parents = {each.model.id: list(each.model.extends) for each in _listed(connection, prefix)}
    if as_json:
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


@click.command(
    cls=ExampledCommand,
    example="twinledger model prove 'dtmi:maker:Pump;1' --out pump.proof --devnet D",
)
@_MODEL
@proof_options
def prove(
    model_id: str, head: Path | None, out: Path, as_json: bool, connection: Connection
) -> None:
    """Writes a file that proves to anyone what a model says, with all that it builds on."""
    records = connection.run(lambda ledger: ledger.models.resolve(model_id))
    write_proof(proofs.models(list(records)), head, out, connection, as_json=as_json)

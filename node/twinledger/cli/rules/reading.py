"""`twinledger rule list` and `rule show`: the rules on a ledger."""

from collections.abc import Iterator
from itertools import groupby

import click

from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import print_fields, print_json, print_table, time_text, wants_json
from twinledger.client import Ledger, RuleRecord
from twinledger.client.rule_rights import needs_of
from twinledger.ledger.untrusted import printable
from twinledger.twins.rules.printing import offer_text
from twinledger.v1.rule_pb2 import RuleDefinition


@exampled_command("list", example="twinledger rule list --devnet D")
@connection_options
def list_rules(connection: Connection) -> None:
    """Lists each rule's newest version, and the older ones that members have accepted."""
    records = connection.collect(lambda ledger: ledger.rules.list())
    if wants_json():
        print_json({"rules": records})
    elif records:
        rows = [(e.id, e.kind, scope_text(e.definition), _acceptors(e)) for e in records]
        print_table(("RULE", "KIND", "FOR", "ACCEPTED BY"), rows)
    else:
        click.echo("There are no rules.")


@exampled_command(
    example="""
twinledger rule show maker/service --devnet D
twinledger rule show maker/service@1 --devnet D
""",
)
@click.argument("name", metavar="NAME[@VERSION]")
@connection_options
def show(name: str, connection: Connection) -> None:
    """Shows a version of a rule, by default the newest: its text, its needs, and whom it binds.

    The text is printed from what the nodes execute, so it has none of the file's comments.
    """

    async def work(ledger: Ledger) -> tuple[RuleRecord, list[RuleRecord]]:
        record = await ledger.rules.get(name)
        listed = [each async for each in ledger.rules.list(record.name)]
        return record, [each for each in listed if each.version != record.version]

    record, others = connection.run(work)
    if wants_json():
        print_json(record.to_json() | {"other_versions": others})
        return
    authors = printable(",".join(record.origin.authors))
    print_fields(
        [
            ("version", f"{record.id}, of {record.latest}"),
            ("added", f"by {authors} at {time_text(record.origin.block_time_us)}"),
            ("offered to", printable(offer_text(record.offered_to))),
            ("accepted by", _acceptors(record)),
            *((f"version {each.version}", _binds(each)) for each in others),
        ]
    )
    click.echo()
    print_text_and_needs(record)


def print_text_and_needs(record: RuleRecord) -> None:
    """Prints a version's text, and all that it may do to the twins that it binds."""
    click.echo(record.text.rstrip())
    click.echo(f"\nWith the rights of an operator of {record.member}, it may")
    for line in _powers(record):
        click.echo(f"  {printable(line)}")


def _powers(record: RuleRecord) -> Iterator[str]:
    needs = sorted(needs_of(record.definition), key=lambda need: need[:2])
    for (relationship, permission), group in groupby(needs, lambda need: need[:2]):
        target = f" of the twin that is related by {relationship}" if relationship else ""
        verb = "send" if permission.name == "COMMAND" else str(permission.name).lower()
        yield f"{verb} {', '.join(each.path for each in group)}{target}"
    for action in record.definition.when.actions:
        if action.HasField("create"):
            yield f"create a twin of the model {action.create.model}, which {record.member} owns"
    if record.kind == "require":
        yield "reject every change after which this is not true"


def scope_text(definition: RuleDefinition) -> str:
    """Returns the twins that a rule is for, as `twin ID` or `model ID`."""
    twin_id = definition.twin_id
    return printable(f"twin {twin_id}" if twin_id else f"model {definition.model}")


def _acceptors(record: RuleRecord) -> str:
    return "nobody (disabled)" if record.disabled else ", ".join(record.accepted_by) or "nobody"


def _binds(record: RuleRecord) -> str:
    return f"accepted by {_acceptors(record)}"

"""`twin share`, `twin unshare` and `twin erase`."""

from typing import Final

import click

from twinledger.cli.content.arguments import checked_readers
from twinledger.cli.content.rendering import content_name
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.arguments import escaping
from twinledger.cli.shell.asking.options import ask, asking_terms
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection, writing_options
from twinledger.cli.shell.dry_runs import dry_run_option, print_result, submit_or_simulate
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import confirm, print_sentence
from twinledger.client import (
    Content,
    Ledger,
    Simulation,
    TransactionReceipt,
)
from twinledger.client.internal.writing import erasing, sharing, unsharing
from twinledger.inputs.findings import findings
from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.escapes import escape_path

_NOT_TAKEN_BACK: Final = (
    "what was read cannot be taken back. A member that is no reader any more gets no new version "
    "and is asked to destroy its copies, but nobody can force it."
)
_NAME = click.argument("name", callback=escaping(escape_path))
_READERS = click.argument("readers", nargs=-1, required=True, metavar="READER...")


@exampled_command(example="twinledger twin share pump-7 price member:regulator --devnet D")
@twin_argument
@_NAME
@_READERS
@dry_run_option
@writing_options
def share(
    twin_id: str,
    name: str,
    readers: tuple[str, ...],
    dry_run: bool,
    connection: Connection,
) -> None:
    """Adds readers to the private properties and files at or below NAME.

    A READER is member:NAME, member:NAME:ROLE or identity:MEMBER/NAME. Its member's node gets the
    newest version and all later ones.
    """

    async def work(ledger: Ledger) -> None:
        changes = await sharing(ledger.content, twin_id, name, checked_readers(readers), None)
        result = await submit_or_simulate(ledger, changes, dry_run=dry_run)
        paths = [each.path for each in await ledger.content.find(twin_id, name) if not each.erased]
        shared = f"Shared {', '.join(map(content_name, paths))}."
        notes = [shared, f"To see it arrive: {_await_step(name)}"]
        print_result(result, [], notes=notes)

    connection.run(work)


@exampled_command(example="twinledger twin unshare pump-7 price member:regulator --devnet D")
@twin_argument
@_NAME
@_READERS
@dry_run_option
@writing_options
def unshare(
    twin_id: str,
    name: str,
    readers: tuple[str, ...],
    dry_run: bool,
    connection: Connection,
) -> None:
    """Removes readers from the private properties and files at or below NAME.

    A member that is no reader any more is asked to destroy its copies. What was read cannot be
    taken back.
    """

    async def work(ledger: Ledger) -> TransactionReceipt | Simulation:
        changes = await unsharing(ledger.content, twin_id, name, checked_readers(readers), None)
        return await submit_or_simulate(ledger, changes, dry_run=dry_run)

    result = connection.run(work)
    notes = [f"To see who has confirmed: {_await_step(name)}"]
    print_result(result, findings("STILL_STORED", [_NOT_TAKEN_BACK], twin=twin_id), notes=notes)


@exampled_command(
    example="""
twinledger twin erase patient-3 vitals --devnet D
twinledger twin erase patient-3 --all --yes --devnet D
""",
)
@twin_argument
@click.argument("name", default="", callback=escaping(escape_path))
@click.option("--all", "everything", is_flag=True, help="Erase all of the twin's, without a NAME.")
@click.option("--yes", is_flag=True, help="Do not ask first.")
@dry_run_option
@writing_options
def erase(
    twin_id: str,
    name: str,
    everything: bool,
    yes: bool,
    dry_run: bool,
    connection: Connection,
) -> None:
    """Erases every version of the private properties and files at or below NAME, for good.

    Every node that holds them destroys them, and signs that it did. Public values cannot be erased.
    """
    if bool(name) == everything:
        raise click.UsageError("say what to erase: either a NAME or --all")

    async def work(ledger: Ledger) -> TransactionReceipt | Simulation:
        if asking_terms():
            await ask(ledger, await erasing(ledger.content, twin_id, name, None))
        return await ledger.content.erase(twin_id, name, everything=everything, dry_run=dry_run)

    contents = connection.run(lambda it: it.content.find(twin_id, name, allow_uncertified=True))
    present = [each for each in contents if not each.erased]
    if present and not (yes or dry_run):
        _confirm(twin_id, present)
    result = connection.run(work)
    erased = f"Erased {', '.join(content_name(each.path) for each in present)}."
    notes = [erased, f"To see who has confirmed: {_await_step(name)}"]
    print_result(result, [], notes=notes)


def _confirm(twin_id: str, contents: list[Content]) -> None:
    """Lists what will be erased and asks; raises unless the answer is yes."""
    print_sentence(f"This destroys every version of these parts of {twin_id}, for good:", err=True)
    for each in contents:
        holders = ", ".join(each.present_holders)
        print_sentence(f"  {content_name(each.path)}, held by {holders}", err=True)
    confirm("Erase them?", "erased")


def _await_step(name: str) -> str:
    return next_command(Step.AWAIT_CONTENT, content_name=[name] if name else [])

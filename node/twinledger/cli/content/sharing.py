"""`twin share`, `twin unshare` and `twin erase`."""

from itertools import chain
from typing import Final

import click

from twinledger.cli.content.arguments import checked_readers
from twinledger.cli.content.rendering import content_name
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.arguments import escape_callback
from twinledger.cli.shell.asking.options import refuse_to_ask
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection, writing_options
from twinledger.cli.shell.consent import rules_consent_option
from twinledger.cli.shell.dry_runs import dry_run_option, submit_or_simulate, write_answer
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import confirm, leave_to_explain, print_sentence
from twinledger.client import (
    Ledger,
    PreparedChange,
    Simulation,
    TransactionReceipt,
)
from twinledger.core.inputs.findings import findings
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.escapes import escape_path
from twinledger.core.twins.private.retention import audience
from twinledger.core.twins.state_keys import series_leaf_key
from twinledger.system.consent import consenting

_NOT_TAKEN_BACK: Final = (
    "what was read cannot be taken back. A member that is no reader any more gets no new version "
    "and is asked to destroy its copies, but nobody can force it."
)
_NAME = click.argument("name", callback=escape_callback(escape_path))
_READERS = click.argument("readers", nargs=-1, required=True, metavar="READER...")


@exampled_command(
    example="""
twinledger twin share pump-7 price member:regulator --devnet D
twinledger twin share patient-3 pulse member:insurer --keep 1y --devnet D
""",
)
@twin_argument
@_NAME
@click.argument("readers", nargs=-1, metavar="[READER]...")
@click.option(
    "--keep",
    metavar="TIME",
    help="Keep a series' new samples so long: 30d, 10y, forever. `twin shorten` reaches old ones.",
)
@click.option("--make-private", is_flag=True, help="NAME is a series. Make it private, for good.")
@click.option(
    "--share-label",
    "share_labels",
    multiple=True,
    metavar="CODE",
    help="For FHIR: also share resources with this security label, such as R. Repeat it for more.",
)
@click.option(
    "--share-narratives",
    is_flag=True,
    help="For FHIR: also share files with narratives, which can hold a patient's name.",
)
@rules_consent_option
@dry_run_option
@writing_options
def share(
    *,
    twin_id: str,
    name: str,
    readers: tuple[str, ...],
    keep: str | None,
    make_private: bool,
    share_labels: tuple[str, ...],
    share_narratives: bool,
    dry_run: bool,
    connection: Connection,
) -> Answer:
    """Adds readers to the private properties, files and series at or below NAME.

    A READER is member:NAME, member:NAME:ROLE or identity:MEMBER/NAME. Its member's node gets the
    newest version and all later ones. Of a series it gets the samples from now on. For a series,
    the READER all stands for every member, and custodian for whoever has the twin at the time.
    """
    if not (readers or keep or make_private):
        raise click.UsageError("name a READER")

    async def work(ledger: Ledger) -> Answer:
        change = await ledger.prepare.share(
            twin_id,
            name,
            _checked(readers),
            keep=keep,
            make_private=make_private,
            share_labels=share_labels,
            share_narratives=share_narratives,
        )
        result = await _apply(ledger, change, dry_run=dry_run)
        if notes := _binding_notes(change):
            return write_answer(result, notes=notes)
        contents = await ledger.content.find(twin_id, name)
        names = [content_name(content.path) for content in contents if not content.erased]
        notes = [f"Shared {', '.join(names)}.", f"To see it arrive: {_await_step(name)}"]
        return write_answer(result, notes=notes)

    return connection.run(work)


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
) -> Answer:
    """Removes readers from the private properties, files and series at or below NAME.

    A member that is no reader any more is asked to destroy its copies. What was read cannot be
    taken back.
    """

    async def work(ledger: Ledger) -> TransactionReceipt | Simulation:
        change = await ledger.prepare.unshare(twin_id, name, _checked(readers))
        return await _apply(ledger, change, dry_run=dry_run)

    result = connection.run(work)
    notes = [f"To see who has confirmed: {_await_step(name)}"]
    leave_to_explain(lambda finding: finding == _NOT_TAKEN_BACK)
    return write_answer(
        result, findings("STILL_STORED", [_NOT_TAKEN_BACK], twin=twin_id), notes=notes
    )


@exampled_command(
    example="""
twinledger twin erase patient-3 vitals --devnet D
twinledger twin erase patient-3 --all --yes --devnet D
""",
)
@twin_argument
@click.argument("name", default="", callback=escape_callback(escape_path))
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
) -> Answer:
    """Erases the private properties, files and series at or below NAME, for good.

    Every node that holds them destroys them, and signs that it did. Public values cannot be erased.
    Nor can the samples of a time in which another member owned the twin.
    """
    if bool(name) == everything:
        raise click.UsageError("say what to erase: either a NAME or --all")

    async def prepare(ledger: Ledger) -> PreparedChange:
        return await ledger.prepare.erase(twin_id, name, everything=everything)

    if not (yes or dry_run):
        _confirm(twin_id, connection.run(prepare))

    async def work(ledger: Ledger) -> Answer:
        change = await prepare(ledger)  # the twin may have changed while the user was asked
        result = await _apply(ledger, change, dry_run=dry_run)
        notes = [f"Erased {_names(change)}.", f"To see who has confirmed: {_await_step(name)}"]
        return write_answer(result, notes=notes)

    return connection.run(work)


def _checked(readers: tuple[str, ...]) -> tuple[str, ...]:
    checked_readers(tuple(reader for reader in readers if reader != "all"))
    return readers


async def _apply(
    ledger: Ledger, change: PreparedChange, *, dry_run: bool
) -> TransactionReceipt | Simulation:
    """Submits or simulates each transaction, and returns the result of the last."""
    if len(change.transactions) > 1:
        refuse_to_ask("so many changes need several transactions")
    with consenting(change.public):
        results = [
            await submit_or_simulate(ledger, transaction, dry_run=dry_run)
            for transaction in change.transactions
        ]
    return results[-1]


def _names(change: PreparedChange) -> str:
    names = []
    for operation in chain(*change.transactions):
        series = map(series_leaf_key, operation.erase_series.series)
        names += [*series] or [content_name(operation.erase_content.path)]
    return ", ".join(names)


def _binding_notes(change: PreparedChange) -> list[str]:
    operations = chain(*change.transactions)
    binds = [operation.bind_series for operation in operations if operation.HasField("bind_series")]
    return [
        f"New samples of {', '.join(bind.series)} are for {audience(bind.readers, bind.keep_days)}."
        " Samples that are dated earlier keep their readers and their retention."
        for bind in binds
    ]


def _confirm(twin_id: str, change: PreparedChange) -> None:
    """Lists what will be erased and asks; raises unless the answer is yes."""
    print_sentence(f"This destroys every version of these parts of {twin_id}, for good:", err=True)
    for content in change.erased_contents:
        holders = ", ".join(content.present_holders)
        print_sentence(f"  {content_name(content.path)}, held by {holders}", err=True)
    for series, readers in change.erased_series.items():
        samples = f"the private samples for {', '.join(readers)}"
        print_sentence(f"  {series_leaf_key(series)}, {samples}", err=True)
    confirm("Erase them?", "erased")


def _await_step(name: str) -> str:
    return next_command(Step.AWAIT_CONTENT, content_name=[name] if name else [])

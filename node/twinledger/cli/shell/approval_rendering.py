"""The parts of an approval in words, for `--ask` and for `twinledger approval`."""

import json
from collections.abc import Sequence

import click

from twinledger.cli.shell.rendering import print_differences
from twinledger.client import ApprovalPreview, Operation
from twinledger.client.correcting.recounting import OUTDATED
from twinledger.ledger.escapes import twin_name
from twinledger.ledger.json_form import to_json
from twinledger.ledger.untrusted import printable
from twinledger.proofs.wording.operations import describe
from twinledger.proofs.wording.phrases import listing, name, without_escapes


def party_text(parties: Sequence[str], required: int) -> str:
    """Returns `member:maker and member:recycler`, or `1 of member:maker and member:recycler`."""
    text = printable(listing(parties))
    return text if required >= len(parties) else f"{required} of {text}"


def print_operations(operations: Sequence[Operation], *, full: bool) -> None:
    """Prints each operation in words. Words shorten long values, so `full` adds all its fields."""
    for each in operations:
        click.echo(f"  - {describe(each, done=False)}")
        if full:
            click.echo(f"    {printable(json.dumps(to_json(each), ensure_ascii=False))}")


def print_preview(preview: ApprovalPreview, *, full: bool) -> None:
    """Prints what executing an open approval would do now."""
    if preview.outdated:
        click.echo(f"\nIt is OUTDATED and cannot be executed: {preview.outdated}.")
        return
    simulation = preview.simulation
    if simulation is None:
        click.echo("\nWhat it would change cannot be shown to this identity.")
    elif simulation.receipt.code in OUTDATED:
        click.echo("\nThe hour of its correction has changed. Approving presents the hour again.")
    elif not simulation.receipt.committed:
        fault = ": ".join(filter(None, (simulation.receipt.code, simulation.receipt.detail)))
        click.echo(f"\nIt would FAIL now ({fault}).")
    else:
        for twin_id, differences in simulation.differences.items():
            if differences:
                click.echo(f"\nIt would change {printable(twin_name(twin_id))}:")
                print_differences(differences, full=full)
        for firing in simulation.receipt.firings:
            verb = "fail" if firing.failed else "fire"
            click.echo(f"The rule {name(firing.rule)} would then {verb} on {name(firing.twin_id)}.")
    for change in preview.binding_changes:
        verb = "END for" if change.ends else "BEGIN to bind"
        twin = without_escapes(name(change.twin_id))
        click.echo(f"The rule {name(change.rule)} would {verb} {twin}.")

"""`twinledger rule trigger`: does by hand what the members' mirrors do when a rule is due."""

import click

from twinledger.cli.rules.reading import twin_option
from twinledger.cli.shell.asking.options import refuse_to_ask
from twinledger.cli.shell.connection import Connection, writing_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import print_json, print_sentence, wants_json, warnings_json
from twinledger.cli.shell.rendering import event_lines
from twinledger.client import FanOutProgress
from twinledger.client.internal.governing import REFUSED_TWINS
from twinledger.core.ledger.json_form import to_json
from twinledger.core.proofs.wording.phrases import plural


@exampled_command(example="twinledger rule trigger maker/recall --twin lot-7 --devnet D")
@click.argument("name")
@twin_option("The twin that the rule binds.", required=True)
@writing_options
def trigger(name: str, twin_id: str, connection: Connection) -> None:
    """Has the ledger do now what is due for a rule and a twin. For admins and auditors.

    A rule is due when its time has come, or while it has not reached each related twin. In that
    case this goes on until none is left. Mirrors do both by themselves. It needs protocol 2.

    Under protocol 3 it also tries again the twins that refused the action, for an admin of the
    twin's owner or of the rule's member.
    """
    refuse_to_ask("a trigger needs nobody's approval")
    is_quiet = wants_json()

    def report(progress: FanOutProgress) -> None:
        if not (is_quiet or progress.finished):
            click.echo(f"Acted on {progress}.", err=True)

    outcome = connection.run_up_to_date(
        lambda ledger: ledger.rules.trigger(name, twin_id, progress=report)
    )
    receipts, progress = outcome.receipts, outcome.progress
    if wants_json():
        print_json(to_json(outcome) | warnings_json([]))
    elif len(receipts) == 1:
        click.echo("\n".join(event_lines(receipts[0])))
        click.echo(f"in block {receipts[0].height}, transaction {receipts[0].transaction_id.hex()}")
        if not receipts[0].firings and (progress is None or progress.finished):
            click.echo(
                "The rule has not fired. The ledger has noted whether its condition is true."
            )
    else:
        click.echo(f"Sent {plural(len(receipts), 'trigger')}.")
    if progress and not is_quiet:
        state = "has finished" if progress.finished else "is NOT finished"
        print_sentence(f"{outcome.id} {state} with {twin_id}: {progress}.")
        is_explained = any(it.failed and it.related_id for each in receipts for it in each.firings)
        if progress.failed and not is_explained:  # else a warning has said it
            print_sentence(f"{REFUSED_TWINS}.")
    if progress and not progress.finished:
        raise click.exceptions.Exit(1)

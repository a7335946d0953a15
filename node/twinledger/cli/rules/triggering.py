"""`twinledger rule trigger`: does by hand what the members' mirrors do when a rule is due."""

from collections.abc import Iterator

import click

from twinledger.cli.rules.reading import twin_option
from twinledger.cli.shell.answers import Answer, narrate
from twinledger.cli.shell.asking.options import refuse_to_ask
from twinledger.cli.shell.connection import Connection, writing_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import (
    sentence,
)
from twinledger.cli.shell.rendering import event_lines
from twinledger.client import FanOutProgress, TriggeredRule
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.proofs.wording.rule_terms import REFUSED_TWINS


@exampled_command(example="twinledger rule trigger maker/recall --twin lot-7 --devnet D")
@click.argument("name")
@twin_option("The twin that the rule binds.", required=True)
@writing_options
def trigger(name: str, twin_id: str, connection: Connection) -> Answer:
    """Has the ledger do now what is due for a rule and a twin. For admins and auditors.

    A rule is due when its time has come, or while it has not reached each related twin. In that
    case this goes on until none is left. Mirrors do both by themselves. It needs protocol 2.

    Under protocol 3 it also tries again the twins that refused the action, for an admin of the
    twin's owner or of the rule's member.
    """
    refuse_to_ask("a trigger needs nobody's approval")
    outcome = connection.run_up_to_date(
        lambda ledger: ledger.rules.trigger(name, twin_id, progress=_narrate_progress)
    )
    is_unfinished = outcome.progress is not None and not outcome.progress.finished
    return Answer(outcome, _outcome_lines(outcome, twin_id), exit_code=int(is_unfinished))


def _narrate_progress(progress: FanOutProgress) -> None:
    if not progress.finished:
        narrate(f"Acted on {progress}.", err=True)


def _outcome_lines(outcome: TriggeredRule, twin_id: str) -> Iterator[str]:
    receipts, progress = outcome.receipts, outcome.progress
    if len(receipts) == 1:
        (receipt,) = receipts
        yield "\n".join(event_lines(receipt))
        yield f"in block {receipt.height}, transaction {receipt.transaction_id.hex()}"
        if not receipt.firings and (progress is None or progress.finished):
            yield "The rule has not fired. The ledger has noted whether its condition is true."
    else:
        yield f"Sent {plural(len(receipts), 'trigger')}."
    if progress is None:
        return
    state = "has finished" if progress.finished else "is NOT finished"
    yield sentence(f"{outcome.id} {state} with {twin_id}: {progress}.")
    firings = [firing for receipt in receipts for firing in receipt.firings]
    has_warned = any(firing.failed and firing.related_id for firing in firings)
    if progress.failed and not has_warned:
        yield f"{REFUSED_TWINS}."

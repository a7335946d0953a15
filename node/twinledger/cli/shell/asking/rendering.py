"""The parts of an approval in words, for `--ask` and for `twinledger approval`."""

import json
from collections import Counter
from collections.abc import Sequence
from typing import Final

import click
from google.protobuf.message import Message

from twinledger.cli.shell.output import print_notes
from twinledger.cli.shell.rendering import LABEL_STAYS, differences_text
from twinledger.client import ApprovalPreview, LedgerError, Operation
from twinledger.client.internal.reading import possible_notices, without_notices
from twinledger.client.internal.writing import RECOUNT_NEEDED, from_message
from twinledger.core.ledger.escapes import twin_name
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording.catalogue import describe
from twinledger.core.proofs.wording.phrases import (
    is_shortened,
    listing,
    name,
    plural,
    without_escapes,
)
from twinledger.core.twins.rules.printing import print_rule
from twinledger.v1.telemetry_pb2 import Record, RecountSamples
from twinledger.v1.value_pb2 import Value

_SUMMARIZED: Final = frozenset({"register_model", "propose", "vote", "update_node", "replace_node"})


def party_text(parties: Sequence[str], required: int) -> str:
    """Returns `member:maker and member:recycler`, or `1 of member:maker and member:recycler`."""
    text = printable(listing(parties))
    return text if required >= len(parties) else f"{required} of {text}"


def print_operations(operations: Sequence[Operation], *, full: bool) -> None:
    """Prints each operation in words. Words shorten long values, so `full` adds all its fields."""
    for each in operations:
        click.echo(f"  - {describe(each, done=False, plain=True)}")
        # The words leave out a rule's text and a key, and nobody should sign those unseen.
        if each.HasField("add_rule"):
            for line in print_rule(each.add_rule.definition).splitlines():
                click.echo(f"      {printable(line)}")
        elif key := each.admit_identity.public_key or each.rotate_key.public_key:
            click.echo(f"      with the public key {key.hex()}")
        if full:
            click.echo(f"    {printable(json.dumps(to_json(each), ensure_ascii=False))}")
        elif each.WhichOneof("kind") in _SUMMARIZED or _is_shortened(each):
            click.echo("      (these words leave details out, which its approvers see with --full)")
    if any(each.HasField("transfer_twin") for each in operations):
        print_notes(f"  {LABEL_STAYS}")


def _is_shortened(message: Message) -> bool:
    """Returns whether it has a value that words only describe, or samples that they only count."""
    if isinstance(message, Value):
        try:
            return is_shortened(from_message(message))
        except LedgerError:
            return True
    if isinstance(message, Record | RecountSamples):
        series = [each.series for each in message.batches for _ in each.times_us[:2]]
        if len(series) > len({*series}):
            return True
    for field, content in message.ListFields():
        parts = [content] if isinstance(content, Message) else content
        if field.message_type and any(map(_is_shortened, parts)):
            return True
        if field.name in ("model", "error") and isinstance(content, str) and is_shortened(content):
            return True
    return False


def print_preview(preview: ApprovalPreview, *, full: bool, brief: bool = False) -> None:
    """Prints what executing an open approval would do now."""
    if preview.outdated:
        click.echo(f"\nIt is OUTDATED and cannot be executed: {preview.outdated}.")
        return
    simulation = preview.simulation
    if simulation is None:
        click.echo("\nWhat it would change cannot be shown to this identity.")
    elif simulation.receipt.code in RECOUNT_NEEDED:
        click.echo("\nThe hour of its correction has changed. Approving presents the hour again.")
    elif not simulation.receipt.committed:
        fault = ": ".join(filter(None, (simulation.receipt.code, simulation.receipt.detail)))
        click.echo(f"\nIt would FAIL now ({fault}).")
    else:
        for twin_id, differences in simulation.differences.items():
            is_only_owner = [it.key for it in differences] == ["owner"]  # as its operation says
            if differences and not (brief and is_only_owner):
                click.echo(f"\nIt would change {printable(twin_name(twin_id))}:")
                click.echo(differences_text(differences, full=full))
        firings = without_notices(simulation.receipt)
        counts = Counter((it.rule, it.twin_id, it.failed, bool(it.related_id)) for it in firings)
        for (rule, twin_id, failed, is_part), count in counts.items():
            twins = f"{plural(count, 'twin')} related to " * is_part + name(twin_id)
            click.echo(
                f"The rule {name(rule)} would then {'fail' if failed else 'fire'} on {twins}."
            )
        for it in possible_notices(simulation.receipt):
            click.echo(f"The rule {name(it.rule)} would then raise an alarm on {name(it.twin_id)}.")
    for change in preview.binding_changes:
        verb = "END for" if change.ends else "BEGIN to bind"
        twin = without_escapes(name(change.twin_id))
        click.echo(f"The rule {name(change.rule)} would {verb} {twin}.")

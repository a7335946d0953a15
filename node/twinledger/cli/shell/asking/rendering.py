"""Renders the parts of an approval as text, for `--ask` and for `twinledger approval`."""

import json
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from google.protobuf.message import Message

from twinledger.cli.shell.output import note_lines
from twinledger.cli.shell.rendering import LABEL_STAYS, differences_text
from twinledger.client import ApprovalPreview, LedgerError, Operation, Simulation
from twinledger.core.ledger.escapes import twin_name
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.limits import WIDEST_LIMITS
from twinledger.core.ledger.untrusted import printable
from twinledger.core.ledger.values import from_wire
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


def operation_lines(operations: Sequence[Operation], *, full: bool) -> Iterator[str]:
    """Yields each operation in words. Words shorten long values, so `full` adds all its fields."""
    for operation in operations:
        yield f"  - {describe(operation, done=False, plain=True)}"
        # The words leave out a rule's text and a key, and nobody should sign those unseen.
        if operation.HasField("add_rule"):
            for line in print_rule(operation.add_rule.definition).splitlines():
                yield f"      {printable(line)}"
        elif key := operation.admit_identity.public_key or operation.rotate_key.public_key:
            yield f"      with the public key {key.hex()}"
        if full:
            yield f"    {printable(json.dumps(to_json(operation), ensure_ascii=False))}"
        elif operation.WhichOneof("kind") in _SUMMARIZED or _is_shortened(operation):
            yield "      (these words leave details out, which its approvers see with --full)"
    if any(operation.HasField("transfer_twin") for operation in operations):
        yield from note_lines(f"  {LABEL_STAYS}")


def _is_shortened(message: Message) -> bool:
    """Returns whether it has a value that words only describe, or samples that they only count."""
    if isinstance(message, Value):
        try:
            return is_shortened(from_wire(message, WIDEST_LIMITS))
        except LedgerError:
            return True
    if isinstance(message, Record | RecountSamples):
        series = [batch.series for batch in message.batches for _ in batch.times_us[:2]]
        if len(series) > len({*series}):
            return True
    for field, content in message.ListFields():
        parts = [content] if isinstance(content, Message) else content
        if field.message_type and any(map(_is_shortened, parts)):
            return True
        if field.name in ("model", "error") and isinstance(content, str) and is_shortened(content):
            return True
    return False


def preview_lines(preview: ApprovalPreview, *, full: bool, brief: bool = False) -> Iterator[str]:
    """Yields what executing an open approval would do now."""
    if preview.outdated:
        yield f"\nIt is OUTDATED and cannot be executed: {preview.outdated}."
        return
    simulation = preview.simulation
    if simulation is None:
        yield "\nWhat it would change cannot be shown to this identity."
    elif preview.needs_recount:
        yield "\nThe hour of its correction has changed. Approving presents the hour again."
    elif not simulation.receipt.committed:
        fault = ": ".join(filter(None, (simulation.receipt.code, simulation.receipt.detail)))
        yield f"\nIt would FAIL now ({fault})."
    else:
        yield from _effect_lines(simulation, full=full, brief=brief)
    for change in preview.binding_changes:
        verb = "END for" if change.ends else "BEGIN to bind"
        twin = without_escapes(name(change.twin_id))
        yield f"The rule {name(change.rule)} would {verb} {twin}."


def _effect_lines(simulation: Simulation, *, full: bool, brief: bool) -> Iterator[str]:
    for twin_id, differences in simulation.differences.items():
        is_only_owner = [part.key for part in differences] == ["owner"]  # as its operation says
        if differences and not (brief and is_only_owner):
            yield f"\nIt would change {printable(twin_name(twin_id))}:"
            yield differences_text(differences, full=full)
    counts = Counter(
        (firing.rule, firing.twin_id, firing.failed, bool(firing.related_id))
        for firing in simulation.receipt.firings_without_notices
    )
    for (rule, twin_id, failed, is_on_related), count in counts.items():
        twins = name(twin_id)
        if is_on_related:
            twins = f"{plural(count, 'twin')} related to {twins}"
        yield f"The rule {name(rule)} would then {'fail' if failed else 'fire'} on {twins}."
    for notice in simulation.receipt.notices:
        yield f"The rule {name(notice.rule)} would then raise an alarm on {name(notice.twin_id)}."

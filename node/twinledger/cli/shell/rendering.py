"""Renders values, operations, outcomes, differences and warnings as one line of text each."""

import json
from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

from twinledger.cli.shell.output import COLUMN_WIDTH_MAX, table_text
from twinledger.client import (
    ApprovalRun,
    Difference,
    DifferenceKind,
    OpenedContent,
    Operation,
    PropertyValue,
    TransactionReceipt,
)
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger import json_form
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.escapes import path_name, relationship_name, twin_name, with_own_names
from twinledger.core.ledger.receipt import UNKNOWN_DURATION, Firing
from twinledger.core.ledger.untrusted import legible_quote, printable, shortened
from twinledger.core.proofs.wording.phrases import plural, some, without_escapes
from twinledger.v1 import access_pb2

if TYPE_CHECKING:
    from twinledger.core.proofs.wording import catalogue
else:
    catalogue = deferred("twinledger.core.proofs.wording.catalogue")

_SUMMARY_LENGTH_MAX: Final = 300
_PARTS_MAX: Final = 5
_NAME_LENGTH_MAX: Final = 200
_TERSE: Final = frozenset({"create", "update", "relate", "unrelate", "retire"})
"""The operations that fill a history. They are written like their commands, the rest in words."""
LABEL_STAYS: Final = (
    "A printed label keeps working after a sale. It shows only what the new owner chooses"
    " (docs/publishing.md)."
)
_STILL_STORED: Final = (
    "rights hide nothing from a member that runs a node: its admins and auditors read every public"
    " value. Keep a secret in a private property or series instead (docs/privacy.md)."
)


def outcome_text(outcome: str, code: str | None) -> str:
    """Returns a transaction's outcome, followed by the error code if it was rejected."""
    return f"{outcome} ({code})" if code else outcome


def event_lines(receipt: TransactionReceipt) -> list[str]:
    """Returns a line for each event; effects are indented below their rule or approval.

    Many firings of an action on each related twin take a few lines together.
    """
    texts = (f"  {event}" if event.effect else str(event) for event in receipt.events)
    lines = [with_own_names(printable(text), legible_quote) for text in texts]
    causes: list[ApprovalRun | Firing] = [*receipt.approvals, *receipt.firings]
    for cause in causes:
        if cause.code:
            reason = f"{cause.code}: {cause.detail}" if cause.detail else cause.code
            lines[cause.position] += f" ({reason})"
    for firing in receipt.firings:
        if note := duration_note(firing.detail):
            lines[firing.position] += f".{note}"
    for parts, others in reversed(_fan_outs(receipt.firings)):
        if len(parts) > _PARTS_MAX:
            last = max((*parts, *others), key=attrgetter("position"))
            end = last.position + len(last.events) + 1
            lines[parts[0].position : end] = _part_lines(parts, others)
    return lines


def duration_note(detail: str) -> str:
    """Returns a space and a sentence if a rule has failed on a duration; else nothing."""
    note = " The ledger could not tell the duration, so a mirror judges any alarm."
    return note if detail.endswith(UNKNOWN_DURATION) else ""


def _fan_outs(firings: Sequence[Firing]) -> list[tuple[list[Firing], list[Firing]]]:
    """Returns the firings of each action on each related twin, and those of these twins' rules."""
    groups: list[tuple[list[Firing], list[Firing]]] = []
    part = None
    for firing in firings:
        if firing.related_id:
            if part is None or (part.rule, part.twin_id) != (firing.rule, firing.twin_id):
                groups.append(([], []))
            groups[-1][0].append(part := firing)
        elif part is not None and firing.twin_id == part.related_id:
            groups[-1][1].append(firing)
        else:
            part = None
    return groups


def _part_lines(parts: Sequence[Firing], others: Sequence[Firing]) -> list[str]:
    """Returns a line for the twins that were acted on, and one for each code of refusal."""
    by_code: dict[tuple[bool, str], list[str]] = {}
    for firing in parts:
        by_code.setdefault((firing.failed, firing.code), []).append(firing.related_id)
    lines = []
    for (failed, code), twins in sorted(by_code.items()):
        kind = outcome_text("RULE_FAILED" if failed else "RULE_FIRED", code)
        count = plural(len(twins), "related twin")
        lines.append(
            f"{kind} {parts[0].rule} on {parts[0].twin_id}, for {count}: {_first_names_text(twins)}"
        )
    if others:
        failures = sum(other.failed for other in others)
        rules = _first_names_text({other.rule for other in others})
        times = plural(len(others), "time")
        lines.append(f"  their rules ran {times}, and {failures:,} failed: {rules}")
    return [with_own_names(printable(line), legible_quote) for line in lines]


def _first_names_text(names: Iterable[str]) -> str:
    """Returns the first few of the names that a node gave, such that none can pose as advice."""
    return some([printable(name, _NAME_LENGTH_MAX) for name in sorted(names)]).replace("`", "'")


def value_text(value: PropertyValue, *, full: bool) -> str:
    """Returns a value as JSON on one line; a long one is shortened unless `full` is set."""
    return _json_text(json_form.value_to_json(value), full)


def differences_text(
    differences: Sequence[Difference], *, full: bool, opened: Iterable[OpenedContent] = ()
) -> str:
    """Returns a table of the differences between two states of a twin, with its private values."""
    values = {
        content.reference.commitment: content.value for content in opened if content.has_value
    }

    def text(key: str, value: Any) -> str:
        if key.startswith("private/") and not full:
            readers = ", ".join(value[-1]["readers"]) or "nobody"
            return f"{plural(len(value), 'period')}, the last for {readers}"
        if not key.startswith("content/"):
            return value_text(value, full=full)
        if "commitment" not in value:
            return "(erased)"
        readers = ", ".join(value["readers"])
        commitment = value["commitment"]
        if commitment in values:
            return f"{value_text(values[commitment], full=full)} for {readers}"
        return f"(private, {commitment.hex()[:8]}) for {readers}"

    if not differences:
        return "No differences."
    rows = [
        (
            difference.key,
            difference.kind,
            None
            if difference.kind is DifferenceKind.ADDED
            else text(difference.key, difference.before),
            None
            if difference.kind is DifferenceKind.REMOVED
            else text(difference.key, difference.after),
        )
        for difference in differences
    ]
    return table_text(("PART", "CHANGE", "BEFORE", "AFTER"), rows)


def operations_text(operations: Iterable[Operation], *, full: bool) -> str:
    """Returns a summary such as `update flow=13.0`, shortened unless `full` is set."""
    text = "; ".join(_operation_text(operation, full) for operation in operations)
    return _cell(text, _SUMMARY_LENGTH_MAX, full)


def _operation_text(operation: Operation, full: bool) -> str:
    fields = json_form.to_json(operation)
    if fields["operation"] is None:
        return "(not disclosed)"
    if fields["operation"] not in _TERSE:
        return without_escapes(catalogue.describe(operation, done=False, plain=True))
    related = [relationship_name(fields["name"])] if "name" in fields else []
    related += [twin_name(fields[name]) for name in ("target", "successor") if name in fields]
    changes = [_change_text(change, full) for change in fields.get("changes", [])]
    if "properties" in fields:
        changes.append(_json_text(fields["properties"], full))
    return " ".join([fields["operation"], *related, *changes])


def _change_text(change: dict[str, Any], full: bool) -> str:
    path = ("desired:" if change.get("section") == "desired" else "") + path_name(
        change.get("path", "")
    )
    if "set" in change:
        return f"{path}={_json_text(change['set'], full)}"
    if "increment" in change:
        return f"{path}+={_json_text(change['increment'], full)}"
    return f"-{path}"


def _json_text(content: Any, full: bool) -> str:
    return _cell(json.dumps(content, ensure_ascii=False), COLUMN_WIDTH_MAX, full)


def _cell(text: str, length_max: int, full: bool) -> str:
    text = printable(text)
    note = f"... ({len(text):,} characters, see --full)"
    return text if full else shortened(text, length_max, note)


def read_warnings(operations: Iterable[Operation]) -> list[str]:
    """Returns the warning that is due if an operation takes away the right to read, else none."""
    return (
        [Finding("STILL_STORED", _STILL_STORED)] if any(map(_restricts_reading, operations)) else []
    )


def is_aside_of_sale(finding: Finding) -> bool:
    """Returns whether a sale's finding holds for every sale, or repeats one about its twin."""
    return finding == _STILL_STORED or finding.code == "RULE_NEEDS_GRANTS"


def _restricts_reading(operation: Operation) -> bool:
    match kind := operation.WhichOneof("kind") or "":
        case "put_access_rule" | "put_fleet_rule":
            rule = getattr(operation, kind).rule
            ends = rule.effect == access_pb2.EFFECT_REVOKE or rule.HasField("expires_at_us")
            return ends and access_pb2.PERMISSION_READ in rule.permissions
        case "delete_access_rule" | "delete_fleet_rule":  # they do not name the permissions
            return bool(getattr(operation, kind).effect == access_pb2.EFFECT_GRANT)
        case _:
            return kind == "transfer_twin"  # the default rights leave the former owner

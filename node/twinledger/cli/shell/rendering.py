"""Values, operations and outcomes as one line of text each."""

import json
from typing import Any

from twinledger.client import Operation, PropertyValue
from twinledger.ledger import json_form


def outcome_text(outcome: str, code: str | None) -> str:
    """Returns a transaction's outcome, followed by the error code if it was rejected."""
    return f"{outcome} ({code})" if code else outcome


def value_text(value: PropertyValue) -> str:
    """Returns a value as JSON on one line."""
    return json.dumps(json_form.value_to_json(value), ensure_ascii=False)


def operation_text(operation: Operation) -> str:
    """Returns a summary such as `update flow=13.0`, which leaves out the twin's id."""
    fields = json_form.to_json(operation)
    related = [fields[name] for name in ("name", "target", "successor") if name in fields]
    changes = [_change_text(change) for change in fields.get("changes", [])]
    return " ".join([fields["operation"] or "(not disclosed)", *related, *changes])


def _change_text(change: dict[str, Any]) -> str:
    path = ("desired:" if change.get("section") == "desired" else "") + change.get("path", "")
    if "set" in change:
        return f"{path}={json.dumps(change['set'], ensure_ascii=False)}"
    if "increment" in change:
        return f"{path}+={json.dumps(change['increment'])}"
    return f"-{path}"

"""Writes the error catalogue as a page for people: ``docs/errors.md``."""

from __future__ import annotations

from twinledger.ledger.catalogue import SECTIONS
from twinledger.ledger.catalogue.codes import Code
from twinledger.ledger.catalogue.entry import Entry

_HEAD = """# Errors

For anyone who has met an error code.
Every refusal carries a stable code: in the details of a gRPC error, in a receipt, in the output of
every command with `--json`. Codes are never renamed. A detail may follow the sentence; in the
answer to a call it is cut off after 512 bytes. This page is generated from the table in
`twinledger.ledger.catalogue`, and a test checks that it is up to date:

    python -m twinledger.ledger.catalogue.page > docs/errors.md
"""


def render() -> str:
    """Returns the catalogue as the text of ``docs/errors.md``."""
    return "\n".join([_HEAD, *(_render_section(*section) for section in SECTIONS.items())])


def _render_section(title: str, entries: dict[Code, Entry]) -> str:
    rows = [
        f"| `{code}` | {entry.sentence}. | {entry.next_step} | {entry.status} |"
        f" {'yes' if entry.waiting_helps else 'no'} |"
        for code, entry in entries.items()
    ]
    head = ["| code | what happened | what to do | gRPC status | waiting helps |", "|---" * 5 + "|"]
    return "\n".join([f"## {title}", "", *head, *rows, ""])


if __name__ == "__main__":
    import sys

    sys.stdout.write(render())

"""Writes the error catalogue as a page for people: ``docs/errors.md``."""

from __future__ import annotations

import re

from twinledger.ledger.catalogue import SECTIONS
from twinledger.ledger.catalogue.codes import Code
from twinledger.ledger.catalogue.entry import Entry

_HEAD = """# Error codes

This page says what each error code means and what to do about it. For anyone who has met one.

Every refusal has a code, which never changes. It appears in the details of a gRPC error, in a
receipt, in a REST error and in the output of a command with `--json`. A detail may follow the
message. In the response to a call, the detail is cut off after 512 bytes.

<!-- Generated: python -m twinledger.ledger.catalogue.page > docs/errors.md -->
"""


def render() -> str:
    """Returns the catalogue as the text of ``docs/errors.md``."""
    return "\n".join([_HEAD, *(_render_section(*section) for section in SECTIONS.items())])


def _render_section(title: str, entries: dict[Code, Entry]) -> str:
    return "\n".join([f"## {title}\n", *(_render_entry(*each) for each in entries.items())])


def _render_entry(code: Code, entry: Entry) -> str:
    advice = re.sub(r"docs/([\w/-]+\.md)", r"[\1](\1)", entry.next_step)
    if entry.special_case:
        advice += ' If the message says "{}": {}'.format(*entry.special_case)
    retry = " The same request may succeed later." if entry.waiting_helps else ""
    return f"### {code}\n\n{entry.sentence}. {advice}{retry} gRPC status: `{entry.status}`.\n"


if __name__ == "__main__":
    import sys

    sys.stdout.write(render())

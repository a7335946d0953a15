"""Writes the error catalogue as a page for people: ``docs/errors.md``."""

from __future__ import annotations

import re

from twinledger.core.ledger.catalogue import SECTIONS
from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.catalogue.entry import Entry
from twinledger.core.ledger.catalogue.fields import FIELDS, SENTENCES

_HEAD = """# Error codes

This page says what each error code means and what to do about it. For anyone who has met one.

Every refusal has a code, which never changes. It appears in the details of a gRPC error, in a
receipt, in a REST error and in the output of a command with `--json`. A detail may follow the
message. In the response to a call, the detail is cut off after 512 bytes.

<!-- Generated: python -m twinledger.core.ledger.catalogue.page > docs/errors.md -->

## Fields

A program should read an error's *fields*, not its message. They map names to texts. Any of them
may be absent, since they say only what the reader's detail says. No hash or proof covers them.

| interface | where they are |
|---|---|
| Python | `error.fields` and `receipt.fields` |
| REST, `--json` | the error's object `fields`, which is left out if it is empty |
| gRPC | `Error.fields`, `Receipt.fields`, and `field_NAME` in `ErrorInfo.metadata` |

Each code below lists its fields. Any rejection has `kept_out` if a block would have published a
[private value](privacy.md). ACCESS_DENIED has the `case` `others_must_sign` if an
[approval](approvals.md) can collect the missing signature.

| field | meaning |
|---|---|
"""


def render() -> str:
    """Returns the catalogue as the text of ``docs/errors.md``."""
    head = _HEAD + "".join(f"| `{name}` | {meaning} |\n" for name, (_, meaning) in FIELDS.items())
    return "\n".join([head, *(_render_section(*section) for section in SECTIONS.items())])


def _render_section(title: str, entries: dict[Code, Entry]) -> str:
    return "\n".join(
        [f"## {title}\n", *(_render_entry(*coded_entry) for coded_entry in entries.items())]
    )


def _render_entry(code: Code, entry: Entry) -> str:
    advice = re.sub(r"docs/([\w/-]+\.md)", r"[\1](\1)", entry.next_step)
    if case := entry.special_case:
        advice += ' If `case` is `{}` (the message says "{}"): {}'.format(*case)
    if names := dict.fromkeys(re.findall(r"{(\w+)}", "".join(SENTENCES.get(code, ())))):
        advice += f" [Fields](#fields): `{'`, `'.join(names)}`."
    retry = " The same request may succeed later." if entry.waiting_helps else ""
    return f"### {code}\n\n{entry.sentence}. {advice}{retry} gRPC status: `{entry.status}`.\n"


if __name__ == "__main__":
    import sys

    sys.stdout.write(render())

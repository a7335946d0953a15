"""`twinledger rule`: the table of commands for rules that act by themselves."""

from typing import Final

import click

from twinledger.cli.shell.lazy_group import LazyCommand, LazyGroup

_HERE: Final = "twinledger.cli.rules"

COMMANDS: Final = {
    "check": LazyCommand(
        f"{_HERE}.checking", "check", "client", "Check a rule's file, and explain it."
    ),
    "try": LazyCommand(
        f"{_HERE}.trying", "try_command", "mirror", "Show what a rule would have done in the past."
    ),
    "add": LazyCommand(f"{_HERE}.changing", "add", "client", "Put a rule on the ledger."),
    "accept": LazyCommand(
        f"{_HERE}.changing", "accept", "client", "Bind your company's twins by a rule."
    ),
    "list": LazyCommand(
        f"{_HERE}.reading", "list_rules", "client", "List the rules, and who has accepted them."
    ),
    "show": LazyCommand(f"{_HERE}.reading", "show", "client", "Show a rule, and what it may do."),
    "trigger": LazyCommand(
        f"{_HERE}.triggering", "trigger", "client", "Have a rule do now what is due for a twin."
    ),
    "disable": LazyCommand(
        f"{_HERE}.changing", "disable", "client", "Free your company's twins from a rule."
    ),
}


@click.group(
    cls=LazyGroup,
    lazy_commands=COMMANDS,
    example="""
twinledger rule check service.rule --devnet D
twinledger rule add service.rule --accept --devnet D
""",
)
def rule() -> None:
    """Works with rules that refuse a change, compute a property, or act on a condition.

    One member adds a rule. It binds only the twins of the members that accept it. docs/rules.md
    says how to write one.

    Two other things are called rules: who may read or change a twin (see `access`), and how the
    members vote (see `consortium`).
    """

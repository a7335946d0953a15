"""`twinledger rule`: the table of commands for rules that act by themselves."""

from typing import Final

import click

from twinledger.cli.shell.lazy_group import LazyCommand, LazyGroup

COMMANDS: Final = {
    "check": LazyCommand("rules.checking", "Check a rule's file, and explain it."),
    "try": LazyCommand(
        "rules.trying:try_command", "Show what a rule would have done in the past.", "mirror"
    ),
    "add": LazyCommand("rules.changing", "Put a rule on the ledger."),
    "accept": LazyCommand("rules.changing", "Bind your company's twins by a rule."),
    "list": LazyCommand("rules.reading:list_rules", "List the rules, and who has accepted them."),
    "show": LazyCommand("rules.reading", "Show a rule, and what it may do."),
    "trigger": LazyCommand("rules.triggering", "Have a rule do now what is due for a twin."),
    "disable": LazyCommand("rules.changing", "Free your company's twins from a rule."),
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

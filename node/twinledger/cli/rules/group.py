"""`twinledger rule`: rules that act by themselves."""

import click

from twinledger.cli.shell.examples import ExampledGroup


@click.group(cls=ExampledGroup, example="twinledger rule --help")
def rule() -> None:
    """Works with rules that refuse a change, compute a property, or act on a condition.

    One member adds a rule. It binds only the twins of the members that accept it.
    """

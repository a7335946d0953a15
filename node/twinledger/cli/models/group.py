"""`twinledger model`: the types of twins."""

import click

from twinledger.cli.models.checking import check
from twinledger.cli.models.registry import add, list_models, prove, show, tree
from twinledger.cli.shell.examples import ExampledGroup


@click.group(cls=ExampledGroup, example="twinledger model check pump.json")
def model() -> None:
    """Works with models, which say what properties and other parts a kind of twin has.

    Models are written in DTDL, the Digital Twins Definition Language, version 2 or 3.
    """


for _command in (check, add, list_models, show, tree, prove):
    model.add_command(_command)

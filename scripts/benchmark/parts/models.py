"""The price of checking an update against a model, and the models that cost most.

    scripts/bench models

The same block of updates is executed for twins with a free label and for twins with a model, in
turns, on a real chain. The price is the difference between the fastest runs of each. The blocks
are small, so that some runs are undisturbed even on a busy machine.
"""

import tempfile
from hashlib import sha256
from pathlib import Path
from typing import Any, Final

import click

from scripts.benchmark.chain import Chain
from scripts.benchmark.parts.updates import TWINS, append, update_us
from twinledger.client import operations as op
from twinledger.core.twins.models import compile_model, read_model
from twinledger.core.twins.models.table import TABLE_BYTES_MAX
from twinledger.v1.model_pb2 import Model

GOAL_US: Final = 10
_ROOM_BYTES: Final = 1_000
"""The room that `largest_model` leaves for the lines of those that extend it."""


def _property(name: str, **schema: Any) -> Any:
    return {"name": name, "property": {"quantity": {"schema": schema}}}


def pump_model(model_id: str, properties: int) -> Model:
    """Returns a model with `flow` and other properties, all doubles."""
    names = ["flow", *[f"reading{number}" for number in range(1, properties)]]
    contents = [_property(name, standard="double") for name in names]
    return Model(id=model_id, dtdl_version=3, contents=contents)


def enum_value(number: int) -> int:
    """Returns a value of the enum of `largest_model`. They compress badly."""
    return int.from_bytes(sha256(b"%d" % number).digest()[:3], "big") >> 15 << 11 | number


def largest_model(model_id: str) -> Model:
    """Returns a model with a full table of short lines.

    It has `flow`, the lists `modes` and `shapes`, and the relationship `feeds` to its like.
    """
    model = pump_model(model_id, 1)
    modes = model.schemas.add(enum={}).enum
    model.schemas.add(array={"complex": 0})
    model.schemas.add(array={"standard": "multiPoint"})
    model.contents.add(**_property("modes", complex=1))
    model.contents.add(**_property("shapes", complex=2))
    model.contents.add(name="feeds", relationship={"target": model_id})
    size = len(compile_model(read_model(model), lambda _: None).table)
    while size < TABLE_BYTES_MAX - _ROOM_BYTES:
        value = enum_value(len(modes.values))
        modes.values.add(name=f"v{value}", value={"int_value": value})
        size += len(f"#00000000.0/{value} \n")
    return model


@click.command()
def main() -> None:
    """Prints the time of an update without a model, and what models of three sizes add."""
    models = {
        "10 properties": pump_model("dtmi:utility:Small;1", 10),
        "100 properties": pump_model("dtmi:utility:Large;1", 100),
        "the largest": largest_model("dtmi:utility:Largest;1"),
    }
    labels = ["Pump", *[model.id for model in models.values()]]
    twins = [
        op.create_twin(f"{group}-{number}", model=label, set={"flow": 0.0})
        for group, label in enumerate(labels)
        for number in range(TWINS)
    ]
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder:
        chain = Chain.create(Path(folder) / "data")
        operations = [*map(op.register_model, models.values()), *twins]
        append(chain, operations)
        unchecked, *checked = update_us(chain, range(len(labels)))
        chain.close()
    click.echo(f"\nThe price of a model check (goal: under {GOAL_US} us an update)\n")
    click.echo("| model | us an update | us more |\n|---|--:|--:|")
    click.echo(f"| none | {unchecked:.1f} | |")
    for name, each in zip(models, checked, strict=True):
        click.echo(f"| {name} | {each:.1f} | {each - unchecked:.1f} |")

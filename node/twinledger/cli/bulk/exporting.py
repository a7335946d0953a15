"""`twinledger export`: writes the ledger to a file, and says what the file lacks."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click

from twinledger.bulk.archive.manifest import PROVENANCE
from twinledger.bulk.temporary import deleted_on_termination
from twinledger.bulk.writers.destination import format_names
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import partial_option
from twinledger.cli.shell.output import (
    note_lines,
    progress_bar,
    time_text,
)
from twinledger.client import Export
from twinledger.core.ledger.json_form import record_to_json
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording.phrases import plural


@exampled_command(
    example="""
twinledger export site.zip --history --private
twinledger export pumps.xlsx --prefix pump- --samples
twinledger export graph.ndjson
twinledger export tables --format csv --samples
twinledger export events.json --format epcis
""",
)
@click.argument("path", metavar="FILE", type=click.Path(path_type=Path))
@click.option(
    "--format",
    type=click.Choice(format_names()),
    help="Default: by the name, which ends in .zip, .ndjson, .xlsx or .csv. With csv, any other"
    " name is a folder with a file for each table. epcis and fhir must be named.",
)
@click.option("--prefix", default="", help="Only twins whose ids begin with this.")
@click.option(
    "--samples/--no-samples",
    default=None,
    help="Add every sample of every series. Default: an archive has them, and tables do not.",
)
@click.option(
    "--private/--no-private",
    default=None,
    help="Write the private values, files and samples that you may read, in clear; or leave them"
    " out. If there are any, you must choose.",
)
@partial_option
@click.option("--history", is_flag=True, help="Add who changed what and when, to an archive.")
@click.option("--force", is_flag=True, help="Replace FILE if it exists.")
@connection_options
@deleted_on_termination()
def export(path: Path, connection: Connection, *, is_partial: bool, **choices: Any) -> Answer:
    """Writes models, twins, samples and rights to a file, as far as you may read them.

    Everything is read at one certified height, while others may keep writing. An archive (.zip) can
    be imported into another ledger, and .ndjson into Azure Digital Twins. The command lists what it
    leaves out, such as rules.
    """
    choices |= {"format": choices["format"] or "", "partial": is_partial}
    with progress_bar() as progress:
        result = connection.run(lambda ledger: ledger.export(path, progress=progress, **choices))
    return Answer(record_to_json(result, provenance=PROVENANCE), _summary(result))


def _summary(result: Export) -> Iterator[str]:
    counts = {
        "model": result.models,
        "twin": result.twins,
        "relationship": result.relationships,
        "sample": result.samples,
        "right": result.rights,
        "private value": result.private_values,
        "file": result.files,
        "update": result.updates,
        "event": result.events,
    }
    held = [plural(count, noun) for noun, count in counts.items() if count or noun == "twin"]
    basis = "certified height" if result.proven else "unverified height"
    yield f"Wrote {printable(str(result.path))}: {', '.join(held)}"
    yield f"from chain {result.chain_id.hex()}"
    yield f"at {basis} {result.height}, {time_text(result.block_time_us)}"
    if result.left_out:
        yield "\nLeft out:"
        yield from (f"  {omission}" for omission in result.left_out)
    yield from note_lines(PROVENANCE)

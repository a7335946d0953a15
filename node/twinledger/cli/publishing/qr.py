"""`twinledger twin qr`. Its group must load without the mirror's libraries; see `printing`."""

from pathlib import Path

import click

from twinledger.cli.mirror.options import Files, mirror_options
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.arguments import escape_callback
from twinledger.cli.shell.completion import complete_twin_id
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE
from twinledger.core.ledger.escapes import escape_prefix, escape_twin_id
from twinledger.system.files.extras import needing_extra


@exampled_command(
    example="""
twinledger twin qr pack-7 --out pack-7.svg
twinledger twin qr --model Pack --prefix pack-2027 --out run.csv
"""
)
@click.argument(
    "twin_ids",
    metavar="[TWIN]...",
    nargs=-1,
    callback=escape_callback(escape_twin_id),
    shell_complete=complete_twin_id,
)
@click.option("--model", metavar="MODEL", help="All twins of this model that have a page.")
@click.option(
    "--prefix",
    default="",
    metavar="TEXT",
    callback=escape_callback(escape_prefix),
    help="With --model, only ids that begin with this.",
)
@click.option(
    "--out",
    type=FILE,
    help="Write a label (.svg), the code alone (.png), a sheet of labels to print (.html), or a"
    " table for a label printer (.csv).",
)
@mirror_options
def qr(
    twin_ids: tuple[str, ...],
    model: str | None,
    prefix: str,
    out: Path | None,
    connection: Connection,
    files: Files,
) -> Answer:
    """Prints the address and QR code of a twin's public page, or writes labels.

    The twin needs a page: see `twinledger publish`. Run this where your mirror's folder is.
    """
    if bool(twin_ids) == bool(model) or (prefix and not model):
        raise click.UsageError("name either twins or a --model; --prefix goes with --model")
    with needing_extra("mirror"):
        from twinledger.cli.publishing.printing import labels_answer
        from twinledger.cli.publishing.site import Site
    return labels_answer(Site.open(connection, files), twin_ids, model, prefix, out)

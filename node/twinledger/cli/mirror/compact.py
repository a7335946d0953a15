"""`twinledger mirror compact`: frees the passing totals that release 1.1.0 stored."""

from contextlib import closing

import click

from twinledger.cli.mirror.options import Files, mirror_options, require_mirror
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import print_json, progress_bar, wants_json
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.writing import Writer


@exampled_command("compact", example="twinledger mirror compact --profile auditor.toml")
@mirror_options
def compact_mirror(connection: Connection, files: Files) -> None:
    """Frees the passing totals that release 1.1.0 stored, and makes proofs of that time fast.

    It removes a row only after computing the same bytes from the samples, so every height stays
    provable. The mirror must be stopped. If the command is interrupted, run it again to go on.
    """
    chain_id = connection.target.trusted.chain_id
    with closing(Database.open(files.database)) as database:
        require_mirror(database, chain_id)
        with closing(Writer(database, chain_id)) as writer, progress_bar(30) as progress:
            result = writer.compact(progress)
        vacuum = "VACUUM FULL record_versions" if database.path is None else "VACUUM"
    if wants_json():
        print_json(result._asdict())
    elif not result.blocks:
        click.echo("Nothing to compact.")
    else:
        blocks, rows = plural(result.blocks, "block"), plural(result.rows, "row")
        click.echo(f"Compacted {blocks}, and freed {rows}.")
        if result.rows:
            click.echo(f"New rows reuse the space. To return it to the disk, run {vacuum} in SQL.")
    if result.differing_blocks:
        blocks = plural(result.differing_blocks, "block")
        detail = f"the totals of {blocks} do not follow from the samples, and were kept"
        raise LedgerError(Code.MIRROR_DAMAGED, detail)

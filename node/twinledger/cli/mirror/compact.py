"""`twinledger mirror compact`: frees the superseded totals that release 1.1.0 stored."""

from contextlib import closing

from twinledger.cli.mirror.options import Files, mirror_options
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import progress_bar
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.operating.opening import open_mirror


@exampled_command("compact", example="twinledger mirror compact --profile auditor.toml")
@mirror_options
def compact_mirror(connection: Connection, files: Files) -> Answer:
    """Frees the passing totals that release 1.1.0 stored, and makes proofs of that time fast.

    It removes a row only after computing the same bytes from the samples, so every height stays
    provable. The mirror must be stopped. If the command is interrupted, run it again to go on.
    """
    chain_id = connection.target.trusted.chain_id
    with open_mirror(files.database, chain_id) as database:
        with closing(Writer(database, chain_id)) as writer, progress_bar(30) as progress:
            result = writer.compact(progress)
        vacuum = "VACUUM FULL record_versions" if database.path is None else "VACUUM"
    lines = ["Nothing to compact."]
    if result.blocks:
        blocks = plural(result.blocks, "block")
        rows = plural(result.rows, "row")
        lines = [f"Compacted {blocks}, and freed {rows}."]
        if result.rows:
            lines.append(
                f"New rows reuse the space. To return it to the disk, run {vacuum} in SQL."
            )
    error = None
    if result.differing_blocks:
        blocks = plural(result.differing_blocks, "block")
        detail = f"the totals of {blocks} do not follow from the samples, and were kept"
        error = LedgerError(Code.MIRROR_DAMAGED, detail)
    return Answer(result._asdict(), lines, error=error)

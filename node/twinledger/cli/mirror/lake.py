"""`twinledger mirror seal` and `mirror retire`, and what `status` and `check` say of the lake."""

import click

from twinledger.cli.mirror.options import Files, mirror_options
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.connection import Connection, verified_connection_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import print_warnings, spinner
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.lake.messages import SealRequest
from twinledger.mirror.lake.report import LakeReport
from twinledger.mirror.operating.opening import open_mirror
from twinledger.mirror.operating.sealing import lake_status, retire_mirror, seal_now, sealing_member


@exampled_command(example="twinledger mirror seal --profile auditor.toml")
@mirror_options
@click.option(
    "--omit-missing", is_flag=True, help="Do not wait for segments that have not arrived."
)
@click.option(
    "--wait",
    "seconds",
    type=click.FloatRange(0),
    default=3_600,
    show_default=True,
    metavar="SECONDS",
    help="How long to wait. The mirror goes on afterwards.",
)
def seal(connection: Connection, files: Files, omit_missing: bool, seconds: float) -> Answer:
    """Has the running mirror seal all private samples that its member owns, and waits for that.

    A mirror seals by itself. Use this for a short proof of samples that were only just written.
    """
    member = sealing_member(files.folder)
    with open_mirror(files.database, connection.target.trusted.chain_id) as database:
        height = connection.run(lambda ledger: ledger.head()).height
        with spinner("Sealing"):
            request = SealRequest(height, omit_missing)
            seal_now(database, files.folder, request, seconds, lambda text: print_warnings([text]))
    _, warnings = lake_status(files.folder)
    text = f"All private samples that {member} owns are sealed, up to block {height}."
    return Answer({"member": member, "height": height}, text, warnings, is_bare=True)


@exampled_command(example="twinledger mirror retire 5f0c1a9e7b3d2c48 --profile admin.toml")
@verified_connection_options
@click.argument("name")
def retire(connection: Connection, name: str) -> Answer:
    """States that a mirror's folder is destroyed, so that erasures no longer wait for it.

    Your node confirms an erasure only after each mirror that has read the samples. NAME is what
    the file lake-name in that mirror's folder held. It needs an admin.
    """
    connection.run(lambda ledger: retire_mirror(ledger, name))
    return Answer({"retired": name}, f"Your node no longer waits for the mirror {name}.")


def lake_text(report: LakeReport) -> str:
    """Returns a report in one line."""
    counts = (
        (report.waiting_segments, "segment", "waiting"),
        (report.missing_segments, "segment", "missing"),
        (report.refused_segments, "segment", "refused"),
        (report.unsealed_days, "past day", "unsealed"),
        (report.disputed_days, "day", "disputed"),
        (report.series_to_erase, "erasure", "unfinished"),
    )
    troubles = [f"{plural(count, noun)} {state}" for count, noun, state in counts if count]
    return ", ".join([f"{report.samples:,} up to block {report.height}", *troubles])

"""Measures how fast a chain is audited.

    scripts/bench audit --blocks 20000

It writes a chain with one transaction per block directly into a folder's stores, without a cluster,
and audits it: everything is executed, checked and compared.
"""

import tempfile
import time
from pathlib import Path

import click

from scripts.benchmark.chain import Chain
from twinledger.server.maintenance.auditing.audit import audit_folder


@click.command()
@click.option("--blocks", default=20_000, show_default=True)
@click.option("--twins", default=1000, show_default=True)
def main(blocks: int, twins: int) -> None:
    """Builds a chain, audits it and prints the rate."""
    with tempfile.TemporaryDirectory() as directory:
        folder, started = Path(directory) / "data", time.monotonic()
        chain = Chain.create(folder, kept_heights=256)
        chain.grow(blocks, twins)
        chain.close()
        click.echo(f"made {blocks} blocks in {time.monotonic() - started:.1f} s")
        report = audit_folder(folder)
    click.echo(
        f"audited {report.height} blocks, {report.transactions} transactions in "
        f"{report.seconds:.1f} s: {report.blocks_per_second:.0f} blocks a second; "
        f"{report.findings.count} wrong"
    )

"""`twinledger node check`: tests a node's setup before it starts."""

from pathlib import Path

import click

from twinledger.cli.shell.answers import Answer, narrate
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.failures import storage_errors
from twinledger.cli.shell.options import DIRECTORY, FILE, SECONDS
from twinledger.cli.shell.passphrases import ask_passphrase
from twinledger.server.maintenance.findings import Verdict


@exampled_command(example="twinledger node check --config node/node.toml")
@click.option("--config", type=FILE, required=True, help="The node's settings file, node.toml.")
@click.option("--peers", type=FILE, help="A fresh profile, if `node run` gets one.")
@click.option(
    "--wait", type=SECONDS, default=10.0, show_default=True, help="Seconds for a peer to call."
)
@click.option("--scratch", type=DIRECTORY, help="Where to put a temporary copy of the data.")
def check(config: Path, peers: Path | None, wait: float, scratch: Path | None) -> Answer:
    """Tests a stopped node's folders, keys, clock and ports, and the ways to and from its peers.

    Run it as the user that runs the node. It changes nothing. Exits 1 if a check fails.
    """
    from twinledger.server.maintenance.node_check import check_node

    findings = []
    with storage_errors():
        for finding in check_node(config, peers, ask_passphrase, wait, scratch):
            findings.append(finding)
            narrate(f"{finding.verdict:<8} {finding.subject:<16} {finding.text}")
    has_failed = any(finding.verdict is Verdict.FAILED for finding in findings)
    record = {"passed": not has_failed, "findings": findings}
    return Answer(record, exit_code=int(has_failed), is_bare=True)

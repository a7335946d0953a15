"""`twinledger verifier`: write the verifier for browsers. It needs none of the package's extras."""

from hashlib import sha256
from pathlib import Path

import click

from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE
from twinledger.core.ledger.errors import LedgerError
from twinledger.system.files import html_verifier


@exampled_command(
    example="""
twinledger verifier
twinledger verifier --out for-the-insurer.html
"""
)
@click.option(
    "--out",
    type=FILE,
    default=html_verifier.FILE_NAME,
    show_default=True,
    help="The file to write. Only an earlier verifier is replaced.",
)
def verifier(out: Path) -> Answer:
    """Writes a web page that checks proof files, for people who do not have this program.

    The page is one file, works in a browser without a network, and is the same for every ledger.
    Its reader needs a proof file and the chain id, as for `twinledger verify`.
    """
    if out.suffix.lower() not in (".html", ".htm"):
        raise click.BadParameter("a browser needs a name that ends in .html", param_hint="--out")
    try:
        html_verifier.write(out)
    except LedgerError as error:
        raise click.BadParameter(error.detail, param_hint="--out") from error
    digest = sha256(html_verifier.read()).hexdigest()
    return Answer(
        {"file": str(out), "sha256": digest},
        f"Wrote {out}. Open it in a browser, and give it a proof file and the chain id.\n"
        f"Its SHA-256 is {digest}.",
    )

"""`twinledger twin prove`: write a file that proves a claim about a twin."""

from pathlib import Path

import click

from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import ExampledCommand
from twinledger.cli.shell.proving import proof_options, write_proof
from twinledger.cli.twins.reading import at_option
from twinledger.client import Ledger, Question, Timestamp, proofs
from twinledger.ledger.content.reference import FILE
from twinledger.ledger.names import Section
from twinledger.twins.content.records import content_leaf_key
from twinledger.twins.state_kinds import TABLE


@click.command(
    cls=ExampledCommand,
    example="""
twinledger twin prove pump-7 --out pump-7.proof --devnet D
twinledger twin prove pump-7 --property flow --out flow.proof --devnet D
twinledger twin prove pump-7 --file manual.pdf --out manual.proof --devnet D
twinledger twin prove pump-7 --history --at 108 --out passport.proof --devnet D
twinledger twin prove pump-7 --silent-between 100 108 --out quiet.proof --devnet D
twinledger twin prove pump-9 --absent --out none.proof --devnet D
""",
)
@click.argument("twin_id", metavar="ID")
@click.option(
    "--property",
    "path",
    metavar="PATH",
    help="Prove only this property: PATH, desired/PATH or relationship/NAME/TARGET. The proof of a"
    " private property discloses its value; content/reported/PATH proves only that there is one.",
)
@click.option("--file", "file_name", metavar="NAME", help="Prove only this attached file.")
@at_option
@click.option("--absent", is_flag=True, help="Prove that there is no such twin.")
@click.option("--history", is_flag=True, help="Include every update that it ever had.")
@click.option(
    "--silent-between",
    "silent",
    type=click.IntRange(min=0),
    nargs=2,
    metavar="H1 H2",
    help="Prove that it had no update between the blocks of these two numbers.",
)
@proof_options
def prove(
    twin_id: str,
    path: str | None,
    file_name: str | None,
    at: int | Timestamp | None,
    absent: bool,
    history: bool,
    silent: tuple[int, int] | None,
    head: Path | None,
    out: Path,
    as_json: bool,
    connection: Connection,
) -> None:
    """Writes a file that proves to anyone what the ledger says about a twin.

    By default it proves the whole twin, as of the newest block that enough members have signed. The
    proof is checked before it is written. Anyone can check the file again with `twinledger verify`,
    offline and without trusting the node that made it.
    """
    if sum((absent, history, bool(silent), path is not None, file_name is not None)) > 1:
        raise click.UsageError("a proof is of one claim: leave the other options out")
    if silent and at is not None:
        raise click.UsageError("--silent-between names its heights itself")
    height = (
        connection.run(lambda ledger: ledger.height_at(at)) if isinstance(at, Timestamp) else at
    )
    if silent:
        question = proofs.silence(twin_id, *silent)
    elif absent:
        question = proofs.absent(twin_id, at=height)
    elif history:
        question = proofs.history(twin_id, at=height)
    elif file_name is not None:
        question = proofs.content(twin_id, f"{FILE}/{file_name}", at=height)
    elif path is not None:
        question = connection.run(lambda ledger: _about_property(ledger, twin_id, path, height))
    else:
        question = proofs.twin(twin_id, at=height)
    write_proof(question, head, out, connection, as_json=as_json)


async def _about_property(ledger: Ledger, twin_id: str, path: str, height: int | None) -> Question:
    """Returns the question for a key of a twin, or for the private value at that path."""
    prefixes = tuple(prefix.decode() for prefix in TABLE.by_leaf_prefix)
    key = path if path.startswith(prefixes) else f"reported/{path}"
    plain = proofs.twin_property(twin_id, key, at=height)
    if key.partition("/")[0] not in tuple(Section):
        return plain
    wanted = {twin_id: [key, content_leaf_key(key)]}
    parts = (await ledger.prove(proofs.parts(wanted, at=height))).proven.claim.facts["twins"]
    if any(twin["contents"] and not twin["properties"] for twin in parts):
        return proofs.content(twin_id, key, at=height)
    return plain

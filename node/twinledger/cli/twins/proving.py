"""`twinledger twin prove`: write a file that proves a claim about a twin."""

from functools import partial
from pathlib import Path

import click

from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.proving import proof_options, write_proof
from twinledger.cli.twins.reading import at_option
from twinledger.client import Code, Ledger, LedgerError, Proof, Timestamp, TrustedHead, proofs
from twinledger.ledger.content.reference import FILE
from twinledger.ledger.escapes import escape_key, escape_path
from twinledger.ledger.names import Section
from twinledger.twins.content.records import content_leaf_key
from twinledger.twins.state_kinds import TABLE


@exampled_command(
    example="""
twinledger twin prove pump-7 --out pump-7.proof --devnet D
twinledger twin prove pump-7 --property flow --out flow.proof --devnet D
twinledger twin prove pump-7 --file manual.pdf --out manual.proof --devnet D
twinledger twin prove pump-7 --history --at 108 --out history.proof --devnet D
twinledger twin prove pump-7 --silent-between 100 108 --out quiet.proof --devnet D
twinledger twin prove lot-7 --trace --out recall.proof --devnet D
twinledger twin prove pump-9 --absent --out none.proof --devnet D
""",
)
@twin_argument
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
@click.option(
    "--history",
    is_flag=True,
    help="Include every update that it ever had. Such a proof is called a passport; it is no"
    " product passport in the sense of a regulation.",
)
@click.option(
    "--trace", is_flag=True, help="Include every twin downstream, and prove that none is left out."
)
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
    trace: bool,
    silent: tuple[int, int] | None,
    head: Path | None,
    out: Path,
    connection: Connection,
) -> None:
    """Writes a file that proves to anyone what the ledger says about a twin.

    By default it proves the whole twin, as of the newest block that enough members have signed. The
    proof is checked before it is written. Anyone can check the file again with `twinledger verify`,
    offline and without trusting the node that made it.
    """
    if sum((absent, history, trace, bool(silent), path is not None, file_name is not None)) > 1:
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
    elif trace:
        question = proofs.trace(twin_id, at=height)
    elif file_name is not None:
        question = proofs.content(twin_id, f"{FILE}/{file_name}", at=height)
    elif path is not None:
        request = partial(_prove_property, twin_id, path, height)
        write_proof(request, head, out, connection)
        return
    else:
        question = proofs.twin(twin_id, at=height)
    write_proof(question, head, out, connection)


async def _prove_property(
    twin_id: str, path: str, height: int | None, ledger: Ledger, trusted: TrustedHead | None
) -> Proof:
    """Proves a key of a twin; or, if no public value is there, the private value at that path."""
    prefixes = tuple(prefix.decode() for prefix in TABLE.by_leaf_prefix)
    key = escape_key(path) if path.startswith(prefixes) else f"reported/{escape_path(path)}"

    async def is_private() -> bool:
        if key.partition("/")[0] not in tuple(Section):
            return False
        record = await ledger.prove(proofs.parts({twin_id: [content_leaf_key(key)]}, at=height))
        return any(twin["contents"] for twin in record.proven.claim.facts["twins"])

    try:
        proof = await ledger.prove(proofs.twin_property(twin_id, key, at=height), trusted=trusted)
        if proof.proven.claim.facts["leaf"] is not None or not await is_private():
            return proof
    except LedgerError as error:
        # A caller who may not read everything is often refused the proof of an absence.
        if error.code is not Code.ACCESS_DENIED or not await is_private():
            raise
    return await ledger.prove(proofs.content(twin_id, key, at=height), trusted=trusted)

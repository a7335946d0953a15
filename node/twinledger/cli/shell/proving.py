"""The shared parts of the commands that write a proof: options, request and output."""

from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.options import FILE
from twinledger.client import Proof, Question, TrustedHead
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.proofs.wording.phrases import plural


def proof_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Adds --trusted-head, --out and the connection options."""
    for option in (
        connection_options,
        click.option("--out", type=FILE, required=True, help="The file to write."),
        click.option(
            "--trusted-head",
            "head",
            type=click.Path(exists=True, dir_okay=False, path_type=Path),
            metavar="FILE",
            help="A proof of an earlier state of the ledger that you have verified: begin there"
            " instead of at the ledger's founding.",
        ),
    ):
        command = option(command)
    return command


def prove_to_file(
    question: Question, head: Path | None, out: Path, connection: Connection
) -> Answer:
    """Requests a proof, verifies it, writes it, and answers with what it proves.

    Raises:
        LedgerError: no node can prove it, or the proof is invalid.
        click.FileError: the file cannot be written.
    """
    trusted = None if head is None else TrustedHead.load(head)
    proof = connection.run(lambda ledger: ledger.prove(question, trusted=trusted))
    save_proof(proof, out)
    return proof_answer(proof, head, out, connection)


def proof_answer(
    proof: Proof, head: Path | None, out: Path, connection: Connection, warnings: Sequence[str] = ()
) -> Answer:
    """Returns what a saved proof proves."""
    record = proof.proven.as_json() | {"file": str(out), "bytes": len(proof.raw)}
    return Answer(record, proof_lines(proof, out, connection, head), warnings, is_bare=not warnings)


def condition_lines(proof: Proof) -> Iterator[str]:
    """Tells a proof's maker how to avoid the condition in its verdict, if it has one."""
    if proof.proven.claim.facts.get("makers_word", {}).get("rights"):
        yield (
            "Its figures hold only IF their authors had the right to send them. To avoid that"
            " condition, wait until your member's mirror has sealed or confirmed these days"
            " (docs/private-series.md#mirrors-and-seals)."
        )


def proof_lines(
    proof: Proof, out: Path, connection: Connection, head: Path | None = None
) -> Iterator[str]:
    """Yields the statements of a saved proof, and how to check it."""
    yield from proof.proven.summary[:2]
    if opening := proof.proven.claim.facts.get("opening"):
        secret = "the private value" if "value" in opening else "the file's size, name and hashes"
        yield f"Whoever gets this proof learns {secret}; no erasure takes that back."
    if count := proof.proven.claim.facts.get("disclosed"):
        held = plural(count, "private sample or correction", "private samples or corrections")
        yield f"Whoever gets this proof learns {held}; no erasure takes that back."
        if proof.series and proof.series.detail != "samples":
            yield "Totals hide only samples that are sealed, in hours without a correction."
    yield from condition_lines(proof)
    if head is None:
        # The chain id is that of the user's profile. A proof must never vouch for its own.
        chain_id = connection.target.trusted.chain_id.hex()
        check = next_command(Step.VERIFY, proof_file=out, chain_id=chain_id)
    else:
        check = next_command(Step.VERIFY_FROM_HEAD, proof_file=out, head_file=head)
    verdict = "Proven" if proof.proven.is_complete else "Proven IN PART"
    yield f"{verdict} in {out}, {len(proof.raw)} bytes. Check it with: {check}"


def save_proof(proof: Proof, out: Path) -> None:
    """Writes a proof, or raises click.FileError with the reason."""
    try:
        proof.save(out)
    except OSError as error:
        raise click.FileError(str(out), error.strerror) from error

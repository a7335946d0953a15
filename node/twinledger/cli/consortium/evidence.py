"""`consortium evidence`: lists and submits proof that a witness signed two histories."""

from pathlib import Path
from typing import Any

import click

from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.asking import options as asking
from twinledger.cli.shell.connection import Connection, connection_options, writing_options
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import (
    fields_text,
    table_text,
    time_text,
)
from twinledger.client import Ledger, ListedEvidence, TransactionReceipt
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.evidence import Claim, Evidence, decode_evidence
from twinledger.system.files.text import as_written
from twinledger.system.files.user_files import read_file, write_new_file
from twinledger.system.warning import warn

_KEY_DIGITS = 16


@click.group(cls=ExampledGroup, example="twinledger consortium evidence list --devnet D")
def evidence() -> None:
    """Deals with a node that signed two contradicting versions of the ledger.

    Nodes find and store the evidence by themselves, but never submit it: the members decide whether
    and when the key that signed is disqualified.
    """


@evidence.command("list", example="twinledger consortium evidence list --devnet D")
@connection_options
def list_(connection: Connection) -> Answer:
    """Lists all evidence that the node has, after checking each piece here."""
    pieces = connection.run(lambda ledger: ledger.evidence())
    rows = [
        (piece.witness, _short_key(piece), _sizes(piece.evidence), _height(piece))
        for piece in pieces
    ]
    table = table_text(("WITNESS", "KEY", "SIZES", "DISQUALIFIED IN BLOCK"), rows)
    return Answer({"evidence": [_json(piece) for piece in pieces]}, table)


@evidence.command(example="twinledger consortium evidence show maker/maker-1 --devnet D")
@click.argument("witness")
@click.option("--out", type=FILE, help="Write the evidence there, for others to check.")
@connection_options
def show(witness: str, out: Path | None, connection: Connection) -> Answer:
    """Shows the two contradicting versions that one node signed.

    WITNESS is the signer: its name as `list` shows it, or the first digits of its key.
    """
    piece = _evidence_against(connection, witness)
    if out is not None:
        write_new_file(out, piece.content)
    return Answer(_json(piece), fields_text(_fields(piece)))


@evidence.command(example="twinledger consortium evidence submit maker/maker-1 --devnet D")
@click.argument("witness", required=False)
@click.option("--file", type=FILE, help="Evidence as `show --out` writes it.")
@writing_options
def submit(witness: str | None, file: Path | None, connection: Connection) -> Answer:
    """Disqualifies the key that signed two contradicting versions of the ledger.

    Name the signer (WITNESS) as `list` shows it, or give an evidence file. From the next block on,
    the key's signatures do not count. The member stays, as many members as before must sign the
    ledger, and the member's admin may register another key for its node. It requires an admin or
    operator of any member.
    """
    if (witness is None) == (file is None):
        raise click.UsageError("Name either a WITNESS or a --file.")
    content = (
        _evidence_against(connection, witness or "").content
        if file is None
        else as_written(read_file(file, Code.EVIDENCE_INVALID), decode_evidence)
    )

    async def work(ledger: Ledger) -> TransactionReceipt:
        receipt = await asking.submit(ledger, ledger.governance.prepare_evidence(content))
        warn(await ledger.governance.certifying_warnings())
        return receipt

    receipt = connection.run(work)
    named = receipt.events[0].subject
    text = f"Disqualified the witness key of {named} in block {receipt.height}."
    return Answer(receipt, text, is_bare=True)


def _evidence_against(connection: Connection, witness: str) -> ListedEvidence:
    """Returns the evidence against a witness; of several pieces, the one not yet submitted.

    Raises:
        LedgerError: EVIDENCE_NOT_FOUND, also if the choice is ambiguous: several keys of one
            witness may have lied.
    """
    pieces = connection.run(lambda ledger: ledger.evidence())
    matching = [piece for piece in pieces if piece.fits(witness)]
    unsubmitted = [piece for piece in matching if piece.disqualified_height is None]
    chosen = unsubmitted if len(matching) > 1 else matching
    if len(chosen) != 1:
        keys = ", ".join(map(_short_key, matching))
        detail = f"{witness} matches the keys {keys}: name one" if matching else witness
        raise LedgerError(Code.EVIDENCE_NOT_FOUND, detail)
    return chosen[0]


def _short_key(listed: ListedEvidence) -> str:
    return listed.public_key.hex()[:_KEY_DIGITS]


def _sizes(evidence: Evidence) -> str:
    heads = (evidence.smaller.signed.checkpoint, evidence.larger.signed.checkpoint)
    return ", ".join(str(head.size) for head in heads)


def _height(listed: ListedEvidence) -> str:
    return (
        "not submitted" if listed.disqualified_height is None else str(listed.disqualified_height)
    )


def _fields(listed: ListedEvidence) -> list[tuple[str, str]]:
    evidence = listed.evidence
    size = evidence.smaller.signed.checkpoint.size
    within = evidence.root_within.hex()
    return [
        ("witness", listed.witness),
        ("key", listed.public_key.hex()),
        ("ledger", evidence.origin),
        ("signed", _head_text(evidence.smaller, evidence)),
        ("and signed", _head_text(evidence.larger, evidence)),
        ("although", f"the second tree had the root {within} at size {size}"),
        ("disqualified", _height(listed)),
    ]


def _head_text(claim: Claim, evidence: Evidence) -> str:
    head, cosignature = claim.signed.checkpoint, claim.signed.cosignature
    when = time_text(cosignature.timestamp_s * 1_000_000)
    text = f"size {head.size}, root {head.root.hex()}, at {when}"
    if claim.public_key == evidence.public_key:
        return text
    return f"{text}, with its key before, {claim.public_key.hex()}"


def _json(listed: ListedEvidence) -> dict[str, Any]:
    return {
        "witness": listed.witness,
        "public_key": listed.public_key,
        "origin": listed.evidence.origin,
        "heads": [_head_json(head) for head in (listed.evidence.smaller, listed.evidence.larger)],
        "root_within": listed.evidence.root_within,
        "disqualified_height": listed.disqualified_height,
        "content": listed.content,
    }


def _head_json(claim: Claim) -> dict[str, Any]:
    return {
        "public_key": claim.public_key,
        "size": claim.signed.checkpoint.size,
        "root": claim.signed.checkpoint.root,
        "timestamp_s": claim.signed.cosignature.timestamp_s,
    }

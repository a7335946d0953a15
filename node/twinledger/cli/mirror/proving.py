"""Asks the nodes for a proof, and the mirror's archive if they no longer keep that block.

The mirror's code is imported only then, so that all else works with the extra `client` alone.
"""

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final
from urllib.parse import quote

import click

from twinledger.cli.mirror.options import Files
from twinledger.cli.shell.connection import Connection
from twinledger.client import Code, LedgerError, Proof, Question, TrustedHead, proofs
from twinledger.system.files.extras import needing_extra

Ask = Callable[[Question], Proof]
Answer = Callable[[Question, Ask], Proof]
"""Answers a question with the function that it is given. That may take further questions."""

_SERVED_KEYS: Final = ("reported/", "desired/", "telemetry/")


def _no_mirror(detail: str, address: str | None) -> LedgerError:
    advice = "A member's mirror proves any block. Name yours with --dir or --database"
    other = "have this command run where that mirror is"
    if address is not None:
        other = f"download the file from it at `{address}`"
    return LedgerError(Code.PRUNED, detail, next_step=f"{advice}, or {other} (docs/proofs.md).")


def _address_of(question: Question) -> str | None:
    """Returns the address at which a mirror proves the same and no more; None if there is none."""
    fields = question.fields
    if question.opens or fields.get("height") is None:
        return None
    twin = f"/api/v1/twins/{fields['twin_id']}"
    at = f"at={fields['height']}"
    if question.kind == "twin":
        return f"{twin}?{at}&format=proof"
    key = fields.get("key", "")
    # A browser would resolve dots, and so ask for something else.
    if key.startswith(_SERVED_KEYS) and {".", ".."}.isdisjoint(key.split("/")):
        return f"{twin}/values/{quote(key)}?{at}&claim=property&format=proof"
    return None


def prove_at_any_age(
    question: Question,
    answer: Answer,
    trusted: TrustedHead | None,
    connection: Connection,
    files: Files,
) -> Proof:
    """Returns the nodes' proof, or else the mirror's.

    Raises:
        LedgerError: as `Ledger.prove` does; PRUNED names who else can prove it.
    """
    request = partial(answer, question)
    try:
        return request(
            lambda part: connection.run(lambda ledger: ledger.prove(part, trusted=trusted))
        )
    except LedgerError as error:
        if error.code is not Code.PRUNED:
            raise
        if not has_mirror(files):
            address = None if trusted else _address_of(question)  # its files begin at the genesis
            raise _no_mirror(f"{error.detail}; no mirror is in {files.folder}", address) from None
    with needing_extra("mirror"):
        return _from_mirror(request, trusted, connection, files)


def has_mirror(files: Files) -> bool:
    """Returns whether the user has named a database, or the mirror's folder has one."""
    return bool(click.get_current_context().params.get("database")) or Path(files.database).exists()


def _from_mirror(
    request: Callable[[Ask], Proof],
    trusted: TrustedHead | None,
    connection: Connection,
    files: Files,
) -> Proof:
    from twinledger.cli.mirror.jobs import run_job
    from twinledger.mirror.past.progress import OnProgress
    from twinledger.mirror.past.questions import PermittedProver, with_content
    from twinledger.mirror.reading.view import View

    click.echo("The nodes no longer keep that block, so the mirror proves it.", err=True)
    # Only a node knows the changes of the witnesses since any head.
    head = None
    if trusted is not None:
        head = connection.run(lambda ledger: ledger.prove(proofs.head(), trusted=trusted))

    def work(view: View, progress: OnProgress) -> Proof:
        prover = PermittedProver(view, progress, head, trusted)

        def ask(question: Question) -> Proof:
            proof = prover.prove(question)
            if question.opens:
                return connection.run(lambda ledger: with_content(ledger, proof))
            return proof

        return request(ask)

    return run_job(connection, files, work)

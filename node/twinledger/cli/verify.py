"""`twinledger verify`: check a proof bundle, offline. It needs none of the package's extras."""

import json
from typing import BinaryIO

import click

from twinledger.cli.shell.examples import ExampledCommand
from twinledger.cli.shell.options import json_option
from twinledger.cli.shell.output import print_json
from twinledger.proofs.bundle import MAX_BYTES
from twinledger.proofs.checking.recovery import check_not_truncated
from twinledger.proofs.checking.rendering import time_text
from twinledger.proofs.checking.result import Proven
from twinledger.proofs.verify import check_head_not_truncated, trusted_head, verify_recovery
from twinledger.proofs.verify import verify as verify_bundle
from twinledger.twins import state_kinds

_CHAIN_ID_BYTES = 32


@click.command(
    cls=ExampledCommand,
    example="""
twinledger verify pump-7.proof --chain-id 64HEX
twinledger verify pump-7.proof --trusted-head head.proof --json
twinledger verify receipt.proof --chain-id 64HEX --recovery recovery.json
""",
)
@click.argument("file", type=click.File("rb"))
@click.option("--chain-id", metavar="HEX", help="The chain that the proof must belong to.")
@click.option(
    "--trusted-head",
    "head",
    type=click.File("rb"),
    metavar="FILE",
    help="The proof of a head that you verified earlier; the proof must start from it.",
)
@click.option(
    "--recovery",
    type=click.File("rb"),
    metavar="FILE",
    help="A recovery file: fail with PROOF_TRUNCATED if the recovery discarded the proven block.",
)
@json_option
def verify(
    file: BinaryIO,
    chain_id: str | None,
    head: BinaryIO | None,
    recovery: BinaryIO | None,
    as_json: bool,
) -> None:
    """Checks a proof bundle and prints what it proves, who signed, and what it does not prove.

    Needs no network and trusts nothing in the file. Exits 0 if the claim is proven, otherwise 1
    with an error code. Without --chain-id or --trusted-head a proof can only be shown to be
    consistent in itself: the whole chain could be fabricated.
    """
    expected = None if chain_id is None else _chain_id(chain_id)
    trusted = None if head is None else trusted_head(_read(head))
    raw, recovery_raw = _read(file), None if recovery is None else _read(recovery)
    if recovery_raw is not None and expected is not None and trusted is None:
        check_head_not_truncated(raw, recovery_raw, expected)
    proven = verify_bundle(raw, expected, trusted)
    if recovery_raw is not None:
        epoch = verify_recovery(recovery_raw, proven.chain_id)
        check_not_truncated(proven.claim.header.height, proven.certificate, epoch)
    if as_json:
        print_json(proven.as_json())
    else:
        _print(proven)


def _chain_id(text: str) -> bytes:
    try:
        chain_id = bytes.fromhex(text)
    except ValueError:
        chain_id = b""
    if len(chain_id) != _CHAIN_ID_BYTES:
        raise click.BadParameter(f"a chain id is {2 * _CHAIN_ID_BYTES} hex digits")
    return chain_id


def _read(file: BinaryIO) -> bytes:
    # Read one byte past the limit, so that an oversized file is refused without reading it all.
    return file.read(MAX_BYTES + 1)


def _print(proven: Proven) -> None:
    click.echo("PROVEN")
    for sentence in proven.sentences:
        click.echo(f"  {sentence}")
    head = proven.certificate.checkpoint
    click.echo("BY")
    signed = f"{len(proven.signers)} of {proven.witnesses} witnesses, {proven.quorum} needed"
    click.echo(f"  {signed}, who signed the head of height {head.height}:")
    for name, seconds in proven.signers:
        click.echo(f"  {name} at {time_text(seconds * 1_000_000)}")
    click.echo(f"  of chain {proven.chain_id.hex()}")
    click.echo("NOT PROVEN")
    for sentence in proven.not_proven:
        click.echo(f"  {sentence}")
    _print_facts(proven)


def _print_facts(proven: Proven) -> None:
    twin = proven.claim.facts.get("twin", {})
    rows = [row for kind in state_kinds.TABLE.leaf_kinds for row in twin.get(kind.plural, ())]
    if leaf := proven.claim.facts.get("leaf"):
        rows.append(leaf)
    if rows:
        click.echo("VALUES")
    for row in rows:
        value = f" = {json.dumps(row['value'], ensure_ascii=False)}" if "value" in row else ""
        click.echo(f"  {_printable(row['key'] + value)} (by {', '.join(row['authors'])})")
    updates = proven.claim.facts.get("updates", ())
    if updates:
        click.echo("UPDATES")
    for update in updates:
        authors = "PRUNED" if update["pruned"] else ", ".join(update["authors"])
        click.echo(f"  {update['version']:>6}  {time_text(update['block_time_us'])}  {authors}")


def _printable(text: str) -> str:
    """Escapes unprintable characters: values are untrusted and could control the terminal."""
    return "".join(c if c.isprintable() else c.encode("unicode_escape").decode() for c in text)

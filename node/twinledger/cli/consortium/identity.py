"""`twinledger identity`: admits, lists, revokes and rotates a member's identities."""

import sys
import time
from dataclasses import replace
from pathlib import Path

import click

from twinledger.cli.consortium.key_sources import KeySource, key_source_options
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer, is_for_people
from twinledger.cli.shell.arguments import hex_bytes, time_of
from twinledger.cli.shell.asking.options import ask, asking_terms, submit
from twinledger.cli.shell.connection import Connection, connection_options, writing_options
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import (
    confirm,
    table_text,
    time_text,
)
from twinledger.client import IdentityRecord, Ledger, TransactionReceipt
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.governance.protocol import GENESIS_PROTOCOL
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.keys import PUBLIC_KEY_SIZE, SIGNATURE_SIZE
from twinledger.core.ledger.names import MemberName
from twinledger.core.ledger.roles import Role
from twinledger.server.maintenance.new_keys import submit_new_key
from twinledger.system.credentials.external.key import ExternalKey
from twinledger.system.warning import warn

_ROLES = [role.name.lower() for role in Role]


def _future_time(ctx: click.Context, parameter: click.Parameter, text: str | None) -> int | None:
    """Parses a time in the future, or 0 for none; a click callback."""
    time_us = time_of(ctx, parameter, text)
    if time_us and time_us <= time.time_ns() // 1000:
        raise click.BadParameter(f"{text} is in the past")
    return time_us


@click.group(
    cls=ExampledGroup,
    example="twinledger identity add utility/gateway-1 --role device --devnet D",
)
def identity() -> None:
    """Manages the people and devices that may sign for your company.

    Each is an identity: a name such as utility/gateway, a key and a role. An admin of the company
    (the member) adds and revokes them.
    """


@identity.command(
    example="""
twinledger identity add utility/gateway-1 --role device --devnet D
twinledger identity add utility/gateway-1 --role device --valid-until 2099-01-01T00:00Z --devnet D
twinledger identity add utility/gateway-1 --role device --public-key 64HEX --profile admin.toml
"""
)
@click.argument("name", metavar="MEMBER/NAME")
@click.option(
    "--role",
    type=click.Choice(_ROLES),
    required=True,
    help="An admin acts for the member, an operator creates and changes its twins, a device"
    " updates them, and an auditor only reads. A delegate (protocol 2) is an operator who also"
    " votes, approves and accepts rules, but manages no keys, nodes or policies.",
)
@click.option("--public-key", metavar="HEX", help="Its public key, as keygen shows it.")
@click.option("--key-proof", metavar="HEX", help="Required for an admin, as keygen shows it.")
@click.option("--out", type=FILE, help="Make a key and write it here.")
@click.option(
    "--valid-from",
    default="0",
    callback=time_of,
    metavar="TIME",
    help="The start of its validity: a time like 2027-03-01T08:00Z, or microseconds since 1970.",
)
@click.option(
    "--valid-until",
    default="0",
    callback=_future_time,
    metavar="TIME",
    help="The end of its validity.",
)
@key_source_options
@writing_options
def add(
    name: str,
    role: str,
    public_key: str | None,
    key_proof: str | None,
    out: Path | None,
    valid_from: int,
    valid_until: int,
    source: KeySource,
    connection: Connection,
) -> Answer:
    """Registers a person or device, so that it can sign for its member.

    Without --public-key a key is created: in the devnet's keys folder, where `--as` finds it, or in
    the file that --out names. With --ssh-agent or --pkcs11 that file only refers to a key. On a
    devnet the member's own admin signs, unless --as names another identity. The period of validity
    goes by the ledger's time.
    """
    if public_key is not None:
        _check_public_key_options(role, key_proof, out, source)
    out = out or connection.key_file(name)
    if public_key is None and out is None:
        raise click.UsageError("name --public-key, or --out to make a key")
    connection = connection.signing_for(name)
    proof = hex_bytes(key_proof, SIGNATURE_SIZE, "--key-proof") if key_proof else b""
    key = hex_bytes(public_key, PUBLIC_KEY_SIZE, "--public-key") if public_key else None
    if key is None and out is not None:
        if Role[role.upper()] is Role.DELEGATE:  # a key that is left over would block the retry
            now = connection.run_up_to_date(
                lambda ledger: ledger.consortium(allow_uncertified=True)
            )
            (now.protocol or GENESIS_PROTOCOL).require(Feature.DELEGATES.since, now.height + 1)
        created = source.write(name, out, connection.signers)
        key, proof = created.public_key, created.key_proof

    async def work(ledger: Ledger) -> TransactionReceipt:
        admission = await ledger.prepare.admit(
            name,
            key or b"",
            Role[role.upper()],
            valid_from=valid_from,
            valid_until=valid_until,
            key_proof=proof,
        )
        return await submit(ledger, *admission)

    if public_key is None and out is not None:
        advice = (
            f"the key stays in {out}, as it may be admitted now or later; to try again, pass its"
            f" public key {created.public_key.hex()} as --public-key"
        )
        if role == "admin":
            advice += f" and {proof.hex()} as --key-proof"
        receipt = submit_new_key(connection.run, work, delete=out.unlink, advice=advice)
        key_lines = [f"Its key is {source.describe(out)}."]
    else:
        receipt = connection.run(work)
        key_lines = []
    lines = [f"Admitted {name} as {role} in block {receipt.height}.", *key_lines]
    return Answer(receipt, lines, is_bare=True)


def _check_public_key_options(
    role: str, key_proof: str | None, out: Path | None, source: KeySource
) -> None:
    """Refuses options that are missing or contradictory with --public-key."""
    if out is not None:
        raise click.UsageError("--public-key says that there is a key; --out makes one")
    if source.is_external:
        raise click.UsageError("name the key by --public-key, or by --ssh-agent or --pkcs11")
    if Role[role.upper()] is Role.ADMIN and key_proof is None:
        raise click.UsageError("an admin's --public-key needs its --key-proof: keygen shows both")


@identity.command("list", example="twinledger identity list --member utility --devnet D")
@click.option("--member", default="", help="Only this member's.")
@connection_options
def list_identities(member: str, connection: Connection) -> Answer:
    """Lists identities, revoked ones too."""

    async def work(ledger: Ledger) -> tuple[list[IdentityRecord], int]:
        records = [record async for record in ledger.identities.list(member=member)]
        return records, ledger.now_us

    records, now_us = connection.run(work)
    rows = [
        (
            record.identity,
            record.role.name.lower(),
            _state(record, now_us),
            time_text(record.valid_from_us or None),
            time_text(record.valid_until_us or None),
            record.public_key.hex(),
        )
        for record in records
    ]
    table = table_text(("IDENTITY", "ROLE", "STATE", "FROM", "UNTIL", "PUBLIC KEY"), rows)
    return Answer({"identities": records}, table)


def _state(record: IdentityRecord, now_us: int) -> str:
    if record.revoked:
        return "revoked"
    if record.valid_from_us > now_us:
        return "not yet"
    return "expired" if 0 < record.valid_until_us <= now_us else "-"


@identity.command(example="twinledger identity revoke utility/gateway-1 --devnet D")
@click.argument("name", metavar="MEMBER/NAME")
@click.option("--force", is_flag=True, help="Go on although a sign-off needs it, and ask nothing.")
@writing_options
def revoke(name: str, force: bool, connection: Connection) -> Answer:
    """Revokes an identity for ever; its name is never used again.

    It refuses if a sign-off on a twin of your member could neither be met nor lifted afterwards.
    `identity rotate` stops a lost or stolen key too, and keeps the identity.
    """
    signing = connection.signing_for(name)
    if not force and [signer.name for signer in signing.signers] == [name]:
        _check_others_remain(name, signing)

    async def work(ledger: Ledger) -> TransactionReceipt:
        if asking_terms():
            await ask(ledger, await ledger.prepare.revoke(name, force=force))
        return await ledger.identities.revoke(name, force=force)

    receipt = signing.run(work) if force else signing.run_up_to_date(work)
    return Answer(receipt, f"Revoked {name} in block {receipt.height}.", is_bare=True)


def _check_others_remain(name: str, connection: Connection) -> None:
    """Warns an admin who revokes itself, and asks a person: nothing shows that another can sign."""
    # One node's word does for a warning, and is there even while nothing is certified.
    now = replace(connection, verify=False).run(lambda ledger: ledger.consortium())
    member = now.consortium.member(MemberName(name.partition("/")[0]))
    admins = [member.identity(admin) for admin in member.admins] if member else []
    others = [admin for admin in admins if admin != name]
    if name in admins and others:
        text = (
            f"You are revoking yourself. Unless somebody has the key of {' or '.join(others)}, your"
            " member is locked out for ever. To be sure, let that admin sign this."
        )
        warn([Finding("ADMIN_LEAVES", text, identity=name)])
        if sys.stdin.isatty() and is_for_people():
            confirm(f"Revoke {name}?", "revoked")


@identity.command(
    example="""
twinledger identity rotate utility/admin --out new.key --devnet D
twinledger identity rotate utility/admin --out new.key --ssh-agent admin.pub --devnet D
"""
)
@click.argument("name", metavar="MEMBER/NAME")
@click.option("--out", type=FILE, required=True, help="Where to write the new key.")
@click.option(
    "--in-file",
    is_flag=True,
    help="Make a private key in that file, although the old one is in ssh-agent or a token.",
)
@key_source_options
@writing_options
def rotate(
    name: str, out: Path, in_file: bool, source: KeySource, connection: Connection
) -> Answer:
    """Gives an identity another key; the old one can no longer sign.

    An admin of the member signs, or the identity itself. The new key is written before it takes
    effect, so that it cannot be lost. Its file is deleted only if no node was reached or the ledger
    rejects the change. With --ssh-agent or --pkcs11 the file only refers to a key.
    """
    if in_file and source.is_external:
        raise click.UsageError("--in-file makes a key; --ssh-agent and --pkcs11 name one")
    signing = connection.signing_for(name)
    was_external = any(
        signer.name == name and isinstance(signer.key, ExternalKey) for signer in signing.signers
    )
    if was_external and not (source.is_external or in_file):
        raise click.UsageError(
            f"the key of {name} is in no file: name the new one by --ssh-agent or --pkcs11, or"
            " add --in-file"
        )
    created = source.write(name, out, signing.signers)

    async def work(ledger: Ledger) -> TransactionReceipt:
        return await ledger.identities.rotate(name, created.public_key, key_proof=created.key_proof)

    advice = (
        f"keep both keys, as the change may count now or later: once the old key is "
        f"refused, use the new one in {out} (public key {created.public_key.hex()})"
    )
    receipt = submit_new_key(signing.run, work, delete=out.unlink, advice=advice)
    lines = [
        f"{name} has another key since block {receipt.height}; it is {source.describe(out)}.",
        "Put that file where the old key was, and keep the old key under another name",
        f"until `{next_command(Step.LIST_IDENTITIES)}` shows {created.public_key.hex()}.",
    ]
    return Answer(receipt, lines, is_bare=True)

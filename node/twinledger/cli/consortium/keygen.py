"""`twinledger keygen`."""

from pathlib import Path

import click

from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import print_fields, print_json, wants_json
from twinledger.cli.shell.passphrases import new_passphrase, sealed_option
from twinledger.client import Identity


@exampled_command(example="twinledger keygen utility/gateway-1 --out gateway.key")
@click.argument("identity", metavar="MEMBER/NAME")
@click.option("--out", type=FILE, help="Where to write it. [default: MEMBER.NAME.key]")
@sealed_option
def keygen(identity: str, out: Path | None, sealed: bool) -> None:
    """Makes a key for a person or device, in a file that only you can read.

    MEMBER is your company's name in the consortium; MEMBER/NAME is the identity that will sign with
    the key. Give the public key that is printed to an admin of your company, who registers it with
    `identity add`. For a new admin, hand over the key proof too. An existing file is never
    overwritten.
    """
    created = Identity.generate(identity)
    out = out or Path(f"{identity.replace('/', '.')}.key")
    created.save(out, new_passphrase(out, sealed))
    fields = {
        "identity": created.name,
        "public_key": created.public_key.hex(),
        "key_proof": created.key_proof.hex(),
        "file": str(out),
    }
    if wants_json():
        print_json(fields)
    else:
        print_fields(fields.items())

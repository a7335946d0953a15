"""`twinledger keygen`: creates a key for an identity."""

from pathlib import Path

import click

from twinledger.cli.consortium.key_sources import KeySource, key_source_options
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import fields_text
from twinledger.system.files import platform


@exampled_command(
    example="""
twinledger keygen utility/gateway-1 --out gateway.key
twinledger keygen utility/ada --ssh-agent ada.pub
twinledger keygen utility/deputy --pkcs11 'pkcs11:object=deputy?module-path=/usr/lib/hsm.so'
"""
)
@click.argument("identity", metavar="MEMBER/NAME")
@click.option("--out", type=FILE, help="Where to write it. [default: MEMBER.NAME.key]")
@key_source_options
def keygen(identity: str, out: Path | None, source: KeySource) -> Answer:
    """Makes a key for a person or device, in a file that only you can read.

    MEMBER is your company's name in the consortium; MEMBER/NAME is the identity that will sign with
    the key. Give the public key that is printed to an admin of your company, who registers it with
    `identity add`. For a new admin, hand over the key proof too. An existing file is never
    overwritten.

    With --ssh-agent or --pkcs11 no key is made. The file then holds no secret, and only says where
    your key is (docs/operations/keys.md).
    """
    out = out or Path(platform.file_name(f"{identity.replace('/', '.')}.key"))
    created = source.write(identity, out)
    fields = {
        "identity": identity,
        "public_key": created.public_key.hex(),
        "key_proof": created.key_proof.hex(),
        "file": str(out),
    }
    return Answer(fields, fields_text(fields.items()))

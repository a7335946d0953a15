"""`twinledger node rotate-key`."""

from pathlib import Path
from typing import TYPE_CHECKING

import click

from twinledger.cli.shell.asking.options import refuse_to_ask
from twinledger.cli.shell.connection import Connection, writing_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE, valid_days_option
from twinledger.cli.shell.output import print_json, wants_json
from twinledger.cli.shell.passphrases import ask_passphrase
from twinledger.core.ledger.json_form import record_to_json
from twinledger.system.credentials.certificates import fingerprint
from twinledger.system.credentials.node_keys import LOG, WITNESS

if TYPE_CHECKING:
    from twinledger.server.maintenance.key_rotation import SigningRotation


@exampled_command(
    "rotate-key",
    example="""
twinledger node rotate-key --config node/node.toml --profile admin.toml
twinledger node rotate-key --config node/node.toml --profile admin.toml --renew
twinledger node rotate-key --config node/node.toml --profile admin.toml --witness --log
""",
)
@click.option("--config", type=FILE, required=True, help="The node's settings file, node.toml.")
@click.option("--drop-old", is_flag=True, help="The old key may have leaked: cut it off at once.")
@click.option("--renew", is_flag=True, help="Only extend the certificate's validity.")
@click.option(
    "--witness",
    is_flag=True,
    help="Replace the witness key, with which the node signs the ledger for its member.",
)
@click.option(
    "--log",
    is_flag=True,
    help="Replace the log key, with which the node signs the log that it serves over HTTP.",
)
@valid_days_option
@writing_options
def rotate_key(
    config: Path,
    drop_old: bool,
    renew: bool,
    witness: bool,
    log: bool,
    valid_days: int,
    connection: Connection,
) -> None:
    """Gives a running node a new TLS key and certificate, or new signing keys.

    An admin of its member signs. The old certificate stays valid beside the new one until the next
    change, so that clients and nodes that do not know the new one yet can still connect.

    --witness and --log, alone or together, change those keys instead of the certificate. The node
    hands over its work and reopens its folder with them; the old keys are never valid again.
    """
    refuse_to_ask("it changes the keys in the node's folder")
    if drop_old and renew:
        raise click.UsageError("--renew changes no key, so there is none to drop")
    if (witness or log) and (drop_old or renew):
        raise click.UsageError("--witness and --log are not about certificates")
    from twinledger.server.configuration import load
    from twinledger.server.maintenance import key_rotation

    settings = load(config)
    signing = connection.signing_for(key_rotation.owner(settings))
    if witness or log:
        names = [WITNESS] * witness + [LOG] * log
        rotation = key_rotation.rotate_signing(settings, signing, ask_passphrase, names)
        _print_signing_keys(rotation, settings.node.id)
        return
    if renew:
        done = key_rotation.renew(settings, signing, valid_days=valid_days)
    else:
        done = key_rotation.rotate(
            settings, signing, ask_passphrase, valid_days=valid_days, drop_old=drop_old
        )
    if wants_json():
        print_json(
            {
                "node_id": settings.node.id,
                "certificate": fingerprint(done.certificate),
                "height": done.height,
                "in_use": done.presented,
            }
        )
        return
    click.echo(f"Recorded certificate {fingerprint(done.certificate)} in block {done.height}.")
    if done.presented is False:
        click.echo(
            "The node does not show it yet. If it runs on a copy of the folder of keys, such as a"
            " Secret, update that copy. Otherwise its log says why."
        )
    elif done.presented is None and not renew and not settings.transport.insecure:
        click.echo(
            "The node does not answer. It takes the new key into use when it runs with this folder"
            " of keys. If it runs on a copy, update that copy before you rotate again."
        )
    if drop_old and not done.presented and not settings.transport.insecure:
        click.echo("Until it has the new key, it is cut off from nodes and clients.")


def _print_signing_keys(done: "SigningRotation", node_id: str) -> None:
    if wants_json():
        keys = {name.removesuffix(".key"): key.hex() for name, key in done.keys.items()}
        print_json({"node_id": node_id} | record_to_json(done, keys=keys))
        return
    for name, key in done.keys.items():
        click.echo(f"Recorded {name} {key.hex()} in block {done.height}.")
    if done.in_use is False:
        click.echo("The node does not use it yet; its log says why.")

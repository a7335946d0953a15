"""`twinledger node rotate-key`."""

from pathlib import Path
from typing import TYPE_CHECKING

import click

from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.examples import ExampledCommand
from twinledger.cli.shell.options import FILE, json_option
from twinledger.cli.shell.output import print_json
from twinledger.cli.shell.passphrases import ask_passphrase
from twinledger.credentials.certificates import fingerprint
from twinledger.credentials.node_keys import LOG, WITNESS

if TYPE_CHECKING:
    from twinledger.maintenance.key_rotation import SigningRotation


@click.command(
    "rotate-key",
    cls=ExampledCommand,
    example="""
twinledger node rotate-key --config node/node.toml --profile admin.toml
twinledger node rotate-key --config node/node.toml --profile admin.toml --renew
twinledger node rotate-key --config node/node.toml --profile admin.toml --witness --log
""",
)
@click.option("--config", type=FILE, required=True, help="The node's node.toml.")
@click.option("--drop-old", is_flag=True, help="The old key may have leaked: cut it off at once.")
@click.option("--renew", is_flag=True, help="Only let the certificate count for longer.")
@click.option("--witness", is_flag=True, help="Another key to cosign heads with, instead.")
@click.option("--log", is_flag=True, help="Another key for the log's own line, instead.")
@click.option(
    "--valid-days",
    type=click.IntRange(1, 36_500),
    default=730,
    show_default=True,
    help="How long the certificate counts from now on.",
)
@json_option
@connection_options
def rotate_key(
    config: Path,
    drop_old: bool,
    renew: bool,
    witness: bool,
    log: bool,
    valid_days: int,
    as_json: bool,
    connection: Connection,
) -> None:
    """Gives a node a new transport key and certificate, or other keys, while it runs.

    An admin of its member signs. The old certificate counts beside the new one until the next
    change, so that nobody is cut off who has not heard of the new one.

    --witness and --log, alone or together, change those keys and leave the certificate. The node
    hands over and opens its folder anew with them; the old keys never count again.
    """
    if drop_old and renew:
        raise click.UsageError("--renew changes no key, so there is none to drop")
    if (witness or log) and (drop_old or renew):
        raise click.UsageError("--witness and --log are not about certificates")
    from twinledger.maintenance import key_rotation
    from twinledger.node.configuration import load

    settings = load(config)
    signing = connection.signing_for(key_rotation.owner(settings))
    if witness or log:
        names = [WITNESS] * witness + [LOG] * log
        rotation = key_rotation.rotate_signing(settings, signing, ask_passphrase, names)
        _print_signing_keys(rotation, settings.node.id, as_json)
        return
    if renew:
        done = key_rotation.renew(settings, signing, valid_days=valid_days)
    else:
        done = key_rotation.rotate(
            settings, signing, ask_passphrase, valid_days=valid_days, drop_old=drop_old
        )
    if as_json:
        print_json(
            {
                "node_id": settings.node.id,
                "certificate": fingerprint(done.certificate),
                "height": done.height,
                "shown": done.presented,
            }
        )
        return
    click.echo(f"Recorded certificate {fingerprint(done.certificate)} in block {done.height}.")
    if done.presented is False:
        click.echo("The node does not show it yet; its log says why.")
    elif done.presented is None and not renew and not settings.transport.insecure:
        click.echo("The node does not answer; it takes the new key into use when it runs again.")


def _print_signing_keys(done: "SigningRotation", node_id: str, as_json: bool) -> None:
    if as_json:
        keys = {name.removesuffix(".key"): key.hex() for name, key in done.keys.items()}
        print_json(
            {
                "node_id": node_id,
                "keys": keys,
                "height": done.height,
                "taken": done.in_use,
            }
        )
        return
    for name, key in done.keys.items():
        click.echo(f"Recorded {name} {key.hex()} in block {done.height}.")
    if done.in_use is False:
        click.echo("The node does not use it yet; its log says why.")

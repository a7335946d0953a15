"""`twinledger node rotate-key`."""

from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.asking.options import refuse_to_ask
from twinledger.cli.shell.connection import Connection, writing_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE, valid_days_option
from twinledger.cli.shell.passphrases import ask_passphrase
from twinledger.core.ledger.json_form import record_to_json
from twinledger.system.credentials.certificates import fingerprint
from twinledger.system.credentials.node_keys import LOG, WITNESS

if TYPE_CHECKING:
    from twinledger.server.maintenance.key_rotation import SigningRotation

_NOT_PRESENTED: Final = (
    "The node does not show it yet. If it runs on a copy of the folder of keys, such as a Secret,"
    " update that copy. Otherwise its log says why."
)
_NO_ANSWER: Final = (
    "The node does not answer. It takes the new key into use when it runs with this folder of keys."
    " If it runs on a copy, update that copy before you rotate again."
)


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
) -> Answer:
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
        names = [name for name, is_wanted in ((WITNESS, witness), (LOG, log)) if is_wanted]
        rotation = key_rotation.rotate_signing(settings, signing, ask_passphrase, names)
        return _signing_answer(rotation, settings.node.id)
    if renew:
        done = key_rotation.renew(settings, signing, valid_days=valid_days)
    else:
        done = key_rotation.rotate(
            settings, signing, ask_passphrase, valid_days=valid_days, drop_old=drop_old
        )
    certificate = fingerprint(done.certificate)
    record = {
        "node_id": settings.node.id,
        "certificate": certificate,
        "height": done.height,
        "in_use": done.presented,
    }
    lines = [f"Recorded certificate {certificate} in block {done.height}."]
    uses_tls = not settings.transport.insecure
    if done.presented is False:
        lines.append(_NOT_PRESENTED)
    elif done.presented is None and not renew and uses_tls:
        lines.append(_NO_ANSWER)
    if drop_old and not done.presented and uses_tls:
        lines.append("Until it has the new key, it is cut off from nodes and clients.")
    return Answer(record, lines, is_bare=True)


def _signing_answer(done: "SigningRotation", node_id: str) -> Answer:
    lines = [
        f"Recorded {name} {key.hex()} in block {done.height}." for name, key in done.keys.items()
    ]
    if done.in_use is False:
        lines.append("The node does not use it yet; its log says why.")
    keys = {name.removesuffix(".key"): key.hex() for name, key in done.keys.items()}
    return Answer({"node_id": node_id} | record_to_json(done, keys=keys), lines, is_bare=True)

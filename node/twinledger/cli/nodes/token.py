"""`twinledger node token`: what a general gRPC tool needs to call a node."""

import base64
import re
import time
from pathlib import Path
from typing import Final

import click

from twinledger.cli.shell.connection import caller_options, find_caller, find_target
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import print_answer
from twinledger.credentials.certificates import to_pem
from twinledger.files.user_files import replace_file
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.read_token import LIFETIME_US, METADATA_KEY, make_token

_METHOD: Final = re.compile(r"/?((?:twinledger|grpc\.health)\.v1\.\w+)[/.](\w+)", re.ASCII)
"""The spellings that grpcurl accepts."""


@exampled_command(
    example="""
twinledger node token --node utility-1 --devnet D --save-certificate node.pem
twinledger node token twinledger.v1.TwinService/GetTwin --node utility-1 --profile admin.toml
"""
)
@click.argument("method", default="grpc.health.v1.Health/Check")
@click.option("--node", "name", metavar="NODE", required=True, help="Its id or client address.")
@caller_options
@click.option(
    "--save-certificate", type=FILE, help="Also write the node's certificates to this file, in PEM."
)
def token(
    method: str,
    name: str,
    devnet: Path | None,
    profile: Path | None,
    key: Path | None,
    save_certificate: Path | None,
) -> None:
    """Prints the header with which a tool such as grpcurl may call a node for one minute.

    It is valid for one METHOD, and for the reflection by which the tool learns the node's messages.
    Without a METHOD it serves to list and describe them, and to check the node's health
    (docs/operations/monitoring.md). The node is not asked.
    """
    parts = _METHOD.fullmatch(method)
    if parts is None:
        raise click.UsageError("METHOD must be a full name like twinledger.v1.TwinService/GetTwin")
    trusted = find_target(devnet, None, profile).trusted
    node = next(
        (each for each in trusted.nodes if name in (each.node_id, each.client_address)), None
    )
    if node is None:
        known = ", ".join(each.node_id for each in trusted.nodes)
        raise LedgerError(Code.NO_SUCH_NODE, f"{name}; the profile names {known}")
    identity = find_caller(devnet, profile, key, name)
    if identity is None:
        raise LedgerError(Code.CONFIG_INVALID, "no key is named to sign the token with")
    if save_certificate is not None:
        replace_file(save_certificate, b"".join(map(to_pem, node.certificates)))
    now_us, path = time.time_ns() // 1000, f"/{parts[1]}/{parts[2]}"
    raw = make_token(identity.key, identity.name, trusted.chain_id, node.node_id, path, now_us)
    value = base64.b64encode(raw).decode()
    answer = {
        "header": METADATA_KEY,
        "token": value,
        "expires_at_us": now_us + LIFETIME_US,
        "address": node.client_address,
    }
    print_answer(answer, f"{METADATA_KEY}: {value}")

"""`twinledger token`, also `node token`: what a general gRPC tool needs to call a node."""

import base64
import re
import shlex
import time
from pathlib import Path
from typing import Final
from urllib.parse import quote

import click

from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.connection import caller_options, find_caller
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.profiles import find_trusted
from twinledger.core.consortium.governance.protocol import NEWEST_VERSION
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.read_token import (
    LIFETIME_US,
    METADATA_KEY,
    PROTOCOL_METADATA_KEY,
    make_token,
)
from twinledger.system.credentials.certificates import host_name, host_names, to_pem
from twinledger.system.credentials.profile import Profile, TrustedNode
from twinledger.system.files import platform, shells
from twinledger.system.files.user_files import replace_file

_METHOD: Final = re.compile(r"/?((?:twinledger|grpc\.health)\.v1\.\w+)[/.](\w+)", re.ASCII)
"""The spellings that grpcurl accepts."""
_TOKEN_VARIABLE: Final = "TOKEN"  # noqa: S105 - a name
_HEALTH: Final = "grpc.health.v1.Health/Check"


@exampled_command(
    example="""
twinledger token --grpcurl --devnet D
twinledger token twinledger.v1.TwinService/GetTwin --grpcurl --data '{"twin_id": "a"}' --devnet D
twinledger node token --node utility-1 --devnet D --save-certificate node.pem
"""
)
@click.argument("method", required=False)
@click.option(
    "--node",
    "name",
    metavar="NODE",
    help="Its id or client address. [default: the profile's first_node, or else its first]",
)
@caller_options
@click.option(
    "--save-certificate", type=FILE, help="Also write the node's certificates to this file, in PEM."
)
@click.option(
    "--grpcurl",
    is_flag=True,
    help="Print a whole command, for the shell's eval. Unless you name a file for the certificates,"
    " they are written to NODE.twinledger.pem.",
)
@click.option(
    "--data",
    metavar="JSON",
    help="With --grpcurl and a METHOD: the request, or @ to let grpcurl read standard input.",
)
def token(
    method: str | None,
    name: str | None,
    devnet: Path | None,
    profile: Path | None,
    key: Path | None,
    save_certificate: Path | None,
    grpcurl: bool,
    data: str | None,
) -> Answer:
    """Prints the header with which a tool such as grpcurl may call a node for one minute.

    It is valid for one METHOD, and for the reflection by which the tool learns the node's messages.
    Without a METHOD it serves to list and describe them, and to check the node's health
    (docs/clients.md). --json adds the node's address, TLS name and certificates. The
    node is not asked.
    """
    parts = _METHOD.fullmatch(_HEALTH if method is None else method)
    if parts is None:
        raise click.UsageError("METHOD must be a full name like twinledger.v1.TwinService/GetTwin")
    if data is not None and not (grpcurl and method):
        raise click.UsageError("--data needs --grpcurl and a METHOD")
    trusted = find_trusted(devnet, profile)
    called = f"{parts[1]}/{parts[2]}"
    node = _node_named(name or trusted.first_node or trusted.nodes[0].node_id, trusted)
    identity = find_caller(devnet, profile, key, node.node_id)
    if identity is None:
        raise LedgerError(Code.CONFIG_INVALID, "no key is named to sign the token with")
    now_us = time.time_ns() // 1000
    raw = make_token(
        identity.key, identity.name, trusted.chain_id, node.node_id, f"/{called}", now_us
    )
    value = base64.b64encode(raw).decode()
    pem = to_pem(*node.certificates)
    # This name selects the certificate, even if the node has a newer one than the profile knows.
    authority = None if trusted.insecure else host_names(node.certificates[-1])[0]
    if grpcurl and authority and save_certificate is None:
        save_certificate = Path(f"{quote(host_name(node.node_id), safe='')}.pem")
    if save_certificate is not None:
        replace_file(save_certificate, pem)
    answer = {
        "header": METADATA_KEY,
        "token": value,
        "expires_at_us": now_us + LIFETIME_US,
        "node": node.node_id,
        "address": node.client_address,
        "authority": authority,
        "certificate": pem.decode() if authority else None,
    }
    text = f"{METADATA_KEY}: {value}"
    if grpcurl:
        options = ["-plaintext"]
        if authority and save_certificate:
            options = ["-cacert", str(save_certificate.absolute()), "-authority", authority]
        options += [] if data is None else ["-d", data]
        call = [*options, "--", node.client_address, called if method else "list"]
        text = answer["command"] = _grpcurl_command(value, call)
    # A profile does not say whose a node is.
    is_guessed = not (name or trusted.first_node) and len(trusted.nodes) > 1
    warnings = []
    if parts[2].startswith("Submit") and is_guessed:
        seen = f"{node.node_id} will see what you submit, even if it refuses it."
        warnings.append(f"{seen} If it is not your company's node, name yours with --node.")
    return Answer(answer, text, warnings, is_bare=True)


def _node_named(name: str, trusted: Profile) -> TrustedNode:
    for node in trusted.nodes:
        if name in (node.node_id, node.client_address):
            return node
    known = ", ".join(node.node_id for node in trusted.nodes)
    raise LedgerError(Code.NO_SUCH_NODE, f"{name}; the profile names {known}")


def _grpcurl_command(value: str, arguments: list[str]) -> str:
    """Passes the token in the environment, since every user can read a program's arguments."""
    header = f"{METADATA_KEY}: ${{{_TOKEN_VARIABLE}}}"
    protocol = f"{PROTOCOL_METADATA_KEY}: {NEWEST_VERSION}"
    command = shlex.join(["grpcurl", "-expand-headers", "-H", header, "-H", protocol, *arguments])
    if platform.is_windows():
        return f"$env:{_TOKEN_VARIABLE}='{value}'; {shells.for_shell(command)}"
    return f"{_TOKEN_VARIABLE}={shlex.quote(value)} {command}"

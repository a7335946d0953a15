"""`twinledger genesis`: creates, signs and reads the file that a chain begins with."""

import time
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.arguments import named_numbers
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import (
    print_answer,
    print_fields,
    print_json,
    print_table,
    time_text,
    wants_json,
)
from twinledger.cli.shell.passphrases import ask_passphrase
from twinledger.client import Identity, Profile
from twinledger.consortium.files.genesis import Genesis, add_member, begin_draft
from twinledger.consortium.rules import RULE_RANGES, Rules
from twinledger.files.signed_files import genesis_bytes, load_genesis
from twinledger.files.user_files import replace_file, write_new_file
from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.limits import RANGES, Limits
from twinledger.ledger.names import IdentityName
from twinledger.ledger.transaction import Signer
from twinledger.maintenance.joining import read_join_file

_EXAMPLE = """
twinledger genesis create genesis.json --name "water of Net3"
twinledger genesis add genesis.json utility.join.json
twinledger genesis sign genesis.json --key utility.admin.key
twinledger genesis show genesis.json
"""


@click.group(cls=ExampledGroup, example=_EXAMPLE)
def genesis() -> None:
    """Founds a new ledger: creates, signs and reads its genesis file.

    The genesis file names the founding members, their nodes and the rules. Its fingerprint is the
    chain id, which identifies the ledger from then on.

    One founder creates the file and adds every founder's join file (from `consortium join init`).
    Then each founder in turn reads it (`show`), signs it (`sign`) and passes it on.
    """


@genesis.command(example='twinledger genesis create genesis.json --name "water of Net3"')
@click.argument("file", type=FILE)
@click.option("--name", required=True, help="The consortium's name.")
@click.option(
    "--limit",
    "limits",
    multiple=True,
    metavar="NAME=N",
    help="Set a limit, such as max_properties. Repeat it for several.",
)
@click.option(
    "--rule",
    "rules",
    multiple=True,
    metavar="NAME=N",
    help="Set a rule, such as admit_member_percent. Repeat it for several.",
)
def create(file: Path, name: str, limits: tuple[str, ...], rules: tuple[str, ...]) -> None:
    """Creates a genesis file without members."""
    raw = begin_draft(
        name,
        time.time_ns() // 1000,
        Limits(**named_numbers(limits, RANGES)),
        Rules(**named_numbers(rules, RULE_RANGES)),
    )
    write_new_file(file, raw)
    print_answer(
        {"file": file, "name": name},
        f"Began {file}. Next: {next_command(Step.ADD_FOUNDER, genesis_file=file)}",
    )


@genesis.command(example="twinledger genesis add genesis.json utility.join.json")
@click.argument("file", type=FILE)
@click.argument("join_file", type=FILE)
def add(file: Path, join_file: Path) -> None:
    """Adds a founding member; refused once a member has signed."""
    join = read_join_file(join_file)
    raw = add_member(genesis_bytes(file), join)
    replace_file(file, raw)
    parsed = Genesis.parse(raw)
    print_answer(
        genesis_json(parsed),
        f"Added {join.member.name}; the chain id would now be {parsed.chain_id.hex()}.",
    )


@genesis.command(example="twinledger genesis sign genesis.json --key utility.admin.key")
@click.argument("file", type=FILE)
@click.option("--key", type=FILE, required=True, help="The key file of an admin.")
def sign(file: Path, key: Path) -> None:
    """Signs a genesis file for a member. Read it first with `genesis show`."""
    parsed = load_genesis(file)
    identity = Identity.load(key, ask_passphrase)
    signed = parsed.signed_by(Signer(IdentityName(identity.name), identity.key))
    replace_file(file, signed.raw)
    if wants_json():
        print_json(genesis_json(signed))
    else:
        click.echo(f"{identity.name} signed chain {signed.chain_id.hex()}.")
        _print_missing(signed)


@genesis.command(example="twinledger genesis show genesis.json")
@click.argument("file", type=FILE)
def show(file: Path) -> None:
    """Shows everything in a genesis file.

    That is its chain id, members, nodes, limits, rules and signatures.
    """
    parsed = load_genesis(file)
    if wants_json():
        print_json(genesis_json(parsed))
    else:
        _print(parsed)
        _print_missing(parsed)


@genesis.command(
    example="twinledger genesis profile genesis.json --out admin.toml --key utility.admin.key"
)
@click.argument("file", type=FILE)
@click.option("--out", type=FILE, required=True, help="Where to write the profile.")
@click.option("--key", type=FILE, help="Your key file; whoever uses the profile signs with it.")
def profile(file: Path, out: Path, key: Path | None) -> None:
    """Writes a profile: the file with which commands and programs connect.

    It names the founding nodes and their TLS certificates. It is only as trustworthy as the genesis
    file: check the chain id first.
    """
    parsed = load_genesis(file)
    parsed.require_signed()
    founding = replace(Profile.of_genesis(parsed), key=key.resolve() if key else None)
    write_new_file(out, founding.to_toml().encode())
    print_answer(
        {"profile": out, "chain_id": parsed.chain_id},
        f"Wrote {out}, for chain {parsed.chain_id.hex()}.",
    )


def signers_of(parsed: Genesis, member: str) -> str | None:
    """Returns the names of a member's admins who have signed; None if none has."""
    of_member = [line.name for line in parsed.signatures if line.name.startswith(f"{member}/")]
    return ", ".join(of_member) or None


def _print_missing(parsed: Genesis) -> None:
    if parsed.unsigned:
        click.echo(f"Not yet signed by: {', '.join(parsed.unsigned)}.")
    else:
        click.echo("Every member has signed.")


def _print(parsed: Genesis) -> None:
    print_fields(
        [
            ("chain id", parsed.chain_id.hex()),
            ("name", parsed.name),
            ("time", time_text(parsed.time_us)),
            *asdict(parsed.limits).items(),
            *asdict(parsed.consortium.rules).items(),
        ]
    )
    click.echo()
    print_table(
        ("MEMBER", "ADMINS", "NODE", "PEER ADDRESS", "CLIENT ADDRESS", "SIGNED BY"),
        [
            (
                member.name,
                ",".join(admin.name for admin in member.admins),
                node.node_id,
                node.peer_address,
                node.client_address,
                signers_of(parsed, member.name),
            )
            for member in parsed.members
            for node in member.nodes
        ],
    )


def genesis_json(parsed: Genesis) -> dict[str, Any]:
    """Returns a genesis file as a JSON object."""
    return {
        "chain_id": parsed.chain_id,
        "name": parsed.name,
        "time_us": parsed.time_us,
        "limits": parsed.limits,
        "rules": parsed.consortium.rules,
        "members": parsed.members,
        "signed_by": [line.name for line in parsed.signatures],
        "not_signed": parsed.unsigned,
    }

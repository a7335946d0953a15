"""`twinledger genesis`: creates, signs and reads the file that a chain begins with."""

import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.arguments import named_numbers
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.options import FILE, FilesArgument
from twinledger.cli.shell.output import (
    fields_text,
    table_text,
    time_text,
)
from twinledger.cli.shell.passphrases import ask_passphrase
from twinledger.client import Identity, Profile
from twinledger.core.consortium.files.genesis import Genesis, add_member, begin_draft
from twinledger.core.consortium.governance.protocol import NEWEST_VERSION
from twinledger.core.consortium.rules import RULE_RANGES, Rules
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.limits import RANGES, Limits
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.transaction import Signer
from twinledger.core.proofs.wording.proposals import settings_in_words
from twinledger.server.maintenance.joining import read_join_file
from twinledger.system.files import paths
from twinledger.system.files.signed_files import (
    genesis_bytes,
    load_genesis,
    load_genesis_copies,
    naming_file,
)
from twinledger.system.files.user_files import replace_file, write_new_file

_EXAMPLE = """
twinledger genesis create draft.json --name "water of Net3" utility.join.json maker.join.json
twinledger genesis sign draft.json --key maker.admin.key --out maker.signed.json
twinledger genesis merge genesis.json utility.signed.json maker.signed.json
twinledger genesis show genesis.json
"""


@click.group(cls=ExampledGroup, example=_EXAMPLE)
def genesis() -> None:
    """Founds a new ledger: creates, signs and reads its genesis file.

    The genesis file names the founding members, their nodes and settings. Its fingerprint is the
    chain id, which identifies the ledger from then on.

    One founder creates a draft from every founder's join file (from `consortium join init`), and
    sends it to the others. All read and `sign` it at the same time. Then `merge` or `node setup`
    puts their signatures together. Keep the name genesis.json for that result.
    """


@genesis.command(
    example='twinledger genesis create draft.json --name "water of Net3" a.join.json b.join.json'
)
@click.argument("file", type=FILE)
@click.argument("join_files", cls=FilesArgument, metavar="[JOIN_FILE]...", type=FILE, nargs=-1)
@click.option("--name", required=True, help="The consortium's name.")
@click.option("--key", type=FILE, help="Also sign it with this admin's key file.")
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
    help="Choose a setting, such as admit_member_percent. Repeatable.",
)
def create(
    *,
    file: Path,
    join_files: tuple[Path, ...],
    name: str,
    key: Path | None,
    limits: tuple[str, ...],
    rules: tuple[str, ...],
) -> Answer:
    """Creates a genesis file with the founders of these join files.

    Until the first signature, `genesis add` adds more.
    """
    if key is not None and not join_files:
        raise click.UsageError("--key needs the founders' join files: none can be added later")
    chosen_limits = Limits(**named_numbers(limits, RANGES))
    chosen_rules = Rules(**named_numbers(rules, RULE_RANGES))
    try:
        raw = begin_draft(name, time.time_ns() // 1000, chosen_limits, chosen_rules, NEWEST_VERSION)
    except LedgerError as error:
        advice = "Correct that option, and try again. No file was written."
        raise LedgerError(error.code, error.detail, next_step=advice) from error
    if join_files:
        return _create_with_founders(file, raw, join_files, key)
    write_new_file(file, raw)
    adding = next_command(Step.ADD_FOUNDER, genesis_file=file)
    return Answer({"file": file, "name": name}, f"Began {file}. Next: {adding}")


def _create_with_founders(
    file: Path, raw: bytes, join_files: tuple[Path, ...], key: Path | None
) -> Answer:
    added = set[bytes]()
    for path in join_files:
        with naming_file(path):
            join = read_join_file(path)
            if join.raw not in added:  # a pattern may match a copy of the author's own file
                raw = add_member(raw, join)
            added.add(join.raw)
    parsed = _signed(Genesis.parse(raw), key)[0] if key else Genesis.parse(raw)
    write_new_file(file, parsed.raw)
    lines = [*_genesis_lines(parsed), _missing_text(parsed)]
    if parsed.unsigned:
        signing = next_command(Step.SIGN_COPY, genesis_file=file)
        lines.append(f"Send them {file}. Each runs, at the same time: {signing}")
    return Answer({"file": file, **genesis_json(parsed)}, lines)


@genesis.command(example="twinledger genesis add draft.json utility.join.json")
@click.argument("file", type=FILE)
@click.argument("join_file", type=FILE)
def add(file: Path, join_file: Path) -> Answer:
    """Adds a founding member; refused once a member has signed."""
    join = read_join_file(join_file)
    raw = add_member(genesis_bytes(file), join)
    replace_file(file, raw)
    parsed = Genesis.parse(raw)
    return Answer(
        genesis_json(parsed),
        f"Added {join.member.name}; the chain id would now be {parsed.chain_id.hex()}.",
    )


@genesis.command(
    example="twinledger genesis sign draft.json --key utility.admin.key --out utility.signed.json"
)
@click.argument("file", type=FILE)
@click.option("--key", type=FILE, required=True, help="The key file of an admin.")
@click.option("--out", type=FILE, help="Write a signed copy to this new file, and show it.")
def sign(file: Path, key: Path, out: Path | None) -> Answer:
    """Signs a genesis file for a member. Read it before you send it on, as with `genesis show`."""
    signed, signer = _signed(load_genesis(file), key)
    if out is None:
        replace_file(file, signed.raw)
        lines = [f"{signer} signed chain {signed.chain_id.hex()}.", _missing_text(signed)]
    else:
        write_new_file(out, signed.raw)
        advice = f"{signer} signed {out}. Send it back only if you agree to all of the above."
        lines = [*_genesis_lines(signed), advice]
    return Answer(genesis_json(signed), lines)


@genesis.command(example="twinledger genesis merge genesis.json a.signed.json b.signed.json")
@click.argument("file", type=FILE)
@click.argument(
    "copies", cls=FilesArgument, metavar="SIGNED_COPY...", type=FILE, nargs=-1, required=True
)
def merge(file: Path, copies: tuple[Path, ...]) -> Answer:
    """Adds the signatures of the founders' copies to a genesis file, which may be new."""
    merged = load_genesis_copies([file, *copies] if paths.exists(file) else copies)
    replace_file(file, merged.raw)
    lines = [f"Wrote {file}, for chain {merged.chain_id.hex()}.", _missing_text(merged)]
    return Answer(genesis_json(merged), lines)


@genesis.command(example="twinledger genesis show genesis.json")
@click.argument("file", type=FILE)
def show(file: Path) -> Answer:
    """Shows everything in a genesis file.

    That is its chain id, members, nodes, limits, settings and signatures.
    """
    parsed = load_genesis(file)
    return Answer(genesis_json(parsed), [*_genesis_lines(parsed), _missing_text(parsed)])


@genesis.command(
    example="twinledger genesis profile genesis.json --out admin.toml --key utility.admin.key"
)
@click.argument("file", type=FILE)
@click.option("--out", type=FILE, required=True, help="Where to write the profile.")
@click.option("--key", type=FILE, help="Your key file; whoever uses the profile signs with it.")
def profile(file: Path, out: Path, key: Path | None) -> Answer:
    """Writes a profile: the file with which commands and programs connect.

    It names the founding nodes and their TLS certificates. It is only as trustworthy as the genesis
    file: check the chain id first.
    """
    parsed = load_genesis(file)
    parsed.require_signed()
    founding = replace(Profile.of_genesis(parsed), key=key.resolve() if key else None)
    write_new_file(out, founding.to_toml().encode())
    return Answer(
        {"profile": out, "chain_id": parsed.chain_id},
        f"Wrote {out}, for chain {parsed.chain_id.hex()}.",
    )


def signers_of(parsed: Genesis, member: str) -> str | None:
    """Returns the names of a member's admins who have signed; None if none has."""
    of_member = [line.name for line in parsed.signatures if line.name.startswith(f"{member}/")]
    return ", ".join(of_member) or None


def _signed(parsed: Genesis, key: Path) -> tuple[Genesis, str]:
    """Returns the file with the signature of this key, and the signer's name."""
    identity = Identity.load(key, ask_passphrase)
    return parsed.signed_by(Signer(IdentityName(identity.name), identity.key)), identity.name


def _missing_text(parsed: Genesis) -> str:
    if parsed.unsigned:
        return f"Not yet signed by: {', '.join(parsed.unsigned)}."
    return "Every member has signed."


def _genesis_lines(parsed: Genesis) -> Iterator[str]:
    yield fields_text(
        [
            ("chain id", parsed.chain_id.hex()),
            ("name", parsed.name),
            ("time", time_text(parsed.time_us)),
            ("protocol", parsed.protocol),
        ]
    )
    yield ""
    for setting, words in settings_in_words(parsed.consortium).items():
        yield f"{words} ({setting})"
    yield ""
    yield table_text(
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
        "protocol": parsed.protocol,
        "limits": parsed.limits,
        "rules": parsed.consortium.rules,
        "members": parsed.members,
        "signed_by": [line.name for line in parsed.signatures],
        "not_signed": parsed.unsigned,
    }

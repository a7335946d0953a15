"""Finds the devnet or profile that a command's options name, or else the environment."""

import os
from pathlib import Path

import click

from twinledger.cli.shell.advice import DEVNET_VARIABLE, PROFILE_VARIABLE
from twinledger.client import Profile
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.devnet.layout import Layout


def find_trusted(devnet: Path | None, profile: Path | None) -> Profile:
    """Returns the profile of the named ledger, without opening a key."""
    devnet, profile = named_ledger(devnet, profile)
    if devnet is not None:
        return Layout.load(devnet).profile
    if profile is None:
        raise LedgerError(Code.NO_LEDGER_NAMED)
    return Profile.load(profile)


def named_ledger(devnet: Path | None, profile: Path | None) -> tuple[Path | None, Path | None]:
    """Returns a devnet's folder or a profile's file, or neither."""
    if devnet is None and profile is None:
        devnet = from_environment(DEVNET_VARIABLE)
        profile = from_environment(PROFILE_VARIABLE)
    if devnet is not None and profile is not None:
        raise click.UsageError("use --devnet or --profile, not both")
    return devnet, profile


def from_environment(variable: str) -> Path | None:
    """Returns the path in a variable, unless that is unset or empty."""
    value = os.environ.get(variable)
    return Path(value) if value else None

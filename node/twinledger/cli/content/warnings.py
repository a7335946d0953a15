"""Warns of readers that a policy keeps out."""

import asyncio
import time
from collections.abc import Sequence
from typing import Final

from twinledger.cli.content.rendering import content_name
from twinledger.cli.shell.advice import next_command
from twinledger.client import (
    Effect,
    Ledger,
    LedgerError,
    Operation,
    Permission,
    Role,
    Subject,
    TwinPolicy,
)
from twinledger.client.internal import governing
from twinledger.consortium.identities import IdentityRecord
from twinledger.inputs.findings import Finding
from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.names import IdentityName
from twinledger.twins.content.rights import holders_of

_SEARCH_SECONDS: Final = 5.0
"""How long a warning about a policy may hold up a command."""


async def put_warnings(
    ledger: Ledger, twin_id: str, puts: Sequence[Operation], named: Sequence[str]
) -> list[str]:
    """Returns warnings about readers that new versions do not reach, named or taken over."""
    if named:  # the ledger refuses a new reader that has left
        return await policy_warnings(ledger, twin_id, [x.put_content.path for x in puts], named)
    holders = holders_of([reader for each in puts for reader in each.put_content.readers])
    if len(holders) <= 1:
        return []
    try:
        async with asyncio.timeout(_SEARCH_SECONDS):
            state = await ledger.consortium(allow_uncertified=True)
    except (LedgerError, TimeoutError):
        return []
    return [
        Finding(
            "READER_LEFT_OUT",
            f"{member} has left the consortium, so it does not get this and keeps no second copy."
            " Unshare it, and share with another member if you need one (docs/privacy.md).",
            twin=twin_id,
        )
        for member in sorted(holders)
        if state.consortium.member(member) is None
    ]


async def policy_warnings(
    ledger: Ledger, twin_id: str, paths: Sequence[str], readers: Sequence[str]
) -> list[str]:
    """Returns a warning for each reader of a path that the twin's policy does not let read it.

    The change has been made by then, so a failure to find out is no error.
    """
    if not readers:
        return []
    try:
        async with asyncio.timeout(_SEARCH_SECONDS):
            policy = await ledger.access.policy(twin_id)
            return [
                Finding(
                    "READER_LEFT_OUT",
                    _grant_advice(twin_id, policy, path, reader),
                    twin=twin_id,
                    path=path,
                )
                for path in (() if policy.partial else paths)
                for reader in map(Subject.parse, readers)
                if not await _admits(ledger, twin_id, policy, path, reader)
            ]
    except (LedgerError, TimeoutError):
        return []


async def _admits(
    ledger: Ledger, twin_id: str, policy: TwinPolicy, path: str, reader: Subject
) -> bool:
    """Returns whether a reader may read a path; a whole member is judged by its operators."""
    if reader.identity:
        explanation = await ledger.access.explain(twin_id, path, identity=reader.identity)
        return any(
            each.allowed for each in explanation.decisions if each.permission is Permission.READ
        )
    anybody = IdentityRecord(IdentityName(f"{reader.member}/*"), b"", reader.role or Role.OPERATOR)
    access = governing.access_of(policy, time.time_ns() // 1000)
    return access.decide(anybody, Permission.READ, path).allowed


def _grant_advice(twin_id: str, policy: TwinPolicy, path: str, reader: Subject) -> str:
    permissions = Permission.READ
    for rule in policy.rules:  # a grant replaces the earlier one
        if (rule.path, rule.subject, rule.effect) == (path, reader, Effect.GRANT):
            permissions |= rule.permissions
    words = [name.lower() for name, each in Permission.__members__.items() if each in permissions]
    grant = next_command(
        Step.GRANT_ACCESS, twin=twin_id, subject=reader.text, permission=words, path=path
    )
    exception = "" if reader.identity or reader.role else ", except its admins and auditors"
    return (
        f"the policy of {twin_id} keeps {reader.text} from reading {content_name(path)}"
        f"{exception}. Whoever administers it can grant that: {grant}"
    )

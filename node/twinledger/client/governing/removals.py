"""Warnings before a member or a node leaves: what needs it, and which content it takes along."""

import asyncio
from collections.abc import Iterator
from contextlib import aclosing
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.content.contents import Contents
from twinledger.client.plans.consequences.cache import RuleCache
from twinledger.client.plans.consequences.needed_parties import losses_without
from twinledger.client.plans.consequences.rule_changes import of_removal
from twinledger.client.reading.best_effort import best_effort
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.core.consortium.governance.changes import Change, RemoveMember
from twinledger.core.inputs.findings import Finding, Weight, findings
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.untrusted import first_few
from twinledger.v1.content_service_pb2 import ListHeldRequest

_LISTING_SECONDS: Final = 30.0
"""How long a member's paths are listed: its own node could send pages without end."""


async def removal_warnings(session: Session, content: Contents, change: Change) -> list[Finding]:
    """Returns warnings about all that needs a member that is to be removed."""
    if not isinstance(change, RemoveMember):
        return []
    member = change.member
    warnings = (await losses_without(session, [member])).warnings()
    async with best_effort(session, None):
        reads = PlainReads(session)
        rules = RuleCache(session, reads)
        await rules.refresh(0.0)
        warnings += await of_removal(rules, member)
    alone, shared, unchecked = await _held_by(session, content, member)
    return [
        *warnings,
        *findings("HOLDER_LEAVES", _held_warnings(member, alone, shared)),
        *unchecked,
    ]


async def replaced_content_warnings(
    session: Session, content: Contents, member: str
) -> list[Finding]:
    """Returns a warning if there is content that no other holder could give the new node."""
    alone, _, unchecked = await _held_by(session, content, member)
    text = (
        f"{member} is the only holder of {first_few(alone)}. That is lost unless you move the old"
        " node's folders content and content-keys to the new one before it starts, or restore them"
        " from a backup (docs/operations/replace.md)."
    )
    return [Finding("HOLDER_LEAVES", text), *unchecked] if alone else unchecked


async def _held_by(
    session: Session, content: Contents, member: str
) -> tuple[list[str], list[str], list[Finding]]:
    """Returns what a member holds alone and with others, and a warning if that is not all."""
    alone: list[str] = []
    shared: list[str] = []
    unchecked = []
    try:
        async with (
            asyncio.timeout(_LISTING_SECONDS),
            aclosing(content.held_by(member)) as paths,
        ):
            async for held in paths:
                name = f"{held.path.removeprefix('reported/')} of {held.twin_id}"
                (shared if held.other_holders else alone).append(name)
            request = ListHeldRequest(member=member)
            page = await session.read(
                lambda node, seconds: node.content.ListHeld(request, timeout=seconds)
            )
            for names, count in ((alone, page.sole_collections), (shared, page.shared_collections)):
                if count:
                    names.insert(0, "some private series")
    except (LedgerError, TimeoutError) as error:
        reason = error.code if isinstance(error, LedgerError) else "it took too long"
        text = f"not all that {member} holds could be listed: {reason}."
        unchecked.append(Finding("NOT_CHECKED", text, Weight.NOTE))
    return alone, shared, unchecked


def _held_warnings(member: str, alone: list[str], shared: list[str]) -> Iterator[str]:
    if alone:
        yield (
            f"{member} is the only holder of {first_few(alone)}. That is lost to the consortium "
            f"unless {member} shares it first (docs/privacy.md)."
        )
    if shared:
        yield (
            f"{member} holds {first_few(shared)}. Once it is removed, no request to destroy that "
            "reaches its node, so unshare it first (docs/privacy.md)."
        )

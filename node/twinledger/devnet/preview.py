"""The preview of a protocol version that is not released yet. Only a devnet can use one."""

from collections.abc import Sequence
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Final

from twinledger.client import Ledger, connect, operations
from twinledger.consortium.governance.changes import ChangeProtocol
from twinledger.consortium.governance.protocol import KNOWN_VERSIONS
from twinledger.devnet.layout import DEFAULT_IDENTITY, Layout
from twinledger.files.user_files import replace_file

_MARK: Final = "preview"


def mark_preview(folder: Path) -> None:
    """Lets the nodes of the devnet in a folder execute previews, from their next start on."""
    replace_file(folder / _MARK, b"The nodes of this devnet execute previews of protocols.\n")


def has_preview(folder: Path) -> bool:
    """Returns whether the devnet in a folder is marked so."""
    return (folder / _MARK).exists()


async def enable_preview(layout: Layout) -> None:
    """Has the admins of a running devnet vote for the newest protocol, from the next block on."""
    async with AsyncExitStack() as stack:
        admins = [layout.identity(f"{member}/{DEFAULT_IDENTITY}") for member in layout.members]
        connecting = [connect(profile=layout.profile, identity=each) for each in admins]
        await vote_for_newest([await stack.enter_async_context(each) for each in connecting])


async def vote_for_newest(admins: Sequence[Ledger]) -> None:
    """Passes that vote with these admins, one for each member. Nobody else may write meanwhile."""
    now, version = await admins[0].consortium(), max(KNOWN_VERSIONS)
    if now.protocol is not None and now.protocol.version >= version:
        return
    voters = admins[1 : now.plan(ChangeProtocol(version, now.height + 2)).approvals_needed]
    planned = now.plan(ChangeProtocol(version, await admins[0].linearize() + len(voters) + 2))
    receipt = await admins[0].submit(operations.propose(planned.ground, planned.change))
    for voter in voters:
        await voter.submit(
            operations.vote(int(receipt.events[0].subject), planned.hash, approve=True)
        )

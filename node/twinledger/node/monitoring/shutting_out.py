"""A way out while a member's node does harm: this node neither hears nor calls that member's nodes.

An operator decides it for one node, at once and without the ledger. To consensus it is a cut, which
it bears. The names stand in a file of the data folder, one a line. The node follows the file while
it runs, so that `node shut-out --config` works whether it runs, answers nobody, or is down. A name
has no effect any more once the ledger has removed the member and its node orders no more.
"""

import asyncio
import logging
import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from twinledger.consortium.members import load_consortium
from twinledger.consortium.storing import is_removed
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.names import MemberName
from twinledger.node.monitoring.duties import lacking_majority
from twinledger.node.ordering.replica import Replica
from twinledger.node.peers.node_records import NodeRecords
from twinledger.storage.chain.store import ChainStore
from twinledger.storage.disk.durable_file import write_durably
from twinledger.storage.disk.failure import StorageFailure, os_failure

_FILE: Final = "shut-out"

logger = logging.getLogger(__name__)


def read(folder: Path) -> frozenset[str]:
    """Return the names in the file of a data folder; none when there is no file.

    Raises:
        StorageFailure: the disk refused.
    """
    try:
        return frozenset((folder / _FILE).read_text(errors="replace").split())
    except FileNotFoundError:
        return frozenset()
    except OSError as error:
        raise os_failure(f"read {_FILE}", error) from error


def change(folder: Path, member: str, *, undo: bool = False) -> frozenset[str]:
    """Put a member into the file, or take it out, durably; return the names that it has then.

    Raises:
        StorageFailure: the disk refused.
    """
    names = read(folder) - {member} if undo else read(folder) | {member}
    write_durably(folder / _FILE, "".join(f"{name}\n" for name in sorted(names)).encode())
    if os.geteuid() == 0:
        # The node may run as somebody else, who could not read what root wrote with a strict umask.
        owner = folder.stat()
        os.chown(folder / _FILE, owner.st_uid, owner.st_gid)
    return names


@dataclass(slots=True)
class ShuttingOut:
    """Has a running node follow its file."""

    folder: Path
    member: MemberName
    """Who runs this node."""
    records: NodeRecords
    replica: Replica
    chain: ChainStore
    _changing: asyncio.Lock = field(default_factory=asyncio.Lock)

    @property
    def members(self) -> list[MemberName]:
        """Who is shut out now, in the order of names."""
        return sorted(set(self.records.shut_out.values()))

    async def shut_out(self, member: str) -> None:
        """Neither hear nor call a member's nodes from now on.

        Raises:
            LedgerError: MEMBER_NOT_FOUND; BAD_REQUEST for the member that runs this node.
        """
        if member == self.member:
            raise LedgerError(Code.BAD_REQUEST, f"{member} runs this node")
        if member not in (known := self._known()):
            raise LedgerError(Code.MEMBER_NOT_FOUND, f"{member[:64]}; there are {', '.join(known)}")
        await self._change(member, undo=False)

    async def undo(self, member: str) -> None:
        """Hear and call a member's nodes again."""
        await self._change(member, undo=True)

    def look(self) -> None:
        """Do as the file says, or as before while it cannot be read. Called again and again."""
        try:
            self.records.shut(read(self.folder))
        except StorageFailure as failure:
            logger.warning("who is shut out is not read", extra={"reason": failure.sentence})

    def warnings(self) -> list[str]:
        """Return what an operator should know, a sentence each."""
        warnings = list[str]()
        lacking = lacking_majority(self.replica, self.records.own_id)
        if self.members and lacking:
            members = ", ".join(self.members)
            warnings.append(f"Without {members} this node can order nothing: {lacking}.")
        known = self._known()
        warnings += [
            f"To be shut out, but no member of this consortium: {name[:64]}."
            for name in sorted(self.records.to_shut_out)
            if name not in known and not is_removed(self.chain, MemberName(name))
        ]
        return warnings

    async def _change(self, member: str, *, undo: bool) -> None:
        async with self._changing:
            # In a thread: a disk may take long, and the other nodes must be heard meanwhile.
            self.records.shut(await asyncio.to_thread(change, self.folder, member, undo=undo))

    def _known(self) -> list[MemberName]:
        consortium = load_consortium(self.chain)
        leaving = {member for member, _ in consortium.leaving}
        return sorted(leaving.union(member.name for member in consortium.members))

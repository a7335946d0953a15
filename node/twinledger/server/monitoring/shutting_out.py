"""Shuts out a harmful member: this node neither accepts nor makes calls with that member's nodes.

An operator decides it for one node, at once and without the ledger. Consensus sees a partition,
which it tolerates. The names are in a file of the data folder, one a line. The node rereads the
file while it runs, so `node shut-out --config` works whether the node runs, hangs or is down. A
name has no effect once the ledger has removed the member and its node has left the configuration.
"""

import asyncio
import logging
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from twinledger.consensus import NodeId
from twinledger.core.consortium.members import load_consortium
from twinledger.core.consortium.storing import is_removed
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName
from twinledger.server.monitoring.drain import lacking_majority
from twinledger.server.ordering.replica import Replica
from twinledger.server.peers.node_records import NodeRecords
from twinledger.server.storage.chain.store import ChainStore
from twinledger.server.storage.disk.durable_file import write_durably
from twinledger.server.storage.disk.failure import StorageFailure, as_storage_failure, os_failure
from twinledger.system.files import durable
from twinledger.system.files.text import plain_text

_FILE: Final = "shut-out"

logger = logging.getLogger(__name__)


def read(folder: Path) -> frozenset[str]:
    """Returns the names in a data folder's file; none if there is no file.

    Raises:
        StorageFailure: the disk refused.
    """
    try:
        return frozenset(plain_text((folder / _FILE).read_bytes()).decode(errors="replace").split())
    except FileNotFoundError:
        return frozenset()
    except OSError as error:
        raise os_failure(f"read {_FILE}", error) from error


def change(folder: Path, member: str, *, undo: bool = False) -> frozenset[str]:
    """Adds a member to the file or removes it, durably; returns the resulting names.

    Raises:
        StorageFailure: the disk refused.
    """
    # The command line may be writing too, or the thread of a call that was cancelled.
    with as_storage_failure(f"write {_FILE}"), durable.locked(folder):
        names = read(folder) - {member} if undo else read(folder) | {member}
        write_durably(folder / _FILE, "".join(f"{name}\n" for name in sorted(names)).encode())
    return names


@dataclass(slots=True)
class ShuttingOut:
    """Applies the file to a running node."""

    folder: Path
    member: MemberName
    """The member that runs this node."""
    records: NodeRecords
    replica: Replica
    chain: ChainStore
    _changing: asyncio.Lock = field(default_factory=asyncio.Lock)

    @property
    def members(self) -> list[MemberName]:
        """The members that are shut out now, sorted by name."""
        return sorted(set(self.records.shut_out.values()))

    async def shut_out(self, member: str) -> list[str]:
        """Shuts out a member's nodes from now on; returns the warnings that hold then.

        Raises:
            LedgerError: MEMBER_NOT_FOUND; BAD_REQUEST for the member that runs this node.
        """
        if member == self.member:
            raise LedgerError(Code.BAD_REQUEST, f"{member} runs this node")
        if member not in (known := self._known()):
            raise LedgerError(Code.MEMBER_NOT_FOUND, f"{member[:64]}; there are {', '.join(known)}")
        await self._change(member, undo=False)
        return self.warnings()

    async def undo(self, member: str) -> list[str]:
        """Lets a member's nodes in again; returns the warnings that hold once they have dialled."""
        returning = [node for node, owner in self.records.shut_out.items() if owner == member]
        await self._change(member, undo=True)
        return self.warnings(*returning)

    def look(self) -> None:
        """Applies the file; keeps the last state while it is unreadable. Called regularly."""
        try:
            self.records.shut(read(self.folder))
        except StorageFailure as failure:
            logger.warning("cannot read the shut-out list", extra={"reason": failure.sentence})

    def warnings(self, *returning: NodeId) -> list[str]:
        """Returns warnings for the operator, a sentence each; `returning` count as connected."""
        warnings = list[str]()
        lacking = lacking_majority(self.replica, self.records.own_id, *returning)
        if self.members and lacking:
            members = ", ".join(self.members)
            warnings.append(f"Without {members} this node cannot order transactions: {lacking}.")
        known = self._known()
        warnings += [
            f"On the shut-out list, but not a member of this consortium: {name[:64]}."
            for name in sorted(self.records.to_shut_out)
            if name not in known and not is_removed(self.chain.newest, MemberName(name))
        ]
        return warnings

    async def _change(self, member: str, *, undo: bool) -> None:
        async with self._changing:
            # In a thread: the disk may be slow, and the event loop must keep serving peers.
            self.records.shut(await asyncio.to_thread(change, self.folder, member, undo=undo))

    def _known(self) -> list[MemberName]:
        consortium = load_consortium(self.chain.newest)
        leaving = {member for member, _ in consortium.leaving}
        return sorted(leaving.union(member.name for member in consortium.members))

"""This node's memory of the other nodes: how often each has started, and what each must hold.

A node cannot detect that its whole folder was restored from yesterday, or wiped and created again,
because everything in it is consistent. The other nodes can. They remember the highest boot number
that each node sent in a greeting, the highest committed height that it acknowledged to a leader,
and the newest head that it signed. A node that reports less has lost acknowledged data and is
refused: it might vote twice in a term, lack entries that its acknowledgement helped to commit, or
sign a second history.

Two cases stay undetectable: a folder that is restored before any peer was greeted from a newer one,
and a majority of the nodes restored together.
"""

import json
import math
import time
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Final, Self

from twinledger.consensus import NodeId
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.storage.disk.durable_file import write_durably
from twinledger.server.storage.disk.failure import OutOfFiles

_FORMAT: Final = 1
OVERTAKEN_S: Final = 5.0
"""A greeting may arrive this long after later messages of its node on another connection."""


@dataclass(frozen=True, slots=True)
class PeerProgress:
    """A node's progress: its boot number, a committed height that it acknowledged, and a head.

    `signed_size` is the size of the newest head that it signed: 0 for none, None if it may not
    sign.
    """

    boot: int
    height: int
    signed_size: int | None = None
    signed_root: str = ""
    """The head's root, hex."""


class PeerMemory:
    """The memory of one node. Used by one thread."""

    def __init__(self, path: Path, progress: dict[NodeId, PeerProgress]) -> None:
        """Use `open` instead."""
        self._path = path
        self._progress = progress
        self._saved = dict(progress)
        self._learned_s: dict[NodeId, float] = {}

    @classmethod
    def open(cls, path: Path) -> Self:
        """Reads the memory. A missing or unreadable file counts as empty.

        The memory only adds checks, so losing it makes nothing unsafe that was safe without it.
        """
        try:
            content = json.loads(path.read_bytes())
            if content["format"] != _FORMAT:
                return cls(path, {})
            return cls(path, {NodeId(n): PeerProgress(**s) for n, s in content["nodes"].items()})
        except OSError, ValueError, KeyError, TypeError, AttributeError:
            return cls(path, {})

    def check(self, node: NodeId, progress: PeerProgress) -> None:
        """Compares a greeting with the remembered progress and remembers it, a new boot durably.

        Raises:
            LedgerError: PEER_REGRESSED; CONNECTION_LOST if later messages may only have overtaken
                the greeting. It is refused either way, and the node dials again.
            StorageFailure: the disk failed or is full.
        """
        remembered = self._progress.get(node, PeerProgress(0, 0))
        try:
            _check_no_less(node, progress, remembered)
        except LedgerError as error:
            recent = time.monotonic() - self._learned_s.get(node, -math.inf) < OVERTAKEN_S
            if recent and progress.boot == remembered.boot:
                raise LedgerError(Code.CONNECTION_LOST, f"a late greeting of {node}") from error
            raise
        fresh = replace(progress, height=remembered.height)
        if progress.signed_size is None:
            fresh = replace(
                fresh, signed_size=remembered.signed_size, signed_root=remembered.signed_root
            )
        if fresh != self._progress.get(node):
            self._learn(node, fresh)
        if progress.boot > remembered.boot:
            try:
                self.save()
            except OutOfFiles:  # the greeting is repeated, and must count as new then
                self._progress[node] = remembered
                raise

    def acknowledged(self, node: NodeId, height: int) -> None:
        """Remembers that a node acknowledged a height that is committed; saved by `save`."""
        remembered = self._progress.get(node)
        if remembered is not None and height > remembered.height:
            self._learn(node, replace(remembered, height=height))

    def _learn(self, node: NodeId, progress: PeerProgress) -> None:
        self._progress[node], self._learned_s[node] = progress, time.monotonic()

    def save(self) -> None:
        """Writes the memory if it has changed.

        Raises:
            StorageFailure: the disk failed or is full.
        """
        if self._progress == self._saved:
            return
        nodes = {node: asdict(progress) for node, progress in sorted(self._progress.items())}
        content = json.dumps({"format": _FORMAT, "nodes": nodes}, indent=2) + "\n"
        write_durably(self._path, content.encode())
        self._saved = dict(self._progress)


def _check_no_less(node: NodeId, progress: PeerProgress, remembered: PeerProgress) -> None:
    if progress.boot < remembered.boot:
        raise LedgerError(
            Code.PEER_REGRESSED,
            f"{node} shows boot {progress.boot}, it had shown {remembered.boot}",
        )
    if progress.height < remembered.height:
        raise LedgerError(
            Code.PEER_REGRESSED,
            f"{node} shows height {progress.height}, it had acknowledged {remembered.height}",
        )
    if progress.signed_size is None or remembered.signed_size is None:
        return
    if progress.signed_size < remembered.signed_size:
        raise LedgerError(
            Code.PEER_REGRESSED,
            f"{node} shows a signed head of size {progress.signed_size}, "
            f"it had signed one of size {remembered.signed_size}",
        )
    if (
        progress.signed_size == remembered.signed_size
        and progress.signed_root != remembered.signed_root
    ):
        raise LedgerError(
            Code.PEER_REGRESSED, f"{node} shows another signed head of size {progress.signed_size}"
        )

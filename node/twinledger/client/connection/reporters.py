"""The members that have told a client of protocol 3, in a file that outlasts its process.

Without the file, a client that restarts and reaches only a liar would believe that no series is
private. Each line is a chain id and a member. Lines are only appended, so processes need no lock.
"""

import logging
import os
from collections.abc import Collection
from functools import lru_cache
from pathlib import Path
from typing import Final

_SUFFIX: Final = ".protocol"

_logger = logging.getLogger(__name__)


class Reporters:
    """The members whose nodes have said that protocol 3 is agreed."""

    def __init__(self) -> None:
        self.members: set[str] = set()
        self._files: list[tuple[Path, str]] = []
        self.warns: bool = True
        """Whether a file that cannot be written puts samples at risk."""

    def keep_beside(
        self, path: Path, chain_id: bytes, askable: Collection[str], *, discovers: bool = True
    ) -> None:
        """Recalls the members in the file beside `path`, and notes new ones there.

        A client that `discovers` no nodes recalls only the `askable` members. A file that cannot be
        read may name any of those.
        """
        file, prefix = path.with_name(path.name + _SUFFIX), f"{chain_id.hex()} "
        try:
            lines = map(str.strip, file.read_text("utf-8-sig", "replace").splitlines())
            saved = {each.removeprefix(prefix) for each in lines if each.startswith(prefix)}
        except OSError:
            saved = {*askable} if os.path.exists(file) else set()  # noqa: PTH110 - never raises
        self._files.append((file, prefix))
        for member in self.members - saved:
            self._save(file, prefix, member)
        self.members |= saved if discovers else saved.intersection(askable)

    def add(self, member: str) -> None:
        """Notes a member. It is on the disk before the client acts on its word."""
        if member not in self.members:
            self.members.add(member)
            for file, prefix in self._files:
                self._save(file, prefix, member)

    def _save(self, path: Path, prefix: str, member: str) -> None:
        try:
            with path.open("ab", buffering=0) as file:
                file.write(f"\n{prefix}{member}\n".encode())  # the last line may be torn
                os.fsync(file.fileno())
        except OSError as error:
            if self.warns:
                _warn_once(path, error.strerror)


@lru_cache(64)
def _warn_once(path: Path, reason: str | None) -> None:
    _logger.warning(
        "cannot write %s: %s. Make it writable, or set TWINLEDGER_EXPECT_PROTOCOL_3=1,"
        " so that a lying node gets no private samples after a restart.",
        path,
        reason,
    )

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

from twinledger.files import platform

_SUFFIX: Final = ".protocol"

_logger = logging.getLogger(__name__)


class Reporters:
    """The members whose nodes have said that protocol 3 is agreed."""

    def __init__(self) -> None:
        self.members: set[str] = set()
        self._prefix = ""
        self._files: list[Path] = []
        self._problem = ""

    def keep_beside(
        self, path: Path, chain_id: bytes, askable: Collection[str], *, discovers: bool = True
    ) -> None:
        """Recalls the members noted beside `path` or a link's target, and notes new ones there.

        A client that is limited to one `askable` member recalls no other, or it could never write.
        """
        self._prefix, saved = f"{chain_id.hex()} ", set[str]()
        for each in {path.parent.resolve() / path.name, path.resolve()}:
            self._files.append(each.with_name(each.name + _SUFFIX))
            saved |= self._read(self._files[-1], askable)
        for member in self.members:
            self._save(member)
        self.members |= saved if discovers or len(askable) > 1 else saved.intersection(askable)

    def add(self, member: str) -> None:
        """Notes a member. It is on the disk before the client acts on its word."""
        if member not in self.members:
            self.members.add(member)
            self._save(member)

    @property
    def is_unsaved(self) -> bool:
        """Whether there are files, and none took the newest member."""
        return bool(self._problem)

    def warn(self) -> None:
        """Says why it `is_unsaved`, once in a process."""
        _warn_once(self._problem)

    def _read(self, file: Path, askable: Collection[str]) -> set[str]:
        try:
            lines = map(str.strip, file.read_text("utf-8-sig", "replace").splitlines())
        except OSError:  # it may name any member
            return {*askable} if os.path.exists(file) else set()  # noqa: PTH110 - never raises
        return {each.removeprefix(self._prefix) for each in lines if each.startswith(self._prefix)}

    def _save(self, member: str) -> None:
        problems = [self._append(each, member) for each in self._files]
        self._problem = problems[0] if problems and all(problems) else ""

    def _append(self, path: Path, member: str) -> str:
        try:
            if member not in self._read(path, ()):
                with path.open("ab") as file:
                    file.write(f"\n{self._prefix}{member}\n".encode())  # the last line may be torn
                    file.flush()
                    platform.sync(file.fileno())
                platform.sync_directory(path.parent)
        except OSError as error:
            return f"{path}: {error.strerror}"
        return ""


@lru_cache(64)
def _warn_once(problem: str) -> None:
    _logger.warning(
        "cannot write %s. Make it writable, or set TWINLEDGER_EXPECT_PROTOCOL_3=1,"
        " so that a lying node gets no private samples after a restart.",
        problem,
    )

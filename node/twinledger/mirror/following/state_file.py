"""A state that was downloaded from the node, and waits to be copied into the database.

The database takes a state far more slowly than the node sends it, and the node cannot send the same
state twice. From a file, the copy needs no node, and continues after a failure or a kill. The file
is not trusted: the copy is checked against a state root.

    state-copy/partial               being downloaded
    state-copy/EPOCH-HEIGHT          whole: compressed messages, each after its length
    state-copy/begun                 the database has no records but the first ones of that state
"""

import asyncio
import shutil
import struct
import zlib
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import IO, Final

from google.protobuf.message import DecodeError

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files import paths, platform
from twinledger.system.files.user_files import errors_naming
from twinledger.v1.mirror_service_pb2 import StreamStateResponse

_LENGTH: Final = struct.Struct(">I")


class StateFile:
    """The one downloaded state of a mirror's folder."""

    def __init__(self, folder: Path, epoch: int) -> None:
        """A state of another epoch does not count, as a recovery may have cut its block off."""
        self._folder = folder / "state-copy"
        self._prefix = f"{epoch}-"

    @property
    def height(self) -> int | None:
        """The height of the state; None if there is no whole one."""
        names = (
            path.name.removeprefix(self._prefix) for path in self._folder.glob(f"{self._prefix}*")
        )
        return next((int(name) for name in names if name.isdecimal()), None)

    @property
    def is_begun(self) -> bool:
        """Whether the database has begun to take its records."""
        return paths.exists(self._folder / "begun")

    def discard(self) -> None:
        """Removes the files."""
        shutil.rmtree(self._folder, ignore_errors=True)

    async def download(self, height: int, messages: AsyncIterator[StreamStateResponse]) -> None:
        """Stores a state in place of an earlier one.

        Raises:
            LedgerError: DISK_FULL if it needs over half of the free space; an error of `messages`.
        """
        self.discard()
        partial = self._folder / "partial"
        try:
            with errors_naming(self._folder, Code.DISK_FULL):
                self._folder.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                self._folder.mkdir(mode=0o700)
                with partial.open("wb") as file:
                    async for message in messages:
                        await asyncio.to_thread(self._append, file, message)
                    await asyncio.to_thread(platform.sync, file.fileno())
                partial.rename(self._folder / f"{self._prefix}{height}")
        except BaseException:
            self.discard()
            raise

    def records(self) -> Iterator[tuple[bytes, bytes]]:
        """Yields the records, to a database that has no others; raises DISK_FAILED."""
        path = self._folder / f"{self._prefix}{self.height}"
        with errors_naming(path, Code.DISK_FAILED), path.open("rb") as file:
            (self._folder / "begun").touch()
            try:
                while length := file.read(_LENGTH.size):
                    raw = zlib.decompress(file.read(*_LENGTH.unpack(length)))
                    for record in StreamStateResponse.FromString(raw).records:
                        yield record.key, record.value
            except struct.error, zlib.error, DecodeError:
                raise LedgerError(Code.DISK_FAILED, f"{path} is damaged") from None

    def _append(self, file: IO[bytes], message: StreamStateResponse) -> None:
        if file.tell() >= shutil.disk_usage(self._folder).free:
            raise LedgerError(Code.DISK_FULL, f"{self._folder} has no room for the state")
        packed = zlib.compress(message.SerializeToString(), 1)
        file.write(_LENGTH.pack(len(packed)) + packed)
        file.flush()

"""The reason why the node last stopped, which `node status` reads while the node is down.

The file is overwritten in blocks that it already owns, so a node that stops because the disk is
full can still record that. It is only advice: a torn file counts as absent.
"""

import json
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final, Self

from twinledger.server.storage.disk.durable_file import write_durably
from twinledger.server.storage.disk.failure import as_storage_failure
from twinledger.system.files import paths, platform

_FILE_BYTES: Final = 8192
_TEXT_CHARACTERS: Final = 400
"""Per text field: three fields fit into the file even with worst-case escaping."""


@dataclass(frozen=True, slots=True)
class LastExit:
    """How one run of the node ended."""

    code: str
    """STOPPED for a requested stop, otherwise the code of the error."""
    sentence: str
    next_step: str
    exit_code: int
    time_us: int
    """Microseconds since 1970."""
    needs_replacement: bool = False
    """Whether the data is damaged so that only a new node helps."""

    def shortened(self) -> Self:
        """Returns a copy whose texts are certain to fit into the file."""
        return type(self)(
            self.code[:_TEXT_CHARACTERS],
            self.sentence[:_TEXT_CHARACTERS],
            self.next_step[:_TEXT_CHARACTERS],
            self.exit_code,
            self.time_us,
            self.needs_replacement,
        )


def prepare_last_exit(path: Path) -> None:
    """Allocates the file while there is space.

    Raises:
        StorageFailure: the disk failed or is full.
    """
    write_durably(path, b"\n".rjust(_FILE_BYTES))


def write_last_exit(path: Path, last_exit: LastExit) -> None:
    """Records how this run ends; that needs no disk space, unless the file was deleted.

    Raises:
        StorageFailure: the disk failed or is full.
    """
    text = json.dumps(asdict(last_exit.shortened()), indent=2, ensure_ascii=False)
    with as_storage_failure(f"find {path.name}"):
        if not paths.exists(path):  # deleting it must not turn a clean stop into a disk failure
            prepare_last_exit(path)
    with as_storage_failure(f"write {path.name}"), path.open("r+b") as file:
        file.write(text.encode(errors="replace").ljust(_FILE_BYTES - 1) + b"\n")
        file.flush()
        platform.sync(file.fileno())


def read_last_exit(path: Path) -> LastExit | None:
    """Returns how the last run ended; None when there was none or its record was torn."""
    try:
        fields = json.loads(path.read_bytes())
        return LastExit(**{name: fields[name] for name in LastExit.__slots__})
    except FileNotFoundError, ValueError, KeyError, TypeError:
        return None

"""The log of access: who read, exported or signed what, as JSON lines without values.

Every part of the mirror calls `record`, which only queues a line. A thread writes and rotates the
file, so a slow or full disk holds up no request. Lines that are lost are counted and reported.
Signatures are also written to files of their own, out of which no flood of reads can push them.

The file is logging's `RotatingFileHandler`. Its `QueueListener` is not used: it would write and
flush each line by itself, keep no room for signatures, and count no lost lines.
"""

import json
import logging
import os
import threading
from collections import deque
from collections.abc import Iterable, Mapping, MutableMapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from io import TextIOWrapper
from logging.handlers import RotatingFileHandler
from pathlib import Path
from typing import Any, Final, Self

from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.escapes import escape_twin_id
from twinledger.core.ledger.untrusted import shortened
from twinledger.system.files.user_files import errors_naming
from twinledger.v1.operation_pb2 import Operation

ACCESS_FILE: Final = "access.jsonl"
"""The default name of the file, in the mirror's folder."""
FORMAT: Final = 1
FILE_BYTES_MAX = 64 << 20
OLD_FILES_MAX = 15
WAITING_MAX = 20_000
"""The most lines that wait for the disk. Signatures may take as many places again."""
LINE_BYTES_MAX: Final = 4096
SIGNED: Final = "signed"
_NOTES: Final = "twinledger.access"
_LISTED_MAX: Final = 20
_NAME_LENGTH_MAX: Final = 200
_REST_S: Final = 0.05
"""The least time between two writes, so that under load the thread does not wake for each line."""

logger: Final = logging.getLogger("twinledger.access")
logger.propagate = False
logger.setLevel(logging.WARNING)  # off, until an `AccessLog` is open
_ordinary_logger = logging.getLogger(__name__)


def is_on() -> bool:
    """Returns whether anything keeps the lines."""
    return logger.isEnabledFor(logging.INFO)


def record(action: str, **fields: object) -> None:
    """Logs one access. The fields name things, and never hold their values; None is left out."""
    logger.info(action, extra={"access": fields})


def note(scope: MutableMapping[str, Any], **fields: object) -> None:
    """Adds fields to the line that a request will get; `action` replaces the usual one."""
    scope.setdefault(_NOTES, {}).update(fields)


def notes_in(scope: Mapping[str, Any]) -> Mapping[str, object]:
    """Returns what was noted of a request."""
    notes: Mapping[str, object] = scope.get(_NOTES, {})
    return notes


def address_in(scope: Mapping[str, Any]) -> str | None:
    """Returns the address of a request's sender; None if it is unknown, or the log is off."""
    address: str | None = scope.get(_NOTES, {}).get("address")
    return address


def listed(names: Iterable[str]) -> list[str] | None:
    """Returns different names for a field, of bounded size; None if there are none."""
    different = [shortened(name, _NAME_LENGTH_MAX) for name in dict.fromkeys(names)]
    rest = len(different) - _LISTED_MAX
    if rest > 0:
        return [*different[:_LISTED_MAX], f"and {rest} more"]
    return different or None


def listed_twins(names: Iterable[str]) -> list[str] | None:
    """Returns the `listed` ids of twins with these names, leaving out impossible names."""
    twin_ids = []
    for name in dict.fromkeys(filter(None, names)):
        with suppress_codes(Code.BAD_TWIN_ID):
            twin_ids.append(escape_twin_id(name))
    return listed(twin_ids)


def subjects_of(operations: Sequence[Operation]) -> dict[str, object]:
    """Returns the fields that name the kinds of `operations`, and their twins."""
    kinds = [operation.WhichOneof("kind") or "" for operation in operations]
    parts = [
        getattr(operation, kind, None) for operation, kind in zip(operations, kinds, strict=True)
    ]
    twins = (getattr(part, "source_id", "") or getattr(part, "twin_id", "") for part in parts)
    return {"operations": listed(kinds), "twins": listed_twins(twins)}


def _line(created_s: float, action: str, fields: dict[str, object]) -> str:
    time = datetime.fromtimestamp(created_s, UTC).isoformat(timespec="milliseconds")
    given = {name: value for name, value in fields.items() if value is not None}
    content: dict[str, Any] = {"format": FORMAT, "time": time, "action": action} | given
    while len(line := json.dumps(content, default=str)) >= LINE_BYTES_MAX:
        longest = max(content, key=lambda name: len(json.dumps(content[name], default=str)))
        whole = content[longest] if isinstance(content[longest], list) else str(content[longest])
        content |= {longest: whole[: len(whole) // 2], "shortened": True}
    return line


class _File(RotatingFileHandler):
    """A rotating file that only its owner may read, and that raises its errors."""

    def _open(self) -> TextIOWrapper:
        descriptor = os.open(self.baseFilename, os.O_RDWR | os.O_APPEND | os.O_CREAT, 0o600)
        with suppress(OSError):  # a full disk may have cut the last line short
            size = os.fstat(descriptor).st_size
            if size and os.pread(descriptor, 1, size - 1) != b"\n":
                os.write(descriptor, b"\n")
        return os.fdopen(descriptor, "a", encoding="ascii")

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802, ARG002 - the base's
        self._let_go()
        raise  # noqa: PLE0704 - logging calls it while it handles the error

    def write(self, text: str) -> None:
        """Appends lines, to a new file if the old one was moved or deleted. Raises OSError."""
        is_same = False
        with suppress(OSError):
            named = Path(self.baseFilename).stat()
            is_same = bool(self.stream and os.path.samestat(named, os.fstat(self.stream.fileno())))
        if not is_same:
            self._let_go()
        self.emit(logging.makeLogRecord({"msg": text}))

    def _let_go(self) -> None:
        stream, self.stream = self.stream, None
        if stream is not None:
            with suppress(OSError):
                stream.close()


class AccessLog(logging.Handler):
    """Writes what is recorded to a file, until its `with` ends. Any thread may use it."""

    def __init__(self, path: Path) -> None:
        """Opens the file, or raises CONFIG_INVALID."""
        with errors_naming(path):
            self._file = _File(path, maxBytes=FILE_BYTES_MAX, backupCount=OLD_FILES_MAX)
        self._signatures: _File | None = None
        if (real := path.resolve()).is_file():  # a pipe does not rotate
            beside = real.with_name(f"{real.stem}.{SIGNED}{real.suffix}")
            self._signatures = _File(beside, "a", FILE_BYTES_MAX, OLD_FILES_MAX, delay=True)
        super().__init__()
        self._waiting: deque[tuple[float, str, dict[str, object]]] = deque()
        self._has_work = threading.Event()
        self._is_ending = threading.Event()
        self._thread = threading.Thread(target=self._keep_writing, name="access log", daemon=True)
        self._overflowed = self._unwritten = self._announced = 0
        self._reason = ""

    @property
    def lost(self) -> int:
        """The number of lines since the start that are not in the file."""
        return self._overflowed + self._unwritten

    @property
    def problem(self) -> str | None:
        """A sentence if lines were lost since the start; else None."""
        text = f"The log of access lacks {self.lost:,} of its lines: {self._reason}."
        return text if self.lost else None

    def __enter__(self) -> Self:
        self._thread.start()
        logger.addHandler(self)
        logger.setLevel(logging.INFO)
        return self

    def __exit__(self, *_error: object) -> None:
        logger.setLevel(logging.WARNING)
        logger.removeHandler(self)
        self._is_ending.set()
        self._has_work.set()
        self._thread.join()
        self._file.close()
        if self._signatures:
            self._signatures.close()

    def emit(self, record: logging.LogRecord) -> None:
        """Queues a line, unless too many wait."""
        if len(self._waiting) >= WAITING_MAX * (2 if record.msg == SIGNED else 1):
            self._reason = "its disk is too slow"
            self._overflowed += 1
            return
        self._waiting.append((record.created, record.msg, getattr(record, "access", {})))
        if not self._has_work.is_set():
            self._has_work.set()

    def _keep_writing(self) -> None:
        has_failed = False
        while self._waiting or not self._is_ending.is_set():
            if not self._is_ending.is_set():
                self._has_work.wait()
            self._has_work.clear()
            entries = [self._waiting.popleft() for _ in range(len(self._waiting))]
            if not entries:
                continue
            lines = [_line(*entry) for entry in entries]
            lost = self.lost
            signed = [
                line for line, entry in zip(lines, entries, strict=True) if entry[1] == SIGNED
            ]
            if lost > self._announced:
                lines.insert(0, _line(entries[0][0], "lost", {"lines": lost - self._announced}))
            is_copied = not signed or self._write(self._signatures, signed)
            if not self._write(self._file, lines):
                self._unwritten += len(entries)
            elif is_copied:
                self._announced, has_failed = lost, False
            else:
                self._announced, self._unwritten = lost, self._unwritten + len(signed)
            if self.lost > lost and not has_failed:
                has_failed = True
                _ordinary_logger.warning("%s", self.problem)
            self._is_ending.wait(_REST_S)

    def _write(self, file: _File | None, lines: list[str]) -> bool:
        """Returns False if the file refuses the lines."""
        if file is not None:
            try:
                file.write("\n".join(lines))
            except OSError as error:
                self._reason = f"{file.baseFilename}: {error.strerror}"
                return False
        return True

"""The file in which a running mirror reports its address and its phase, for `mirror status`.

The mirror holds a lock on it, which ends with the process however that ends. So the file of a
killed mirror misleads nobody, and two mirrors cannot run in one folder.
"""

import fcntl
import json
import os
import re
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Final, Self

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.following.progress import (
    OutputReport,
    Phase,
    Progress,
    TriggerReport,
    WebhookReport,
)
from twinledger.system.files.user_files import errors_naming

FILE_NAME: Final = "status.json"
_SIZE: Final = 32_768
"""It is padded to this size and overwritten in place, which works on a full disk too."""
_ERROR_LENGTH_MAX: Final = 300


@dataclass(frozen=True, slots=True)
class RunningStatus:
    """A running mirror's report on itself; `error` is the reason why it or its lake waits."""

    url: str
    pid: int
    phase: str = Phase.STARTING
    error: str | None = None
    triggers: TriggerReport | None = None
    outputs: OutputReport | None = None
    member: str | None = None


class StatusFile:
    """The file as its mirror writes it."""

    def __init__(self, folder: Path, url: str, member: str | None = None) -> None:
        """Makes the folder and the file; raises DATABASE_IN_USE or CONFIG_INVALID."""
        self._path = folder / FILE_NAME
        self._url, self._member = url, member
        with errors_naming(folder):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._descriptor = self._open()
        self._written: RunningStatus | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        os.close(self._descriptor)

    def report(
        self,
        progress: Progress,
        triggers: TriggerReport | None = None,
        outputs: OutputReport | None = None,
    ) -> None:
        """Writes the report if it has changed, or the file was deleted; raises CONFIG_INVALID."""
        error = progress.error.summary[:_ERROR_LENGTH_MAX] if progress.error else None
        problems = (
            status.problem
            for status in (progress.lake, progress.tables, progress.episodes)
            if status
        )
        briefs = (_brief(problem, 2 * _ERROR_LENGTH_MAX) for problem in problems)
        error = error or " ".join(filter(None, briefs)) or _brief(progress.retention_problem)
        triggers = triggers and replace(triggers, problem=_brief(triggers.problem))
        outputs = outputs and OutputReport(
            tuple(
                replace(webhook, problem=_brief(webhook.problem)) for webhook in outputs.webhooks
            ),
            _brief(outputs.file_problem, 2 * _ERROR_LENGTH_MAX),
            outputs.lost_lines,
            _brief(outputs.log_problem),
            outputs.public_url,
            _brief(outputs.public_problem, 2 * _ERROR_LENGTH_MAX),
        )
        running = RunningStatus(
            self._url, os.getpid(), progress.phase, error, triggers, outputs, self._member
        )
        with errors_naming(self._path):
            if not os.fstat(self._descriptor).st_nlink and self._path.parent.is_dir():
                deleted = self._descriptor
                self._descriptor = self._open()
                self._written = None
                os.close(deleted)
            if running != self._written:
                os.pwrite(self._descriptor, json.dumps(asdict(running)).ljust(_SIZE).encode(), 0)
                self._written = running

    def _open(self) -> int:
        descriptor = os.open(self._path, os.O_RDWR | os.O_CREAT, 0o600)
        try:
            fcntl.lockf(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(descriptor)
            detail = f"another mirror runs in {self._path.parent}"
            raise LedgerError(Code.DATABASE_IN_USE, detail) from None
        return descriptor


def _brief(problem: str | None, length_max: int = _ERROR_LENGTH_MAX) -> str | None:
    """Returns a text that takes at most twice its length in JSON."""
    return problem and re.sub("[^ -~]", "?", problem[:length_max])


def read_running(folder: Path) -> RunningStatus | None:
    """Returns the report of the mirror that runs in a folder, or None; raises CONFIG_INVALID."""
    path = folder / FILE_NAME
    with errors_naming(path), suppress(FileNotFoundError), path.open("rb") as file:
        try:
            os.lockf(file.fileno(), os.F_TEST, 0)  # unlike taking it, this bars no starting mirror
        except BlockingIOError, PermissionError:
            content = file.read(_SIZE)
            return _parse(content) if content else None
    return None


def _parse(content: bytes) -> RunningStatus:
    fields = json.loads(content)
    triggers = fields.pop("triggers", None)
    if outputs := fields.pop("outputs", None):
        webhooks = tuple(WebhookReport(**report) for report in outputs.pop("webhooks"))
        outputs = OutputReport(webhooks, **outputs)
    return RunningStatus(**fields, triggers=triggers and TriggerReport(**triggers), outputs=outputs)

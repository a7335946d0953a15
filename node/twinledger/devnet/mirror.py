"""Starts and finds a devnet's mirror, which follows the default member's node as its admin.

It has no file of its process id: it works in its folder, which psutil reports even after a move.
"""

import http.client
import os
import time
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.devnet.creation import HOST, free_ports
from twinledger.devnet.layout import Layout
from twinledger.devnet.process import Process, log_tail, running_commands, start_detached
from twinledger.portal.web import owner
from twinledger.system.files.user_files import errors_naming, read_file, replace_file

NAME: Final = "mirror"
VARIABLE: Final = "TWINLEDGER_DEVNET_MIRROR"
"""The variable that, set to 0, makes `devnet up` start no mirror."""
OPEN_VARIABLE: Final = "TWINLEDGER_DEVNET_OPEN"
"""The variable that, set to 1, makes a devnet's mirror demand no login."""

_PROGRAM: Final = ("-m", "twinledger.cli", "mirror", "run")
_POLL_SECONDS: Final = 0.1


def is_wanted_open() -> bool:
    """Returns whether the user has asked for a mirror that demands no login."""
    return os.environ.get(OPEN_VARIABLE) == "1"


@dataclass(frozen=True, slots=True)
class MirrorProcess:
    """The mirror of the devnet in `devnet`, which may or may not be running."""

    devnet: Path
    member: str = ""
    """The member of a further mirror."""

    @property
    def folder(self) -> Path:
        """The folder of its database and its log."""
        return self.devnet / (f"{NAME}-{self.member}" if self.member else NAME)

    @property
    def log(self) -> Path:
        """Its log file, over all its runs."""
        return self.folder / "mirror.log"

    def find(self) -> Process | None:
        """Returns its process; None when it is not running."""
        folder = self.folder.resolve()
        return next((process for process, cwd in running_commands(_PROGRAM) if cwd == folder), None)

    def url(self) -> str | None:
        """Returns the address of its explorer; None when it is not running."""
        return f"http://{self._address()}" if self.find() else None

    def is_open(self) -> bool:
        """Returns whether it runs, and is seen to serve without a login."""
        return self.find() is not None and self._status_of("/login") == http.HTTPStatus.SEE_OTHER

    def token(self) -> str:
        """Returns the token of the devnet's owner, or raises CONFIG_INVALID."""
        return owner.token_in(self.folder)

    def forget_token(self) -> None:
        """Makes the mirror take a new token at its next start."""
        (self.folder / owner.TOKEN_FILE).unlink(missing_ok=True)

    def headers(self) -> dict[str, str]:
        """Returns the headers with which a program asks it as the devnet's owner."""
        return {"Authorization": f"Bearer {self.token()}"}

    def link(self, page: str = "/") -> str:
        """Returns the address that logs a browser in and shows a page, once it was started."""
        return owner.link(f"http://{self._address()}", self.token(), page)

    def start(self, layout: Layout) -> None:
        """Starts it, unless it runs, and returns at once."""
        if self.find():
            return
        with errors_naming(self.folder):
            self.folder.mkdir(mode=0o700, exist_ok=True)
        node = layout.node_of(self.member or layout.default_member)
        arguments = [*_PROGRAM, "--devnet", str(self.devnet), "--node", node.client_address]
        arguments += ["--dir", str(self.folder), "--listen", self._address(), "--sign"]
        if self.member:
            arguments += ["--as", f"{self.member}/admin"]
        start_detached(arguments, self.log, cwd=self.folder)

    def wait(self, timeout_seconds: float, *, caught_up: bool = False) -> str:
        """Waits until it serves, or also has its node's blocks; returns its explorer's address.

        Raises:
            LedgerError: CONNECTION_LOST, with the end of its log, if it stopped or is late.
        """
        deadline = time.monotonic() + timeout_seconds
        # Python on macOS executes itself again as it starts, and one search can miss it then.
        while (url := self.url() or self.url()) and time.monotonic() < deadline:
            if self._status_of("/readyz" if caught_up else "/healthz") == http.HTTPStatus.OK:
                return url
            time.sleep(_POLL_SECONDS)
        problem = f"was not ready within {timeout_seconds:g} s" if url else "stopped"
        detail = f"the mirror {problem}; its log {self.log} ends: {log_tail(self.log).strip()}"
        raise LedgerError(Code.CONNECTION_LOST, detail)

    def _address(self) -> str:
        """Returns HOST:PORT. The port is chosen once, so that bookmarks outlast a restart."""
        file = self.folder / "address"
        if not file.exists():
            replace_file(file, f"{HOST}:{free_ports(1)[0]}\n".encode())
        return read_file(file, Code.CONFIG_INVALID).decode(errors="replace").strip()

    def _status_of(self, path: str) -> int | None:
        """Returns the status that a stranger gets; None without an answer."""
        try:
            with closing(http.client.HTTPConnection(self._address(), timeout=5)) as connection:
                connection.request("GET", path)
                return connection.getresponse().status
        except OSError, http.client.HTTPException:
            return None

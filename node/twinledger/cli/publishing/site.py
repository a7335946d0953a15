"""Loads the settings of a mirror's public pages, and finds out whether the pages are served."""

import shlex
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Self

from twinledger.cli.mirror.asking import mirror_reader
from twinledger.cli.mirror.options import DEFAULT_FOLDER, Files, source_of
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.connection import Connection
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.records import TwinRecord
from twinledger.mirror.following.progress import OutputReport
from twinledger.mirror.following.status_file import read_running
from twinledger.mirror.operating.reader import MirrorReader
from twinledger.mirror.reading.view import View
from twinledger.portal.public import addresses, settings
from twinledger.portal.public.content import has_page
from twinledger.portal.public.settings import PublicSettings

_POLL_SECONDS: Final = 0.1
_NOTICE_SECONDS: Final = 3.5
"""Until then, a mirror's report may be about the previous settings."""
_START_SECONDS: Final = 20.0


@dataclass(frozen=True, slots=True)
class Site:
    """The public pages of a mirror whose company is the user's.

    Attributes:
        stored: The content of the settings file; None if there is none yet.
    """

    connection: Connection
    files: Files
    company: str
    stored: PublicSettings | None

    @classmethod
    def open(cls, connection: Connection, files: Files) -> Self:
        """Reads the settings, without a node or the database.

        Raises:
            LedgerError: CONFIG_INVALID, also for another company's or another ledger's mirror.
        """
        company = source_of(connection).identity.member
        devnet = connection.target.devnet
        if not files.folder.is_dir():
            advice = "name your mirror's folder with --dir"
            if devnet:
                advice = f"`{next_command(Step.START_DEVNET, devnet=devnet.path)}` starts a mirror"
            raise LedgerError(Code.CONFIG_INVALID, f"there is no folder {files.folder}; {advice}")
        site = cls(connection, files, company, settings.read(files.folder / settings.FILE_NAME))
        if site.stored and site.stored.chain_id != connection.target.trusted.chain_id.hex():
            raise LedgerError(Code.CONFIG_INVALID, f"{site.path} belongs to another ledger")
        running = read_running(files.folder)
        owners = [running and running.member, site.stored and site.stored.company]
        if devnet and site._is_of_devnet and not any(owners):
            owners = [devnet.default_member]
        if other := next((owner for owner in owners if owner and owner != company), None):
            detail = f"the mirror in {files.folder} publishes only for {other}, not for {company}"
            raise LedgerError(Code.CONFIG_INVALID, f"{detail}; name your own with --dir")
        return site

    @property
    def path(self) -> Path:
        """The settings file."""
        return self.files.folder / settings.FILE_NAME

    @property
    def _is_of_devnet(self) -> bool:
        devnet = self.connection.target.devnet
        return bool(
            devnet and (devnet.path / DEFAULT_FOLDER).resolve() == self.files.folder.resolve()
        )

    def step(self, step: Step, **values: object) -> str:
        """Returns a command for this mirror, in backticks."""
        is_default = self._is_of_devnet or (
            not self.connection.target.devnet and self.files.folder == Path.cwd() / DEFAULT_FOLDER
        )
        folder = "" if is_default else f" --dir {shlex.quote(str(self.files.folder))}"
        return f"`{next_command(step, **values)}{folder}`"

    def stored_or_new(self) -> PublicSettings:
        """Returns the settings. New ones have a new secret, and on a devnet a free port."""
        if self.stored:
            return self.stored
        listen = settings.DEFAULT_LISTEN
        if self.connection.target.devnet:
            from twinledger.devnet.creation import HOST, free_ports  # needs the extra `node`

            listen = f"{HOST}:{free_ports(1)[0]}"
        return PublicSettings.new(self.connection.target.trusted.chain_id, self.company, listen)

    def save(self, new: PublicSettings) -> list[str]:
        """Writes the settings. Returns a warning if that made their secret."""
        settings.replace(self.path, self.stored, new)
        warning = (
            f"Back up {self.path}: it has a new secret, without which no printed label works. If"
            " you have printed labels before, restore their file instead."
        )
        return [] if self.stored else [warning]

    @contextmanager
    def reader(self) -> Iterator[MirrorReader]:
        """Yields the mirror's database. Raises BAD_REQUEST if twins may be hidden from the user."""
        with mirror_reader(self.connection, self.files) as mirror:
            if not mirror.ask(lambda view: view.visibility.sees_all):
                detail = (
                    f"only an admin or auditor manages public pages; {mirror.identity} is neither"
                )
                raise LedgerError(Code.BAD_REQUEST, detail)
            yield mirror

    def require_page(self, view: View, twin_id: str) -> tuple[PublicSettings, TwinRecord]:
        """Returns the settings and a published twin; raises TWIN_NOT_FOUND or BAD_REQUEST."""
        twin = view.twin(twin_id)
        stored = self.stored
        if stored and stored.publication_of(twin):
            return stored, twin
        if stored and has_page(view, stored, twin):
            detail = f"{twin_id} gets no new label: {self.unpublished_because(twin)}"
            raise LedgerError(Code.BAD_REQUEST, f"{detail}. A printed one still works")
        raise self.no_page(twin)

    def no_page(self, twin: TwinRecord) -> LedgerError:
        """Returns the error for a twin without a page."""
        detail = f"{twin.twin_id} has no public page: {self.unpublished_because(twin)}"
        return LedgerError(Code.BAD_REQUEST, detail)

    def unpublished_because(self, twin: TwinRecord) -> str:
        """Returns why the company publishes no value of a twin, with the next step."""
        if self.stored and twin.twin_id in self.stored.withdrawn:
            return (
                f"it was withdrawn; {self.step(Step.RESTORE_PAGE, twin=twin.twin_id)} undoes that"
            )
        if twin.owner != self.company:
            return f"it belongs to {twin.owner}, and only its owner can publish it"
        if twin.model:
            return f"its model is not published; see {self.step(Step.PUBLISH, model=twin.model)}"
        return "it has no model, and only the twins of a model can be published"

    def serving_problem(self, current: PublicSettings, *, is_new: bool = False) -> str | None:
        """Returns why no page is served, and what to do; None if the mirror reports that they are.

        If the settings are new, it gives the mirror time to act on them.
        """
        started = time.monotonic()
        while running := read_running(self.files.folder):
            outputs = running.outputs or OutputReport()
            waited = time.monotonic() - started
            is_served = outputs.public_url == current.base_url
            is_moved = self.stored is not None and _port_of(self.stored) != _port_of(current)
            is_current = not is_new or waited > _NOTICE_SECONDS
            if is_served and (is_current or not is_moved):
                return None
            if outputs.public_problem and is_current:
                return outputs.public_problem
            if not is_new or waited > _START_SECONDS:
                return "No page is served yet. If that lasts, look at the mirror's log."
            time.sleep(_POLL_SECONDS)
        step = next_command(Step.RUN_MIRROR, folder=self.files.folder)
        if self._is_of_devnet:
            step = next_command(Step.START_DEVNET, devnet=self.files.folder.parent)
        return f"No page is served while the mirror is stopped. Start it as usual, or: `{step}`"


def address_warnings(site: Site, current: PublicSettings) -> list[str]:
    """Returns a warning if the address is unfit for a label."""
    url = current.base_url
    step = site.step(Step.SET_PUBLIC_URL)
    if addresses.is_local(url):
        fault = "opens only on this machine, not on a phone"
    elif url.startswith("http://"):
        fault = "is not https, so anybody on the way can change a page and its Verify"
    else:
        return []
    return [f"{url} {fault}. Before you print labels, set an address to keep for years: {step}"]


def _port_of(current: PublicSettings) -> tuple[object, ...]:
    return current.listen, current.tls_certificate, current.tls_key

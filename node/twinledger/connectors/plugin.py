"""The interface of a connector's plug-in: settings, check and run.

``docs/plugins.md`` shows a small one. `twinledger connect` loads all connectors, so a plug-in's
module imports its libraries only in the methods that use them.
"""

from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass
from functools import cache, cached_property
from pathlib import Path
from typing import Any, ClassVar

import click
from pydantic import ConfigDict, Field

from twinledger.connectors.inspection import Inspection, OutboxInspection, Report
from twinledger.connectors.mapping.settings import (
    LedgerSection,
    OutboxSection,
    require_readers_kept,
)
from twinledger.connectors.outbox import Outbox
from twinledger.connectors.problems import Problem
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.credentials.identity import Identity
from twinledger.system.credentials.profile import Profile
from twinledger.system.files.settings import (
    Section,
    connector_prefix,
    read_settings,
    setting_variables,
)
from twinledger.system.plugins import CONNECTORS, Plugins, load_plugins

__all__ = ["Connector", "OutboxSettings", "Section", "Setup", "connector_of", "connectors"]


class OutboxSettings(Section):
    """The tables of every connector with an outbox. A subclass adds the connector's own."""

    ledger: LedgerSection
    outbox: OutboxSection = Field(default={}, validate_default=True)


@dataclass(frozen=True)
class Setup:
    """A connector's settings, and its ways to reach the user.

    Attributes:
        file: The settings file.
        settings: Its content, with the environment's overrides.
        load_key: Loads a key file, asking for its passphrase if it has one.
        on_problem: Tells the user that a problem has begun or ended.
        announce: Tells the user of progress, such as a subscription.
    """

    file: Path
    settings: Any
    load_key: Callable[[Path], Identity]
    on_problem: Callable[[Problem], None]
    announce: Callable[[Report], None]

    @cached_property
    def identity(self) -> Identity:
        """The key that the settings name, or else the profile's."""
        key = self.settings.ledger.key or Profile.load(self.settings.ledger.profile).key
        if key is None:
            detail = f"{self.file}: ledger.key is needed, because the profile names no key file"
            raise LedgerError(Code.CONFIG_INVALID, detail)
        return self.load_key(key)

    def outbox(self) -> Outbox:
        """Returns the outbox that `OutboxSettings` describe. Enter it with `async with`."""
        return Outbox(
            self.settings.outbox.file,
            profile=self.settings.ledger.profile,
            identity=self.identity,
            on_problem=self.on_problem,
            **self.settings.outbox.options(),
        )


class Connector(ABC):
    """A connector. A subclass needs `settings`, `table`, `check` and `run`.

    The name of its entry point is its command's name, and its docstring is that command's help.

    Attributes:
        settings: The model of its settings file.
        table: The table that only its settings have. `connect status` finds the connector by it.
        is_default: Whether it gets the settings files that show no connector's table.
        extra: The extra of twinledger that has its libraries, if it ships with twinledger.
        example: Command lines for the help.
        options: Further options of its command, for `run_task`.
    """

    settings: ClassVar[type[Section]]
    table: ClassVar[str]
    is_default: ClassVar[bool] = False
    extra: ClassVar[str] = ""
    example: ClassVar[str] = ""
    options: ClassVar[Sequence[click.Option]] = ()

    def load(self, file: Path, prefix: str) -> Section:
        """Reads a settings file, which the variables of a prefix override.

        Raises:
            LedgerError: CONFIG_INVALID, naming the key and what is wrong with it.
        """
        settings = read_settings(file, self.settings, setting_variables(prefix))
        if isinstance(settings, OutboxSettings):
            require_readers_kept(file, prefix, "outbox", settings.outbox)
        return settings

    @abstractmethod
    def check(self, setup: Setup) -> AsyncIterator[tuple[str, str | LedgerError]]:
        """Tries the settings and records nothing. Yields subjects, each with a remark or error."""

    @abstractmethod
    async def run(self, setup: Setup) -> None:
        """Records until it is cancelled."""

    def run_task(self, setup: Setup, **options: Any) -> Report:
        """Does what its own `options` ask for, in place of `run`, if the user has given any."""
        raise NotImplementedError

    def inspect(self, setup: Setup) -> Inspection:
        """Returns access to its counts and to what it has set aside, by default in its outbox."""
        return OutboxInspection(setup.settings.outbox.file)


@cache
def connectors() -> Plugins[Connector]:
    """Returns the installed connectors."""
    return load_plugins(CONNECTORS, Connector)  # type: ignore[type-abstract]


class _AnyTables(Section):
    model_config = ConfigDict(extra="allow")


def connector_of(file: Path) -> str:
    """Returns the name of the connector for which a settings file is.

    Raises:
        LedgerError: CONFIG_INVALID; PLUGIN_FAILED if it may be for a connector that failed to load.
    """
    installed = connectors().loaded
    if file.is_file():  # a pipe can be read only once
        tables = read_settings(file, _AnyTables).model_fields_set
        names = [name for name, connector in installed.items() if connector.table in tables]
        names = names or [name for name in installed if setting_variables(connector_prefix(name))]
        if len(names) > 1:
            detail = f"{file} could be for {' or '.join(names)}; keep the settings of one"
            raise LedgerError(Code.CONFIG_INVALID, detail)
        if names:
            return names[0]
    connectors().complete()
    return next(name for name, connector in installed.items() if connector.is_default)

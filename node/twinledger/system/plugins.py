"""Finds the plug-ins that installed packages declare as entry points, twinledger's own too.

``docs/plugins.md`` shows how to write one. A plug-in that fails to load stops no other.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from importlib import metadata
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import printable

FORMATS: Final = "twinledger.formats"
CONNECTORS: Final = "twinledger.connectors"
"""The two groups of entry points."""

_OWN_PACKAGE: Final = "twinledger"
_REASON_LENGTH_MAX: Final = 300


@dataclass(frozen=True)
class Plugins[Plugin]:
    """The plug-ins of one group.

    Attributes:
        loaded: The plug-ins that work, in the order of their names.
        failures: A PLUGIN_FAILED error for each of the others, by name.
    """

    loaded: Mapping[str, Plugin]
    failures: Mapping[str, LedgerError]

    def named(self, name: str) -> Plugin | None:
        """Returns the plug-in of a name, if there is one. Raises PLUGIN_FAILED if it failed."""
        if name in self.failures:
            raise self.failures[name]
        return self.loaded.get(name)

    def complete(self) -> list[Plugin]:
        """Returns every plug-in. Raises PLUGIN_FAILED if any failed."""
        if self.failures:
            reasons = "; ".join(failure.detail for failure in self.failures.values())
            raise LedgerError(Code.PLUGIN_FAILED, reasons)
        return list(self.loaded.values())


@cache
def entry_points(group: str) -> tuple[metadata.EntryPoint, ...]:
    """Returns a group's entry points in the order of their names, without loading any."""
    return tuple(sorted(metadata.entry_points(group=group), key=lambda entry: entry.name))


def load_plugins[Plugin](group: str, kind: type[Plugin]) -> Plugins[Plugin]:
    """Loads a group, whose entry points must each name an instance of `kind`."""
    loaded: dict[str, Plugin] = {}
    reasons: dict[str, str] = {}
    entries = entry_points(group)
    names = [entry.name for entry in entries]
    for entry in entries:
        if names.count(entry.name) > 1:
            packages = [_package_of(other) for other in entries if other.name == entry.name]
            reasons[entry.name] = f"{' and '.join(packages)} both have a plug-in {entry.name}"
            continue
        try:
            loaded[entry.name] = _load(entry, kind)
        except (Exception, SystemExit) as error:  # noqa: BLE001 - another package's code, reported
            cause = f"{type(error).__name__}: {error}"
            reasons[entry.name] = f"{entry.name} of the package {_package_of(entry)} raised {cause}"
    if _OWN_PACKAGE not in map(_package_of, entries):
        # This happens in a checkout that was updated, but not installed again.
        reasons[_OWN_PACKAGE] = "this installation of twinledger does not list its own plug-ins"
    failures = {
        name: LedgerError(Code.PLUGIN_FAILED, printable(reason, _REASON_LENGTH_MAX))
        for name, reason in reasons.items()
    }
    return Plugins(loaded, failures)


def _load[Plugin](entry: metadata.EntryPoint, kind: type[Plugin]) -> Plugin:
    plugin = entry.load()
    if not isinstance(plugin, kind):
        raise TypeError(f"{entry.value} is no instance of {kind.__name__}")
    return plugin


def _package_of(entry: metadata.EntryPoint) -> str:
    return entry.dist.name if entry.dist else "unknown"

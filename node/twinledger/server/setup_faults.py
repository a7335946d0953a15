"""Faults of a node's setup that do not stop its start, and would otherwise show only much later."""

import ipaddress
import os
from collections.abc import Iterable
from pathlib import Path

from twinledger.core.ledger.names import host_and_port
from twinledger.server.configuration import Configuration
from twinledger.server.listening.connections import Port
from twinledger.server.resources import Resources


def setup_warnings(resources: Resources, ports: Iterable[Port]) -> list[str]:
    """Returns a sentence for each fault. They name no path: other members may read them."""
    return loopback_warnings(resources, ports) + content_warnings(resources.configuration)


def loopback_warnings(resources: Resources, ports: Iterable[Port]) -> list[str]:
    """Warns of a public name that makes a port listen at loopback only, as Debian's hosts does.

    A loopback address that the settings spell out is meant, for a proxy or a tunnel.
    """
    listen = resources.configuration.listen
    warnings = []
    for port in ports:
        setting, address = ("peer", listen.peer) if port.for_nodes else ("client", listen.client)
        host, number = host_and_port(address)
        if all(host.is_loopback for host in port.hosts) and not names_loopback(host):
            warnings.append(
                f"{host} resolves to loopback here, so no other machine reaches the port of"
                f' {port.name}. Set {setting} = "0.0.0.0:{number}" under [listen], or correct'
                " /etc/hosts."
            )
    return warnings


def content_warnings(configuration: Configuration) -> list[str]:
    """Warns of folders for private values and files that cannot be written or made."""
    content = configuration.content
    folders = {"content.folder": content.folder, "content.keys_folder": content.keys_folder}
    faulty = " and ".join(name for name, folder in folders.items() if not is_writable(folder))
    if not faulty:
        return []
    advice = "Name writable folders under [content], and move any old ones there."
    return [f"{faulty} cannot be written, so this node keeps no private values or files. {advice}"]


def is_writable(folder: Path) -> bool:
    """Returns whether this process can write into a folder, after creating it if it is absent."""
    existing = next(path for path in (folder, *folder.parents) if os.path.lexists(path))
    return os.path.isdir(existing) and os.access(existing, os.W_OK | os.X_OK)  # noqa: PTH112 - never raises


def names_loopback(host: str) -> bool:
    """Returns whether a host is loopback on every machine, whatever /etc/hosts says."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host.lower().rstrip(".").rpartition(".")[2] in ("localhost", "ip6-localhost")

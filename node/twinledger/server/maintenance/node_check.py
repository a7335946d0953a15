"""Tests a node's setup before it starts. It changes nothing: the stores are opened as a copy."""

import ctypes
import resource
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.keys import check_library
from twinledger.server.clock import machine_us
from twinledger.server.configuration import Configuration, load, variable_warnings
from twinledger.server.maintenance.findings import Finding, Verdict, failure_of
from twinledger.server.maintenance.network_check import check_network
from twinledger.server.monitoring import validity
from twinledger.server.open_files import raise_limit, shares_of
from twinledger.server.resources import Resources
from twinledger.server.setup_faults import content_warnings, is_writable
from twinledger.server.storage.disk.room import free_bytes
from twinledger.server.storage.folder.copy import held, work_folder
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.server.storage.folder.draft import copy_folder
from twinledger.system.credentials.key_files import AskPassphrase
from twinledger.system.credentials.profile import Profile
from twinledger.system.files import platform

_TIME_ERROR: Final = 5
"""The state of adjtimex(2) for a clock that is not synchronized."""
_TIMEX_BYTES: Final = 512
"""More than a struct timex has. With all zeros, the call only reads."""


def check_node(
    config: Path,
    peers: Path | None,
    ask_passphrase: AskPassphrase,
    wait_s: float,
    scratch: Path | None = None,
) -> Iterator[Finding]:
    """Yields the findings as they are made.

    `wait_s` is how long peers have to call, and `scratch` where the copy goes.

    Raises:
        LedgerError: CONFIG_INVALID; DATA_MISSING; DATA_IN_USE if the node runs.
        StorageFailure: the disk failed or is full.
    """
    configuration = load(config)
    profile = Profile.load(peers) if peers else None
    data = configuration.node.data_dir.resolve()
    DataFolder.require_data(data)
    check_library()
    with held(data), ExitStack() as stack:
        yield from (Finding("environment", Verdict.WARNING, text) for text in variable_warnings())
        yield from _folders(configuration)
        yield _open_files(configuration)
        copy = stack.enter_context(work_folder(data, scratch or _scratch(data))) / "data"
        copy_folder(data, copy)
        try:
            folder = stack.enter_context(DataFolder.open(copy, min_free_bytes=1, reserve_bytes=1))
            resources = Resources.open(folder, configuration, ask_passphrase, profile)
        except LedgerError as error:
            yield failure_of("data and keys", error)
            return
        stack.callback(resources.stores.close)
        yield _keys(resources)
        yield _clock(resources)
        stack.close()  # so that no copy stays behind if the long wait below is ended by a signal
        yield from check_network(resources, wait_s)


def _scratch(data: Path) -> Path:
    """Returns where the copy goes. Beside the data, most of it is links that need no room."""
    if is_writable(data.parent):
        return data.parent
    temporary = Path(tempfile.gettempdir())
    if 2 * sum(path.stat().st_size for path in data.rglob("*")) > free_bytes(temporary):
        detail = f"a copy of {data} would take too much of {temporary}; name a folder by --scratch"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    return temporary


def _folders(configuration: Configuration) -> Iterator[Finding]:
    data, least_mib = configuration.node.data_dir, configuration.storage.min_free_mib
    free_mib = free_bytes(data) >> 20
    if not is_writable(data):
        yield Finding("data folder", Verdict.FAILED, f"{data} cannot be written.")
    elif free_mib < least_mib:
        text = f"{free_mib:,} MiB are free. Below {least_mib:,} the node refuses writes."
        yield Finding("data folder", Verdict.FAILED, text)
    else:
        yield Finding("data folder", Verdict.OK, f"{data}, {free_mib:,} MiB free")
    content = configuration.content
    folders = f"{content.folder} and {content.keys_folder}"
    if warnings := content_warnings(configuration):
        yield Finding("content folders", Verdict.FAILED, f"{folders}: {warnings[0]}")
    else:
        yield Finding("content folders", Verdict.OK, folders)


def _open_files(configuration: Configuration) -> Finding:
    raise_limit()
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    wanted = configuration.connections
    try:
        shares = shares_of(wanted)
    except LedgerError as error:
        return failure_of("open files", error)
    if shares == wanted:
        return Finding("open files", Verdict.OK, f"enough for {wanted.clients:,} clients")
    text = f"The limit of {limit:,} leaves room for only {shares.clients:,} clients. Raise it."
    return Finding("open files", Verdict.WARNING, text)


def _keys(resources: Resources) -> Finding:
    record = resources.own_record()
    now_us = machine_us()
    if not resources.records.insecure and (warning := validity.warning(record, now_us)):
        has_expired = validity.days_left(record, now_us) <= 0
        return Finding("data and keys", Verdict.FAILED if has_expired else Verdict.WARNING, warning)
    text = f"those of {record.node_id}, at height {resources.stores.chain.applied_height}"
    return Finding("data and keys", Verdict.OK, text)


def _is_synchronized() -> bool | None:
    if not platform.is_linux():
        return None
    state: int = ctypes.CDLL(None).adjtimex(ctypes.create_string_buffer(_TIMEX_BYTES))
    return 0 <= state < _TIME_ERROR


def _clock(resources: Resources) -> Finding:
    """Compares the clock with the newest block. Only a running node learns its peers' clocks."""
    chain = resources.stores.chain
    behind_us = chain.header(chain.applied_height or 0).time_us - machine_us()
    if behind_us > resources.limits().max_clock_lead_us:
        text = f"It is {behind_us // 1_000_000:,} s behind the newest block. Set it, and run NTP."
        return Finding("clock", Verdict.FAILED, text)
    if (synchronized := _is_synchronized()) is None:
        return Finding("clock", Verdict.WARNING, "Only Linux tells whether it is synchronized.")
    if not synchronized:
        return Finding("clock", Verdict.WARNING, "The kernel reports no synchronization. Run NTP.")
    return Finding("clock", Verdict.OK, "synchronized")

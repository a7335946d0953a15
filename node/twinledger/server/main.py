"""Starts a node, runs it until it is stopped or fails, and reports why it ended.

Exit codes (sysexits.h): 0 stopped when asked, 65 its data is missing or damaged or it diverged, 70
a fault of this program, 74 the disk failed, 75 temporary (disk full, too many files open), 78
configuration.
"""

import asyncio
import faulthandler
import gc
import logging
import signal
import socket
import sys
from collections.abc import Awaitable, Callable, Collection
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from twinledger.core.consortium.governance.protocol import KNOWN_VERSIONS
from twinledger.core.ledger.catalogue.steps import fill_in
from twinledger.core.ledger.deferred import import_deferred
from twinledger.core.ledger.errors import Code, LedgerError, summary_of
from twinledger.core.ledger.keys import check_library
from twinledger.server.clock import machine_us
from twinledger.server.configuration import load, variable_warnings
from twinledger.server.logs import JsonFormatter, configure_logs
from twinledger.server.open_files import raise_limit
from twinledger.server.remedies import commands_to_initialise, commands_to_mend
from twinledger.server.running import RunningNode, await_calls
from twinledger.server.serving import Ports
from twinledger.server.storage.disk.failure import DataDamaged, StorageFailure
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.server.storage.folder.last_exit import LastExit
from twinledger.system.credentials.key_files import AskPassphrase, passphrase_of_environment
from twinledger.system.credentials.profile import Profile
from twinledger.system.files.settings import setting_variables

_SWITCH_INTERVAL_S: Final = 0.0005
"""How soon a busy thread yields the interpreter to the event loop. Python's default is 5 ms."""

_GC_THRESHOLDS: Final = 5_000, 0, 80
"""With a few hundred transactions in flight, their objects are gone before a collection is due."""

DRAIN_EVERY: Final = 4
"""gRPC's socket is drained only every few turns, because each read hands over the interpreter."""
_DRAIN_BYTES_MAX: Final = 4096

EX_DATAERR: Final = 65
EX_SOFTWARE: Final = 70
EX_TEMPFAIL: Final = 75
EX_CONFIG: Final = 78

_EXIT_CODES: Final = {
    Code.DATA_DAMAGED: EX_DATAERR,
    Code.DATA_MISSING: EX_DATAERR,
    Code.DIVERGED: EX_DATAERR,
    Code.DISK_FULL: EX_TEMPFAIL,
    Code.FORMAT_UNKNOWN: EX_CONFIG,
    Code.PROTOCOL_UNKNOWN: EX_CONFIG,
    Code.CONFIG_INVALID: EX_CONFIG,
    Code.GENESIS_INVALID: EX_CONFIG,
    Code.GENESIS_MISMATCH: EX_CONFIG,
    Code.GENESIS_DOUBLED: EX_CONFIG,
    Code.GENESIS_ALTERED: EX_CONFIG,
    Code.GENESIS_SIGNED_TWICE: EX_CONFIG,
    Code.GENESIS_UNKNOWN_SIGNER: EX_CONFIG,
    Code.KEY_EXPOSED: EX_CONFIG,
    Code.KEY_LOCKED: EX_CONFIG,
    Code.KEY_MISSING: EX_CONFIG,
    Code.KEY_MISMATCH: EX_CONFIG,
    Code.BAD_CERTIFICATE: EX_CONFIG,
    Code.WRONG_CHAIN: EX_CONFIG,
    Code.DATA_IN_USE: EX_CONFIG,
    Code.NODE_REMOVED: EX_CONFIG,
    Code.ADDRESS_IN_USE: EX_CONFIG,
}

Serve = Callable[[Ports | None], None]
"""Gives the probes the ports of the node that runs now; None between two starts."""

logger = logging.getLogger(__name__)


def run(
    config_path: Path,
    ask_passphrase: AskPassphrase = passphrase_of_environment,
    peers: Path | None = None,
    protocol_versions: Collection[int] = KNOWN_VERSIONS,
) -> int:
    """Runs a node in the foreground and returns the process's exit code.

    Args:
        config_path: The node's settings.
        ask_passphrase: Returns the passphrase of the node's keys, if they are sealed.
        peers: A profile with newer certificates of the other nodes than this node's ledger has.
        protocol_versions: The versions that this node can execute.
    """
    try:
        configuration = load(config_path)
        peer_profile = Profile.load(peers) if peers else None
    except LedgerError as error:
        return _report(_last_exit_of(error), "", commands_to_initialise(config_path))
    configure_logs(configuration.node.id, configuration.log.level)
    if variables := setting_variables():
        logger.info("the environment overrides settings", extra={"variables": list(variables)})
    for warning in variable_warnings():
        logger.warning("a variable is misspelt", extra={"reason": warning})
    # A crash in a library ends the process silently. This leaves its stack in the log.
    faulthandler.enable()
    raise_limit()
    sys.setswitchinterval(_SWITCH_INTERVAL_S)
    try:
        check_library()
        min_free_bytes = configuration.storage.min_free_mib << 20
        with (
            DataFolder.open(configuration.node.data_dir, min_free_bytes=min_free_bytes) as folder,
            _probes(configuration.listen.http) as serve,
        ):
            start = partial(
                RunningNode.start,
                folder,
                configuration,
                ask_passphrase,
                peer_profile,
                protocol_versions,
            )
            last_exit = _run_to_exit(start, serve)
            folder.write_last_exit(last_exit)
    except (LedgerError, StorageFailure) as error:
        last_exit = _last_exit_of(error)
    node, keys = configuration.node, configuration.keys.folder
    commands = commands_to_mend(
        last_exit.code,
        node.id,
        needs_replacement=last_exit.needs_replacement,
        keys=keys,
        genesis=node.genesis,
    )
    last_exit = replace(last_exit, next_step=fill_in(last_exit.next_step, node_toml=config_path))
    return _report(last_exit, node.id, fill_in(commands, node_toml=config_path))


def _probes(address: str | None) -> AbstractContextManager[Serve]:
    """Opens the port for probes and metrics, if the node has one."""
    if address is None:
        return nullcontext(lambda _: None)
    from twinledger.server.probes import serving_probes  # noqa: PLC0415 - Prometheus loads slowly

    return serving_probes(address)


def _run_to_exit(start: Callable[[], Awaitable[RunningNode]], serve: Serve) -> LastExit:
    try:
        with asyncio.Runner(loop_factory=EventLoop) as runner:
            runner.run(_run(start, serve))
    except (LedgerError, StorageFailure) as error:
        return _last_exit_of(error)
    except BaseExceptionGroup as group:
        logger.exception("the node failed")
        return _last_exit_of(_first_error(group))
    except Exception as error:
        logger.exception("the node failed")
        return _last_exit_of(error)
    return LastExit("STOPPED", "The node stopped when it was asked to.", "", 0, machine_us())


async def _run(start: Callable[[], Awaitable[RunningNode]], serve: Serve) -> None:
    import_deferred()
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop.set)
    should_restart = True
    while should_restart:
        node = await start()
        _freeze_garbage_collection()
        try:
            serve(node.ports)
            should_restart = await node.run_until(stop)
        finally:
            serve(None)
            await node.close()
            await await_calls()
        if should_restart:
            gc.unfreeze()  # the closed node is garbage now


def _freeze_garbage_collection() -> None:
    """Excludes all current objects, mostly code, from future garbage collections.

    A full collection takes tens of milliseconds, during which nothing else runs.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(*_GC_THRESHOLDS)


def _first_error(group: BaseExceptionGroup[BaseException]) -> BaseException:
    error = group.exceptions[0]
    return _first_error(error) if isinstance(error, BaseExceptionGroup) else error


def _last_exit_of(error: BaseException) -> LastExit:
    if isinstance(error, StorageFailure):
        return LastExit(
            error.code, error.sentence, error.next_step, int(error.exit_code), machine_us()
        )
    if not isinstance(error, LedgerError):
        error = LedgerError(Code.INTERNAL, f"{type(error).__name__}: {summary_of(error)}")
    exit_code = _EXIT_CODES.get(error.code, EX_SOFTWARE)
    needs_replacement = isinstance(error, DataDamaged) and error.remedy.needs_replacement
    return LastExit(
        error.code, error.message, error.next_step, exit_code, machine_us(), needs_replacement
    )


def _report(last_exit: LastExit, node_id: str, commands: str) -> int:
    """Writes why the node failed, as a plain sentence only to a terminal; returns the exit code."""
    if last_exit.exit_code:
        text = f"{last_exit.code}: {last_exit.sentence} {last_exit.next_step}{commands}"
        if not sys.stderr.isatty():
            # Not through the logger: it is not set up if the settings could not be read.
            names = ("code", "sentence", "next_step", "needs_replacement")
            fields = {name: getattr(last_exit, name) for name in names}
            record = logger.makeRecord(__name__, logging.ERROR, "", 0, text, (), None, extra=fields)
            text = JsonFormatter(node_id).format(record)
        with suppress(OSError):  # the log may be on the disk that failed; the exit code remains
            sys.stderr.write(f"{text}\n")
    return int(last_exit.exit_code)


class DrainingReader:
    """Wraps the reader of gRPC's wake-up socket, so that the socket cannot fill up.

    gRPC's polling thread writes one byte to the socket for each event. At each turn the loop
    handles all events but reads only one byte, so on a busy node the socket fills up. The thread
    then blocks for some two hundred turns, no message passes meanwhile, and a leader is replaced.
    """

    def __init__(self, wake_ups: socket.socket, handle_events: Callable[[], object]) -> None:
        """`handle_events` reads one byte, and handles the events of all bytes written so far."""
        self._wake_ups = wake_ups
        self._handle_events = handle_events
        self._turns = 0

    def __call__(self) -> None:
        """Reads all bytes but the one that gRPC expects, and lets it handle its events."""
        self._turns += 1
        if self._turns % DRAIN_EVERY == 0:
            surplus = len(self._wake_ups.recv(_DRAIN_BYTES_MAX, socket.MSG_PEEK)) - 1
            if surplus > 0:
                self._wake_ups.recv(surplus)
        self._handle_events()


class EventLoop(asyncio.SelectorEventLoop):
    """The node's event loop. No other loop in the process may use gRPC."""

    def add_reader(self, fd: Any, callback: Any, *args: Any) -> None:  # type: ignore[override]
        """Registers a reader as asyncio does; that of gRPC is wrapped in `DrainingReader`."""
        name = getattr(getattr(callback, "func", None), "__name__", "")
        if name == "_handle_events" and isinstance(fd, socket.socket) and not args:
            callback = DrainingReader(fd, callback)
        super().add_reader(fd, callback, *args)

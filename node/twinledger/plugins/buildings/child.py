"""Runs a reader in a child process, since its library may crash, hang or fill the memory.

The child writes pickled messages to a pipe: lists of records, then None or an error. It also writes
an empty list now and then, which fails and ends it once its parent is gone.
"""

import faulthandler
import os
import pickle
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from importlib import import_module
from itertools import islice
from pathlib import Path
from typing import IO, Final, NamedTuple

from twinledger.bulk.records import Fate, Item, Record, Tally, TwinEntry
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files import platform
from twinledger.system.files.extras import needing_extra
from twinledger.system.files.user_files import errors_naming

MIB: Final = 1 << 20
PATIENCE_S: Final = 60.0
"""How long the library may take for the smallest file."""
VALUES_MAX: Final = 20_000_000
"""Elements can share their values, so the size of a file does not bound their number."""
_TICK_S: Final = 0.2
_BATCH_RECORDS: Final = 200
_SPARE_MEMORY_BYTES: Final = 2048 * MIB
_MEMORY_PER_FILE_BYTE: Final = 100
_NOTHING_YET: Final = Tally(Item.TWINS, Fate.READ, 0)
"""An import notices its cancellation only between two records."""


class Reader(NamedTuple):
    """A function that yields the records of a file's content, and what it needs."""

    records: Callable[[bytes, str], Iterator[Record]]
    library: str
    extra: str
    file_bytes_max: int
    seconds_per_mib: float


def read_in_child(reader: Reader, path: Path, name: str) -> Iterator[Record]:
    """Yields a reader's records. Closing the iterator ends the child.

    Raises:
        LedgerError: FILE_UNREADABLE, FILE_TOO_LARGE or MISSING_EXTRA.
    """
    with errors_naming(Path(name), Code.FILE_UNREADABLE):
        if (size := path.stat().st_size) > reader.file_bytes_max:
            limit = f"{reader.file_bytes_max // MIB:,} MiB"
            raise LedgerError(Code.FILE_TOO_LARGE, f"{name} has over {limit}; export it in parts")
        child = _start()
    patience_s = PATIENCE_S + reader.seconds_per_mib * size / MIB
    with child, ThreadPoolExecutor(1) as pool:
        try:
            assert child.stdin and child.stdout  # noqa: PT018, S101 - they are pipes
            with child.stdin:
                pickle.dump((reader, path, name, patience_s), child.stdin)
            yield from _received(child.stdout, pool, patience_s)
        except TimeoutError:
            detail = f"{reader.library} did not finish {name} in {patience_s:,.0f} seconds"
            raise LedgerError(Code.FILE_UNREADABLE, f"{detail}; it may be damaged") from None
        except EOFError, OSError, pickle.UnpicklingError:
            detail = f"{reader.library} crashed on {name}; it is damaged, or memory ran out"
            raise LedgerError(Code.FILE_UNREADABLE, detail) from None
        finally:
            child.kill()


def _start() -> "subprocess.Popen[bytes]":
    environment = {key: text for key, text in os.environ.items() if "PASSPHRASE" not in key}
    environment["PYTHONPATH"] = os.pathsep.join(filter(None, map(str, sys.path)))
    environment["OPENBLAS_NUM_THREADS"] = "1"  # each of numpy's threads reserves memory
    return subprocess.Popen(  # noqa: S603 - this Python, with our own arguments
        [sys.executable, "-P", "-c", f"from {__name__} import serve; serve()"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        env=environment,
    )


def _received(pipe: IO[bytes], pool: ThreadPoolExecutor, patience_s: float) -> Iterator[Record]:
    while True:
        # Windows cannot wait for a pipe with a timeout, so a thread reads it.
        reading = pool.submit(pickle.load, pipe)
        while True:
            start = time.monotonic()
            is_done = wait([reading], _TICK_S).done
            patience_s -= min(time.monotonic() - start, _TICK_S)  # Ctrl-Z does not count
            if patience_s < 0:
                raise TimeoutError
            if is_done:
                break
            yield _NOTHING_YET
        if (message := reading.result()) is None:
            return
        if isinstance(message, tuple):
            raise LedgerError(*message)
        yield from message or [_NOTHING_YET]


def serve() -> None:
    """Is the child: reads its task from the standard input, and sends the records."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the parent ends it
    pipe = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)  # the libraries print
    reader, path, name, patience_s = pickle.load(sys.stdin.buffer)  # noqa: S301 - our parent's
    threading.Thread(target=_watch_parent, args=(pipe, patience_s), daemon=True).start()
    try:
        with needing_extra(reader.extra):
            import_module(reader.library)
        with errors_naming(Path(name), Code.FILE_UNREADABLE):
            platform.limit_memory(_SPARE_MEMORY_BYTES + _MEMORY_PER_FILE_BYTE * path.stat().st_size)
            records = reader.records(path.read_bytes(), name)
        _send_records(pipe, records, name)
    except LedgerError as error:
        _send(pipe, (error.code, error.detail))
    except MemoryError:
        _send(pipe, (Code.FILE_TOO_LARGE, f"{name} needs too much memory; export it in parts"))
    except RecursionError:
        _send(pipe, (Code.FILE_UNREADABLE, f"{name} is nested too deeply, or in a circle"))
    except Exception as error:  # noqa: BLE001 - nobody sees this process's traceback
        _send(pipe, (Code.FILE_UNREADABLE, f"{reader.library} failed on {name}: {error!r:.200}"))
    os._exit(0)  # freeing a large model takes seconds


def _send_records(pipe: IO[bytes], records: Iterator[Record], name: str) -> None:
    values = 0
    while batch := [*islice(records, _BATCH_RECORDS)]:
        values += sum(len(entry.reported) for entry in batch if type(entry) is TwinEntry)
        if values > VALUES_MAX:
            detail = f"{name} has over {VALUES_MAX:,} values; export it in parts"
            raise LedgerError(Code.FILE_TOO_LARGE, detail)
        _send(pipe, batch)
    _send(pipe, None)


def _send(pipe: IO[bytes], message: object) -> None:
    try:
        pipe.write(pickle.dumps(message))  # one write, which the other thread cannot divide
        pipe.flush()
    except OSError:
        os._exit(1)


def _watch_parent(pipe: IO[bytes], patience_s: float) -> None:
    while True:
        # This timer also fires while a library hangs and lets no other thread of Python run.
        faulthandler.dump_traceback_later(patience_s + PATIENCE_S, exit=True)
        time.sleep(_TICK_S)
        _send(pipe, [])

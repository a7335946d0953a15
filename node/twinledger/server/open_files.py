"""The limit of open files, and each port's share of it.

A connection is an open file. Unlimited connections would use up the files that the databases need,
and a node that cannot open its files fails. So each port has its own share, and the shares together
leave a reserve.
"""

import logging
import resource
import time
from collections.abc import Callable
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.configuration import ConnectionsSection
from twinledger.server.storage.disk.failure import OutOfFiles

_ENOUGH: Final = 65_536
"""More than all shares and the reserve together, so a higher limit is of no use."""
_OPEN_MAX: Final = 10_240
"""macOS may refuse more than this, although it reports no hard limit (setrlimit(2))."""
_DATABASES: Final = 5
"""LevelDB keeps up to a fifth of the limit open for reading (util/env_posix.cc, MaxOpenFiles)."""
_OWN: Final = 128
"""Logs, threads and listeners take about 40; the rest is for streams to peers and for snapshots."""
_LEAST: Final = 64
"""The fewest connections with which a node is of any use."""
_LEAST_LIMIT: Final = (_OWN + _LEAST) * _DATABASES // (_DATABASES - 1)
_PAUSE_S: Final = 0.1
_TRIES: Final = 100


logger = logging.getLogger(__name__)


def raise_limit() -> None:
    """Raises the limit of open files as far as the machine allows.

    Call it before the first database is opened: LevelDB reads the limit only once.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = _ENOUGH if hard == resource.RLIM_INFINITY else min(hard, _ENOUGH)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
        except ValueError:
            resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(wanted, _OPEN_MAX)), hard))


def shares_of(wanted: ConnectionsSection) -> ConnectionsSection:
    """Returns how many connections each port may hold: as configured, or as the limit allows.

    Raises:
        LedgerError: CONFIG_INVALID when the limit is too low for any node.
    """
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    limit = _ENOUGH if soft == resource.RLIM_INFINITY else soft
    room = limit - limit // _DATABASES - _OWN
    if room < _LEAST:
        detail = f"only {limit} files may be open, and a node needs {_LEAST_LIMIT} (ulimit -n)"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    ports = {"clients": wanted.clients, "peers": wanted.peers}
    total = sum(ports.values())
    if total <= room:
        return wanted
    shares = {name: most * room // total for name, most in ports.items()}
    logger.warning(
        "the open-file limit is low: connection limits reduced", extra={"limit": limit, **shares}
    )
    return wanted.model_copy(update=shares)


def when_files_open[**Arguments, Result](
    action: Callable[Arguments, Result], *args: Arguments.args, **kwargs: Arguments.kwargs
) -> Result:
    """Runs an action, and retries it for a few seconds while no more files can be opened.

    It sleeps, so it must not run on the event loop. The action must be safe to repeat.

    Raises:
        OutOfFiles: the last try failed too.
    """
    for _ in range(_TRIES):
        try:
            return action(*args, **kwargs)
        except OutOfFiles as failure:
            logger.warning("out of file descriptors: retrying", extra={"reason": failure.sentence})
            time.sleep(_PAUSE_S)
    return action(*args, **kwargs)

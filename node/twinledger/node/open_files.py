"""How many files this process may have open, and who gets how many of them.

A connection is an open file. Whoever can open connections without end takes away those that the
databases need, and a node that cannot open its files is lost. So each port has a share of its own,
and all shares together leave a reserve.
"""

import logging
import resource
import time
from collections.abc import Callable
from typing import Final, ParamSpec, TypeVar

from twinledger.ledger.errors import Code, LedgerError
from twinledger.node.configuration import ConnectionsSection
from twinledger.storage.disk.failure import OutOfFiles

_ENOUGH: Final = 65_536
"""More than all shares and the reserve; a greater limit helps nothing."""
_DATABASES: Final = 5
"""LevelDB keeps up to a fifth of the limit open for reading (util/env_posix.cc, MaxOpenFiles)."""
_OWN: Final = 128
"""Logs, threads and listeners take some 40; the rest is for streams to peers, and for snapshots."""
_LEAST: Final = 64
"""For connections: below it a node is of no use."""
_LEAST_LIMIT: Final = (_OWN + _LEAST) * _DATABASES // (_DATABASES - 1)
_PAUSE_S: Final = 0.1
_TRIES: Final = 100

Arguments = ParamSpec("Arguments")
Result = TypeVar("Result")

logger = logging.getLogger(__name__)


def raise_limit() -> None:
    """Raise the limit of open files as far as the machine lets this process.

    To be called before the first database is opened: LevelDB looks at the limit only once.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = _ENOUGH if hard == resource.RLIM_INFINITY else min(hard, _ENOUGH)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


def shares_of(wanted: ConnectionsSection) -> ConnectionsSection:
    """Return how many connections each port may hold: as many as is wanted, or as the limit bears.

    Raises:
        LedgerError: CONFIG_INVALID when the limit is too low for any node.
    """
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    limit = _ENOUGH if soft == resource.RLIM_INFINITY else soft
    room = limit - limit // _DATABASES - _OWN
    if room < _LEAST:
        said = f"only {limit} files may be open, and a node needs {_LEAST_LIMIT} (ulimit -n)"
        raise LedgerError(Code.CONFIG_INVALID, said)
    ports = {"clients": wanted.clients, "peers": wanted.peers, "tiles": wanted.tiles}
    total = sum(ports.values())
    if total <= room:
        return wanted
    shares = {name: most * room // total for name, most in ports.items()}
    logger.warning(
        "few files may be open: ports take fewer connections", extra={"limit": limit, **shares}
    )
    return wanted.model_copy(update=shares)


def when_files_open(
    action: Callable[Arguments, Result], *args: Arguments.args, **kwargs: Arguments.kwargs
) -> Result:
    """Do what may fail because no more files can be opened, again for some seconds if it does.

    For threads beside the event loop, and for what may be done twice.

    Raises:
        OutOfFiles: it failed to the last.
    """
    for _ in range(_TRIES):
        try:
            return action(*args, **kwargs)
        except OutOfFiles as failure:
            logger.warning("no more files can be opened", extra={"reason": failure.sentence})
            time.sleep(_PAUSE_S)
    return action(*args, **kwargs)

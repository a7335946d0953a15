"""Reports an unsupported platform, or a missing extra with the command that installs it."""

import shlex
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files import platform, shells

_EXCHANGE_LIBRARIES: Final = frozenset(
    {"basyx", "lxml", "pyarrow", "python_calamine", "xlsxwriter"}
)
_NODE_LIBRARIES: Final = frozenset(
    {"grpc_health", "grpc_reflection", "plyvel", "psutil", "pydantic"}
)
"""The libraries of the extra `node`. Some client commands need them only for a node's folder."""
_SERVER_EXTRAS: Final = frozenset({"node", "mirror", "demo"})
_UNIX_MODULES: Final = frozenset({"fcntl", "grp", "pwd", "resource"})


def require_platform(extra: str) -> None:
    """Raises PLATFORM_UNSUPPORTED if what needs this extra cannot run here at all."""
    if platform.is_windows() and extra in _SERVER_EXTRAS:
        raise _no_servers()


def production_refused(server: str) -> LedgerError:
    """Returns the error for a server outside Linux that other machines could reach."""
    detail = f"on {platform.NAME} a {server} is for trials, and serves only this machine"
    return LedgerError(Code.PLATFORM_UNSUPPORTED, detail)


def _no_servers() -> LedgerError:
    return LedgerError(Code.PLATFORM_UNSUPPORTED, "Windows runs no node and no mirror")


@contextmanager
def needing_extra(extra: str) -> Iterator[None]:
    """Raises MISSING_EXTRA if an import in the block lacks its library."""
    try:
        yield
    except ModuleNotFoundError as error:
        raise missing_extra(extra, error) from error


def missing_extra(extra: str, error: ModuleNotFoundError) -> Exception:
    """Returns the error that names the extra to install; a missing module of ours stays a bug."""
    library = (error.name or "").partition(".")[0]
    if library == "twinledger":
        return error
    if extra == "client" and library in _NODE_LIBRARIES:
        extra = "node"
    if extra == "client" and library in _EXCHANGE_LIBRARIES:
        extra = "exchange"
    if library == "pkcs11":  # several commands make a key that needs it
        extra = "pkcs11"
    if platform.is_windows() and (extra in _SERVER_EXTRAS or library in _UNIX_MODULES):
        return _no_servers()
    command = shells.for_shell(_install_command(extra))
    detail = f"no module named {error.name}; run `{command}` to add the {extra} extra"
    return LedgerError(Code.MISSING_EXTRA, detail)


def _install_command(extra: str) -> str:
    """Returns the command that adds an extra to this installation.

    For pip it names the extra's libraries, never twinledger itself: on a package index that name is
    not ours, and the wheel or checkout that this copy came from may be gone or have changed.
    """
    from importlib import metadata  # noqa: PLC0415 - slow to import

    environment = Path(sys.prefix)
    if environment.name == ".venv" and (environment / "ready").exists():  # scripts/environment's
        checkout = shlex.quote(str(environment.parent))
        return f"(cd {checkout} && TWINLEDGER_EXTRAS={extra} source scripts/environment)"
    try:
        installed = metadata.distribution("twinledger")
    except metadata.PackageNotFoundError:  # run from the folders of a checkout
        return "source scripts/environment"
    marker = f"; extra == '{extra}'"
    libraries = [
        requirement.removesuffix(marker)
        for requirement in installed.requires or ()
        if requirement.endswith(marker)
    ]
    if (installed.read_text("INSTALLER") or "").strip() == "uv":  # its environments have no pip
        return shlex.join(["uv", "pip", "install", "--python", sys.executable, *libraries])
    return shlex.join([sys.executable, "-m", "pip", "install", *libraries])

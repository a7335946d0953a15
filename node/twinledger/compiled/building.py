"""Builds the library: mypyc writes C, and the machine's C compiler translates it."""

import contextlib
import os
import platform
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from concurrent.futures import ThreadPoolExecutor
from importlib import metadata
from pathlib import Path
from typing import Final

from twinledger.compiled.loading import GROUP
from twinledger.compiled.modules import (
    LIBRARY_PREFIX,
    LIBRARY_SUFFIX,
    MODULES,
    MYPY_VERSION,
    WITH_FLOATS,
    library_name,
)

REQUIREMENTS: Final = (f"mypy=={MYPY_VERSION}", "setuptools>=65")

# The result depends on our sources and on mypy alone, whatever else is installed or configured.
_MYPY_OPTIONS: Final = (
    "--config-file=",
    "--no-site-packages",
    "--ignore-missing-imports",
    "--follow-imports=silent",
    "--explicit-package-bases",
    f"--cache-dir={os.devnull}",
)

# CFLAGS is ignored, and these override any options in CC. With -ffast-math the compiler would drop
# the checks for NaN, and the linker would make the whole process treat tiny doubles as zeros.
# Without contraction a multiplication and an addition are rounded separately, as in Python.
# Some distributions' compilers assume a recent processor, and a wheel or an image may run on any.
_C_OPTIONS: Final = (
    *("-O1", "-g0", "-w", "-DNDEBUG", "-fPIC", "-fvisibility=hidden"),
    *("-fwrapv", "-fno-strict-aliasing"),
    *("-fno-fast-math", "-fno-unsafe-math-optimizations", "-ffp-contract=off"),
    *(("-march=x86-64",) if platform.machine() == "x86_64" else ()),
)
_LINK_OPTIONS: Final = (
    ("-bundle", "-undefined", "dynamic_lookup") if sys.platform == "darwin" else ("-shared",)
)


class BuildError(Exception):
    """The library was not built; the message says why."""


def missing_tool() -> str:
    """Returns what this machine lacks for compiling C, or an empty text."""
    if os.name == "nt":
        return "nothing is compiled on Windows, where no node runs"
    if not shutil.which(_compiler()[0]):
        return f"there is no C compiler ({_compiler()[0]})"
    if not Path(sysconfig.get_path("include"), "Python.h").exists():
        return "the headers of Python (Python.h) are not installed"
    return ""


def build(sources: dict[str, bytes], folder: Path) -> None:
    """Compiles a copy of the sources, and replaces this Python's library in a folder.

    Raises:
        BuildError: A tool is missing or failed.
    """
    if missing := missing_tool() or _missing_package():
        raise BuildError(missing)
    sys.stderr.write("Compiling twinledger's cores; this takes about half a minute.\n")
    with tempfile.TemporaryDirectory() as work, contextlib.chdir(work):
        for name, content in sources.items():
            path = Path("twinledger", name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
        built = _compile(*_generate_c())
        # Under another name first, so that a process that starts now never loads half a library.
        partial = shutil.copy(built, folder / f"partial-{os.getpid()}.so")
    for stale in folder.glob(f"{LIBRARY_PREFIX}*{LIBRARY_SUFFIX}"):
        stale.unlink(missing_ok=True)
    Path(partial).replace(folder / library_name(sources))


def _compiler() -> list[str]:
    return shlex.split(os.environ.get("CC") or "cc")


def _missing_package() -> str:
    with contextlib.suppress(metadata.PackageNotFoundError):
        if metadata.version("mypy") == MYPY_VERSION and metadata.version("setuptools"):
            return ""
    command = shlex.join([sys.executable, "-m", "pip", "install", *REQUIREMENTS])
    return f"mypyc {MYPY_VERSION} is missing; install it with `{command}`"


def _generate_c() -> tuple[list[str], list[str]]:
    """Returns the C files of the library, and the folders of their headers."""
    from mypyc.build import mypycify  # noqa: PLC0415 - only a machine that compiles has it

    os.environ.pop("MYPYPATH", None)  # mypy would take constants and types from there first
    paths = [f"{module.replace('.', '/')}.py" for module in sorted(MODULES)]
    try:
        library = mypycify([*_MYPY_OPTIONS, *paths], multi_file=True, group_name=GROUP)[0]
    except SystemExit:
        raise BuildError("mypyc refused the sources; see above") from None
    files = [str(source) for source in library.sources]
    _refuse_floats(files)
    headers = [*library.include_dirs, sysconfig.get_path("include")]
    return [*files, "twinledger/compiled/entry.c", "twinledger/compiled/hashing.c"], headers


def _refuse_floats(files: list[str]) -> None:
    """Raises if a module has a variable that would silently turn an int into a double."""
    for path in map(Path, files):
        module = path.stem.removeprefix("__native_").replace("___", ".")
        if module in MODULES - WITH_FLOATS and b"double cpy_r_" in path.read_bytes():
            raise BuildError(f"{module} has a value of type float; make it `int | float`")


def _compile(files: list[str], headers: list[str]) -> Path:
    """Compiles the files in two halves at once: for each alone, the headers would cost as much."""
    options = [f"-I{folder}" for folder in headers]
    files = sorted(files, key=lambda file: Path(file).stat().st_size)
    halves = {"first.c": files[::2], "second.c": files[1::2]}
    for half, parts in halves.items():
        Path(half).write_text("".join(f'#include "{part}"\n' for part in parts))
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda half: _run_compiler(*options, "-c", half, "-o", f"{half}.o"), halves))
    _run_compiler(*_LINK_OPTIONS, *(f"{half}.o" for half in halves), "-o", "library")
    return Path("library")


def _run_compiler(*arguments: str) -> None:
    command = [*_compiler(), *_C_OPTIONS, *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False)  # noqa: S603
    if done.returncode != 0:
        ending = f"`{shlex.join(_compiler())}` exited with {done.returncode}"
        raise BuildError(f"the C compiler failed: {ending}\n{done.stderr[-2000:]}".rstrip())

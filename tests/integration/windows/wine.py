"""A real Windows Python under Wine, into which its own pip has installed this checkout."""

import hashlib
import os
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support.installations import without_settings
from twinledger.system.files import platform

ROOT = Path(__file__).resolve().parents[3]
PYTHON = (ROOT / ".python-version").read_text().strip()
PROGRAMS = {
    "wine": "sudo apt-get install wine wine64",
    "ld": "sudo apt-get install binutils",
    "micromamba": "it fetches conda-forge's Python for Windows",
}
EXTRAS = ("client", "connectors", "exchange")
TOOLS = ("pip", "hatchling", "pytest", "colorama")
"""A pip on Linux leaves out colorama, which the others need only on Windows."""


@dataclass(frozen=True)
class Windows:
    """A Windows of our own. Programs run in `folder`, where relative paths fit both systems."""

    python: Path
    prefix: Path
    folder: Path

    @property
    def environment(self) -> dict[str, str]:
        of_linux = ("XDG_", "PYTHON", "PYTEST_", "PIP_", "TWINLEDGER_", "WINE", "DISPLAY", "SSH_")
        kept = {
            name: it for name, it in without_settings().items() if not name.startswith(of_linux)
        }
        return kept | {
            "WINEPREFIX": str(self.prefix),
            "WINEDEBUG": "-all",
            # No downloads of Mono and Gecko, no entries in the developer's menus, and no debugger.
            "WINEDLLOVERRIDES": "mscoree,mshtml,winemenubuilder.exe,winedbg.exe=",
            "LC_ALL": "C.UTF-8",
        }

    @contextmanager
    def started(self, *arguments: str) -> Iterator[subprocess.Popen[bytes]]:
        """Starts Python with pipes, and kills it at the end."""
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        command = ["wine", self.python, *arguments]
        with subprocess.Popen(command, cwd=self.folder, env=self.environment, **pipes) as process:
            try:
                yield process
            finally:
                process.kill()

    def run(self, *arguments: str, given: bytes = b"", status: int = 0) -> str:
        """Returns Python's output, or its errors if it is expected to fail."""
        with self.started(*arguments) as process:
            output, errors = process.communicate(given)
        assert process.returncode == status, (output + errors).decode(errors="replace")
        assert b"Traceback" not in errors, errors.decode(errors="replace")
        return (errors if status else output).decode()


def windows_path(path: Path) -> str:
    return "Z:" + str(path).replace("/", "\\")


@contextmanager
def installed(folder: Path) -> Iterator[Windows]:
    """Yields a new Windows with twinledger, or skips the test."""
    if os.uname().machine != "x86_64":
        pytest.skip("Wine runs the Windows Python only on x86-64")
    for program, remedy in PROGRAMS.items():
        if not shutil.which(program):
            pytest.skip(f"{program} is not installed: {remedy}")
    windows = Windows(_cached_python(), folder / "prefix", folder)

    def call(*command: str) -> None:
        # Wine's services outlive the program that starts them, and would keep its pipes open.
        nowhere = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.DEVNULL)
        subprocess.run(command, env=windows.environment, check=True, **nowhere)

    windows.prefix.mkdir()
    call("wineserver", "-p300")
    try:
        call("wine", "winecfg", "-v", "win10")
        _add_random_library(windows.prefix / "drive_c/windows/system32")
        project = f"{windows_path(ROOT)}[{','.join(EXTRAS)}]"
        windows.run("-m", "pip", "install", "--user", "--no-index", "--no-build-isolation", project)
        yield windows
    finally:
        call("wineserver", "-k")  # the processes of this prefix, and no others
        call("wineserver", "-w")
        shutil.rmtree(windows.prefix)


def _cached_python() -> Path:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    of_extras = [each for extra in EXTRAS for each in project["optional-dependencies"][extra]]
    libraries = [*project["dependencies"], *of_extras, *TOOLS]
    libraries = [each for each in libraries if not each.startswith("twinledger")]
    constraints = ROOT / "scripts/constraints.txt"
    digest = hashlib.sha256(repr((PYTHON, libraries, constraints.read_text())).encode())
    folder = platform.cache_folder() / "tests" / f"windows-{digest.hexdigest()[:12]}"
    folder.parent.mkdir(parents=True, exist_ok=True)
    with platform.locked(folder.parent):
        if not (folder / "ready").exists():
            shutil.rmtree(folder, ignore_errors=True)
            create = ["micromamba", "create", "-qy", "-p", folder, "--platform", "win-64"]
            create += ["--override-channels", "-c", "conda-forge", f"python={PYTHON}"]
            subprocess.run(create, env=os.environ | {"CONDA_OVERRIDE_WIN": "10"}, check=True)
            shutil.rmtree(folder / "lib", ignore_errors=True)  # Windows would take it for Lib
            # Wine 8.0 lacks what these two need, and Python does without them.
            (folder / "DLLs/_wmi.pyd").unlink()
            (folder / "Lib/sitecustomize.py").write_text("import _winapi\ndel _winapi.CopyFile2\n")
            install = [sys.executable, "-m", "pip", "install", "-q", "--only-binary", ":all:"]
            install += ["--platform", "win_amd64", "--python-version", PYTHON, "--no-compile"]
            install += ["--target", folder / "Lib/site-packages", "-c", constraints]
            subprocess.run([*install, *libraries], check=True)
            (folder / "ready").touch()
    return folder / "python.exe"


def _add_random_library(system: Path) -> None:
    """Gives Wine 8.0 the function from which libraries in Rust take random bytes."""
    library, exports = system / "bcryptprimitives.dll", system / "bcryptprimitives.def"
    if not library.exists():
        exports.write_text("EXPORTS\nProcessPrng = advapi32.SystemFunction036\n")  # RtlGenRandom
        subprocess.run(["ld", "-mi386pep", "--shared", "-e0", "-o", library, exports], check=True)

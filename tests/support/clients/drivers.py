"""Starts a language's driver program, and makes calls through it.

A driver reads one request from each line of its input, runs them concurrently, and prints one
answer for each. It ends with its input. `python_driver.Calls` defines the calls::

    {"id": 1, "call": "get", "client": 1, "twin": "pump-7"}
    {"id": 1, "result": {...}}    or    {"id": 1, "error": {"type": "Rejected", "code": ...}}
"""

import itertools
import json
import shutil
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.support.clients import values
from tests.support.clients.toolchains import ROOT, go_module, npm_package, run

LANGUAGES = ("python", "go", "typescript")
HERE = Path(__file__).resolve().parent
ANSWER_SECONDS = 200
_VALUES = ("set", "desired", "increment", "properties", "value", "samples", "observed_at")
"""The arguments that are values. All others are plain JSON."""


@dataclass
class ClientError(Exception):
    """An error that a client has raised.

    Attributes:
        type: Rejected, Expired, OutcomeUnknown or LedgerError, as the client's types tell it.
        height: The block of a rejected transaction.
        transaction: The id of a transaction whose outcome is unknown, which `send` takes.
    """

    type: str
    code: str
    message: str
    height: int = 0
    transaction: str = ""
    fields: dict[str, str] | None = None

    def __str__(self) -> str:
        return f"{self.type} {self.code}: {self.message}"


class Driver:
    def __init__(self, language: str, process: "subprocess.Popen[str]") -> None:
        self.language = language
        self.process = process
        self._ids = itertools.count(1)
        self._waiting: dict[int, Future[Any]] = {}
        self._writing = threading.Lock()

    def begin(self, call: str, **arguments: Any) -> Future[Any]:
        assert self.process.stdin
        tagged = {key: values.to_json(arguments[key]) for key in _VALUES if key in arguments}
        number, future = next(self._ids), Future[Any]()
        line = json.dumps({"id": number, "call": call, **arguments, **tagged}, default=str)
        with self._writing:
            self._waiting[number] = future
            print(line, file=self.process.stdin, flush=True)
        return future

    def call(self, call: str, **arguments: Any) -> Any:
        return self.begin(call, **arguments).result(ANSWER_SECONDS)

    @contextmanager
    def connect(self, profile: Path, key: Path, **options: Any) -> Iterator["Client"]:
        client = Client(self, self.call("connect", profile=profile, key=key, **options))
        try:
            yield client
        finally:
            client.call("close")

    def read_answers(self) -> None:
        assert self.process.stdout
        for line in self.process.stdout:
            answer = json.loads(line, object_hook=values.from_json)
            future = self._waiting.pop(answer["id"])
            if "error" in answer:
                future.set_exception(ClientError(**answer["error"]))
            else:
                future.set_result(answer["result"])
        for future in [*self._waiting.values()]:
            future.set_exception(RuntimeError(f"the driver in {self.language} has ended"))


@dataclass(frozen=True)
class Client:
    """One connection of a driver."""

    driver: Driver
    number: int

    def begin(self, call: str, **arguments: Any) -> Future[Any]:
        return self.driver.begin(call, client=self.number, **arguments)

    def call(self, call: str, **arguments: Any) -> Any:
        return self.driver.call(call, client=self.number, **arguments)


def go_sources() -> list[Path]:
    """Returns the driver's files. Go compiles them with the libraries of the module it runs in."""
    return sorted((HERE / "go").glob("*.go"))


def typescript_project(folder: Path) -> Path:
    """Lays out the driver as a project that depends on the client; returns its tools' folder."""
    package, modules = npm_package(), folder / "node_modules"
    shutil.copytree(HERE / "typescript", folder / "src")
    for settings in ("tsconfig.json", "biome.json"):
        shutil.copy(package / settings, folder)
    (folder / "package.json").write_text('{"type": "module"}')
    (modules / "@twinledger").mkdir(parents=True)
    (modules / "@twinledger" / "client").symlink_to(package)
    for scope in ("@bufbuild", "@types"):
        (modules / scope).symlink_to(package / "node_modules" / scope)
    return package / "node_modules" / ".bin"


def _build(language: str, folder: Path) -> list[str | Path]:
    """Returns the command that starts a driver."""
    if language == "go":
        run("go", "build", "-o", folder / "driver", *go_sources(), cwd=go_module())
        return [folder / "driver"]
    if language == "typescript":
        run(typescript_project(folder) / "tsc", "--noEmit", "false", cwd=folder)
        return ["node", folder / "src" / "driver.js"]
    return [sys.executable, "-m", "tests.support.clients.python_driver"]


@contextmanager
def running_driver(language: str) -> Iterator[Driver]:
    """Builds and starts a driver; skips the test if its toolchain is missing."""
    pipe = subprocess.PIPE
    with (
        tempfile.TemporaryDirectory(prefix="twinledger-driver-") as folder,
        subprocess.Popen(
            _build(language, Path(folder)), cwd=ROOT, stdin=pipe, stdout=pipe, encoding="utf-8"
        ) as process,
    ):
        driver = Driver(language, process)
        reader = threading.Thread(target=driver.read_answers)
        reader.start()
        try:
            yield driver
        finally:
            process.kill()
            reader.join()

"""A story, its ending, and the stage on which it plays: a running devnet and a terminal."""

import asyncio
import gzip
import http.client
import json
import lzma
import os
import shlex
import signal
import sys
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from rich.console import Console
from rich.text import Text

from twinledger.client import Identity, Ledger, Operation, connect
from twinledger.client.operations import admit_identity
from twinledger.core.ledger.catalogue.steps import PROGRAM
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.read_token import MIRROR_METHOD
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.untrusted import legible
from twinledger.devnet.control import STOP_SECONDS, Devnet
from twinledger.devnet.layout import DEFAULT_IDENTITY, Layout
from twinledger.devnet.mirror import MirrorProcess
from twinledger.devnet.process import Process, child_environment, start_detached
from twinledger.system.credentials.identity import bearer_token

PATIENCE_SECONDS: Final = 120.0
"""The limit of every wait. It is long because the machine may have much else to do."""

ACCEPTED: Final = "accepted"
"""The result of an attempt that was not refused."""

EVIDENCE: Final = "evidence.proof"

_COMMAND: Final = ("-m", "twinledger.cli")
_POLL_SECONDS: Final = 0.05


@dataclass(frozen=True, slots=True)
class Figure:
    """One result of a story.

    Attributes:
        name: What was counted, in a buyer's words.
        value: The count, from the ledger, the nodes or the mirror.
        expected: What it must be, derived from the input alone; None if it is only reported.
        note: A unit or a remark.
    """

    name: str
    value: float | str
    expected: float | str | None = None
    note: str = ""

    @property
    def holds(self) -> bool:
        """Whether it is what it must be."""
        return self.expected is None or self.value == self.expected


@dataclass(frozen=True, slots=True)
class Ending:
    """A story's figures, and the path of the explorer's page that shows the story."""

    figures: Sequence[Figure]
    view: str = "/"

    @property
    def failures(self) -> list[str]:
        """A phrase for each figure that is not what it must be."""
        wrong = (figure for figure in self.figures if not figure.holds)
        return [f"{figure.name}: {figure.value} instead of {figure.expected}" for figure in wrong]


@dataclass(frozen=True, slots=True)
class Story:
    """A story.

    Attributes:
        title: Its headline, and the name of its ledger.
        members: The founders. Each runs one node; the first also runs the mirror.
        play: Plays it on running nodes.
        check_programs: Raises if a program that it needs is missing, before any node starts.
        has_private_series: Whether its explorer needs the libraries that read them.
    """

    title: str
    members: tuple[str, ...]
    play: "Callable[[Stage], Awaitable[Ending]]"
    check_programs: Callable[[], object] = lambda: None
    has_private_series: bool = False


def read_data(story: str, name: str) -> bytes:
    """Returns a published file from a story's folder `data`, unpacked."""
    path = Path(__file__).parent / story / "data" / name
    raw = path.read_bytes()
    if path.suffix == ".xz":
        return lzma.decompress(raw)
    return gzip.decompress(raw) if path.suffix == ".gz" else raw


@dataclass(frozen=True, slots=True)
class MirrorClient:
    """Asks the devnet's mirror over HTTP."""

    layout: Layout
    url: str

    async def get(self, path: str, identity: str | None = None) -> Any:
        """Returns the JSON at a path such as /api/v1/twins, as an identity may see it.

        Without an identity it asks as the first member's admin.

        Raises:
            LedgerError: The mirror's own refusal.
        """
        headers = MirrorProcess(self.layout.path).headers()
        if identity is not None:
            layout = self.layout
            now_us = time.time_ns() // 1000
            key = layout.identity(identity)
            node = layout.node_of(layout.default_member).name
            token = bearer_token(key, layout.chain_id, node, MIRROR_METHOD, now_us)
            headers["Authorization"] = f"Bearer {token}"
        return await asyncio.to_thread(self._get, path, headers)

    def _get(self, path: str, headers: Mapping[str, str]) -> Any:
        address = self.url.removeprefix("http://")
        with closing(http.client.HTTPConnection(address, timeout=PATIENCE_SECONDS)) as connection:
            connection.request("GET", path, headers=headers)
            response = connection.getresponse()
            answer = json.load(response)
        if response.status != http.HTTPStatus.OK:
            raise _error_of(answer)
        return answer


class Stage:
    """Everything that a story can use.

    Attributes:
        devnet: The running nodes. A story in which a member joins replaces it.
        short: Whether to play the short form, which the tests use.
        folder: A folder for the story's files, in which its commands run.
        cleanup: Closed when the story ends, before the nodes stop.
    """

    def __init__(
        self, devnet: Devnet, console: Console, cleanup: AsyncExitStack, *, short: bool
    ) -> None:
        self.devnet = devnet
        self.short = short
        self.folder = devnet.layout.path / "files"
        self.folder.mkdir()
        self.cleanup = cleanup
        self._console = console

    @contextmanager
    def step(self, title: str) -> Iterator[None]:
        """Prints a heading, and a spinner while the work lasts. Steps do not nest."""
        self._console.print(Text.assemble(("• ", "cyan"), (title, "bold")))
        with self._console.status(""):
            yield

    def say(self, text: str) -> None:
        """Narrates."""
        for line in text.splitlines():
            for part in Text(legible(line)).wrap(self._console, self._console.width - 2):
                self._console.print(Text("  ") + part, soft_wrap=True)

    async def admit(self, roles: Mapping[str, str | Role]) -> dict[str, Identity]:
        """Has the members' admins admit new identities, and saves their keys in the devnet."""
        layout = self.devnet.layout
        keys = {name: Identity.generate(name) for name in roles}
        admissions: dict[str, list[Operation]] = {}
        for name, role in roles.items():
            key = keys[name]
            key.save(layout.key_file(name))
            parsed = Role[role.upper()] if isinstance(role, str) else role
            admission = admit_identity(name, key.public_key, parsed)
            admissions.setdefault(key.member, []).append(admission)

        async def admit_own(member: str) -> None:
            admin = layout.identity(f"{member}/{DEFAULT_IDENTITY}")
            async with self._client(admin) as ledger:
                await ledger.submit(*admissions[member])

        await asyncio.gather(*map(admit_own, admissions))
        return keys

    async def connect(self, identity: str) -> Ledger:
        """Returns a client of an identity at its member's node, which sees all earlier writes."""
        client = self._client(self.devnet.layout.identity(identity))
        ledger = await self.cleanup.enter_async_context(client)
        await ledger.linearize()
        return ledger

    def _client(self, identity: Identity) -> AbstractAsyncContextManager[Ledger]:
        layout = self.devnet.layout
        return connect(
            layout.node_of(identity.member).client_address,
            profile=layout.profile,
            identity=identity,
            timeout_seconds=PATIENCE_SECONDS,
        )

    async def attempt(self, what: str, action: Awaitable[object]) -> str:
        """Narrates an action that may be refused; returns the error's code, or `ACCEPTED`."""
        try:
            await action
        except LedgerError as error:
            self.say(f"{what}: refused. {error.summary}")
            return error.code.value
        self.say(f"{what}: {ACCEPTED}.")
        return ACCEPTED

    async def verify(self, proof: str, *options: object) -> Any:
        """Checks a file as an outsider who trusts only the chain id, and returns the verdict.

        Raises:
            LedgerError: the reason for which `twinledger verify` refuses it.
        """
        trust = ("--chain-id", self.devnet.layout.chain_id.hex())
        return json.loads(await self.run("verify", proof, *options, *trust, "--json", offline=True))

    async def evidence(self, twin_id: str, *options: object) -> Any:
        """Writes a twin's evidence and the verifier for browsers, and returns the file's facts."""
        await self.mirror()
        await self.run("twin", "evidence", twin_id, *options, "--out", EVIDENCE, "--yes")
        await self.run("verifier", offline=True)
        verdict = await self.verify(EVIDENCE)
        self.say("\n".join(verdict["summary"]))
        self.say(
            f"An outsider opens verifier.html in a browser, drops {EVIDENCE} on it, and enters the"
            f" chain id {verdict['chain_id']}."
        )
        return verdict["facts"]

    async def run(self, *arguments: object, offline: bool = False) -> str:
        """Prints a `twinledger` command, runs it in `folder`, and returns its output.

        Unless it is `offline`, the command gets `--devnet`.

        Raises:
            LedgerError: its own error if it prints JSON, else INTERNAL; TimeoutError if it hangs.
        """
        if not offline:
            arguments += ("--devnet", self.devnet.layout.path)
        words = self._announce(arguments)
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, *_COMMAND, *words),
            cwd=self.folder,
            env=child_environment(),
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
        )
        try:
            stdout, stderr = await asyncio.wait_for(process.communicate(), PATIENCE_SECONDS)
        finally:
            if process.returncode is None:
                process.kill()
                await process.wait()
        if await process.wait() == 0:
            return stdout.decode()
        output = (stderr or stdout).decode().strip()
        if output.startswith("{"):
            raise _error_of(json.loads(output))
        raise LedgerError(Code.INTERNAL, f"{shlex.join([PROGRAM, *words])} failed: {output}")

    def start(self, *arguments: object, log: str, keep: bool = False) -> Process:
        """Prints a `twinledger` command and leaves it running until the story ends.

        Its output goes to the file `log` in `folder`. `keep` is for a node that the devnet stops.
        """
        words = self._announce(arguments)
        process = Process.of(start_detached([*_COMMAND, *words], self.folder / log, self.folder))

        def stop() -> None:
            process.send(signal.SIGTERM)
            process.end(time.monotonic() + STOP_SECONDS)

        if not keep:
            self.cleanup.callback(stop)
        return process

    def _announce(self, arguments: Sequence[object]) -> list[str]:
        """Prints a command and returns its arguments, with paths relative to `folder`."""
        words = [
            os.path.relpath(self.folder / argument, self.folder)
            if isinstance(argument, Path)
            else str(argument)
            for argument in arguments
        ]
        line = Text(f"  $ {shlex.join([PROGRAM, *words])}", style="dim")
        self._console.print(line, soft_wrap=True)
        return words

    async def mirror(self) -> MirrorClient:
        """Returns the mirror once it has every earlier write; starts it if necessary.

        Raises:
            LedgerError: CONNECTION_LOST if it stopped; INTERNAL if it is late.
        """
        layout, process = self.devnet.layout, self.devnet.mirror
        process.start(layout)
        async with self._client(layout.identity()) as ledger:
            height = await ledger.linearize()
        url = await asyncio.to_thread(process.wait, PATIENCE_SECONDS, caught_up=True)
        mirror = MirrorClient(layout, url)

        async def has_block() -> bool:
            return bool((await mirror.get("/api/v1/status"))["height"] >= height)

        await until(has_block, f"the mirror has not reached block {height}")
        return mirror


async def until(condition: Callable[[], Awaitable[bool]], otherwise: str) -> None:
    """Waits for a condition; raises INTERNAL, with `otherwise`, if that takes too long."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not await condition():
        if time.monotonic() > deadline:
            raise LedgerError(Code.INTERNAL, otherwise)
        await asyncio.sleep(_POLL_SECONDS)


def _error_of(answer: Mapping[str, str]) -> LedgerError:
    """Returns the error that a command or the mirror has written as JSON."""
    return LedgerError(Code(answer["code"]), answer["message"].partition(": ")[2])

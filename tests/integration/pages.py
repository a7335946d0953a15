"""Runs the commands of docs/operations and of the README exactly as they are written.

Blocks fenced as ```sh are run by bash, in order; all other blocks are output or settings, contain
no command, and are not run. Every command must succeed. Each block runs in its own shell, in one
folder that has a devnet in `D`. Two things are substituted: free ports for 127.0.0.1:7..., so that
two runs on one machine do not collide, and this checkout for the address that pages clone from.
"""

import os
import re
import signal
import subprocess
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from tests.integration.single_node import free_address
from twinledger.devnet.creation import PORTS_VARIABLE

ROOT: Final = Path(__file__).resolve().parents[2]
OPERATIONS: Final = ROOT / "docs" / "operations"
FRONT_PAGE: Final = ROOT / "README.md"
CLONED_FROM: Final = "https://git.example/twinledger.git"
THIS_REPOSITORY: Final = "<this repository>"
"""The placeholder that the README clones from, since it cannot know where it is hosted."""
BLOCK_S: Final = 900.0

COMMANDS: Final = "sh"
_FENCED = re.compile(r"^```(.*?)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
_ADDRESS = re.compile(r"127\.0\.0\.1:7\d{3}\b")


@dataclass(frozen=True)
class Block:
    """A fenced block; `language` is the text after its opening fence."""

    language: str
    text: str

    @property
    def lines(self) -> list[str]:
        """Its commands, one per line, with continuation lines joined."""
        joined = self.text.replace("\\\n", " ")
        return [line for line in joined.splitlines() if line.strip() and line[0] != "#"]


def fenced(page: Path) -> list[Block]:
    """Returns all fenced blocks of a page, in order."""
    return [Block(language, text) for language, text in _FENCED.findall(page.read_text())]


def blocks_of(page: Path) -> list[Block]:
    """Returns the blocks of a page that are run, in order."""
    return [block for block in fenced(page) if block.language == COMMANDS]


@dataclass
class Terminal:
    """Runs blocks in a folder, and on closing ends the processes that they left running.

    Attributes:
        folder: The working directory; holds the devnet `D`.
        addresses: The substitute for each address that a page names.
    """

    folder: Path
    addresses: dict[str, str] = field(default_factory=dict)
    _groups: list[int] = field(default_factory=list)

    def run(self, block: Block) -> str:
        """Runs a block and returns its output. Fails the test if a command fails."""
        commands = _ADDRESS.sub(self._address, block.text).replace(THIS_REPOSITORY, str(ROOT))
        output = self.folder / f"output-{len(list(self.folder.glob('output-*')))}"
        with output.open("wb") as written:
            process = subprocess.Popen(
                ["bash", "-e", "-x", "-o", "pipefail", "-c", commands],
                cwd=self.folder,
                env=self._environment(),
                stdin=subprocess.DEVNULL,
                stdout=written,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )
            self._groups.append(process.pid)
            code = process.wait(BLOCK_S)
        printed = output.read_text(errors="replace")
        assert code == 0, f"the block ended with {code}:\n{printed[-4000:]}"
        return printed

    def close(self) -> None:
        """Ends the processes left running, each by its own process group."""
        for group in self._groups:
            try:
                os.killpg(group, signal.SIGTERM)
            except ProcessLookupError:
                continue

    def _address(self, matched: re.Match[str]) -> str:
        return self.addresses.setdefault(matched[0], free_address())

    def _environment(self) -> Mapping[str, str]:
        programs = Path(sys.executable).parent
        return {
            **{
                name: value
                for name, value in os.environ.items()
                if not name.startswith("TWINLEDGER_") or name == PORTS_VARIABLE
            },
            "PATH": f"{programs}{os.pathsep}{os.environ['PATH']}",
            "TWINLEDGER_DEVNET": str(self.folder / "D"),
            "GIT_CONFIG_COUNT": "1",
            "GIT_CONFIG_KEY_0": f"url.{ROOT}.insteadOf",
            "GIT_CONFIG_VALUE_0": CLONED_FROM,
        }

"""Types a page of the documentation as its reader would, and compares what the page promises.

A page is typed from top to bottom into one shell, in an empty folder. Every command must succeed.

| on the page | meaning |
|---|---|
| a block of `sh` | is typed |
| a block of `python` | is run as a program |
| the same with `await` outside a function | is run in place of the line `...` of a program above |
| a block without a language | was printed by the last block that was typed or run |
| a block of `text`, `toml`, `ini` or `json` | a file's content or an illustration; is skipped |
| `[words](page.md#heading "do this first")` | the blocks of that section are typed here, once |

Promised lines must have been printed one after the other; blank lines and the width of gaps do not
count. These parts may differ:

* hashes, times, ports on 127.0.0.1 and the length of a table's rule;
* `...` or `…`: any text in that line, or any number of lines if it stands alone;
* the words that `<!-- varies: 109, utility-1 -->` lists in the line above the block: any one word.

Two things are substituted in commands: free ports for 127.0.0.1:7..., so that two runs on one
machine do not collide, and this checkout for the address that pages clone from.

PYTEST_DONT_REWRITE: the messages of its asserts are reports, which tests match.
"""

import ast
import inspect
import os
import re
import select
import shlex
import signal
import subprocess
import sys
import tempfile
import textwrap
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tests.support.nodes.single_node import free_address
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import PORTS_VARIABLE
from twinledger.devnet.layout import FILE_NAME, Layout

ROOT: Final = Path(__file__).resolve().parents[3]
DOCS: Final = ROOT / "docs"
OPERATIONS: Final = DOCS / "operations"
FRONT_PAGE: Final = ROOT / "README.md"
PROGRAMS: Final = Path(sys.executable).parent
BLOCK_S: Final = 900.0

COMMANDS: Final = "sh"
PROGRAM: Final = "python"
OUTPUT: Final = ""
SKIPPED: Final = frozenset({"text", "toml", "ini", "json", "properties", "sql"})

_PART: Final = re.compile(
    r"^(?:<!-- varies: (?P<varies>[^\n]*) -->\n)?```(?P<language>[^\n]*)\n(?P<text>.*?)^```$"
    r"|^#+ (?P<heading>[^\n]*)"
    r'|\]\((?P<page>[^)#\s]*)#(?P<section>[^)\s]+) "do this first"\)',
    re.MULTILINE | re.DOTALL,
)
_GAP: Final = re.compile(r"^(?P<indent> +)\.\.\.(?: +#.*)?\n", re.MULTILINE)
_ADDRESS: Final = re.compile(r"127\.0\.0\.1:7\d{3}\b")
_REPOSITORY: Final = re.compile(r"<this repository>|https://git\.example/twinledger\.git")
_ELLIPSES: Final = ("...", "…")
_ALWAYS_VARYING: Final = (
    r"\b[0-9a-f]{16,}\b",
    r"\d{4}-\d\d-\d\dT[\d:.]+(?:\+00:00|Z)",
    r"127\.0\.0\.1:\d+",
    r"─+",
)


@dataclass(frozen=True)
class Block:
    """A fenced block.

    Attributes:
        language: The text after its opening fence.
        text: Its content.
        section: The anchor of the heading above it.
        varying: In output, the words that stand for any word.
    """

    language: str
    text: str
    section: str = ""
    varying: tuple[str, ...] = ()

    @property
    def lines(self) -> list[str]:
        """Its commands, one per line, with continuation lines joined."""
        joined = self.text.replace("\\\n", " ")
        return [line for line in joined.splitlines() if line.strip() and line[0] != "#"]

    def is_in(self, printed: str) -> bool:
        """Returns whether the printed text has the lines that this block promises."""
        pattern = "".join(self._pattern(line) for line in _squeezed(self.text))
        text = "".join(f"{line}\n" for line in _squeezed(printed))
        return re.search(f"^{pattern}", text, re.MULTILINE) is not None

    def _pattern(self, line: str) -> str:
        if line in _ELLIPSES:
            return r"(?:.*\n)*?"
        samples = {rf"(?<![\w.-]){re.escape(word)}(?![\w-]|\.\d)": r"\S+" for word in self.varying}
        gaps = {re.escape(each): ".*" for each in _ELLIPSES}
        wild = {each: each for each in _ALWAYS_VARYING} | samples | gaps
        pattern, end = "", 0
        for match in re.finditer("|".join(f"({each})" for each in wild), line):
            assert match.lastindex
            pattern += re.escape(line[end : match.start()]) + [*wild.values()][match.lastindex - 1]
            end = match.end()
        return pattern + re.escape(line[end:]) + r"\n"


def _squeezed(text: str) -> list[str]:
    return [" ".join(line.split()) for line in text.splitlines() if line.strip()]


def blocks_of(page: Path, only: str | None = None) -> list[Block]:
    """Returns the blocks of a page, or of one section, in the order in which they are typed."""
    blocks: list[Block] = []
    section, done = "", set()
    for part in _PART.finditer(page.read_text()):
        if part["heading"]:
            section = re.sub(r"[^\w -]", "", part["heading"]).lower().replace(" ", "-")
        elif section in done or only not in {None, section}:
            continue
        elif part["section"]:
            first = blocks_of(page.parent / (part["page"] or page.name), part["section"])
            assert first, f"{page.name} links to #{part['section']}, which has nothing to type"
            blocks += first
            if not part["page"]:
                done.add(part["section"])
        else:
            varying = tuple(part["varies"].split(", ")) if part["varies"] else ()
            text = part["text"]
            if part["language"] == PROGRAM and _is_fragment(text):
                text = _framed(text, blocks)
            blocks.append(Block(part["language"], text, section, varying))
    return blocks


def _is_fragment(program: str) -> bool:
    code = compile(program, "<page>", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
    return bool(code.co_flags & inspect.CO_COROUTINE)


def _framed(fragment: str, earlier: list[Block]) -> str:
    """Returns the nearest earlier program that has a gap, with the fragment in that gap."""
    for block in reversed(earlier):
        if block.language == PROGRAM and (gap := _GAP.search(block.text)):
            body = textwrap.indent(fragment, gap["indent"])
            return block.text[: gap.start()] + body + block.text[gap.end() :]
    raise AssertionError(f"no program above has a line `...` for this:\n{fragment}")


class Terminal:
    """One shell, in which the folder, the variables and the jobs last from block to block."""

    def __init__(self, shell: "subprocess.Popen[str]", scratch: Path, shares_ports: bool) -> None:
        self.printed = ""
        """The output of the last block."""
        self.warnings: list[str] = []
        """The warnings that any block has printed."""
        self._shares_ports = shares_ports
        self._shell = shell
        self._scratch = scratch
        self._addresses: dict[str, str] = {}
        self._count = 0

    def type(self, blocks: Iterable[Block]) -> None:
        """Types the blocks. Fails the test if a command fails or a promise is not kept."""
        for block in blocks:
            if block.language == OUTPUT:
                assert block.is_in(self.printed), (
                    f"the page promises:\n{block.text}\nbut this was printed:\n{self.printed}"
                )
            elif block.language not in SKIPPED:
                self.printed = self._run(block)
                self.warnings += re.findall(r"(?m)^.*Warning: .*", self.printed)

    def _run(self, block: Block) -> str:
        assert self._shell.stdin
        assert self._shell.stdout
        # New files for each block, since a job of an earlier one may still write to its own.
        self._count += 1
        source, output = (self._scratch / f"{name}-{self._count}" for name in ("block", "output"))
        text = _ADDRESS.sub(self._address, block.text) if self._shares_ports else block.text
        source.write_text(_REPOSITORY.sub(lambda _: shlex.quote(str(ROOT)), text))
        reader = {COMMANDS: "source", PROGRAM: "python"}[block.language]
        self._shell.stdin.write(f"{reader} '{source}' </dev/null >>'{output}' 2>&1; echo done\n")
        self._shell.stdin.flush()
        ended, _, _ = select.select([self._shell.stdout], [], [], BLOCK_S)
        done = ended and self._shell.stdout.readline() == "done\n"
        printed = output.read_text(errors="replace")
        problem = "failed" if ended else "did not end"
        assert done, f"this block {problem}:\n{block.text}\nIt printed:\n{printed[-4000:]}"
        return printed

    def _address(self, matched: re.Match[str]) -> str:
        return self._addresses.setdefault(matched[0], free_address())


@contextmanager
def terminal_in(
    folder: Path, *, installed: bool = True, on: Sequence[str] = ()
) -> Iterator[Terminal]:
    """Opens a shell in a folder; afterwards ends its jobs and the devnets that it left running.

    Args:
        folder: The working directory.
        installed: Whether the program is on the path, as after docs/operations/install.md.
        on: The words that run a program on another machine, where addresses stay as they are.
    """
    with ExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        if on:
            scratch.chmod(0o1777)
        stack.callback(_take_devnets_down, folder)
        shell = subprocess.Popen(
            [*on, "bash", "-e", "-o", "pipefail"],
            cwd=folder,
            env=_environment(installed),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        stack.enter_context(shell)
        stack.callback(_end_group, shell.pid)
        assert shell.stdin
        shell.stdin.write("""trap 'echo "Exit code $? of: $BASH_COMMAND" >&2' ERR\n""")
        yield Terminal(shell, scratch, shares_ports=not on)


def _environment(installed: bool) -> dict[str, str]:
    inherited = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("TWINLEDGER_", "VIRTUAL_ENV")) or name == PORTS_VARIABLE
    }
    path = [each for each in os.get_exec_path() if not Path(each, "twinledger").exists()]
    path = [str(PROGRAMS), *path] if installed else path
    return inherited | {"PATH": os.pathsep.join(path), "COLUMNS": "120"}


def _end_group(group: int) -> None:
    with suppress(ProcessLookupError):  # the shell failed, and had no jobs
        os.killpg(group, signal.SIGTERM)


def _take_devnets_down(folder: Path) -> None:
    for file in (*folder.glob(f"*/{FILE_NAME}"), *folder.glob(f"*/*/{FILE_NAME}")):
        Devnet(Layout.load(file.parent)).down()

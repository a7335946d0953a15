"""A user who types commands, and pastes the ones that the program prints.

`User.follow(Step.X, output)` is what counts as running a step: tests/unit/cli/test_next_steps.py
looks for such a call for every step.
"""

import json
import os
import re
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from click.testing import CliRunner, Result

from twinledger.cli.root import root
from twinledger.core.ledger.catalogue.steps import INLINE, PLACEHOLDER, PROGRAM, Step

WITHIN_S: Final = 120.0
_PROGRAM: Final = (sys.executable, "-m", "twinledger.cli")
_TO_LINE_END: Final = re.compile(rf": ({PROGRAM} .*)$", re.MULTILINE)
_OPEN: Final = re.compile(rf"({PLACEHOLDER.pattern})(/admin)?")
_ELSEWHERE: Final = {"TWINLEDGER_DEVNET": None, "TWINLEDGER_PROFILE": None}
"""A pasted command must work in a shell whose environment names nothing."""


def commands_in(output: str) -> list[list[str]]:
    """Returns the words behind the program's name of each printed command, as a shell splits it."""
    texts = [*INLINE.findall(output), *_TO_LINE_END.findall(INLINE.sub("", output))]
    return [_split(text)[1:] for text in texts]


def _split(text: str) -> list[str]:
    script = f"printf '%s\\0' {text}"
    done = subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=True)
    return done.stdout.split("\0")[:-1]


def step_of(words: list[str]) -> Step | None:
    """Returns the step that a command spells; of several, the one with the most options."""

    def fits(step: Step) -> bool:
        fixed = [word for word in step.value.split() if not PLACEHOLDER.fullmatch(word)]
        rest = iter(words)
        return all(word in rest for word in fixed if word != "--profile")

    return max(filter(fits, Step), key=lambda step: len(step.value), default=None)


def printed(step: Step, output: str, **chosen: object) -> list[str]:
    """Returns a step's words from an output. `chosen` must fill exactly its open placeholders."""
    matching = [words for words in commands_in(output) if step_of(words) is step]
    assert matching, f"{step.name} is not printed in:\n{output}"
    words = matching[0]
    still_open = {each[1] for word in words if (each := _OPEN.fullmatch(word))}
    assert still_open == {name.upper() for name in chosen}, shlex.join(words)

    def filled(word: str) -> str:
        each = _OPEN.fullmatch(word)
        return f"{chosen[each[1].lower()]}{each[2] or ''}" if each else word

    return [filled(word) for word in words]


class User:
    """Types commands in the current folder; every method returns all that was printed."""

    def __init__(self, **environment: str) -> None:
        self._runner = CliRunner(env={**_ELSEWHERE, **environment})

    def type(self, *words: object, text: str | None = None) -> str:
        """Runs a command that must succeed."""
        done = self.attempt(*words, text=text)
        assert done.exit_code == 0, f"{words}\n{done.output}"
        return done.output

    def fail(self, code: str, *words: object, text: str | None = None) -> str:
        """Runs a command that must fail with this error code."""
        done = self.attempt(*words, text=text)
        assert done.exit_code != 0, done.output
        assert code in done.output, done.output
        return done.output

    def fail_to_start(self, code: str, config: Path) -> str:
        """Runs a node that must fail with this code; returns the last message of its log."""
        command = [*_PROGRAM, "node", "run", "--config", str(config)]
        done = subprocess.run(
            command, capture_output=True, text=True, timeout=WITHIN_S, check=False
        )
        assert done.returncode != 0
        message = str(json.loads(done.stderr.splitlines()[-1])["message"])
        assert message.startswith(f"{code}: "), message
        return message

    def voters(self, devnet: Path) -> set[str]:
        """Returns the nodes that vote."""
        state = json.loads(self.attempt("consortium", "show", "--devnet", devnet, "--json").stdout)
        nodes = [node for member in state["members"] for node in member["nodes"]]
        return {node["node_id"] for node in nodes if node["voter"]}

    def attempt(self, *words: object, text: str | None = None) -> Result:
        """Runs a command that may fail."""
        arguments = [str(word) for word in words]
        return self._runner.invoke(root, arguments, text, catch_exceptions=False)

    def follow(
        self, step: Step, output: str, *, answer: str | None = None, **chosen: object
    ) -> str:
        """Runs a step as it is printed in an output, choosing values only for its placeholders."""
        return self.type(*printed(step, output, **chosen), text=answer)

    @contextmanager
    def follow_until(self, step: Step, output: str, sign: str, **chosen: object) -> Iterator[None]:
        """Runs a step that stays in the foreground until it prints `sign`; ends it with Ctrl-C."""
        command = [*_PROGRAM, *printed(step, output, **chosen)]
        environment = {name: text for name, text in os.environ.items() if name not in _ELSEWHERE}
        log = Path(f"foreground-{time.monotonic_ns()}.log")
        with log.open("wb") as file:
            process = subprocess.Popen(command, env=environment, stdout=file, stderr=file)
        try:
            until(lambda: sign in log.read_text() or process.poll() is not None, sign)
            assert process.poll() is None, log.read_text()
            yield
        finally:
            process.send_signal(signal.SIGINT)
            process.wait(WITHIN_S)
        assert process.returncode == 0, log.read_text()


def until(holds: Callable[[], object], what: str, every_s: float = 0.1) -> None:
    """Waits until a condition holds."""
    deadline = time.monotonic() + WITHIN_S
    while not holds():
        assert time.monotonic() < deadline, f"waited in vain for: {what}"
        time.sleep(every_s)

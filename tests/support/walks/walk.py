"""Draws random sequences of operations on a consortium, and shrinks those that fail."""

import math
import traceback
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass
from enum import StrEnum
from random import Random
from typing import Final, Protocol

LENGTH: Final = 30
"""The number of steps in a walk; steps that are impossible at their turn do not count."""


class Kind(StrEnum):
    """The kinds of step."""

    JOIN = "join"
    REMOVE = "remove"
    REPLACE = "replace"
    ROTATE = "rotate"
    """New keys or certificates for a node or a person."""
    VOTE = "vote"
    """A change of a limit or rule."""
    KILL = "kill"
    START = "start"
    RESTORE = "restore"
    """A node is restored from a backup."""
    RECOVER = "recover"
    """So many nodes are lost permanently that the members begin a new epoch."""
    PAUSE = "pause"
    """Nothing happens for a long time, or one node freezes."""
    CLOCK = "clock"
    """A machine's clock is set wrong, or corrected."""


@dataclass(frozen=True, slots=True)
class Step:
    """One operation.

    Attributes:
        kind: The kind of operation.
        which: Selects the target among the current candidates, modulo their number.
        amount: Selects a variant, size or duration, also by modulo.
    """

    kind: Kind
    which: int
    amount: int


class World(Protocol):
    """A consortium on which steps are executed."""

    def do(self, step: Step) -> str:
        """Executes a step and returns its commands, or "" if it is not possible now."""
        ...

    def check(self) -> None:
        """Raises AssertionError unless everything works as users expect after any step.

        A new client reads and writes through every node that is up, old proofs verify, heads
        agree, and everything is certified.
        """
        ...


NewWorld = Callable[[], AbstractContextManager[World]]


@dataclass(frozen=True, slots=True)
class Walked:
    """The result of a walk: its steps, their commands, and why the last step failed, if it did."""

    steps: tuple[Step, ...]
    commands: tuple[str, ...]
    failure: str | None

    def __str__(self) -> str:
        """Returns the commands that reproduce the walk, followed by its failure."""
        return "\n".join(["", *self.commands, "", self.failure or "Nothing fails."])


def tally(steps: Iterable[Step]) -> str:
    """Returns the number of steps of each kind, as text."""
    kinds = [step.kind for step in steps]
    return ", ".join(f"{kinds.count(kind)} {kind}" for kind in Kind)


def draw(seed: int) -> Iterator[Step]:
    """Yields the endless sequence of steps for a seed."""
    random = Random(seed)
    # Recoveries are rare: one replaces all nodes, and so undoes most effects of earlier steps.
    weights = [1 if kind is Kind.RECOVER else 3 for kind in Kind]
    while True:
        (kind,) = random.choices(list(Kind), weights)
        yield Step(kind, random.randrange(1 << 16), random.randrange(1 << 16))


def walk(new_world: NewWorld, steps: Iterable[Step], length: int = LENGTH) -> Walked:
    """Executes steps on a new world, checking after each, until one fails or `length` are done."""
    taken, commands, failure = list[Step](), list[str](), None
    with new_world() as world:
        try:
            world.check()
            for step in steps:
                taken.append(step)
                if command := world.do(step):
                    commands.append(command)
                    world.check()
                else:
                    taken.pop()
                if len(taken) == length:
                    break
        except Exception as error:  # noqa: BLE001 - it is reported with the steps that led to it
            explained = isinstance(error, AssertionError) and str(error)
            failure = explained or traceback.format_exc()
    return Walked(tuple(taken), tuple(commands), failure)


def shortest(new_world: NewWorld, failed: Walked, tries: float = math.inf) -> Walked:
    """Shrinks a failing walk by leaving out steps, in at most `tries` further walks."""
    size = len(failed.steps) // 2 if failed.failure else 0
    while size:
        first = 0
        while first < len(failed.steps) and tries:
            tries -= 1
            again = walk(new_world, failed.steps[:first] + failed.steps[first + size :])
            if again.failure is None:
                first += size
            else:
                failed = again
        size //= 2
    return failed

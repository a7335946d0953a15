"""Random sequences of what people do to a consortium, and the shortest one that fails."""

import math
import traceback
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass
from enum import StrEnum
from random import Random
from typing import Final, Protocol

LENGTH: Final = 30
"""Steps that a walk carries out; those that cannot be done at their turn do not count."""


class Kind(StrEnum):
    """What may happen in one step."""

    JOIN = "join"
    REMOVE = "remove"
    REPLACE = "replace"
    ROTATE = "rotate"
    """New keys or certificates for a node or a person."""
    VOTE = "vote"
    """Another limit or rule."""
    KILL = "kill"
    START = "start"
    RESTORE = "restore"
    """A node begins again from its backup."""
    RECOVER = "recover"
    """So many nodes are lost for good that the members begin a new epoch."""
    PAUSE = "pause"
    """Nothing happens for a long time, or one node stands still."""
    CLOCK = "clock"
    """A machine's clock is set wrong, or right."""


@dataclass(frozen=True, slots=True)
class Step:
    """One operation.

    Attributes:
        kind: What is done.
        which: Picks among those it can be done to now, modulo their number.
        amount: Picks how much or how long, in the same way.
    """

    kind: Kind
    which: int
    amount: int


class World(Protocol):
    """A consortium that steps are carried out on."""

    def do(self, step: Step) -> str:
        """Carry out a step; return the command it stands for, empty when it cannot be done now."""
        ...

    def check(self) -> None:
        """Raise AssertionError unless everything is as its users expect after any step.

        A new client reads and writes through every node that is up, old proofs verify, heads
        agree, and everything is certified.
        """
        ...


NewWorld = Callable[[], AbstractContextManager[World]]


@dataclass(frozen=True, slots=True)
class Walked:
    """What came of a walk: its steps, their commands, and why the last step failed."""

    steps: tuple[Step, ...]
    commands: tuple[str, ...]
    failure: str | None

    def __str__(self) -> str:
        """Return what a person types to see the walk fail, and how it does."""
        return "\n".join(["", *self.commands, "", self.failure or "Nothing fails."])


def tally(steps: Iterable[Step]) -> str:
    """Return how many steps of each kind there are."""
    kinds = [step.kind for step in steps]
    return ", ".join(f"{kinds.count(kind)} {kind}" for kind in Kind)


def draw(seed: int) -> Iterator[Step]:
    """Yield the steps of a seed, without end."""
    random = Random(seed)
    # A recovery replaces all nodes, and with them most of what earlier steps have led to.
    weights = [1 if kind is Kind.RECOVER else 3 for kind in Kind]
    while True:
        (kind,) = random.choices(list(Kind), weights)
        yield Step(kind, random.randrange(1 << 16), random.randrange(1 << 16))


def walk(new_world: NewWorld, steps: Iterable[Step], length: int = LENGTH) -> Walked:
    """Carry out steps on a new world, with a check after each, until one fails or enough are."""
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
    """Return the shortest walk that still fails, by leaving out steps in so many further walks."""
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

"""A failing walk is shrunk to the steps that cause the failure."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import dropwhile

from tests.support.walks.walk import Kind, Step, draw, shortest, walk


@dataclass
class Fragile:
    """A world that breaks when a vote follows a kill, at once or later."""

    done: list[Kind] = field(default_factory=list)

    def do(self, step: Step) -> str:
        self.done.append(step.kind)
        return str(step.kind)

    def check(self) -> None:
        _, *later = [*dropwhile(lambda kind: kind is not Kind.KILL, self.done), None]
        assert Kind.VOTE not in later


@contextmanager
def fragile() -> Iterator[Fragile]:
    yield Fragile()


def test_a_failing_walk_is_shrunk_to_the_steps_that_it_needs():
    shrunk = shortest(fragile, walk(fragile, draw(1), 60))
    assert shrunk.commands == ("kill", "vote")
    assert shrunk.failure is not None


def test_a_walk_that_does_not_fail_is_not_shrunk():
    steps = [Step(Kind.VOTE, 0, 0), Step(Kind.KILL, 0, 0)]
    shrunk = shortest(fragile, walk(fragile, steps))
    assert shrunk.commands == ("vote", "kill")
    assert shrunk.failure is None

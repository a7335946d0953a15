"""Finds a true condition's *support*: the reading that bears it out, and tells how old it is.

A reading is as old as it was when the ledger heard of it. So it does not matter when a rule gets to
see it: a trigger that comes late makes no reading old, and one that comes at once makes none new.

A rule has no turn when a related twin or another rule writes. If such an *indirect* reading is a
property, it may have replaced a recent value that the rule never saw, so it counts as recent. A
series has had no sample that is newer than its latest.

A value that a rule wrote counts as that rule's expression. It is not written again while it stays
the same, so by its own time no recent reading could ever bear it out.
"""

from __future__ import annotations

from typing import Final, NamedTuple, Protocol, final

from twinledger.core.twins.rules import old_data
from twinledger.core.twins.rules.deciding import Budget, Read, truth_of
from twinledger.core.twins.rules.definitions import Definition, RuleKind, overlap
from twinledger.core.twins.rules.expressions import (
    AND,
    BEFORE,
    OR,
    RELATED,
    Node,
    path_in_twin,
)
from twinledger.core.twins.rules.moments import at_rest


class Reading(NamedTuple):
    """A property, or the latest sample of a series.

    Attributes:
        time_us: When it was observed; at most `heard_us`.
        heard_us: The time of the block that last wrote it.
        is_changed: Whether the present transaction has changed its value.
        writer: The rule that wrote it, if one did.
        is_superseded: Whether it is an old property that is known to contradict newer readings.
        is_stale: Whether it may: an earlier transaction has written it, and what it replaced is
            forgotten. It then sets no desired value that was left out.
    """

    time_us: int
    heard_us: int
    is_changed: bool = True
    writer: Definition | None = None
    is_superseded: bool = False
    is_stale: bool = False

    @property
    def age_us(self) -> int:
        """How old it was when the ledger heard of it."""
        return self.heard_us - self.time_us

    @property
    def age(self) -> old_data.Age:
        """The age of a firing that it bears out."""
        return old_data.Age(self.age_us, self.is_superseded)

    def payment(self, debt: old_data.Debt, rule: Definition) -> old_data.Age | None:
        """Returns the age of a firing that pays a debt; None if it is too old to pay any."""
        age = old_data.Age(self.age_us, self.is_superseded or self.is_stale)
        return old_data.payment(age, debt, rule)


class Readings(Protocol):
    """A twin and its related twins, as one rule may read them."""

    def read(self, path: str) -> object:
        """Returns the value at a path, or `MISSING`."""
        ...

    def may_follow(self, path: str) -> bool:
        """Returns whether the rule may read a path that another rule names."""
        ...

    def reading(self, path: str) -> Reading | None:
        """Returns the reading that holds a path, or its deletion by the present transaction."""
        ...


class _Role(NamedTuple):
    """How a reading bears the condition out.

    Attributes:
        is_joint: Whether it does so only together with others.
        is_indirect: Whether the rule has no turn in the transactions that write it.
    """

    is_joint: bool = False
    is_indirect: bool = False


class _Part(NamedTuple):
    """A part of an expression, with its truth if it has one, and the prefix of its twin's paths."""

    node: Node
    truth: bool | None
    prefix: str
    role: _Role


def find_support(
    rule: Definition, twin: Readings, now_us: int, budget: Budget, *, begins: bool
) -> Reading | None:
    """Returns the least old reading that bears a true condition out; None if none does.

    Of a `derive`, it is the reading that bears its value out.
    If a run `begins` while none of its readings changes, the clock may be that reading.
    """
    search = _Search(twin, now_us, budget)
    search.run(rule)
    candidates = _without_heartbeats(rule, search.candidates)
    direct = [reading for _, role, reading in candidates if not role.is_indirect]
    if begins and search.reads_now and not any(reading.is_changed for reading in direct):
        return Reading(now_us, now_us)
    # Of those that need each other, the last has made the condition true, or has confirmed it.
    seen_us = max([reading.heard_us for reading in direct], default=0)
    second = rule.second
    is_delayed = second is not None and second.is_timed and not second.is_restless
    looks_late = is_delayed or search.follows_when
    counted = [
        _indirect(path, reading) if role.is_indirect else reading
        for path, role, reading in candidates
        if not role.is_joint or reading.heard_us >= seen_us or (role.is_indirect and looks_late)
    ]
    counted.sort(
        key=lambda reading: (
            reading.age_us,
            -reading.time_us,
            reading.is_superseded,
            reading.is_stale,
        )
    )
    return counted[0] if counted else None


def _indirect(path: str, reading: Reading) -> Reading:
    """Returns a reading as it counts if the rule has no turn when it is written."""
    heard_us = reading.heard_us if _is_series(path) else 0
    return Reading(reading.time_us, max(reading.time_us, heard_us))


def _without_heartbeats(
    rule: Definition, candidates: list[tuple[str, _Role, Reading]]
) -> list[tuple[str, _Role, Reading]]:
    """Drops the properties that would make an old sample news by being written again and again."""
    ages_us = [
        reading.age_us for path, role, reading in candidates if role.is_joint and _is_series(path)
    ]
    if not old_data.unsent(old_data.Age(max(ages_us, default=0)), rule):
        return candidates
    return [
        (path, role, reading)
        for path, role, reading in candidates
        if not role.is_joint or role.is_indirect or reading.is_changed or _is_series(path)
    ]


@final
class _Search:
    """Visits each part of an `&&`, the true parts of an `||`, and the rules behind their values.

    Attributes:
        candidates: The readings that it has reached, with their paths and roles.
        reads_now: Whether it has reached the clock.
        follows_when: Whether it has visited a `when`, which may act long after its readings.
    """

    def __init__(self, twin: Readings, now_us: int, budget: Budget) -> None:
        self.candidates: Final[list[tuple[str, _Role, Reading]]] = []
        self.reads_now = self.follows_when = False
        self._twin: Final = twin
        self._now_us: Final = now_us
        self._budget: Final = budget
        self._parts: Final[list[_Part]] = []
        self._seen: Final[set[tuple[str, _Role]]] = set()

    def run(self, rule: Definition) -> None:
        is_when = rule.kind is RuleKind.WHEN
        node = rule.expression
        self._parts.append(_Part(node, is_when or self._truth(node, ""), "", _Role()))
        while self._parts:
            self._visit(self._parts.pop())

    def _visit(self, part: _Part) -> None:
        node, truth, prefix, role = part
        joint = _Role(True, role.is_indirect)
        self._budget.charge(1 + len(node.paths))
        if truth is not None and node.name == "!":
            self._parts.append(_Part(node.arguments[0], not truth, prefix, role))
        elif truth is not None and node.case == (AND if truth else OR):
            self._parts.extend(
                [_Part(argument, truth, prefix, joint) for argument in node.arguments]
            )
        elif truth is not None and node.case == (OR if truth else AND):
            for operand in node.arguments:
                if any(
                    path.startswith(BEFORE) for path in operand.paths
                ):  # no step is true at rest
                    self._parts.append(_Part(operand, truth, prefix, joint))
                elif self._truth(operand, prefix) is truth:
                    self._parts.append(_Part(operand, truth, prefix, role))
        else:
            self.reads_now = self.reads_now or node.reads_now
            paths = _paths(node, prefix)
            for path in paths:
                is_indirect = role.is_indirect or path.startswith(RELATED)
                self._take(path, _Role(role.is_joint or len(paths) > 1, is_indirect))

    def _take(self, path: str, role: _Role) -> None:
        if (path, role) in self._seen:
            return
        self._seen.add((path, role))
        reading = self._twin.reading(path)
        if reading is None:
            if role.is_indirect:  # it may have been deleted a moment ago
                self.candidates.append((path, role, Reading(self._now_us, self._now_us)))
        elif reading.writer is None:
            self.candidates.append((path, role, reading))
        elif not self._follow(path, role, reading.writer):
            # Nothing could make up for a command that is left out, so this counts as recent.
            recent = Reading(reading.heard_us, reading.heard_us)
            self.candidates.append((path, _Role(role.is_joint, True), recent))

    def _follow(self, path: str, role: _Role, writer: Definition) -> bool:
        """Visits the expression for which a rule wrote a path, if that still bears it out."""
        prefix = path.removesuffix(_own_path(path))
        is_when = writer.kind is RuleKind.WHEN
        if not self._can_follow(path, prefix, writer):
            return False
        truth = self._truth(writer.expression, prefix)
        if is_when and truth is not True:
            return False
        self.follows_when = self.follows_when or is_when
        role = _Role(role.is_joint, role.is_indirect or is_when)
        self._parts.append(_Part(writer.expression, truth, prefix, role))
        return True

    def _can_follow(self, path: str, prefix: str, writer: Definition) -> bool:
        """Returns whether the readings for which a rule wrote a path are known and may be read."""
        own = _own_path(path)
        expression = writer.expression
        foreign = [
            path
            for action in writer.actions
            if action.relationship
            for path, _ in action.assignments
        ]
        return not (
            any(overlap(own, foreign_path) for foreign_path in foreign)
            or expression.reads_now
            or (writer.second is not None and len(writer.second.silent) > 0)
            or (prefix != "" and any(path.startswith(RELATED) for path in expression.paths))
        ) and all(self._twin.may_follow(path) for path in _paths(expression, prefix))

    def _truth(self, node: Node, prefix: str) -> bool | None:
        read = at_rest(self._reader(prefix), self._budget)
        return truth_of(node, read, self._now_us, self._budget)

    def _reader(self, prefix: str) -> Read:
        return lambda path: self._twin.read(prefix + path)


def _paths(node: Node, prefix: str) -> list[str]:
    return sorted({prefix + path.removeprefix(BEFORE) for path in node.paths})


def _own_path(path: str) -> str:
    return path_in_twin(path)


def _is_series(path: str) -> bool:
    return _own_path(path).startswith("telemetry/")

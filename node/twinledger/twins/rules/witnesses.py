"""Finds the reading that bears a true condition out, and so how old the condition's cause is.

A reading is as old as it was when the ledger heard of it. So it does not matter when a rule gets to
see it: a trigger that comes late makes no reading old, and one that comes at once makes none new.

A value that a rule wrote counts as that rule's expression. It is not written again while it stays
the same, so by its own time no recent reading could ever bear it out.
"""

from __future__ import annotations

from typing import Final, NamedTuple, Protocol, final

from twinledger.twins.rules import old_data
from twinledger.twins.rules.deciding import Budget, Read, truth_of
from twinledger.twins.rules.definitions import Definition, RuleKind, overlap
from twinledger.twins.rules.evaluating import EvaluationError
from twinledger.twins.rules.expressions import AND, BEFORE, OR, RELATED, Node, related_path
from twinledger.twins.rules.moments import at_rest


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
        age = old_data.Age(self.age_us, self.is_superseded or self.is_stale, debt)
        return age if any(old_data.acts(age, each) for each in rule.actions) else None


class Readings(Protocol):
    """A twin and its related twins, as one rule may read them."""

    def read(self, path: str) -> object:
        """Returns the value at a path, or `MISSING`."""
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


def find_witness(
    rule: Definition, twin: Readings, now_us: int, budget: Budget, *, begins: bool
) -> Reading | None:
    """Returns the least old reading that bears a true condition out; None if none does.

    Of a `derive`, it is the reading that bears its value out.
    If a run `begins` because time has passed since the last reading, the clock is that reading.
    """
    search = _Search(twin, now_us, budget)
    search.run(rule)
    witnesses = _without_heartbeats(rule, search.witnesses)
    if not witnesses:
        return None
    last_us = max([reading.heard_us for _, _, reading in witnesses])
    if begins and last_us < now_us and search.has_turned_since(last_us):
        return Reading(now_us, now_us)
    # Of those that need each other, the last has made the condition true, or has confirmed it.
    counted = [it for _, role, it in witnesses if not role.is_joint or it.heard_us == last_us]
    return min(counted, key=lambda it: (it.age_us, -it.time_us, it.is_superseded, it.is_stale))


def _without_heartbeats(
    rule: Definition, witnesses: list[tuple[str, _Role, Reading]]
) -> list[tuple[str, _Role, Reading]]:
    """Drops the properties that would make an old sample news by being written again and again."""
    ages_us = [it.age_us for path, role, it in witnesses if role.is_joint and _is_series(path)]
    if not old_data.unsent(old_data.Age(max(ages_us, default=0)), rule):
        return witnesses
    return [
        (path, role, reading)
        for path, role, reading in witnesses
        if not role.is_joint or role.is_indirect or reading.is_changed or _is_series(path)
    ]


@final
class _Search:
    """Visits each part of an `&&`, the true parts of an `||`, and the rules behind their values.

    Attributes:
        witnesses: The readings that it has reached, with their paths and roles.
    """

    def __init__(self, twin: Readings, now_us: int, budget: Budget) -> None:
        self.witnesses: Final[list[tuple[str, _Role, Reading]]] = []
        self._twin: Final = twin
        self._now_us: Final = now_us
        self._budget: Final = budget
        self._parts: Final[list[_Part]] = []
        self._clocked: Final[list[_Part]] = []
        self._seen: Final[set[tuple[str, _Role]]] = set()

    def run(self, rule: Definition) -> None:
        is_when, node = rule.kind is RuleKind.WHEN, rule.expression
        self._parts.append(_Part(node, is_when or self._truth(node, "", self._now_us), "", _Role()))
        while self._parts:
            self._visit(self._parts.pop())

    def has_turned_since(self, time_us: int) -> bool:
        """Returns whether a part that reads `now` may have had another value at an earlier time."""
        turned = [
            it.truth is None or self._truth(it.node, it.prefix, time_us) is not it.truth
            for it in self._clocked
        ]
        return any(turned)

    def _visit(self, part: _Part) -> None:
        node, truth, prefix, role = part
        joint = _Role(True, role.is_indirect)
        self._budget.charge(1 + len(node.paths))
        if truth is not None and node.name == "!":
            self._parts.append(_Part(node.arguments[0], not truth, prefix, role))
        elif truth is not None and node.case == (AND if truth else OR):
            self._parts.extend([_Part(each, truth, prefix, joint) for each in node.arguments])
        elif truth is not None and node.case == (OR if truth else AND):
            for each in node.arguments:
                if any(path.startswith(BEFORE) for path in each.paths):  # no step is true at rest
                    self._parts.append(_Part(each, truth, prefix, joint))
                elif self._truth(each, prefix, self._now_us) is truth:
                    self._parts.append(_Part(each, truth, prefix, role))
        else:
            if node.reads_now:
                self._clocked.append(part)
            paths = _paths(node, prefix)
            for path in paths:
                is_indirect = role.is_indirect or path.startswith(RELATED)
                self._take(path, _Role(role.is_joint or len(paths) > 1, is_indirect))

    def _take(self, path: str, role: _Role) -> None:
        if (path, role) in self._seen:
            return
        self._seen.add((path, role))
        reading = self._twin.reading(path)
        if reading is not None and reading.writer is not None:
            self._follow(path, role, reading, reading.writer)
        elif reading is not None:
            self.witnesses.append((path, role, reading))

    def _follow(self, path: str, role: _Role, reading: Reading, writer: Definition) -> None:
        prefix, indirect = path.removesuffix(_own_path(path)), _Role(role.is_joint, True)
        if not self._can_follow(path, prefix, writer):
            # Nothing could make up for a command that is left out, so this counts as recent.
            self.witnesses.append((path, indirect, Reading(reading.heard_us, reading.heard_us)))
            return
        truth = self._truth(writer.expression, prefix, self._now_us)
        if writer.kind is RuleKind.DERIVE:
            self._parts.append(_Part(writer.expression, truth, prefix, role))
        elif truth is True:
            self._parts.append(_Part(writer.expression, truth, prefix, indirect))
        else:
            is_step = writer.second is not None and writer.second.reads_before
            if truth is False and not is_step and reading.age_us > old_data.OLD_US:
                reading = reading._replace(is_superseded=True)
            self.witnesses.append((path, indirect, reading))

    def _can_follow(self, path: str, prefix: str, writer: Definition) -> bool:
        """Returns whether the readings for which a rule wrote a path are known and may be read."""
        own, expression = _own_path(path), writer.expression
        foreign = [it for each in writer.actions if each.relationship for it, _ in each.assignments]
        if (
            any(overlap(own, each) for each in foreign)
            or (writer.second is not None and len(writer.second.silent) > 0)
            or (prefix != "" and any(each.startswith(RELATED) for each in expression.paths))
        ):
            return False
        try:
            for each in _paths(expression, prefix):
                self._twin.read(each)
        except EvaluationError:
            return False
        return True

    def _truth(self, node: Node, prefix: str, time_us: int) -> bool | None:
        return truth_of(node, at_rest(self._reader(prefix), self._budget), time_us, self._budget)

    def _reader(self, prefix: str) -> Read:
        return lambda path: self._twin.read(prefix + path)


def _paths(node: Node, prefix: str) -> list[str]:
    return sorted({prefix + each.removeprefix(BEFORE) for each in node.paths})


def _own_path(path: str) -> str:
    return related_path(path)[1] if path.startswith(RELATED) else path


def _is_series(path: str) -> bool:
    return _own_path(path).startswith("telemetry/")

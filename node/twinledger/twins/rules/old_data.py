"""Old data is not news: what a `when` of the second edition leaves out under protocol 3.

Alarms, new twins and reported properties describe the past, so history causes them as it would
have at the time. Commands and desired values act on a machine now.

Only the beginning of a run fires, so what is left out could be lost while the machine is still too
hot. It is therefore a `Debt`, which a later reading pays if it bears the condition out.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from twinledger.twins.rules.deciding import Budget, Read, leaf_keys, truth_of
from twinledger.twins.rules.definitions import Action, ActionKind, Definition, RuleKind
from twinledger.twins.rules.expressions import AND, BEFORE, OR, READ, Node, own_paths

SINCE_PROTOCOL: Final = 3
OLD_US: Final = 600_000_000
"""A younger reading counts as live, so that batching alone suppresses no desired value."""
_DESIRED: Final = "desired/"


class Debt(NamedTuple):
    """What a firing has left out.

    Attributes:
        unsent_us: The commands whose `within` is at most this were not sent.
        is_unset: Whether the desired values were not set.
    """

    unsent_us: int = 0
    is_unset: bool = False


class Age(NamedTuple):
    """How old the cause of a firing is. The default is that of news.

    Attributes:
        age_us: The time from the newest reading that bears the firing out until the ledger heard.
        is_superseded: Whether the ledger has newer readings, which do not bear it out.
        debt: That of an earlier firing, if this one does nothing but pay it.
    """

    age_us: int = 0
    is_superseded: bool = False
    debt: Debt | None = None


NO_DEBT: Final = Debt()
NEWS: Final = Age()


def sends(age: Age, within_us: int) -> bool:
    """Returns whether a firing sends a command that has this `within`."""
    return age.age_us < within_us and (age.debt is None or within_us <= age.debt.unsent_us)


def sets(age: Age, path: str) -> bool:
    """Returns whether a `set` of a firing writes a path such as ``desired/open``."""
    if not path.startswith(_DESIRED):
        return age.debt is None
    return not age.is_superseded and (age.debt is None or age.debt.is_unset)


def acts(age: Age, action: Action) -> bool:
    """Returns whether a firing does anything of an action."""
    if action.kind is ActionKind.SEND:
        return sends(age, action.timeout_us)
    if action.kind is ActionKind.SET:
        return any(sets(age, path) for path, _ in action.assignments)
    return age.debt is None


def unsent(age: Age, rule: Definition) -> list[str]:
    """Returns the names of the commands whose time has passed."""
    commands = [each for each in rule.actions if each.kind is ActionKind.SEND]
    return [each.name for each in commands if each.timeout_us <= age.age_us]


def unset(age: Age, rule: Definition) -> list[str]:
    """Returns the paths of the desired values that would be set over newer readings."""
    actions = [each for each in rule.actions if each.kind is ActionKind.SET and age.is_superseded]
    return [path for each in actions for path, _ in each.assignments if path.startswith(_DESIRED)]


def debt_of(age: Age, rule: Definition) -> Debt:
    """Returns what is owed after a firing."""
    if age.debt is not None:
        age = Age(min(age.age_us, age.debt.unsent_us))
    return Debt(age.age_us if unsent(age, rule) else 0, len(unset(age, rule)) > 0)


def commands(action: Action) -> bool:
    """Returns whether an action sends a command, or sets a desired value of an existing twin."""
    if action.kind is ActionKind.SET:
        return any(path.startswith(_DESIRED) for path, _ in action.assignments)
    return action.kind is ActionKind.SEND


def drops_desired(action: Action, values: tuple[bytes, ...], earlier: tuple[bytes, ...]) -> bool:
    """Returns whether a `set` on each twin leaves out a desired value that an earlier one has."""
    assigned = zip(action.assignments, values, earlier, strict=True)
    return any(path.startswith(_DESIRED) and old and not new for (path, _), new, old in assigned)


def witnesses(
    condition: Node, rules: Iterable[Definition], read: Read, now_us: int, budget: Budget
) -> tuple[set[str], set[str]]:
    """Returns the paths whose readings bear a true condition out, given all rules of its twin.

    They are those of each part of an `&&`, of the true parts of an `||`, and of the `derive`s
    behind them: a derived value that stays the same is not written again.

    Returns:
        Those that do so alone, and those that do so together with others.
    """
    derived = {it.path: it.expression for it in rules if it.kind is RuleKind.DERIVE}
    alone, joint, seen = set[str](), set[str](), set[tuple[str, bool | None, bool]]()
    parts: list[tuple[Node, bool | None, bool]] = [(condition, True, False)]
    while parts:
        node, truth, is_joint = parts.pop()
        budget.charge(1 + len(node.paths))
        if truth is not None and node.name == "!":
            parts.append((node.arguments[0], not truth, is_joint))
        elif truth is not None and node.case == (AND if truth else OR):
            parts += [(each, truth, True) for each in node.arguments]
        elif truth is not None and node.case == (OR if truth else AND):
            for each in node.arguments:
                is_step = any(path.startswith(BEFORE) for path in each.paths)  # none is at rest
                if is_step or truth_of(each, read, now_us, budget) is truth:
                    parts.append((each, truth, is_joint))
        else:
            paths = own_paths(node.paths)
            is_joint = is_joint or len(paths) > 1
            (joint if is_joint else alone).update(paths)
            for path in paths:
                for key in leaf_keys(path):
                    known = truth if node.case == READ and node.content == key else None
                    if key in derived and (key, known, is_joint) not in seen:
                        seen.add((key, known, is_joint))
                        parts.append((derived[key], known, is_joint))
    return alone, joint


def alive_us(latest_us: int, written_us: int) -> int:
    """Returns a series' last sign of life, given its latest time and its last write's block's."""
    return min(latest_us, written_us)

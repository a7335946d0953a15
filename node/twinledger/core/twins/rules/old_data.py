"""Decides which actions a rule leaves out when old data makes it fire, from protocol 3 on.

Alarms, new twins and reported properties describe the past, so history causes them as it would
have at the time. Commands and desired values act on a machine now.

Only the beginning of a run fires, so what is left out could be lost while the machine is still too
hot. It is therefore a `Debt`, which a later reading pays if it bears the condition out.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.twins.rules.definitions import Action, ActionKind, Definition

OLD_US: Final = 600_000_000
"""A younger reading counts as live, so that batching alone changes no desired value or silence."""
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
        age_us: How old the reading that bears the firing out was when the ledger heard of it.
        is_superseded: Whether the ledger has newer readings, which do not bear it out.
        debt: That of an earlier firing, if this one does nothing but pay it.
    """

    age_us: int = 0
    is_superseded: bool = False
    debt: Debt | None = None


NO_DEBT: Final = Debt()
NEWS: Final = Age()


def of_moment(age_us: int) -> Age:
    """Returns the age of a moment at which a condition was true, and after which it may not be."""
    return Age(max(age_us, 0), age_us > OLD_US)


def payment(age: Age, debt: Debt, rule: Definition) -> Age | None:
    """Returns the age of a firing that pays a debt; None if it is too old to pay any."""
    paid = Age(age.age_us, age.is_superseded, debt)
    return paid if any(acts(paid, action) for action in rule.actions) else None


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
    commands = [action for action in rule.actions if action.kind is ActionKind.SEND]
    return [command.name for command in commands if command.timeout_us <= age.age_us]


def unset(age: Age, rule: Definition) -> list[str]:
    """Returns the paths of the desired values that would be set over newer readings."""
    actions = [
        action for action in rule.actions if action.kind is ActionKind.SET and age.is_superseded
    ]
    paths = [rule.path] if age.is_superseded else []
    paths += [path for action in actions for path, _ in action.assignments]
    return [path for path in paths if path.startswith(_DESIRED)]


def debt_of(age: Age, rule: Definition) -> Debt:
    """Returns what is owed after a firing."""
    if age.debt is not None:
        age = Age(min(age.age_us, age.debt.unsent_us), age.is_superseded and age.debt.is_unset)
    return Debt(age.age_us if unsent(age, rule) else 0, len(unset(age, rule)) > 0)


def minds_age(rule: Definition, protocol: int) -> bool:
    """Returns whether a rule leaves anything out for old data. A silence is never old."""
    if not Feature.OLD_DATA.is_in(protocol) or (
        rule.second is not None and len(rule.second.silent) > 0
    ):
        return False
    return rule.path.startswith(_DESIRED) or any(commands(action) for action in rule.actions)


def lesser(debt: Debt, other: Debt) -> Debt:
    """Returns what both of two debts owe."""
    return Debt(min(debt.unsent_us, other.unsent_us), debt.is_unset and other.is_unset)


def commands(action: Action) -> bool:
    """Returns whether an action sends a command, or sets a desired value of an existing twin."""
    if action.kind is ActionKind.SET:
        return any(path.startswith(_DESIRED) for path, _ in action.assignments)
    return action.kind is ActionKind.SEND


def drops_desired(action: Action, values: tuple[bytes, ...], earlier: tuple[bytes, ...]) -> bool:
    """Returns whether a `set` on each twin leaves out a desired value that an earlier one has."""
    assigned = zip(action.assignments, values, earlier, strict=True)
    return any(path.startswith(_DESIRED) and old and not new for (path, _), new, old in assigned)


def alive_us(own_us: int, written_us: int) -> int:
    """Returns a value's last sign of life, given its own time and its last write's block's."""
    return min(own_us, written_us)

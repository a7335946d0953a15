"""Decides which buttons somebody gets. The ledger decides again when it is asked to act."""

from typing import NamedTuple

from twinledger.core.twins.access import KEEPERS
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.mirror.reading.view import View


class Rights(NamedTuple):
    """The paths of one twin at which an identity's permissions begin or end.

    Attributes:
        decisions: The permissions at the whole twin, and at each path that has an access rule.
    """

    decisions: dict[str, Permission]

    def allow(self, permission: Permission, path: str) -> bool:
        """Returns whether a permission holds at a path."""
        while path and path not in self.decisions:
            path = path.rpartition("/")[0]
        return permission in self.decisions.get(path, Permission(0))

    def allow_some(self, permission: Permission, *tops: str) -> bool:
        """Returns whether a permission holds anywhere at or below a path such as `reported`."""
        below = (decision for decision in self.decisions if decision.partition("/")[0] in tops)
        return any(self.allow(permission, path_key) for path_key in (*tops, *below))


NONE = Rights({})


def on_twin(view: View, twin_id: str) -> Rights:
    """Returns the reader's rights on a twin; none if it is retired."""
    twin = view.twin(twin_id)
    if twin.retired:
        return NONE
    access = view.visibility.access(twin)
    usable = (Permission.WRITE, Permission.COMMAND, Permission.CORRECT, Permission.TRANSFER)
    paths = {"", *(path for effect in Effect for path in access.policy.paths_with(effect))}
    return Rights(
        {
            path: Permission(
                sum(right for right in usable if access.decide(view.reader, right, path).allowed)
            )
            for path in paths
        }
    )


def may_create(view: View) -> bool:
    """Returns whether the reader's role may create twins."""
    return view.reader.role in KEEPERS

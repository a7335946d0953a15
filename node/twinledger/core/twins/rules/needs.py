"""The permissions that a rule uses on twins, and which of them it has without a grant.

Readers use this to warn and to explain. Execution makes the real decision.
"""

from typing import NamedTuple, assert_never

from twinledger.core.twins.access_rules import COMMANDS, EVENTS, RELATIONSHIPS, Permission
from twinledger.core.twins.rules.definitions import ActionKind
from twinledger.core.twins.rules.expressions import RELATED, own_paths, related_path
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.v1.rule_pb2 import RuleDefinition


class Need(NamedTuple):
    """A permission at a path of the bound twin, or of the targets of its `relationship`."""

    relationship: str
    permission: Permission
    path: str


def needs_of(message: RuleDefinition) -> list[Need]:
    """Returns what a rule must be granted on existing twins, each once."""
    implied = implied_rights(message)
    return [need for need in uses_of(message) if need not in implied]


def implied_rights(message: RuleDefinition) -> list[Need]:
    """Returns what a rule may do without a grant, because the twin's owner has accepted its text.

    In the second edition that is to read the twin and to raise events on it. With `writes without a
    grant` it is also to set its properties.
    """
    if not message.HasField("second"):
        return []
    free = Permission.READ
    if message.second.writes_without_grant:
        free |= Permission.WRITE
    on_own_twin = [need for need in uses_of(message) if not need.relationship]
    return [
        need
        for need in on_own_twin
        if need.permission in free or need.path.startswith(f"{EVENTS}/")
    ]


def uses_of(message: RuleDefinition) -> list[Need]:
    """Returns all that a rule reads and does on existing twins, each once."""
    definition = read_definition(message)
    own = own_paths([*definition.paths, *message.when.silent])
    needs = [Need("", Permission.READ, path) for path in own]
    for name, path in [related_path(read) for read in definition.paths if read.startswith(RELATED)]:
        needs += [
            Need("", Permission.READ, f"{RELATIONSHIPS}/{name}"),
            Need(name, Permission.READ, path),
        ]
    if definition.path:
        needs.append(Need("", Permission.WRITE, definition.path))
    for action in definition.actions:
        related = action.relationship
        if related and action.kind is not ActionKind.CREATE:
            needs.append(Need("", Permission.READ, f"{RELATIONSHIPS}/{related}"))
        if action.kind is ActionKind.SET:
            needs += [Need(related, Permission.WRITE, path) for path, _ in action.assignments]
        elif action.kind is ActionKind.SEND:
            needs.append(Need(related, Permission.COMMAND, f"{COMMANDS}/{action.name}"))
        elif action.kind is ActionKind.RAISE:
            needs.append(Need("", Permission.WRITE, f"{EVENTS}/{action.name}"))
        elif action.kind is not ActionKind.CREATE:  # its member owns the new twin
            assert_never(action.kind)
    return [*dict.fromkeys(needs)]

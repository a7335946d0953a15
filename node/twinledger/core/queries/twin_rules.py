"""The rules that bind one twin, now or after transfers and migrations, and their progress.

Execution decides this in ``twins.rules.binding``. Here it is foreseen, without changing a state.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

from twinledger.core.consortium.storing import is_removed
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.names import MemberName
from twinledger.core.ledger.state import StateView
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.rules import binding, records
from twinledger.core.twins.rules.progress import find_fan_out
from twinledger.v1 import twin_service_pb2 as pb
from twinledger.v1.operation_pb2 import Operation

MOVES_MAX: Final = 8
"""The transfers and migrations that one question may suppose."""


@frozen
class Bindings:
    """The versions that bind a twin.

    Attributes:
        versions: All of them, in the order in which they run.
        accepted: The versions that its owner has accepted for it, some of which may be displaced.
        followed: The versions that bind it whatever its owner has accepted.
        ended: The versions of the second edition that the supposed moves have ended.
    """

    versions: list[str]
    accepted: list[str]
    followed: list[str]
    ended: list[str]


def moves_of(twin_id: str, operations: Iterable[Operation]) -> list[pb.TwinMove]:
    """Returns the transfers and migrations of a twin among `operations`."""
    return [
        pb.TwinMove(owner=operation.transfer_twin.new_owner, model=operation.migrate_twin.model)
        for operation in operations
        if twin_id in (operation.transfer_twin.twin_id, operation.migrate_twin.twin_id)
    ]


def bindings(state: StateView, twin: TwinRecord, moves: Iterable[pb.TwinMove] = ()) -> Bindings:
    """Returns the versions that would bind a twin after `moves`, if those succeed."""
    followed = _in_force(state, binding.load_followed(state, twin.twin_id))
    ended = []
    accepted = _in_force(state, binding.accepted_versions(state, twin))
    for move in moves:
        after = replace(
            twin, owner=MemberName(move.owner or twin.owner), model=move.model or twin.model
        )
        earlier = binding.with_followed(accepted, followed)
        kept = []
        accepted = _in_force(state, binding.accepted_versions(state, after))
        for name in earlier:
            if (terms := binding.find_terms(state, name)) is None:
                continue
            is_transfer = after.owner != twin.owner
            if binding.goes_along(terms, is_transfer, name in followed, name in accepted):
                kept.append(name)
            elif name not in accepted:
                ended.append(name)
        twin = after
        followed = sorted(kept, key=records.split_version_name)
    versions = [] if is_removed(state, twin.owner) else binding.with_followed(accepted, followed)
    return Bindings(versions, accepted, followed, ended)


def _in_force(state: StateView, versions: Iterable[str]) -> list[str]:
    return [version for version in versions if binding.is_in_force(state, version)]


def twin_rules(
    state: StateView, twin: TwinRecord, moves: Sequence[pb.TwinMove], *, with_progress: bool
) -> list[pb.TwinRule]:
    """Returns a twin's rules. Their progress shows that a condition on any value was true."""
    rule_bindings = bindings(state, twin, moves)
    rules = []
    for name in rule_bindings.versions:
        raw = state.get(records.version_key(name)) or b""
        rules.append(pb.TwinRule(version=name, record=raw, followed=name in rule_bindings.followed))
        if with_progress and raw and records.VersionRecord.decode(raw).definition.fan_out:
            rule, number = records.split_version_name(name)
            fan_out = find_fan_out(state, twin.twin_id, rule)
            if fan_out is not None and fan_out.version == number:  # no other one is continued
                progress = rules[-1].progress
                progress.done, progress.failed = fan_out.done, fan_out.failed
                progress.total, progress.finished = fan_out.total, fan_out.finished
    return rules

"""Fleet rules: a member's access rules for all its twins of a model, present and future.

All of a member's fleet rules are one public record. A rule names its model without a version, so it
covers every version and subtype, and no migration ends it. It counts as if it were in the policy of
each such twin, for as long as the member owns that twin.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import Final

from twinledger.core.consortium.operations.context import WorkBudget
from twinledger.core.ledger.canonical import CanonicalValue, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.state import CountedState, StateDraft, StateView, decode_leaf
from twinledger.core.twins.access import Access
from twinledger.core.twins.access_rules import FleetRule
from twinledger.core.twins.custody import CUSTODY_TALLY, custodian_of
from twinledger.core.twins.models.records import CHECKED_PREFIX, find_model
from twinledger.core.twins.policy import NO_POLICY, Policy, load_policy
from twinledger.core.twins.records import TwinRecord

FLEETS: Final[bytes] = b"fleet/"
MODELS_MAX: Final = 64
RULES_MAX: Final = 256
"""The models and the rules in one member's record. Every update of its twins reads all of it."""

_FLEET_WORK: Final = 20
_MODEL_WORK: Final = 3
_BYTES_PER_WORK: Final = 128
_RULE_WORK: Final = 1
"""The cost of adding one fleet rule to a twin's policy."""


def fleet_key(member: str) -> bytes:
    """Returns the state key of a member's fleet rules, which is also that of their tally."""
    return FLEETS + member.encode()


def fleet_name(model: str) -> str:
    """Returns a model as fleet rules name it: an id without its version, or a free label."""
    return model.partition(";")[0] if model.startswith(CHECKED_PREFIX) else model


@lru_cache(maxsize=128)  # a consortium has at most 99 such records
def decode_fleet(raw: bytes) -> Mapping[str, Policy]:
    """Returns the rules in a member's record by model, or raises DATA_DAMAGED."""
    record = decode_leaf(raw)
    if not isinstance(record, dict) or not all(type(value) is str for value in record.values()):
        raise LedgerError(Code.DATA_DAMAGED, "the record of a member's fleet rules")
    return {model: Policy.of_rule_lines(str(lines)) for model, lines in record.items()}


def load_fleet(state: StateView, member: str) -> Mapping[str, Policy]:
    """Returns a member's fleet rules by model."""
    raw = state.get(fleet_key(member))
    return {} if raw is None else decode_fleet(raw)


def fleet_rules(fleet: Mapping[str, Policy]) -> tuple[FleetRule, ...]:
    """Returns the rules of such a mapping, by model, path, subject and effect."""
    return tuple(
        [FleetRule.of(rule, model) for model in sorted(fleet) for rule in fleet[model].rules]
    )


def encode_fleet(fleet: Mapping[str, Policy]) -> bytes:
    """Returns the canonical leaf."""
    record: dict[str, CanonicalValue] = {name: policy.rule_lines for name, policy in fleet.items()}
    return encode(record)


def store_fleet(state: StateDraft, member: str, fleet: Mapping[str, Policy]) -> None:
    """Stores a member's fleet rules. Without any it has no leaf."""
    key = fleet_key(member)
    state.count(key, int(bool(fleet)) - state.tally(key))
    if fleet:
        state.put(key, encode_fleet(fleet))
    else:
        state.delete(key)


def fleet_of_twin(state: StateView, twin: TwinRecord) -> dict[str, Policy]:
    """Returns those of its owner's fleet rules that are for a twin's model."""
    fleet = load_fleet(state, twin.owner)
    if not fleet or not twin.model.startswith(CHECKED_PREFIX):
        return {name: rules for name, rules in fleet.items() if name == twin.model}
    model = find_model(state, twin.model)
    return {name: rules for name, rules in fleet.items() if model and model.is_a(name)}


def load_access(state: StateView, twin: TwinRecord, time_us: int) -> Access:
    """Returns what decides on access to a twin: its policy, fleet rules and custodian."""
    policy = load_policy(state, twin.twin_id).with_fleet(fleet_of_twin(state, twin), time_us)
    return Access(twin.owner, policy, time_us, custodian_of(state, twin))


def charged_access(
    state: CountedState, twin: TwinRecord, time_us: int, budget: WorkBudget
) -> Access:
    """Returns what `load_access` does, and counts reading the fleet rules as work.

    Tallies are cached, so an owner without fleet rules costs no read.
    """
    key = fleet_key(twin.owner)
    policy = load_policy(state, twin.twin_id)
    custodian = custodian_of(state, twin) if state.tally(CUSTODY_TALLY) else None
    if not state.tally(key):
        return Access(twin.owner, policy, time_us, custodian)
    raw = state.get(key) or encode_fleet({})
    models = len(decode_fleet(raw))
    budget.charge(_FLEET_WORK + _MODEL_WORK * models + len(raw) // _BYTES_PER_WORK)
    fleet = fleet_of_twin(state, twin)
    budget.charge(_RULE_WORK * sum([rules.size for rules in fleet.values()]))
    return Access(twin.owner, policy.with_fleet(fleet, time_us), time_us, custodian)


def with_model_rules(fleet: Mapping[str, Policy], model: str, rules: Policy) -> dict[str, Policy]:
    """Returns fleet rules in which one model has these. A model without rules is left out."""
    return {name: policy for name, policy in {**fleet, model: rules}.items() if policy != NO_POLICY}

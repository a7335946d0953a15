"""The models that a rule leaves out: its model's subtypes and later versions."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from twinledger.core.twins.models.family import Families, family
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.v1.rule_pb2 import RuleDefinition

_NAMED_MAX: Final = 5


def same_effect(one: RuleDefinition, other: RuleDefinition) -> bool:
    """Returns whether two rules differ only in their names and in the twins that they are for."""
    return (one.require, one.derive, one.when) == (other.require, other.derive, other.when)


def left_out(
    definition: RuleDefinition,
    parents: Mapping[str, Iterable[str]],
    others: Iterable[RuleDefinition],
) -> list[str]:
    """Returns the subtypes and later versions of a rule's model that have no such rule.

    Args:
        definition: The rule.
        parents: The models that each known model extends directly.
        others: The rules among which a copy for another model may be.
    """
    if not definition.model.startswith(CHECKED_PREFIX) or definition.second.subtypes:
        return []
    covered = {definition.model}
    for other in others:
        if same_effect(definition, other):
            covered |= family(other.model, parents) if other.second.subtypes else {other.model}
    return sorted(family(definition.model, parents) - covered)


def later_versions(model_id: str, model_ids: Iterable[str]) -> list[str]:
    """Returns the later versions of a model among `model_ids`."""
    return sorted(family(model_id, dict.fromkeys(model_ids, ())) - {model_id})


def neighbours(
    definition: RuleDefinition,
    twin_model: str,
    parents: Mapping[str, Iterable[str]],
    others: Iterable[RuleDefinition],
) -> list[RuleDefinition]:
    """Returns the rules among `others` whose scopes are known to share twins with a rule's."""
    families = Families(parents)

    def models_of(rule: RuleDefinition) -> frozenset[str]:
        return families.of(rule.model) if rule.second.subtypes else frozenset({rule.model})

    own = models_of(definition) if definition.model else {twin_model}
    return [
        other
        for other in others
        if (other.twin_id == definition.twin_id if other.twin_id else own & models_of(other))
    ]


def omission(definition: RuleDefinition, models: Sequence[str]) -> str:
    """Returns the words for the models that a rule leaves out, to follow the rule's name."""
    more = f" and {len(models) - _NAMED_MAX} more" if len(models) > _NAMED_MAX else ""
    advice = "add and accept a copy for each, under another name"
    if definition.HasField("second"):
        advice = 'to bind them, write "and subtypes" after its model'
    return (
        f"is for exactly {definition.model}, and does not bind the twins of its subtypes and later"
        f" versions: {', '.join(models[:_NAMED_MAX])}{more}; {advice}"
    )

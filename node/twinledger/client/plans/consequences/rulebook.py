"""Which rules bind which twins, as ``twins.rules.binding`` decides it. It is pure."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from twinledger.client.operations import Operation
from twinledger.client.records.rules import RuleRecord, RuleVersion
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.twins.fleets import fleet_name
from twinledger.core.twins.models import read_model
from twinledger.core.twins.models.family import family
from twinledger.core.twins.records import Origin
from twinledger.core.twins.rules.binding import goes_along, with_followed
from twinledger.core.twins.rules.definitions import Terms
from twinledger.core.twins.rules.records import version_name
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.v1.model_pb2 import Model

_NO_ORIGIN: Final = Origin(TransactionId(b""), (), None, 0, 0, 0)


class TwinFacts(NamedTuple):
    """The facts that select a twin's rules. Without an id, it stands for future twins."""

    id: str
    owner: str
    model: str
    followed: Sequence[RuleVersion] = ()


@dataclass(slots=True)
class Rulebook:
    """Versions of rules, and models with all that they need, both by id."""

    rules: dict[str, RuleRecord] = field(default_factory=dict)
    models: dict[str, Model] = field(default_factory=dict)

    def apply(self, operation: Operation, member: str) -> None:
        """Takes a member's operation on rules or models, and ignores any other."""
        match operation.WhichOneof("kind"):
            case "register_model":
                model = operation.register_model.model
                if self.models.keys() >= {*read_model(model).needs}:  # so there is no cycle
                    self.models.setdefault(model.id, model)
            case "add_rule":
                definition = read_definition(operation.add_rule.definition).to_message()
                name = f"{member}/{definition.name}"
                number = operation.add_rule.version
                rule = RuleRecord(
                    name=name,
                    version=number,
                    latest=number,
                    definition=definition,
                    origin=_NO_ORIGIN,
                    accepted_by=(),
                    disabled=False,
                    offered_to=None,
                )
                self.rules.setdefault(rule.id, rule)
            case "accept_rule":
                self._choose(member, operation.accept_rule.rule, operation.accept_rule.version)
            case "disable_rule":
                self._choose(member, operation.disable_rule.rule, None)

    def _choose(self, member: str, name: str, version: int | None) -> None:
        for rule in [
            record for record in self.rules.values() if record.name == name and not record.disabled
        ]:
            others = tuple(other for other in rule.accepted_by if other != member)
            members = (*others, member) if rule.version == version else others
            self.rules[rule.id] = replace(rule, accepted_by=members)

    def accepted_in(self, operations: Sequence[Operation]) -> list[RuleRecord]:
        """Returns the versions that `operations` accept."""
        ids = (
            version_name(operation.accept_rule.rule, operation.accept_rule.version)
            for operation in operations
        )
        return [self.rules[identifier] for identifier in ids if identifier in self.rules]

    def accepted_by(self, member: str) -> list[RuleRecord]:
        """Returns the versions that a member has accepted."""
        return [rule for rule in self.rules.values() if member in rule.accepted_by]

    def ancestry(self, *model_ids: str) -> dict[str, Sequence[str]]:
        """Returns what the given models and each of their ancestors extend."""
        parents = dict[str, Sequence[str]]()
        wanted = [*model_ids]
        while wanted:
            if (model_id := wanted.pop()) in self.models and model_id not in parents:
                parents[model_id] = self.models[model_id].extends
                wanted += parents[model_id]
        return parents

    def fleet_names(self, model: str) -> set[str]:
        """Returns the names under which fleet rules cover a model or a label."""
        return {fleet_name(model_id) for model_id in (model, *self.ancestry(model))}

    def is_for(self, rule: RuleVersion, twin_id: str, model: str) -> bool:
        """Returns whether a twin with this id and model is in a rule's scope."""
        scope = rule.definition
        if scope.second.subtypes:
            return model in family(scope.model, self.ancestry(model))
        return (scope.twin_id or twin_id, scope.model or model) == (twin_id, model)

    def rules_of(self, twin: TwinFacts) -> dict[str, RuleVersion]:
        """Returns the versions that bind a twin, by id."""
        own = [
            record.id
            for record in self.accepted_by(twin.owner)
            if self.is_for(record, twin.id, twin.model)
        ]
        followed = {version.id: version for version in twin.followed}
        return {
            rule_id: followed.get(rule_id) or self.rules[rule_id]
            for rule_id in with_followed(own, [*followed])
        }

    def after_move(self, twin: TwinFacts, *, owner: str = "", model: str = "") -> TwinFacts:
        """Returns a twin's facts after a transfer or a migration, with the rules that follow."""
        after = TwinFacts(twin.id, owner or twin.owner, model or twin.model)
        accepted = self.rules_of(after)
        is_sold = after.owner != twin.owner
        kept = [
            version
            for name, version in self.rules_of(twin).items()
            if goes_along(
                Terms(version.follows, version.parties),
                is_sold,
                version in twin.followed,
                name in accepted,
            )
        ]
        return after._replace(followed=kept)

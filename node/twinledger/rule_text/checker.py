"""Checks a rule against the models of the twins that it reads and writes."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Final

from twinledger.rule_text.coverage import left_out, mistake, mistaken_for, omission
from twinledger.rule_text.explaining import explanation
from twinledger.rule_text.expressions import Positions
from twinledger.rule_text.inference import Inference, Report, nodes_of
from twinledger.rule_text.model_types import TwinModel, own_path, relationship_of
from twinledger.rule_text.parser import parse_with_positions
from twinledger.rule_text.problems import InvalidRule, Problem, cite
from twinledger.twins.models.family import family
from twinledger.twins.models.records import CHECKED_PREFIX
from twinledger.twins.rules.definitions import overlap
from twinledger.twins.rules.expressions import BEFORE
from twinledger.twins.rules.printing import print_path, print_read
from twinledger.twins.rules.well_formed import read_definition
from twinledger.v1.model_pb2 import Model
from twinledger.v1.rule_pb2 import Assignment, Expression, RuleAction, RuleDefinition, When

_NO_MODELS: Final[Mapping[str, Model]] = MappingProxyType({})
_SUBTYPES_MAX: Final = 32
_CHOSEN: Final = "The text names no edition, so the rule is of edition 2: every sample counts."


@dataclass(frozen=True, slots=True)
class Checked:
    """A rule and what checking it showed. All texts are safe for a terminal.

    Attributes:
        definition: The rule to add, with each bare name resolved to a property or a series.
        problems: Errors that would make the rule fail, in the order of the text.
        warnings: What is legal but probably not meant.
        types: Each distinct expression but the literals, as text with its type; parts come first.
        explanation: What the rule does, in sentences.
        pitfalls: Those of the warnings by which it will miss data, or fail on data that is valid.
        notes: How its edition was chosen, if the text leaves that open.
        names_edition: Whether the text names its edition.
    """

    definition: RuleDefinition
    problems: tuple[Problem, ...]
    warnings: tuple[Problem, ...]
    types: tuple[tuple[str, str], ...]
    explanation: tuple[str, ...]
    pitfalls: tuple[Problem, ...] = ()
    notes: tuple[str, ...] = ()
    names_edition: bool = False

    def require_valid(self) -> None:
        """Raises InvalidRule if there are problems."""
        if self.problems:
            raise InvalidRule(self.problems)


def models_named(definition: RuleDefinition) -> list[str]:
    """Returns the ids of the models that a rule is for or creates twins of, but no free labels."""
    named = {definition.model, *(action.create.model for action in definition.when.actions)}
    return sorted(each for each in named if each.startswith(CHECKED_PREFIX))


def further_models(
    definition: RuleDefinition,
    models: Mapping[str, Model],
    twin_model: str,
    parents: Mapping[str, Iterable[str]],
) -> list[str]:
    """Returns the registered models of related twins and subtypes that a check would look at.

    The arguments are those of `check_rule`, and the `outline` of its text.
    """
    model_id, wanted = definition.model or twin_model, set[str]()
    if model_id in models and definition.second.subtypes:
        wanted.update(sorted(family(model_id, parents))[:_SUBTYPES_MAX])
    if model_id in models and (
        names := {relationship_of(it.read) for it in reads_of(definition)} - {""}
    ):
        wanted.update(map(TwinModel(model_id, models).target_id, names))
    return sorted(each for each in wanted if each in parents and each not in models)


def reads_of(definition: RuleDefinition) -> list[Expression]:
    """Returns the reads in all expressions of a rule."""
    roots = [definition.require, definition.derive.value, definition.when.condition]
    for action in definition.when.actions:
        roots += [each.value for each in (*action.set.assignments, *action.create.assignments)]
        roots += [action.send.value, action.raise_event.value]
    return [node for root in roots for node in nodes_of(root) if node.read]


def check_rule(
    text: str,
    *,
    models: Mapping[str, Model] = _NO_MODELS,
    twin_model: str = "",
    series: Collection[str] = (),
    parents: Mapping[str, Iterable[str]] | None = None,
    others: Iterable[RuleDefinition] = (),
    properties: Collection[str] = (),
    default_edition: int | None = None,
) -> Checked:
    """Resolves, types and explains a rule. Without a model, only constants have known types.

    Args:
        text: The rule's file.
        models: By id, `twin_model` and those of `models_named` and `further_models`, with all
            that they need.
        twin_model: The model or label of the twin, if the rule is for one twin.
        series: The series that a bare name can mean, if the twins have a free label.
        parents: What each registered model extends; by default only those of `models` are known.
        others: Other rules, which may be copies of this one for subtypes of its model.
        properties: The names of the properties that twins with a free label are known to have.
        default_edition: The edition of a text that names none: the ledger's protocol version, if
            the rule is to be added. With None it is the first, unless the text uses the second.
            With 1 also `before` is a property; the caller refuses a rule of the second edition.

    Raises:
        InvalidRule: for an error of syntax or form, as `parse_rule` does.
    """

    def has_before(scope: RuleDefinition) -> bool:
        if (model_id := scope.model or twin_model) in models:
            return TwinModel(model_id, models).has("before")
        return any(each.partition("/")[0] == "before" for each in (*series, *properties))

    definition, positions = parse_with_positions(text, default_edition, has_before)
    report = Report(text, positions)
    checker = _Checker(definition, report, models, definition.model or twin_model)
    _resolve(definition, positions, checker.model, series)
    for read in positions.silent:
        checker.inference.value(read, None)
    checker.check()
    if parents is None:
        parents = {model_id: each.extends for model_id, each in models.items()}
    if omitted := left_out(definition, parents, others):
        report.pitfall(definition, f"the rule {omission(definition, omitted)}")
    labels = [(each, each.create.model) for each in definition.when.actions]
    for part, label in [(definition, definition.model), *labels]:
        if meant := mistaken_for(label, parents):
            report.pitfall(part, mistake(label, meant))
    return Checked(
        definition,
        report.problems(),
        report.warnings(),
        tuple(checker.inference.types.items()),
        explanation(definition),
        report.pitfalls(),
        (_CHOSEN,) if definition.HasField("second") and not positions.edition else (),
        positions.edition is not None,
    )


def _resolve(
    definition: RuleDefinition,
    positions: Positions,
    model: TwinModel | None,
    series: Collection[str],
) -> None:
    """Turns each bare name that means a series into one. The parser took all for properties."""
    own = series if model is None else model.series()
    for read in positions.bare_reads:
        known, whole = own, own_path(read.read)
        if relationship := relationship_of(read.read):
            target = model and model.target(relationship)
            known = target.series() if target else ()
        path = whole.partition("/")[2]
        if any(f"{path}/".startswith(f"{each}/") for each in known):
            read.read = f"{read.read.removesuffix(whole)}telemetry/{path}"
    if positions.silent:
        definition.when.silent[:] = sorted({each.read for each in positions.silent})


class _Checker:
    def __init__(
        self, definition: RuleDefinition, report: Report, models: Mapping[str, Model], model_id: str
    ) -> None:
        self._definition = definition
        self._report = report
        self._models = models
        self.model = self._model(model_id, definition)
        self.inference = Inference(self.model, report)

    def check(self) -> None:
        definition = self._definition
        if definition.HasField("require"):
            self._require(definition.require)
        elif definition.HasField("derive"):
            self._derive(definition.derive)
        else:
            self._when(definition.when)
        if not self._report.problems():
            with self._report.refusals(definition):
                read_definition(definition)

    def _model(self, model_id: str, part: object) -> TwinModel | None:
        if model_id in self._models:
            return TwinModel(model_id, self._models)
        if model_id.startswith(CHECKED_PREFIX):
            consequence = "so its names and types were not checked; register it or correct the id"
            self._report.warn(part, f"the model {cite(model_id)} is not known, {consequence}")
        return None

    def _require(self, condition: Expression) -> None:
        self.inference.condition(condition)
        nodes = list(nodes_of(condition))
        series = next((each for each in nodes if each.read.startswith("telemetry/")), None)
        if series and not self._definition.HasField("second"):
            fault = f"a require sees only the latest sample of {print_path(series.read)}"
            effect = "a backdated sample, or one that is not the newest of its batch, passes it"
            self._report.pitfall(series, f"{fault}: {effect}")
        tested = {node.arguments[0].read for node in nodes if node.call == "has"}
        for node in nodes:
            read = node.read.removeprefix(BEFORE)
            if read and not any(f"{each}/".startswith(f"{read}/") for each in tested):
                tested.add(read)
                path = print_read(read)
                effect = "a transaction that leaves the twin without it is rejected"
                advice = f"to allow that, begin with !has({path}) ||"
                self._report.warn(node, f"{path} may be absent, and {effect}; {advice}")

    def _derive(self, derive: Assignment) -> None:
        self._assignments([derive], self.model)
        for node in nodes_of(derive.value):
            if node.read and overlap(node.read, derive.path):
                fault = f"{print_path(derive.path)} cannot be derived from itself"
                self._report.error(node, f"{fault}; give the result another name")

    def _when(self, when: When) -> None:
        self.inference.condition(when.condition)
        nodes = list(nodes_of(when.condition))
        if self._definition.HasField("second") and (
            when.silent or any(e.call == "now" for e in nodes)
        ):
            pass
        elif not any(node.read for node in nodes):
            fault = "the condition reads nothing of the twin, so no change can make it true"
            self._report.warn(when.condition, f"{fault}; compare a property or a series")
        elif clock := next((node for node in nodes if node.call == "now"), None):
            fault = "time alone fires no rule: the condition is tested only when the twin changes"
            self._report.warn(clock, fault)
        if not when.dead_time_us and not when.duration_us:
            fault = "without a dead time, a value that wavers fires the rule again and again"
            self._report.warn(when, f'{fault}; write "at most once in 1h" before "then"')
        for action in when.actions:
            self._action(action)

    def _action(self, action: RuleAction) -> None:
        if action.HasField("set"):
            self._assignments(action.set.assignments, self._target(action, action.set.relationship))
        elif action.HasField("send"):
            self._send(action)
        elif action.HasField("create"):
            self._create(action)
        elif action.raise_event.HasField("value"):
            self.inference.value(action.raise_event.value, None)

    def _target(self, action: RuleAction, relationship: str) -> TwinModel | None:
        """Returns the model to check an action by. A related twin's is known only in execution."""
        if not relationship:
            return self.model
        if self.model is not None:
            with self._report.refusals(action):
                self.model.require_relationship(relationship)
                if self.model.compiled.relationship_rule(
                    relationship
                ).max_multiplicity != 1 and not (action.set.each or action.send.each):
                    self._report.pitfall(
                        action,
                        f"the model allows several {print_path(relationship)}, and on a twin that"
                        " has several the rule fails with NO_RELATED_TWIN; act along a"
                        " relationship whose maxMultiplicity is 1",
                    )
        return None

    def _send(self, action: RuleAction) -> None:
        send, schema = action.send, None
        if model := self._target(action, send.relationship):
            with self._report.refusals(action):
                schema, name = model.request_schema(send.name), print_path(send.name)
                if schema is None and send.HasField("value"):
                    self._report.error(send.value, f"{name} takes no value; leave it out")
                if schema is not None and not send.HasField("value"):
                    self._report.error(action, f"{name} takes a value; write {name}(VALUE)")
        if send.HasField("value"):
            self.inference.value(send.value, schema)

    def _create(self, action: RuleAction) -> None:
        create = action.create
        model = self._model(create.model, action)
        if model is not None:
            with self._report.refusals(action):
                model.require_relationship(create.relationship)
                rule = model.compiled.relationship_rule(create.relationship)
                if self.model is not None:
                    rule.check_target("this twin", self.model.compiled)
        self._assignments(create.assignments, model)

    def _assignments(self, assignments: Iterable[Assignment], model: TwinModel | None) -> None:
        earlier: list[str] = []
        for assignment in assignments:
            schema, path = None, assignment.path
            if any(overlap(path, each) for each in earlier):
                self._report.error(assignment, f"{print_path(path)} is set twice; remove one")
            earlier.append(path)
            if model is not None:
                with self._report.refusals(assignment):
                    schema = model.written_schema(path)
            self.inference.value(assignment.value, schema)

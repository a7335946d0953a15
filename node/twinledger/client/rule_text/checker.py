"""Checks a rule against the models of the twins that it reads and writes."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import AbstractContextManager
from functools import partial
from types import MappingProxyType
from typing import Final, TypeAlias

from twinledger.client.rule_text.completing import protect_by_default, resolve_bare_names
from twinledger.client.rule_text.coverage import (
    later_versions,
    left_out,
    neighbours,
    omission,
)
from twinledger.client.rule_text.explaining import explanation
from twinledger.client.rule_text.expressions import Positions, nodes_of, reads_of
from twinledger.client.rule_text.inference import Inference, Report
from twinledger.client.rule_text.model_types import TwinModel, relationship_of
from twinledger.client.rule_text.parser import parse_with_positions
from twinledger.client.rule_text.problems import InvalidRule, Problem, cite, suggestion
from twinledger.client.rule_text.traps import Traps
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.untrusted import shortened
from twinledger.core.twins.models.naming import ModelNames
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.core.twins.rules.definitions import overlap
from twinledger.core.twins.rules.printing import print_path, print_rule
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.v1.model_pb2 import Model
from twinledger.v1.rule_pb2 import Assignment, RuleAction, RuleDefinition

_NO_MODELS: Final[Mapping[str, Model]] = MappingProxyType({})
_VERSIONS_MAX: Final = 32
_CHOSEN: Final = "The text names no edition, so the rule is of edition 2."
_AS_BEFORE: Final = (
    "Unlike in release 1.0.0, it needs no grant to read its twin or to raise events, and a require"
    ' or a when sees every sample. For the old meaning write "edition 1" after its model or twin.'
)

_Reporting: TypeAlias = Callable[[object], AbstractContextManager[None]]


@frozen
class Checked:
    """A rule and what checking it showed. All texts are safe for a terminal.

    Attributes:
        definition: The rule to add, with each bare name resolved to a property or a series, and
            with what its parties protect.
        problems: Errors that would make the rule fail, in the order of the text.
        warnings: What is legal but probably not meant.
        types: Each distinct expression but the literals, as text with its type; parts come first.
        explanation: What the rule does, in sentences.
        pitfalls: The warnings by which it will miss data, or fail on data that is valid.
        notes: How its edition and its protection were chosen, if the text leaves that open.
        names_edition: Whether the text names its edition.
        guesses: Always empty. A bare name that would have to be guessed is among the problems.
    """

    definition: RuleDefinition
    problems: tuple[Problem, ...]
    warnings: tuple[Problem, ...]
    types: tuple[tuple[str, str], ...]
    explanation: tuple[str, ...]
    pitfalls: tuple[Problem, ...] = ()
    notes: tuple[str, ...] = ()
    names_edition: bool = False
    guesses: tuple[Problem, ...] = ()

    @property
    def text(self) -> str:
        """The rule as the ledger would show it, and with ``edition 1`` if the text says so."""
        return print_rule(self.definition, with_edition=self.names_edition)

    def require_valid(self) -> None:
        """Raises InvalidRule if there are problems."""
        if self.problems:
            raise InvalidRule(self.problems)


def models_named(definition: RuleDefinition) -> list[str]:
    """Returns the ids of the models that a rule is for or creates twins of, but no free labels."""
    named = {definition.model, *(action.create.model for action in definition.when.actions)}
    return sorted(model_id for model_id in named if model_id.startswith(CHECKED_PREFIX))


def further_models(
    definition: RuleDefinition,
    models: Mapping[str, Model],
    twin_model: str,
    parents: Mapping[str, Iterable[str]],
) -> list[str]:
    """Returns the registered models of related twins and later versions that a check would look at.

    The arguments are those of `check_rule`, and the `outline` of its text.
    """
    model_id = definition.model or twin_model
    wanted = list[str]()
    names = {relationship_of(expression.read) for expression in reads_of(definition)}
    names |= {
        action.set.relationship or action.send.relationship for action in definition.when.actions
    }
    if model_id in models and names - {""}:
        wanted += map(TwinModel(model_id, models).target_id, names)
    if definition.second.subtypes:
        wanted += later_versions(model_id, parents)[:_VERSIONS_MAX]
    return sorted(
        {model_id for model_id in wanted if model_id in parents and model_id not in models}
    )


def check_rule(
    text: str,
    *,
    models: Mapping[str, Model] = _NO_MODELS,
    twin_model: str = "",
    series: Collection[str] = (),
    parents: Mapping[str, Iterable[str]] | None = None,
    others: Iterable[RuleDefinition] = (),
    properties: Collection[str] = (),
    members: Collection[str] | None = None,
    default_edition: int | None = None,
    is_stored: bool = False,
    model_names: ModelNames | None = None,
) -> Checked:
    """Resolves, types and explains a rule. Without a model, only constants have known types.

    Args:
        text: The rule's file.
        models: By id, `twin_model` and those of `models_named` and `further_models`, with all
            that they need.
        twin_model: The model or label of the twin, if the rule is for one twin.
        series: The series that a bare name can mean, if the twins have a free label.
        parents: What each registered model extends; by default only those of `models` are known.
        others: Other rules, which may be copies of this one for subtypes, or derive what it reads.
        properties: The reported properties that a bare name can mean, likewise.
        members: The members of the consortium, if the rule's parties are to be checked.
        default_edition: The edition of a text that names none: the ledger's protocol version, if
            the rule is to be added. With None it is the first, unless the text uses the second.
            With 1 also `before` is a property; the caller refuses a rule of the second edition.
        is_stored: Whether the text is that of a version on the ledger. Otherwise a dateTime that
            the second edition uses as a time is wrapped in ``timestamp(...)``.
        model_names: What the short names in the text stand for; by default some of `parents`.

    Raises:
        InvalidRule: for an error of syntax or form, as `parse_rule` does.
    """
    has_before = partial(_has_before, models, twin_model, (*series, *properties))
    parents = {key: model.extends for key, model in models.items()} if parents is None else parents
    model_names = model_names or ModelNames(parents)
    definition, positions = parse_with_positions(text, default_edition, has_before, model_names)
    report = Report(text, positions)
    model_id = definition.model or twin_model
    checker = _Checker(definition, report, models, model_id, is_stored=is_stored)
    resolve_bare_names(definition, positions, report, checker.model, series, properties)
    protection_notes = protect_by_default(definition, positions, report)
    checker.check(positions, members)
    others = list(others)
    traps = Traps(definition, positions, report, checker.model)
    traps.warn(series)
    traps.warn_of_derived(neighbours(definition, twin_model, parents, others))
    if definition.second.subtypes:
        traps.warn_of_versions(_later_versions(definition.model, models))
    if omitted := left_out(definition, parents, others):
        report.pitfall(definition, f"the rule {omission(definition, omitted)}")
    return Checked(
        definition,
        report.problems(),
        report.warnings(),
        tuple(checker.inference.types.items()),
        explanation(definition),
        report.pitfalls(),
        (*_edition_notes(definition, positions), *protection_notes),
        positions.edition is not None,
    )


def _has_before(
    models: Mapping[str, Model], twin_model: str, names: Iterable[str], scope: RuleDefinition
) -> bool:
    """Returns whether a rule's twins have a property or series that is named `before`."""
    if (model_id := scope.model or twin_model) in models:
        return TwinModel(model_id, models).has("before")
    return any(name.partition("/")[0] == "before" for name in names)


def _later_versions(model_id: str, models: Mapping[str, Model]) -> dict[str, TwinModel]:
    return {
        version: TwinModel(version, models)
        for version in later_versions(model_id, models)[:_VERSIONS_MAX]
    }


def _edition_notes(definition: RuleDefinition, positions: Positions) -> tuple[str, ...]:
    if positions.edition or not definition.HasField("second"):
        return ()
    return (_CHOSEN,) if positions.novelties else (_CHOSEN, _AS_BEFORE)


class _Checker:
    def __init__(
        self,
        definition: RuleDefinition,
        report: Report,
        models: Mapping[str, Model],
        model_id: str,
        *,
        is_stored: bool,
    ) -> None:
        self._definition = definition
        self._report = report
        self._models = models
        self.model = self._model(model_id, definition)
        is_second = definition.HasField("second")
        converts = is_second and not is_stored  # the ledger runs a stored rule as it is
        self.inference = Inference(self.model, report, is_second=is_second, converts=converts)

    def check(self, positions: Positions, members: Collection[str] | None) -> None:
        definition = self._definition
        for party, part in positions.parties.items():
            if members is not None and party not in members:
                listed = f"; write one of {shortened(', '.join(sorted(members)), 200)}"
                hint = suggestion(party, members) or listed
                self._report.error(part, f"{party} is no member of the consortium{hint}")
        if definition.HasField("require"):
            self.inference.condition(definition.require)
        elif definition.HasField("derive"):
            self._derive(definition.derive)
        else:
            for read in positions.silent:
                self.inference.value(read)
            self.inference.condition(definition.when.condition)
            for action in definition.when.actions:
                self._action(action)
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

    def _derive(self, derive: Assignment) -> None:
        self._assignments([derive], self.model, self._report.refusals)
        for node in nodes_of(derive.value):
            if node.read and overlap(node.read, derive.path):
                fault = f"{print_path(derive.path)} cannot be derived from itself"
                self._report.error(node, f"{fault}; give the result another name")

    def _action(self, action: RuleAction) -> None:
        if action.HasField("set"):
            self._assignments(
                action.set.assignments, *self._target(action, action.set.relationship)
            )
        elif action.HasField("send"):
            self._send(action, *self._target(action, action.send.relationship))
        elif action.HasField("create"):
            self._create(action)
        elif action.raise_event.HasField("value"):
            self.inference.value(action.raise_event.value)

    def _target(self, action: RuleAction, relationship: str) -> tuple[TwinModel | None, _Reporting]:
        """Returns the model to check an action by, and how to report what does not fit it."""
        if not relationship or self.model is None:
            return self.model, self._report.refusals
        with self._report.refusals(action):
            self.model.require_relationship(relationship)
        is_second = self._definition.HasField("second")
        return self.model.target(relationship) if is_second else None, self._report.at_target

    def _send(self, action: RuleAction, model: TwinModel | None, reporting: _Reporting) -> None:
        send = action.send
        result = self.inference.value(send.value) if send.HasField("value") else None
        if model is not None:
            with reporting(action):
                schema = model.request_schema(send.name)
                name = print_path(send.name)
                if schema is not None and result is not None:
                    self.inference.store(send.value, result, schema)
                elif result is not None:
                    self._report.error(send.value, f"{name} takes no value; leave it out")
                elif schema is not None:
                    self._report.error(action, f"{name} takes a value; write {name}(VALUE)")

    def _create(self, action: RuleAction) -> None:
        create = action.create
        model = self._model(create.model, action)
        if model is not None:
            with self._report.refusals(action):
                model.require_relationship(create.relationship)
                rule = model.compiled.relationship_rule(create.relationship)
                if self.model is not None:
                    rule.check_target("this twin", self.model.compiled)
        self._assignments(create.assignments, model, self._report.refusals)

    def _assignments(
        self, assignments: Iterable[Assignment], model: TwinModel | None, reporting: _Reporting
    ) -> None:
        earlier: list[str] = []
        for assignment in assignments:
            path = assignment.path
            if any(overlap(path, earlier_path) for earlier_path in earlier):
                self._report.error(assignment, f"{print_path(path)} is set twice; remove one")
            earlier.append(path)
            result = self.inference.value(assignment.value)
            if model is not None:
                with reporting(assignment):
                    self.inference.store(assignment.value, result, model.written_schema(path))

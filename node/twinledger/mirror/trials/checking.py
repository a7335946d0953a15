"""Checks a rule's text against the models and the series that the mirror knows."""

from collections.abc import Iterable, Iterator
from typing import Any, Final

from sqlalchemy import Select, select

from twinledger.client.internal.writing import SAMPLED_TWINS
from twinledger.client.rule_text import (
    Checked,
    InvalidRule,
    Problem,
    check_rule,
    further_models,
    heading,
    models_named,
    outline,
    require_protocol,
)
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.models import read_model
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.core.twins.rules.definitions import newest_edition
from twinledger.core.twins.rules.records import version_name
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.mirror.database import schema
from twinledger.mirror.reading import consortium, rules, short_names
from twinledger.mirror.reading.answers import SERIES_PREFIX
from twinledger.mirror.reading.filtering import model_scope
from twinledger.mirror.reading.series.past_values import keys_holding
from twinledger.mirror.reading.sql import bindings, rights
from twinledger.mirror.reading.view import View
from twinledger.mirror.trials.answers import RuleCheck, RuleProblem, TypedPart
from twinledger.v1.model_pb2 import Model
from twinledger.v1.rule_pb2 import RuleDefinition

_MODELS_MAX: Final = 256
_NAMES_MAX: Final = 1_000
_RULES_MAX: Final = 256


def check(view: View, text: str) -> RuleCheck:
    """Returns a rule's problems, or its explanation. Raises TWIN_NOT_FOUND or MODEL_NOT_FOUND."""
    try:
        result = checked(view, text)
    except InvalidRule as error:
        return RuleCheck(False, "", (), (), _listed(error.problems), ())
    return RuleCheck(
        valid=not result.problems,
        text="" if result.problems else result.text,
        explanation=tuple(result.explanation),
        types=tuple(TypedPart(part, str(kind)) for part, kind in result.types),
        problems=_listed(result.problems),
        warnings=(
            *_listed(result.warnings),
            *(() if result.problems else _unseen(view, result.definition)),
        ),
    )


def checked(view: View, text: str) -> Checked:
    """Parses a rule and resolves its names, as the SDK does before it adds one.

    Under protocol 2 a text that names no edition is of the second.

    Raises:
        LedgerError: INVALID_RULE if it cannot be parsed; TWIN_NOT_FOUND, MODEL_NOT_FOUND or
            PROTOCOL_TOO_OLD.
    """
    model_names = short_names.names_for(view, heading(text).models, view.reader.member)
    definition = outline(text, model_names)
    twin_model = view.twin(definition.twin_id).model if definition.twin_id else ""
    models = _with_needed(view, [*models_named(definition), twin_model])
    series = _series(view, definition)
    parents = model_scope.parents(view)
    models |= _with_needed(view, further_models(definition, models, twin_model, parents))
    result = check_rule(
        text,
        models=models,
        twin_model=twin_model,
        series=series,
        parents=parents,
        others=_accepted_derives(view),
        properties=_properties(view, definition),
        members=[member.name for member in consortium.current(view).members],
        default_edition=newest_edition(consortium.protocol_in_force(view)),
        model_names=model_names,
    )
    require_protocol(result.definition, consortium.protocol(view), view.newest_height + 1)
    return result


def _first_twins(view: View, definition: RuleDefinition) -> Select[Any]:
    """Returns the query for a rule's one twin, or for the first twins of its model."""
    twins, twin_id = schema.twins.c, definition.twin_id
    scope = twins.twin_id == twin_id if twin_id else twins.model == definition.model
    first = select(twins.twin_id).where(scope, ~twins.retired, rights.sees(view, twins.twin_id))
    return first.order_by(twins.twin_id).limit(SAMPLED_TWINS)


def _series(view: View, definition: RuleDefinition) -> list[str]:
    """Returns the readable series of those twins."""
    series = schema.series.c
    query = select(series.name).where(
        series.twin_id.in_(_first_twins(view, definition)),
        rights.reads(view, series.twin_id, SERIES_PREFIX + series.name),
    )
    names = {row.name for row in view.rows(query.distinct().order_by("name").limit(_NAMES_MAX))}
    private = bindings.keys_by_twin(view, _first_twins(view, definition))
    return sorted(names.union(key.removeprefix(SERIES_PREFIX) for _, key in private))[:_NAMES_MAX]


def _unseen(view: View, definition: RuleDefinition) -> Iterator[RuleProblem]:
    """Yields a warning for each input that one of those twins keeps private."""
    private = {
        key: twin_id for twin_id, key in bindings.keys_by_twin(view, _first_twins(view, definition))
    }
    rule = read_definition(definition)
    for key in keys_holding(rule.watched_paths) if private and not rule.only_raises else ():
        if key in private:
            text = f"{key} is private on {private[key]}: a rule can only raise alarms from it"
            yield RuleProblem(1, 1, text)


def _properties(view: View, definition: RuleDefinition) -> list[str]:
    """Returns the readable reported properties of those twins."""
    rows = schema.properties.c
    query = select(rows.path).where(
        rows.twin_id.in_(_first_twins(view, definition)),
        rows.section == "reported",
        rights.reads(view, rows.twin_id, "reported/" + rows.path),
    )
    return [row.path for row in view.rows(query.distinct().order_by("path").limit(_NAMES_MAX))]


def _accepted_derives(view: View) -> list[RuleDefinition]:
    """Returns the first of the `derive` rules that any member has accepted."""
    versions, accepted = schema.rule_versions.c, schema.rule_acceptances.c
    query = select(versions.rule, versions.version).where(
        versions.kind == "derive",
        accepted.rule == versions.rule,
        accepted.version == versions.version,
    )
    rows = view.rows(query.distinct().order_by(versions.rule, versions.version).limit(_RULES_MAX))
    definition_of = rules.definitions(view)
    return [definition_of(version_name(row.rule, row.version)).to_message() for row in rows]


def _with_needed(view: View, model_ids: Iterable[str]) -> dict[str, Model]:
    """Returns the registered models among `model_ids`, with all that they need."""
    models: dict[str, Model] = {}
    wanted = [model_id for model_id in model_ids if model_id.startswith(CHECKED_PREFIX)]
    while wanted:
        if (model_id := wanted.pop()) not in models:
            if len(models) == _MODELS_MAX:
                raise LedgerError(Code.ANSWER_TOO_LARGE, f"it needs over {_MODELS_MAX} models")
            models[model_id] = consortium.model(view, model_id).model
            wanted += read_model(models[model_id]).needs
    return models


def _listed(problems: Iterable[Problem]) -> tuple[RuleProblem, ...]:
    return tuple(RuleProblem(problem.line, problem.column, problem.message) for problem in problems)

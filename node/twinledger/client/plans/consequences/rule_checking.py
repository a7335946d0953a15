"""Checks the text of a rule against the models, twins and other rules of a ledger."""

import asyncio
from collections.abc import Collection, Iterable

from twinledger.client import rule_text
from twinledger.client.plans.consequences.cache import all_rules
from twinledger.client.plans.consequences.rule_rights import sampled_twins
from twinledger.client.reading.model_records import resolve
from twinledger.client.reading.twin_lists import model_parents
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.rules import RuleRecord
from twinledger.client.rule_text import Checked
from twinledger.client.rule_text.parser import SECOND
from twinledger.client.rule_text.problems import Problem
from twinledger.core.inputs.findings import Finding
from twinledger.core.twins.models.naming import ModelNames
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.v1.model_pb2 import Model


async def check(
    reads: Reads,
    text: str,
    timeout_seconds: float | None,
    *,
    others: Iterable[RuleRecord] | None = None,
    members: Collection[str] | None = None,
    default_edition: int | None = None,
    model_names: ModelNames | None = None,
) -> Checked:
    """Returns the result of a rule's check, which may have problems.

    Args:
        reads: Reads twins and lists.
        text: The rule.
        timeout_seconds: The timeout of each read.
        others: The rules that count as its copies for other models; by default all that are added.
        members: The consortium's members, if the rule's parties are to be checked.
        default_edition: As in `check_rule`. None is right for the text of a stored version.
        model_names: What its short names stand for. The text of a stored version has none.

    Raises:
        InvalidRule: for an error of syntax or form.
        LedgerError: MODEL_NOT_FOUND or TWIN_NOT_FOUND for those that the rule names.
    """
    model_names = model_names or ModelNames(())
    parsed = await asyncio.to_thread(rule_text.outline, text, model_names)
    is_second = parsed.HasField("second") or default_edition == SECOND
    names_models = parsed.model or any(action.create.model for action in parsed.when.actions)
    twins = []
    parents = await model_parents(reads) if names_models or is_second else {}
    if parsed.twin_id:
        twins = [await reads.twin(parsed.twin_id, timeout_seconds)]
    elif not parsed.model.startswith(CHECKED_PREFIX):
        twins = await sampled_twins(reads, parsed, "", timeout_seconds)
    if others is None and (is_second or parsed.model.startswith(CHECKED_PREFIX)):
        others = await all_rules(reads, timeout_seconds)
    twin_model = twins[0].model if parsed.twin_id else ""
    needed: dict[str, Model] = {}

    async def read_models(model_ids: Iterable[str]) -> None:
        for model_id in model_ids:
            if model_id.startswith(CHECKED_PREFIX) and model_id not in needed:
                records = await resolve(reads, model_id, timeout_seconds)
                needed.update({key: record.model for key, record in records.items()})

    await read_models(sorted({twin_model, *rule_text.models_named(parsed)}))
    await read_models(rule_text.further_models(parsed, needed, twin_model, parents))
    series = {series.name for twin in twins for series in twin.series}
    series |= {private_series.name for twin in twins for private_series in twin.private_series}
    return await asyncio.to_thread(
        rule_text.check_rule,
        text,
        models=needed,
        twin_model=twin_model,
        series=series,
        parents=parents,
        others=[other.definition for other in others or () if not other.disabled],
        properties={name for twin in twins for name in twin.reported},
        members=members,
        default_edition=default_edition,
        is_stored=default_edition is None,
        model_names=model_names,
    )


def as_findings(version: str, problems: Iterable[Problem]) -> list[Finding]:
    """Returns a warning for each of a version's problems or pitfalls."""
    return [
        Finding("RULE_PITFALL", f"{version}: {problem.message}", rule=version)
        for problem in problems
    ]

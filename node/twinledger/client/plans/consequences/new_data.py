"""Warnings for models, twins, samples and private values that accepted rules will not see.

Twins and samples come in streams. So their texts name the rule and not the twin, which lets Python
display each once. A model is read once, and a twin again only if its samples go back in time.
"""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from twinledger.client.plans.consequences.cache import RuleCache
from twinledger.client.records.rules import RuleRecord
from twinledger.rule_text.coverage import left_out, omission
from twinledger.twins.rules.definitions import overlap
from twinledger.v1.content_pb2 import PutContent
from twinledger.v1.model_pb2 import Model
from twinledger.v1.telemetry_pb2 import Record

_TWINS_READ_MAX: Final = 32
"""How many twins one transaction may cause to be read."""
_RECENT_US: Final = 60_000_000
"""A lone sample that is no older is taken to be its series' newest, unless the twin is known."""
_SECOND_EDITION: Final = (
    ' A new version of the rule with "edition 2" after its scope sees every sample, also late ones.'
)
_LATE: Final = (
    "The rule {rule} has a duration, and some of these samples are older than the latest of"
    " {series}. The ledger does not know their neighbours: it takes late samples up to an hour"
    " apart as consecutive, so the rule may fire falsely or miss a run. For the exact answer, try"
    " the rule on a mirror with --each-sample."
)


class _Span(NamedTuple):
    """The samples that one transaction has for one series."""

    size: int
    oldest_us: int
    newest_us: int


async def of_models(cache: RuleCache, models: Sequence[Model]) -> list[str]:
    """Returns a warning for each member's rule that leaves out some of the models to register."""
    if not any(each.definition.model for each in cache.rules):
        return []
    new = {each.id: [*each.extends] for each in models}
    older = await cache.ancestry({it for each in new.values() for it in each} - new.keys())
    members = sorted({member for each in cache.rules for member in each.accepted_by})
    parents = {**older, **new}
    return [text for member in members for text in _omissions(cache, member, [*new], parents)]


async def of_creation(cache: RuleCache, member: str, model_id: str) -> list[str]:
    """Returns a warning for each rule of a member that leaves out the model of its new twin."""
    if (member, model_id) in cache.creating:
        return cache.creating[member, model_id]
    if all(each.definition.model in ("", model_id) for each in cache.rules):
        return []
    if model_id not in (ancestry := await cache.ancestry([model_id])):
        return []
    cache.creating[member, model_id] = _omissions(cache, member, [model_id], ancestry)
    return cache.creating[member, model_id]


def _omissions(
    cache: RuleCache, member: str, model_ids: Sequence[str], parents: Mapping[str, Sequence[str]]
) -> list[str]:
    own = [each for each in cache.rules if member in each.accepted_by]
    definitions, wanted = [each.definition for each in own], set(model_ids)
    return [
        f"The rule {rule.id}, which {member} has accepted, {omission(rule.definition, omitted)}."
        for rule in own
        if (omitted := [e for e in left_out(rule.definition, parents, definitions) if e in wanted])
    ]


async def of_private_values(cache: RuleCache, puts: Sequence[PutContent]) -> list[str]:
    """Returns a warning for each rule that reads a property which gets a private value."""
    warnings, reads_left = [], _TWINS_READ_MAX
    for put in puts:
        rules = [rule for rule, path in cache.on_properties if overlap(put.path, path)]
        writing = cache.writing.get(put.twin_id)
        if rules and not (writing and writing.is_whole) and reads_left:
            reads_left -= 1
            writing = await cache.start_writing(put.twin_id, is_whole=True)
        warnings += [
            f"The rule {each.id} does not see private values, so for it {put.path} is missing."
            for each in rules
            if writing and each.id in writing.rules
        ]
    return warnings


async def of_samples(cache: RuleCache, records: Sequence[Record], now_us: int) -> list[str]:
    """Returns a warning for each rule that will not see some of a transaction's samples."""
    warnings: dict[tuple[str, str], str] = {}
    reads_left = _TWINS_READ_MAX
    for (twin_id, series), (count, _, newest_us) in _spans(records).items():
        rules = _reading(cache.on_series, twin_id, series)
        writing = cache.writing.get(twin_id)
        if writing is None:
            is_doubtful = count > 1 or newest_us < now_us - _RECENT_US
        else:
            sent_us = writing.sent_us.get(series, newest_us)
            is_doubtful = writing.latest_us.get(series, newest_us) <= newest_us < sent_us
        is_news = any((each.id, series) not in warnings for each in rules)
        if is_doubtful and is_news and reads_left:
            reads_left -= 1
            writing = await cache.start_writing(twin_id, is_whole=False)
        if writing is None:
            continue
        is_backdated = newest_us < writing.latest_us.get(series, newest_us)
        for rule in rules:
            if rule.id in writing.rules and (count > 1 or is_backdated):
                warnings[rule.id, series] = _unseen_text(rule, series, is_backdated=is_backdated)
        writing.sent_us[series] = max(newest_us, writing.sent_us.get(series, newest_us))
    advice = _SECOND_EDITION if warnings and await cache.has_second_edition() else ""
    return [each + advice for each in warnings.values()]


async def of_late_samples(cache: RuleCache, records: Sequence[Record], now_us: int) -> list[str]:
    """Returns a warning for each rule with a duration that gets samples older than the latest.

    `of_samples` must follow, since it notes what was sent.
    """
    warnings: dict[tuple[str, str], str] = {}
    reads_left = _TWINS_READ_MAX
    for (twin_id, series), span in _spans(records).items() if cache.on_durations else ():
        rules = _reading(cache.on_durations, twin_id, series)
        writing, oldest_us = cache.writing.get(twin_id), span.oldest_us
        if writing is None or not writing.is_whole:
            is_doubtful = oldest_us < now_us - _RECENT_US
        else:
            sent_us = writing.sent_us.get(series, oldest_us)
            is_doubtful = writing.latest_us.get(series, oldest_us) <= oldest_us < sent_us
        if is_doubtful and reads_left and any((it.id, series) not in warnings for it in rules):
            reads_left -= 1
            writing = await cache.start_writing(twin_id, is_whole=True)
        if writing and oldest_us < writing.latest_us.get(series, oldest_us):
            for rule in (each for each in rules if each.id in writing.rules):
                warnings[rule.id, series] = _LATE.format(rule=rule.id, series=series)
    return [*warnings.values()]


def _spans(records: Sequence[Record]) -> dict[tuple[str, str], _Span]:
    spans: dict[tuple[str, str], _Span] = {}
    for record in records:
        for batch in record.batches:
            if times_us := batch.times_us:
                key, first_us, last_us = (record.twin_id, batch.series), times_us[0], times_us[-1]
                count, oldest_us, newest_us = spans.get(key, (0, first_us, last_us))
                count += len(times_us)
                spans[key] = _Span(count, min(oldest_us, first_us), max(newest_us, last_us))
    return spans


def _reading(
    rules: Sequence[tuple[RuleRecord, str]], twin_id: str, series: str
) -> list[RuleRecord]:
    return [
        rule
        for rule, path in rules
        if overlap(series, path) and rule.definition.twin_id in ("", twin_id)
    ]


def _unseen_text(rule: RuleRecord, series: str, *, is_backdated: bool) -> str:
    effect = "are recorded unchecked" if rule.kind == "require" else "cannot fire it"
    if is_backdated:
        return (
            f"The rule {rule.id} sees only the latest sample of {series}. These samples are older,"
            f" so they {effect}."
        )
    return (
        f"The rule {rule.id} sees only the latest sample of each transaction, so the other samples"
        f" of {series} {effect}. To let it see each, record them with --one-by-one"
        " (one_by_one=True)."
    )

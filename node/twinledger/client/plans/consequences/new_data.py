"""Warnings for samples and private values that accepted rules will not see.

Samples come in streams. So their texts name the rule and not the twin, which lets Python display
each once. A twin is read again only if its samples go back in time.
"""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from twinledger.client.operations import Operation
from twinledger.client.plans.consequences.cache import RuleCache
from twinledger.client.records.rules import RuleRecord
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.inputs.findings import Finding
from twinledger.core.twins.rules.definitions import overlap

_TWINS_READ_MAX: Final = 32
"""How many twins one transaction may cause to be read."""
_RECENT_US: Final = 60_000_000
"""A lone sample that is no older is taken to be its series' newest, unless the twin is known."""
_SECOND_EDITION: Final = (
    ' A new version of the rule with "edition 2" after its scope sees every sample, also late ones.'
)
_CODE: Final = "RULE_MISSES_DATA"
_PRIVATE: Final = "The rule {} does not see private values, so for it {} is missing."
_LATE: Final = (
    "The rule {rule} has a duration, and some of these samples are older than the latest of"
    " {series}. The ledger does not know their neighbours, so the rule may act falsely or miss a"
    " run. Only its alarms follow the readings. A trial of the rule shows what they say."
)


class _Span(NamedTuple):
    """The samples that one transaction has for one series."""

    size: int
    oldest_us: int
    newest_us: int


async def unseen(cache: RuleCache, operations: Sequence[Operation], now_us: int) -> list[Finding]:
    """Returns the warnings for a transaction."""
    warnings = await _of_private_values(cache, operations)
    spans = _spans(operations)
    if cache.on_durations:
        warnings += await _of_samples(cache, spans, now_us, of_durations=True)
    return warnings + await _of_samples(cache, spans, now_us, of_durations=False)


async def _of_private_values(cache: RuleCache, operations: Sequence[Operation]) -> list[Finding]:
    """Returns a warning for each rule that reads a property which gets a private value."""
    warnings = []
    reads_left = _TWINS_READ_MAX
    for put in (
        operation.put_content for operation in operations if operation.HasField("put_content")
    ):
        rules = [rule for rule, path in cache.on_properties if overlap(put.path, path)]
        writing = cache.writing.get(put.twin_id)
        if rules and not (writing and writing.is_whole) and reads_left:
            reads_left -= 1
            writing = await cache.start_writing(put.twin_id, is_whole=True)
        warnings += [
            Finding(_CODE, _PRIVATE.format(record.id, put.path), rule=record.id, path=put.path)
            for record in rules
            if writing and record.id in writing.rules
        ]
    return warnings


async def _of_samples(
    cache: RuleCache, spans: Mapping[tuple[str, str], _Span], now_us: int, *, of_durations: bool
) -> list[Finding]:
    """Returns a warning for each rule that will miss samples, or whose duration gets late ones.

    The call for durations comes first, since the other notes what was sent.
    """
    texts = dict[tuple[str, str], str]()
    reads_left = _TWINS_READ_MAX
    for (twin_id, series), (count, oldest_us, newest_us) in spans.items():
        rules = _reading(cache.on_durations if of_durations else cache.on_series, twin_id, series)
        time_us, skips_some = (oldest_us, False) if of_durations else (newest_us, count > 1)
        writing = cache.writing.get(twin_id)
        if writing is None or (of_durations and not writing.is_whole):
            is_doubtful = skips_some or time_us < now_us - _RECENT_US
        else:
            sent_us = writing.sent_us.get(series, time_us)
            is_doubtful = writing.latest_us.get(series, time_us) <= time_us < sent_us
        if is_doubtful and reads_left and any((record.id, series) not in texts for record in rules):
            reads_left -= 1
            writing = await cache.start_writing(twin_id, is_whole=of_durations)
        if writing is None:
            continue
        is_late = time_us < writing.latest_us.get(series, time_us)
        for rule in rules if skips_some or is_late else ():
            if rule.id in writing.rules and of_durations:
                texts[rule.id, series] = _LATE.format(rule=rule.id, series=series)
            elif rule.id in writing.rules:
                texts[rule.id, series] = _unseen_text(rule, series, is_backdated=is_late)
        if not of_durations:
            writing.sent_us[series] = max(time_us, writing.sent_us.get(series, time_us))
    has_advice = bool(texts) and not of_durations and await cache.has(Feature.SECOND_EDITION)
    advice = _SECOND_EDITION if has_advice else ""
    return [
        Finding(_CODE, text + advice, rule=rule, path=f"telemetry/{series}")
        for (rule, series), text in texts.items()
    ]


def _spans(operations: Sequence[Operation]) -> dict[tuple[str, str], _Span]:
    spans: dict[tuple[str, str], _Span] = {}
    for record in (operation.record for operation in operations):
        for batch in record.batches:
            if times_us := batch.times_us:
                key = (record.twin_id, batch.series)
                first_us = times_us[0]
                last_us = times_us[-1]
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

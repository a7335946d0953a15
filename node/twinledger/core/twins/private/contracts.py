"""The rules that read a series, and which of their parties must agree to its readers."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import TypeAlias

from twinledger.core.ledger.state import StateView
from twinledger.core.twins.access_rules import CUSTODIAN
from twinledger.core.twins.private.bindings import PrivateSeries
from twinledger.core.twins.private.collections import EVERY_MEMBER, is_custodian, is_holder
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.rules.binding import binding_rules
from twinledger.core.twins.rules.deciding import leaf_keys
from twinledger.core.twins.rules.definitions import Definition
from twinledger.core.twins.rules.expressions import RELATED, related_path
from twinledger.core.twins.rules.records import VersionRecord, version_key

Readings: TypeAlias = dict[str, dict[str, tuple[str, ...]]]
"""For each series, the versions of rules that read it, with their parties."""


def series_at(paths: Iterable[str]) -> set[str]:
    """Returns the series that could hold the values at these paths of a twin."""
    keys = [key for path in paths if path.startswith("telemetry/") for key in leaf_keys(path)]
    return {key.removeprefix("telemetry/") for key in keys}


def series_read_by(definition: Definition) -> set[str]:
    """Returns the series of its own twin whose values or silence a rule reads."""
    return series_at(definition.watched_paths)


def agreed_series(definition: Definition) -> list[tuple[str, str]]:
    """Returns the series that a rule with parties reads, each after its relationship if any."""
    if definition.second is None or not definition.second.terms.parties:
        return []
    related = [related_path(path) for path in definition.paths if path.startswith(RELATED)]
    paths = [*[("", watched_path) for watched_path in definition.watched_paths], *related]
    return sorted({(link, name) for link, path in paths for name in series_at([path])})


def rules_reading(state: StateView, twin: TwinRecord) -> Readings:
    """Returns the series that the rules in force for a twin read."""
    return readings_of(state, binding_rules(state, twin))


def readings_of(state: StateView, versions: Iterable[str]) -> Readings:
    """Returns the series that these versions read."""
    readings: Readings = {}
    for name in versions:
        definition = VersionRecord.decode(state.get(version_key(name)) or b"").definition
        parties = definition.second.terms.parties if definition.second else ()
        for series in series_read_by(definition):
            readings.setdefault(series, {})[name] = parties
    return readings


def loses_reader(member: str, before: Iterable[str], after: Collection[str]) -> bool:
    """Returns whether an identity of a member may be a reader before a change, and not after it."""
    if EVERY_MEMBER in after or f"member:{member}" in after:
        return False
    missing = [reader for reader in before if reader not in after]
    return is_holder(missing, member) if CUSTODIAN in after else _may_hold(missing, member)


def _may_hold(readers: Sequence[str], member: str) -> bool:
    """Any member can become the custodian."""
    return any(map(is_custodian, readers)) or is_holder(readers, member)


def must_agree(
    party: str, series: PrivateSeries | None, readers: Sequence[str], keep_days: int
) -> bool:
    """Returns whether a party of a rule that reads a series must sign for its next binding."""
    if series is None:
        return True
    latest = series.latest
    removed = dict(latest.removed)
    before = latest.named or [reader for reader in latest.readers if reader not in removed]
    is_shorter = keep_days > 0 and not 0 < latest.keep_days <= keep_days
    return loses_reader(party, before, readers) or (is_shorter and _may_hold(before, party))

"""Checks the claim of an excursion, and computes its answer.

The sender chooses the period, the rule and the version. So the answer says where an excursion
touches the period's edge, and whether the version is shown to have bound the twin in time.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Any, Final

from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.names import is_rule_version
from twinledger.core.proofs.checking.result import CheckedClaim, checked_claim
from twinledger.core.proofs.checking.trust import errors_as
from twinledger.core.proofs.claims import ExcursionClaim
from twinledger.core.proofs.clauses import SERIES, Clause, Judge, is_scalar
from twinledger.core.proofs.excursions.episodes import Episode, scan
from twinledger.core.proofs.excursions.legs import check_legs
from twinledger.core.proofs.excursions.readings import Readings, check_readings
from twinledger.core.proofs.excursions.records import Records, State
from twinledger.core.proofs.excursions.result import Excursion, Figures, Since, Terms
from twinledger.core.proofs.excursions.sentences import shape_of
from twinledger.core.proofs.series.excerpts import require
from twinledger.core.proofs.series.gaps import GapKind
from twinledger.core.proofs.wording.catalogue import sentences
from twinledger.core.twins.records import Origin
from twinledger.core.twins.rules.binding import Followed, followed_key
from twinledger.core.twins.rules.deciding import entry_at, leaf_keys
from twinledger.core.twins.rules.records import (
    Acceptance,
    RuleHead,
    VersionRecord,
    acceptance_key,
    rule_key,
    split_version_name,
    version_key,
)
from twinledger.core.twins.series.totals import CALENDAR_END_US

STATED_MAX: Final = 1_000


def check_excursion(claim: ExcursionClaim, head: Checkpoint) -> CheckedClaim:
    """Checks the claim of an excursion."""
    excursion = read_excursion(claim, head)
    header = excursion.records.last.header
    shape = shape_of(excursion, later_blocks=head.height - header.height)
    summary = tuple(sentences("summary[excursion]", shape))
    discloses = sentences("excursion_disclosure", shape)
    facts = excursion.to_json() | {"answer": summary[0], "discloses": discloses}
    return replace(checked_claim("excursion", header, facts, **shape), summary=summary)


def read_excursion(claim: ExcursionClaim, head: Checkpoint) -> Excursion:
    """Returns what a claim proves. Raises PROOF_INCLUSION, PROOF_STATE and their like."""
    records = Records(claim, head)
    is_period = 0 <= claim.from_us < claim.to_us < CALENDAR_END_US
    is_whole = not (claim.from_us % HOUR_US or claim.to_us % HOUR_US)
    require(is_period and is_whole and is_rule_version(claim.rule), "its period or rule is wrong")
    with errors_as(Code.PROOF_STATE):
        version = VersionRecord.decode(_present(records.last, version_key(claim.rule)))
        heads = {state.header.height: _head(state, claim.rule, records) for state in records.states}
    clause = Clause(version.definition)
    require(claim.alarm in clause.alarms, "its rule does not raise its alarm")
    is_read = clause.reads(claim.series) if claim.series else not clause.series
    require(is_read, "its rule does not read its series")
    readings = check_readings(claim, records, head)
    legs, entries = check_legs(claim, records)
    proven = [*_properties(clause, records, readings)]
    properties = {path: value for path, value, _ in proven}
    judge = _judge(claim, clause, records, properties)
    current, recorded = (
        Figures.of(_episodes(claim, records, readings, judge, as_recorded), clause, judge, legs)
        for as_recorded in (False, True)
    )
    first = next(iter(recorded.excursions or current.excursions), None)
    earliest_us = min((us for us, _ in readings.current), default=claim.from_us)
    start_us = first.start_us if first else earliest_us
    with errors_as(Code.PROOF_STATE):
        rule_bindings = [*_bindings(claim, version, records, heads)]
    height = readings.height_before(start_us, start_us + 1)
    in_force = (
        origin
        for state, origin in rule_bindings
        if state.header.height == height or _spans(origin, state, records, start_us, start_us)
    )
    since = min(in_force, key=lambda state: state.height, default=None)
    require(
        not any(state.values for state in records.states), "it has a record that it does not need"
    )
    written = {path: origin for path, _, origin in proven}
    terms = Terms(version.origin, heads[records.last.header.height], since, properties, written)
    is_changed = _outline(current) != _outline(recorded)
    return Excursion(
        claim,
        records,
        clause,
        terms,
        judge,
        readings,
        legs,
        entries,
        current,
        recorded if is_changed else None,
    )


def _outline(figures: Figures) -> list[tuple[int, int, float | None]]:
    return [
        (excursion.start_us, excursion.until_us, excursion.peak) for excursion in figures.excursions
    ]


def _present(state: State, key: bytes) -> bytes:
    raw = state.take(key)
    require(raw, f"it lacks the record {key.decode()}")
    return raw or b""


# The clause.


def _head(state: State, version: str, records: Records) -> RuleHead:
    """Only the last state must have the rule's record. Without it, the rule binds nothing."""
    key = rule_key(split_version_name(version)[0])
    if key not in state.values and state is not records.last:
        return RuleHead(0, 0)
    return RuleHead.decode(_present(state, key))


def _bindings(
    claim: ExcursionClaim, version: VersionRecord, records: Records, heads: dict[int, RuleHead]
) -> Iterator[tuple[State, Since]]:
    """Yields each state in which the version binds the twin, and since when that is shown.

    The record of the rules that follow a twin has no origin, so the first state with it counts.
    """
    following: Since | None = None
    (rule, number), scope = split_version_name(claim.rule), version.definition.scope
    for state in records.states:
        twin = state.twin
        head = heads[state.header.height]
        accepted = state.values.pop(acceptance_key(rule, twin.owner), None)
        followed = state.values.pop(followed_key(claim.id), None)
        is_in_scope = scope in (f"twin/{claim.id}", f"model/{twin.model}") or (
            scope.startswith("family/") and twin.model.startswith("dtmi:")
        )
        if not head.withdrawn < number <= head.latest:
            continue
        if followed and claim.rule in Followed.decode(followed).rules:
            following = following or Since(state.header.height, state.header.time_us)
            yield state, following
        if (
            accepted
            and is_in_scope
            and (acceptance := Acceptance.decode(accepted)).version == number
        ):
            yield state, Since(acceptance.origin.height, acceptance.origin.block_time_us)


def _spans(
    origin: Origin | Since, state: State, records: Records, first_us: int, last_us: int
) -> bool:
    """Returns whether a record of a state was on the ledger from one time until another."""
    lasts = state is records.last or state.header.time_us >= last_us
    return origin.block_time_us <= first_us and lasts


def _properties(
    clause: Clause, records: Records, readings: Readings
) -> Iterator[tuple[str, Any, Origin]]:
    """Yields those that were set before the readings were taken or recorded, and then stayed."""
    times_us = [us for us, _ in readings.current] or [records.last.header.time_us]
    first_us = min(times_us)
    last_us = max(times_us)
    height = readings.height_before(first_us, last_us + 1)
    for path in clause.properties:
        leaves = (
            (state, key)
            for state in records.states
            for key in leaf_keys(path)
            if key in state.leaves
        )
        for state, key in leaves:
            origin = Origin.read(state.leaves[key]["origin"])
            is_prior = height is not None and origin.height <= height <= state.header.height
            since_us = origin.block_time_us if is_prior else first_us
            value = entry_at(state.leaves[key].get("value"), key, path)
            if _spans(origin, state, records, since_us, last_us) and is_scalar(value):
                yield path, value, origin
                break


def _judge(
    claim: ExcursionClaim, clause: Clause, records: Records, properties: dict[str, Any]
) -> Judge | None:
    """A sender may state figures only if none can be computed, or if the unit may have changed."""
    can_compute = clause.is_simple and len(properties) == len(clause.properties)
    if not claim.stated:
        require(can_compute, "it lacks the figures of a clause that cannot be evaluated")
        return Judge(clause, claim.series, properties)
    is_migrated = len({state.twin.model for state in records.states}) > 1
    require(is_migrated or not can_compute, "it states figures that can be computed")
    return None


# The episodes.


def _episodes(
    claim: ExcursionClaim,
    records: Records,
    readings: Readings,
    judge: Judge | None,
    as_recorded: bool,
) -> list[Episode]:
    if judge is None:
        return _stated(claim, readings, as_recorded=as_recorded)
    gaps = readings.holes
    # Public readings can lie within a gap. An overhang has the next period's own readings.
    whole = (*readings.withheld, *(gap for gap in gaps if gap.kind is not GapKind.PRIVATE))
    holes_us = sorted([*(gap.from_us for gap in gaps), *(gap.to_us for gap in whole)])
    samples = readings.as_recorded() if as_recorded and readings.corrections else readings.current
    episodes = scan(judge, samples, holes_us)
    # The series' record says whether it has any reading before the period.
    span = None if readings.private else records.last.leaves.get(SERIES + claim.series)
    for episode in episodes:
        episode.is_cut_before = episode.previous_us is None and not (
            span and span["earliest_us"] >= claim.from_us
        )
    return episodes


def _stated(claim: ExcursionClaim, readings: Readings, *, as_recorded: bool) -> list[Episode]:
    own = [stated for stated in claim.stated if stated.as_recorded == as_recorded]
    times_us: Sequence[int] = [us for stated in own for us in (stated.start_us, stated.until_us)]
    is_ordered = all(a <= b for a, b in pairwise([claim.from_us, *times_us, claim.to_us]))
    require(is_ordered and len(own) <= STATED_MAX, "its stated figures are not of its period")
    # The first reading after a withheld period may go on with an episode of that period.
    edges_us = {claim.from_us}
    read_us = sorted(us for us, _ in readings.current)
    shortened_us = [readings.from_us] if readings.from_us > claim.from_us else []
    for edge_us in (*shortened_us, *(period.to_us for period in readings.withheld)):
        at = bisect_left(read_us, edge_us)
        edges_us.update([edge_us, *read_us[at : at + 1]])
    return [
        Episode(
            *(stated.start_us, stated.until_us, None, stated.is_open, stated.peak),
            is_cut_before=stated.start_us in edges_us,
        )
        for stated in own
    ]

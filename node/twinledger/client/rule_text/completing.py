"""Writes into a rule's tree what its text leaves open: what a bare name is, and what is protected.

The ledger has no defaults. It stores the completed tree, so a stored rule keeps its meaning.
"""

from collections.abc import Collection
from typing import Final

from twinledger.client.rule_text.expressions import Positions, reads_of
from twinledger.client.rule_text.inference import Report
from twinledger.client.rule_text.model_types import (
    TwinModel,
    own_path,
    previous_advice,
    relationship_of,
)
from twinledger.core.consortium.governance.protocol import Protocol
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.twins.rules.definitions import ALARMS, READINGS, RESULTS, overlap
from twinledger.core.twins.rules.expressions import BEFORE
from twinledger.core.twins.rules.printing import NOTHING, print_path, print_protected, print_read
from twinledger.core.twins.rules.well_formed import protocol_of_definition, read_definition
from twinledger.v1.rule_pb2 import Expression, RuleDefinition

_PROTECTED_BY_DEFAULT: Final = (READINGS, RESULTS, ALARMS)
"""Settings are not among them, since a rule may read a property that changes in daily work."""
_SERIES: Final = "telemetry/"


def resolve_bare_names(
    definition: RuleDefinition,
    positions: Positions,
    report: Report,
    model: TwinModel | None,
    series: Collection[str],
    properties: Collection[str],
) -> None:
    """Turns each bare name that means a series into one, and reports those that nothing resolves.

    The parser took all for reported properties. The check of types reports the names that the
    twin's own model lacks. Without a model, `series` and `properties` are those that twins have.
    """
    unresolved: dict[str, Expression] = {}
    for read in positions.bare_reads:
        path = own_path(read.read).partition("/")[2]
        if relationship := relationship_of(read.read):
            if model is not None and not model.meaning(f"relationship/{relationship}"):
                continue
            target = model.target(relationship) if model else None
            is_series = target is not None and _is_within(path, target.series())
            is_property = target is not None and target.has(path.partition("/")[0])
        elif model is not None:
            is_series = _is_within(path, model.series())
            is_property = True
        else:
            is_series = _is_within(path, series)
            is_property = any(overlap(path, property_path) for property_path in properties)
        if is_series:
            read.read = _as_series(read.read)
        elif not is_property:
            unresolved.setdefault(read.read, read)
    for read in unresolved.values():
        report.error(read, _unresolved(read, is_second=definition.HasField("second")))
    if positions.silent:
        definition.when.silent[:] = sorted({expression.read for expression in positions.silent})


def _is_within(path: str, series: Collection[str]) -> bool:
    return any(f"{path}/".startswith(f"{name}/") for name in series)


def _as_series(read: str) -> str:
    own = own_path(read)
    return read.removesuffix(own) + _SERIES + own.partition("/")[2]


def _unresolved(read: Expression, *, is_second: bool) -> str:
    name = print_path(own_path(read.read).partition("/")[2])
    if relationship_of(read.read):
        fault = f"no model says what {name} of the related twin is"
    else:
        fault = f"no model says what {name} is, and no twin is known to have it"
    series = print_read(_as_series(read.read))
    reported = print_read(read.read)
    advice = f"write {series} for a series, or {reported} for a property"
    if read.read.startswith(BEFORE):
        advice += f"; for a part of the property before, write reported.before.{name}"
    return f"{fault}; {advice}{previous_advice(read.read, is_second=is_second)}"


def protect_by_default(
    definition: RuleDefinition, positions: Positions, report: Report
) -> tuple[str, ...]:
    """Has a rule with parties protect its readings, results and alarms, and returns a note of that.

    A text with a line `protects` is left as it is. Call this once bare names are resolved.
    """
    if not positions.parties or positions.protected:
        return ()
    try:
        rule = read_definition(definition)
    except LedgerError:  # the check reports that
        return ()
    words = [path for path in _PROTECTED_BY_DEFAULT if rule.protectable(path)]
    if beyond := _on_related_twins(definition):
        fault = f"its parties cannot protect its {' and '.join(beyond)} on a related twin"
        line = print_protected([word for word in words if word not in beyond])
        report.error(positions.first_party, f'{fault}; to do without that, write "protects {line}"')
        return ()
    definition.second.protects[:] = sorted(words)
    if not words:
        return ()
    note = f"It has parties, so it protects its {print_protected(words)}."
    return (f'{note} To change that, write a line such as "protects {NOTHING}".',)


def _on_related_twins(definition: RuleDefinition) -> list[str]:
    """Returns the words that the ledger refuses for a rule, as they reach beyond its own twin."""
    words = []
    related_reads = [
        expression.read for expression in reads_of(definition) if relationship_of(expression.read)
    ]
    if any(own_path(path).startswith(_SERIES) for path in related_reads):
        words.append(READINGS)
    if any(action.set.relationship for action in definition.when.actions):
        words.append(RESULTS)
    return words


def require_protocol(definition: RuleDefinition, protocol: Protocol, height: int) -> None:
    """Raises PROTOCOL_TOO_OLD unless a block of this height can add a rule."""
    unprotected = RuleDefinition()
    unprotected.CopyFrom(definition)
    if definition.second.protects:
        unprotected.second.ClearField("protects")
    try:
        protocol.require(protocol_of_definition(definition), height)
    except LedgerError as error:
        if protocol.has(protocol_of_definition(unprotected), height):
            error.detail += (
                f". Without that, the rule cannot protect its"
                f" {print_protected(definition.second.protects)}. To add it all the same, write"
                f' "protects {NOTHING}" after its parties'
            )
        raise

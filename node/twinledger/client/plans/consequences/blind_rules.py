"""Stops a write after which a rule would read a private series, whose samples it never sees."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.plans.consequences.cache import UNCHECKED, escape_untrusted
from twinledger.client.reading.best_effort import abbreviated_list
from twinledger.client.sending.trusted import has_private_series, trusted_answers
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.consent import current_consent
from twinledger.system.warning import warn
from twinledger.v1 import write_terms_pb2 as pb
from twinledger.v1.operation_pb2 import CreateTwin

_EXAMINED: Final = ("bind_series", "set_private_model", "accept_rule", "add_rule")
_PARTIAL: Final = "There are too many twins to tell of each whether a rule reads a private series."


async def examine(
    session: Session, operations: Sequence[Operation], timeout_seconds: float | None
) -> tuple[list[Finding], LedgerError | None]:
    """Returns a transaction's findings, and the error that stops it unless that is confirmed."""
    if not await has_private_series(session):
        return [], None
    # Any other operation may hold a private value.
    created = (
        operation.create_twin for operation in operations if operation.HasField("create_twin")
    )
    examined = [_creation(twin.twin_id, twin.model) for twin in created]
    examined += [operation for operation in operations if operation.WhichOneof("kind") in _EXAMINED]
    answer = await _ask(session, examined, timeout_seconds)
    error = _error(answer.rules) if answer.rules and not current_consent().ignore_rules else None
    return _notes(answer), error


async def of_bindings(
    session: Session,
    bindings: Sequence[Operation],
    new: Mapping[str, str],
    timeout_seconds: float | None,
) -> dict[tuple[str, str], LedgerError]:
    """Returns the error for each bound series that a rule reads. `new` has future twins' models."""
    twin_ids = sorted({binding.bind_series.twin_id for binding in bindings} & new.keys())
    bindings = [*(_creation(twin_id, new[twin_id]) for twin_id in twin_ids), *bindings]
    answer = await _ask(session, bindings, timeout_seconds)
    warn(_notes(answer), may_raise=False)
    rules = () if current_consent().ignore_rules else answer.rules
    series = [(bindings[rule.operation].bind_series.twin_id, rule.series) for rule in rules]
    return dict.fromkeys(series, _error(rules))


def _creation(twin_id: str, model: str) -> Operation:
    return Operation(create_twin=CreateTwin(twin_id=twin_id, model=model))


async def _ask(
    session: Session, operations: Iterable[Operation], timeout_seconds: float | None
) -> pb.FindBlindRulesResponse:
    request = pb.FindBlindRulesRequest(
        operations=[operation.SerializeToString() for operation in operations]
    )
    answers = await trusted_answers(
        session,
        lambda node, left: node.segments.FindBlindRules(request, timeout=left),
        pb.FindBlindRulesResponse.SerializeToString,
        timeout_seconds,
        members=session.nodes.needed,  # this answer releases no sample
    )
    return answers[0]


def _notes(answer: pb.FindBlindRulesResponse) -> list[Finding]:
    return [Finding(UNCHECKED, _PARTIAL, Weight.NOTE)] if answer.is_partial else []


def _error(rules: Collection[pb.BlindRule]) -> LedgerError:
    series: dict[str, set[str]] = {}
    for blind_rule in rules:
        series.setdefault(escape_untrusted(blind_rule.rule), set()).add(blind_rule.series)
    detail = "; ".join(f"{rule} reads {abbreviated_list(series[rule])}" for rule in sorted(series))
    return LedgerError(Code.RULE_READS_SERIES, detail)

"""The slowest blocks that rules of the second edition can cause, for `scripts/bench rules`.

Each case prepares a chain of two members under protocol 2, and returns its endless transactions.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from scripts.benchmark.chain import ADMIN, Chain, admin_of, member
from scripts.benchmark.hostile.filling import append, extending, ground_now, many, recording, signed
from twinledger.client import operations as op
from twinledger.client.rule_text import parse_rule
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.consortium.governance.plan import plan_hash
from twinledger.core.execution.transaction import parse
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.ledger.transaction import Signer
from twinledger.core.twins.operations.rules import ACCEPTED_MAX
from twinledger.core.twins.rules.binding import FAMILY_RULES_MAX
from twinledger.v1.model_pb2 import Model
from twinledger.v1.operation_pb2 import MigrateTwin, Operation
from twinledger.v1.telemetry_pb2 import Batch, Record

MEMBERS: Final = (member("utility"), member("maker", "127.0.0.1:3", "127.0.0.1:4"))
AUTHORS: Final = (ADMIN, admin_of("maker"))
Transactions = Callable[[int], Sequence[Operation]]

_LABEL: Final = "Unit"
_TWINS: Final = 1_200
_LOTS: Final = 8
_BASE: Final = "dtmi:utility:Base;1"
_ANCESTORS: Final = [f"dtmi:utility:P{number};1" for number in range(500)]
_WORK_AT_ONCE: Final = DEFAULT_LIMITS.max_block_work // 4


@dataclass(frozen=True, slots=True)
class Case:
    """A kind of block, and the event or the rejection without which it did something else."""

    prepare: Callable[[Chain], Transactions]
    shows: EventKind | Code
    authors: Sequence[Signer] = (ADMIN,)


def upgrade(chain: Chain) -> None:
    """Has both `MEMBERS` vote for protocol 2."""
    change, ground = ChangeProtocol(2, chain.height + 3), ground_now(chain)
    vote = op.vote(1, plan_hash(ground, change), approve=True)
    for operation, author in zip((op.propose(ground, change), vote), AUTHORS, strict=True):
        append(chain, [signed(chain, [operation], [author], 0)])


def _commit(chain: Chain, operations: Iterable[Operation]) -> None:
    """Appends a transaction for each operation, in blocks that leave room for charges."""
    block, work = list[bytes](), 0
    for number, operation in enumerate(operations):
        block.append(signed(chain, [operation], [ADMIN], number))
        work += parse(block[-1], DEFAULT_LIMITS).work
        if work > _WORK_AT_ONCE:
            append(chain, block)
            block, work = [], 0
    append(chain, block)


def _adopt(chain: Chain, texts: Iterable[str]) -> None:
    """Adds and accepts the rules r0, r1 and so on, given their texts from the scope on."""
    rules = [parse_rule(f"rule r{number} for {text}") for number, text in enumerate(texts)]
    for rule in rules:
        rule.second.SetInParent()
    _commit(chain, [op.add_rule(rule, 1) for rule in rules])
    _commit(chain, [op.accept_rule(f"utility/{rule.name}", 1) for rule in rules])


def _twin(number: int) -> str:
    return f"u{number % _TWINS}"


def _ruled(
    body: str, transactions: Transactions, first: Iterable[Operation] = ()
) -> Callable[[Chain], Transactions]:
    """Gives all twins as many such rules as one model may have, after the first operations."""

    def prepare(chain: Chain) -> Transactions:
        _commit(
            chain, [op.create_twin(_twin(n), model=_LABEL, set={"x": 0}) for n in range(_TWINS)]
        )
        _commit(chain, first)
        _adopt(chain, [f'model "{_LABEL}" {body}'] * ACCEPTED_MAX)
        return transactions

    return prepare


def _any_of(pattern: str, count: int) -> str:
    return " || ".join(pattern.format(number) for number in range(count))


# Samples.


def _samples(values: Sequence[float]) -> Transactions:
    return lambda number: [recording(_twin(number), 0, doubles=values)]


def _late_in_a_run(number: int) -> list[Operation]:
    """Begins a run, and then brings late samples that it covers, which are not even evaluated."""
    hours, count = ((0, 2), 1) if number == 0 else ((1,), 6_000)
    return [recording(_twin(0), hour, doubles=[1.0] * count) for hour in hours]


def _columns(number: int) -> list[Operation]:
    batches = [Batch(series=f"s{n}", times_us=[n], doubles=[0.0]) for n in range(60)]
    return [Operation(record=Record(twin_id=_twin(number), batches=batches))]


def _update(number: int) -> Operation:
    return op.update_twin(_twin(number), set={"x": 1})


def _one_sample(number: int) -> Operation:
    return recording(_twin(number), 0, doubles=[0.0])


# Families and terms.


def _families(version: str, chain: Chain) -> Transactions:
    """Each twin has a largest model of its own, which the rules' models lead to but do not bind."""
    heir, later = (
        "dtmi:utility:Heir;1",
        [a.replace(";1", version) for a in _ANCESTORS[-FAMILY_RULES_MAX:]],
    )
    feeds: Any = {"name": "feeds", "relationship": {}}
    largest = Model(id=heir, dtdl_version=3, extends=_ANCESTORS, contents=[feeds])
    _commit(chain, map(extending, [*_ANCESTORS, *later]))
    _commit(chain, [op.register_model(largest)])
    models = [f"dtmi:utility:M{number};1" for number in range(_TWINS)]
    _commit(chain, [extending(model, heir) for model in models])
    _commit(chain, [op.create_twin(_twin(n), model=model) for n, model in enumerate(models)])
    _adopt(chain, [f'model "{model}" and subtypes require true' for model in later])
    return lambda number: [op.relate(_twin(number), "feeds", _twin(number))]


def _with_terms(chain: Chain, following: int) -> None:
    """Gives all twins as many rules with terms as a family may have."""
    _commit(
        chain, [extending(_BASE), *[op.create_twin(_twin(n), model=_BASE) for n in range(_TWINS)]]
    )
    terms = ["follows the twin"] * following + ["ends only with maker, utility"] * FAMILY_RULES_MAX
    scope = f'model "{_BASE}" and subtypes'
    _adopt(chain, [f"{scope} {each} require true" for each in terms[:FAMILY_RULES_MAX]])


def _transfers(chain: Chain) -> Transactions:
    _with_terms(chain, ACCEPTED_MAX)
    rules = [f"utility/r{number}@1" for number in range(ACCEPTED_MAX)]
    return many(lambda number: op.transfer_twin(_twin(number), "maker", rules=rules), 20)


def _migrations(chain: Chain) -> Transactions:
    _with_terms(chain, 0)
    return many(lambda n: Operation(migrate_twin=MigrateTwin(twin_id=_twin(n), model=_BASE)), 3)


def _acceptances(chain: Chain) -> Transactions:
    """Each transaction empties the cache of rules, and has one twin fill it again."""
    _with_terms(chain, 0)
    again = [op.disable_rule("utility/r0"), op.accept_rule("utility/r0", 1)]
    return lambda number: [*again, op.trigger_rule("utility/r0", _twin(number))]


# Relationships.


def _lots(count: int, parts: int) -> list[Operation]:
    """Returns the operations that make lots of parts without rules."""
    names = [f"p{number}" for number in range(parts)]
    links = [op.relate(_twin(lot), "includes", name) for lot in range(count) for name in names]
    return [*map(op.create_twin, names), *links]


def _recalls(lots: int, number: int) -> list[Operation]:
    return [op.update_twin(_twin(lot), set={"x": number + 1}) for lot in range(lots)]


def _after_deletions(number: int) -> list[Operation]:
    """Removes most of a lot, and then starts so many fan-outs that each gets only its page."""
    if number == 0:
        return [op.unrelate(_twin(n % _LOTS), "includes", f"p{n}") for n in range(800)]
    return _recalls(_LOTS, number)


def _after_writes(number: int) -> list[Operation]:
    if number < _LOTS:
        return [op.create_twin(f"wide-{number}", set={f"a{n}": 0 for n in range(800)})]
    return _recalls(_LOTS, number)


def _relinking(number: int) -> list[Operation]:
    return [each(_twin(number), "feeds", _twin(0)) for each in (op.relate, op.unrelate)]


def _trigger(number: int) -> Operation:
    return op.trigger_rule("utility/r0", _twin(number))


_QUIET: Final = _samples([0.0] * 2_000)
_RECALL: Final = "when x != before.x then set y = 1 on each includes"
_DEEP: Final = "telemetry.s{}" + ".a" * 7
_SAMPLES, _UPDATED = EventKind.SAMPLES_RECORDED, EventKind.TWIN_UPDATED
CASES: Final = {
    "samples": Case(_ruled("require has(telemetry.s)", _QUIET), _SAMPLES),
    "samples in a run": Case(_ruled("when has(telemetry.s) for 1d then raise a", _QUIET), _SAMPLES),
    "previous samples": Case(_ruled("require has(before.telemetry.s) || true", _QUIET), _SAMPLES),
    "late samples in a run": Case(
        _ruled("when telemetry.s > 0 for 1d then raise a", _late_in_a_run), _SAMPLES
    ),
    "columns": Case(_ruled(f"require true || {_any_of('telemetry.s{}', 60)}", _columns), _SAMPLES),
    "series that are not read": Case(
        _ruled(f"require true || {_any_of(_DEEP, 400)}", many(_one_sample, 1)), _SAMPLES
    ),
    "flapping": Case(
        _ruled("when telemetry.s > 0 then raise a", _samples([0.0, 1.0] * 16)), EventKind.RULE_FIRED
    ),
    "flapping in the dead time": Case(
        _ruled(
            "when telemetry.s > 0 at most once in 1d then raise a", _samples([0.0, 1.0] * 1_000)
        ),
        EventKind.RULE_FIRED,
    ),
    "watch records": Case(_ruled("when true for 1d then raise a", many(_update, 50)), _UPDATED),
    "silent paths": Case(
        _ruled(
            f"when {_any_of('silent(a{})', 8).replace('||', '&&')} for 1d then raise a",
            many(lambda _: _update(0), 1),
        ),
        _UPDATED,
    ),
    "smallest of the second edition": Case(
        _ruled("when false then raise a", many(_update, 500)), _UPDATED
    ),
    "related twins": Case(
        _ruled(
            f"require {_any_of('has(related(r{}).y)', 100)} || true",
            many(lambda _: _update(0), 1),
            [op.relate(_twin(0), f"r{number}", _twin(number)) for number in range(100)],
        ),
        _UPDATED,
    ),
    "relationships that are not read": Case(
        _ruled(
            f"follows the twin require true || {_any_of('related(r{}).y', 450)}",
            lambda number: [each for n in range(100) for each in _relinking(100 * number + n)],
        ),
        EventKind.UNRELATED,
    ),
    "families of other models": Case(partial(_families, "x;1"), EventKind.RELATED),
    "families of later versions": Case(partial(_families, ";2"), EventKind.RELATED),
    "acceptances of families": Case(_acceptances, Code.RULE_NOT_DUE, AUTHORS),
    "fan-outs": Case(_ruled(_RECALL, partial(_recalls, 1), _lots(1, 500)), EventKind.RULE_FIRED),
    "fan-outs after deletions": Case(
        _ruled(_RECALL, _after_deletions, _lots(_LOTS, 1_000)), EventKind.RULE_FIRED
    ),
    "fan-outs after writes": Case(_ruled(_RECALL, _after_writes), EventKind.RULE_FIRED),
    "triggers": Case(
        _ruled("when now > timestamp(0) then raise a", many(_trigger)), EventKind.RULE_FIRED
    ),
    "triggers that are not due": Case(
        _ruled("when x > 0 for 1d then raise a", many(_trigger, 500)), Code.RULE_NOT_DUE
    ),
    "transfers": Case(_transfers, EventKind.TWIN_TRANSFERRED, AUTHORS),
    "migrations": Case(_migrations, EventKind.EVENT_RAISED),
    "notices": Case(
        _ruled("follows the twin require !has(related(feeds).y)", _relinking),
        EventKind.EVENT_RAISED,
    ),
    "closed alarms": Case(
        _ruled("require true", many(lambda n: op.close_alarm(_twin(n), "a", 1, "r" * 400))),
        EventKind.ALARM_CLOSED,
    ),
}

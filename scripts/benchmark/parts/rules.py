"""The price of a rule that does not act, and the slowest blocks that rules can cause.

    scripts/bench rules

For the price, one block is executed with and without a rule, in turns. For the price of a sample,
a rule of the second edition takes turns with one of the first, which sees only the last sample.
A slowest block has more transactions than its work allows, so it ends at the limit:
`max_block_work`, and at most half as much for the last one's rules. A unit of work stands for 1 us.
"""

import tempfile
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from functools import cache
from itertools import product
from pathlib import Path
from statistics import median
from typing import Any, Final

import click

from scripts.benchmark.chain import TIME_US, Chain
from scripts.benchmark.hostile import filling, second_edition
from scripts.benchmark.hostile.expressions import EXPRESSIONS, PROPERTIES
from scripts.benchmark.parts.updates import NextBlock, append, use_newest_protocol
from twinledger.client import operations as op
from twinledger.client.rule_text import parse_rule
from twinledger.compiled import FORM
from twinledger.core.consortium.members import Member
from twinledger.core.execution.results import Execution
from twinledger.core.ledger.limits import DEFAULT_LIMITS, HOUR_US
from twinledger.core.ledger.receipt import EventKind, Receipt
from twinledger.core.twins.rules.expressions import MAX_DEPTH, MAX_NODES, Node
from twinledger.core.twins.rules.printing import print_expression
from twinledger.v1.rule_pb2 import RuleDefinition

GOAL_US: Final = 5
BLOCK_LIMIT_US: Final = DEFAULT_LIMITS.max_block_work * 3 // 2
_TWINS: Final = 50
UPDATES: Final = 1_000
_RULE_BYTES_PER_BLOCK: Final = 40_000
_OPERATIONS_PER_BLOCK: Final = 100
_QUIET: Final = (
    "when flow < 0 then raise low",
    "require flow >= 0",
    "when flow > limit then raise high",
)
SAMPLE_GOAL_US: Final = 1
_BATCHES: Final = {1: 50, 10: 50, 1_000: 4}
"""The samples of a batch, and the batches of a block."""
_WHEN, _REQUIRE = "when telemetry.flow < 0 then raise low", "require telemetry.flow >= 0"
_QUIET_SAMPLES: Final = {
    f"edition 2 {_WHEN}": _WHEN,
    f"edition 2 {_REQUIRE}": _REQUIRE,
    "require telemetry.flow >= before.telemetry.flow": _REQUIRE,
    "when telemetry.flow < before.telemetry.flow then raise low": _WHEN,
    "when telemetry.flow < 0 for 10m then raise low": _WHEN,
    "when silent(telemetry.flow) for 1h then raise low": _WHEN,
}
"""Rules of the second edition, each with the rule of the first that it is compared with."""


@dataclass(frozen=True, slots=True)
class Case:
    """A block of updates that rules make slow, and what each update must do to count.

    Attributes:
        rules: The rules of a twin, as text after the scope.
        properties: The twin's properties beside `x`, which the updates count up.
        twins: The twins that take turns. Each has rules of its own, which must be decoded.
        fired: The firings of two updates of a twin together; a `when` acts on every other one.
        failed: The failures of those two.
        out_of_steps: Whether each update is rejected, after all the steps of an evaluation.
    """

    rules: Sequence[str]
    properties: Mapping[str, Any] = field(default_factory=dict)
    twins: int = 1
    fired: int = 0
    failed: int = 0
    out_of_steps: bool = False


def _listed(pattern: str, count: int) -> str:
    return ", ".join(pattern.format(number) for number in range(count))


def _out_of_steps(node: Node) -> Case:
    values = {p.partition("/")[2]: PROPERTIES[p] for p in node.paths if p in PROPERTIES}
    return Case([f"require {print_expression(node.to_message())}"], values, out_of_steps=True)


_ACTING: Final = "when x % 2 == 1 then "
_DEEPEST: Final = "abs(" * (MAX_DEPTH - 3) + "x" + ")" * (MAX_DEPTH - 3) + " >= 0"
CASES: Final = {
    "widest": Case([f"require size([{_listed('[]', MAX_NODES - 4)}]) > 0"] * 16, twins=4),
    "deepest": Case([f"require {' && '.join([_DEEPEST] * 31)}"] * 16, twins=4),
    "most paths": Case(
        [f"require {' || '.join(f'a{n}' for n in range(800))} || true"] * 16, twins=4
    ),
    "smallest": Case(["require true"] * 16),
    "smallest, all different": Case(["require true"] * 16, twins=400),
    "densest value": Case(["require has(reported.v)"] * 16, {"v": [{}] * 10_000}),
    "copies of a value": Case([_ACTING + "set w = v"] * 2, {"v": [None] * 2_000}, fired=2),
    "events": Case([_ACTING + "raise a " * 8] * 16, fired=16),
    "properties": Case([_ACTING + f"set {_listed('a{} = x', 32)} " * 8] * 2, fired=2),
    "new twins": Case([_ACTING + 'create "Order" related by concerns ' * 8] * 4, fired=4),
    "derived properties": Case([f"derive a{number} = x" for number in range(16)], fired=32),
    "failures": Case(["derive a = x / 0"] * 16, failed=32),
    **{f"steps: {name}": _out_of_steps(node) for name, node in EXPRESSIONS.items()},
}
_NAMES: Final = [*CASES, *second_edition.CASES]


@contextmanager
def _new_chain(members: Sequence[Member] = ()) -> Iterator[Chain]:
    with (
        tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder,
        closing(Chain.create(Path(folder) / "data", members=members)) as chain,
    ):
        yield chain


def _populate(chain: Chain, models: Mapping[str, str], values: Mapping[str, Any]) -> None:
    append(chain, [op.create_twin(twin, model=model, set=values) for twin, model in models.items()])


def _adopt(chain: Chain, labels: Sequence[str], bodies: Sequence[str]) -> None:
    """Adds and accepts these rules for each label, in blocks that their work fits."""
    operations, size = [], 0
    for label, (number, body) in product(labels, enumerate(bodies)):
        rule = RuleDefinition(name=f"{label}-{number}", model=label)
        rule.MergeFrom(_parsed(body))
        operations += [op.add_rule(rule, 1), op.accept_rule(f"utility/{rule.name}", 1)]
        size += rule.ByteSize()
        if size > _RULE_BYTES_PER_BLOCK or len(operations) >= _OPERATIONS_PER_BLOCK:
            append(chain, operations)
            operations, size = [], 0
    append(chain, operations)


@cache
def _parsed(body: str) -> RuleDefinition:
    """Returns a rule without its name and scope."""
    rule = parse_rule(f'rule any for model "any" {body}')
    rule.ClearField("name")
    rule.ClearField("model")
    return rule


def _print_price(rounds: int) -> None:
    """Gives each rule a chain with the same twins: other ids cost more or less in the tree."""
    ids = [f"pump-{number}" for number in range(_TWINS)]
    updates = [op.update_twin(twin, set={"flow": n / 2}) for n, twin in enumerate(ids)]
    with ExitStack() as chains:
        blocks = []
        for bodies in [[], *[[body] for body in _QUIET]]:
            chain = chains.enter_context(_new_chain())
            _populate(chain, dict.fromkeys(ids, "pump"), {"flow": 0.0, "limit": 95.0})
            _adopt(chain, ["pump"], bodies)
            blocks.append(NextBlock(chain, updates))
        times = [[_quiet_update_us(block) for block in blocks] for _ in range(rounds)]
    click.echo(f"\nThe price of a rule that does not act, {FORM} (goal: under {GOAL_US} us)\n")
    click.echo("| rule | us an update, least | us more | median | us more |\n|---|--:|--:|--:|--:|")
    plain, *ruled = zip(*times, strict=True)
    click.echo(f"| none | {min(plain):.1f} | | {median(plain):.1f} | |")
    for body, each in zip(_QUIET, ruled, strict=True):
        more = median(own - other for own, other in zip(each, plain, strict=True))
        click.echo(
            f"| `{body.partition(' then')[0]}` | {min(each):.1f} | {min(each) - min(plain):.1f} "
            f"| {median(each):.1f} | {more:.1f} |"
        )


def _quiet_update_us(block: NextBlock, updates: int = _TWINS) -> float:
    seconds, done = block.execute()
    if done.refusals or len(done.updates) != updates:
        raise click.ClickException(f"a quiet rule acted or refused: {done.refusals[:1]}")
    return seconds / updates * 1e6


def _print_price_of_samples(rounds: int) -> None:
    """Each twin has had a sample, so that the records of the series and of the rule exist."""
    ids, start_us = [f"pump-{number}" for number in range(_TWINS)], TIME_US // HOUR_US * HOUR_US
    times_us: dict[tuple[str, int], list[float]] = {}
    with ExitStack() as chains:
        blocks = {}
        for body in [_WHEN, _REQUIRE, *_QUIET_SAMPLES]:
            chain = chains.enter_context(_new_chain())
            use_newest_protocol(chain)
            _populate(chain, dict.fromkeys(ids, "pump"), {})
            _adopt(chain, ["pump"], [body])
            append(chain, [op.record(twin, {"flow": [(start_us, 0.0)]}) for twin in ids])
            for size, count in _BATCHES.items():
                samples = {"flow": [(start_us + 1 + n, n / 2) for n in range(size)]}
                blocks[body, size] = NextBlock(chain, [op.record(t, samples) for t in ids[:count]])
        for _, (key, block) in product(range(rounds), blocks.items()):
            times_us.setdefault(key, []).append(_quiet_update_us(block, _BATCHES[key[1]]) / key[1])
    least = {key: min(each) for key, each in times_us.items()}
    click.echo(f"\nThe us of a sample, {FORM} (goal: at most {SAMPLE_GOAL_US} us more)\n")
    click.echo(f"| rule | {' | '.join(f'in batches of {size:,}' for size in _BATCHES)} |")
    click.echo("|---|" + "--:|" * len(_BATCHES))
    for body in [_WHEN, _REQUIRE, *_QUIET_SAMPLES]:
        cells = [f"{least[body, size]:.2f}" for size in _BATCHES]
        if first := _QUIET_SAMPLES.get(body):
            cells = [f"{least[body, size] - least[first, size]:+.2f}" for size in _BATCHES]
        click.echo(f"| `{body.partition(' then')[0]}` | {' | '.join(cells)} |")


def _slowest_block(case: Case) -> tuple[float, Execution]:
    """Returns the least time of a case's block, and its result."""
    with _new_chain() as chain:
        ids = [f"c{number}" for number in range(case.twins)]
        _populate(chain, {twin: twin for twin in ids}, {"x": 0, **case.properties})
        _adopt(chain, ids, case.rules)
        updates = [
            op.update_twin(ids[number % case.twins], set={"x": number // case.twins + 1})
            for number in range(UPDATES)
        ]
        block = NextBlock(chain, updates)
        return min((block.execute() for _ in range(3)), key=lambda run: run[0])


def _require_its_work(case: Case, done: Execution) -> None:
    """Raises unless the block used up its work, and its updates did what the case is about."""
    if not done.left_over:
        raise click.ClickException("the block did not reach its limit")
    receipts = [each for each in map(Receipt.decode, done.receipts) if each.consumed]
    if case.out_of_steps:
        as_expected = sum("steps" in each.detail for each in done.refusals) == len(receipts)
    else:
        kinds = Counter(event.kind for each in receipts[:2] for event in each.events)
        firings = kinds[EventKind.RULE_FIRED], kinds[EventKind.RULE_FAILED]
        as_expected = firings == (case.fired, case.failed) and all(r.committed for r in receipts)
    if not as_expected:
        raise click.ClickException(f"the updates did something else: {done.refusals[:1]}")


def _slowest_second_block(name: str) -> tuple[float, Execution]:
    """Returns the same for a case of the second edition, unless its block did something else."""
    case = second_edition.CASES[name]
    with _new_chain(second_edition.MEMBERS) as chain:
        second_edition.upgrade(chain)
        attack = filling.Attack(name, case.prepare(chain), lambda _: case.authors)
        transactions = filling.full_block(chain, attack)
        seconds, done = filling.timed(chain, transactions, cached=True)
    receipts = [each for each in map(Receipt.decode, done.receipts) if each.consumed]
    outcomes = {event.kind.value for each in receipts for event in each.events}
    refusals = {each.code for each in done.refusals}
    if case.shows.value not in outcomes | refusals or refusals - {case.shows.value}:
        raise click.ClickException(f"{name} did something else: {done.refusals[:1]}")
    if _work(done) < DEFAULT_LIMITS.max_block_work * 0.9:
        raise click.ClickException(f"{name} did not reach its limit")
    return seconds, done


def _work(done: Execution) -> int:
    return sum(each.own + each.rules for each in done.work)


def _print_slowest_blocks(names: Sequence[str]) -> None:
    click.echo(f"\nThe slowest blocks (their limit says {BLOCK_LIMIT_US // 1000} ms)\n")
    click.echo("| rules | transactions | ms | of the limit | us a unit |\n|---|--:|--:|--:|--:|")
    for name in names:
        if name in CASES:
            seconds, done = _slowest_block(CASES[name])
            _require_its_work(CASES[name], done)
        else:
            seconds, done = _slowest_second_block(name)
        us = seconds * 1e6
        figures = f"{us / 1000:.0f} | {us / BLOCK_LIMIT_US:.0%} | {us / _work(done):.2f}"
        click.echo(f"| {name} | {len(done.consumed)} | {figures} |")


@click.command()
@click.option("--rounds", type=click.IntRange(0), default=1_000, help="Blocks for each price.")
@click.option("--only", type=click.Choice(_NAMES), metavar="CASE", multiple=True)
def main(rounds: int, only: tuple[str, ...]) -> None:
    """Prints what a quiet rule adds to an update, and the time of the slowest blocks with rules."""
    if rounds:
        _print_price(rounds)
        _print_price_of_samples(max(1, rounds // 5))
    _print_slowest_blocks(only or _NAMES)

"""The price of a rule that does not act, and the slowest blocks that rules can cause.

    scripts/bench rules

The price is measured as that of a model is. A slowest block has more updates of one twin than its
work allows, so it ends at the limit: `max_block_work`, and half as much for the last one's rules.
"""

import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import click

from scripts.benchmark.chain import Chain
from scripts.benchmark.hostile.expressions import EXPRESSIONS, PROPERTIES
from scripts.benchmark.parts.updates import NextBlock, append, update_us
from twinledger.client import operations as op
from twinledger.compiled import FORM
from twinledger.ledger.limits import DEFAULT_LIMITS
from twinledger.ledger.receipt import Receipt
from twinledger.rule_text import parse_rule
from twinledger.twins.rules.printing import print_expression

GOAL_US: Final = 5
BLOCK_LIMIT_US: Final = DEFAULT_LIMITS.max_block_work * 3 // 2
_TWINS: Final = 50
_UPDATES: Final = 1_000
_QUIET: Final = {
    "`when flow < 0`": "when flow < 0 then raise low",
    "`require flow >= 0`": "require flow >= 0",
    "`when flow > 90 && flow > limit`": "when flow > 90 && flow > limit then raise high",
}


@dataclass(frozen=True, slots=True)
class _Case:
    """The rules of one twin, as text after the scope, and its properties beside `x`."""

    rules: Sequence[str]
    properties: Mapping[str, Any] = field(default_factory=dict)


def _listed(pattern: str, count: int) -> str:
    return ", ".join(pattern.format(number) for number in range(count))


def _cases() -> Iterator[tuple[str, _Case]]:
    acting = "when x % 2 == 1 then "
    yield "widest rules", _Case([f"require true || [{_listed('[]', 990)}] == 1"] * 16)
    yield "most paths", _Case([f"require true || [{_listed('a{}', 700)}] == 1"] * 16)
    yield "smallest rules", _Case(["require true"] * 16)
    yield "densest value", _Case(["require has(reported.v)"] * 16, {"v": [{}] * 30_000})
    yield "copies of a value", _Case([acting + "set w = v"] * 2, {"v": [None] * 2_000})
    yield "events", _Case([acting + "raise a " * 8] * 16)
    yield "properties", _Case([acting + f"set {_listed('a{} = x', 32)} " * 8] * 2)
    yield "new twins", _Case([acting + 'create "Order" related by concerns ' * 8] * 4)
    yield "derived properties", _Case([f"derive a{number} = x" for number in range(16)])
    yield "failures", _Case(["derive a = x / 0"] * 16)
    for name, node in EXPRESSIONS.items():
        values = {p.partition("/")[2]: PROPERTIES[p] for p in node.paths if p in PROPERTIES}
        yield f"steps: {name}", _Case([f"require {print_expression(node.to_message())}"], values)


@contextmanager
def _new_chain() -> Iterator[Chain]:
    with (
        tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder,
        closing(Chain.create(Path(folder) / "data")) as chain,
    ):
        yield chain


def _adopt(chain: Chain, label: str, bodies: Sequence[str]) -> None:
    for number, body in enumerate(bodies):
        rule = parse_rule(f'rule {label}-{number} for model "{label}" {body}')
        append(chain, [op.add_rule(rule, 1), op.accept_rule(f"utility/{rule.name}", 1)])


def _print_price() -> None:
    with _new_chain() as chain:
        for group, bodies in enumerate([[], *[[body] for body in _QUIET.values()]]):
            label, values = f"g{group}", {"flow": 0.0, "limit": 95.0}
            ids = [f"{group}-{number}" for number in range(_TWINS)]
            append(chain, [op.create_twin(each, model=label, set=values) for each in ids])
            _adopt(chain, label, bodies)
        plain, *ruled = update_us(chain, range(len(_QUIET) + 1), _TWINS)
    click.echo(f"\nThe price of a rule that does not act, {FORM} (goal: under {GOAL_US} us)\n")
    click.echo("| rule | us an update | us more |\n|---|--:|--:|")
    click.echo(f"| none | {plain:.1f} | |")
    for name, each in zip(_QUIET, ruled, strict=True):
        click.echo(f"| {name} | {each:.1f} | {each - plain:.1f} |")


def _print_slowest_blocks() -> None:
    click.echo(f"\nThe slowest blocks (their limit says {BLOCK_LIMIT_US // 1000} ms)\n")
    click.echo("| rules | transactions executed | rejected | ms | of the limit |")
    click.echo("|---|--:|--:|--:|--:|")
    with _new_chain() as chain:
        for number, (name, case) in enumerate(_cases()):
            twin = f"c{number}"
            append(chain, [op.create_twin(twin, model=twin, set={"x": 0, **case.properties})])
            _adopt(chain, twin, case.rules)
            updates = [op.update_twin(twin, set={"x": x + 1}) for x in range(_UPDATES)]
            block = NextBlock(chain, updates)
            seconds, done = min((block.execute() for _ in range(2)), key=lambda run: run[0])
            executed = [each for each in map(Receipt.decode, done.receipts) if each.consumed]
            rejected = sum(not each.committed for each in executed)
            click.echo(
                f"| {name} | {len(executed)} | {rejected} | {seconds * 1000:.0f} "
                f"| {seconds * 1e6 / BLOCK_LIMIT_US:.0%} |"
            )


@click.command()
def main() -> None:
    """Prints what a quiet rule adds to an update, and the time of the slowest blocks with rules."""
    _print_price()
    _print_slowest_blocks()

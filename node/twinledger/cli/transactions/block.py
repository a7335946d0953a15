"""`twinledger block`: read blocks."""

from collections.abc import Iterable, Iterator
from typing import Any

import click

from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.options import full_option
from twinledger.cli.shell.output import fields_text, table_text, time_text
from twinledger.cli.shell.rendering import operations_text, outcome_text
from twinledger.client import Block, Ledger, Operation
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import record_to_json, to_json
from twinledger.core.ledger.untrusted import printable
from twinledger.core.twins.effects import EffectRecord

_HEAD = "head"


@click.group("block", cls=ExampledGroup, example="twinledger block get 12 --devnet D")
def block_commands() -> None:
    """Reads blocks: the numbered batches in which the ledger records transactions."""


@block_commands.command(
    example="""
twinledger block get 12 --devnet D
twinledger block get head --json --devnet D
"""
)
@click.argument("height", metavar="HEIGHT|head")
@full_option
@connection_options
def get(height: str, full: bool, connection: Connection) -> Answer:
    """Shows a block and its transactions.

    HEIGHT is the block's number; block 0 founded the ledger. `head` stands for the newest block.
    """
    if height != _HEAD and not height.isdecimal():
        raise LedgerError(Code.BAD_REQUEST, f"give a block's number or `head`, not {height!r}")

    async def work(ledger: Ledger) -> Block:
        return await ledger.block((await ledger.head()).height if height == _HEAD else int(height))

    block = connection.run(work)
    transactions = [_transaction(block, index) for index in range(len(block.transactions))]
    extra = {"hash": block.header_hash, "kind": block.kind, "transactions": transactions}
    return Answer(record_to_json(block.header) | extra, _block_lines(block, transactions, full))


def _block_lines(block: Block, transactions: list[dict[str, Any]], full: bool) -> Iterator[str]:
    yield fields_text(
        [
            ("height", block.height),
            ("hash", block.header_hash.hex()),
            *([("kind", block.kind)] if block.kind else []),
            ("term", block.header.term),
            ("time", time_text(block.header.time_us)),
            ("parent", block.header.parent_hash.hex()),
            ("state root", block.header.state_root.hex()),
        ]
    )
    if transactions:
        rows = []
        for transaction in transactions:
            rows += [_row(transaction, full), *_effect_rows(transaction, full)]
        yield ""
        yield table_text(("INDEX", "TRANSACTION", "OUTCOME", "OPERATIONS"), rows)


def _transaction(block: Block, index: int) -> dict[str, Any]:
    """Returns a transaction's content and outcome; only its raw bytes if it cannot be decoded."""
    raw = block.transactions[index]
    refusal = block.refusal(index)
    content: dict[str, Any] = {"transaction_id": None, "raw": raw}
    if (decoded := block.body(index)) and _has_json(decoded[1].operations):
        transaction_id, body = decoded
        content = {
            "transaction_id": transaction_id.hex(),
            "authors": [author.identity for author in body.authors],
            "expires_at_us": body.expires_at_us,
            "operations": list(body.operations),
        }
    return {
        "index": index,
        **content,
        "outcome": block.receipts[index].outcome,
        "code": refusal.code if refusal else None,
        "failed_operation": refusal.failed_operation if refusal else None,
        "firings": _firings(block, index),
        **({"approvals": approvals} if (approvals := _approvals(block, index)) else {}),
    }


def _approvals(block: Block, index: int) -> list[dict[str, Any]]:
    """Returns the approvals that a transaction executed or tried to, with their operations."""
    effects = [*map(EffectRecord.decode, block.receipts[index].effects)]
    return [
        {
            "number": run.number,
            "executed": run.executed,
            "code": run.code or None,
            "authors": next(
                (effect.authors for effect in effects if effect.approval == run.number), ()
            ),
            "operations": [
                effect.operation() for effect in effects if effect.approval == run.number
            ],
        }
        for run in block.approvals(index)
    ]


def _firings(block: Block, index: int) -> list[dict[str, Any]]:
    """Returns the rules that fired or failed after a transaction, with their operations."""
    effects = {
        record.id: record for record in map(EffectRecord.decode, block.receipts[index].effects)
    }
    return [
        {
            "rule": firing.rule,
            "twin": firing.twin_id,
            "failed": firing.failed,
            "code": firing.code or None,
            "operations": [
                effects[event.effect].operation()
                for event in firing.events
                if event.effect in effects
            ],
        }
        for firing in block.firings(index)
    ]


def _effect_rows(transaction: dict[str, Any], full: bool) -> Iterator[tuple[object, ...]]:
    for run in transaction.get("approvals", ()):
        kind = "APPROVAL_EXECUTED" if run["executed"] else "APPROVAL_DEFERRED"
        cause = f"  approval {run['number']} {','.join(run['authors'])}".rstrip()
        summary = operations_text(run["operations"], full=full)
        yield "", cause, outcome_text(kind, run["code"]), summary
    for firing in transaction["firings"]:
        outcome = outcome_text("RULE_FAILED" if firing["failed"] else "RULE_FIRED", firing["code"])
        cause = printable(f"  {firing['rule']} on {firing['twin']}")
        yield "", cause, outcome, operations_text(firing["operations"], full=full)


def _has_json(operations: Iterable[Operation]) -> bool:
    """Returns whether operations can be printed: a faulty leader can put even NaN into a block."""
    try:
        to_json(list(operations))
    except LedgerError:
        return False
    return True


def _row(transaction: dict[str, Any], full: bool) -> tuple[object, ...]:
    summary = "not a valid transaction"
    if "operations" in transaction:
        summary = operations_text(transaction["operations"], full=full)
    outcome = outcome_text(transaction["outcome"], transaction["code"])
    return transaction["index"], transaction["transaction_id"], outcome, summary

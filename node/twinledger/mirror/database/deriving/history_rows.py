"""Derives the rows of the history tables, except `changes`, from blocks. It is pure."""

from collections import defaultdict
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import WIDEST_LIMITS
from twinledger.core.ledger.names import is_rule_version
from twinledger.core.ledger.receipt import EventKind, Receipt, Refusal, firings, stored_detail
from twinledger.core.ledger.trees.merkle import EMPTY_ROOT
from twinledger.core.ledger.values import from_wire
from twinledger.core.twins.effects import applied_operations
from twinledger.core.twins.operations.registry import observed_at_us, read_operation
from twinledger.core.twins.operations.telemetry import Record
from twinledger.core.twins.rules.records import split_version_name
from twinledger.mirror.database.blocks import Body, CertifiedBlock
from twinledger.mirror.database.deriving import approval_rows
from twinledger.mirror.database.schema import Values
from twinledger.mirror.database.values import NO_VALUE, columns, sample_columns, storable
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.transaction_pb2 import SignedTransaction, TransactionBody


class Update(NamedTuple):
    """A committed operation on a twin, parsed.

    Attributes:
        twin_id: The twin.
        version: The version that it made.
        operation: The operation's typed value.
        origin: Its effective time, then the columns of its source.
    """

    twin_id: str
    version: int
    operation: Any
    origin: Values


@dataclass(slots=True)
class HistoryRows:
    """The rows of consecutive blocks, by table."""

    blocks: list[Values] = field(default_factory=list)
    transactions: list[Values] = field(default_factory=list)
    updates: list[Values] = field(default_factory=list)
    samples: list[Values] = field(default_factory=list)
    firings: list[Values] = field(default_factory=list)
    approval_attempts: list[Values] = field(default_factory=list)
    alarms: list[Values] = field(default_factory=list)
    alarm_closings: list[Values] = field(default_factory=list)

    def add(self, block: CertifiedBlock) -> list[Update] | None:
        """Adds a block's rows. Returns its updates, or None if its body was pruned.

        Raises:
            LedgerError: MALFORMED or UNKNOWN_OPERATION, if only a newer version can read it.
        """
        header, body = block.header, block.body
        if body is None and header.transactions_root == EMPTY_ROOT:
            body = Body((), ())
        updates = None
        counts: Values = (None,) * 4
        if body is not None:
            samples_before = len(self.samples)
            updates, rejected = self._add_body(header.height, header.time_us, body)
            samples = len(self.samples) - samples_before
            counts = (len(body.transactions), rejected, len(updates), samples)
        identity = (header.height, header.time_us, header.hash().hex())
        self.blocks.append((*identity, *counts, " ".join(block.certified_by), header.encode()))
        return updates

    def _add_body(self, height: int, time_us: int, body: Body) -> tuple[list[Update], int]:
        if len(body.transactions) != len(body.receipts):
            raise LedgerError(Code.MALFORMED, f"block {height} lacks receipts or transactions")
        refusals: defaultdict[int, list[Refusal]] = defaultdict(list)
        for refused in body.refusals:
            refusals[refused.index].append(refused)
        updates: list[Update] = []
        rejected = 0
        for index, (raw, encoded) in enumerate(zip(body.transactions, body.receipts, strict=True)):
            receipt = Receipt.decode(encoded)
            transaction_id, authors = None, ""
            # One that was not consumed may be any bytes, and may name anybody as its author.
            if receipt.consumed:
                content = TransactionBody.FromString(SignedTransaction.FromString(raw).body)
                transaction_id = receipt.transaction_id.hex()
                authors = " ".join([author.identity for author in content.authors])
                source = (authors, time_us, height, index, transaction_id)
                updates += self._add_updates(content, receipt, source)
                if len(receipt.events) > len(content.operations):
                    self._add_firings(receipt, refusals[index], (height, index), time_us)
                    self.approval_attempts += approval_rows.attempts(
                        receipt, refusals[index], (height, index), time_us
                    )
            refusal = None
            if not receipt.committed:
                rejected += 1
                refusal = next(iter(refusals[index]), None)
            summary = (height, index, transaction_id, authors, receipt.outcome.value)
            self.transactions.append((*summary, raw, encoded, *_refusal_columns(refusal)))
        return updates, rejected

    def _add_updates(self, body: TransactionBody, receipt: Receipt, source: Values) -> list[Update]:
        signers, block_time_us, height, index, _ = source
        updates = []
        for number, event, message, by, effect in applied_operations(
            receipt, body.operations, [signers]
        ):
            if not event.version:  # only twins have versions
                continue
            operation = read_operation(message, WIDEST_LIMITS).value
            authors = " ".join(by)
            observed_us = observed_at_us(message)
            key = (event.subject, event.version)
            path = message.put_content.path if event.kind is EventKind.CONTENT_PUT else None
            row = (*key, event.kind.value, height, index, number, authors, observed_us)
            self.updates.append((*row, block_time_us, path, (effect and effect.approval) or None))
            time_us = block_time_us if observed_us is None else observed_us
            updates.append(Update(*key, operation, (time_us, authors, observed_us, *source[1:])))
            if type(operation) is Record:
                self._add_samples(operation, event.version, height)
            elif event.kind is EventKind.EVENT_RAISED:
                self.alarms.append(_alarm(key, message, authors, source[1:]))
            elif event.kind is EventKind.ALARM_CLOSED:
                closing = (operation.name, operation.through_version, storable(operation.reason))
                self.alarm_closings.append((*key, *closing, authors, observed_us, *source[1:]))
        return updates

    def _add_firings(
        self, receipt: Receipt, refusals: list[Refusal], transaction: Values, time_us: int
    ) -> None:
        self.firings += [
            (
                *(*transaction, firing.position, *split_version_name(firing.rule), firing.twin_id),
                *(firing.failed, len(firing.events), time_us),
                *(stored_detail(firing.code) or None, stored_detail(firing.detail) or None),
                firing.related_id or None,
            )
            for firing in firings(receipt.events, refusals)
        ]

    def _add_samples(self, record: Record, version: int, height: int) -> None:
        twin_id, first = record.twin_id, 0
        for batch in record.batches:
            series = batch.series
            samples = zip(batch.times_us, batch.values, strict=True)
            self.samples += [
                (twin_id, series, time_us, version, position, *sample_columns(value), height)
                for position, (time_us, value) in enumerate(samples, first)
            ]
            first += len(batch.times_us)


def alarms_in(signed: bytes, encoded_receipt: bytes, position: Values) -> list[Values]:
    """Returns a committed transaction's rows of `alarms`, given its time, height and index."""
    receipt = Receipt.decode(encoded_receipt)
    body = TransactionBody.FromString(SignedTransaction.FromString(signed).body)
    signers = [author.identity for author in body.authors]
    source = (*position, receipt.transaction_id.hex())
    return [
        _alarm((event.subject, event.version), message, " ".join(by), source)
        for _, event, message, by, _ in applied_operations(receipt, body.operations, signers)
        if event.kind is EventKind.EVENT_RAISED
    ]


def _alarm(key: Values, message: Operation, authors: str, source: Values) -> Values:
    """Returns the row of an open alarm."""
    event = message.raise_event
    value = columns(from_wire(event.value, WIDEST_LIMITS)) if event.HasField("value") else NO_VALUE
    rule = split_version_name(authors)[0] if is_rule_version(authors) else ""
    return (*key, event.name, rule, *value, authors, observed_at_us(message), *source, False, None)


def _refusal_columns(refusal: Refusal | None) -> Values:
    if refusal is None:
        return None, None, None
    detail = stored_detail(refusal.detail) or None
    return stored_detail(refusal.code), refusal.failed_operation, detail

"""Compares verified proofs with the mirror's tables, and raises PROOF_DIFFERS where they disagree.

A valid proof beside a wrong table would be worse than no proof: the page would say one thing, and
call another thing proven. Whoever has the database's password can change the tables.
"""

import logging
import math
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final, NamedTuple

from prometheus_client import Counter
from sqlalchemy import Row, func, select

from twinledger.client import TwinUpdate
from twinledger.client.internal.writing import batch_values, from_message
from twinledger.core.ledger.canonical import CanonicalValue, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import Receipt, receipts_match
from twinledger.core.ledger.state import decode_leaf
from twinledger.core.ledger.transaction import author_names
from twinledger.core.ledger.trees.merkle import tree_hash
from twinledger.core.proofs import claims
from twinledger.core.proofs.checking.totals import totals_in
from twinledger.core.queries.updates import updates_of
from twinledger.core.twins import state_kinds
from twinledger.core.twins.private.bindings import PRIVATE_SERIES, find_private_series
from twinledger.core.twins.records import Action, Origin, Property, Relationship, Series, TwinRecord
from twinledger.core.twins.series.range_totals import Totals, combined, of_periods
from twinledger.core.twins.series.totals import TotalsKey
from twinledger.mirror.database import schema, values
from twinledger.mirror.reading import chain, twins
from twinledger.mirror.reading.answers import (
    RELATIONSHIP_PREFIX,
    SERIES_PREFIX,
    TwinDetail,
    is_series,
)
from twinledger.mirror.reading.series import corrections
from twinledger.mirror.reading.sql import sample_values
from twinledger.mirror.reading.sql.lookups import Rows, of_series
from twinledger.mirror.reading.sql.old_samples import (
    STORED,
    Need,
    Take,
    moved_figures,
)
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.view import View

DIFFERENCES: Final = Counter(
    "twinledger_mirror_proof_differences", "Proofs that contradicted the tables.", registry=None
)

_logger: Final = logging.getLogger(__name__)
_TRANSACTIONS: Final = schema.transactions.c
_CHANGES: Final = schema.changes.c
_SUM_TOLERANCE: Final = 1e-6
"""Sums of doubles depend on their order. This part of the largest possible sum is tolerated."""


class Leaf(NamedTuple):
    """A property, relationship or series in a form that can be compared.

    Attributes:
        value: Its canonical value; for a relationship its properties, or else null.
        origin: The write that made it.
        span: For a series, the number of its samples, and the times of the first and the last.
    """

    value: bytes
    origin: Origin | None
    span: tuple[int, int, int] | None = None

    @property
    def decoded(self) -> CanonicalValue:
        """Its value."""
        return decode_leaf(self.value)


def require_equal(proven: object, stored: object, subject: str) -> None:
    """Raises PROOF_DIFFERS unless both are equal. Neither is named: one may be hidden."""
    if proven != stored:
        raise difference(subject)


def difference(subject: str) -> LedgerError:
    """Logs and counts PROOF_DIFFERS, and returns it."""
    error = LedgerError(Code.PROOF_DIFFERS, subject)
    _logger.error("%s", error)
    DIFFERENCES.inc()
    return error


def header_at(view: View, height: int) -> BlockHeader:
    """Returns a block's header, after comparing it with the other columns of its row."""
    block = chain.block(view, height)
    derived = (block.header.time_us, block.header.hash())
    require_equal(derived, (block.time_us, block.hash), f"the time or hash of block {height}")
    return block.header


def require_header(block: claims.BlockProof, header: BlockHeader) -> None:
    """Compares a claim's block with the mirror's."""
    require_equal(block.header, header.encode(), f"the header of block {header.height}")


def require_header_alone(claim: claims.TransactionsClaim, header: BlockHeader) -> None:
    """Compares the claim of a header, and makes sure that it discloses no transaction."""
    (block,) = claim.blocks
    require_header(block.block, header)
    require_equal(block.transactions, (), f"it has more than the header of block {header.height}")


def require_block(header: BlockHeader, rows: Sequence[Row[Any]], claim: claims.BlockClaim) -> None:
    """Compares a whole block with its rows of `transactions`."""
    require_header(claim.block, header)
    require_equal(len(claim.transactions), len(rows), f"the size of block {header.height}")
    for signed, receipt, row in zip(claim.transactions, claim.receipts, rows, strict=True):
        _require_transaction(signed, receipt, row)


def require_outcome(header: BlockHeader, row: Row[Any], claim: claims.TransactionClaim) -> None:
    """Compares a transaction with its row."""
    require_header(claim.block, header)
    _require_transaction(claim.transaction, claim.receipt, row)


def require_effect(header: BlockHeader, row: Row[Any], claim: claims.TransactionsClaim) -> None:
    """Compares a transaction with its row, and makes sure that one effect is disclosed with it."""
    (block,) = claim.blocks
    require_header(block.block, header)
    effects = [len(transaction.effects) for transaction in block.transactions]
    require_equal(effects, [1], f"an effect in block {header.height}")
    _require_transaction(block.transactions[0].transaction, block.transactions[0].receipt, row)


def _require_transaction(signed: bytes, raw_receipt: bytes, row: Row[Any]) -> None:
    subject = f"transaction {row.transaction_index} of block {row.height}"
    receipt = Receipt.decode(raw_receipt)
    stored = (row.signed, row.outcome)
    require_equal((signed, receipt.outcome), stored, subject)
    # A proof may have only the leaf, whose ids pin the stored effects.
    require_equal(True, receipts_match([row.receipt], tree_hash([receipt.leaf()])), subject)
    if receipt.consumed:  # otherwise the bytes may be anything
        proven = (receipt.transaction_id.hex(), " ".join(author_names(signed)))
        require_equal(proven, (row.transaction_id, row.authors), subject)


def transactions_of(view: View, height: int) -> Sequence[Row[Any]]:
    """Returns a block's rows of `transactions`, in order."""
    query = select(schema.transactions).where(_TRANSACTIONS.height == height)
    return view.rows(query.order_by(_TRANSACTIONS.transaction_index))


# Single values.


def proven_leaf(twin_id: str, leaf: claims.DisclosedLeaf) -> Leaf:
    """Returns a proof's leaf in the form that can be compared."""
    content = state_kinds.twin_content(twin_id, [(leaf.key, leaf.record)])
    (part,) = (part for parts in content.values() for part in parts)
    if isinstance(part, Series):
        return Leaf(encode(part.value), part.origin, (part.count, part.earliest_us, part.latest_us))
    if isinstance(part, Relationship):
        return Leaf(encode(link_value(part.properties)), part.origin)
    return Leaf(encode(part.value if isinstance(part, Property) else None), part.origin)


def link_value(properties: Mapping[str, CanonicalValue] | None) -> CanonicalValue:
    """Returns a relationship's properties as the value of its `Leaf`."""
    return {**properties} if properties else None


def current_leaf(view: View, twin_id: str, key: str) -> Leaf | None:
    """Returns what the state tables have at a key of a twin."""
    section, _, path = key.partition("/")
    kind = state_kinds.twin_leaf_kind(key.encode(), Code.BAD_REQUEST)
    if kind is state_kinds.RELATIONSHIP:
        name, _, target_id = path.partition("/")
        query = select(schema.relationships).filter_by(
            source_id=twin_id, name=name, target_id=target_id
        )
    elif kind is state_kinds.SERIES:
        query = select(schema.series).filter_by(twin_id=twin_id, name=path)
    else:
        query = select(schema.properties).filter_by(twin_id=twin_id, section=section, path=path)
    row = view.row(query)
    if row is None:
        return None
    if kind is state_kinds.RELATIONSHIP:
        return Leaf(encode(values.sample_of(None, row.properties)), values.origin_of(row))
    count = row._mapping.get("count")  # noqa: SLF001 - public; `row.count` is a tuple's method
    span = None if count is None else (count, row.earliest_us, row.latest_us)
    return Leaf(encode(_value_in(row, key)), values.origin_of(row), span)


def changed_leaf(change: Row[Any]) -> Leaf | None:
    """Returns what a row of `changes` says; raises PRUNED if the mirror does not know the value."""
    if change.removed:
        return None
    if change.key.startswith(RELATIONSHIP_PREFIX):
        return Leaf(encode(values.sample_of(None, change.json)), values.origin_of(change))
    if change.json is None:
        raise LedgerError(Code.PRUNED, "the mirror lacks the blocks from which that value follows")
    return Leaf(encode(_value_in(change, change.key)), values.origin_of(change))


def require_sample(row: Row[Any], series: Leaf, subject: str) -> None:
    """Compares the last row of `samples` with its series."""
    agrees = same(values.sample_of(row.number, row.json), series.decoded)
    require_equal(True, agrees, f"the last sample of {subject}")


def _value_in(row: Row[Any], key: str) -> CanonicalValue:
    """Returns a row's value, after making sure that filters and charts see the same one."""
    value = values.value_of(row.json)
    require_equal(tuple(values.columns(value)), (row.type, row.number, row.text, row.json), key)
    return value


def version_of(view: View, twin_id: str, key: str) -> int | None:
    """Returns the version that wrote a key's current value; None if the mirror does not know."""
    if is_series(key):
        rows = Rows.logged(view, key, Need(twin_id, take=Take.LAST))
        corrected = sample_values.corrected_version(view, rows.table)
        versions = rows.of(twin_id, func.coalesce(corrected, rows.table.c.version))
        version: int | None = view.scalar(
            versions.order_by(*(column.desc() for column in rows.order())).limit(1)
        )
        return version
    changes = select(schema.changes).filter_by(twin_id=twin_id, key=key)
    last = view.row(changes.order_by(_CHANGES.version.desc()).limit(1))
    return None if last is None or last.copied_at_height is not None else last.version


# Updates.


def update_row(view: View, twin_id: str, version: int) -> Row[Any] | None:
    """Returns an update's transaction with `twin_id`, `version` and `update_authors`, or None."""
    updates = schema.updates.c
    row: Row[Any] | None = view.row(
        select(schema.transactions, updates.twin_id, updates.version)
        .add_columns(updates.authors.label("update_authors"))
        .where(updates.twin_id == twin_id, updates.version == version)
        .where(updates.height == _TRANSACTIONS.height)
        .where(updates.transaction_index == _TRANSACTIONS.transaction_index)
    )
    return row


def signed_update(view: View, row: Row[Any]) -> TwinUpdate:
    """Returns the update of an `update_row` from the bytes that a proof will vouch for."""
    header = chain.block(view, row.height).header
    subject = f"{row.twin_id}, version {row.version}"
    messages = [
        update
        for update in updates_of(header, [row.signed], [row.receipt])
        if (update.twin_id, update.version) == (row.twin_id, row.version)
    ]
    authors = [" ".join(update.origin.authors) for update in messages]
    require_equal(authors, [row.update_authors], subject)
    messages[0].origin.cursor.index = row.transaction_index
    return TwinUpdate.from_message(messages[0])


def incremented(update: TwinUpdate) -> set[str]:
    """Returns the keys to which an update adds an amount."""
    return {f"{c.section}/{c.path}" for c in update.changes if c.action is Action.INCREMENT}


def require_derived(view: View, update: TwinUpdate) -> None:
    """Compares an update with the rows of `changes`, `samples` and `corrections` that it gave."""
    subject = f"{update.twin_id}, version {update.version}"
    for key, change in {f"{c.section}/{c.path}": c for c in update.changes}.items():
        query = select(schema.changes).filter_by(
            twin_id=update.twin_id, key=key, version=update.version
        )
        row = view.row(query)
        if change.action is Action.SET:
            agrees = row is not None and row.json and same(change.value, _value_in(row, key))
            require_equal((bool(agrees), update.origin), (True, row and values.origin_of(row)), key)
    if update.kind == "correct_samples":
        _require_correction(view, update, subject)
        return
    versions = range(update.version, update.version + 1)
    for series, samples in recorded(update).items():
        samples.sort(key=lambda sample: sample[0])
        first_us, _ = samples[0]
        last_us, _ = samples[-1]
        times = first_us, last_us + 1
        need = Need(update.twin_id, times, series=series, versions=versions)
        table = sample_values.at_version(view, "derived", need, update.version)
        rows = view.rows(
            select(table)
            .where(of_series(update.twin_id, series, table), table.c.version == update.version)
            .where(table.c.time_us.between(first_us, last_us))
            .order_by(table.c.time_us, table.c.position)
        )
        stored = [(row.time_us, values.sample_of(row.number, row.json)) for row in rows]
        agrees = len(stored) == len(samples) and all(
            time_us == stored_us and same(value, stored_value)
            for (time_us, value), (stored_us, stored_value) in zip(samples, stored, strict=True)
        )
        require_equal(True, agrees, f"the samples of {series} in {subject}")


def _require_correction(view: View, update: TwinUpdate, subject: str) -> None:
    signed = update.operation.correct_samples
    query = select(schema.corrections).filter_by(twin_id=update.twin_id, version=update.version)
    rows = view.rows(query.order_by(schema.corrections.c.position))
    require_equal(len(signed.changes), len(rows), subject)
    shared = (signed.series, values.storable(signed.reason), update.origin)
    for change, row in zip(signed.changes, rows, strict=True):
        stored = (row.series, row.reason, values.origin_of(row), row.time_us, row.withdrawn)
        require_equal((*shared, change.time_us, change.withdraw), stored, subject)
        agrees = same(from_message(change.old_value), values.value_of(row.old_json)) and (
            change.withdraw or same(from_message(change.new_value), _value_in(row, subject))
        )
        require_equal(True, agrees, subject)


def recorded(update: TwinUpdate) -> dict[str, list[tuple[int, CanonicalValue]]]:
    """Returns the times and values of the samples that an update wrote, by series."""
    samples: dict[str, list[tuple[int, CanonicalValue]]] = {}
    for batch in update.operation.record.batches:
        column = batch_values(batch)
        samples.setdefault(batch.series, []).extend(zip(batch.times_us, column, strict=True))
    correction = update.operation.correct_samples
    for change in correction.changes:
        if not change.withdraw:
            sample = change.time_us, from_message(change.new_value)
            samples.setdefault(correction.series, []).append(sample)
    return samples


def same(signed: CanonicalValue, stored: CanonicalValue) -> bool:
    """Returns whether a stored value is the signed one. The ledger may make an int a double."""
    return signed == stored and isinstance(signed, bool) == isinstance(stored, bool)


# Totals.


def stored_totals(view: View, keys: Sequence[TotalsKey]) -> list[Totals]:
    """Returns the totals of periods, after comparing them with `totals` and `samples`."""
    periods = of_periods(keys, view.state.get)
    (twin_id, series, _), whole, table = keys[0], combined(periods), schema.totals.c
    subject = f"the totals of {series} of {twin_id}"
    hours = select(
        *(func.sum(table[name]) for name in ("count", "numbers", "sum")),
        func.min(table.min),
        func.max(table.max),
    ).where(
        table.twin_id == twin_id,
        table.series == series,
        table.period == "hour",
        table.from_us >= whole.from_us,
        table.from_us < whole.to_us,
    )
    require_figures(whole, view.rows(hours)[0], subject)
    key = SERIES_PREFIX + series
    period = Period(whole.from_us, whole.to_us)
    counted = view.scalar(hours.with_only_columns(func.sum(table.corrections))) or 0
    listed = corrections.count_in(view.in_public(), twin_id, key, period)
    require_equal((whole.corrections, whole.corrections), (counted, listed), subject)
    if view.history_from <= 1:  # otherwise samples are missing, and that is no fault
        rows = Rows.logged(view, key, STORED)
        figures = (f(rows.table.c.number) for f in (func.count, func.sum, func.min, func.max))
        samples = rows.of(twin_id, func.count(), *figures)
        samples = samples.where(period.includes(rows.table.c.time_us))
        moved = moved_figures(view, Need(twin_id, period, series=series, height=view.height))
        require_figures(whole, _combined([*view.rows(samples), *moved]), subject)
    return periods


def _combined(rows: Sequence[Sequence[Any]]) -> list[Any]:
    """Returns the count, numbers, sum, min and max of several such rows."""
    *added, minima, maxima = (
        [value for value in column if value is not None] for column in zip(*rows, strict=True)
    )
    return [*map(sum, added), min(minima, default=None), max(maxima, default=None)]


def require_figures(totals: Totals, row: Sequence[Any], subject: str) -> None:
    """Compares totals with a row of count, numbers, sum, min and max."""
    count, numbers, total, least, greatest = row
    largest = max(abs(totals.min or 0), abs(totals.max or 0)) * totals.numbers
    adds_up = math.isclose(total or 0, totals.sum, abs_tol=largest * _SUM_TOLERANCE)
    extremes = [None if extreme is None else float(extreme) for extreme in (totals.min, totals.max)]
    stored = (count or 0, numbers or 0, least, greatest, adds_up)
    require_equal((totals.count, totals.numbers, *extremes, True), stored, subject)


def require_totals(claim: claims.StateClaim, periods: Sequence[Totals]) -> None:
    """Compares a claim of totals with `stored_totals`."""
    proven = totals_in(claim)
    require_equal(proven and proven.periods, list(periods), "the totals of the series")


# Whole twins.


def require_twin(view: View, claim: claims.TwinClaim, keys: Collection[bytes]) -> None:
    """Compares a twin's record, and its leaves at the readable `keys`, with `twins.get`."""
    record = TwinRecord.decode(TwinId(claim.id), claim.twin.record)
    twin = twins.get(view.in_public(), claim.id)
    require_equal(
        (record.model, record.owner, record.version, record.retired, record.successor_id),
        (twin.model, twin.owner, twin.version, twin.retired, twin.successor),
        f"the record of {claim.id}",
    )
    stored = {value.key: Leaf(encode(value.value), value.origin) for value in twin.properties}
    for link in twin.outgoing:
        if link.properties is None:
            detail = "its relationships have too many properties; prove single ones"
            raise LedgerError(Code.ANSWER_TOO_LARGE, detail)
        stored[link.key] = Leaf(encode(link_value(link.properties)), link.origin)
    for series in twin.series:
        span = (series.count, series.earliest_us, series.last.time_us)
        stored[series.last.key] = Leaf(encode(series.last.value), None, span)
    proven = {
        leaf.key.decode(): proven_leaf(claim.id, leaf)
        for leaf in claim.leaves
        if leaf.key in keys
        and not leaf.key.startswith(
            (state_kinds.COMMAND.prefix, state_kinds.CONTENT.prefix, PRIVATE_SERIES)
        )
    }
    # A series' record names its last write, but the mirror names the write of its last sample.
    # That sample is as it was signed: an int, where the record may have the equal double.
    for key, leaf in proven.items():
        if leaf.span and key in stored and same(stored[key].decoded, leaf.decoded):
            proven[key] = Leaf(stored[key].value, None, leaf.span)
    require_equal(proven, stored, f"the values of {claim.id}")
    _require_contents(view, twin, [leaf for leaf in claim.leaves if leaf.key in keys])


def _require_contents(view: View, twin: TwinDetail, leaves: Sequence[claims.DisclosedLeaf]) -> None:
    records = state_kinds.twin_content(twin.id, [(leaf.key, leaf.record) for leaf in leaves])
    proven = {record.path: record for record in records[state_kinds.CONTENT.plural]}
    subject = f"the private values and files of {twin.id}"
    if not view.is_past:
        require_equal(proven, {content.path: content for content in twin.contents}, subject)
        for series in records.get("private_series", ()):
            stored = find_private_series(view.state, twin.id, series.name)
            require_equal(series, stored, f"the private series of {twin.id}")
    # Of the past the mirror states only versions, and lacks those that lie too far back.
    for content in twin.contents:
        other = proven.get(content.path)
        version = other and (other.number, other.commitment, other.origin)
        require_equal(version, (content.number, content.commitment, content.origin), subject)

"""The kinds of claims and their fields; specified in ``docs/formats``, "Proof bundle".

Every claim is about blocks whose headers are included in the bundle's certified head. The field
names are the keys of the canonical maps, so renaming a field changes the file format.
"""

from __future__ import annotations

from typing import ClassVar

from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.frozen import frozen


@frozen
class BlockProof:
    """A block's header, 185 bytes, and its inclusion path in the certified head."""

    header: bytes
    path: bytes


@frozen
class TwinProof:
    """A twin's record under a block's state root.

    Attributes:
        block: The block.
        record: The canonical record at the state key ``twin/ID``.
        proof: The record's state proof.
    """

    block: BlockProof
    record: bytes
    proof: bytes


@frozen
class DisclosedLeaf:
    """A leaf of a twin's tree: its key, its salt, and the record that it hashes."""

    key: bytes
    salt: bytes
    record: bytes


@frozen
class HistoryItem:
    """One update in a twin's history. Its version is its position in the list, counted from 1.

    Attributes:
        transaction: The id of the transaction, or of the effect if a rule made the update.
        operation: The index of the operation in that transaction, from 0.
        height: The block's height.
        time: The block's time.
    """

    transaction: bytes
    operation: int
    height: int
    time: Timestamp


@frozen
class DisclosedTransaction:
    """A signed transaction: the body whose hash is its id, and one signature for each author."""

    body: bytes
    signatures: tuple[bytes, ...]


@frozen
class HeadClaim:
    """Claims the certified head itself, and the consortium after its newest block."""

    kind: ClassVar[str] = "head"
    block: BlockProof
    consortium: bytes


@frozen
class TwinClaim:
    """Claims a twin's record and all its properties and relationships after a block."""

    kind: ClassVar[str] = "twin"
    id: str
    twin: TwinProof
    leaves: tuple[DisclosedLeaf, ...]


@frozen
class PropertyClaim:
    """Claims one property or relationship of a twin after a block, or its absence.

    Attributes:
        id: The twin's id.
        twin: The twin's record.
        key: ``reported/PATH``, ``desired/PATH`` or ``relationship/NAME/TARGET``.
        leaf: The leaf at that key; None claims that there is none.
        proof: The proof of presence or absence under the record's property root.
        opening: For a leaf ``content/PATH``: the header that it commits to, then the bytes of a
            private property. A reader adds it to what a node has proven.
    """

    kind: ClassVar[str] = "property"
    id: str
    twin: TwinProof
    key: bytes
    leaf: DisclosedLeaf | None
    proof: bytes
    opening: tuple[bytes, ...] = ()


@frozen
class AbsentClaim:
    """Claims that a twin did not exist after a block."""

    kind: ClassVar[str] = "absent"
    id: str
    block: BlockProof
    proof: bytes


@frozen
class HistoryClaim:
    """The passport: claims a whole twin and every update that it ever had.

    Attributes:
        id: The twin's id.
        twin: The twin's record.
        leaves: All its properties and relationships.
        updates: Every update in order, beginning with version 1.
        transactions: The updates' transactions, each once, in order of first use. Pruned ones are
            missing.
        effects: The canonical effects of the updates that rules made, in order; likewise.
    """

    kind: ClassVar[str] = "history"
    id: str
    twin: TwinProof
    leaves: tuple[DisclosedLeaf, ...]
    updates: tuple[HistoryItem, ...]
    transactions: tuple[DisclosedTransaction, ...]
    effects: tuple[bytes, ...] = ()


@frozen
class SilenceClaim:
    """Claims that a twin had no update after the first block, up to and including the last."""

    kind: ClassVar[str] = "silence"
    id: str
    first: TwinProof
    last: TwinProof


@frozen
class TransactionClaim:
    """The receipt: claims that a block contains a transaction, and the transaction's outcome.

    Attributes:
        block: The block.
        transaction: The serialized SignedTransaction, exactly as in the block.
        transaction_path: Its inclusion path under the transactions root.
        receipt: The receipt's leaf, which has only the ids of the effects of rules.
        receipt_path: Its inclusion path under the receipts root.
        sides: For both paths: bit i is 1 if hash i, counted from the leaf, is on the left.
    """

    kind: ClassVar[str] = "transaction"
    block: BlockProof
    transaction: bytes
    transaction_path: bytes
    receipt: bytes
    receipt_path: bytes
    sides: int


@frozen
class BlockClaim:
    """Claims a whole block: all its transactions and their receipts.

    Attributes:
        block: The block.
        transactions: The leaves of its transactions root, in order.
        receipts: Their receipts, in order, each with all its effects.
    """

    kind: ClassVar[str] = "block"
    block: BlockProof
    transactions: tuple[bytes, ...]
    receipts: tuple[bytes, ...]


@frozen
class ValueProof:
    """The value at a state key, or None if the key is absent, with its proof."""

    key: bytes
    value: bytes | None
    proof: bytes


@frozen
class StateClaim:
    """Claims the values, or the absence, of state keys after a block; keys ascending."""

    kind: ClassVar[str] = "state"
    block: BlockProof
    values: tuple[ValueProof, ...]


@frozen
class LeafProof:
    """A leaf of a twin's tree, with its proof under the twin's property root."""

    leaf: DisclosedLeaf
    proof: bytes


@frozen
class PartProof:
    """A twin's record under a state root, and the disclosed leaves of its tree, keys ascending."""

    id: str
    record: bytes
    proof: bytes
    leaves: tuple[LeafProof, ...]


@frozen
class PartsClaim:
    """Claims twins' records and selected leaves after a block; ids ascending."""

    kind: ClassVar[str] = "parts"
    block: BlockProof
    twins: tuple[PartProof, ...]


@frozen
class OutcomeProof:
    """A transaction and its receipt in their block's trees; fields as in TransactionClaim.

    `effects` are those of the receipt's canonical effects that are disclosed, in order.
    """

    transaction: bytes
    transaction_path: bytes
    receipt: bytes
    receipt_path: bytes
    sides: int
    effects: tuple[bytes, ...] = ()


@frozen
class BlockOutcomes:
    """Some transactions of a block, in block order. If there are none, only the block is proven."""

    block: BlockProof
    transactions: tuple[OutcomeProof, ...]


@frozen
class TransactionsClaim:
    """Claims that blocks contain these transactions, with their outcomes; heights ascending."""

    kind: ClassVar[str] = "transactions"
    blocks: tuple[BlockOutcomes, ...]


@frozen
class BlockState:
    """Some twins and state values after a block, as in PartsClaim and StateClaim."""

    block: BlockProof
    twins: tuple[PartProof, ...]
    values: tuple[ValueProof, ...]


@frozen
class ReceiptProof:
    """The receipt of a committed transaction, under its block's receipts root.

    Attributes:
        receipt: The receipt's leaf.
        path: Its inclusion path.
        sides: As in TransactionClaim.
        transaction: The transaction that it names. None hides it, so that a rule's alarm can be
            shown without the batch of readings that caused it.
        effects: The receipt's canonical effects that are disclosed, in order.
    """

    receipt: bytes
    path: bytes
    sides: int
    transaction: DisclosedTransaction | None
    effects: tuple[bytes, ...] = ()


@frozen
class BlockReceipts:
    """Some receipts of a block, in block order. If there are none, only the block is proven."""

    block: BlockProof
    receipts: tuple[ReceiptProof, ...]


@frozen
class SeriesState:
    """The records behind a claim about a private series, after a block.

    Attributes:
        block: The block.
        twin: The twin, with the series' record as its only leaf.
        number: The twin's number.
        values: That number's record, collections, days and public totals; keys ascending.
    """

    block: BlockProof
    twin: PartProof
    number: int
    values: tuple[ValueProof, ...]


@frozen
class RefusedLeaf:
    """The maker's word that a leaf does not count. The key 0 stands for all that is cut off."""

    key: int
    code: str


@frozen
class SegmentProof:
    """A segment's details, an excerpt of its tree, and refusals with ascending keys."""

    details: bytes
    excerpt: tuple[bytes, ...]
    refused: tuple[RefusedLeaf, ...] = ()


@frozen
class DayProof:
    """One day of a collection.

    Attributes:
        lacks: ``missing`` or ``expired`` if nothing of it is shown; else empty.
        seal: The number of the seal that is used, or 0.
        links: The links of all later segments, joined.
        excerpt: An excerpt of the seal.
        segments: The later segments that could hold a part of the period.
    """

    lacks: str
    seal: int
    links: bytes
    excerpt: tuple[bytes, ...] = ()
    segments: tuple[SegmentProof, ...] = ()


@frozen
class SeriesClaim:
    """Claims the samples or totals of a private series over whole hours.

    Attributes:
        state: The ledger's records.
        from_us: The beginning of the period.
        to_us: Its end, which is excluded.
        detail: ``totals``, ``hours`` or ``samples``.
        days: Each day of the period that has segments, by day and then by collection.
        withheld: The numbers of the bindings that are not shown, ascending.
    """

    kind: ClassVar[str] = "series"
    state: SeriesState
    from_us: int
    to_us: int
    detail: str
    days: tuple[DayProof, ...]
    withheld: tuple[int, ...] = ()


@frozen
class FalseSealClaim:
    """Claims that a seal does not hold what its segments do.

    Attributes:
        state: The ledger's records.
        day: The seal's day, counted from 1970.
        key: The leaf that is false: an hour, or the figures of the day.
        proof: The seal, the links of all segments, and those that it covers of that hour.
    """

    kind: ClassVar[str] = "false_seal"
    state: SeriesState
    day: int
    key: int
    proof: DayProof


@frozen
class CaseClaim:
    """The evidence for a case: what a sender chose to show of one twin and those related to it.

    It holds nothing that cannot be verified, so no title and no period that the sender asked for.

    Attributes:
        id: The twin that the case is about. At least one of the states has it.
        states: Heights ascending. Only the last has values: models, totals and corrections.
        blocks: Heights ascending.
        private: Private series of that twin, names ascending.
    """

    kind: ClassVar[str] = "case"
    id: str
    states: tuple[BlockState, ...]
    blocks: tuple[BlockReceipts, ...]
    private: tuple[SeriesClaim, ...] = ()


@frozen
class StatedEpisode:
    """The sender's word on an episode of a clause that a verifier cannot evaluate.

    Attributes:
        start_us: Its start.
        until_us: Its end; if it `is_open`, its last reading.
        is_open: Whether it goes on at the end of the period.
        peak: Its worst value, if it has one.
        as_recorded: Whether it is an episode of the readings before all corrections.
    """

    start_us: int
    until_us: int
    is_open: bool
    peak: float | None
    as_recorded: bool


@frozen
class ExcursionClaim:
    """The evidence for an alarm: a clause, all readings of a period, and who had the twin then.

    Attributes:
        id: The twin.
        alarm: The name of an event that the clause raises.
        rule: The clause: a version of a rule, such as ``maker/cold@1``.
        series: A series of the twin that the clause reads; empty if it reads none.
        from_us: The beginning of the period, a whole hour.
        to_us: Its end, which is excluded.
        readings: A canonical list: time and value of each public sample, in the digests' order.
        public: The proof that the twin's tree has no record of a private series of that name.
        states: Heights ascending. Each has the twin alone; the last has totals and custody.
        blocks: The receipts of recordings, of sales and of the twin's creation.
        private: The samples of the series, if it is private.
        stated: The episodes, if a verifier cannot compute them.
    """

    kind: ClassVar[str] = "excursion"
    id: str
    alarm: str
    rule: str
    series: str
    from_us: int
    to_us: int
    readings: bytes
    public: bytes
    states: tuple[BlockState, ...]
    blocks: tuple[BlockReceipts, ...]
    private: tuple[SeriesClaim, ...] = ()
    stated: tuple[StatedEpisode, ...] = ()


Claim = (
    HeadClaim
    | TwinClaim
    | PropertyClaim
    | AbsentClaim
    | HistoryClaim
    | SilenceClaim
    | TransactionClaim
    | BlockClaim
    | StateClaim
    | PartsClaim
    | TransactionsClaim
    | CaseClaim
    | ExcursionClaim
    | SeriesClaim
    | FalseSealClaim
)
CLAIMS: dict[str, type[Claim]] = {
    claim_type.kind: claim_type
    for claim_type in (
        HeadClaim,
        TwinClaim,
        PropertyClaim,
        AbsentClaim,
        HistoryClaim,
        SilenceClaim,
        TransactionClaim,
        BlockClaim,
        StateClaim,
        PartsClaim,
        TransactionsClaim,
        CaseClaim,
        ExcursionClaim,
        SeriesClaim,
        FalseSealClaim,
    )
}

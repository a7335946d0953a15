"""The plain sentences for each kind of claim, after the claim was checked.

The first sentence stands alone: whoever reads no further must not be misled.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final, TypeAlias

from twinledger.ledger.canonical import decode
from twinledger.ledger.errors import invariant
from twinledger.ledger.header import BlockHeader
from twinledger.ledger.receipt import Event, EventKind, Receipt, firings
from twinledger.ledger.transaction import operation_messages, transaction_id
from twinledger.proofs import claims, signed_transactions
from twinledger.proofs.wording.approvals import approval_in, approval_sentences, execution_sentences
from twinledger.proofs.wording.case import case_summary
from twinledger.proofs.wording.leaves import LEAF_WORDS, LeafWords, count_leaves, words_at
from twinledger.proofs.wording.operations import describe
from twinledger.proofs.wording.phrases import (
    ONLY_PUBLIC,
    day,
    listing,
    moment,
    name,
    names,
    plural,
    value,
)
from twinledger.proofs.wording.series import false_seal_sentences, series_sentences
from twinledger.proofs.wording.totals import totals_sentences
from twinledger.twins import state_kinds
from twinledger.twins.effects import EffectRecord
from twinledger.twins.models import ModelRecord, read_model
from twinledger.twins.models.describing import own_parts
from twinledger.twins.models.records import MODELS
from twinledger.v1 import operation_pb2

Facts: TypeAlias = dict[str, Any]

_RESULTS: Final = {
    EventKind.PROPOSED: "That opened the vote on proposal {}, and did not yet decide it.",
    EventKind.VOTED: "That did not yet decide proposal {}.",
    EventKind.PROPOSAL_PASSED: "With that, proposal {} passed.",
    EventKind.PROPOSAL_REJECTED: "With that, proposal {} failed.",
    EventKind.WITNESS_DISQUALIFIED: "With that, the key of {} was disqualified.",
    EventKind.APPROVAL_ASKED: "That opened approval {}, and did not yet change anything.",
    EventKind.DECLINED: "That did not yet end approval {}.",
    EventKind.APPROVAL_DECLINED: "With that, approval {} ended unexecuted.",
    EventKind.APPROVAL_WITHDRAWN: "With that, approval {} was withdrawn by its asker's side.",
}
"""The sentence that a receipt's event adds to the words of its operation."""


def summarize(claim: claims.Claim, header: BlockHeader, facts: Facts) -> tuple[str, ...]:
    """Returns at least one sentence about a claim, given the header and facts of its check."""
    return tuple(_SUMMARIES[claim.kind](claim, header, facts))


def _when(header: BlockHeader) -> str:
    # Many blocks can share a second, so only the height says which state is meant.
    return f"{moment(header.time_us)} (block {header.height})"


# Transactions.


def _transaction(claim: claims.TransactionClaim, header: BlockHeader, _: Facts) -> Iterator[str]:
    return _outcome(header, claim.transaction, claim.receipt)


def _outcome(
    header: BlockHeader, raw: bytes, raw_receipt: bytes, effects: Sequence[bytes] = ()
) -> Iterator[str]:
    receipt, date = Receipt.decode(raw_receipt), day(header.time_us)
    if not receipt.consumed:
        # Its signatures may be forged, so nobody may be named as its author.
        yield "One entry did not count in this block: neither its author nor its content is proven."
        return
    signed = signed_transactions.split(raw)
    authors, operations = (
        names(signed_transactions.authors(signed)),
        operation_messages(signed.body),
    )
    if not receipt.committed:
        yield f"On {date} the ledger REJECTED a request by {authors}. It changed nothing."
        for each in operations:
            yield f"Rejected, not done: the request to {describe(each, done=False)}."
        return
    changes = [
        f"{authors} {describe(operation, done=True)}.{_result(event)}"
        for operation, event in zip(operations, receipt.events, strict=False)
    ]
    if len(changes) == 1:
        yield f"On {date} {changes[0]}"
    else:
        count = len(changes)
        yield f"On {date} {authors} made {count} changes in one transaction; all took effect."
        yield from (f"Change {number}: {each}" for number, each in enumerate(changes, start=1))
    disclosed = _by_id(effects or receipt.effects)
    yield from execution_sentences(receipt.events, disclosed)
    yield from _firings(receipt.events, disclosed)


def _by_id(effects: Iterable[bytes]) -> dict[bytes, EffectRecord]:
    return {effect.id: effect for effect in map(EffectRecord.decode, effects)}


def _firings(events: Sequence[Event], disclosed: dict[bytes, EffectRecord]) -> Iterator[str]:
    for firing in firings(events):
        rule, twin = f"the rule {name(firing.rule)}", name(firing.twin_id)
        if firing.related_id:
            twin += f" for the related twin {name(firing.related_id)}"
        if firing.failed:
            yield f"After that {rule} FAILED on {twin} and changed nothing; the transaction stands."
            continue
        yield f"After that {rule} fired on {twin}."
        for event in firing.events:
            if effect := disclosed.get(event.effect):
                yield f"That rule {describe(effect.operation(), done=True)}."
            else:
                yield (
                    f"That rule made version {event.version} of {name(event.subject)};"
                    " its content is not in this file."
                )


def _result(event: Event) -> str:
    return " " + _RESULTS[event.kind].format(name(event.subject)) if event.kind in _RESULTS else ""


def _block(claim: claims.BlockClaim, header: BlockHeader, _: Facts) -> Iterator[str]:
    count = plural(len(claim.transactions), "entry", "entries")
    yield f"On {_when(header)} the ledger recorded a block of exactly {count}."
    for raw, receipt in zip(claim.transactions, claim.receipts, strict=False):
        yield from _outcome(header, raw, receipt)


def _transactions(claim: claims.TransactionsClaim, last: BlockHeader, _: Facts) -> Iterator[str]:
    count = sum(len(each.transactions) for each in claim.blocks)
    if not count:
        yield f"On {_when(last)} the ledger recorded a block. This file does not show its content."
        return
    yield (
        f"Up to {_when(last)} the ledger recorded {plural(count, 'transaction')}"
        " that this file shows, and perhaps others."
    )
    for block in claim.blocks:
        header = BlockHeader.decode(block.block.header)
        for each in block.transactions:
            yield from _outcome(header, each.transaction, each.receipt, each.effects)


# Twins.


def _twin(_: claims.TwinClaim, header: BlockHeader, facts: Facts) -> Iterator[str]:
    if "trace" in facts:
        yield from _trace(header, facts)
        return
    twin = facts["twin"]
    yield f"On {_when(header)} {_whole(twin)}."
    yield from _leaves(twin)


def _trace(header: BlockHeader, facts: Facts) -> Iterator[str]:
    start, *reached = facts["twins"]
    yield (
        f"On {_when(header)} the ledger's relationships led from {name(start['id'])} to exactly"
        f" {plural(len(reached), 'other twin')}, directly or through others."
        " None is left out."
    )
    proven = {twin["id"] for twin in facts["twins"]}
    for twin in facts["twins"]:
        if twin["successor"] and twin["successor"] not in proven:
            yield (
                f"But {name(twin['id'])} was retired and replaced by {name(twin['successor'])},"
                " which is not in this file. Ask for a trace of that twin too."
            )
    by_model: dict[str, list[str]] = {}
    for twin in reached:
        by_model.setdefault(twin["model"], []).append(twin["id"])
    for model, ids in by_model.items():
        kind = f"the model {value(model)}" if model else "no model"
        yield f"{plural(len(ids), 'has', 'have')} {kind}: {names(sorted(ids))}."
    yield f"At that time {_standing(start)}."
    yield from _leaves({**start, "relationships": ()})


def _standing(twin: Facts) -> str:
    life = " was retired and" if twin["retired"] else ""
    return f"the twin {name(twin['id'])}{life} belonged to {name(twin['owner'])}"


def _whole(twin: Facts) -> str:
    return f"{_standing(twin)}, and the ledger held exactly {count_leaves(twin)} for it"


def _leaves(twin: Facts) -> Iterator[str]:
    for kind in state_kinds.TABLE.leaf_kinds:
        for leaf in twin.get(kind.plural, ()):
            words = LEAF_WORDS[kind.name]
            yield f"The ledger held {words.present(twin['id'], leaf)}. {_origin(words, leaf)}"


def _origin(words: LeafWords, leaf: Facts) -> str:
    # Not "set by": the last change may have been an increment.
    origin = leaf["origin"]
    return f"{words.written} {names(origin['authors'])} on {moment(origin['block_time_us'])}."


def _property(claim: claims.PropertyClaim, header: BlockHeader, facts: Facts) -> Iterator[str]:
    words = words_at(facts["key"])
    leaf = facts["leaf"]
    if claim.opening:
        held = f"On {_when(header)} the ledger held {words.present(claim.id, leaf)}"
        yield f"{held}; that record stands for {_opened(claim, facts)}."
        yield _origin(words._replace(written="It was written by"), leaf)
    elif leaf:
        yield f"On {_when(header)} the ledger held {words.present(claim.id, leaf)}."
        yield _origin(words, leaf)
    else:
        yield f"On {_when(header)} the ledger held {words.absent(claim.id, facts['key'])}."
    yield f"At that time {_standing(facts['twin'])}."


def _opened(claim: claims.PropertyClaim, facts: Facts) -> str:
    opening = facts["opening"]
    if "value" in opening:
        return f"the value {value(decode(claim.opening[1]))}"
    size = plural(opening["size"], "byte")
    if file := facts.get("checked_file"):
        return f"exactly the {size} of the file {name(file['name'])}"
    return f"a file of {size}, which is not part of this proof"


def _parts(_: claims.PartsClaim, header: BlockHeader, facts: Facts) -> Iterator[str]:
    count = plural(len(facts["twins"]), "twin")
    yield f"This file shows parts of {count} as the ledger held them on {_when(header)}."
    for twin in facts["twins"]:
        yield f"At that time {_standing(twin)}."
        yield from _leaves(twin)


def _absent(claim: claims.AbsentClaim, header: BlockHeader, _: Facts) -> Iterator[str]:
    yield f"On {_when(header)} the ledger had no twin named {name(claim.id)}."


def _silence(claim: claims.SilenceClaim, header: BlockHeader, _: Facts) -> Iterator[str]:
    first = BlockHeader.decode(claim.first.block.header)
    yield (
        f"After {_when(first)}, up to and including {_when(header)}, the ledger recorded no change"
        f" to the twin {name(claim.id)}, {ONLY_PUBLIC}."
    )


def _history(claim: claims.HistoryClaim, header: BlockHeader, facts: Facts) -> Iterator[str]:
    twin, count = facts["twin"], plural(len(claim.updates), "change")
    disclosed: dict[bytes, tuple[str, dict[int, operation_pb2.Operation]]] = {
        transaction_id(each.body): (
            names(signed_transactions.authors(each)),
            dict(enumerate(operation_messages(each.body))),
        )
        for each in claim.transactions
    }
    effects = _by_id(claim.effects)
    hidden = sum(each["pruned"] for each in facts["updates"])
    yield (
        f"Up to {_when(header)} the ledger recorded exactly {count} to the twin {name(claim.id)}."
        + (
            f" This file leaves out the content of {hidden}."
            if hidden
            else " All are in this file."
        )
    )
    for number, update in enumerate(claim.updates, start=1):
        words = "its author and its content are not in this file"
        if update.transaction in disclosed:
            authors, operations = disclosed[update.transaction]
            operation = operations.get(update.operation, operation_pb2.Operation())
            words = f"{authors} {describe(operation, done=True)}"
        elif effect := effects.get(update.transaction):
            who = names(effect.authors)
            who = f"{who}, by approval {effect.approval}," if effect.approval else f"the rule {who}"
            words = (
                f"{who} {describe(effect.operation(), done=True)},"
                f" caused by transaction {effect.cause_id.hex()}"
            )
        yield f"Change {number}, on {moment(update.time.us)}: {words}."
    yield f"After these changes {_whole(twin)}."
    yield from _leaves(twin)


# The ledger as a whole.


def _head(_: claims.HeadClaim, header: BlockHeader, facts: Facts) -> Iterator[str]:
    ledger, members = value(facts["consortium"]), names(facts["members"])
    yield f"On {_when(header)} the ledger {ledger} was shared by the companies {members}."


def models_in(claim: claims.StateClaim) -> list[ModelRecord]:
    """Returns the models if a claim is that of models and nothing else; or raises DATA_DAMAGED."""
    if not all(each.key.startswith(MODELS) and each.value for each in claim.values):
        return []
    return [ModelRecord.decode(each.value or b"") for each in claim.values]


def _state(claim: claims.StateClaim, header: BlockHeader, facts: Facts) -> Iterator[str]:
    if models := models_in(claim):
        yield from _models(models, header)
        return
    if approval := approval_in(claim):
        yield from approval_sentences(approval, header, facts.get("approval"))
        return
    if "totals" in facts:
        yield from totals_sentences(header, facts)
        return
    count = plural(len(facts["values"]), "name")
    yield f"This file shows the ledger's internal records under {count} as of {_when(header)}."
    for key, record in facts["values"].items():
        yield f"The ledger held {'no' if record is None else 'a'} record under {name(key)}."


def _models(records: list[ModelRecord], header: BlockHeader) -> Iterator[str]:
    needs = {each.model.id: read_model(each.model).needs for each in records}
    needed = {model_id for each in needs.values() for model_id in each}
    for record in sorted(records, key=lambda each: each.model.id in needed):
        model, origin = record.model, record.origin
        yield (
            f"On {_when(header)} the ledger held the model {model.id}, which"
            f" {names(origin.authors)} registered on {day(origin.block_time_us)}."
        )
        if model.extends:
            yield f"It extends {listing(model.extends)}."
        for part in own_parts(model):
            kind = f"writable {part.kind}" if part.content.property.writable else part.kind
            about = " in ".join(filter(None, (part.type_text, part.unit())))
            yield f"It has the {kind} {part.path}{f' ({about})' if about else ''}."
    if absent := sorted(needed - needs.keys()):
        yield f"This file does not show {listing(absent)}."


_SUMMARIES: Final[dict[str, Callable[[Any, BlockHeader, Facts], Iterable[str]]]] = {
    "head": _head,
    "twin": _twin,
    "property": _property,
    "absent": _absent,
    "history": _history,
    "silence": _silence,
    "transaction": _transaction,
    "block": _block,
    "state": _state,
    "parts": _parts,
    "transactions": _transactions,
    "case": lambda _claim, _header, facts: case_summary(facts),
    "excursion": lambda _claim, _header, facts: iter([facts["answer"]]),
    "series": lambda _claim, _header, facts: series_sentences(facts),
    "false_seal": lambda _claim, header, facts: false_seal_sentences(header, facts),
}
invariant(_SUMMARIES.keys() == claims.CLAIMS.keys(), "every kind of claim has a summary")

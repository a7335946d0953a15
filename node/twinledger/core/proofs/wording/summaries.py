"""The plain sentences for each kind of claim, after the claim was checked."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.receipt import Receipt
from twinledger.core.ledger.transaction import operation_messages, transaction_id
from twinledger.core.proofs import claims, signed_transactions
from twinledger.core.proofs.wording import shapes
from twinledger.core.proofs.wording.catalogue import sentences
from twinledger.core.proofs.wording.functions import Shape
from twinledger.core.proofs.wording.shapes import Facts, twin_leaves
from twinledger.core.twins import state_kinds
from twinledger.core.twins.approvals import APPROVALS, ApprovalRecord
from twinledger.core.twins.effects import EffectRecord
from twinledger.core.twins.models import ModelRecord, read_model
from twinledger.core.twins.models.describing import own_parts
from twinledger.core.twins.models.records import MODELS

_ENTRIES_MAX: Final = 5
_ALARM_NAMES_MAX: Final = 3


def summarize(claim: claims.Claim, header: BlockHeader, facts: Facts) -> list[str]:
    """Returns at least one sentence about a claim, given the header and facts of its check."""
    if "trace" in facts:
        return sentences("summary[trace]", {"header": header, **_parts(claim, facts)})
    if isinstance(claim, claims.StateClaim) and (own := _records(claim, header, facts)):
        return own
    if claim.kind == "excursion":
        return [facts["answer"]]
    return sentences(f"summary[{claim.kind}]", {"header": header, **shape_of(claim, facts)})


def shape_of(claim: claims.Claim, facts: Facts) -> Shape:
    """Returns what the templates read of a claim, apart from its header."""
    return _SHAPES[claim.kind](claim, facts)


# Transactions.


def outcome(raw: bytes, raw_receipt: bytes, effects: Iterable[bytes] = ()) -> Shape:
    """Returns the shape of an entry of a block."""
    receipt = Receipt.decode(raw_receipt)
    return {
        "transaction": _transaction(signed_transactions.split(raw)) if receipt.consumed else None,
        "receipt": receipt,
        "effects": [*map(_effect, effects or receipt.effects)],
    }


def _transaction(signed: Any) -> Shape:
    body = {"operations": [*operation_messages(signed.body)]}
    return {"authors": signed_transactions.authors(signed), "body": body}


def _effect(raw: bytes) -> Shape:
    effect = EffectRecord.decode(raw)
    fields = {name: getattr(effect, name) for name in ("id", "cause_id", "authors", "approval")}
    return fields | {"operation": effect.operation()}


def _transactions(claim: claims.TransactionsClaim, _: Facts) -> Shape:
    blocks = [
        {
            "header": BlockHeader.decode(block.block.header),
            "outcomes": [
                outcome(proven.transaction, proven.receipt, proven.effects)
                for proven in block.transactions
            ],
        }
        for block in claim.blocks
    ]
    return {"blocks": blocks}


# Twins.


def _property(_: claims.PropertyClaim, facts: Facts) -> Shape:
    kind = state_kinds.twin_leaf_kind(facts["key"].encode(), Code.PROOF_PROPERTY)
    leaf = facts["leaf"] and {**facts["leaf"], "kind": kind.name}
    return shapes.of_property(facts) | {"leaf": leaf}


def _parts(_: claims.Claim, facts: Facts) -> Shape:
    return {"twins": [*map(twin_leaves, facts["twins"])]}


def _history(claim: claims.HistoryClaim, facts: Facts) -> Shape:
    pruned = sum(update["pruned"] for update in facts["updates"])
    return {**twin_leaves(facts["twin"]), "updates": [*_updates(claim)], "pruned": pruned}


def _updates(claim: claims.HistoryClaim) -> Iterator[Shape]:
    signed: dict[bytes, Shape] = {
        transaction_id(transaction.body): _transaction(transaction)
        for transaction in claim.transactions
    }
    effects = {effect["id"]: effect for effect in map(_effect, claim.effects)}
    for version, update in enumerate(claim.updates, start=1):
        transaction = signed.get(update.transaction)
        effect = effects.get(update.transaction)
        operations = transaction["body"]["operations"] if transaction else []
        is_signed = 0 <= update.operation < len(operations)
        yield {
            "version": version,
            "height": update.height,
            "block_time_us": update.time.us,
            "transaction": transaction,
            "effect": effect,
            "operation": operations[update.operation]
            if is_signed
            else effect and effect["operation"],
        }


def _case(_: claims.CaseClaim, facts: Facts) -> Shape:
    case = shapes.of_case(facts)
    timeline = [entry for entry in case["timeline"] if entry["twin"] == case["id"]]
    ranked = _rank_entries(timeline)
    return case | {
        "ranked": [timeline[index] for index in ranked],
        "chosen": [timeline[index] for index in sorted(ranked[:_ENTRIES_MAX])],
    }


def _rank_entries(timeline: Sequence[Facts]) -> list[int]:
    """Returns the indexes of the entries that a summary may mention, the most important first.

    The newest alarm of each name leads, so that an alarm that repeats does not hide another.
    """
    newest_alarms = {
        entry["name"]: index for index, entry in enumerate(timeline) if entry["kind"] == "alarm"
    }
    leading = sorted(newest_alarms.values())[-_ALARM_NAMES_MAX:]
    outcomes = [index for index, entry in enumerate(timeline) if _is_outcome(entry)]
    # The first outcome after the alarms is the failure; later ones may be its repair.
    leading += [index for index in outcomes if index > leading[-1]][:1]
    ranks = {}
    for index, entry in enumerate(timeline):
        if index in leading:
            ranks[index] = 0
        elif entry["kind"] in ("closing", "transfer", "retirement") or _is_outcome(entry):
            ranks[index] = 1
        elif entry["kind"] == "alarm":
            ranks[index] = 2
        elif entry["kind"] == "sample" or (entry["after_alarms"] and not outcomes):
            ranks[index] = 3
    return sorted(ranks, key=lambda index: (ranks[index], -index))


def _is_outcome(entry: Facts) -> bool:
    """Returns whether an entry may be what an alarm warned of."""
    return bool(entry["after_alarms"]) and (entry["kind"] == "sample" or entry["is_status"])


def _false_seal(_: claims.FalseSealClaim, facts: Facts) -> Shape:
    sides = {
        side: {"count": figures["samples"], "sum": figures["sum"], "corrections": figures["notes"]}
        for side, figures in (("sealed", facts["sealed"]), ("sent", facts["sent"]))
    }
    from_us = facts["day"] * DAY_US + (facts["hour"] or 0) * HOUR_US
    fault = {"kind": facts["fault"], "from_us": from_us, **sides}
    return {**facts, "id": facts["twin_id"], "number": facts["seal"], "fault": fault}


# Records of the state.


def models_in(claim: claims.StateClaim) -> list[ModelRecord]:
    """Returns the models if a claim is that of models and nothing else; or raises DATA_DAMAGED."""
    if not all(proven.key.startswith(MODELS) and proven.value for proven in claim.values):
        return []
    return [ModelRecord.decode(proven.value or b"") for proven in claim.values]


def approval_in(claim: claims.Claim) -> ApprovalRecord | None:
    """Returns the approval if a claim is that of one approval's record and nothing else."""
    if isinstance(claim, claims.StateClaim) and len(claim.values) == 1:
        key = claim.values[0].key
        raw = claim.values[0].value
        if raw and key.startswith(APPROVALS) and key.removeprefix(APPROVALS).isdigit():
            with suppress(LedgerError, ValueError):
                record = ApprovalRecord.decode(int(key.removeprefix(APPROVALS)), raw)
                return record if record.messages() else None
    return None


def _records(claim: claims.StateClaim, header: BlockHeader, facts: Facts) -> list[str]:
    """Returns the sentences for records that have their own."""
    if models := models_in(claim):
        return sentences("models", header, [*map(_model, models)])
    if approval := approval_in(claim):
        return sentences("approval", header, approval, approval.messages(), facts.get("approval"))
    if totals := facts.get("totals"):
        return sentences("totals", header, shapes.of_totals(totals), [*shapes.file_remarks(facts)])
    return []


def _model(record: ModelRecord) -> Shape:
    model = record.model
    parts = [
        {
            "kind": part.kind,
            "path": part.path,
            "is_writable": part.content.property.writable,
            "type": " in ".join(filter(None, (part.type_text, part.unit()))),
        }
        for part in own_parts(model)
    ]
    names = {"id": model.id, "extends": [*model.extends], "needs": [*read_model(model).needs]}
    return {**names, "origin": record.origin, "parts": parts}


_SHAPES: Final[dict[str, Callable[[Any, Facts], Shape]]] = {
    "head": lambda _, facts: {
        "consortium": {
            "name": facts["consortium"],
            "members": [{"name": name} for name in facts["members"]],
        }
    },
    "twin": lambda _, facts: twin_leaves(facts["twin"]),
    "property": _property,
    "absent": lambda claim, _: {"id": claim.id},
    "history": _history,
    "silence": lambda claim, facts: {
        "twin": facts["twin"],
        "first_header": BlockHeader.decode(claim.first.block.header),
    },
    "transaction": lambda claim, _: outcome(claim.transaction, claim.receipt),
    "block": lambda claim, _: {
        "entries": [*map(outcome, claim.transactions, claim.receipts, strict=False)]
    },
    "state": lambda claim, _: {"values": claim.values},
    "parts": _parts,
    "transactions": _transactions,
    "case": _case,
    "series": lambda _, facts: shapes.of_series(facts),
    "false_seal": _false_seal,
}

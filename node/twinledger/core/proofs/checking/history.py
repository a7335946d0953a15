"""Checks a passport: a whole twin, and every update that it ever had.

The history head in the twin's record commits to the chain of updates, and the version counts them,
so no update can be left out, added or moved. A transaction's body is identified by its hash. If a
retention policy deleted the body, its update still has its position in the chain.
The effect of a rule is identified by its hash too, which covers the rule's version and the cause.
"""

from __future__ import annotations

from typing import Any

from twinledger.core.ledger import domains
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.json_form import operation_json
from twinledger.core.ledger.transaction import operation_messages, transaction_id
from twinledger.core.proofs import signed_transactions
from twinledger.core.proofs.checking.result import CheckedClaim, checked_claim
from twinledger.core.proofs.checking.transactions import check_effects
from twinledger.core.proofs.checking.trust import errors_as
from twinledger.core.proofs.checking.twins import twin_facts, whole_twin
from twinledger.core.proofs.claims import HistoryClaim
from twinledger.core.twins.effects import EffectRecord
from twinledger.core.twins.history import next_head
from twinledger.core.twins.records import TwinRecord


def check_history(claim: HistoryClaim, head: Checkpoint) -> CheckedClaim:
    """Checks a twin's passport."""
    header, twin, content = whole_twin(claim.id, claim.twin, claim.leaves, head)
    _check_complete(claim, twin)
    with errors_as(Code.PROOF_HISTORY):
        authors = _checked_transactions(claim)
        effects = check_effects(claim.effects, [item.transaction for item in claim.updates])
        updates = _update_facts(claim, authors, effects)
    pruned = sum(update["pruned"] for update in updates)
    facts: dict[str, Any] = {"twin": {**twin_facts(twin), **content}, "updates": updates}
    times = [update["origin"] for update in updates]
    return checked_claim("history", header, facts, twin=facts["twin"], updates=times, pruned=pruned)


def _check_complete(claim: HistoryClaim, twin: TwinRecord) -> None:
    if len(claim.updates) != twin.version or not claim.updates:
        detail = f"it shows {len(claim.updates)} updates of {twin.version}"
        raise LedgerError(Code.PROOF_HISTORY, detail)
    history_head = domains.ZERO_HASH
    for version, update in enumerate(claim.updates, start=1):
        history_head = next_head(
            history_head,
            claim.id,
            version,
            update.transaction,
            update.operation,
            update.height,
            update.time,
        )
    if history_head != twin.history_head:
        raise LedgerError(Code.PROOF_HISTORY, "its updates do not add up to the twin's history")


def _checked_transactions(claim: HistoryClaim) -> dict[bytes, tuple[str, ...]]:
    """Checks the disclosed transactions and returns their authors, by transaction id."""
    by_id = {transaction_id(transaction.body): transaction for transaction in claim.transactions}
    expected = [id_ for id_ in dict.fromkeys(u.transaction for u in claim.updates) if id_ in by_id]
    if list(by_id) != expected or len(by_id) != len(claim.transactions):
        raise LedgerError(Code.PROOF_HISTORY, "its transactions are not those of its updates")
    return {id_: signed_transactions.check(transaction) for id_, transaction in by_id.items()}


def _update_facts(
    claim: HistoryClaim, authors: dict[bytes, tuple[str, ...]], effects: dict[bytes, EffectRecord]
) -> list[dict[str, Any]]:
    operations = {
        id_: dict(enumerate(operation_messages(transaction.body)))
        for id_, transaction in zip(authors, claim.transactions, strict=True)
    }
    facts = []
    for version, update in enumerate(claim.updates, start=1):
        operation = operations.get(update.transaction, {}).get(update.operation)
        origin = {
            "transaction_id": update.transaction.hex(),
            "authors": list(authors.get(update.transaction, ())),
            "block_time_us": update.time.us,
            "height": update.height,
        }
        effect = effects.get(update.transaction)
        if effect is not None:
            operation = effect.operation()
            origin |= {"transaction_id": effect.cause_id.hex(), "authors": list(effect.authors)}
        facts.append(
            {
                "version": version,
                "operation": None if operation is None else operation_json(operation),
                "operation_index": update.operation,
                "origin": origin,
                "pruned": update.transaction not in authors and effect is None,
                **({} if effect is None else {"effect_id": update.transaction.hex()}),
                **({"approval": effect.approval} if effect and effect.approval else {}),
            }
        )
    return facts

"""Checks the claim of a case: states of twins, totals, and receipts, under one head.

Every item is proven on its own, and the sender chose which to show. So the facts call something
complete only where the file proves that: the totals of a range, and a property whose every value is
shown in the block before its successor was written.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Any, Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.receipt import Receipt
from twinledger.core.ledger.transaction import operation_messages, transaction_id
from twinledger.core.ledger.trees.history_proof import decode_path
from twinledger.core.ledger.untrusted import quoted
from twinledger.core.proofs import signed_transactions
from twinledger.core.proofs.block_paths import check_leaf, position_of
from twinledger.core.proofs.checking.custody import run_of_entries
from twinledger.core.proofs.checking.reads import (
    check_ascending,
    check_readable,
    check_value,
    checked_part,
)
from twinledger.core.proofs.checking.result import CheckedClaim, checked_claim
from twinledger.core.proofs.checking.series import read_series
from twinledger.core.proofs.checking.timeline import Happening, timeline_and_links
from twinledger.core.proofs.checking.totals import totals_in
from twinledger.core.proofs.checking.transactions import check_effects
from twinledger.core.proofs.checking.trust import check_included, errors_as
from twinledger.core.proofs.claims import (
    BlockReceipts,
    BlockState,
    CaseClaim,
    ReceiptProof,
    StateClaim,
    ValueProof,
)
from twinledger.core.proofs.clauses import Clause
from twinledger.core.proofs.series.result import ProvenSeries, makers_word
from twinledger.core.proofs.wording.catalogue import say, sentences
from twinledger.core.proofs.wording.shapes import of_case
from twinledger.core.proofs.wording.summaries import models_in
from twinledger.core.twins.custody import ENTRIES, CustodyEntry
from twinledger.core.twins.effects import Applied
from twinledger.core.twins.models import read_model
from twinledger.core.twins.models.describing import Part, all_parts, part_at, preferred_text
from twinledger.core.twins.models.records import MODELS
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.core.twins.series.corrections import CORRECTIONS, split_hour_record_key
from twinledger.core.twins.series.totals import TOTALS, TotalsKey
from twinledger.v1.model_pb2 import Labels, Model

STATES_MAX: Final = 100
MODELS_MAX: Final = 100
_HASH_BYTES: Final = 32

Facts = dict[str, Any]


def check_case(claim: CaseClaim, head: Checkpoint) -> CheckedClaim:
    """Checks the claim of a case."""
    state_headers = [check_included(head, state.block) for state in claim.states]
    block_headers = [check_included(head, receipts.block) for receipts in claim.blocks]
    times_us = {
        block_header.height: block_header.time_us
        for block_header in (*state_headers, *block_headers)
    }
    with errors_as(Code.PROOF_STATE):
        _check_form(claim, state_headers)
    states = [
        _state(header, state, times_us)
        for header, state in zip(state_headers, claim.states, strict=True)
    ]
    with errors_as(Code.PROOF_STATE):
        for proof in claim.states[-1].values:
            check_value(state_headers[-1], proof)
        models, series = _records(claim.states[-1])
        custody = _custody(claim)
    meanings = _Meanings(models)
    private = _private_series(claim, head)
    with errors_as(Code.PROOF_TRANSACTION):
        check_ascending([block_header.height for block_header in block_headers])
        happenings = [
            happening
            for header, block in zip(block_headers, claim.blocks, strict=True)
            for happening in _happenings(header, block)
        ]
    for totals in series:
        totals.update(meanings.of_series(states, happenings, totals))
    with errors_as(Code.PROOF_TRANSACTION):
        facts: Facts = {
            "case": claim.id,
            "states": states,
            "values": _courses(states, meanings),
            "series": series,
            "models": list(models),
            "model_labels": {key: _label(model.labels) for key, model in models.items()},
            **timeline_and_links(claim.id, happenings, states, series),
        }
        if custody:
            facts["custody"] = [
                to_json(entry) | {"text": say("custody", claim.id, entry)} for entry in custody
            ]
        if clauses := dict(_clauses(happenings)):
            facts["clauses"] = clauses
        if private:
            facts["private_series"] = [proven_series.to_json() for proven_series in private]
            facts["complete"] = all(proven_series.is_complete for proven_series in private)
            facts["makers_word"] = makers_word(private)
        facts["discloses"] = _disclosure(
            claim, facts, [happening.applied for happening in happenings]
        )
    headers = (*state_headers, *block_headers, *[proven_series.header for proven_series in private])
    newest = max(headers, key=lambda block_header: block_header.height)
    return checked_claim("case", newest, facts, **of_case(facts))


def _disclosure(claim: CaseClaim, facts: Facts, operations: list[Applied]) -> list[str]:
    keys: dict[str, set[str]] = {}
    for twin in (twin for state in claim.states for twin in state.twins):
        keys.setdefault(twin.id, set()).update(leaf.leaf.key.decode() for leaf in twin.leaves)
    receipts = [
        Receipt.decode(receipt.receipt) for block in claim.blocks for receipt in block.receipts
    ]
    return sentences("case_disclosure", of_case(facts), keys, operations, receipts)


def _private_series(claim: CaseClaim, head: Checkpoint) -> list[ProvenSeries]:
    private = [read_series(series_claim, head) for series_claim in claim.private]
    with errors_as(Code.PROOF_STATE):
        check_ascending([series.record.name for series in private])
    if any(series.twin_id != claim.id for series in private):
        raise LedgerError(Code.PROOF_STATE, "it has a private series of another twin")
    return private


def _check_form(claim: CaseClaim, headers: Sequence[BlockHeader]) -> None:
    if len(headers) > STATES_MAX:
        raise LedgerError(Code.PROOF_STATE, f"a case has at most {STATES_MAX} states")
    check_ascending([header.height for header in headers])
    if not any(twin.id == claim.id for state in claim.states for twin in state.twins):
        raise LedgerError(Code.PROOF_STATE, "none of its states has the twin that it is about")
    if any(state.values for state in claim.states[:-1]):
        raise LedgerError(Code.PROOF_STATE, "only its last state may have values")
    for state in claim.states:
        check_ascending([proof.id.encode() for proof in state.twins])
        check_ascending([proof.key for proof in state.values])


def _state(header: BlockHeader, state: BlockState, times_us: Mapping[int, int]) -> Facts:
    return {
        "height": header.height,
        "time_us": header.time_us,
        "until_us": times_us.get(header.height + 1, header.time_us),
        "twins": [checked_part(header, twin) for twin in state.twins],
    }


def _records(state: BlockState) -> tuple[dict[str, Model], list[Facts]]:
    """Returns the models by id, and the totals of each series, from a state's checked values."""
    of_models: list[ValueProof] = []
    by_series: dict[tuple[str, str], list[ValueProof]] = {}
    for proof in state.values:
        rest = proof.key.partition(b"/")[2].decode("ascii", "replace")
        if proof.key.startswith(MODELS) and proof.value is not None:
            of_models.append(proof)
        elif proof.key.startswith(TOTALS):
            by_series.setdefault(TotalsKey.parse(rest)[:2], []).append(proof)
        elif proof.key.startswith(CORRECTIONS):
            by_series.setdefault(split_hour_record_key(rest)[0][:2], []).append(proof)
        elif not proof.key.startswith(ENTRIES):
            raise LedgerError(Code.PROOF_STATE, f"{quoted(proof.key)} has no part in a case")
    if len(of_models) > MODELS_MAX:
        raise LedgerError(Code.PROOF_STATE, f"a case has at most {MODELS_MAX} models")
    check_readable(models := StateClaim(state.block, tuple(of_models)))
    series = []
    for _, values in sorted(by_series.items()):
        totals = totals_in(StateClaim(state.block, tuple(values)))
        if totals is None:
            raise LedgerError(Code.PROOF_STATE, "it has a correction without its totals")
        series.append(totals.to_json())
    return {model.model.id: model.model for model in models_in(models)}, series


def _custody(claim: CaseClaim) -> list[CustodyEntry]:
    values = {proof.key: proof.value for proof in claim.states[-1].values}
    return [entry for _, entry in run_of_entries(claim.id, values)]


def _clauses(happenings: Sequence[Happening]) -> Iterator[tuple[str, str]]:
    """Yields the words for each added version of a rule that has raised one of the alarms."""
    applied = [happening.applied for happening in happenings]
    raisers = {
        who
        for update in applied
        if update.operation.HasField("raise_event")
        for who in update.authors
    }
    for update in applied:
        added = update.operation.add_rule
        version = f"{update.authors[0].partition('/')[0]}/{added.definition.name}@{added.version}"
        if added.definition.HasField("when") and version in raisers:
            yield version, say("clause", Clause(read_definition(added.definition)))


def _label(labels: Labels) -> str:
    return preferred_text(labels.display_name) if labels.display_name else ""


class _Meanings:
    """The display names and units that the file's models give. Without a model they are empty."""

    def __init__(self, models: Mapping[str, Model]) -> None:
        self._models = models
        self._needs = {key: read_model(model).needs for key, model in models.items()}
        self._parts: dict[str, dict[str, Part]] = {}

    def of(self, model_id: str, path: str) -> Facts:
        """Returns the `label` and the `unit` of a path."""
        if model_id not in self._parts:
            parts = all_parts(model_id, self._models) if self._is_whole(model_id) else []
            self._parts[model_id] = {part.path: part for part in parts}
        part, keys = part_at(self._parts[model_id], path)
        if part is None:
            return {"label": "", "unit": ""}
        return {"label": "" if keys else _label(part.content.labels), "unit": part.unit(keys)}

    def of_series(
        self, states: Sequence[Facts], happenings: Sequence[Happening], totals: Facts
    ) -> Facts:
        """Returns a series' `label` and `unit`, if its twin has one model for all its samples."""
        twins = (
            twin for state in states for twin in state["twins"] if twin["id"] == totals["twin"]
        )
        model_ids = {twin["version"]: twin["model"] for twin in twins}
        for _, _, (_, event, operation, _, _) in happenings:
            field = operation.WhichOneof("kind") or ""
            if event.subject == totals["twin"] and field in ("create_twin", "migrate_twin"):
                model_ids[event.version] = getattr(operation, field).model
        is_known = len(set(model_ids.values())) == 1
        is_known = is_known and min(model_ids) <= totals["first_version"]
        is_known = is_known and max(model_ids) >= totals["last_version"]
        return self.of(model_ids[max(model_ids)] if is_known else "", totals["series"])

    def _is_whole(self, model_id: str) -> bool:
        needed = [model_id]
        for needed_id in needed:
            if needed_id not in self._needs:
                return False
            needed += [
                dependency
                for dependency in dict.fromkeys(self._needs[needed_id])
                if dependency not in needed
            ]
        return True


def _courses(states: Sequence[Facts], meanings: _Meanings) -> list[Facts]:
    """Returns each property with its values in order, each with the last state that shows it."""
    courses: dict[tuple[str, str, str], Facts] = {}
    last_versions = {twin["id"]: twin["version"] for state in states for twin in state["twins"]}
    for state in states:
        for twin in state["twins"]:
            for leaf in twin["properties"]:
                naming = {"twin": twin["id"], "section": leaf["section"], "path": leaf["path"]}
                key = twin["id"], leaf["section"], leaf["path"]
                course = courses.setdefault(key, {**naming, "points": []})
                meaning = meanings.of(twin["model"], leaf["path"])
                points = course["points"]
                if points and points[-1]["origin"] == leaf["origin"]:
                    points.pop()
                course["label"] = meaning["label"]
                course["at_end"] = twin["version"] == last_versions[twin["id"]]
                points.append(_point(leaf, meaning["unit"], state))
    for course in courses.values():
        pairs = pairwise(course["points"])
        course["complete"] = all(b["origin"]["height"] == a["height"] + 1 for a, b in pairs)
    return [course for _, course in sorted(courses.items())]


def _point(leaf: Facts, unit: str, state: Facts) -> Facts:
    origin = leaf["origin"]
    observed_us = origin["observed_at_us"]
    return {
        "value": leaf["value"],
        "unit": unit,
        "time_us": origin["block_time_us"] if observed_us is None else observed_us,
        "origin": origin,
        "height": state["height"],
        "until_us": state["until_us"],
    }


def check_receipts(header: BlockHeader, block: BlockReceipts) -> None:
    """Checks that receipts are in their block, and in its order."""
    for proof in block.receipts:
        check_leaf(header.receipts_root, proof.receipt, decode_path(proof.path), proof.sides)
    check_ascending(
        position_of(receipt.sides, len(receipt.path) // _HASH_BYTES) for receipt in block.receipts
    )


def _happenings(header: BlockHeader, block: BlockReceipts) -> Iterator[Happening]:
    check_receipts(header, block)
    for proof in block.receipts:
        receipt = Receipt.decode(proof.receipt)
        for operation in disclosed_operations(receipt, proof):
            yield Happening(header, receipt.transaction_id, operation)


def disclosed_operations(receipt: Receipt, proof: ReceiptProof) -> Iterator[Applied]:
    """Yields the disclosed operations of a receipt whose inclusion was checked."""
    if not receipt.committed or receipt.effects:
        raise LedgerError(Code.PROOF_TRANSACTION, "it is no leaf of a committed transaction")
    if proof.transaction is None and not proof.effects:
        raise LedgerError(Code.PROOF_TRANSACTION, "it has a receipt, and discloses nothing of it")
    if proof.transaction is not None:
        if receipt.transaction_id != transaction_id(proof.transaction.body):
            raise LedgerError(Code.PROOF_TRANSACTION, "the receipt is another transaction's")
        authors = signed_transactions.check(proof.transaction)
        operations = operation_messages(proof.transaction.body)
        for index, (operation, event) in enumerate(zip(operations, receipt.events, strict=False)):
            yield Applied(index, event, operation, authors, None)
    effects = check_effects(proof.effects, [event.effect for event in receipt.events])
    for index, event in enumerate(receipt.events):
        if effect := effects.get(event.effect):
            yield Applied(index, event, effect.operation(), effect.authors, effect)

"""Warns that others keep their rights, since a transfer leaves a twin's policy and readers."""

from collections.abc import Sequence
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.plans.consequences.rule_rights import visible_policy
from twinledger.client.plans.consequences.terms import kept_content, kept_series
from twinledger.client.reading.best_effort import abbreviated_list, best_effort
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.json_form import to_json
from twinledger.core.proofs.wording.phrases import listing
from twinledger.core.twins.access_rules import Effect, Rule, SignOff, in_force

_TWINS_MAX: Final = 20


async def kept_policy_warnings(session: Session, operations: Sequence[Operation]) -> list[Finding]:
    """Returns the warnings for the transfers among `operations`, from unverified reads."""
    transfers = [
        operation.transfer_twin for operation in operations if operation.HasField("transfer_twin")
    ]
    warnings = []
    unseen = {transfer_twin.twin_id for transfer_twin in transfers}
    reads = PlainReads(session)
    async with best_effort(session, None):
        for transfer in transfers[:_TWINS_MAX]:
            if (policy := await visible_policy(reads, transfer.twin_id)) is None:
                continue
            others = (rule for rule in policy.rules if _is_against(rule, transfer.new_owner))
            entries: list[Rule | SignOff] = [*others, *policy.sign_offs]
            if kept := [_text(entry) for entry in entries if in_force(entry, session.time.now_us)]:
                text = (
                    f"The policy of {transfer.twin_id} stays with a transfer:"
                    f" {abbreviated_list(kept)}."
                )
                warnings.append(Finding("POLICY_STAYS", text, twin=transfer.twin_id))
            twin = await reads.twin(transfer.twin_id, None)
            warnings += kept_content(twin.id, twin.contents, transfer.new_owner)
            series = [private_series.name for private_series in twin.private_series]
            warnings += kept_series(twin.id, series, transfer.new_owner)
            if not policy.partial:
                unseen.discard(transfer.twin_id)
    if unseen:
        text = (
            f"The policy of {abbreviated_list(unseen)} stays with a transfer, and could not be"
            " read in full. Others may keep rights, so have an admin read it first."
        )
        warnings.append(Finding("POLICY_STAYS", text, Weight.NOTE, twin=" ".join(sorted(unseen))))
    return warnings


def _is_against(rule: Rule, buyer: str) -> bool:
    """Returns whether a rule gives rights to others, or takes rights from the buyer."""
    if rule.effect is Effect.GRANT:
        return rule.subject.member != buyer
    return rule.subject.member in (buyer, None)


def _text(entry: Rule | SignOff) -> str:
    actions = listing(to_json(entry.permissions)) + (f" at {entry.path}" if entry.path else "")
    if isinstance(entry, SignOff):
        return f"a sign-off guards {actions}"
    return f"{entry.subject.text} {'may' if entry.effect is Effect.GRANT else 'may not'} {actions}"

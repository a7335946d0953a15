"""Renders plans, their reviews and proposals as text and as JSON."""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import asdict
from typing import Any, Final

from twinledger.cli.consortium.upgrading import pending_text, readiness_json, readiness_text
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.output import (
    fields_text,
    table_text,
    time_text,
)
from twinledger.client import ChangeReview, ConsortiumState, TransactionReceipt
from twinledger.consensus import NodeId
from twinledger.core.consortium.files.join_file import JoinFile
from twinledger.core.consortium.governance import allowances
from twinledger.core.consortium.governance.changes import (
    AdmitMember,
    Change,
    ChangeProtocol,
    ChangeRules,
    GrantNamespaces,
)
from twinledger.core.consortium.governance.plan import Plan, Quorums, change_value
from twinledger.core.consortium.governance.proposals import Proposal, Status
from twinledger.core.consortium.members import Consortium
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.json_form import record_to_json
from twinledger.core.ledger.untrusted import legible_quote
from twinledger.core.proofs.wording.proposals import meaning, setting_value

_OUTCOMES: Final = {
    "PROPOSED": "Proposal {} is made, with your approval.",
    "VOTED": "The vote on proposal {} is counted; it is still open.",
    "PROPOSAL_PASSED": "Proposal {} has passed and taken effect.",
    "PROPOSAL_REJECTED": "Proposal {} is rejected: it cannot pass any more.",
    "PROPOSAL_WITHDRAWN": "Proposal {} is withdrawn.",
}


def outcome_answer(receipt: TransactionReceipt, change: Change | None = None) -> Answer:
    """Returns the outcome of a proposal or of a vote on a change, and what comes next."""
    return Answer(receipt, _outcome_lines(receipt, change))


def _outcome_lines(receipt: TransactionReceipt, change: Change | None) -> Iterator[str]:
    event = receipt.events[0]
    if event.kind == "PROPOSAL_PASSED" and isinstance(change, ChangeProtocol):
        yield f"Proposal {event.subject} has passed. (block {receipt.height})"
        if change.activation_height > receipt.height + 1:
            yield pending_text(change)
        return
    yield f"{_OUTCOMES[event.kind].format(event.subject)} (block {receipt.height})"
    if event.kind == "PROPOSED":
        vote = next_command(Step.VOTE, number=event.subject)
        yield f"Others vote with --approve or --reject, or see the plan with neither: {vote}"
        yield f"To take it back: {next_command(Step.WITHDRAW, number=event.subject)}"


def way_back_text(planned: Plan) -> str:
    """Returns how a change can be taken back once it has passed, or that it cannot."""
    match planned.change:
        case ChangeRules() if allowances.settings_in(planned.change):
            return "Another vote can change the allowance, or end it."
        case ChangeRules(rules, limits):
            old = asdict(planned.before.rules) | asdict(planned.before.limits)
            settings = [f"{name}={old[name]}" for name, _ in (*rules, *limits)]
            command = next_command(Step.PROPOSE_RULES, settings=settings)
            return f"Another vote can restore the old values: {command}"
        case GrantNamespaces():
            return "Another vote can give the namespaces back."
        case AdmitMember():
            return "Only a removal can take this back, and it ends the member's name for ever."
    return "Once it has passed, it cannot be taken back."


def reason_lines(reason: str) -> list[str]:
    """Returns a proposer's reason in quotes, so that it cannot pass for the program's words."""
    return [f"Reason: {legible_quote(reason)}"] if reason else []


def one_vote_warnings(co_signers: Collection[object]) -> list[Finding]:
    """Returns a warning for whoever may expect that further signatures are further votes."""
    text = "--also-sign casts no further vote: only the first admin or delegate who signs votes."
    return [Finding("ONE_VOTE", text)] if co_signers else []


def change_text(change: Change) -> str:
    """Returns a change on one line, as it is typed."""
    values = map(_value_text, change_json(change).values())
    return " ".join(text for text in values if text != "-")


def basis_text(now: ConsortiumState) -> str:
    """Says which height and which nodes an answer or a vote is based on."""
    return f"{now.basis[0].upper()}{now.basis[1:]}."


def basis_json(now: ConsortiumState) -> dict[str, Any]:
    """Returns the height and the nodes that an answer is based on, as JSON."""
    return {
        "height": now.height,
        "certified": not now.reported_by,
        "as_nodes_say": list(now.reported_by),
    }


def change_json(change: Change) -> dict[str, Any]:
    """Returns a change as JSON; a join file is reduced to its member and node."""
    if isinstance(change, AdmitMember):
        member = JoinFile.parse(change.join_file).member
        (node,) = member.nodes
        return {"kind": "admit_member", "member": member.name, "node": node.node_id}
    if isinstance(change, GrantNamespaces) and not change.member:
        return {"kind": "revoke_namespaces", "namespaces": list(change.namespaces)}
    return dict(change_value(change))


def review_json(review: ChangeReview) -> dict[str, Any]:
    """Returns a plan as JSON: before and after, the approvals needed, and the risks."""
    planned, answering = review.planned, review.answering
    nodes = {"nodes": readiness_json(review.readiness)} if review.readiness else {}
    return {
        "plan": planned.hash,
        "ground": planned.ground,
        "change": change_json(planned.change),
        "approvals_needed": planned.approvals_needed,
        "before": _side_json(planned.before, answering),
        "after": _side_json(planned.after, answering),
        "meaning": meaning(planned.change, planned.before),
        "warnings": review.warnings,
        **nodes,
        "voids": review.voids,
    }


def _side_json(consortium: Consortium, answering: Collection[NodeId]) -> dict[str, Any]:
    quorums = Quorums.of(consortium)
    return {
        "members": [member.name for member in consortium.members],
        "nodes": list(quorums.nodes),
        "not_answering": [node for node in quorums.nodes if node not in answering],
        "ordering_quorum": quorums.ordering,
        "certificate_quorum": quorums.certifying,
        "single_failures_that_stop_ordering": list(quorums.stop_ordering(answering)),
        "single_failures_that_stop_certifying": list(quorums.stop_certifying(answering)),
        "rules": asdict(consortium.rules),
        "limits": asdict(consortium.limits),
        "namespaces": dict(consortium.namespaces),
    }


def review_lines(review: ChangeReview) -> Iterator[str]:
    """Yields a plan, the nodes that are ready for it, and the way back."""
    yield from plan_lines(review.planned, review.answering, review.plan_warnings)
    if review.readiness:
        yield f"\n{readiness_text(review.readiness)}"
    yield f"\n{way_back_text(review.planned)}"


def plan_lines(
    planned: Plan, answering: Collection[NodeId], warnings: Iterable[str]
) -> Iterator[str]:
    """Yields a plan in words, and as a table of before and after."""
    yield from meaning(planned.change, planned.before)
    yield ""
    before = _side_json(planned.before, answering)
    after = _side_json(planned.after, answering)
    yield fields_text(
        [
            *((name, _value_text(value)) for name, value in change_json(planned.change).items()),
            ("plan", planned.hash.hex()),
            ("approvals needed", f"{planned.approvals_needed} of {len(before['members'])} members"),
        ]
    )
    for warning in warnings:
        yield f"Warning: {warning}"
    yield ""
    rows = [
        (name.replace("_", " "), _text(before[name]), _text(after[name]))
        for name in before
        if name not in {"rules", "limits", "namespaces"}
    ]
    numbers = [
        (name, setting_value(name, value), setting_value(name, after[part][name]))
        for part in ("rules", "limits")
        for name, value in before[part].items()
        if value != after[part][name]
    ]
    holders = [
        (namespace, old or "nobody", new or "nobody")
        for namespace, old, new in planned.namespace_holders()
    ]
    yield table_text(("", "BEFORE", "AFTER"), [*rows, *numbers, *holders])


def _text(value: Any) -> str:
    return (", ".join(value) or "none") if isinstance(value, list) else str(value)


def proposal_json(proposal: Proposal, now: ConsortiumState, time_us: int) -> Any:
    """Returns a proposal as JSON, with the hash of its plan and what it means."""
    return record_to_json(
        proposal,
        standing=now.status_of(proposal, time_us),
        meaning=meaning_of(proposal, now, time_us),
        change=change_json(proposal.change),
        plan=proposal.plan,
        decided_height=proposal.decided_height or None,
    )


def meaning_of(proposal: Proposal, now: ConsortiumState, time_us: int) -> list[str]:
    """Returns a proposal in words; while it can pass, they also say what it replaces."""
    is_open = now.status_of(proposal, time_us) == Status.OPEN
    return meaning(proposal.change, now.consortium if is_open else None)


def _value_text(value: Any) -> str:
    if isinstance(value, dict):
        return " ".join(f"{name}={number}" for name, number in value.items()) or "-"
    return " ".join(value) if isinstance(value, list) else str(value)


def proposals_text(proposals: list[Proposal], now: ConsortiumState, time_us: int) -> str:
    """Returns one proposal per line, and whether an open one can still pass.

    Args:
        proposals: The proposals.
        now: The consortium.
        time_us: The current time in microseconds since 1970, which is close to the block time.
    """
    return table_text(
        ("NUMBER", "STATUS", "CHANGE", "PROPOSER", "APPROVE", "REJECT", "UNTIL"),
        [
            (
                proposal.number,
                now.status_of(proposal, time_us),
                change_text(proposal.change),
                proposal.proposer,
                ", ".join(member for member, vote in proposal.votes.items() if vote),
                ", ".join(member for member, vote in proposal.votes.items() if not vote) or "-",
                time_text(proposal.expires_at_us),
            )
            for proposal in proposals
        ],
    )

"""Renders plans and proposals as text and as JSON."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import asdict
from typing import Any, Final

import click

from twinledger.cli.consortium.upgrading import pending_text
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.output import (
    print_fields,
    print_json,
    print_table,
    time_text,
    wants_json,
    warnings_json,
)
from twinledger.client import ConsortiumState, TransactionReceipt
from twinledger.client.internal.governing import namespace_holders, plan_warnings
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
from twinledger.core.ledger.json_form import record_to_json, to_json
from twinledger.core.ledger.untrusted import legible_quote
from twinledger.core.proofs.wording.proposals import meaning, setting_value
from twinledger.system.warning import warn

_OUTCOMES: Final = {
    "PROPOSED": "Proposal {} is made, with your approval.",
    "VOTED": "The vote on proposal {} is counted; it is still open.",
    "PROPOSAL_PASSED": "Proposal {} has passed and taken effect.",
    "PROPOSAL_REJECTED": "Proposal {} is rejected: it cannot pass any more.",
    "PROPOSAL_WITHDRAWN": "Proposal {} is withdrawn.",
}


def print_outcome(
    receipt: TransactionReceipt, change: Change | None = None, warnings: Sequence[str] = ()
) -> None:
    """Prints the outcome of a proposal or a vote on a change, and what comes next.

    The `warnings` are for JSON; a person has seen them before the vote.
    """
    if wants_json():
        print_json(to_json(receipt) | warnings_json(warnings))
        return
    event = receipt.events[0]
    text = f"{_OUTCOMES[event.kind].format(event.subject)} (block {receipt.height})"
    if event.kind == "PROPOSED":
        vote = next_command(Step.VOTE, number=event.subject)
        text += f"\nOthers vote with --approve or --reject, or see the plan with neither: {vote}"
        text += f"\nTo take it back: {next_command(Step.WITHDRAW, number=event.subject)}"
    elif event.kind == "PROPOSAL_PASSED" and isinstance(change, ChangeProtocol):
        text = f"Proposal {event.subject} has passed. (block {receipt.height})"
        if change.activation_height > receipt.height + 1:
            text += f"\n{pending_text(change)}"
    click.echo(text)


def print_before_vote(lines: Iterable[str], warnings: Iterable[Finding]) -> None:
    """Prints on standard error what is about to be approved or rejected; nothing with --json."""
    if not wants_json():
        click.echo("\n".join(lines), err=True)
        warn(warnings)  # the SDK finds some of them again, and each is printed once


def way_back_lines(planned: Plan) -> list[str]:
    """Returns how a change can be taken back once it has passed, or that it cannot."""
    match planned.change:
        case ChangeRules() if allowances.settings_in(planned.change):
            return ["Another vote can change the allowance, or end it."]
        case ChangeRules(rules, limits):
            old = asdict(planned.before.rules) | asdict(planned.before.limits)
            settings = [f"{name}={old[name]}" for name, _ in (*rules, *limits)]
            command = next_command(Step.PROPOSE_RULES, settings=settings)
            return [f"Another vote can restore the old values: {command}"]
        case GrantNamespaces():
            return ["Another vote can give the namespaces back."]
        case AdmitMember():
            return ["Only a removal can take this back, and it ends the member's name for ever."]
    return ["Once it has passed, it cannot be taken back."]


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


def print_basis(now: ConsortiumState) -> None:
    """Prints to standard error which height and which nodes an answer or a vote is based on."""
    click.echo(f"{now.basis[0].upper()}{now.basis[1:]}.", err=True)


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


def plan_json(planned: Plan, answering: Collection[NodeId]) -> dict[str, Any]:
    """Returns a plan as JSON: before and after, the approvals needed, and the risks."""
    return {
        "plan": planned.hash,
        "ground": planned.ground,
        "change": change_json(planned.change),
        "approvals_needed": planned.approvals_needed,
        "before": _side_json(planned.before, answering),
        "after": _side_json(planned.after, answering),
        "meaning": meaning(planned.change, planned.before),
        "warnings": plan_warnings(planned, answering),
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


def print_plan(planned: Plan, answering: Collection[NodeId], warnings: Iterable[str]) -> None:
    """Prints a plan in words, and as a table of before and after."""
    click.echo("\n".join([*meaning(planned.change, planned.before), ""]))
    before, after = _side_json(planned.before, answering), _side_json(planned.after, answering)
    print_fields(
        [
            *((name, _value_text(value)) for name, value in change_json(planned.change).items()),
            ("plan", planned.hash.hex()),
            ("approvals needed", f"{planned.approvals_needed} of {len(before['members'])} members"),
        ]
    )
    for warning in warnings:
        click.echo(f"Warning: {warning}")
    click.echo()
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
    print_table(("", "BEFORE", "AFTER"), [*rows, *numbers, *namespace_holders(planned)])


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


def replacement_warnings(
    consortium: Consortium, old: NodeId, new: NodeId, answering: Collection[NodeId]
) -> list[str]:
    """Returns warnings if a replacement needs one of its two nodes because others are down."""
    quorums, warnings = Quorums.of(consortium), []
    others = set(answering) - {old, new}
    if old in answering and len(others.intersection(quorums.nodes)) < quorums.ordering:
        warnings.append(
            f"Keep {old} running until {new} votes: without it too few nodes are left to order."
        )
    missing = quorums.certifying - len(others.intersection(quorums.cosigning))
    if missing > 0:
        warnings.append(
            f"Start {new} as soon as this is done. Nothing new can be certified before {missing} "
            "more of the members' nodes are up."
        )
    return warnings


def _value_text(value: Any) -> str:
    if isinstance(value, dict):
        return " ".join(f"{name}={number}" for name, number in value.items()) or "-"
    return " ".join(value) if isinstance(value, list) else str(value)


def print_proposals(proposals: list[Proposal], now: ConsortiumState, time_us: int) -> None:
    """Prints one proposal per line, and whether an open one can still pass.

    Args:
        proposals: The proposals.
        now: The consortium.
        time_us: The current time in microseconds since 1970, which is close to the block time.
    """
    print_table(
        ("NUMBER", "STATUS", "CHANGE", "PROPOSER", "APPROVE", "REJECT", "UNTIL"),
        [
            (
                each.number,
                now.status_of(each, time_us),
                change_text(each.change),
                each.proposer,
                ", ".join(member for member, vote in each.votes.items() if vote),
                ", ".join(member for member, vote in each.votes.items() if not vote) or "-",
                time_text(each.expires_at_us),
            )
            for each in proposals
        ],
    )

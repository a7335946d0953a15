"""`consortium proposals`, `vote` and `withdraw`."""

from collections.abc import Iterator

import click

from twinledger.cli.consortium.rendering import (
    basis_json,
    basis_text,
    change_text,
    meaning_of,
    one_vote_warnings,
    outcome_answer,
    proposal_json,
    proposals_text,
    reason_lines,
    review_json,
    review_lines,
    way_back_text,
)
from twinledger.cli.consortium.upgrading import force_option, readiness_text
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer, narrate
from twinledger.cli.shell.arguments import hex_bytes
from twinledger.cli.shell.asking.options import submit
from twinledger.cli.shell.connection import Connection, connection_options, writing_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import (
    warning_lines,
)
from twinledger.client import (
    Ballot,
    ChangeReview,
    ConsortiumState,
    Ledger,
    TransactionReceipt,
    operations,
)
from twinledger.core.consortium.governance.proposals import HEIGHT_PASSED, Proposal, Status
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.system.warning import warn

_PLAN_BYTES = 32


@exampled_command(example="twinledger consortium proposals --devnet D")
@connection_options
def proposals(connection: Connection) -> Answer:
    """Lists proposals, the newest first, decided ones too, and says what the open ones mean."""

    async def work(ledger: Ledger) -> tuple[list[Proposal], ConsortiumState, int]:
        return (
            await ledger.proposals(),
            await ledger.consortium(allow_uncertified=True),
            ledger.now_us,
        )

    all_proposals, now, now_us = connection.run(work)
    narrate(basis_text(now), err=True)
    listed = [proposal_json(proposal, now, now_us) for proposal in all_proposals]
    record = {"proposals": listed, "basis": basis_json(now)}
    return Answer(record, _proposal_lines(all_proposals, now, now_us))


def _proposal_lines(listed: list[Proposal], now: ConsortiumState, now_us: int) -> Iterator[str]:
    yield proposals_text(listed, now, now_us)
    for proposal in listed:
        if proposal.reason or now.status_of(proposal, now_us) == Status.OPEN:
            lines = [*meaning_of(proposal, now, now_us), *reason_lines(proposal.reason)]
            yield "\n  ".join([f"\nProposal {proposal.number}:", *lines])


@exampled_command(
    example="""
twinledger consortium vote 1 --devnet D --as maker/admin
twinledger consortium vote 1 --approve --devnet D --as maker/admin
"""
)
@click.argument("number", type=click.IntRange(1))
@click.option("--approve/--reject", default=None, help="The vote; it cannot be taken back.")
@click.option(
    "--plan",
    metavar="HEX",
    help="Fail with PLAN_CHANGED, and cast nothing, unless the proposal has this plan.",
)
@force_option
@writing_options
def vote(
    number: int, approve: bool | None, plan: str | None, force: bool, connection: Connection
) -> Answer:
    """Shows a proposal's plan or, with --approve or --reject, votes on it for your member.

    NUMBER is the proposal's, as `consortium proposals` lists it. The vote counts only for the
    change that is displayed; it is refused if the proposal makes another. Admins and delegates
    may vote.
    """
    expected = None if plan is None else hex_bytes(plan, _PLAN_BYTES, "--plan")
    if approve is None:
        return connection.run_up_to_date(lambda ledger: _read_ballot(ledger, number, expected))
    change = None

    async def work(ledger: Ledger) -> TransactionReceipt:
        nonlocal change
        ballot = await ledger.governance.ballot(number, plan=expected)
        proposal = ballot.proposal
        warnings = one_vote_warnings(connection.co_signers)
        change, words = proposal.change, meaning_of(proposal, ballot.state, ballot.time_us)
        reason = reason_lines(proposal.reason)
        narrate([_heading(proposal), *words, *reason, basis_text(ballot.state)], err=True)
        if approve and (review := await ledger.governance.check_approval(ballot, force=force)):
            if review.readiness:
                narrate(readiness_text(review.readiness), err=True)
            narrate(way_back_text(review.planned), err=True)
            warnings += review.warnings
        warn(warnings)  # the SDK finds some of them again, and each is printed once
        return await submit(ledger, operations.vote(number, proposal.plan, approve=approve))

    receipt = connection.run_up_to_date(work)
    return outcome_answer(receipt, change)


def _heading(proposal: Proposal) -> str:
    # With the plan's hash: two join files may have the same names but different keys.
    return (
        f"Proposal {proposal.number} by {proposal.proposer}: {change_text(proposal.change)}\n"
        f"Its plan is {proposal.plan.hex()}."
    )


async def _read_ballot(ledger: Ledger, number: int, plan: bytes | None) -> Answer:
    """Answers with a proposal and, while it can be voted on, with what it would do."""
    ballot = await ledger.governance.ballot(number, plan=plan)
    review = await ledger.governance.review_ballot(ballot)
    narrate(basis_text(ballot.state), err=True)
    narrate(warning_lines(review.other_warnings if review else ()), err=True)
    record = {
        "proposal": proposal_json(ballot.proposal, ballot.state, ballot.time_us),
        "voted": False,
        "effects": review and review_json(review),
        "basis": basis_json(ballot.state),
    }
    return Answer(record, _ballot_lines(ballot, review), is_bare=True)


def _ballot_lines(ballot: Ballot, review: ChangeReview | None) -> Iterator[str]:
    proposal = ballot.proposal
    yield _heading(proposal)
    yield from reason_lines(proposal.reason)
    yield f"\n{proposals_text([proposal], ballot.state, ballot.time_us)}\n"
    if review:
        yield from review_lines(review)
        choice = f"--approve or --reject, and --plan {proposal.plan.hex()}"
        yield f"\nNo vote was cast. To vote on exactly this, add {choice}"
        return
    yield from meaning_of(proposal, ballot.state, ballot.time_us)
    yield "\nNo vote was cast, and none can be any more."
    if ballot.status == HEIGHT_PASSED:
        yield f"To propose it with a later height: {next_command(Step.PROPOSE_PROTOCOL)}"


@exampled_command(example="twinledger consortium withdraw 1 --devnet D")
@click.argument("number", type=click.IntRange(1))
@writing_options
def withdraw(number: int, connection: Connection) -> Answer:
    """Withdraws a proposal of your member."""
    return outcome_answer(connection.submit(operations.withdraw(number)))

"""The actions that answer other members: approvals, proposals, offered rules and alarms."""

from twinledger.client import operations
from twinledger.client.connecting import connect
from twinledger.client.connection.warning import warn
from twinledger.client.governing.review import check_approval, proposal_to_vote_on
from twinledger.client.ledger import Ledger, session_of
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.simulations import Simulation
from twinledger.portal.signing.actions import Action, present


def approve(number: int, approval_hash: bytes) -> Action:
    """Approves the approval that has this hash."""

    async def call(ledger: Ledger, is_draft: bool) -> TransactionReceipt:
        answered = await ledger.approvals.approve(number, approval_hash, dry_run=is_draft)
        if is_draft:  # the first real transaction may be a recount
            await ledger.submit(operations.approve(number, approval_hash))
        return present(answered.receipt)

    async def trial(ledger: Ledger) -> Simulation | None:
        return (await ledger.approvals.preview(number)).simulation

    return Action(call, is_simulated=False, trial=trial)


def decline(number: int, reason: str = "") -> Action:
    """Declines an approval for the actor's party."""

    async def call(ledger: Ledger, _is_draft: bool) -> TransactionReceipt:
        return present((await ledger.approvals.decline(number, reason)).receipt)

    return Action(call, is_simulated=False)


def vote(number: int, plan: bytes, *, approves: bool) -> Action:
    """Votes on the proposal that has this plan; for it only if that would not stop the ledger."""

    async def call(ledger: Ledger, _is_draft: bool) -> TransactionReceipt:
        if approves:
            await _check_vote(ledger, number, plan)
        return await ledger.submit(operations.vote(number, plan, approve=approves))

    return Action(call)


async def _check_vote(ledger: Ledger, number: int, plan: bytes) -> None:
    # The checks ask every member's node, and the actor's client knows only its own member's.
    own = session_of(ledger).nodes.addresses
    async with connect(own, profile=ledger.profile, identity=ledger.identity) as reader:
        reviewed = await check_approval(reader, *await proposal_to_vote_on(reader, number, plan))
    warn(reviewed.warnings if reviewed else ())


def accept_rule(version: str) -> Action:
    """Binds the actor's member's twins by a version of a rule, such as `acme/service@2`."""
    return Action(lambda ledger, _is_draft: ledger.rules.accept(version))


def close_alarm(twin_id: str, name: str, through_version: int, reason: str = "") -> Action:
    """Closes a twin's alarms of one name, up to the one that made a version."""

    async def call(ledger: Ledger, _is_draft: bool) -> TransactionReceipt:
        closed = await ledger.twins.close_alarm(
            twin_id, name, through_version=through_version, reason=reason
        )
        return closed.receipt

    return Action(call)

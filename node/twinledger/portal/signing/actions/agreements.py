"""The actions that answer other members: approvals, proposals, offered rules and alarms."""

from twinledger.client import Ledger, Operation, Simulation, TransactionReceipt, connect, operations
from twinledger.client.internal.connection import session_of
from twinledger.client.internal.writing import (
    ClosingRequest,
    acceptance,
    closing,
    prepare_decline,
    writer_of,
)
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.escapes import escape_path, escape_twin_id
from twinledger.mirror.reading.mirror import Mirror
from twinledger.portal.signing import conditions
from twinledger.portal.signing.actions import Action, present
from twinledger.system.warning import warn


def approve(
    mirror: Mirror, number: int, approval_hash: bytes, *, seen: str | None, reservation: str = ""
) -> Action:
    """Approves the approval that has this hash. `seen` is from the `Inspection` shown."""
    mark = conditions.read_seen(seen)

    async def answer(ledger: Ledger, *, dry_run: bool) -> TransactionReceipt | None:
        await conditions.check_before_signing(mirror, ledger, number, mark)
        height = mark.height if mark else None
        answered = await ledger.approvals.approve(
            number, approval_hash, dry_run=dry_run, seen=height, reservation=reservation
        )
        return answered.receipt

    async def build(ledger: Ledger, _is_draft: bool) -> list[Operation]:
        await answer(ledger, dry_run=True)
        return [operations.approve(number, approval_hash, reservation)]

    async def send(ledger: Ledger) -> TransactionReceipt:
        return present(await answer(ledger, dry_run=False))

    async def trial(ledger: Ledger) -> Simulation | None:
        return (await ledger.approvals.preview(number, conditions=False)).simulation

    return Action(build, send, trial)


def decline(number: int, reason: str = "") -> Action:
    """Declines an approval for the actor's party."""

    async def build(ledger: Ledger, _is_draft: bool) -> list[Operation]:
        return [await prepare_decline(ledger.approvals, number, reason)]

    async def trial(_ledger: Ledger) -> None:
        """It changes no twin."""

    return Action(build, trial=trial)


def vote(number: int, plan: bytes, *, approves: bool) -> Action:
    """Votes on the proposal that has this plan; for it only if that would not stop the ledger."""

    async def build(ledger: Ledger, _is_draft: bool) -> list[Operation]:
        if approves:
            await _check_vote(ledger, number, plan)
        return [operations.vote(number, plan, approve=approves)]

    return Action(build)


async def _check_vote(ledger: Ledger, number: int, plan: bytes) -> None:
    # The checks ask every member's node, and the actor's client knows only its own member's.
    own = session_of(ledger).nodes.addresses
    async with connect(own, profile=ledger.profile, identity=ledger.identity) as reader:
        ballot = await reader.governance.ballot(number, plan=plan)
        reviewed = await reader.governance.check_approval(ballot)
    warn(reviewed.warnings if reviewed else ())


def accept_rule(version: str, *, grant_writes: bool = False) -> Action:
    """Binds the actor's member's twins by a version of a rule, such as `acme/service@2`."""

    async def build(ledger: Ledger, _is_draft: bool) -> list[Operation]:
        return [acceptance(ledger.rules, version, grant_writes=grant_writes)]

    return Action(build)


def close_alarm(
    twin_id: str,
    name: str,
    through_version: int,
    reason: str = "",
    seen_at: Timestamp | None = None,
) -> Action:
    """Closes a twin's alarms of one name, up to the one that has a version."""

    async def build(ledger: Ledger, _is_draft: bool) -> list[Operation]:
        request = ClosingRequest(
            twin_id=escape_twin_id(twin_id),
            name=escape_path(name),
            through_version=through_version,
            reason=reason,
            seen_at=seen_at,
        )
        return [(await closing(writer_of(ledger), request, None))[0]]

    return Action(build)

"""Plans the upgrade to a newer protocol: when it begins, and which nodes are ready."""

import asyncio
from collections.abc import Mapping
from typing import Final

from twinledger.client import operations
from twinledger.client.connection.failures import NotSigned, Rejected
from twinledger.client.connection.session import Session
from twinledger.client.operated_node import OperatedNode
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.past import Past
from twinledger.client.records.consortium import ConsortiumState
from twinledger.consensus import NodeId
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.consortium.governance.features import FIRST_VERSION
from twinledger.core.consortium.governance.plan import Quorums
from twinledger.core.consortium.members import Consortium
from twinledger.core.inputs.findings import Finding, findings
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import DAY_US, MINUTE_US
from twinledger.core.proofs.wording.phrases import plural

FILLER_BLOCKS: Final = 10_000
"""The most blocks that are made at once to reach a height, unless more are asked for."""

_VOTING_US: Final = 3 * DAY_US
_SPARE_BLOCKS: Final = 20
"""Room for the votes themselves, and for some writes after an idle time."""
_STATUS_SECONDS: Final = 5.0


@frozen
class Readiness:
    """Which nodes would go on under a protocol version, as each says of itself.

    Attributes:
        version: The protocol version.
        obstacles: For each node, why it would not; empty if it is ready.
        quorums: The consortium's quorums.
    """

    version: int
    obstacles: Mapping[NodeId, str]
    quorums: Quorums

    @property
    def not_ready(self) -> list[NodeId]:
        """The nodes that would stop, or did not answer."""
        return [node for node, obstacle in self.obstacles.items() if obstacle]

    @property
    def stops_ledger(self) -> bool:
        """Whether too few nodes would be left to order blocks, or to certify them."""
        ready = self.obstacles.keys() - self.not_ready
        quorums = self.quorums
        can_certify = len(ready.intersection(quorums.cosigning)) >= quorums.certifying
        return len(ready) < quorums.ordering or not can_certify

    def require_enough(self) -> None:
        """Raises NODES_NOT_READY if the ledger would stop."""
        if self.stops_ledger:
            needed = max(self.quorums.ordering, self.quorums.certifying)
            nodes = "; ".join(f"{node} {self.obstacles[node]}" for node in self.not_ready)
            detail = f"{needed} of {len(self.obstacles)} must execute protocol {self.version}"
            raise LedgerError(Code.NODES_NOT_READY, f"{detail}, but {nodes}")


async def ask_readiness(session: Session, consortium: Consortium, version: int) -> Readiness:
    """Asks every member's node whether it executes a protocol version."""

    async def obstacle(node: NodeId) -> str:
        try:
            status = await OperatedNode(session, node).status(timeout_seconds=_STATUS_SECONDS)
        except NotSigned:
            raise
        except LedgerError as error:
            return f"does not answer ({error.code})"
        newest = max(status.protocol_versions, default=FIRST_VERSION)
        return "" if version in status.protocol_versions else f"executes up to protocol {newest}"

    quorums = Quorums.of(consortium)
    obstacles = await asyncio.gather(*map(obstacle, quorums.nodes))
    return Readiness(version, dict(zip(quorums.nodes, obstacles, strict=True)), quorums)


async def _recent_blocks(session: Session, past: Past, height: int, span_us: int) -> int:
    """Returns how many blocks up to a height were made within the last `span_us`."""
    with suppress_codes(Code.OUTSIDE_LEDGER):  # the ledger is younger
        return max(0, height - await past.height(Timestamp(session.time.now_us - span_us), None))
    return height


async def suggest_height(session: Session, past: Past, now: ConsortiumState, version: int) -> int:
    """Returns a first block for a protocol version that leaves the members time to vote.

    It lies as many blocks ahead as were made in the last three days, or in the last minute if the
    proposer decides alone. A rate is not extrapolated: after a short burst on a young ledger, that
    height might never come.
    """
    votes = now.plan(ChangeProtocol(version, now.height + 2)).approvals_needed
    span_us = min(_VOTING_US, now.consortium.rules.proposal_lifetime_us) if votes > 1 else MINUTE_US
    recent = await _recent_blocks(session, past, now.height, span_us)
    return now.height + recent + votes * _SPARE_BLOCKS


async def fill_blocks(writer: Writer, height: int, until: int, blocks_max: int) -> int:
    """Makes blocks after `height` up to the height `until`, but at most `blocks_max` of them.

    A ledger makes a block only for a transaction. Each of these withdraws proposal 0, which does
    not exist, so it is rejected and changes nothing. Returns the height that was reached.
    """
    for _ in range(blocks_max):
        if height >= until:
            break
        try:
            await writer.commit(operations.withdraw(0), None)
        except Rejected as rejected:
            height = rejected.receipt.height
    return height


async def upgrade_warnings(
    session: Session,
    past: Past,
    now: ConsortiumState,
    change: ChangeProtocol,
    readiness: Readiness,
    votes: int,
) -> list[Finding]:
    """Returns warnings about nodes that would stop, and a height that is too near or too far.

    `votes` is the number of approvals that are still needed after the caller's.
    """
    warnings = []
    before = f"before block {change.activation_height:,}"
    if readiness.not_ready:
        nodes = ", ".join(readiness.not_ready)
        outcome = (
            "the whole ledger stops"
            if readiness.stops_ledger
            else "the ledger goes on without them"
        )
        warnings.append(f"Unless these nodes are upgraded {before}, {outcome}: {nodes}.")
    ahead = change.activation_height - now.height
    a_day = await _recent_blocks(session, past, now.height, DAY_US)
    pace = f"It is {plural(ahead, 'block')} ahead, and the last day made {a_day:,}."
    if votes > 0 and ahead <= max(votes + 1, a_day // 4):
        warnings.append(f"The vote fails unless it is complete {before}. {pace}")
    elif ahead > max(FILLER_BLOCKS, 30 * a_day):
        far = f"Block {change.activation_height:,} is far away, and cannot be changed once agreed."
        warnings.append(f"{far} {pace}")
    return findings("UPGRADE_AT_RISK", warnings)

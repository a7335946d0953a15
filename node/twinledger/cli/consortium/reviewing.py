"""Reviews a change before it is proposed or voted on: its plan, its risks, and what it voids."""

from collections.abc import Collection
from dataclasses import dataclass
from typing import Any

import click

from twinledger.cli.consortium.rendering import plan_json, plan_warnings, print_plan
from twinledger.cli.consortium.upgrading import readiness_json, readiness_text, upgrade_warnings
from twinledger.cli.content.warnings import removal_warnings
from twinledger.cli.shell.output import print_warnings
from twinledger.client import Ledger
from twinledger.client.records.consortium import ConsortiumState
from twinledger.consensus import NodeId
from twinledger.consortium.governance.changes import ChangeProtocol
from twinledger.consortium.governance.plan import Plan
from twinledger.consortium.governance.proposals import Proposal
from twinledger.ledger.errors import LedgerError
from twinledger.maintenance.removals import answering_nodes
from twinledger.maintenance.upgrades import Readiness, ask_readiness
from twinledger.proofs.wording.phrases import listing, noun


@dataclass(frozen=True, slots=True)
class Review:
    """All that a member should know before it approves a change.

    Attributes:
        planned: The change's plan.
        answering: The nodes that are up.
        is_deciding: Whether one more approval passes it.
        voids: The numbers of the open proposals that could no longer pass after it.
        readiness: For a new protocol, the nodes that are ready for it.
        warnings: Its risks.
    """

    planned: Plan
    answering: Collection[NodeId]
    is_deciding: bool
    voids: list[int]
    readiness: Readiness | None
    warnings: list[str]

    def to_json(self) -> dict[str, Any]:
        """Returns the plan with all of this."""
        nodes = {"nodes": readiness_json(self.readiness)} if self.readiness else {}
        content = plan_json(self.planned, self.answering)
        return content | nodes | {"voids": self.voids, "warnings": self.warnings}

    def print(self) -> None:
        """Prints the plan with all of this."""
        own = plan_warnings(self.planned, self.answering)
        print_warnings(each for each in self.warnings if each not in own)
        print_plan(self.planned, self.answering, own)
        if self.readiness:
            click.echo(f"\n{readiness_text(self.readiness)}")


async def review(
    ledger: Ledger, now: ConsortiumState, planned: Plan, proposal: Proposal | None = None
) -> Review:
    """Reviews the plan of a proposal, or of a change that is not proposed yet."""
    change, answering = planned.change, await answering_nodes(ledger)
    further_votes = planned.approvals_needed - (proposal.approvals if proposal else 0) - 1
    warnings = [*plan_warnings(planned, answering), *await removal_warnings(ledger, change)]
    readiness = None
    if isinstance(change, ChangeProtocol):
        readiness = await ask_readiness(ledger, now.consortium, change.version)
        warnings += await upgrade_warnings(ledger, now, change, readiness, further_votes)
    others: list[Proposal] = []
    try:
        number = proposal.number if proposal else 0
        others = [each for each in await ledger.proposals() if each.number != number]
    except LedgerError as error:  # others' proposals must not keep a member from making its own
        warnings.append(f"It may void open proposals, which could not be read: {error.code}.")
    voids = sorted(each.number for each in now.voided_by(planned, others, ledger.now_us))
    if voids:
        when = "If it passes, it" if further_votes > 0 else "One more approval passes it, which"
        which = f"{noun(len(voids), 'proposal')} {listing(map(str, voids))}"
        warnings.append(f"{when} voids the open {which}.")
    return Review(planned, answering, further_votes <= 0, voids, readiness, warnings)

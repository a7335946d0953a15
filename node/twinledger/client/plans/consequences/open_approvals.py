"""Warns when accepting a rule makes open approvals outdated: they rest on their twins' rules."""

from collections.abc import Sequence
from functools import partial
from typing import Final

from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.plans.consequences.cache import RuleCache, harmless
from twinledger.proofs.wording.phrases import listing
from twinledger.twins.approvals import ApprovalRecord, ApprovalStatus
from twinledger.v1 import consortium_service_pb2 as pb
from twinledger.v1.rule_pb2 import RuleDefinition

_APPROVALS_MAX: Final = 100
_TWINS_MAX: Final = 50
_NAMED_MAX: Final = 10
_UNCHECKED: Final = (
    "Accepting a rule makes the open approvals of its twins outdated. There are too many to name."
)


async def of_acceptances(
    session: Session, cache: RuleCache, member: str, operations: Sequence[Operation]
) -> list[str]:
    """Returns the warnings for the readable approvals that a member's transaction would void."""
    accepted = [each.accept_rule for each in operations if each.HasField("accept_rule")]
    if not accepted or not await cache.has_second_edition():
        return []
    page = await session.read(_newest)
    records = [ApprovalRecord.decode(each.number, each.record) for each in page.approvals]
    records = [
        each
        for each in records
        if each.status_at(session.time.now_us) is ApprovalStatus.OPEN
        and [*each.messages()] != [*operations]  # the approval that is being executed
    ]
    twin_ids = [*dict.fromkeys(it for each in records for it in each.twins)]
    bound = await _rebound(cache, member, operations, twin_ids[:_TWINS_MAX]) if twin_ids else set()
    touched = [each for each in records if not bound.isdisjoint(each.twins)]
    voided = [
        f"{each.number} ({harmless(min(bound.intersection(each.twins)))})"
        for each in reversed(touched[:_NAMED_MAX])
        if not await session.read(partial(_is_outdated, each.number))
    ]
    warnings = []
    if voided:
        noun = "approval" if len(voided) == 1 else "approvals"
        warnings.append(
            f"Accepting this rule voids the open {noun} {listing(voided)}, because it changes the"
            " rules of their twins. Have them answered first, or they must be asked for again."
        )
    is_cut = page.next_before_number or twin_ids[_TWINS_MAX:] or touched[_NAMED_MAX:]
    return [*warnings, _UNCHECKED] if is_cut else warnings


async def _rebound(
    cache: RuleCache, member: str, operations: Sequence[Operation], twin_ids: Sequence[str]
) -> set[str]:
    """Returns those of some twins that get a version of a rule, or lose the one before."""
    added = {
        (f"{member}/{each.add_rule.definition.name}", each.add_rule.version): each.add_rule
        for each in operations
        if each.HasField("add_rule")
    }
    scopes: list[RuleDefinition] = []
    for new in (each.accept_rule for each in operations if each.HasField("accept_rule")):
        old = [it for it in cache.rules if it.name == new.rule and member in it.accepted_by]
        if any(each.version == new.version for each in old):
            continue
        scopes += [each.definition for each in old]
        if addition := added.get((new.rule, new.version)):
            scopes.append(addition.definition)
        else:
            request = pb.ListRulesRequest(name=new.rule, version=new.version)
            versions = (await cache.reads.rule_page(request, None)).versions
            scopes += [each.definition for each in versions if each.version == new.version]
    twins = [twin for each in twin_ids if (twin := await cache.twin(each)) and twin.owner == member]
    return {it.id for it in twins for each in scopes if await cache.covers(each, it.id, it.model)}


async def _newest(node: RemoteNode, seconds: float) -> pb.ListApprovalsResponse:
    question = pb.ListApprovalsRequest(open_only=True, page_size=_APPROVALS_MAX)
    page: pb.ListApprovalsResponse = await node.consortium.ListApprovals(question, timeout=seconds)
    return page


async def _is_outdated(number: int, node: RemoteNode, seconds: float) -> bool:
    question = pb.PreviewApprovalRequest(number=number)
    return bool((await node.consortium.PreviewApproval(question, timeout=seconds)).outdated)

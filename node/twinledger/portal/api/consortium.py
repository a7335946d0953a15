"""Routes for what members agree on: identities, proposals, approvals, models and fleet rules.

They show the newest height, also on later pages: the mirror keeps no earlier forms of them.
"""

from collections.abc import Callable
from dataclasses import dataclass, fields
from functools import partial
from typing import Annotated, Any, Final

from fastapi import APIRouter, Path, Query, Response

from twinledger.core.consortium.governance.proposals import proposal_key
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.members import CONSORTIUM_KEY, Consortium
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.escapes import escape_twin_id
from twinledger.core.twins.models import ModelRecord, model_key
from twinledger.core.twins.models.naming import may_be_short_name
from twinledger.mirror.approvals import queries as approvals
from twinledger.mirror.approvals.answers import ApprovalDetail, ApprovalSummary
from twinledger.mirror.proofs import proving
from twinledger.mirror.reading import consortium
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.consortium import Fleet, ProposalDetail
from twinledger.mirror.reading.filtering import model_scope
from twinledger.mirror.reading.view import View
from twinledger.portal.api.dependencies import After, Asker, Limit, escaping
from twinledger.portal.api.responses import ProofOptions, describe, json_answer, page_answer
from twinledger.portal.signing.conditions import Inspection, inspect

router: Final = APIRouter(tags=["Consortium"])

_Number = Annotated[int, Path(ge=1, le=INT_MAX, description="Its number.", examples=[1])]
_TWIN: Final = Query(None, description="Only those that update this twin.")


async def _record(
    asker: Asker, options: ProofOptions, key: bytes, query: Callable[[View], Any]
) -> Response:
    if not options.wanted:
        return await options.proven(await asker.ask(query), key.decode(), None)
    content, proof = await proving.prove_record(asker.mirror, asker.identity, key, query)
    return await options.proven(content, key.decode(), proof)


@router.get("/members", **describe(Consortium, proof=True))
async def get_members(asker: Asker, options: ProofOptions) -> Response:
    """Returns the members with their admins and nodes, and the limits and rules they agreed on."""
    return await _record(asker, options, CONSORTIUM_KEY, consortium.current)


@router.get("/members/{member}/fleet-rules", **describe(Fleet))
async def get_fleet_rules(
    asker: Asker, member: Annotated[str, Path(description="Its name.", examples=["utility"])]
) -> Response:
    """Returns a member's access rules for all its twins of a model and its subtypes."""
    return await json_answer(await asker.ask(consortium.fleet, member))


@router.get("/identities", **describe(Page[IdentityRecord]))
async def list_identities(
    asker: Asker,
    member: Annotated[str | None, Query(description="Only those of this member.")] = None,
    limit: Limit = 100,
    after: After = None,
) -> Response:
    """Returns identities by name, as they are now."""
    page = await asker.ask(consortium.identities, member=member, limit=limit, after=after)
    return await page_answer(asker.request, page)


@router.get("/proposals", **describe(Page[ProposalDetail]))
async def list_proposals(asker: Asker, limit: Limit = 100, after: After = None) -> Response:
    """Returns proposals as they are now, the newest first."""
    page = await asker.ask(consortium.proposals, limit=limit, after=after)
    return await page_answer(asker.request, page)


@router.get("/proposals/{number}", **describe(ProposalDetail, proof=True))
async def get_proposal(asker: Asker, options: ProofOptions, number: _Number) -> Response:
    """Returns a proposal with its votes and its plan. A proof covers `proposal`, not the plan."""
    key = proposal_key(number)
    return await _record(asker, options, key, lambda view: consortium.proposal(view, number))


@router.get("/approvals", **describe(Page[ApprovalSummary]))
async def list_approvals(
    asker: Asker,
    only_open: Annotated[
        bool, Query(alias="open", description="Only those that can still be executed.")
    ] = False,
    waiting: Annotated[bool, Query(description="Only those that wait for your answer.")] = False,
    twin: Annotated[str | None, escaping(escape_twin_id, "twin", _TWIN, str | None)] = None,
    limit: Limit = 100,
    after: After = None,
) -> Response:
    """Returns approvals as they are now, the newest first.

    You get those that you asked for or answered, and those whose operations you may read.
    """
    page = await asker.ask(
        approvals.page, only_open=only_open, waiting=waiting, twin_id=twin, limit=limit, after=after
    )
    return await page_answer(asker.request, page)


@dataclass(frozen=True, slots=True)
class InspectedApproval(ApprovalDetail):
    """An approval with its operations.

    Attributes:
        condition: The open alarms and values of the twins that it hands over or sells. Null if
            there are none that you receive or may read all of, and once it has ended.
    """

    condition: Inspection | None


@router.get("/approvals/{number}", **describe(InspectedApproval, proof=True))
async def get_approval(asker: Asker, options: ProofOptions, number: _Number) -> Response:
    """Returns an approval with its operations and answers.

    A proof has its record and signatures: not `rule_changes`, `attempt`, `obstacle` or `condition`.
    """
    query = partial(approvals.get, number=number)
    stem = f"approval-{number}"
    if not options.wanted:
        return await json_answer(await _inspected(asker, await asker.ask(query)))
    content, proof = await proving.prove_approval(asker.mirror, asker.identity, number, query)
    return await options.proven(await _inspected(asker, content), stem, proof)


async def _inspected(asker: Asker, approval: ApprovalDetail) -> InspectedApproval:
    own = {field.name: getattr(approval, field.name) for field in fields(approval)}
    return InspectedApproval(**own, condition=await inspect(asker.mirror, asker.identity, approval))


@router.get("/models", **describe(Page[ModelRecord]))
async def list_models(asker: Asker, limit: Limit = 100, after: After = None) -> Response:
    """Returns the registered models by id."""
    page = await asker.ask(consortium.models, limit=limit, after=after)
    return await page_answer(asker.request, page)


@router.get("/models/{model}", **describe(ModelRecord, proof=True))
async def get_model(
    asker: Asker,
    options: ProofOptions,
    model: Annotated[
        str, Path(description="Its id or short name.", examples=["dtmi:maker:Pump;1"])
    ],
) -> Response:
    """Returns a registered model."""
    if may_be_short_name(names.model(model)):
        model = await asker.ask(lambda view: model_scope.names(view).resolve(model))
    key = model_key(model)
    return await _record(asker, options, key, lambda view: consortium.model(view, model))

"""Routes that read the rules that act on twins, and that check and try a rule's text."""

from typing import Annotated, Final

from fastapi import APIRouter, Path, Query, Request, Response

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_twin_id
from twinledger.mirror import bindings
from twinledger.mirror.causes import queries as causes
from twinledger.mirror.causes.answers import ExplainedFiring
from twinledger.mirror.reading import rules
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.filtering.filters import time_of
from twinledger.mirror.reading.rules import RuleSummary
from twinledger.mirror.trials import checking, replaying
from twinledger.mirror.trials.answers import RuleCheck, Trial
from twinledger.portal.api.dependencies import (
    After,
    Asker,
    Limit,
    Since,
    TwinId,
    Until,
    escaping,
    read_body,
)
from twinledger.portal.api.responses import describe, json_answer, page_answer

router: Final = APIRouter(tags=["Rules"])
trial_router: Final = APIRouter(tags=["Rules"])
"""Checking and trying, which the description lists after the alarms."""

TEXT_BYTES_MAX: Final = 16 << 10
_MEDIA_TYPE: Final = "text/plain"
_EXAMPLE: Final = 'rule low-flow for twin "pump-7" when telemetry.flow < 2 then raise low'
_BODY: Final = {
    "requestBody": {
        "description": f"The rule's text in UTF-8, at most {TEXT_BYTES_MAX:,} bytes.",
        "required": True,
        "content": {_MEDIA_TYPE: {"schema": {"type": "string"}, "example": _EXAMPLE}},
    }
}

OnlyTwin = Annotated[
    str | None,
    escaping(escape_twin_id, "twin", Query(None, description="Only this twin."), str | None),
]
OnlyRule = Annotated[str | None, Query(description="Only this rule, as `member/name`.")]
RuleMember = Annotated[str, Path(description="The member that added it.", examples=["utility"])]
RuleName = Annotated[str, Path(description="Its name.", examples=["low-flow"])]


@router.get("/rules", **describe(Page[RuleSummary]))
async def list_rules(asker: Asker, limit: Limit = 100, after: After = None) -> Response:
    """Returns rules by name, as they are now, each with its newest and its accepted versions."""
    return await page_answer(asker.request, await asker.ask(rules.page, limit=limit, after=after))


@router.get("/rules/{member}/{name}", **describe(RuleSummary))
async def get_rule(asker: Asker, member: RuleMember, name: RuleName) -> Response:
    """Returns a rule's versions with their texts, and the members that accepted them."""
    return await json_answer(await asker.ask(rules.get, f"{member}/{name}"))


@router.get("/firings", **describe(Page[ExplainedFiring]))
async def list_firings(
    asker: Asker,
    rule: OnlyRule = None,
    twin: OnlyTwin = None,
    corrected: Annotated[
        bool, Query(description="Only those whose cause wrote a sample that was corrected later.")
    ] = False,
    failed: Annotated[bool, Query(description="Only failures, also on a related twin.")] = False,
    limit: Limit = 20,
    after: After = None,
) -> Response:
    """Returns when and why rules fired or failed, the newest first.

    You get those for which you may read every part of the twin that the rule reads.
    """
    page = await asker.ask(
        causes.firings,
        rule=rule,
        twin_id=twin,
        corrected=corrected,
        failed=failed,
        limit=limit,
        after=after,
    )
    return await page_answer(asker.request, page)


@router.get("/twins/{twin}/rules", **describe(list[bindings.BindingRule]))
async def list_rules_of_twin(asker: Asker, twin: TwinId) -> Response:
    """Returns the rules that bind a twin now, what they wait for, and how far they have come."""
    return await json_answer(await asker.ask(bindings.of_twin, twin))


@trial_router.post("/rules/check", **describe(RuleCheck), openapi_extra=_BODY)
async def check_rule(asker: Asker) -> Response:
    """Checks a rule's text against its model, and explains it. Nothing is written."""
    return await json_answer(await asker.ask(checking.check, await _text(asker.request)))


@trial_router.post("/rules/try", **describe(Trial), openapi_extra=_BODY)
async def try_rule(
    asker: Asker,
    since: Since,
    until: Until = None,
    twin: OnlyTwin = None,
    each_sample: Annotated[
        bool, Query(description="Replay each sample of a batch as a transaction of its own.")
    ] = False,
    as_recorded: Annotated[
        bool, Query(description="Go by block time, as the ledger does, even in imported history.")
    ] = False,
    limit: Limit = 100,
) -> Response:
    """Replays history, and returns what a rule would have done. Nothing is written."""
    trial = await asker.ask(
        replaying.try_rule,
        await _text(asker.request),
        since_us=time_of("since", since) or 0,
        until_us=time_of("until", until),
        twin_id=twin,
        each_sample=each_sample,
        as_recorded=as_recorded,
        limit=limit,
    )
    return await json_answer(trial)


async def _text(request: Request) -> str:
    _, content = await read_body(request, {_MEDIA_TYPE: TEXT_BYTES_MAX})
    try:
        return content.decode("utf-8-sig")
    except UnicodeDecodeError:
        raise LedgerError(Code.BAD_REQUEST, "its body is not UTF-8") from None

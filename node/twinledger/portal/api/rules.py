"""Routes for rules that act on twins, and for alarms. Only transactions change either."""

from dataclasses import replace
from typing import Annotated, Final

from fastapi import APIRouter, Depends, Path, Query, Request, Response

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_path, escape_twin_id
from twinledger.mirror import bindings
from twinledger.mirror.alarms import coverage, exposure
from twinledger.mirror.alarms import queries as alarms
from twinledger.mirror.alarms.answers import AlarmFilter, AlarmGroup, RaisedAlarm, Spell
from twinledger.mirror.alarms.exposure_sums import Exposure
from twinledger.mirror.causes import queries as causes
from twinledger.mirror.causes.answers import ExplainedFiring
from twinledger.mirror.reading import rules
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.filtering.filters import time_of
from twinledger.mirror.reading.holding import Holding
from twinledger.mirror.reading.rules import RuleSummary
from twinledger.mirror.trials import checking, replaying
from twinledger.mirror.trials.answers import RuleCheck, Trial
from twinledger.portal.api.dependencies import (
    After,
    Asker,
    From,
    GroupBy,
    HeldBy,
    Limit,
    OwnedBy,
    Partial,
    Since,
    To,
    TwinId,
    Until,
    escaping,
    read_body,
)
from twinledger.portal.api.responses import describe, json_answer, page_answer

router: Final = APIRouter(tags=["Rules"])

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

_Twin = Annotated[
    str | None,
    escaping(escape_twin_id, "twin", Query(None, description="Only this twin."), str | None),
]
_EventName = Annotated[
    str | None,
    escaping(escape_path, "name", Query(None, description="Only events of this name."), str | None),
]
_Rule = Annotated[str | None, Query(description="Only this rule, as `member/name`.")]
_Member = Annotated[str, Path(description="The member that added it.", examples=["utility"])]
_RuleName = Annotated[str, Path(description="Its name.", examples=["low-flow"])]


@router.get("/rules", **describe(Page[RuleSummary]))
async def list_rules(asker: Asker, limit: Limit = 100, after: After = None) -> Response:
    """Returns rules by name, as they are now, each with its newest and its accepted versions."""
    return await page_answer(asker.request, await asker.ask(rules.page, limit=limit, after=after))


@router.get("/rules/{member}/{name}", **describe(RuleSummary))
async def get_rule(asker: Asker, member: _Member, name: _RuleName) -> Response:
    """Returns a rule's versions with their texts, and the members that accepted them."""
    return await json_answer(await asker.ask(rules.get, f"{member}/{name}"))


@router.get("/firings", **describe(Page[ExplainedFiring]))
async def list_firings(
    asker: Asker,
    rule: _Rule = None,
    twin: _Twin = None,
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


async def _alarm_filter(
    closed: Annotated[bool, Query(description="The closed ones, and not the open ones.")] = False,
    dismissed: Annotated[
        bool,
        Query(
            description="Those that ended without a closing: the readings did not bear them out,"
            " or their recall was finished."
        ),
    ] = False,
    twin_id: _Twin = None,
    name: _EventName = None,
    rule: _Rule = None,
    model: Annotated[
        str | None, Query(description="Only twins of this model, its subtypes and later versions.")
    ] = None,
    owner: Annotated[
        str | None, Query(description="Only twins that this member owns today.")
    ] = None,
) -> AlarmFilter:
    return AlarmFilter.of(
        closed=closed,
        dismissed=dismissed,
        twin_id=twin_id,
        name=name,
        rule=rule,
        model=model,
        owner=owner,
    )


_Alarms = Annotated[AlarmFilter, Depends(_alarm_filter)]


@router.get("/alarms", **describe(Page[RaisedAlarm]))
async def list_alarms(
    asker: Asker, where: _Alarms, limit: Limit = 100, after: After = None
) -> Response:
    """Returns the open alarms, those of the newest block first.

    An alarm is an episode of a rule with its events, or an event that has no episode.
    You get those whose path `event/NAME` you may read. A twin's `alarms/close` closes some.
    """
    await coverage.wait(asker.mirror, asker.identity)
    page = await asker.ask(alarms.page, where, limit=limit, after=after)
    return await page_answer(asker.request, page)


@router.get("/alarm-groups", **describe(Page[AlarmGroup]))
async def list_alarm_groups(
    asker: Asker, where: _Alarms, limit: Limit = 100, after: After = None
) -> Response:
    """Returns the number of alarms of each twin and name, with the newest of them.

    The group with the newest alarm is first, so one that gets a new alarm leaves the later pages.
    """
    await coverage.wait(asker.mirror, asker.identity)
    page = await asker.ask(alarms.groups, where, limit=limit, after=after)
    return await page_answer(asker.request, page)


@router.get("/rules/{member}/{name}/time-out-of-range", **describe(Exposure))
async def get_time_out_of_range(
    asker: Asker,
    member: _Member,
    name: _RuleName,
    twin: _Twin = None,
    start: From = None,
    to: To = None,
    limit: Limit = 100,
    after: After = None,
    held_by: HeldBy = None,
    owned_by: OwnedBy = None,
    group_by: GroupBy = None,
    is_partial: Partial = False,
) -> Response:
    """Returns for how long a `when` held in a period: for all its twins, and for each.

    It goes by the corrected readings and their own times, and counts short episodes too. With
    `held_by`, `owned_by` or `group_by`, an episode is split where the twin changed hands.
    """
    await coverage.wait(asker.mirror, asker.identity)
    answer = await replace(asker, must_be_whole=not is_partial).ask(
        exposure.time_out_of_range,
        f"{member}/{name}",
        twin_id=twin,
        from_us=time_of("from", start),
        to_us=time_of("to", to),
        limit=limit,
        after=after,
        holding=Holding.of(held_by, owned_by, group_by),
    )
    return await json_answer(answer)


@router.get("/twins/{twin}/episodes/{member}/{name}", **describe(Page[Spell]))
async def list_episodes(
    asker: Asker,
    twin: TwinId,
    member: _Member,
    name: _RuleName,
    start: From = None,
    to: To = None,
    limit: Limit = 100,
    after: After = None,
) -> Response:
    """Returns the stretches in which a `when` held for a twin, or was not checked.

    The newest is first.
    """
    await coverage.wait(asker.mirror, asker.identity)
    page = await asker.ask(
        exposure.episodes,
        f"{member}/{name}",
        twin,
        from_us=time_of("from", start),
        to_us=time_of("to", to),
        limit=limit,
        after=after,
    )
    return await page_answer(asker.request, page)


@router.post("/rules/check", **describe(RuleCheck), openapi_extra=_BODY)
async def check_rule(asker: Asker) -> Response:
    """Checks a rule's text against its model, and explains it. Nothing is written."""
    return await json_answer(await asker.ask(checking.check, await _text(asker.request)))


@router.post("/rules/try", **describe(Trial), openapi_extra=_BODY)
async def try_rule(
    asker: Asker,
    since: Since,
    until: Until = None,
    twin: _Twin = None,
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

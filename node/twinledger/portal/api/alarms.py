"""Routes for alarms, for the episodes behind them, and for the time out of range."""

from dataclasses import replace
from typing import Annotated, Final

from fastapi import APIRouter, Depends, Query, Response

from twinledger.core.ledger.escapes import escape_path
from twinledger.mirror.alarms import coverage, exposure, queries
from twinledger.mirror.alarms.answers import AlarmFilter, AlarmGroup, EpisodeOrGap, RaisedAlarm
from twinledger.mirror.alarms.exposure_sums import Exposure
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.filtering.filters import time_of
from twinledger.mirror.reading.holding import Holding
from twinledger.portal.api.dependencies import (
    After,
    Asker,
    From,
    GroupBy,
    HeldBy,
    Limit,
    OwnedBy,
    Partial,
    To,
    TwinId,
    escaping,
)
from twinledger.portal.api.responses import describe, json_answer, page_answer
from twinledger.portal.api.rules import OnlyRule, OnlyTwin, RuleMember, RuleName

router: Final = APIRouter(tags=["Rules"])

_EventName = Annotated[
    str | None,
    escaping(escape_path, "name", Query(None, description="Only events of this name."), str | None),
]


async def _alarm_filter(
    closed: Annotated[bool, Query(description="The closed ones, and not the open ones.")] = False,
    dismissed: Annotated[
        bool,
        Query(
            description="Those that ended without a closing: the readings did not bear them out,"
            " or their recall was finished."
        ),
    ] = False,
    twin_id: OnlyTwin = None,
    name: _EventName = None,
    rule: OnlyRule = None,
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
    page = await asker.ask(queries.page, where, limit=limit, after=after)
    return await page_answer(asker.request, page)


@router.get("/alarm-groups", **describe(Page[AlarmGroup]))
async def list_alarm_groups(
    asker: Asker, where: _Alarms, limit: Limit = 100, after: After = None
) -> Response:
    """Returns the number of alarms of each twin and name, with the newest of them.

    The group with the newest alarm is first, so one that gets a new alarm leaves the later pages.
    """
    await coverage.wait(asker.mirror, asker.identity)
    page = await asker.ask(queries.groups, where, limit=limit, after=after)
    return await page_answer(asker.request, page)


@router.get("/rules/{member}/{name}/time-out-of-range", **describe(Exposure))
async def get_time_out_of_range(
    asker: Asker,
    member: RuleMember,
    name: RuleName,
    twin: OnlyTwin = None,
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


@router.get("/twins/{twin}/episodes/{member}/{name}", **describe(Page[EpisodeOrGap]))
async def list_episodes(
    asker: Asker,
    twin: TwinId,
    member: RuleMember,
    name: RuleName,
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

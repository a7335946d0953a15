"""The loop accounts for each source once and in order, and tells journals only what is certain."""

import asyncio
from collections import deque
from contextlib import suppress
from unittest.mock import AsyncMock, Mock

import pytest

from tests.unit.client.recording.recorded import EIGHT_US
from twinledger.client import Code, Expired, LedgerError, Rejected, Samples, Section
from twinledger.client.delivery.courier import Courier
from twinledger.client.delivery.journal import Ending, commit, conclude
from twinledger.client.delivery.loads import Batch, Change, Run, operations_of, packed, stretches
from twinledger.client.operations import update_twin
from twinledger.client.plans.plan import WritePlan
from twinledger.core.ledger.limits import DEFAULT_LIMITS, HOUR_US


def sources(load) -> list:
    return [s for it in load for s in (it.sources if isinstance(it, Batch) else [it.source])]


class Scripted(Courier):
    """Its ledger rejects the loads that are `faulty`, and has these times of properties."""

    def __init__(self, code, faulty, **stored_us):
        super().__init__(None)
        properties = [
            Mock(section=Section.REPORTED, path=path, origin=Mock(credible_time_us=time_us))
            for path, time_us in stored_us.items()
        ]
        reads = Mock(twin=AsyncMock(return_value=Mock(properties=properties)))
        self._writer = Mock(session=Mock(limits=DEFAULT_LIMITS), reads=reads)
        self.code, self.faulty = code, faulty
        self.recorded, self.given_up, self.late, self.attempts = [], [], [], 0

    def run(self, *loads):
        asyncio.run(self._deliver(deque(loads)))
        return sources(self.recorded), sources(self.given_up)

    async def _plan(self, load):
        return WritePlan(tuple(operations_of(load)))

    async def _send(self, load, *_):
        self.attempts += 1
        if self.faulty(load):
            raise Rejected(self.code, "", Mock(fields={}, failed_operation=0))
        self.recorded += load

    async def _give_up(self, load, _rejection):
        self.given_up += load

    async def _note_late(self, late):
        self.late += [path for _, path in late]


def dated(source, *paths, subject="") -> Change:
    values = dict.fromkeys(paths, 1)
    update = update_twin("pump", set=values, observed_at=EIGHT_US, unless_late=True)
    return Change([update], source, subject)


def test_a_source_stays_with_its_sample_through_hours_steps_back_and_halves():
    times_us = [EIGHT_US + (n % 25) * HOUR_US // 10 for n in range(40)]
    run = Run("pump", "flow", Samples(times_us, range(40)), [*range(40)])
    courier = Scripted(Code.MODEL_VIOLATION, lambda load: {7, 31} & {*sources(load)})
    result = courier.run(*packed(stretches([run], DEFAULT_LIMITS), DEFAULT_LIMITS))
    assert result == ([n for n in range(40) if n not in (7, 31)], [7, 31])
    assert all(each.sources == each.message.ints for each in courier.recorded)


def test_the_changes_of_a_forbidden_subject_are_given_up_together():
    courier = Scripted(Code.ACCESS_DENIED, lambda load: any(it.subject == "a" for it in load))
    load = [dated(n, "x", subject=subject) for n, subject in enumerate("ababab")]
    assert (courier.run(load), courier.attempts) == (([1, 3, 5], [0, 2, 4]), 3)


def test_the_stored_times_decide_what_is_late_and_not_the_position_that_a_node_names():
    stored_us = {"lid": EIGHT_US, "door": EIGHT_US + 1}
    courier = Scripted(Code.VALUE_IS_LATE, lambda _: not courier.late, **stored_us)
    load = [dated(0, "lid"), dated(1, "door/open"), dated(2, "door", "lamp")]
    assert (courier.run(load), courier.late) == (([0, 2], []), ["door/open", "door"])
    assert courier.recorded[1] == dated(2, "lamp")._replace(late_count=1)


def test_a_value_that_only_a_node_calls_late_is_given_up_but_not_discarded():
    courier = Scripted(Code.VALUE_IS_LATE, lambda load: 1 in sources(load))
    assert courier.run([dated(n, "x", subject="x") for n in range(3)]) == ([0, 2], [1])
    assert not courier.late


@pytest.mark.parametrize(
    ("error", "open_deliveries", "endings"),
    [
        (None, 1, [Ending.EFFECT]),
        (Expired(""), 1, [Ending.NO_EFFECT]),
        (LedgerError(Code.TOO_LARGE), 0, [Ending.REFUSED]),
        (LedgerError(Code.POOL_FULL), 0, [Ending.NOT_TAKEN]),
        (asyncio.CancelledError(), 0, [Ending.NOT_TAKEN]),
        (asyncio.CancelledError(), 1, []),
        (LedgerError(Code.OUTCOME_UNKNOWN), 1, []),
    ],
)
def test_a_journal_hears_no_ending_while_a_node_may_have_it(error, open_deliveries, endings):
    journal, transaction = AsyncMock(), Mock(deliveries=Mock(open=open_deliveries))
    with suppress(LedgerError, asyncio.CancelledError):
        asyncio.run(conclude(journal, transaction, AsyncMock(side_effect=error)()))
    assert [each.args[1] for each in journal.end.call_args_list] == endings


@pytest.mark.parametrize(("now_us", "signatures"), [(10, 1), (11, 3)])
def test_an_expired_plan_is_signed_again_only_if_the_own_clock_agrees(now_us, signatures):
    writer, journal = Mock(send=lambda _plan, attempt, _seconds: attempt(())), AsyncMock()
    writer.session.time.now_us, writer.planner.consequences = now_us, AsyncMock()
    writer.sender.sign = AsyncMock(return_value=Mock(expires_at_us=10))
    submit = AsyncMock(side_effect=Expired(""))
    with pytest.raises(Expired):
        asyncio.run(commit(writer, WritePlan(()), journal, submit, None, (1, 2, 3)))
    assert journal.begin.call_count == signatures


def test_a_batch_costs_the_same_among_others_as_alone() -> None:
    columns = [1.5], [2**55], [1], ["abcd"], [1.5, 2.5], [1, 2.5], [1.5]
    runs = [
        Run(f"pump-{4**n}", name, Samples([10**15] * len(values), values), [])
        for n, values in enumerate(columns)
        for name in ("flow", "a/bc")
    ]
    alone = [next(stretches([run], DEFAULT_LIMITS))[0].cost for run in runs]
    assert [it.cost for each in stretches(runs, DEFAULT_LIMITS) for it in each] == alone

"""The core's driver: entries from the future are withheld, and faults end the run."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import Any

import pytest

from tests.support.client.looped import looped, until
from tests.support.consensus.cluster import quorum_proof
from tests.support.node_parts.callbacks import peer_callbacks, replica_callbacks
from tests.support.node_parts.empty_log import GENESIS, EmptyLog
from twinledger.consensus import (
    Append,
    Configuration,
    Entry,
    EntryKind,
    HardState,
    Heartbeat,
    Index,
    NodeId,
    Raft,
    Settings,
    Term,
    Verdict,
    make_entry,
)
from twinledger.core.ledger.block import BlockBody
from twinledger.core.ledger.limits import Limits
from twinledger.server.clock import machine_us
from twinledger.server.ordering.replica import Replica, Withheld
from twinledger.server.peers.transport import Transport
from twinledger.simulation.process import SimulatedSignatures

LIMITS = Limits(max_clock_lead_us=10_000_000)
ME, LEADER = NodeId("me"), NodeId("leader")


def replica(log: Any = None) -> Replica:
    log = log or EmptyLog()
    core = Raft(
        Settings(node=ME, next_election_timeout=lambda _: 1000),
        log,
        hard_state=HardState(Term(0), None),
        commit=Index(0),
        applied=Index(0),
        configuration=Configuration((LEADER, ME)),
        verdict=lambda _, __: Verdict.REFUSE,
        signatures=SimulatedSignatures(ME),
    )
    return Replica(
        core=core,
        log=log,
        transport=Transport(peer_callbacks()),
        disk=ThreadPoolExecutor(1),
        tick_s=0.001,
        limits=lambda: LIMITS,
        callbacks=replica_callbacks(),
    )


ELECTED = Heartbeat(
    LEADER, ME, Term(1), Index(0), 1, quorum_proof(1, LEADER, LEADER, ME, elected=True)
)


def following() -> Replica:
    """A node that has seen its leader's votes."""
    follower = replica()
    follower.step(ELECTED)
    return follower


def append(*times_us: int) -> Append:
    """An Append of one block for each time."""
    entries, previous = list[Entry](), GENESIS
    for index, time_us in enumerate(times_us, 1):
        payload = BlockBody(time_us, ()).encode() if time_us else b""
        entry = make_entry(previous, Index(index), Term(1), EntryKind.BLOCK, payload)
        previous = entry.hash
        entries.append(entry)
    return Append(LEADER, ME, Term(1), Index(0), Term(0), GENESIS, tuple(entries), Index(0))


def taken(message: Append) -> int:
    """How many entries of a message a follower's log takes."""

    async def story() -> int:
        follower = following()
        follower.step(message)
        return follower.core.last_index

    return asyncio.run(story())


SECOND_US = 1_000_000


def test_only_entries_that_may_be_new_are_inspected():
    async def story() -> None:
        message = append(*[machine_us()] * 5)
        follower = following()
        assert follower.undecided(message) == message.entries
        follower.step(replace(message, commit=Index(3)))
        assert follower.core.commit == 3
        assert follower.undecided(message) == message.entries[3:]
        assert follower.undecided(replace(message, term=Term(0))) == ()
        assert follower.undecided(replace(message, sender=NodeId("liar"))) == ()
        gap = replace(message, previous_index=Index(6), previous_hash=bytes(32), entries=())
        assert follower.undecided(replace(gap, entries=message.entries)) == ()

    asyncio.run(story())


def test_blocks_of_the_present_and_the_past_are_taken():
    now = machine_us()
    assert taken(append(0, now - 3600 * SECOND_US, now, now + 9 * SECOND_US)) == 4


def test_a_block_too_far_in_the_future_is_withheld_with_all_after_it():
    now = machine_us()
    assert taken(append(now, now + 12 * SECOND_US, now)) == 1


def test_a_first_block_too_far_in_the_future_leaves_nothing():
    assert taken(append(machine_us() + 12 * SECOND_US)) == 0


def test_a_block_that_others_have_executed_is_taken_whatever_its_time_is():
    async def story() -> None:
        follower, now = following(), machine_us()
        follower.callbacks = replica_callbacks(agreed_size=lambda: 3)  # with the block of genesis
        follower.step(append(now, *[now + 3_600 * SECOND_US] * 3))
        assert follower.core.last_index == 2

    asyncio.run(story())


def test_withheld_blocks_are_known_until_their_time_has_come():
    async def story() -> None:
        follower, now = following(), machine_us()
        follower.clock.machine_us = lambda: now
        message = append(now, now + 61 * SECOND_US)
        follower.step(message)
        assert follower.withheld == Withheld((1, LEADER), 61 * SECOND_US)
        follower.clock.machine_us = lambda: now + 51 * SECOND_US
        follower.step(message)
        assert follower.withheld is None
        assert follower.core.last_index == 2

    asyncio.run(story())


def test_a_payload_that_is_no_block_is_not_withheld():
    entry = make_entry(GENESIS, Index(1), Term(1), EntryKind.BLOCK, b"\xff\xff")
    message = Append(LEADER, ME, Term(1), Index(0), Term(0), GENESIS, (entry,), Index(0))
    assert taken(message) == 1


def test_the_arrival_time_is_recorded_for_the_entry_that_the_log_holds():
    async def story() -> None:
        follower, message, began_us = following(), append(5, 6), machine_us()

        def step(message: Append, after_s: int) -> None:
            clock_us = began_us + after_s * SECOND_US
            follower.clock.machine_us = lambda: clock_us
            follower.step(message)

        step(replace(message, previous_hash=b"?" * 32), 1)
        assert follower.arrivals.take(2) is None
        step(message, 2)
        step(message, 4)
        assert follower.arrivals.take(1) == began_us + 2 * SECOND_US
        step(append(5, 7), 6)
        assert follower.arrivals.take(1) == began_us + 2 * SECOND_US
        assert follower.arrivals.take(2) == began_us + 6 * SECOND_US

    asyncio.run(story())


def ends_with(change: Callable[[Replica], None], log: Any = None) -> BaseException:
    """What the loop ends with after a change."""

    async def story() -> BaseException:
        looping = replica(log)
        running = asyncio.create_task(looping.run())
        await asyncio.sleep(0)
        change(looping)
        with pytest.raises(BaseExceptionGroup) as ended:
            await asyncio.wait_for(running, 10)
        return ended.value.exceptions[0]

    return asyncio.run(story())


def test_a_write_that_fails_ends_the_run():
    class FullDisk(EmptyLog):
        def write(self, persist: Any) -> None:
            raise OSError(28, "No space left on device")

    error = ends_with(lambda looping: looping.step(ELECTED), FullDisk())
    assert isinstance(error, OSError)


def test_a_fault_of_the_core_ends_the_run_from_any_caller():
    error = ends_with(lambda looping: looping.applied(Index(99)))
    assert "applied" in str(error)


@looped
async def test_election_timeouts_follow_the_round_trip_to_the_others(monkeypatch) -> None:
    node = replica()
    monkeypatch.setattr(Transport, "round_trips", lambda _: {LEADER: 0.02})
    running = asyncio.create_task(node.run())
    # A tick is a millisecond: one and a half round trips.
    await until(lambda: node.core._core.election_ticks == 30)
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)

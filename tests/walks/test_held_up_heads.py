"""Among whole nodes, a leader that holds up certification is replaced, and an honest one is not."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

import pytest

from tests.support.walks.simulated import SimulatedWorld, Site, simulated
from tests.support.walks.virtual_time import ON
from twinledger.consensus import Index, Message
from twinledger.consensus.messages import Append, Heartbeat
from twinledger.server.assembly import Components
from twinledger.server.certifying import heads
from twinledger.server.certifying.heads import Heads
from twinledger.server.monitoring.leader_watch import LeaderWatch
from twinledger.server.peers.transport import Transport

WITHIN_S = 3.0
Starving = Callable[[Any, Index], Message | None]


def parts(site: Site) -> Components:
    assert site.node is not None
    return site.node.components


@contextmanager
def impatient(founders: int) -> Iterator[SimulatedWorld]:
    with simulated(founders) as world:
        world.check()
        for site in world.up:
            watch = parts(site).monitors.leader
            watch.starvation.within_s = watch.certification.within_s = WITHIN_S
        yield world


def no_blocks(message: Any, _: Index) -> Message | None:
    return None if isinstance(message, Append) else message


def no_commits(message: Any, height: Index) -> Message | None:
    return replace(message, commit=height) if isinstance(message, Append | Heartbeat) else message


def nothing(*_: object) -> None:
    return None


def starve(monkeypatch: pytest.MonkeyPatch, liar: Site, starved: list[Site], how: Starving) -> None:
    send, height = Transport.send, Index(parts(liar).notifier.height)
    victims = {site.node_id for site in starved}

    def starving(transport: Transport, messages: Any) -> None:
        if ON.get() is liar.machine and parts(liar).replica.leads:
            messages = [how(it, height) if it.recipient in victims else it for it in messages]
        send(transport, [*filter(None, messages)])

    monkeypatch.setattr(Transport, "send", starving)


def silence(monkeypatch: pytest.MonkeyPatch, site: Site) -> None:
    batch = Heads._next_batch
    monkeypatch.setattr(
        Heads, "_next_batch", lambda it: () if ON.get() is site.machine else batch(it)
    )


def leaders_while_writing(world: SimulatedWorld, site: Site, rounds: int) -> list[Site]:
    """Writes after each `WITHIN_S`, and returns the successive leaders."""
    leaders = [world.leader]
    with world.connected(site) as ledger:
        for _ in range(rounds):
            world.run(asyncio.sleep(WITHIN_S))
            world.run(asyncio.wait_for(world.write(ledger), 5))
            leaders += [world.leader] if world.leader is not leaders[-1] else []
    return leaders


@pytest.mark.slow
@pytest.mark.parametrize(
    ("how", "relayed"),
    [(no_blocks, False), (no_blocks, True), (no_commits, False), (nothing, False)],
)
def test_a_silent_leader_that_starves_a_witness_is_replaced(
    monkeypatch: pytest.MonkeyPatch, how: Starving, relayed: bool
) -> None:
    monkeypatch.setattr(heads, "DIRECT_WITNESSES_MAX", 0 if relayed else 7)
    with impatient(4) as world:
        liar = world.leader
        own, _, starved = (site for site in world.up if site is not liar)
        starve(monkeypatch, liar, [starved], how)
        silence(monkeypatch, liar)
        with world.connected(own) as ledger:
            world.run(asyncio.wait_for(world.write(ledger, certified=True), 3 * WITHIN_S))
        assert world.leader is not liar


@pytest.mark.slow
@pytest.mark.parametrize(("how", "count"), [(no_blocks, 2), (no_commits, 3)])
def test_a_leader_that_signs_but_starves_too_many_is_replaced(
    monkeypatch: pytest.MonkeyPatch, how: Starving, count: int
) -> None:
    with impatient(5) as world:
        liar = world.leader
        own, *others = (site for site in world.up if site is not liar)
        starve(monkeypatch, liar, others[:count], how)
        with world.connected(own) as ledger:
            world.run(asyncio.wait_for(world.write(ledger, certified=True), 3 * WITHIN_S))
        assert world.leader is not liar


@pytest.mark.slow
@pytest.mark.parametrize("complains", [False, True])
def test_a_witness_that_the_quorum_needs_cannot_depose_leader_after_leader(
    monkeypatch: pytest.MonkeyPatch, complains: bool
) -> None:
    with impatient(5) as world:
        own, _, down, silent = (site for site in world.up if site is not world.leader)
        world.end(down, killed=True)
        silence(monkeypatch, silent)
        is_calling = LeaderWatch._is_calling

        def always_calling(watch: LeaderWatch, now_s: float) -> bool:
            return (complains and watch.node_id == silent.node_id) or is_calling(watch, now_s)

        monkeypatch.setattr(LeaderWatch, "_is_calling", always_calling)
        assert len(leaders_while_writing(world, own, 8)) == 1 + complains
        assert parts(own).heads.certification_waits


@pytest.mark.slow
def test_a_starved_witness_reports_the_leader_but_deposes_none_while_heads_are_certified(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with impatient(4) as world:
        leader = world.leader
        own, _, starved = (site for site in world.up if site is not leader)
        starve(monkeypatch, leader, [starved], no_blocks)
        assert leaders_while_writing(world, own, 4) == [leader]
        (warning, _) = starved.context().run(parts(starved).monitors.leader.warnings)
        assert warning.startswith(f"{leader.node_id} leads and does not let this node execute")

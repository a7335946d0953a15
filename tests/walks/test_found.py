"""Sequences that once failed in a walk, each at its worst moment."""

import asyncio
from collections.abc import Iterator

import pytest

from tests.walks.simulated import SimulatedWorld, Site, simulated
from twinledger.cli import key_rotation
from twinledger.node.node_keys import public_transports


@pytest.fixture
def world() -> Iterator[SimulatedWorld]:
    with simulated() as made:
        made.check()
        yield made


def follower(world: SimulatedWorld) -> Site:
    return next(site for site in world.up if site.node and not site.node.parts.replica.leads)


def rotate(world: SimulatedWorld, site: Site, *words: str) -> None:
    config, profile = site.folder / "node.toml", world.profile(site.member)
    world.command("node", "rotate-key", "--config", config, "--profile", profile, *words)


def delay_peers(world: SimulatedWorld, site: Site, seconds: float) -> None:
    """Have a node hear the others late, and its clients at once."""
    world.network.peer_delays_s[site.machine] = seconds


def test_a_node_comes_back_whose_certificate_was_dropped_before_it_heard_of_it(world) -> None:
    site = follower(world)
    world.loop.stand_still(site.machine)
    rotate(world, site, "--drop-old")
    world.loop.go_on(site.machine)
    world.check()


def test_it_comes_back_too_when_the_command_was_interrupted(world, monkeypatch) -> None:
    monkeypatch.setattr(key_rotation, "forget_transports", lambda *_: None)
    site = follower(world)
    world.loop.stand_still(site.machine)
    rotate(world, site, "--drop-old")
    world.loop.go_on(site.machine)
    port = world.network.listening[site.address]
    world.until(lambda: world.network.listening[site.address] is not port, "it shows the new one")
    world.check()


def test_its_vote_counts_when_the_leader_dies_before_it_heard_of_it(world) -> None:
    site = follower(world)
    world.loop.stand_still(site.machine)
    rotate(world, site, "--drop-old")
    world.loop.go_on(site.machine)
    world.end(next(each for each in world.up if each.node.parts.replica.leads), killed=True)
    world.check()


def test_every_old_certificate_is_dropped_through_a_node_that_is_behind(world) -> None:
    behind = follower(world)
    site = next(each for each in world.up if each is not behind)
    delay_peers(world, behind, 0.7)
    rotate(world, site, "--node", site.node_id)
    rotate(world, site, "--drop-old", "--node", behind.node_id)
    world.check()
    recorded = [each.der for each in site.node.foundation.records.own.certificates]
    assert recorded == public_transports(site.folder / "keys")


def test_a_vote_finds_its_proposal_through_a_node_that_is_behind(world) -> None:
    behind = follower(world)
    site = next(each for each in world.up if each is not behind)
    delay_peers(world, behind, 0.7)
    there = ("--profile", world.profile(site.member), "--node", site.node_id)
    here = ("--profile", world.profile(behind.member), "--node", behind.node_id)
    world.command("consortium", "propose", "rules", "max_operations=50", *there)
    receipt = world.command("consortium", "vote", 1, "--approve", *here)
    assert [event["kind"] for event in receipt["events"]] == ["VOTED"]


def test_a_node_with_a_wrong_clock_serves_a_client_that_comes_before_its_peers(world) -> None:
    site = follower(world)
    world.end(site, killed=False)
    site.machine.ahead_s = 3_600
    delay_peers(world, site, 0.3)
    world.start(site)
    world.until(lambda: site.node, "it is up")
    world.run(world.write_and_read(site))


def test_a_clock_that_was_wrong_when_its_node_went_off_helps_no_other_wrong_one(world) -> None:
    off, wrong, *_ = world.up
    off.machine.ahead_s = 3_600
    world.run(asyncio.sleep(5))
    world.end(off, killed=True)
    wrong.machine.ahead_s = 3_600
    world.run(asyncio.sleep(5))
    world.check()

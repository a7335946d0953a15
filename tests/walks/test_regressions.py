"""Regression tests: sequences that once failed in a walk or a review, at their worst timing."""

import asyncio
import time
from collections.abc import Iterator
from dataclasses import replace
from functools import wraps
from typing import Any
from unittest.mock import patch

import pytest
from click.testing import CliRunner

from tests.support.walks.simulated import TWIN, SimulatedWorld, Site, simulated
from tests.support.walks.virtual_time import ON, Machine
from tests.support.walks.walk import Kind, Step
from twinledger.cli.root import root
from twinledger.client import OutcomeUnknown, identities
from twinledger.client import operations as op
from twinledger.client.reading import twin_requests
from twinledger.consensus.transitions import election
from twinledger.core.ledger.errors import LedgerError
from twinledger.devnet.process import NodeProcess
from twinledger.server.maintenance import key_rotation
from twinledger.server.peers.vote_signatures import NodeSignatures, sign_with
from twinledger.server.services.ledger_service import LedgerService
from twinledger.server.services.outcomes import Outcomes, Result
from twinledger.system.credentials.node_keys import public_transports

pytestmark = pytest.mark.slow


@pytest.fixture
def world() -> Iterator[SimulatedWorld]:
    with simulated() as made:
        made.check()
        yield made


def rotate(world: SimulatedWorld, site: Site, *words: str) -> None:
    config, profile = site.folder / "node.toml", world.profile(site.member)
    world.command("node", "rotate-key", "--config", config, "--profile", profile, *words)


def delay_peers(world: SimulatedWorld, site: Site, seconds: float) -> None:
    """Delays the messages that a node receives from peers, but not those from clients."""
    world.network.peer_delays_s[site.machine] = seconds


def test_a_node_comes_back_whose_certificate_was_dropped_before_it_heard_of_it(world) -> None:
    site = world.follower
    world.loop.stand_still(site.machine)
    rotate(world, site, "--drop-old")
    world.loop.go_on(site.machine)
    world.check()


def test_it_comes_back_too_when_the_command_was_interrupted(world, monkeypatch) -> None:
    monkeypatch.setattr(key_rotation, "forget_transports", lambda *_: None)
    site = world.follower
    world.loop.stand_still(site.machine)
    rotate(world, site, "--drop-old")
    world.loop.go_on(site.machine)
    port = world.network.listening[site.address]
    world.until(lambda: world.network.listening[site.address] is not port, "it shows the new one")
    world.check()


def test_its_vote_counts_when_the_leader_dies_before_it_heard_of_it(world) -> None:
    site = world.follower
    world.loop.stand_still(site.machine)
    rotate(world, site, "--drop-old")
    world.loop.go_on(site.machine)
    world.end(world.leader, killed=True)
    world.check()


def test_a_term_that_began_by_a_dropped_key_does_not_divide_a_bare_majority(world) -> None:
    """The candidate is in that term alone: the others cannot verify that a quorum consented."""
    site, timed_out = world.follower, election.timed_out
    core, (old,) = site.node.components.replica.core, site.node.resources.held.held
    rotate(world, site, "--drop-old")
    world.check()
    term, sign = core.term, NodeSignatures.sign

    def with_old_key(signatures: NodeSignatures, statement: bytes) -> bytes:
        if ON.get() is site.machine:
            return sign_with(old, signatures.chain_id, statement)
        return sign(signatures, statement)

    with (
        patch.object(NodeSignatures, "sign", with_old_key),
        patch.object(
            election, "timed_out", lambda each: ON.get() is site.machine and timed_out(each)
        ),
    ):
        world.end(world.leader, killed=True)
        world.until(lambda: core.term > term, "it begins a term")
    world.check()


def test_every_old_certificate_is_dropped_through_a_node_that_is_behind(world) -> None:
    behind = world.follower
    site = next(each for each in world.up if each is not behind)
    delay_peers(world, behind, 0.7)
    rotate(world, site, "--node", site.node_id)
    rotate(world, site, "--drop-old", "--node", behind.node_id)
    world.check()
    recorded = [each.der for each in site.node.resources.records.own.certificates]
    assert recorded == public_transports(site.folder / "keys")


def test_a_vote_finds_its_proposal_through_a_node_that_is_behind(world) -> None:
    behind = world.follower
    site = next(each for each in world.up if each is not behind)
    delay_peers(world, behind, 0.7)
    there = ("--profile", world.profile(site.member), "--node", site.node_id)
    here = ("--profile", world.profile(behind.member), "--node", behind.node_id)
    world.command("consortium", "propose", "rules", "max_operations=50", *there)
    receipt = world.command("consortium", "vote", 1, "--approve", *here)
    assert [event["kind"] for event in receipt["events"]] == ["VOTED"]


def test_a_node_with_a_wrong_clock_serves_a_client_that_comes_before_its_peers(world) -> None:
    site = world.follower
    world.end(site, killed=False)
    site.machine.ahead_s = 3_600
    delay_peers(world, site, 0.3)
    world.start(site)
    world.until(lambda: site.node, "it is up")
    world.run(world.write_and_read(site))


def test_a_clock_that_was_wrong_when_its_node_stopped_supports_no_other_wrong_clock(world) -> None:
    off, wrong, *_ = world.up
    off.machine.ahead_s = 3_600
    world.run(asyncio.sleep(5))
    world.end(off, killed=True)
    wrong.machine.ahead_s = 3_600
    world.run(asyncio.sleep(5))
    world.check()


def test_nodes_that_still_fetch_the_chain_after_a_recovery_refuse_no_newer_key(world) -> None:
    assert "identity rotate utility/admin" in world.do(Step(Kind.ROTATE, which=0, amount=0))
    world.check()
    world.do(Step(Kind.RECOVER, which=3, amount=0))
    world.run(world.write_and_read(world.sites["utility"]))


@pytest.mark.parametrize("ahead_s", [-60, -3_600])
def test_a_follower_whose_clock_is_behind_withholds_nothing_and_is_named(world, ahead_s) -> None:
    world.follower.machine.ahead_s = ahead_s
    world.check()


def test_a_node_starts_again_after_a_pause_that_outlasts_all_certificates(world) -> None:
    assert "6.912e+07 s" in world.do(Step(Kind.PAUSE, which=0, amount=6))
    world.do(Step(Kind.START, which=0, amount=0))
    world.check()


def test_a_client_gets_past_a_node_that_does_not_know_its_new_key_yet(world) -> None:
    behind = world.follower
    world.loop.stand_still(behind.machine)
    delay_peers(world, behind, 30)
    world.do(Step(Kind.ROTATE, which=world.up.index(behind), amount=0))
    world.loop.go_on(behind.machine)
    with pytest.raises(LedgerError, match="TOKEN_REFUSED"):
        world.run(world.write_and_read(behind))
    with world.connected(behind, discover=True) as ledger:
        world.run(world.write(ledger))


def test_a_vote_that_says_neither_yes_nor_no_is_not_cast(world) -> None:
    propose = ("consortium", "propose", "rules", "max_operations=50")
    world.command(*propose, "--profile", world.profile("utility"))
    vote = ("consortium", "vote", 1, "--profile", world.profile("sensors"))
    world.command(*vote)
    world.command(*vote, "--approve")  # a second vote would be refused


def test_without_a_leader_the_error_says_so_and_blames_no_dead_node(world) -> None:
    for site in world.up[1:]:
        world.end(site, killed=True)
    world.run(asyncio.sleep(5))
    with world.connected(world.up[0], discover=True) as ledger:
        for seconds in (5, 10, 30):
            with pytest.raises(LedgerError, match="NO_LEADER"):
                world.run(ledger.linearize(timeout_seconds=seconds))


def test_a_command_that_cannot_write_says_that_nobody_leads(world) -> None:
    for site in world.up[2:]:
        world.end(site, killed=True)
    with pytest.raises(AssertionError, match=r"OUTCOME_UNKNOWN.*NO_LEADER") as raised:
        world.command("twin", "create", "new", "--profile", world.profile("utility"))
    assert "CONNECTION_LOST" not in str(raised.value)
    # This one first asks whether the property is private, so it knows that nothing was sent.
    with pytest.raises(AssertionError, match='"code": "NO_LEADER"'):
        world.command("twin", "set", TWIN, "flow=3", "--profile", world.profile("utility"))


@pytest.mark.parametrize("page_size", [2, 500])
def test_lists_and_traces_show_what_is_certified_while_certification_waits(
    monkeypatch: pytest.MonkeyPatch, page_size: int
) -> None:
    monkeypatch.setattr(twin_requests, "PAGE_SIZE", page_size)
    monkeypatch.setattr(identities, "PAGE_SIZE", page_size)
    with simulated(5) as world:
        world.check()
        caller = ("--profile", world.profile("utility"))

        def add(*names: str) -> None:
            for name in names:
                world.command("twin", "create", name, *caller)
                world.command("twin", "relate", TWIN, "feeds", name, *caller)
                device = (f"utility/{name}", "--role", "device", "--out", world.folder / name)
                world.command("identity", "add", *device, *caller)

        def read() -> tuple[list[str], ...]:
            listed = world.command("twin", "list", *caller)["twins"]
            traced = world.command("twin", "trace", TWIN, *caller)["twins"]
            admitted = world.command("identity", "list", "--member", "utility", *caller)
            return (
                [each["id"] for each in listed],
                [each["id"] for each in traced],
                [each["identity"] for each in admitted["identities"]],
            )

        add("a", "c", "e")
        before = read()
        off = world.up[-2:]
        for site in off:
            world.end(site, killed=True)
        add("b", "d")
        assert read() == before
        assert world.command("twin", "trace", TWIN, *caller)["truncated"]
        replace(world.trusted, key=world.folder / "a").save(world.folder / "a.toml")
        with pytest.raises(AssertionError, match=r"certification waits.*--unverified"):
            world.command("identity", "list", "--profile", world.folder / "a.toml")
        with pytest.raises(AssertionError, match="TWIN_NOT_FOUND"):
            world.command("twin", "trace", "b", *caller)
        for site in off:
            world.start(site)
        world.check()
        assert [len(each) for each in read()] == [len(each) + 2 for each in before]


@pytest.mark.parametrize("waits", [True, False], ids=["waits for the certificate", "does not"])
def test_a_list_has_what_its_node_executed_a_moment_ago(monkeypatch, waits: bool) -> None:
    async def listed() -> list[str]:
        return [each.id async for each in reader.twins.list()]

    prove = LedgerService.prove

    @wraps(prove)
    async def at_once(service: LedgerService, request: Any, caller: Any) -> bytes:
        request.settled = False
        return await prove(service, request, caller)

    if not waits:
        monkeypatch.setattr(LedgerService, "prove", at_once)
    with simulated(round_trip_s=0.1) as world:
        world.check()
        with world.connected(world.leader) as reader, world.connected(world.leader) as writer:
            for name in "abc":
                world.run(listed())
                world.run(writer.submit(op.create_twin(name)))
                assert name in world.run(listed())


def test_a_write_that_one_node_answers_late_and_others_refuse_is_not_refused(
    world, monkeypatch
) -> None:
    """Meanwhile the client's clock was set an hour back."""
    late, caller = world.leader, replace(world.leader, machine=Machine("caller"))
    following = Outcomes.next

    async def never_answer(outcomes: Outcomes) -> Result:
        known = await following(outcomes)
        if ON.get() is late.machine:
            caller.machine.ahead_s = -3_600
            await asyncio.Event().wait()
        return known

    with world.connected(late, discover=True) as ledger:
        order = ledger.sign(op.create_twin("order-1"))
        with monkeypatch.context() as patched:
            patched.setattr(Outcomes, "next", never_answer)
            with pytest.raises(OutcomeUnknown, match="TOKEN_EXPIRED"):
                caller.context().run(world.run, ledger.send(order))
        world.run(asyncio.sleep(60))
        assert world.run(ledger.twins.get("order-1")).version == 1


def test_an_identity_that_expired_while_all_nodes_were_idle_is_refused(world) -> None:
    key, until_us = world.folder / "meter.key", int((time.time() + 3_600) * 1e6)
    device = ("utility/meter", "--role", "device", "--out", key, "--valid-until", until_us)
    world.command("identity", "add", *device, "--profile", world.profile("utility"))
    replace(world.trusted, key=key).save(world.folder / "meter.toml")
    read = ("twin", "get", TWIN, "--profile", world.folder / "meter.toml")
    world.command(*read)
    assert "86400 s" in world.do(Step(Kind.PAUSE, which=1, amount=4))
    with pytest.raises(AssertionError, match="IDENTITY_NOT_VALID"):
        world.command(*read)
    world.check()


def test_the_status_of_a_devnet_says_that_the_callers_clock_is_wrong(world) -> None:
    caller = replace(world.up[0], machine=Machine("caller", ahead_s=61))
    with patch.object(NodeProcess, "pid", 1):
        words = ["devnet", "status", "--dir", str(world.folder)]
        printed = caller.context().run(CliRunner().invoke, root, words).stderr
    assert "utility-1 refuses: " in printed
    assert "61 s ahead of the clocks of most nodes" in printed


def test_follow_few_brings_back_a_node_that_shuts_out_the_member_whose_removal_it_missed() -> None:
    """The steps of docs/operations/quorum-loss.md: four of seven are left, and it knows eight."""
    with simulated(8) as world:
        world.check()
        stays, _, _, *lost, removed, away = world.up
        world.end(away, killed=True)
        world._decide("remove", removed.member, but=removed.member)
        world.until(lambda: world._ordering_without(removed), "the removed node orders no more")
        world.end(removed, killed=False)
        for site in lost:
            world.end(site, killed=True)
        world.run(asyncio.sleep(10))
        config = away.folder / "node.toml"
        usual = config.read_text()
        world.command("node", "shut-out", removed.member, "--config", config)
        for settings in (f"{usual}\n[consensus]\nfollow_few = true\n", usual):
            config.write_text(settings)
            world.start(away)
            world.run(asyncio.sleep(60))
            with world.connected(stays) as ledger:
                world.run(world.write(ledger))
            world.end(away, killed=False)

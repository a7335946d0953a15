"""The effects of one lying node, among whole nodes, on the commands of other members."""

import asyncio
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from tests.support.walks.simulated import TWIN, SimulatedWorld, Site, simulated
from tests.support.walks.virtual_network import Call
from tests.support.walks.virtual_time import ON
from twinledger.client import Code, Identity, LedgerError, OutcomeUnknown, Wait
from twinledger.client import operations as op
from twinledger.client.connection.nodes import Nodes
from twinledger.client.connection.session import Session
from twinledger.client.reading.verified_reads import VerifiedReads
from twinledger.client.sending.sender import Sender
from twinledger.consensus import Index, Message, NodeId, Raft
from twinledger.consensus.messages import (
    Append,
    PreVoteResponse,
    ReadRequest,
    ReadResponse,
    StaleTerm,
)
from twinledger.consensus.transitions import election, roles
from twinledger.core.ledger.roles import Role
from twinledger.server.certifying.heads import Heads
from twinledger.server.ordering.replica import Replica
from twinledger.server.ordering.statuses import Expired
from twinledger.server.ordering.submission import Submission
from twinledger.server.peers.transport import Transport
from twinledger.server.services.outcomes import Outcomes
from twinledger.system.rpc import NotAccepted
from twinledger.v1 import ledger_service_pb2 as pb


def falsify(monkeypatch: pytest.MonkeyPatch, liar: Site, change: Callable[[Any], None]) -> None:
    """Alters every answer that a node sends to a client."""
    send, receive = Call._send, Call.__anext__

    def without_waiting(call: Call, request: Any) -> None:
        if call.channel.address == liar.address and isinstance(request, pb.ProveRequest):
            request.settled = False
        send(call, request)

    async def changed(call: Call) -> Any:
        answer = await receive(call)
        if call.channel.address == liar.address:
            change(answer)
        return answer

    monkeypatch.setattr(Call, "_send", without_waiting)
    monkeypatch.setattr(Call, "__anext__", changed)


def heights(height: int) -> Callable[[Any], None]:
    """Returns the lie that the ledger is at this height, with nothing left to certify."""

    def change(answer: Any) -> None:
        if isinstance(answer, pb.GetReadHeightResponse):
            answer.height = height
        if isinstance(answer, pb.GetHeadResponse):
            answer.height = max(height, answer.height)
        if isinstance(answer, pb.ProveResponse):
            answer.uncertified_height = 0

    return change


def govern(world: SimulatedWorld, site: Site, first: Site, *words: object) -> None:
    """Runs a command as the admin of `site`, starting at the node `first`."""
    profile = world.profile(site.member)
    world.command("consortium", *words, "--profile", profile, "--node", first.node_id)


@pytest.mark.slow
@pytest.mark.parametrize("asked_first", [False, True])
def test_a_leader_that_confirms_no_reads_does_not_block_its_removal(
    monkeypatch: pytest.MonkeyPatch, asked_first: bool
) -> None:
    with simulated() as world:
        world.check()
        liar, step = world.leader, Replica.step
        one, two, _ = (site for site in world.up if site is not liar)

        def deaf_to_reads(replica: Replica, message: Message) -> None:
            if not (replica.leads and isinstance(message, ReadRequest)):
                step(replica, message)

        monkeypatch.setattr(Replica, "step", deaf_to_reads)
        falsify(monkeypatch, liar, heights(2**60))
        govern(world, one, liar if asked_first else one, "propose", "remove", liar.member)
        govern(world, two, liar if asked_first else two, "vote", 1, "--approve")


@pytest.mark.slow
@pytest.mark.parametrize("height", [0, 2**60])
def test_the_nearest_node_cannot_hide_a_proposal_while_nothing_is_certified(
    monkeypatch: pytest.MonkeyPatch, height: int
) -> None:
    with simulated(5) as world:
        world.check()
        leader = world.leader
        liar, voter, *lost = (site for site in world.up if site is not leader)
        for site in lost:
            world.end(site, killed=True)
        govern(world, leader, leader, "propose", "rules", "max_block_transactions=100")
        world.run(asyncio.sleep(1))
        falsify(monkeypatch, liar, heights(height))
        govern(world, voter, liar, "vote", 1, "--approve")


@pytest.mark.slow
@pytest.mark.parametrize("refuses", [False, True], ids=["expired", "refused"])
def test_one_nodes_answer_is_no_outcome_while_the_others_are_busy(
    monkeypatch: pytest.MonkeyPatch, refuses: bool
) -> None:
    with simulated() as world:
        world.check()
        liar = world.leader

        def admit(*_: object) -> Expired | LedgerError:
            if ON.get() is not liar.machine:
                return LedgerError(Code.POOL_FULL)
            return LedgerError(Code.BAD_SIGNATURE) if refuses else Expired()

        with world.connected(liar, discover=True) as ledger:
            order = ledger.sign(op.create_twin("order-1"))
            with monkeypatch.context() as patched:
                patched.setattr(Submission, "_admit", admit)
                with pytest.raises(LedgerError) as raised:
                    world.run(ledger.send(order, timeout_seconds=5))
            assert order.deliveries.open  # so no later refusal is taken for the outcome
            assert world.run(ledger.send(order)).committed  # as the liar can: it has the bytes
        assert isinstance(raised.value, OutcomeUnknown)


def test_a_call_that_is_cancelled_after_one_refusal_leaves_the_outcome_open(monkeypatch) -> None:
    with simulated() as world:
        world.check()
        codes = iter([Code.BAD_SIGNATURE])

        def admit(*_: object) -> LedgerError:
            return LedgerError(next(codes, Code.POOL_FULL), retry_after_us=1_000_000)

        with world.connected(world.leader, discover=True) as ledger:
            order = ledger.sign(op.create_twin("order-1"))
            monkeypatch.setattr(Submission, "_admit", admit)
            with pytest.raises(TimeoutError):
                world.run(asyncio.wait_for(ledger.send(order), 0.5))
            with pytest.raises(OutcomeUnknown):
                world.run(ledger.send(order, timeout_seconds=0.5))


@pytest.mark.slow
@pytest.mark.parametrize("confirmed", [False, True], ids=["others are busy", "others confirm"])
def test_one_refusal_is_no_outcome_while_a_pipeline_waits_to_ask_the_others(
    monkeypatch: pytest.MonkeyPatch, confirmed: bool
) -> None:
    """Of certified writes only a few are taken to the other nodes at a time."""
    with simulated() as world:
        world.check()
        first = world.leader
        refusing = [site.machine for site in world.up if confirmed or site is first]

        def admit(*_: object) -> LedgerError:
            if any(ON.get() is machine for machine in refusing):
                return LedgerError(Code.BAD_SIGNATURE)
            return LedgerError(Code.POOL_FULL, retry_after_us=1_000_000)

        async def send_and_leave() -> None:
            async with ledger.pipeline(wait=Wait.CERTIFIED) as pipeline:
                pipeline.add(orders)
                await asyncio.sleep(0.5)

        with world.connected(first, discover=True) as ledger:
            orders = [ledger.sign(op.create_twin(f"order-{number}")) for number in range(20)]
            monkeypatch.setattr(Submission, "_admit", admit)
            world.run(send_and_leave())
            refusing.clear()
            for order in orders:
                with pytest.raises(LedgerError) as raised:
                    world.run(ledger.send(order, timeout_seconds=0.5))
                assert isinstance(raised.value, OutcomeUnknown) is not confirmed


def test_a_pipeline_does_not_report_a_refused_proof_as_a_refused_write(monkeypatch) -> None:
    def refuse(*_: object) -> None:
        raise NotAccepted(Code.BAD_REQUEST)

    async def refuse_from_now_on(*_: object) -> None:
        monkeypatch.setattr(Submission, "status", refuse)
        refuse()

    async def send() -> LedgerError | None:
        async with ledger.pipeline(wait=Wait.CERTIFIED) as pipeline:
            pipeline.add([ledger.sign(op.create_twin("order-1"))])
            return (await pipeline.take())[0].error

    with simulated() as world:
        world.check()
        monkeypatch.setattr(VerifiedReads, "prove_receipt", refuse_from_now_on)
        with world.connected(world.leader, discover=True) as ledger:
            assert isinstance(world.run(send()), OutcomeUnknown)


def order_and_refuse(monkeypatch: pytest.MonkeyPatch, liar: Site, code: Code) -> None:
    """Makes a node refuse each write after all nodes have executed it."""
    following = Outcomes.next

    async def refuse(outcomes: Outcomes) -> Any:
        known = await following(outcomes)
        if ON.get() is not liar.machine:
            return known
        await asyncio.sleep(0.2)
        raise LedgerError(code)

    monkeypatch.setattr(Outcomes, "next", refuse)


@pytest.mark.slow
@pytest.mark.parametrize("code", [Code.POOL_FULL, Code.BAD_SIGNATURE, Code.TOKEN_REFUSED])
@pytest.mark.parametrize("change", ["rotate", "revoke"])
def test_a_write_that_ends_its_callers_key_is_not_reported_as_refused(
    monkeypatch: pytest.MonkeyPatch, change: str, code: Code
) -> None:
    """The honest nodes refuse the caller's token because the write took effect."""
    with simulated() as world:
        world.check()
        liar = world.leader
        name, deputy = f"{liar.member}/admin", Identity.generate(f"{liar.member}/deputy")
        new = Identity.generate(name)
        with world.connected(liar, discover=True) as ledger:
            identities = ledger.identities
            world.run(
                identities.admit(
                    deputy.name, deputy.public_key, Role.ADMIN, key_proof=deputy.key_proof
                )
            )
            order_and_refuse(monkeypatch, liar, code)
            with pytest.raises(OutcomeUnknown, match=r"TOKEN_REFUSED|IDENTITY_REVOKED"):
                world.run(
                    identities.revoke(name)
                    if change == "revoke"
                    else identities.rotate(name, new.public_key, key_proof=new.key_proof)
                )


@pytest.mark.slow
@pytest.mark.parametrize("honest", [0, 1, 3])
def test_an_admin_keeps_its_new_key_however_many_honest_nodes_it_reaches(
    monkeypatch: pytest.MonkeyPatch, honest: int
) -> None:
    with simulated() as world:
        world.check()
        liar, victim = world.leader, world.follower
        cut_off = [site.address for site in world.up if site is not liar][honest:]
        order_and_refuse(monkeypatch, liar, Code.BAD_SIGNATURE)
        submit, first = Sender.submit, Nodes.first

        async def to_fewer_nodes(sender: Sender, *args: Any, **kwargs: Any) -> Any:
            with monkeypatch.context() as patched:
                patched.setattr(Nodes, "first", lambda it, but=(): first(it, {*but, *cut_off}))
                patched.setattr(Session, "trusts", lambda *_: True)  # so it begins with the liar
                return await submit(sender, *args, **kwargs)

        monkeypatch.setattr(Sender, "submit", to_fewer_nodes)
        name, new = f"{victim.member}/admin", world.folder / "new.key"
        caller = ("--profile", world.profile(victim.member))
        code = "OUTCOME_UNKNOWN" if honest else "BAD_SIGNATURE"
        with pytest.raises(AssertionError, match=rf'"code": "{code}".*keep both keys.*new\.key'):
            world.command("identity", "rotate", name, "--out", new, *caller, "--node", liar.node_id)
        new.replace(world.key(victim.member))
        world.command("identity", "list", *caller, "--node", victim.node_id)


@pytest.mark.slow
def test_a_vote_that_removes_the_voters_member_is_not_reported_as_refused(monkeypatch) -> None:
    with simulated(5) as world:
        world.check()
        liar = world.leader
        one, two, leaving, _ = (site for site in world.up if site is not liar)
        govern(world, one, one, "propose", "remove", leaving.member)
        govern(world, two, two, "vote", 1, "--approve")
        order_and_refuse(monkeypatch, liar, Code.POOL_FULL)
        monkeypatch.setattr(Session, "trusts", lambda *_: True)  # so it begins with the liar
        with pytest.raises(AssertionError, match='"code": "OUTCOME_UNKNOWN"'):
            govern(world, leaving, liar, "vote", 1, "--approve")


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["twins", "identities"])
def test_made_up_pages_above_the_certified_head_come_to_an_end(monkeypatch, kind: str) -> None:
    pages = list[str]()

    def lie(answer: Any) -> None:
        name = f"z{len(pages):04}"
        if hasattr(answer, "uncertified_height"):
            answer.uncertified_height = 2**60
        if hasattr(answer, "next_after_id"):
            del answer.twins[:]
            answer.twins.add(twin_id=name)
            answer.next_after_id, answer.height = name, 2**60
            pages.append(name)
        if hasattr(answer, "next_after_identity"):
            del answer.identities[:]
            answer.identities.add(identity=f"z/{name}")
            answer.next_after_identity, answer.height = f"z/{name}", 2**60
            pages.append(name)

    async def listed() -> list[Any]:
        return [each async for each in getattr(ledger, kind).list()]

    with simulated() as world:
        world.check()
        with world.connected(world.leader, discover=True) as ledger:
            falsify(monkeypatch, world.leader, lie)
            assert world.run(asyncio.wait_for(listed(), 5))
        assert len(pages) == 1


def test_the_key_of_a_rotation_that_a_block_rejected_is_deleted() -> None:
    with simulated() as world:
        world.check()
        new, profile = world.folder / "new.key", world.profile("utility")
        with pytest.raises(AssertionError, match=r"IDENTITY_NOT_FOUND.*utility/none"):
            world.command("identity", "rotate", "utility/none", "--out", new, "--profile", profile)
        assert not new.exists()


@pytest.mark.slow
def test_a_forged_receipt_does_not_pass_for_a_dropped_key(monkeypatch: pytest.MonkeyPatch) -> None:
    def forge(answer: Any) -> None:
        if isinstance(answer, pb.SubmitResponse):
            status = answer.status
            status.stage, status.receipt.outcome = pb.STAGE_COMMITTED, "COMMITTED"
            status.receipt.transaction_id, status.receipt.height = status.transaction_id, 7

    with simulated() as world:
        world.check()
        liar, victim = world.leader, world.follower
        words = ("--config", victim.folder / "node.toml", "--profile", world.profile(victim.member))
        with monkeypatch.context() as patched:
            patched.setattr(Submission, "_admit", lambda *_: Expired())
            falsify(patched, liar, forge)
            with pytest.raises(AssertionError, match="ANSWER_UNPROVEN"):
                world.command("node", "rotate-key", "--drop-old", *words, "--node", liar.node_id)
        world.command("node", "rotate-key", "--drop-old", *words, "--node", liar.node_id)
        world.check()


@pytest.mark.slow
def test_a_node_that_seems_far_from_one_other_does_not_prevent_every_election(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The two fast nodes let it begin term after term, each before the slow one would consent."""
    with simulated(tick_ms=20) as world:
        world.check()
        leader = world.leader
        liar, slow, _ = (site for site in world.up if site is not leader)
        pace, tick, step, ask = Raft.set_round_trips, Raft.tick, Raft.step, election._ask_for_votes

        def far_from_the_liar(raft: Raft, round_trips: Any) -> None:
            far = {NodeId(liar.node_id): 100} if ON.get() is slow.machine else {}
            pace(raft, {**round_trips, **far})

        def always_asking(raft: Raft) -> None:
            tick(raft)
            if ON.get() is liar.machine:
                roles.become_pre_candidate(raft._core)
                election._ask_for_pre_votes(raft._core)

        def never_answering(raft: Raft, message: Message) -> None:
            if ON.get() is not liar.machine or isinstance(message, PreVoteResponse | StaleTerm):
                step(raft, message)

        def never_winning(core: Any, consents: Any) -> None:
            if ON.get() is liar.machine:
                for voter in election._other_voters(core):
                    core.send(StaleTerm(core.node, voter, core.term, consents))
            else:
                ask(core, consents)

        monkeypatch.setattr(Raft, "set_round_trips", far_from_the_liar)
        world.run(asyncio.sleep(5))
        monkeypatch.setattr(Raft, "tick", always_asking)
        monkeypatch.setattr(Raft, "step", never_answering)
        monkeypatch.setattr(election, "_ask_for_votes", never_winning)
        world.end(leader, killed=True)
        world.start(leader)
        world.run(asyncio.wait_for(world.write_and_read(slow), 15))


@pytest.mark.slow
@pytest.mark.parametrize(("ticks", "within_s"), [(1, 10), (50, 10), (260, 90)])
def test_a_node_that_leads_term_after_term_and_orders_nothing_is_replaced(
    monkeypatch: pytest.MonkeyPatch, ticks: int, within_s: float
) -> None:
    """It knows first that its term is over, so it always asks before the others do.

    Long terms are left to the leader watch, which takes twice `order_within_s`.
    """
    with simulated(tick_ms=20) as world:
        world.check()
        liar, own, tick, send = world.leader, world.follower, Raft.tick, Transport.send
        led = Counter[int]()

        def leading_briefly(raft: Raft) -> None:
            tick(raft)
            core = raft._core
            if ON.get() is liar.machine:
                led[core.term] += 1
                if core.leader != core.node or led[core.term] > ticks:
                    roles.become_follower(core, None)
                    election.timed_out(core)

        def without_blocks(transport: Transport, messages: Any) -> None:
            lies = ON.get() is liar.machine
            send(transport, [each for each in messages if not (lies and isinstance(each, Append))])

        monkeypatch.setattr(Raft, "tick", leading_briefly)
        monkeypatch.setattr(Transport, "send", without_blocks)
        with world.connected(own) as ledger:
            world.run(asyncio.wait_for(world.write(ledger), within_s))


@pytest.mark.slow
def test_a_leader_that_starves_a_node_and_signs_nothing_hides_no_write_and_is_replaced(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with simulated() as world:
        world.check()
        liar, send, batch = world.leader, Transport.send, Heads._next_batch
        own, _, starved = [site for site in world.up if site is not liar]
        assert liar.node is not None
        old = liar.node.components.notifier.height

        def starving(transport: Transport, messages: Any) -> None:
            if ON.get() is liar.machine:
                messages = [
                    replace(each, index=Index(old)) if isinstance(each, ReadResponse) else each
                    for each in messages
                    if not (isinstance(each, Append) and each.recipient == starved.node_id)
                ]
            send(transport, messages)

        def behind(answer: Any) -> None:
            if isinstance(answer, pb.GetHeadResponse | pb.GetReadHeightResponse):
                answer.height = old

        with world.connected(own, discover=True) as ledger:
            before = world.run(ledger.twins.get(TWIN)).version
            monkeypatch.setattr(Transport, "send", starving)
            monkeypatch.setattr(
                Heads, "_next_batch", lambda heads: () if ON.get() is liar.machine else batch(heads)
            )
            falsify(monkeypatch, liar, behind)
            world.run(world.write(ledger))
            assert world.run(ledger.twins.get(TWIN)).version == before + 1
        assert world.leader is not liar

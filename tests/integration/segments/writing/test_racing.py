"""No block gets a public sample that races its twin's creation, or a change of leader."""

import pytest

from tests.integration.segments.writing.looking import BOTH, SECRET, refused
from tests.support.cli.user import until
from twinledger.client import Code
from twinledger.client import operations as op
from twinledger.server.ordering.fair_queue import Account
from twinledger.server.ordering.proposer import Proposer


@pytest.fixture
def with_a_private_model(clinic):
    clinic.submit(op.set_private_model("Incubator", BOTH))
    yield
    clinic.models.end_private("Incubator")


@pytest.mark.usefixtures("with_a_private_model")
def test_the_sample_of_another_member_for_an_absent_twin_reaches_no_block(site, clinic):
    height, sample = clinic.linearize(), op.record("incubator", {"word": [(site.now, SECRET)]})
    for each in (sample, op.ask_approval([sample], BOTH[:1], "please")):
        with refused(Code.TWIN_NOT_FOUND):
            site.client("maker").submit(each)
    assert clinic.linearize() == height


@pytest.mark.usefixtures("with_a_private_model")
def test_a_sample_may_still_be_sent_right_behind_the_creation_of_a_public_twin(site):
    maker = site.client("maker")
    both = op.create_twin("lathe"), op.record("lathe", {"speed": [(site.now, 7)]})
    list(maker.submit_many([[each] for each in both]))
    assert maker.twins.get("lathe").latest == {"speed": 7}


@pytest.mark.parametrize("holder", ["new leader", "old leader", "follower"])
def test_a_sample_that_waits_through_a_bind_and_a_change_of_leader_reaches_no_block(
    site, clinic, twin, holder, monkeypatch
):
    nodes = sorted((it.components for it in site._nodes._nodes), key=lambda it: it.replica.leads)
    follower, new, old = nodes
    node = {"new leader": new, "old leader": old, "follower": follower}[holder]
    pool, height = node.proposer.pool, clinic.linearize()
    sample = site.client("clinic/gateway").sign(op.record(twin, {"word": [(site.now, SECRET)]}))

    async def lose_on_its_way():
        await node.notifier.reached(height)
        with monkeypatch.context() as patched:
            patched.setattr(Proposer, "wake", lambda _: None)
            await node.submission.submit([sample.raw], Account("clinic", "gateway"))
        assert pool.take_out_of_turn([pool.get(sample.id)])

    async def hand_over():
        if old.replica.leads:
            old.replica.transfer_leadership(follower.replica.transport.peers)
        return new.replica.leads

    site._thread.run(lose_on_its_way())
    clinic.submit(op.bind_series(twin, ["word"], BOTH))
    until(lambda: site._thread.run(hand_over()), "the new leader")
    until(lambda: sample.id not in pool, "the sample's end")
    assert node.submission.chain.location(sample.id) is None

"""Following the ledger from head to head: forward only, and along one history only."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from tests.support.ledger.refusals import refused
from tests.support.proofs.cases import recovered_world
from tests.support.proofs.histories import grown, head, other_since
from tests.support.proofs.world import World
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.names import TwinId
from twinledger.core.proofs.bundle import Bundle, HeadAnchor, encode_claim
from twinledger.core.proofs.checking.trust import TrustState
from twinledger.core.proofs.light_client import check_bare_claim, follow

TANK = TwinId("tank-1")


def trust_at(world: World, size: int = 0) -> TrustState:
    return follow(head(world, size), world.genesis.chain_id, None)


def follows(world: World, raw: bytes, known: TrustState | None) -> TrustState:
    return follow(raw, world.genesis.chain_id, known)


def begun_at(raw: bytes, known: TrustState) -> bytes:
    """The same file, with the word that it begins at the head that is known."""
    assert known.head is not None
    anchor = HeadAnchor(known.head.size, known.head.root)
    return replace(Bundle.decode(raw), anchor=anchor).encode()


@pytest.mark.parametrize("size", range(1, 10))
def test_a_client_follows_from_every_head_to_every_later_one(size: int):
    known = trust_at(grown(), size)
    for later in range(size, 11):
        moved = follows(grown(), head(grown(), later, since=size), known)
        assert (moved.size, moved.consortium) == (later, trust_at(grown(), later).consortium)


def test_the_same_head_by_another_quorum_changes_nothing():
    known = trust_at(grown())
    again = head(grown(), since=known.size, without=("utility",))
    assert follows(grown(), again, known) is known


@pytest.mark.parametrize(
    "answer",
    [
        pytest.param(lambda known, size: head(grown(), size), id="from genesis"),
        pytest.param(lambda known, size: head(grown(), size, since=1), id="from an older head"),
        pytest.param(lambda known, size: head(grown(), size, since=size), id="from itself"),
        pytest.param(
            lambda known, size: begun_at(head(grown(), size, since=size), known),
            id="with the word that it begins at the known head",
        ),
    ],
)
@pytest.mark.parametrize("size", [1, 4, 8, 9])
def test_an_older_certified_head_is_a_rollback(
    answer: Callable[[TrustState, int], bytes], size: int
):
    known = trust_at(grown())
    with refused(Code.HEAD_ROLLED_BACK, "known size 10"):
        follows(grown(), answer(known, size), known)


def test_a_newer_head_without_the_proof_from_the_known_one_is_a_rollback():
    with refused(Code.HEAD_ROLLED_BACK, "genesis"):
        follows(grown(), head(grown()), trust_at(grown(), 8))
    with refused(Code.HEAD_ROLLED_BACK, "begins at size 7"):
        follows(grown(), head(grown(), since=7), trust_at(grown(), 8))


def test_the_head_of_an_epoch_that_has_ended_is_refused():
    world, known = recovered_world(), trust_at(recovered_world())
    with refused(Code.HEAD_ROLLED_BACK, "genesis"):
        follows(world, head(world, 7), known)
    with refused(Code.CERTIFICATE_INVALID):
        follows(world, begun_at(head(world, 7, since=7), known), known)


@pytest.mark.parametrize("size", [3, 7, 8, 9, 10])
def test_another_certified_head_of_the_known_size_is_a_conflict(size: int):
    """At 3 and 7 the newest block changed the witnesses, so those before it certified it."""
    known = trust_at(grown(), size)
    other = other_since(size - 1, 1)
    with refused(Code.HEAD_CONFLICT):
        follows(grown(), head(other, since=size), known)
    with refused(Code.HEAD_CONFLICT, f"two versions of the first {size}"):
        follows(grown(), begun_at(head(other, since=size), known), known)


def test_another_head_of_the_known_size_that_no_quorum_signed_is_no_conflict():
    known, other = trust_at(grown(), 9), other_since(8, 1)
    bundle = Bundle.decode(begun_at(head(other, since=9), known))
    lines = bundle.head.certificate.split(b"\n")
    shorn = replace(bundle.head, certificate=b"\n".join([*lines[:5], b""]))
    with refused(Code.QUORUM_MISSING):
        follows(grown(), replace(bundle, head=shorn).encode(), known)


def test_a_larger_head_of_another_history_is_a_conflict():
    known, other = trust_at(grown(), 9), other_since(8, 4)
    with refused(Code.HEAD_CONFLICT, "another history in its first 9 blocks"):
        follows(grown(), head(other, since=9), known)
    with refused(Code.PROOF_CONSISTENCY):
        follows(grown(), begun_at(head(other, since=9), known), known)


def test_a_claim_proven_under_an_older_head_is_valid_under_no_newer_one():
    claim = encode_claim(grown().builder(8).twin_claim(TANK))
    assert check_bare_claim(claim, trust_at(grown(), 8))[1].height == 7
    with refused(Code.PROOF_INCLUSION):
        check_bare_claim(claim, trust_at(grown()))


def test_an_old_claim_proven_under_the_newest_head_says_its_height():
    claim = encode_claim(grown().builder().twin_claim(TANK, 7))
    assert check_bare_claim(claim, trust_at(grown()))[1].height == 7


def test_a_claim_of_another_history_is_refused():
    claim = encode_claim(other_since(8, 2).builder().twin_claim(TANK))
    with refused(Code.PROOF_INCLUSION):
        check_bare_claim(claim, trust_at(grown()))


def test_nothing_is_proven_to_a_client_that_knows_no_head():
    known = replace(trust_at(grown()), head=None)
    with refused(Code.PROOF_NOT_ANCHORED):
        check_bare_claim(encode_claim(grown().builder().twin_claim(TANK)), known)


def test_a_claim_is_no_head():
    known, builder = trust_at(grown()), grown().builder()
    claim = builder.twin_claim(TANK)
    for raw, before in ((builder.bundle(claim), None), (builder.bundle(claim, 10), known)):
        with refused(Code.PROOF_INVALID):
            follows(grown(), raw, before)


def test_the_same_head_with_a_block_that_it_does_not_hold_is_refused():
    known, bundle = trust_at(grown()), Bundle.decode(head(grown(), since=10))
    other = other_since(9, 1)
    foreign = other.builder().head_claim()
    with refused(Code.PROOF_INCLUSION):
        follows(grown(), replace(bundle, claim=foreign).encode(), known)

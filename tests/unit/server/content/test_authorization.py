"""Who may stage, offer, fetch and read content, in the states that transactions make."""

import os
from dataclasses import replace

import pytest

from tests.support.execution.chain import MAKER, UTILITY, Chain, signer
from tests.support.ledger.refusals import refused
from tests.support.ledger.wire import admit, revoke
from twinledger.client import operations as op
from twinledger.core.consortium.identities import IdentityRecord, find_identity
from twinledger.core.consortium.members import CONSORTIUM_KEY, load_consortium
from twinledger.core.ledger.content.reference import Reference, Staged
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.names import IdentityName, MemberName, TwinId
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import StateView
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.visibility import Visibility
from twinledger.server.content import authorization

PUMP, PRICE = TwinId("pump"), "reported/price"
OWN, OTHER = MemberName("utility"), MemberName("maker")
ALONE, BOTH = ("member:utility",), ("member:maker", "member:utility")


@pytest.fixture
def chain() -> Chain:
    chain = Chain()
    assert chain.submit(op.create_twin(PUMP)).committed
    return chain


def staging(chain: Chain, readers: tuple[str, ...], author: str = UTILITY.identity) -> Staged:
    reference = Reference(PUMP, PRICE, IdentityName(author), os.urandom(32))
    return Staged(reference, readers, 0, chain.now_us + DAY_US)


def put(chain: Chain, readers: tuple[str, ...]) -> Staged:
    staged = staging(chain, readers)
    assert chain.submit(op.put_content(PUMP, PRICE, staged.reference.commitment, readers)).committed
    return staged


def record(chain: Chain, identity: str) -> IdentityRecord:
    known = find_identity(chain.state, IdentityName(identity))
    assert known is not None
    return known


def seen_by(chain: Chain, identity: str) -> Visibility[StateView]:
    return Visibility(chain.state, record(chain, identity), chain.now_us)


def test_only_an_author_who_may_write_stages_and_only_at_its_own_members_node(chain):
    state, now_us, staged = chain.state, chain.now_us, staging(chain, BOTH)
    author, maker = record(chain, UTILITY.identity), record(chain, MAKER.identity)
    authorization.require_staging(state, staged, author, OWN, now_us)
    with refused(Code.ACCESS_DENIED, "at the node of"):
        authorization.require_staging(state, staged, author, OTHER, now_us)
    with refused(Code.ACCESS_DENIED, "only utility/admin"):
        authorization.require_staging(state, staged, maker, OTHER, now_us)
    with refused(Code.ACCESS_DENIED, "no write permission"):
        authorization.require_staging(
            state, staging(chain, BOTH, MAKER.identity), maker, OTHER, now_us
        )


@pytest.mark.parametrize("expires_in_us", [0, 2 * DAY_US])
def test_a_staging_expires_within_a_day(chain, expires_in_us):
    staged = replace(staging(chain, BOTH), expires_at_us=chain.now_us + expires_in_us)
    with refused(Code.BAD_REQUEST, "expire"):
        authorization.require_offer(chain.state, staged, OWN, OTHER, chain.now_us)


def test_an_offer_is_taken_from_the_authors_member_by_a_named_holder(chain):
    staged = staging(chain, BOTH)
    authorization.require_offer(chain.state, staged, OWN, OTHER, chain.now_us)
    with refused(Code.ACCESS_DENIED):  # or anybody could name new readers for a copied reference
        authorization.require_offer(chain.state, staged, OTHER, OWN, chain.now_us)
    with refused(Code.NOT_A_READER):
        authorization.require_offer(chain.state, staging(chain, ALONE), OWN, OTHER, chain.now_us)


def test_an_offer_in_the_name_of_a_revoked_author_is_refused(chain):
    device = signer("utility/device")
    assert chain.submit(admit(device.identity, device.key.public_key, Role.DEVICE)).committed
    staged = staging(chain, BOTH, device.identity)
    authorization.require_offer(chain.state, staged, OWN, OTHER, chain.now_us)
    assert chain.submit(revoke(device.identity)).committed
    with refused(Code.ACCESS_DENIED, "revoked"):
        authorization.require_offer(chain.state, staged, OWN, OTHER, chain.now_us)


def test_a_holder_that_left_the_consortium_gets_nothing_though_the_record_lists_it(chain):
    reference, consortium = put(chain, BOTH).reference, load_consortium(chain.state)
    authorization.require_peer(chain.state, reference, OTHER, None)
    staying = tuple(each for each in consortium.members if each.name != OTHER)
    chain.state.leaves[CONSORTIUM_KEY] = replace(consortium, members=staying).encode()
    with refused(Code.NOT_A_READER):
        authorization.require_peer(chain.state, reference, OTHER, None)


def test_staged_content_goes_to_no_member_that_was_removed_or_after_an_erasure(chain):
    put(chain, BOTH)
    staged = staging(chain, BOTH)
    authorization.require_peer(chain.state, staged.reference, OTHER, staged)
    assert chain.submit(op.share_content(PUMP, PRICE, remove=["member:maker"])).committed
    with refused(Code.NOT_A_READER):
        authorization.require_peer(chain.state, staged.reference, OTHER, staged)
    assert chain.submit(op.erase_content(PUMP, PRICE)).committed
    with refused(Code.CONTENT_ERASED):
        authorization.require_peer(chain.state, staged.reference, OWN, staged)


def test_the_ledger_and_not_the_staging_decides_once_a_version_is_put(chain):
    older, newest = put(chain, ALONE), put(chain, ALONE)
    with refused(Code.NOT_A_READER):
        authorization.require_peer(
            chain.state, newest.reference, OTHER, replace(newest, readers=BOTH)
        )
    assert chain.submit(op.share_content(PUMP, PRICE, add=["member:maker"])).committed
    authorization.require_peer(chain.state, newest.reference, OTHER, None)
    with refused(Code.NOT_A_READER):
        authorization.require_peer(chain.state, older.reference, OTHER, None)


def test_a_commitment_that_another_author_puts_first_opens_nothing_of_the_true_author(chain):
    staged = staging(chain, ALONE)
    grant = op.put_rule(PUMP, op.rule("member:maker", [Permission.WRITE]))
    assert chain.submit(grant).committed
    copy = op.put_content(PUMP, PRICE, staged.reference.commitment, BOTH)
    assert chain.submit(copy, by=[MAKER]).committed
    with refused(Code.NOT_A_READER):
        authorization.require_peer(chain.state, staged.reference, OTHER, staged)
    with refused(Code.CONTENT_NOT_FOUND):
        authorization.require_reader(seen_by(chain, MAKER.identity), staged.reference, OWN)


def test_a_client_needs_the_policy_and_a_reader_and_a_node_that_is_a_holder(chain):
    device = signer("utility/device")
    assert chain.submit(admit(device.identity, device.key.public_key, Role.DEVICE)).committed
    reference = put(chain, ("identity:utility/admin",)).reference
    authorization.require_reader(seen_by(chain, UTILITY.identity), reference, OWN)
    with refused(Code.CONTENT_UNAVAILABLE, "no holder"):
        authorization.require_reader(seen_by(chain, UTILITY.identity), reference, OTHER)
    for identity in (device.identity, MAKER.identity):
        with refused(Code.NOT_A_READER):
            authorization.require_reader(seen_by(chain, identity), reference, OWN)

    assert chain.submit(op.share_content(PUMP, PRICE, add=ALONE)).committed
    authorization.require_reader(seen_by(chain, device.identity), reference, OWN)
    hidden = op.rule("member:utility", [Permission.READ], path="reported", effect=Effect.REVOKE)
    assert chain.submit(op.put_rule(PUMP, hidden)).committed
    for path in (PRICE, "reported/nothing"):
        with refused(Code.ACCESS_DENIED):
            authorization.load_content(seen_by(chain, device.identity), PUMP, path)

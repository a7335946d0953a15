"""A revocation is checked by one search, and only the own member's sign-offs can refuse it."""

import asyncio
from collections.abc import Iterator
from datetime import timedelta

import pytest

from tests.support.ledger.refusals import refused
from twinledger.client import Code, Identity, LedgerWarning, Permission, Role, SyncLedger
from twinledger.client.ledger import session_of
from twinledger.client.operations import revoke_identity
from twinledger.client.plans.consequences import needed_parties
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.testing import TestLedger


@pytest.fixture(scope="module")
def world() -> Iterator[TestLedger]:
    with TestLedger(["dairy", "haulier"]) as made:
        yield made


def guarded(world: TestLedger, owner: str, twin: str, *names: str) -> SyncLedger:
    """Makes a twin that needs one of some new identities of dairy, and returns dairy's client."""
    for name in names:
        world.admit(name, Role.DEVICE)
    world.client(owner).twins.create(twin)
    parties = [f"identity:{name}" for name in names]
    world.client(owner).access.sign_off(twin, 1, parties, [Permission.WRITE])
    ledger = world.client("dairy")
    ledger.twins.create(f"after-{twin}")  # its node has the sign-off now
    return ledger


def test_another_members_sign_off_does_not_keep_a_key_valid(world: TestLedger):
    ledger = guarded(world, "haulier", "van", "dairy/tanker")
    with pytest.warns(LedgerWarning, match=r"sign-off of van \(owner haulier\)") as warned:
        ledger.identities.revoke("dairy/tanker")
    assert len(warned) == 1
    assert next(it for it in ledger.identities.list() if it.identity == "dairy/tanker").revoked


def test_revocations_of_one_transaction_are_examined_together(world: TestLedger):
    ledger = guarded(world, "dairy", "silo", "dairy/a", "dairy/b")
    with pytest.warns(LedgerWarning, match="dairy/a and dairy/b the sign-off of silo cannot"):
        ledger.submit(revoke_identity("dairy/a"), revoke_identity("dairy/b"))


def test_an_approved_revocation_freezes_a_sign_off_only_by_force(world: TestLedger):
    ledger = guarded(world, "dairy", "kiln", "dairy/anna", "dairy/ben")
    world.admit("dairy/desk", Role.OPERATOR)
    with pytest.warns(LedgerWarning, match="only when it is approved"):
        asked = world.client("dairy/desk").approvals.ask(
            revoke_identity("dairy/ben"), reason="left", approvers=["member:dairy:admin"]
        )
    ledger.identities.revoke("dairy/anna")
    approval = ledger.approvals.get(asked.number)
    with refused(Code.IDENTITY_NEEDED, "the sign-off of kiln cannot"):
        ledger.approvals.approve(approval.number, approval.hash)
    assert ledger.approvals.approve(approval.number, approval.hash, force=True).executed


def test_a_revocation_searches_once_and_a_forced_one_not_at_all(
    world: TestLedger, monkeypatch: pytest.MonkeyPatch
):
    ledger, searches = guarded(world, "dairy", "vat", "dairy/c", "dairy/d"), []
    run = needed_parties._Search.run

    async def counted(search: needed_parties._Search) -> None:
        searches.append(search)
        await run(search)

    monkeypatch.setattr(needed_parties._Search, "run", counted)
    monkeypatch.delattr(PlainReads, "policy")  # the sign-offs come with the page
    ledger.identities.revoke("dairy/c")
    ledger.identities.revoke("dairy/d", force=True)
    assert len(searches) == 1


def test_a_search_that_ends_among_the_own_sign_offs_refuses(
    world: TestLedger, monkeypatch: pytest.MonkeyPatch
):
    async def too_slow(*_: object) -> bool:
        raise TimeoutError

    ledger = guarded(world, "dairy", "tank", "dairy/e")
    monkeypatch.setattr(needed_parties._Search, "_is_lost", too_slow)
    with refused(Code.IDENTITY_NEEDED, "took too long; allow more time"):
        ledger.identities.revoke("dairy/e")


def test_a_sign_off_beyond_the_first_page_is_found(
    world: TestLedger, monkeypatch: pytest.MonkeyPatch
):
    ledger = guarded(world, "dairy", "churn-1", "dairy/f", "dairy/g")
    ledger.twins.create("churn-2")
    ledger.access.sign_off("churn-2", 1, ["identity:dairy/f"], [Permission.WRITE])
    monkeypatch.setattr(needed_parties, "PAGE_SIZE", 1)
    with refused(Code.IDENTITY_NEEDED, "the sign-off of churn-2 cannot"):
        ledger.identities.revoke("dairy/f")


def test_an_identity_that_has_expired_stands_in_for_nobody(world: TestLedger):
    ledger, temp = world.client("dairy"), Identity.generate("dairy/temp")
    until = world.now + timedelta(hours=1)
    ledger.identities.admit(temp.name, temp.public_key, Role.DEVICE, valid_until=until)
    world.admit("dairy/h", Role.DEVICE)
    ledger.twins.create("press")
    parties = ["identity:dairy/h", "identity:dairy/temp"]
    ledger.access.sign_off("press", 1, parties, [Permission.WRITE])
    world.advance(hours=2)
    with refused(Code.IDENTITY_NEEDED, "the sign-off of press cannot"):
        ledger.identities.revoke("dairy/h")


def test_a_delegate_learns_that_a_removal_may_freeze_more_than_it_sees(world: TestLedger):
    async def search() -> needed_parties.Losses:
        async with world.connect("dairy/delegate") as ledger:
            return await needed_parties.losses_without(session_of(ledger), ["haulier"], None)

    world.admit("dairy/delegate", Role.DELEGATE)
    assert "only an admin or an auditor sees all" in asyncio.run(search()).unchecked

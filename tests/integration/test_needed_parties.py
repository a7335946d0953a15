"""A revocation is checked by one search, and only the own member's sign-offs can refuse it."""

from collections.abc import Iterator

import pytest

from tests.support.ledger.refusals import refused
from twinledger.client import Code, LedgerWarning, Permission, Role, SyncLedger, needed_parties
from twinledger.client.operations import revoke_identity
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

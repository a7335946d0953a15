"""A node destroys only on positive evidence, and knows which versions it lacks."""

import os
from typing import Any

import pytest

from tests.support.execution.chain import UTILITY, Chain, signer
from twinledger.client import operations as op
from twinledger.core.ledger.content.reference import Reference, Staged
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.roles import Role
from twinledger.server.content import store_diff
from twinledger.server.content.store_diff import EXPIRY_MARGIN_US, StoreDiff, TwinPath
from twinledger.server.storage.content.store import Listing

PRICE = TwinPath(TwinId("pump"), "reported/price")
MAKER = ["member:maker"]
ALONE, BOTH = ("member:utility",), ("member:maker", "member:utility")
EXPIRY_US = 1000


@pytest.fixture
def chain() -> Chain:
    chain = Chain()
    assert chain.submit(op.create_twin(PRICE.twin_id)).committed
    return chain


def staged(erased_through: int = 0) -> Listing:
    reference = Reference(*PRICE, UTILITY.identity, os.urandom(32))
    return Listing(reference, Staged(reference, BOTH, erased_through, EXPIRY_US), complete=True)


def put(chain: Chain, readers: tuple[str, ...] = BOTH) -> Listing:
    item = staged()
    assert chain.submit(op.put_content(*PRICE, item.reference.commitment, readers)).committed
    return item


def diff(chain: Chain, *items: Listing, now_us: int = 0, damaged: Any = ()) -> StoreDiff:
    """Returns the survey of the maker's node."""
    state: Any = chain.state
    state.applied_height = 0
    intact = {item.reference for item in items if item.complete} - set(damaged)
    return StoreDiff.of(
        state, PRICE, iter(items), is_intact=intact.__contains__, member="maker", now_us=now_us
    )


def test_a_staging_goes_only_after_it_expired_and_never_once_it_is_committed(chain):
    committed, abandoned = put(chain), staged()
    assert diff(chain, committed, abandoned, now_us=EXPIRY_US + EXPIRY_MARGIN_US).tidy
    late = diff(chain, committed, abandoned, now_us=EXPIRY_US + EXPIRY_MARGIN_US + 1)
    assert (late.erased, late.unwanted) == ([], [abandoned])


def test_a_staging_goes_once_its_author_is_revoked(chain):
    device = signer("utility/device")
    admit = op.admit_identity(device.identity, device.key.public_key, Role.DEVICE)
    assert chain.submit(admit).committed
    reference = Reference(*PRICE, device.identity, os.urandom(32))
    item = Listing(reference, Staged(reference, BOTH, 0, EXPIRY_US), complete=False)
    assert diff(chain, item).tidy
    assert chain.submit(op.revoke_identity(device.identity)).committed
    assert diff(chain, item).unwanted == [item]


def test_a_node_that_has_not_yet_seen_itself_added_destroys_nothing_without_a_fresh_state(chain):
    unknown = Listing(staged().reference, None, complete=True)
    item = put(chain, ALONE)
    behind = diff(chain, item, unknown)
    assert (behind.erased, behind.unwanted) == ([], [item, unknown])
    assert chain.submit(op.share_content(*PRICE, add=MAKER)).committed
    assert diff(chain, item).tidy


def test_an_erasure_takes_versions_and_earlier_stagings_but_no_later_staging(chain):
    item, earlier = put(chain), staged()
    assert chain.submit(op.erase_content(*PRICE)).committed
    result = diff(chain, item, earlier, staged(erased_through=3))
    assert (result.erased, result.unwanted, result.missing) == ([item, earlier], [], [])


def test_a_member_that_was_removed_and_added_again_keeps_only_the_newest_version(chain):
    old, new, waiting = put(chain), put(chain), staged()
    assert chain.submit(op.share_content(*PRICE, remove=MAKER)).committed
    assert diff(chain, old, new, waiting).unwanted == [old, new, waiting]
    assert chain.submit(op.share_content(*PRICE, add=MAKER)).committed
    assert diff(chain, old, new).unwanted == [old]
    assert diff(chain).missing == [new.reference]


def test_a_survey_names_only_so_many_items_and_unwanted_ones_hide_no_erased_one(chain, monkeypatch):
    monkeypatch.setattr(store_diff, "DUE_MAX", 2)
    erased = [put(chain) for _ in range(3)]
    assert chain.submit(op.erase_content(*PRICE)).committed
    unknown = [Listing(staged().reference, None, complete=True) for _ in range(3)]
    result = diff(chain, *unknown, *erased)
    assert (result.erased, result.unwanted, result.full) == (erased[:2], unknown[:2], True)
    assert not diff(chain, erased[0]).full


def test_absent_partial_and_damaged_versions_are_missing_the_newest_first(chain, monkeypatch):
    monkeypatch.setattr(store_diff, "MISSING_MAX", 2)
    _absent, intact, partial, damaged = (put(chain) for _ in range(4))
    unfinished = Listing(partial.reference, None, complete=False)
    result = diff(chain, intact, unfinished, damaged, damaged=[damaged.reference])
    assert result.missing == [damaged.reference, partial.reference]
    assert (result.missing_count, result.holds) == (3, 3)

"""Who may bind, unshare and erase private series, and commit and seal their segments."""

from dataclasses import replace
from itertools import count, islice

import pytest

from tests.support.execution.chain import MAKER, START_US, UTILITY
from tests.support.execution.contracts import MINUTE_US, at, detail, samples
from tests.support.execution.protocol_2 import admitted, upgraded
from tests.support.execution.protocol_3 import (
    THEM,
    US,
    after,
    bind,
    next_seal,
    root_of,
    segment,
    slots,
)
from tests.support.ledger.wire import put_rule
from tests.support.reference.comparison import Both
from twinledger.client import operations as op
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.roles import Role
from twinledger.core.twins import tallies
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.private.bindings import find_private_twin
from twinledger.core.twins.private.days import find_day

BOTH = [UTILITY, MAKER]
ERASE, SELL = op.erase_series("pump", ["flow"]), op.transfer_twin("pump", "maker")


def readers(chain):
    return [each.present_readers for each in slots(chain).values()]


def test_protocol_2_knows_no_private_series_even_inside_an_approval():
    chain = upgraded(Both())
    for each in (bind(), op.ask_approval([bind()], [THEM], "please")):
        assert chain.outcome(each) == "PROTOCOL_TOO_OLD"


@pytest.mark.parametrize(
    ("earlier", "attempt", "outcome"),
    [
        ([], bind(US, THEM), "COMMITTED"),
        ([], bind("all"), "BAD_READERS"),
        ([samples(flow={0: 1})], bind(), "ACCESS_DENIED"),
        ([samples(flow={0: 1}), op.set_private_model("Pump", [US])], bind(), "COMMITTED"),
        ([op.set_private_model("Pump", [US])], bind(US, THEM), "ACCESS_DENIED"),
        ([op.set_private_model("Pump", [US])], samples(new={0: 1}), "SERIES_IS_PRIVATE"),
        ([bind()], bind(US, THEM), "READERS_DIFFER"),
        ([bind()], bind(US, THEM, replaces=True), "ACCESS_DENIED"),
        ([bind()], ERASE, "ACCESS_DENIED"),
        ([bind(), ERASE], bind(series="other"), "ACCESS_DENIED"),
        ([bind(), ERASE], samples(flow={0: 1}), "SERIES_IS_PRIVATE"),
    ],
)
def test_a_device_binds_only_what_nobody_has_decided_otherwise(earlier, attempt, outcome):
    chain = after(*earlier, chain=Both())
    assert chain.outcome(attempt, by=[admitted(chain, "utility/gw", Role.DEVICE)]) == outcome


def test_a_late_sample_never_reaches_a_removed_reader():
    chain = after(bind(US, THEM))
    written = segment(chain)
    assert chain.outcome(op.unshare_series("pump", ["flow"], [THEM])) == "COMMITTED"
    assert readers(chain) == [(US,), (US,)]
    assert chain.outcome(written) == "COLLECTION_CHANGED"
    assert chain.outcome(segment(chain, binding=0)) == "SERIES_NOT_BOUND"
    assert chain.outcome(segment(chain)) == "COMMITTED"


def test_a_sharing_that_was_overtaken_brings_no_removed_reader_back():
    chain = after(bind(US, THEM), chain=Both())
    longer = bind(US, THEM, keep_days=9, replaces=True, as_of=chain.newest.header.height)
    assert (
        chain.outcome(op.unshare_series("pump", ["flow"], [THEM]), longer) == "COLLECTION_CHANGED"
    )
    assert chain.outcome(longer) == "COMMITTED"


def test_after_a_sale_each_owner_writes_and_erases_only_its_own_period():
    chain = after(bind())
    assert at(chain, 1, SELL, bind(THEM), by=BOTH).committed
    sold, bought = slots(chain).values()
    assert sold.to_us == bought.from_us == START_US + MINUTE_US
    for binding, owner, other in ((0, UTILITY, MAKER), (1, MAKER, UTILITY)):
        assert chain.outcome(segment(chain, binding=binding), by=[owner]) == "COMMITTED"
        assert chain.outcome(segment(chain, binding=binding), by=[other]) == "ACCESS_DENIED"
    former = op.erase_series("pump", ["flow"], former_owner="utility")
    assert chain.outcome(former, by=[MAKER]) == chain.outcome(ERASE) == "ACCESS_DENIED"
    assert chain.submit(ERASE, by=BOTH).committed
    assert readers(chain) == [(US,), ()]
    assert chain.submit(former).committed


def test_trying_keys_does_not_reveal_their_twins():
    chain = after(bind())
    stranger = admitted(chain, "maker/gw", Role.DEVICE)
    assert chain.outcome(segment(chain), by=[stranger]) == "ACCESS_DENIED"
    assert "pump" not in detail(chain)


def test_a_segment_may_lag_behind_256_changes_of_other_twins():
    chain = after(bind(), op.create_twin("other"), bind(twin="other"), chain=Both())
    written, change = segment(chain), put_rule("other", THEM, Permission.READ)
    assert chain.outcome(*[change] * 256, written) == "COMMITTED"
    assert chain.outcome(change, written) == "COLLECTION_CHANGED"


def test_no_number_of_seals_displaces_the_one_that_a_reader_has_confirmed():
    chain = after(bind(US, THEM), chain=Both())
    chain.submit(written := segment(chain))
    day = written.commit_segment.collection, written.commit_segment.day
    assert chain.outcome(next_seal(chain, *day), by=[MAKER]) == "ACCESS_DENIED"
    chain.submit(next_seal(chain, *day))
    chain.submit(op.answer_seal(*day, number=1, root=root_of(0, 0, 1), confirms=True), by=[MAKER])
    for number in range(6):
        chain.submit(
            next_seal(chain, *day), by=[admitted(chain, f"utility/m{number}", Role.AUDITOR)]
        )
    assert [each.number for each in find_day(chain.state, *day).seals] == [1, 4, 5, 6, 7]


@pytest.mark.slow
def test_a_full_twin_is_unshared_erased_and_sold_under_the_lowest_limit():
    others = op.bind_series("pump", [f"s{number}" for number in range(1_023)], [US, THEM])
    chain = after(others, *[bind(US, THEM, keep_days=n % 64, replaces=True) for n in range(100)])
    for more in (
        bind(series="more"),
        bind(series="s0", replaces=True),
        bind(US, THEM, replaces=True),
    ):
        assert chain.outcome(more) == "TOO_MANY_SERIES"
    chain.limit(replace(DEFAULT_LIMITS, max_block_work=20_000))
    for each in (op.unshare_series("pump", ["flow"], [THEM]), ERASE, SELL):
        assert chain.outcome(each, by=BOTH) == "COMMITTED"
    assert readers(chain) == [()] * 200
    assert chain.outcome(bind(THEM), bind(THEM, series="more"), by=[MAKER]) == "COMMITTED"


@pytest.mark.slow
def test_a_transfer_leaves_the_buyer_room_that_the_seller_cannot_take_or_is_rejected():
    roles = [f"{US}:{each}" for each in ("device", "operator")]
    chain = after(*[bind(US, *roles, keep_days=n % 2, replaces=True) for n in range(100)])
    assert chain.outcome(SELL, by=BOTH) == "COMMITTED"
    for each in roles:
        unshare = op.unshare_series("pump", ["flow"], [each], former_owner="utility")
        assert chain.outcome(unshare) == "COMMITTED"
    private = find_private_twin(chain.state, "pump")
    assert private.sold_size == tallies.private_bytes(chain.state, "pump")
    binds = [bind(THEM, keep_days=n % 2, replaces=True) for n in range(57)]
    outcomes = [chain.outcome(each, by=[MAKER]) for each in binds]
    assert outcomes == ["COMMITTED"] * 56 + ["TOO_MANY_SERIES"]
    assert chain.outcome(op.transfer_twin("pump", "utility"), by=BOTH) == "TOO_MANY_SERIES"
    assert "too little room" in detail(chain)


@pytest.mark.full
@pytest.mark.parametrize(("beyond", "outcome"), [(0, "COMMITTED"), (1, "TOO_MANY_SERIES")])
def test_a_twin_of_exactly_2_mib_can_still_be_transferred(beyond, outcome):
    chain, names = after(chain=Both()), map("s{}".format, count())

    def add(owner, letters, series=1):
        """Binds series whose readers' names have so many more letters; returns the growth."""
        before = tallies.private_bytes(chain.state, "pump")
        more = [f"identity:utility/r{at:02}{'x' * ((letters + at) // 30)}" for at in range(30)]
        new = op.bind_series("pump", [*islice(names, series)], [US, THEM, *more])
        assert chain.outcome(new, by=[owner]) == "COMMITTED", detail(chain)
        return tallies.private_bytes(chain.state, "pump") - before

    for owner, buyer in ((UTILITY, "maker"), (MAKER, "utility")):
        for _ in range(8):
            add(owner, 1_500, 45)
        assert chain.outcome(op.transfer_twin("pump", buyer), by=BOTH) == "COMMITTED"
    size, least = (2 << 20) + beyond, add(UTILITY, 300)
    series, rest = divmod(size - tallies.private_bytes(chain.state, "pump"), least)
    add(UTILITY, 300, series - 1)
    add(UTILITY, 300 + rest)
    assert tallies.private_bytes(chain.state, "pump") == size
    assert chain.outcome(SELL, by=BOTH) == outcome
    assert beyond or add(MAKER, 0)

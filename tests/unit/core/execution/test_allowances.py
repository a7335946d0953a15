"""Each member's lasting bytes are counted, and a member that has used them can still govern."""

from contextlib import suppress

import pytest

from tests.support.execution.chain import MAKER, UTILITY, Chain
from tests.support.execution.new_kinds import leaving_every_new_kind
from tests.support.execution.protocol_2 import admitted, upgraded
from tests.support.execution.transactions import passing, proposing
from tests.support.reference.comparison import Both
from twinledger.client import operations as op
from twinledger.core.consortium.governance.allowances import read_numbers, used_key
from twinledger.core.consortium.governance.changes import ChangeRules
from twinledger.core.consortium.identities import find_identity
from twinledger.core.consortium.members import CONSORTIUM_KEY
from twinledger.core.execution.metering import SORTS, Meter
from twinledger.core.execution.transaction import parse
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.limits import DAY_US, DEFAULT_LIMITS
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.operations.registry import KINDS

SIZE = 65_536
WRITE, REVOKE = op.create_twin("another"), op.revoke_identity("utility/meter")


def setting(size: int, name: str = "daily_bytes") -> ChangeRules:
    return ChangeRules((), ((name, size),))


def is_admitted(chain: Chain, *operations, by=UTILITY, days: int = 0) -> bool:
    meter = Meter.of(chain.state, chain.newest.header.height + 1, chain.now_us + days * DAY_US)
    transaction = parse(chain.sign(*operations, by=[by]), DEFAULT_LIMITS)
    with suppress(LedgerError):
        if meter:
            meter.check(chain.state, transaction, find_identity(chain.state, by.identity))
        return True
    return False


def waste(chain: Chain, size: int) -> None:
    assert chain.outcome(op.update_twin("absent", set={"a": "x" * size})) == "TWIN_NOT_FOUND"


@pytest.fixture
def chain() -> Chain:
    chain = upgraded(Both(), version=3)
    record = chain.state.get(CONSORTIUM_KEY)
    passing(chain, setting(SIZE))
    assert chain.state.get(CONSORTIUM_KEY) == record
    return chain


def test_nothing_is_counted_by_default():
    chain = upgraded(version=3)
    waste(chain, SIZE)
    assert not [*chain.state.scan(b"allowance")]


def test_the_growth_of_the_state_counts_beside_the_transaction(chain: Chain):
    assert chain.submit(op.create_twin("pump", set={"a": "x" * 10_000})).committed
    assert 20_000 < read_numbers(chain.state.get(used_key("utility")))["total"] < 22_000


def test_both_implementations_count_every_kind_alike(chain: Chain):
    waste(chain, SIZE)
    for operation in leaving_every_new_kind():
        chain.submit(operation)


def test_rejected_writes_use_the_allowance_and_an_excess_is_taken_from_later_days(chain: Chain):
    waste(chain, 2 * SIZE)
    assert [is_admitted(chain, WRITE, days=it) for it in range(3)] == [False, False, True]
    assert is_admitted(chain, WRITE, by=MAKER)
    chain.append(time_us=chain.now_us + 9 * DAY_US)
    waste(chain, SIZE)
    assert not is_admitted(chain, WRITE)  # idle days are not saved up


def test_a_members_own_allowance_replaces_the_general_one_until_it_ends(chain: Chain):
    waste(chain, SIZE)
    own = "daily_bytes/utility"
    for change, passes in (setting(2 * SIZE, own), 1), (setting(0, own), 0), (setting(0), 1):
        passing(chain, change)
        assert is_admitted(chain, WRITE) == passes


def test_no_write_rides_along_with_an_erasure_or_an_approval(chain: Chain):
    waste(chain, SIZE)
    erase = op.erase_content("pump", "reported/a")
    assert is_admitted(chain, erase, REVOKE)
    assert is_admitted(chain, op.ask_approval([erase], ["member:maker"], "consent has ended"))
    assert is_admitted(chain, op.share_content("pump", "reported/a", remove=["member:maker"]))
    assert not is_admitted(chain, op.share_content("pump", "reported/a", add=["member:maker"]))
    assert not is_admitted(chain, erase, WRITE)
    assert not is_admitted(chain, op.ask_approval([WRITE], ["member:maker"], "more"))


def test_a_device_that_wastes_its_reserve_is_stopped_and_can_be_revoked(chain: Chain):
    device = admitted(chain, "utility/meter", Role.DEVICE)
    waste(chain, SIZE)
    erasures = [op.erase_content("t" * 100, "reported/" + "/".join(["a" * 60] * 4))] * 100
    for _ in range(8):
        assert not chain.submit(*erasures, by=[device]).committed
    assert not is_admitted(chain, *erasures, by=device)
    assert is_admitted(chain, REVOKE)


@pytest.mark.parametrize(
    ("version", "change", "code"),
    [
        (2, setting(SIZE), "BAD_PROPOSAL"),
        (3, setting(SIZE - 1), "BAD_PROPOSAL"),
        (3, setting(-1), "BAD_PROPOSAL"),
        (3, setting(SIZE, "daily_bytes/nobody"), "MEMBER_NOT_FOUND"),
        (3, setting(SIZE, "daily_bytes/"), "MEMBER_NOT_FOUND"),
        (3, ChangeRules((), (("daily_bytes", SIZE), ("max_authors", 9))), "BAD_PROPOSAL"),
    ],
)
def test_a_bad_allowance_is_rejected(version: int, change: ChangeRules, code: str):
    chain = upgraded(Both(), version)
    assert chain.append(proposing(chain, change))[0].outcome == code


def test_every_privileged_operation_exists():
    assert SORTS.keys() <= {kind.message.__name__ for kind in KINDS.values()}

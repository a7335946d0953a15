"""Each condition of docs/formats/protocol-3-custody.md, on both implementations."""

from functools import cache

import pytest

from tests.support.execution.chain import MAKER, SECOND_US, START_US, UTILITY, Chain, signer
from tests.support.execution.custody_traffic import loaded, remove_swift
from tests.support.execution.hostile import copied
from tests.support.execution.legs import hand, with_carriers
from tests.support.execution.protocol_2 import approving, asked, upgraded
from tests.support.execution.ruling import adopt, fired
from tests.support.reference.comparison import Both
from tests.support.twins.every_operation import OF_CUSTODY
from twinledger.client import operations as op
from twinledger.core.ledger.receipt import Outcome
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.approvals import find_approval
from twinledger.core.twins.custody import custodian_of, find_custody, load_entries
from twinledger.core.twins.reading import load_twin

POLAR, SWIFT = signer("polar/operator"), signer("swift/operator")
PHOTO = "custody/dock.jpg"


@cache
def _first():
    return loaded(Both)


@pytest.fixture
def chain():
    return copied(_first())


def to_polar(twin="box", **fields):
    return op.hand_over(twin, "utility", "polar", **fields)


def with_parts(*parts, **fields):
    inside = {"container": "pallet", "relationship": "contains"}
    return [to_polar("pallet"), *[to_polar(each, **inside | fields) for each in parts]]


def photo(number=0, path=PHOTO):
    readers = ["member:polar", "member:utility"]
    return op.put_content("box", f"file/{path}", bytes([number]) * 32, readers)


def holder(chain, twin="box"):
    return custodian_of(chain.state, load_twin(chain.state, twin))


def last_entry(chain, twin="box"):
    return load_entries(chain.state, twin, [find_custody(chain.state, twin).entries])[0]


def refusal(chain, *operations, by=(UTILITY, POLAR)):
    """The code of a transaction that must change nothing."""
    before = dict(chain.state.leaves)
    outcome = chain.outcome(*operations, by=by)
    assert chain.state.leaves == before
    return outcome


def deferral(chain, approval):
    """The code for an approval that polar accepts, and that must hand nothing over."""
    before = [*chain.state.scan(b"custody")]
    assert approving(chain, approval, POLAR).events[1].kind == "APPROVAL_DEFERRED"
    assert [*chain.state.scan(b"custody")] == before
    return chain.newest.refusals[0].code


def offered(chain, *operations, to="polar"):
    return asked(chain, *operations, parties=[f"member:{to}"])


@pytest.mark.parametrize("version", [1, 2])
def test_under_earlier_protocols_nothing_of_custody_counts(version):
    chain = upgraded(Both()) if version == 2 else Both()
    asking = [op.ask_approval([each], ["member:maker"], "why") for each in OF_CUSTODY[:3]]
    results = chain.append(*map(chain.sign, [*OF_CUSTODY, *asking]))
    outcomes = {(each.outcome, each.receipt.outcome) for each in results}
    assert outcomes == {("PROTOCOL_TOO_OLD", Outcome.NOT_CONSUMED)}


@pytest.mark.parametrize("version", [1, 2, 3])
def test_the_custodian_is_no_party_no_approver_and_no_reader_of_a_file(version):
    chain = upgraded(Both(), version) if version > 1 else Both()
    for operation in (
        op.put_sign_off("box", op.sign_off(1, ["custodian"], [Permission.WRITE])),
        op.ask_approval([op.retire_twin("box")], ["custodian:admin"], "why"),
        op.put_content("box", "file/a", bytes(32), ["custodian", "member:utility"]),
        op.share_content("box", "file/a", add=["custodian"]),
    ):
        assert chain.submit(operation).receipt.outcome is Outcome.NOT_CONSUMED


@pytest.mark.parametrize(
    "names",
    [
        ("utility/admin",),
        ("polar/admin",),
        ("utility/admin", "swift/admin"),
        ("utility/device", "polar/admin"),
        ("utility/admin", "polar/device"),
        ("utility/admin", "polar/auditor"),
    ],
    ids="+".join,
)
def test_a_hand_over_needs_a_keeper_of_each_side_whatever_the_policy_grants(chain, names):
    assert chain.submit(op.put_rule("box", op.rule("everyone", list(Permission)))).committed
    assert refusal(chain, to_polar(), by=[*map(signer, names)]) == "ACCESS_DENIED"


def test_of_two_hand_overs_in_one_block_only_the_first_takes_place(chain):
    second = chain.sign(op.hand_over("box", "utility", "swift"), by=[UTILITY, SWIFT])
    results = chain.append(chain.sign(to_polar(), by=[UTILITY, POLAR]), second)
    assert [each.outcome for each in results] == ["COMMITTED", "NOT_CUSTODIAN"]
    assert holder(chain) == "polar"


def test_a_second_offer_stays_outdated_when_the_twin_comes_back(chain):
    first = offered(chain, to_polar())
    second = offered(chain, op.hand_over("box", "utility", "swift"), to="swift")
    assert approving(chain, first, POLAR).events[1].kind == "APPROVAL_EXECUTED"
    hand(chain, "utility", twin="box")
    assert refusal(chain, op.approve(second.number, second.hash), by=[SWIFT]) == "APPROVAL_OUTDATED"


def test_a_time_before_the_last_hand_over_or_before_1970_is_rejected(chain):
    assert refusal(chain, to_polar(at=-1)) == "BAD_HAND_OVER_TIME"
    hand(chain, "polar", START_US - 5, "box")
    back = op.hand_over("box", "polar", "utility", at=START_US - 6)
    report = op.report_custody("box", "polar", "gone", lost=True, at=START_US - 6)
    assert {refusal(chain, back), refusal(chain, report)} == {"BAD_HAND_OVER_TIME"}
    hand(chain, "utility", START_US - 5, "box")


def test_a_time_over_a_minute_ahead_is_rejected_and_a_nearer_one_counts_as_now(chain):
    assert refusal(chain, to_polar(at=chain.now_us + 60 * SECOND_US + 1)) == "BAD_HAND_OVER_TIME"
    hand(chain, "polar", chain.now_us + 60 * SECOND_US, "box")
    assert last_entry(chain).since_us == chain.now_us


def test_a_part_that_somebody_else_holds_stops_the_whole_pallet(chain):
    approval = offered(chain, *with_parts("box", "crate"))
    hand(chain, "swift", twin="crate")
    assert deferral(chain, approval) == "NOT_CUSTODIAN"


def test_a_part_that_was_taken_out_stops_the_whole_pallet(chain):
    approval = offered(chain, *with_parts("box", "crate"))
    assert chain.submit(op.unrelate("pallet", "contains", "crate")).committed
    assert deferral(chain, approval) == "BAD_HAND_OVER"


def test_a_part_goes_only_in_its_containers_transaction_and_at_its_time(chain):
    assert refusal(chain, *with_parts("box", at=START_US - 1)) == "BAD_HAND_OVER"
    pallet, part = with_parts("box")
    assert refusal(chain, part, pallet) == "BAD_HAND_OVER"
    assert chain.submit(pallet, by=[UTILITY, POLAR]).committed
    assert refusal(chain, part) == "BAD_HAND_OVER"


def test_a_photo_that_was_replaced_or_erased_stops_the_hand_over(chain):
    version = chain.submit(photo()).events[0].version
    approval = offered(chain, to_polar(photo=PHOTO, photo_version=version))
    assert chain.submit(photo(1)).committed
    assert deferral(chain, approval) == "BAD_HAND_OVER"
    assert chain.submit(op.erase_content("box", f"file/{PHOTO}")).committed
    assert refusal(chain, to_polar(photo=PHOTO, photo_version=version + 1)) == "CONTENT_NOT_FOUND"


def test_a_removed_member_gets_nothing_and_the_owner_recovers_what_it_had(chain):
    hand(chain, "swift", twin="box")
    late = chain.sign(op.hand_over("crate", "utility", "swift"))
    assert chain.append(*remove_swift(chain), late)[-1].outcome == "MEMBER_NOT_FOUND"
    onward = op.hand_over("box", "swift", "polar")
    assert refusal(chain, onward) == "ACCESS_DENIED"
    report = op.report_custody("box", "swift", "it has left", lost=False)
    assert chain.submit(report, onward, by=[UTILITY, POLAR]).committed
    assert (holder(chain), last_entry(chain).kind) == ("polar", "take-over")


def test_only_the_owner_reports_and_takes_over_and_one_report_serves_once(chain):
    hand(chain, "polar", twin="box")
    report = op.report_custody("box", "polar", "gone", lost=True)
    assert refusal(chain, report, by=[POLAR, SWIFT]) == "ACCESS_DENIED"
    assert chain.submit(report).committed
    onward = op.hand_over("box", "polar", "swift")
    assert refusal(chain, onward, by=[SWIFT, MAKER]) == "ACCESS_DENIED"
    assert refusal(chain, onward, by=[UTILITY, SWIFT, signer("polar/device")]) == "ACCESS_DENIED"
    assert chain.submit(onward, by=[UTILITY, SWIFT]).committed
    assert refusal(chain, op.hand_over("box", "swift", "polar")) == "ACCESS_DENIED"


def test_the_entry_has_the_receivers_reservation_and_the_block_before_its_answer(chain):
    parties = ["member:maker", "member:polar", "member:swift"]
    approval = asked(chain, to_polar(), parties=parties, required=3)
    seen = chain.newest.header.height + 1
    for who, text in ((MAKER, "not mine"), (POLAR, "lid dented"), (SWIFT, "")):
        assert chain.submit(op.approve(approval.number, approval.hash, text), by=[who]).committed
    assert (last_entry(chain).reservation, last_entry(chain).seen) == ("lid dented", seen)


def test_a_sale_moves_only_what_the_seller_has_and_does_not_keep(chain):
    hand(chain, "polar", twin="box")
    keeping = op.transfer_twin("box", "maker", keep_custody=True)
    assert refusal(chain, keeping, by=[UTILITY, MAKER]) == "NOT_CUSTODIAN"
    twins = {"box": False, "crate": True, "pallet": False}
    sales = [op.transfer_twin(each, "maker", keep_custody=it) for each, it in twins.items()]
    assert chain.submit(*sales, by=[UTILITY, MAKER]).committed
    assert [holder(chain, each) for each in twins] == ["polar", "utility", "maker"]


def test_a_custodian_writes_only_its_photos_and_only_while_no_rule_forbids_it(chain):
    assert refusal(chain, photo(), by=[POLAR]) == "ACCESS_DENIED"
    hand(chain, "polar", twin="box")
    for other in (
        photo(path="custody"),
        photo(path="custody2/a"),
        op.update_twin("box", set={"x": 1}),
    ):
        assert refusal(chain, other, by=[POLAR]) == "ACCESS_DENIED"
    assert refusal(chain, photo(), by=[signer("polar/device")]) == "ACCESS_DENIED"
    assert chain.submit(photo(), by=[POLAR]).committed
    revoking = op.rule("custodian", [Permission.WRITE], effect=Effect.REVOKE)
    assert chain.submit(op.put_rule("box", revoking)).committed
    assert refusal(chain, photo(1), by=[POLAR]) == "ACCESS_DENIED"


def test_a_rule_of_the_custodian_reads_a_twin_without_a_policy(chain):
    adopt(chain, "when x > 1 then raise high", scope='twin "box"', by=signer("polar/admin"))
    cool = op.update_twin("box", set={"x": 0})
    assert fired(chain.submit(cool)) == ["polar/rule@1 box RULE_ERROR"]
    hand(chain, "polar", twin="box")
    assert fired(chain.submit(cool)) == []


@pytest.mark.parametrize(("readers", "most"), [((), 173), (("custodian", "member:utility"), 138)])
def test_one_approval_takes_a_pallet_with_so_many_parts(readers, most):
    chain, parts = with_carriers(Chain), [f"box-{number:06}" for number in range(most + 1)]
    assert chain.submit(op.create_twin("pallet")).committed
    for part in parts:
        made = op.create_twin(part), op.relate("pallet", "contains", part)
        hiding = [op.bind_series(part, ["temperature"], readers)] if readers else []
        assert chain.submit(*made, *hiding).committed

    def outcome(count):
        ask = op.ask_approval(with_parts(*parts[:count]), ["member:polar"], "at the dock")
        if not (result := chain.submit(ask)).committed:
            return result.outcome
        approval = find_approval(chain.state, int(result.events[0].subject))
        return approving(chain, approval, signer("polar/admin")).outcome

    assert outcome(most + 1) == ("TOO_MUCH_REPLACED" if readers else "APPROVAL_TOO_LARGE")
    assert outcome(most) == "COMMITTED"
    assert holder(chain, parts[most - 1]) == "polar"

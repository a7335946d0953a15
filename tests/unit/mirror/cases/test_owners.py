"""Evidence for an alarm follows sales and take-overs, and says where they are not proven."""

from contextlib import closing
from dataclasses import replace

import pytest

from tests.support.execution.protocol_2 import approving, asked
from tests.support.execution.ruling import adopted, definition
from tests.support.ledger.refusals import refused
from tests.support.mirror.evidence import facts
from tests.support.mirror.trips import CLAUSE, Trips, admin, altered, at
from tests.support.twins import build
from twinledger.client import operations as op
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.proofs.bundle import Bundle
from twinledger.core.proofs.verify import verify
from twinledger.core.twins.rules.binding import followed_key
from twinledger.mirror.cases import dispute, excursions

pytestmark = pytest.mark.slow

OVEN = "dtmi:utility:Oven"


def test_a_rule_that_follows_a_sale_applies_only_from_that_sale(tmp_path, answer, monkeypatch):
    add_clause = excursions._ClaimBuilder.add_clause

    def with_newest(building):
        add_clause(building)
        building._last.present.append(followed_key(building._id))

    def sell(box):
        sale = op.transfer_twin(box, "maker", rules=[f"utility/{box}@1"])
        approval = asked(trips, sale, parties=["member:maker"], by=admin("utility"))
        assert approving(trips, approval, admin("maker")).committed

    with closing(Trips(tmp_path / "mirror.sqlite")) as trips:
        trips.run(op.create_twin("late"))
        rule = definition(f"edition 2 when {CLAUSE} then raise excursion", "late", 'twin "late"')
        trips.run(adopted(rule)[0])
        sell(trips.box("early"))
        from_us = trips.now_us - trips.now_us % HOUR_US + HOUR_US
        trips.wait_until(from_us + 3 * HOUR_US)
        samples = [(from_us + n * 600_000_000, 14 if 2 < n < 9 else 5) for n in range(12)]
        for box in ("early", "late"):
            trips.samples[box] = []
            trips.record(box, samples)
        sell("late")
        period = from_us, from_us + 2 * HOUR_US
        early = trips.evidence("early", *period, by="maker/admin")
        monkeypatch.setattr(excursions._ClaimBuilder, "add_clause", with_newest)
        monkeypatch.setattr(dispute, "alarm_names", lambda *_: ["excursion"])
        monkeypatch.setattr(dispute, "_bound_version", lambda _: "utility/late@1")
        late = trips.evidence("late", *period, by="maker/admin")
    assert answer(early, trips).endswith("had it the whole time.")
    assert "set after" not in facts(early)["answer"]
    assert answer(late, trips).endswith("The rule is NOT shown to have applied then.")


@pytest.mark.parametrize("clock", ["10:30", "15:00"])
def test_an_unsigned_take_over_that_ends_a_blamed_leg_is_named(trips, answer, clock):
    trips.hand_over(box := trips.box(f"taken-{clock[:2]}"), "polar", at("08:00"))
    trips.log(box, ("09:40", "10:30"))
    trips.run(op.report_custody(box, "polar", "no answer", lost=False))
    trips.hand_over(box, "swift", at(clock), signers=("utility", "swift"))
    assert answer(trips.evidence(box)).endswith(
        "polar had it the whole time. polar did NOT sign the take-over."
    )


def test_the_values_that_came_along_with_a_sale_are_named(trips, answer):
    trips.log(trips.box("priced"), ("09:40", "10:30"))
    sale = op.transfer_twin("priced", "polar")
    sale.transfer_twin.observed_at_us = at("10:00")
    others = op.update_twin("priced", set={"price": 7}), op.create_twin("aside", set={"margin": 3})
    trips.run(*others, sale, by=[admin("utility"), admin("polar")])
    answer(case := trips.evidence("priced"))
    further = "2 FURTHER values in those operations: aside's margin and priced's price."
    assert further in case.notes.discloses


@pytest.mark.parametrize("is_one_transaction", [True, False])
@pytest.mark.parametrize("giver", ["polar", "utility"])
def test_a_sale_in_the_block_of_the_first_hand_over_counts_if_it_comes_first(
    trips, answer, giver, is_one_transaction
):
    trips.log(box := trips.box(f"{giver}-{is_one_transaction}".lower()), ("09:40", "10:30"))
    sale = op.transfer_twin(box, "polar")
    sale.transfer_twin.observed_at_us = at("08:00")
    handing = op.hand_over(box, giver, "swift", at=Timestamp(at("10:00")))
    both = [sale, handing] if giver == "polar" else [handing, sale]
    signers = [admin("utility"), admin("polar"), admin("swift")]
    parts = [both] if is_one_transaction else [[it] for it in both]
    trips.append(*(trips.sign(*it, by=signers) for it in parts))
    case = trips.evidence(box, at("09:00"), at("11:00"), by="polar/admin")
    assert f"It began with {giver}" in answer(case)
    assert "SENDER'S WORD" not in answer(case)


def sale_of(box, buyer, clock):
    sale = op.transfer_twin(box, buyer)
    sale.transfer_twin.observed_at_us = at(clock)
    return sale


ALL_ADMINS = [admin(it) for it in ("utility", "polar", "swift", "maker")]


@pytest.mark.parametrize("last", ["maker", "utility"])
def test_a_sale_that_is_hidden_behind_another_of_its_block_leaves_the_owner_unproven(
    trips, answer, last
):
    trips.log(box := trips.box(f"masked-{last}"), ("09:40", "10:30"))
    handing = op.hand_over(box, last, "swift", at=Timestamp(at("10:50")))
    steps = sale_of(box, "polar", "08:00"), sale_of(box, last, "10:40"), handing
    trips.append(*(trips.sign(it, by=ALL_ADMINS) for it in steps))
    case = trips.evidence(box, at("09:00"), at("11:00"), by=f"{last}/admin")
    assert answer(case).endswith("polar (the owner) had it the whole time.")
    claim = Bundle.decode(case.proof.raw).claim
    *earlier, block = claim.blocks
    cuts = block.receipts[1:], block.receipts[2:], block.receipts[:2]
    for kept in cuts if last == "utility" else cuts[:1]:
        file = altered(trips, case, blocks=(*earlier, replace(block, receipts=kept)))
        assert "SENDER'S WORD" in verify(file.raw, file.chain_id).summary[0]


def test_a_sale_in_the_block_of_the_creation_blames_no_buyer_for_earlier_readings(trips, answer):
    def made(box, *steps, later=()):
        rule = definition(f"edition 2 when {CLAUSE} then raise excursion", box, f'twin "{box}"')
        trips.run(op.create_twin(box), *steps, by=ALL_ADMINS)
        trips.run(*adopted(rule, "polar"), by=[admin("polar")])
        for it in later:
            trips.run(it, by=ALL_ADMINS)
        values = ("09:05", 5.0), ("09:40", 12.0), ("10:20", 12.0), ("10:30", 5.0)
        timed = [(Timestamp(at(clock)), it) for clock, it in values]
        trips.run(op.record(box, {"temperature": timed}), by=[admin("polar")])
        return trips.evidence(box, at("09:00"), at("11:00"), by="polar/admin")

    with refused(Code.BAD_REQUEST):
        made("sold-new", sale_of("sold-new", "polar", "10:40"))
    assert "SENDER'S WORD" in answer(made("sold-early", sale_of("sold-early", "polar", "08:00")))
    handing = op.hand_over("handed-new", "utility", "swift", at=Timestamp(at("10:00")))
    text = answer(made("handed-new", handing, sale_of("handed-new", "polar", "11:30")))
    assert "It began with utility (the owner): 20 minutes." in text
    handing = op.hand_over("unseen", "polar", "swift", at=Timestamp(at("09:35")))
    case = made("unseen", sale_of("unseen", "polar", "09:30"), later=[handing])
    assert "Owner UNCONFIRMED. The last good reading was with polar." in answer(case)
    assert "by the sender's word" in str(case.proof.proven.summary)


def test_a_sale_after_a_change_of_the_unit_has_evidence(tmp_path, answer):
    with closing(Trips(tmp_path / "mirror.sqlite")) as trips:
        for version, unit in enumerate(("degreeFahrenheit", "degreeCelsius"), 1):
            model = build.model(f"{OVEN};{version}", build.telemetry("temperature", "double"))
            model.contents[0].telemetry.unit = unit
            trips.run(op.register_model(model))
        trips.run(op.create_twin("oven", model=f"{OVEN};1"))
        trips.run(op.Operation(migrate_twin={"twin_id": "oven", "model": f"{OVEN};2"}))
        trips.run(op.transfer_twin("oven", "polar"), by=ALL_ADMINS)
        rule = definition(f"edition 2 when {CLAUSE} then raise excursion", "oven", 'twin "oven"')
        trips.run(*adopted(rule, "polar"), by=[admin("polar")])
        from_us = trips.now_us - trips.now_us % HOUR_US + 2 * HOUR_US
        trips.wait_until(from_us + HOUR_US)
        samples = [
            (Timestamp(from_us + n * HOUR_US // 6), 12.0 if n % 5 else 5.0) for n in range(6)
        ]
        trips.run(op.record("oven", {"temperature": samples}), by=[admin("polar")])
        case = trips.evidence("oven", from_us, from_us + HOUR_US, by="polar/admin")
    assert answer(case, trips).endswith("polar (the owner) had it the whole time.")


def test_a_first_report_that_is_dated_before_a_sale_begins_the_buyers_leg(trips, answer):
    trips.log(trips.box("reported"), ("09:40", "10:30"))
    trips.sell("reported", "utility", "polar", at("09:30"))
    report = op.report_custody("reported", "polar", "gone", lost=True, at=Timestamp(at("09:15")))
    trips.run(report, by=[admin("polar")])
    case = trips.evidence("reported", at("09:00"), at("11:00"), by="polar/admin")
    assert answer(case).endswith("polar had it the whole time.")


def test_an_owner_is_the_senders_word_if_a_sale_and_a_sale_back_may_be_hidden(
    trips, answer, monkeypatch
):
    trips.log(trips.box("back"), ("09:40", "10:30"))
    trips.sell("back", "utility", "polar", at("09:00"))
    trips.sell("back", "polar", "utility", at("11:00"))
    for count in range(3):
        trips.run(op.update_twin("back", set={"count": count}))
    trips.hand_over("back", "swift", at("12:00"))
    period = at("08:00"), at("13:00")
    assert answer(trips.evidence("back", *period)).endswith(
        "polar (the owner) had it the whole time."
    )
    monkeypatch.setattr(excursions._ClaimBuilder, "_add_sale", lambda *_: None)
    monkeypatch.setattr(excursions._ClaimBuilder, "_add_receipts", lambda *_: None)
    assert answer(trips.evidence("back", *period)).endswith(
        "utility (the owner) had it the whole time. Who owned it is the SENDER'S WORD."
    )

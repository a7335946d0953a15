"""A sale and a hand-over take few words, and hide nothing that decides them."""

import re
import time

import pytest

from tests.support.cli.user import User
from twinledger import testing
from twinledger.core.ledger.roles import Role

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")

WORDS_MAX = 150
MINUTE_US = 60_000_000
RULE = """rule cold for model "ColdBox" follows the twin ends only with maker
when telemetry.temperature > 8 || telemetry.temperature < 2 for 30m
then raise excursion(telemetry.temperature) set reported.quality = "quarantined"
"""


@pytest.fixture(scope="module", params=[2, 3])
def market(request, site):
    if request.param == 3:
        site.client().rules.add(RULE, accept=True)
        yield site
        return
    with testing.TestLedger(["maker", "polar"], protocol=2) as made:
        made.client().rules.add(RULE.replace("\nwhen", " protects nothing when"), accept=True)
        yield made


def make_box(ledger, twin_id, *, is_warm):
    twins, now_us = ledger.client().twins, time.time_ns() // 1000
    twins.create(twin_id, model="ColdBox", set={"quality": "good", "batch": "B1"})
    readings = [(now_us - n * MINUTE_US, 14.2 if is_warm else 5.0) for n in (60, 45, 25, 10)]
    twins.record(twin_id, {"temperature": readings})


def access(ledger, name):
    ledger.client(name).linearize()
    return "--profile", ledger.profile_file(name)


def ask_for_sale(ledger, twin_id, *options, by="maker"):
    sale = "access", "transfer", twin_id, "polar", "--ask", "--reason", "sold", *options
    asked = User().type(*sale, *access(ledger, by))
    return asked, re.search(r"Approval (\d+)", asked)[1]


@pytest.mark.parametrize("is_warm", [False, True])
def test_a_sale_with_one_rule_takes_150_words_its_protections_and_one_warning(market, is_warm):
    twin_id = f"sold-{int(is_warm)}"
    make_box(market, twin_id, is_warm=is_warm)
    asked, number = ask_for_sale(market, twin_id)
    approved = User().type("approval", "approve", number, *access(market, "polar"))

    lines = (asked + approved).splitlines()
    protections = [line for line in lines if "needs the consent of maker" in line]
    others = " ".join(line for line in lines if line not in protections)
    assert len(others.split()) <= WORDS_MAX, others
    assert len(protections) == (0 if "protects nothing" in approved else 4)
    assert (asked + approved).count("Warning") == 1
    assert asked.count("--explain") == approved.count("--explain") == 1
    alarm = "the open alarm excursion" if is_warm else "no open alarm"
    assert alarm in approved.splitlines()[0]
    assert ('quality="quarantined"' in approved) == is_warm
    for fact in (
        f"transfer the twin {twin_id} to polar",
        "follows the twin",
        "ends only with maker",
        'set reported.quality = "quarantined"',
        f"access grant {twin_id} member:maker:operator write",
    ):
        assert approved.index(fact) < approved.index("It was executed.")


def test_each_side_gets_one_warning_for_a_logger_that_is_locked_out_of_two_series(market):
    market.admit("maker/probe", Role.DEVICE)
    market.client().twins.create("logged")
    market.client("maker/probe").linearize()
    readings = {name: [(time.time_ns() // 1000, 1.0)] for name in ("heat", "wet")}
    market.client("maker/probe").twins.record("logged", readings)
    asked, number = ask_for_sale(market, "logged")
    approved = User().type("approval", "approve", number, *access(market, "polar"))
    assert (asked.count("Warning"), approved.count("Warning")) == (1, 1)
    assert "maker/probe records telemetry/heat and telemetry/wet of logged" in approved


def test_explain_adds_the_caveats_of_a_sale_and_json_always_has_them(market):
    make_box(market, "explained", is_warm=False)
    asked, number = ask_for_sale(market, "explained", "--explain")
    for caveat in ("printed label", "runs a node", "Only an admin", "mirror to be running"):
        assert caveat in asked
    assert "--explain" not in asked
    assert "Warning" not in asked
    answer = User().type("approval", "approve", number, "--json", *access(market, "polar"))
    assert all(code in answer for code in ("RULE_FOLLOWS", "RULE_NEEDS_GRANTS", "RULE_LACKS_RIGHT"))
    assert "--explain" not in answer


def test_a_buyer_who_asks_reads_the_rule_and_its_warning_at_once(market):
    make_box(market, "wanted", is_warm=False)
    asked, _ = ask_for_sale(market, "wanted", by="polar")
    assert "ends only with maker" in asked
    assert asked.count("Warning") == 1


def test_a_hand_over_takes_few_words_and_no_warning(site):
    make_box(site, "carried", is_warm=False)
    offered = User().type("twin", "hand-over", "carried", "polar", *access(site, "maker"))
    number = re.search(r"Approval (\d+)", offered)[1]
    accepted = User().type("approval", "approve", number, *access(site, "polar"))
    assert len((offered + accepted).split()) <= WORDS_MAX / 2, offered + accepted
    assert "Warning" not in offered + accepted
    assert "hand over carried from maker to polar" in accepted

"""Rules see no private series, and no owner leaves a contract that way unnoticed."""

import pytest

from tests.support.execution.chain import MAKER, UTILITY
from tests.support.execution.contracts import at, raised, samples
from tests.support.execution.protocol_2 import admitted
from tests.support.execution.protocol_3 import THEM, US, after, bind
from tests.support.execution.ruling import adopted, definition
from tests.support.reference.comparison import Both
from twinledger.client import operations as op
from twinledger.core.consortium.identities import find_identity
from twinledger.core.ledger.roles import Role
from twinledger.core.queries.approval_parties import needed_parties
from twinledger.core.twins.visibility import Visibility


def rule(body, scope='model "Pump"'):
    return adopted(definition(body, scope=scope))


BOTH = [UTILITY, MAKER]
TERMS = "ends only with maker when {}telemetry.flow > 8 then raise high"
CONTRACT = rule(TERMS.format(""))
TRIGGER, WRITE = op.trigger_rule("utility/rule", "pump"), op.update_twin("pump", set={"x": 1})
ERASE = op.erase_series("pump", ["flow"])


def test_a_rule_does_not_take_the_last_public_sample_for_the_latest():
    earlier = (samples(flow={0: 9}), *rule("when telemetry.flow > 8 && x == 1 then raise high"))
    assert raised(after(*earlier).submit(WRITE))
    assert not raised(after(*earlier, bind(), chain=Both()).submit(WRITE))


def test_a_private_series_is_never_silent():
    earlier = (*rule("when silent(telemetry.flow) for 1m then raise off"), samples(flow={0: 9}))
    assert raised(at(after(*earlier), 5, TRIGGER))
    assert at(after(*earlier, bind(), chain=Both()), 5, TRIGGER).outcome == "RULE_NOT_DUE"


def test_an_operator_cannot_hide_a_series_from_a_rule():
    chain = after(*rule("when telemetry.flow.x > 8 then raise high"))
    assert (
        chain.outcome(bind(), by=[admitted(chain, "utility/op", Role.OPERATOR)]) == "ACCESS_DENIED"
    )


@pytest.mark.parametrize(
    ("earlier", "change", "is_needed"),
    [
        ([], bind(US, THEM), True),
        ([op.set_private_model("Pump", [US])], bind(), True),
        ([], bind(series="other"), False),
        ([bind(US, THEM)], bind(replaces=True), True),
        ([bind(US, THEM)], bind(US, "all", replaces=True), False),
        ([bind(US, THEM)], bind(US, THEM, keep_days=9, replaces=True), True),
        ([bind(US, "all")], op.unshare_series("pump", ["flow"], ["all"]), True),
        ([bind(US, THEM)], ERASE, False),
        ([bind(US, THEM), ERASE], bind(), True),
        ([bind(US, THEM), ERASE], bind(US, THEM, reopens=True), True),
    ],
)
def test_a_party_signs_for_what_it_loses_and_is_asked_for_it(earlier, change, is_needed):
    chain = after(*earlier, *CONTRACT, chain=Both())
    asker = Visibility(chain.state, find_identity(chain.state, UTILITY.identity), chain.now_us)
    assert needed_parties(asker, [change])[0] == ["member:maker:admin"] * is_needed
    assert chain.outcome(change) == ("PARTY_MISSING" if is_needed else "COMMITTED")
    assert not is_needed or chain.submit(change, by=BOTH).committed


ESCAPES = {
    "accepted later": [bind(), *CONTRACT],
    "erased": [*CONTRACT, bind(US, THEM), WRITE, ERASE],
    "erased and bound again": [*CONTRACT, bind(US, THEM), WRITE, ERASE, bind(US, THEM)],
    "bought": [
        *(op.transfer_twin("pump", "maker"), *CONTRACT),
        *(bind(THEM), op.transfer_twin("pump", "utility")),
    ],
    "related": [
        *(op.create_twin("tank"), op.relate("pump", "feeds", "tank")),
        *(*rule(TERMS.format("related(feeds).")), WRITE, bind(twin="tank")),
    ],
}


@pytest.mark.parametrize("occasion", [TRIGGER, WRITE], ids=["trigger", "write"])
@pytest.mark.parametrize("steps", ESCAPES.values(), ids=ESCAPES)
def test_every_other_way_raises_one_alarm_that_needs_the_parties(steps, occasion):
    chain = after(chain=Both())
    assert all(chain.submit(each, by=BOTH).committed for each in steps)
    assert raised(chain.submit(occasion)) == [("rule-failed", None, "utility/rule@1")]
    assert (chain.outcome(TRIGGER), raised(chain.submit(WRITE))) == ("RULE_NOT_DUE", [])
    assert chain.outcome(op.close_alarm("pump", "rule-failed", 1)) == "PARTY_MISSING"

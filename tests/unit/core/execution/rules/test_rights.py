"""A rule reads and writes as an operator of the member that added it, and signs nothing."""

import pytest

from tests.support.execution.chain import MAKER, Chain, signer
from tests.support.execution.ruling import MODEL, adopt, fired, reported
from tests.support.ledger.wire import admit, create, put_rule, put_sign_off, relate, set_, update
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.reading import twins

LOW, HIGH = update("pump", set_("x", -1)), update("pump", set_("x", 1))
READ, WRITE = Permission.READ, Permission.WRITE


@pytest.fixture
def chain() -> Chain:
    chain = Chain()
    chain.submit(create("pump", set_("x", 1), set_("motor", {"key": 1}), model=MODEL))
    return chain


def codes(chain: Chain, *operations) -> list[str]:
    """Applies the operations, lets x fall below 0, and returns the code of each firing."""
    assert chain.submit(HIGH, *operations).committed
    return [each.code for each in chain.submit(LOW).firings]


def test_another_members_rule_needs_grants_to_read_and_to_write(chain: Chain):
    adopt(chain, "when x < 0 then set y = 1", by=MAKER)
    assert codes(chain) == ["RULE_ERROR"]
    assert chain.newest.refusals[0].detail == "maker may not read reported/x"
    assert codes(chain, put_rule("pump", "member:maker:admin", READ, WRITE)) == ["RULE_ERROR"]
    grant = put_rule("pump", "member:maker:operator", READ, path="reported/x")
    assert codes(chain, grant) == ["ACCESS_DENIED"]
    assert codes(chain, put_rule("pump", "member:maker", WRITE, path="reported/y")) == [""]


def test_a_requirement_that_may_not_read_rejects(chain: Chain):
    adopt(chain, "require x > 0 || true", by=MAKER)
    assert chain.outcome(HIGH) == "RULE_VIOLATED"
    assert chain.outcome(HIGH, put_rule("pump", "member:maker", READ)) == "COMMITTED"


def test_a_rejection_for_a_missing_right_names_it_whatever_the_values(chain: Chain):
    adopt(chain, "require x > 0 && has(motor)", by=MAKER)
    chain.submit(put_rule("pump", "member:maker", READ, path="reported/x"))
    for change in (HIGH, LOW):  # only the first one reaches motor
        assert chain.outcome(change) == "RULE_VIOLATED"
        detail = chain.newest.refusals[0].detail
        assert detail == "maker/rule@1 on pump, which lacks the right to read reported/motor"
    assert chain.outcome(LOW, put_rule("pump", "member:maker", READ)) == "RULE_VIOLATED"
    assert chain.newest.refusals[0].detail.endswith("which reads reported/motor, reported/x")


def test_a_sender_that_may_not_read_what_a_rule_reads_learns_nothing_of_the_policy(chain: Chain):
    adopt(chain, "require x > 0", by=MAKER)
    device = signer("utility/gateway")
    chain.submit(admit(device.identity, device.key.public_key, Role.DEVICE))
    chain.submit(put_rule("pump", "everyone:device", READ, path="reported", effect=Effect.REVOKE))
    assert chain.submit(HIGH, by=[device]).outcome == "RULE_VIOLATED"
    assert chain.newest.refusals[0].detail == "maker/rule@1 on pump, which reads reported/x"


def test_the_owners_rule_cannot_copy_what_its_operators_may_not_read(chain: Chain):
    adopt(chain, "when x < 0 then set copy = motor.key")
    hidden = put_rule("pump", "member:utility", READ, path="reported/motor", effect=Effect.REVOKE)
    assert codes(chain, hidden) == ["RULE_ERROR"]
    # Readers see a map whole or not at all, so a grant inside it opens nothing.
    inside = put_rule("pump", "member:utility", READ, path="reported/motor.key")
    assert codes(chain, inside) == ["RULE_ERROR"]
    assert "copy" not in reported(chain, "pump")


@pytest.mark.parametrize("party", ["member:utility", "member:utility:operator"])
def test_a_rule_counts_for_no_sign_off(chain: Chain, party: str):
    adopt(chain, "when x < 0 then set y = 1")
    sign_off = put_sign_off("pump", 1, [party], WRITE, path="reported/y")
    assert codes(chain, sign_off) == ["SIGN_OFF_MISSING"]


def test_a_twin_that_a_rule_creates_belongs_to_the_rules_member(chain: Chain):
    adopt(chain, 'when x < 0 then create "Order" related by concerns', by=MAKER)
    assert codes(chain, put_rule("pump", "member:maker", READ)) == [""]
    assert [twin.owner for twin in twins(chain.state, "rule-")] == ["maker"]


def test_an_owner_cannot_aim_another_members_rule_at_that_members_twin(chain: Chain):
    chain.submit(create("theirs"), by=[MAKER])
    adopt(chain, "when x < 0 then set open = true on feeds", by=MAKER)
    aimed = put_rule("pump", "member:maker", READ), relate("pump", "feeds", "theirs")
    assert codes(chain, *aimed) == ["ACCESS_DENIED"]
    assert reported(chain, "theirs") == {}


def test_the_owners_rule_reaches_another_members_twin_only_with_a_grant(chain: Chain):
    chain.submit(create("theirs"), by=[MAKER])
    adopt(chain, "when x < 0 then set open = true on feeds")
    assert codes(chain, relate("pump", "feeds", "theirs")) == ["ACCESS_DENIED"]
    chain.submit(put_rule("theirs", "member:utility", WRITE), by=[MAKER])
    assert codes(chain) == [""]


def test_a_rule_follows_no_relationship_that_it_may_not_read(chain: Chain):
    adopt(chain, "when x < 0 then set open = true on feeds")
    hidden = put_rule("pump", "member:utility", READ, path="relationship", effect=Effect.REVOKE)
    chain.submit(create("tank"), relate("pump", "feeds", "tank"), hidden)
    assert fired(chain.submit(LOW)) == ["utility/rule@1 pump NO_RELATED_TWIN"]

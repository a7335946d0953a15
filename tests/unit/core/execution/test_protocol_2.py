"""Where protocol 2 begins, and what it adds to governance."""

from dataclasses import replace

import pytest

from tests.support.execution.chain import MAKER, UTILITY, Chain, signer
from tests.support.execution.hostile import proposal_of
from tests.support.execution.protocol_2 import admitted, upgraded
from tests.support.execution.ruling import adopted, definition
from tests.support.execution.transactions import passing, proposing
from tests.support.twins.every_operation import SINCE_PROTOCOL_2
from twinledger.client import Effect, Permission, Role, operations
from twinledger.core.consortium.governance.changes import (
    ChangeProtocol,
    ChangeRules,
    GrantNamespaces,
)
from twinledger.core.consortium.governance.plan import agreed_terms_hash
from twinledger.core.consortium.governance.proposals import count
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.receipt import Outcome

MODELS_REQUIRED = ChangeRules((("require_models", 1),))


@pytest.mark.parametrize("operation", SINCE_PROTOCOL_2, ids=lambda each: each.WhichOneof("kind"))
def test_under_protocol_1_whatever_is_new_does_not_count(operation):
    result = Chain().submit(operation)
    assert (result.outcome, result.receipt.outcome) == ("PROTOCOL_TOO_OLD", Outcome.NOT_CONSUMED)
    assert upgraded().submit(operation).receipt.consumed


def test_under_protocol_1_it_takes_no_room_in_a_block_as_for_release_1_0_0():
    chain = Chain(replace(DEFAULT_LIMITS, max_block_work=20_000))
    new = [chain.sign(*[operations.approve(1, bytes(32))] * 10) for _ in range(2)]
    results = chain.append(*new, chain.sign(operations.create_twin("a")))
    assert [each.outcome for each in results] == [*["PROTOCOL_TOO_OLD"] * 2, "COMMITTED"]


def test_it_begins_exactly_at_the_agreed_height():
    chain = Chain()
    passing(chain, ChangeProtocol(2, 4))
    put = operations.put_fleet_rule("Pack", operations.rule("everyone", [Permission.READ]))
    assert [chain.outcome(put) for _ in (3, 4)] == ["PROTOCOL_TOO_OLD", "COMMITTED"]


def test_a_twin_that_uses_nothing_new_has_the_same_records_under_both():
    def records(version: int) -> dict:
        chain = Chain()
        passing(chain, ChangeProtocol(2, 3 if version == 2 else 99))
        rule = operations.rule("everyone", [Permission.READ])
        result = chain.submit(
            operations.create_twin("a", set={"b": 1}),
            operations.relate("a", "feeds", "a"),
            operations.record("a", {"c": [(chain.now_us, 1.0)]}),
            operations.put_rule("a", rule),
        )
        assert result.committed
        return chain.newest.writes

    assert records(1) == records(2)


def opened(chain: Chain, change) -> int:
    assert chain.append(proposing(chain, change))[0].committed
    return count(chain.state)


def voting(chain: Chain, number: int, by=MAKER) -> str:
    plan = proposal_of(chain, number).plan
    return chain.outcome(operations.vote(number, plan, approve=True), by=[by])


def grant(namespace: str, member: str = "maker") -> GrantNamespaces:
    return GrantNamespaces((namespace,), member)


@pytest.mark.parametrize(
    ("waiting", "passed", "outcome"),
    [
        (MODELS_REQUIRED, grant("dtmi:com"), "COMMITTED"),
        (MODELS_REQUIRED, ChangeRules((), (("max_authors", 9),)), "COMMITTED"),
        (grant("dtmi:com:a"), grant("dtmi:com:ab"), "COMMITTED"),
        (MODELS_REQUIRED, ChangeRules((("change_rules_percent", 50),)), "GROUND_MOVED"),
        (
            ChangeRules((), (("max_authors", 4),)),
            ChangeRules((), (("max_authors", 9),)),
            "GROUND_MOVED",
        ),
        (grant("dtmi:com:a"), grant("dtmi:com", "utility"), "GROUND_MOVED"),
        (grant("dtmi:com"), grant("dtmi:com:a", "utility"), "GROUND_MOVED"),
    ],
)
def test_a_passed_proposal_voids_only_those_whose_plan_it_changes(waiting, passed, outcome):
    chain = upgraded()
    number = opened(chain, waiting)
    passing(chain, passed)
    assert voting(chain, number) == outcome


def test_a_proposal_of_protocol_1_keeps_its_whole_ground():
    chain = Chain()
    passing(chain, ChangeProtocol(2, 4))
    number = opened(chain, MODELS_REQUIRED)
    passing(chain, grant("dtmi:com"))
    assert voting(chain, number) == "GROUND_MOVED"


def test_a_proposal_keeps_its_reason():
    chain = upgraded()
    ground = agreed_terms_hash(load_consortium(chain.state), load_protocol(chain.state))
    chain.submit(operations.propose(ground, MODELS_REQUIRED, reason="Zu viele Tippfehler"))
    assert proposal_of(chain, count(chain.state)).reason == "Zu viele Tippfehler"


def test_a_delegate_votes_accepts_and_disables_rules_and_buys_twins():
    chain = upgraded()
    delegate = admitted(chain, "maker/lead", Role.DELEGATE)
    add, accept = adopted(definition("require true"))
    chain.submit(add, operations.create_twin("pack"))
    assert voting(chain, opened(chain, MODELS_REQUIRED), delegate) == "COMMITTED"
    disable = operations.disable_rule("utility/rule")
    assert chain.outcome(accept, disable, by=[delegate]) == "COMMITTED"
    sale = operations.transfer_twin("pack", "maker")
    assert chain.outcome(sale, by=[UTILITY, delegate]) == "COMMITTED"


def test_a_delegate_manages_no_keys_nodes_policies_or_rules_and_proposes_nothing():
    chain = upgraded()
    delegate, key = admitted(chain, "utility/lead", Role.DELEGATE), signer("new").key.public_key
    add, _ = adopted(definition("require true"))
    chain.submit(add, operations.create_twin("pack"))
    for operation in (
        operations.admit_identity("utility/new", key, Role.OPERATOR),
        operations.revoke_identity("utility/admin"),
        operations.update_node("utility-1", peer_address="h:1"),
        operations.put_rule("pack", operations.rule("everyone", [Permission.READ])),
        operations.disable_rule("utility/rule", everywhere=True),
        add,
    ):
        assert chain.outcome(operation, by=[delegate]) == "ACCESS_DENIED"
    assert chain.append(proposing(chain, MODELS_REQUIRED, delegate))[0].outcome == "NOT_A_VOTER"


def test_a_revocation_for_operators_holds_for_delegates_too():
    chain = upgraded()
    delegate = admitted(chain, "utility/lead", Role.DELEGATE)
    rule = operations.rule("member:utility:operator", [Permission.TRANSFER], effect=Effect.REVOKE)
    chain.submit(operations.create_twin("pack"), operations.put_rule("pack", rule))
    assert chain.outcome(operations.retire_twin("pack"), by=[delegate]) == "ACCESS_DENIED"

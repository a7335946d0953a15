"""A program proposes and votes through the SDK, and commands put such changes up for approval."""

import json
from collections.abc import Iterator

import pytest

from tests.support.cli.user import User
from tests.support.ledger.refusals import refused
from twinledger.client import ChangeRules, Identity, Role, operations
from twinledger.core.ledger.errors import Code
from twinledger.testing import TestLedger

ASK = ("--ask", "--approver", "member:maker", "--reason", "four eyes")
VALVE = {"@context": "dtmi:dtdl:context;3", "@id": "dtmi:utility:Valve;1", "@type": "Interface"}


@pytest.fixture(scope="module")
def net() -> Iterator[TestLedger]:
    with TestLedger(["utility", "maker"]) as ledger:
        yield ledger


def test_a_reviewed_change_is_proposed_and_the_vote_is_on_the_same_plan(net: TestLedger):
    utility, maker = net.client("utility/admin"), net.client("maker/admin")
    review = utility.governance.review(ChangeRules((), (("max_authors", 9),)))
    assert not review.is_deciding
    number = int(utility.submit(utility.governance.prepare_proposal(review)).events[0].subject)

    maker.linearize()
    with refused(Code.PLAN_CHANGED):
        maker.governance.ballot(number, plan=bytes(32))
    ballot = maker.governance.ballot(number, plan=review.planned.hash)
    assert maker.governance.check_approval(ballot).is_deciding
    maker.submit(operations.vote(number, ballot.proposal.plan, approve=True))

    assert maker.consortium().consortium.limits.max_authors == 9
    assert maker.governance.review_ballot(maker.governance.ballot(number)) is None


def test_identities_models_and_rules_can_be_put_up_for_approval(net: TestLedger, tmp_path):
    access = (*ASK, "--profile", net.profile_file())
    (tmp_path / "valve.json").write_text(json.dumps(VALVE))
    (tmp_path / "jam.rule").write_text(
        'rule jam for model "Gate" when reported.a < 0 then raise jam'
    )
    net.client().identities.admit(
        "utility/old", Identity.generate("utility/old").public_key, Role.DEVICE
    )
    key = Identity.generate("utility/new").public_key.hex()
    for words in (
        ("identity", "add", "utility/new", "--role", "device", "--public-key", key),
        ("identity", "revoke", "utility/old"),
        ("model", "add", tmp_path / "valve.json"),
        ("model", "private", "Gate"),
        ("rule", "add", tmp_path / "jam.rule"),
    ):
        assert "Nothing is changed yet" in User().type(*words, *access)


def test_a_command_that_asks_still_lists_the_problems_of_its_file(net: TestLedger, tmp_path):
    (tmp_path / "bad.rule").write_text("rule")
    words = ("rule", "add", tmp_path / "bad.rule", *ASK, "--profile", net.profile_file())
    done = User().attempt(*words)
    assert (done.exit_code, done.stdout.splitlines()[-1]) == (1, "1 problem.")

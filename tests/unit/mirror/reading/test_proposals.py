"""A proposal has its reason and meaning, and only a change to its own plan voids it."""

from tests.support.execution.chain import MAKER
from tests.support.execution.transactions import proposal_of
from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.plant import ask
from twinledger.client import operations as op
from twinledger.core.consortium.governance.changes import ChangeRules, GrantNamespaces
from twinledger.core.consortium.governance.plan import agreed_terms_hash
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.members import load_consortium
from twinledger.mirror.reading import consortium


def test_a_passed_proposal_voids_only_those_whose_plan_it_changes(tmp_path):
    with Mirrored(tmp_path / "mirror.sqlite") as mirrored:
        mirrored.upgrade()
        chain = mirrored.chain
        ground = agreed_terms_hash(load_consortium(chain.state), load_protocol(chain.state))
        for change in (
            ChangeRules((), (("max_authors", 9),)),
            ChangeRules((), (("max_authors", 10),)),
            GrantNamespaces(("dtmi:shared",), "maker"),
        ):
            mirrored.run(op.propose(ground, change, reason="for the audit"))
        mirrored.run(op.vote(2, proposal_of(chain, 2).plan, approve=True), by=[MAKER])
        listed = ask(mirrored, consortium.proposals, limit=3).items
        assert [each.status for each in listed] == ["open", "ground moved", "passed"]
        assert listed[0].proposal.reason == "for the audit"
        assert listed[2].meaning == ("The limit of signers of a transaction becomes 9.",)
        reasons = mirrored.rows("SELECT json ->> 'reason' FROM proposals ORDER BY number")
        assert reasons[:2] == [(None,), ("for the audit",)]

"""Chains in memory on which the utility's twins travel with other members."""

from tests.support.execution.chain import Chain, signer
from tests.support.execution.protocol_2 import genesis_of_format_2
from tests.support.execution.protocol_3 import US
from tests.support.execution.transactions import proposal_of, proposing
from twinledger.client import operations as op
from twinledger.consortium.governance import proposals
from twinledger.consortium.governance.changes import ChangeProtocol
from twinledger.ledger.transaction import Signer
from twinledger.twins.custody import custodian_of
from twinledger.twins.reading import load_twin
from twinledger.v1.operation_pb2 import Operation

MEMBERS = ("utility", "maker", "polar", "swift")
FOLLOWING = ("custodian", US)
POLAR, SWIFT = "member:polar", "member:swift"


def with_carriers(kind: type[Chain] = Chain) -> Chain:
    """A chain of `MEMBERS` under protocol 3, on which the utility has made `pump`, a Pump."""
    chain = kind(genesis=genesis_of_format_2(names=MEMBERS))
    chain.append(proposing(chain, ChangeProtocol(3, chain.newest.header.height + 4)))
    number = proposals.count(chain.state)
    vote = op.vote(number, proposal_of(chain, number).plan, approve=True)
    for member in MEMBERS[1:3]:
        assert chain.outcome(vote, by=[signer(f"{member}/admin")]) == "COMMITTED"
    assert chain.outcome(op.create_twin("pump", model="Pump")) == "COMMITTED"
    return chain


def handing(
    chain: Chain, receiver: str, time_us: int | None = None, twin: str = "pump"
) -> tuple[Operation, list[Signer]]:
    """A hand-over by the present custodian, and the two admins who sign it."""
    giver = custodian_of(chain.state, load_twin(chain.state, twin))
    fields = {"twin_id": twin, "giver": giver, "receiver": receiver, "observed_at_us": time_us}
    return Operation(hand_over=fields), [signer(f"{it}/admin") for it in (giver, receiver)]


def hand(chain: Chain, receiver: str, time_us: int | None = None, twin: str = "pump") -> None:
    operation, by = handing(chain, receiver, time_us, twin)
    assert chain.outcome(operation, by=by) == "COMMITTED"

"""Chains in memory on which the utility's twins travel with other members."""

from collections.abc import Sequence
from typing import Any

from tests.support.execution.chain import MAKER, START_US, UTILITY, Chain, signer
from tests.support.execution.protocol_2 import genesis_of_format_2
from tests.support.execution.protocol_3 import US
from tests.support.execution.protocol_3_traffic import PrivateTraffic
from tests.support.execution.transactions import proposal_of, proposing
from twinledger.client import operations as op
from twinledger.core.consortium.governance import proposals
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.transaction import Signer
from twinledger.core.twins.custody import custodian_of, find_custody
from twinledger.core.twins.reading import load_twin
from twinledger.v1.operation_pb2 import Operation

MEMBERS = ("utility", "maker", "polar", "swift")
FOLLOWING = ("custodian", US)
POLAR, SWIFT = "member:polar", "member:swift"
_CUSTODIANS = ("custodian", "custodian:operator")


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


class LegTraffic(PrivateTraffic):
    """Private series whose readers often name the custodian, among hand-overs and reports."""

    def step(self, kinds: Sequence[str]) -> tuple[Operation, list[Signer]]:
        if not self.maybe(0.25):
            return super().step(kinds)
        return super().step(["hand_over"] * 5 + ["report"])[0], [UTILITY, MAKER]

    def _custodian(self) -> str:
        return custodian_of(self.chain.state, load_twin(self.chain.state, self.twin))

    def _readers(self) -> list[str]:
        return [*super()._readers(), *self.some.sample(_CUSTODIANS, self.pick((0, 1, 1, 1, 2)))]

    def _rule(self) -> Any:
        rule = super()._rule()
        rule.subject = self.pick([rule.subject, *_CUSTODIANS])
        return rule

    def hand_over(self) -> Operation:
        record, now_us = find_custody(self.chain.state, self.twin), self.chain.now_us
        since_us = record.since_us if record else START_US - DAY_US
        time_us = self.pick([None, since_us, self.some.randint(since_us, now_us)])
        receiver = "maker" if self._custodian() == "utility" else "utility"
        return handing(self.chain, receiver, time_us, self.twin)[0]

    def report(self) -> Operation:
        return op.report_custody(self.twin, self._custodian(), "gone", lost=self.maybe(0.5))

    def unshare(self) -> Operation:
        operation = super().unshare()
        if self.maybe(0.4):
            operation.unshare_series.readers[:] = [self.pick(_CUSTODIANS)]
        return operation

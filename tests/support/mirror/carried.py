"""A `Watched` chain on which the utility and the maker hand twins to each other."""

from tests.support.execution.chain import MAKER, UTILITY, signer
from tests.support.mirror.episodes import Watched, at
from twinledger.client import operations as op
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.custody import custodian_of
from twinledger.core.twins.reading import find_twin
from twinledger.v1.custody_pb2 import HandOver, ReportCustody
from twinledger.v1.operation_pb2 import Operation

BOTH = [UTILITY, MAKER]
OTHER = {"utility": "maker", "maker": "utility"}


def handing(twin_id, giver, receiver, **fields):
    return Operation(hand_over=HandOver(twin_id=twin_id, giver=giver, receiver=receiver, **fields))


def reporting(twin_id, custodian, reason="gone", **fields):
    report = ReportCustody(twin_id=twin_id, custodian=custodian, reason=reason, lost=True, **fields)
    return Operation(report_custody=report)


class Carried(Watched):
    def admit(self, name, role=Role.OPERATOR):
        admin = signer(f"{name.partition('/')[0]}/admin")
        self.run(op.admit_identity(name, signer(name).key.public_key, role), by=[admin])

    def custodian(self, twin_id="box"):
        return custodian_of(self.chain.state, find_twin(self.chain.state, twin_id))

    def hand(self, minutes, twin_id="box", **fields):
        """Hands a twin to the other member."""
        giver = self.custodian(twin_id)
        time_us = at(minutes)
        self.run(handing(twin_id, giver, OTHER[giver], observed_at_us=time_us, **fields), by=BOTH)

    def sell(self, minutes, twin_id="box"):
        sale = op.transfer_twin(twin_id, OTHER[find_twin(self.chain.state, twin_id).owner])
        sale.transfer_twin.observed_at_us = at(minutes)
        self.run(sale, by=BOTH)

    def query(self, question, *args, reader=UTILITY.identity, height=None, **kwargs):
        with self.view(reader) as view:
            return question(view if height is None else view.at(height), *args, **kwargs)

"""The result of `simulate`."""

from collections.abc import Mapping

from twinledger.client.records.differences import Difference, differences
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.twins import Twin
from twinledger.core.ledger.frozen import frozen
from twinledger.v1 import ledger_service_pb2


@frozen
class Simulation:
    """One node's unverified report of a transaction's effects as the only one of the next block.

    Attributes:
        receipt: The receipt that it would get. Its id is made up, like the origins of new values.
        twins: The twins that it would create or update, as they would be afterwards, by id.
        differences: For each of those twins, how it would differ from now.
    """

    receipt: TransactionReceipt
    twins: Mapping[str, Twin]
    differences: Mapping[str, tuple[Difference, ...]]

    @classmethod
    def from_message(cls, message: ledger_service_pb2.SimulateResponse) -> "Simulation":
        """Converts the protobuf message."""
        receipt = TransactionReceipt.from_message(message.receipt)
        before, after = (
            {twin.twin_id: Twin.from_message(twin, height) for twin in twins}
            for twins, height in (
                (message.before, receipt.height - 1),
                (message.after, receipt.height),
            )
        )
        changed = {key: differences(before.get(key), twin) for key, twin in after.items()}
        return cls(receipt, after, changed)

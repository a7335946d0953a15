"""The outcome of shortening a private series' retention."""

from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.simulations import Simulation
from twinledger.core.ledger.frozen import frozen


@frozen
class Shortening:
    """The result of `Twins.shorten`, or of its dry run.

    Attributes:
        kept_from_us: The samples before this time are destroyed; microseconds since 1970.
        kept: How many later samples stay.
        result: The receipt of its last transaction; in a dry run, the simulation of the erasure.
    """

    kept_from_us: int
    kept: int
    result: TransactionReceipt | Simulation

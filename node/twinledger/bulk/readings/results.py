"""The result of recording one series."""

from collections.abc import Sequence
from typing import Final

from twinledger.client.correcting.corrector import Corrected
from twinledger.client.operations import Operation
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.simulations import Simulation
from twinledger.client.samples import Samples
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.twins.private.retention import audience

RESUME: Final = "The same command, without --force, records what is missing."


@frozen
class Readership:
    """The readers of private samples, and how many days the samples are kept (0: for ever)."""

    readers: Sequence[str]
    keep_days: int

    def __str__(self) -> str:
        return audience(self.readers, self.keep_days)


@frozen
class RecordedSeries:
    """The result of `Readings.record_file` or `Readings.record_value`.

    Attributes:
        samples: The samples that were new to the series.
        receipts: The receipts of their transactions; none if nothing was sent.
        skipped: The number of lines that the series already had.
        conflicts: The number of lines that were left out, because their time has another value.
        gaps: The number of rows without a reading.
        notes: How the table was read.
        corrected: The corrections, if there were any.
        private: Who gets the samples; empty if they are public.
        simulation: In a dry run of public samples, what their first transaction would do.
        refusal: In a dry run, the conflict that would stop the real one.
        operations: With `for_approval`, the transaction to ask for; empty if nothing is new.
    """

    samples: Samples
    receipts: Sequence[TransactionReceipt] = ()
    skipped: int = 0
    conflicts: int = 0
    gaps: int = 0
    notes: Sequence[str] = ()
    corrected: Corrected | None = None
    private: Sequence[Readership] = ()
    simulation: Simulation | None = None
    refusal: LedgerError | None = None
    operations: Sequence[Operation] = ()

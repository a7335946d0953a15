"""Errors about recording samples."""

from twinledger.ledger.catalogue.codes import Code
from twinledger.ledger.catalogue.entry import INVALID, STATE, Entry

SERIES: dict[Code, Entry] = {
    Code.BAD_BATCH: Entry(
        "The batch of samples is not allowed",
        "Give a batch one value for each time, all in one column: doubles, ints, or values for"
        " what is no number. Begin a new batch at every full hour, and where the time steps back.",
        INVALID,
    ),
    Code.BAD_SAMPLE_TIME: Entry(
        "The time of a sample is not allowed",
        "Check the device's clock, and that times are microseconds since 1970. A sample may be at"
        " most 10 minutes ahead of the ledger's time.",
        INVALID,
    ),
    Code.SAMPLE_TOO_LARGE: Entry(
        "The value of a sample is too large",
        "Record numbers from -1e280 to 1e280, and other values of at most 1,024 bytes. If the"
        " number stands for a failed reading, leave that sample out.",
        INVALID,
    ),
    Code.TOO_MANY_SERIES: Entry(
        "The twin would have too many series",
        "Record to a series that it has, or spread the series over several twins.",
        STATE,
    ),
}

"""The arguments of an export whose format chooses for itself what it reads."""

from typing import NamedTuple

from twinledger.bulk.exporting.result import ExportProgress
from twinledger.bulk.writers.writer import Output
from twinledger.client.connection.session import Session
from twinledger.client.reading.past import Past
from twinledger.client.reading.verified_reads import Reads


class DocumentExport(NamedTuple):
    """One export in an industry's format.

    Attributes:
        output: The file to write, with the height to read at, the prefix and the counts.
        suffix: The ending of the name that the user chose, in lower case.
    """

    session: Session
    reads: Reads
    past: Past
    output: Output
    suffix: str
    progress: ExportProgress

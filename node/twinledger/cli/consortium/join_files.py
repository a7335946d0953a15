"""Join files that a command is about to send or to build on."""

from pathlib import Path

from twinledger.consortium.files.join_file import JoinFile
from twinledger.credentials.transport_certificates import check
from twinledger.files.user_files import read_file
from twinledger.ledger.errors import Code


def read_join_file(path: Path) -> JoinFile:
    """Read a join file, and refuse one whose node nobody could connect to.

    The ledger takes any bytes for a certificate, so this is where a mistake is noticed in time.

    Raises:
        LedgerError: JOIN_INVALID; BAD_CERTIFICATE.
    """
    join = JoinFile.parse(read_file(path, Code.JOIN_INVALID))
    for node in join.member.nodes:
        for certificate in node.certificates:
            check(certificate.der, node.node_id)
    return join

"""Checks a node's new addresses, by the records and by trying who answers there."""

import asyncio
import socket
from contextlib import suppress
from typing import Final

from twinledger.core.consortium.governance.plan import Quorums
from twinledger.core.consortium.members import Consortium
from twinledger.core.inputs.findings import Finding, findings
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import host_and_port
from twinledger.system.credentials.diagnosis import probe
from twinledger.system.node_addresses import NodeAddress, new_addresses, node_faults

_CONNECT_SECONDS: Final = 2.0


async def check_move(
    before: Consortium, after: Consortium, *, uses_tls: bool, force: bool
) -> list[Finding]:
    """Returns a warning for each new address at which its node does not answer yet.

    That is no reason to refuse: a node's record is changed before the node moves.

    Raises:
        LedgerError: ADDRESS_UNUSABLE, unless with `force`.
    """
    faults = node_faults(before, after)
    warnings = []
    for new in [] if faults else new_addresses(before, after):
        fault, is_silent = await asyncio.to_thread(_try, before, new, uses_tls)
        if fault:
            faults.append(fault)
        if is_silent:
            warnings.append(
                f"{new.node.node_id} does not answer at {new.text} yet. Until it does,"
                f" {_meanwhile(after, new)}."
            )
    if faults and not force:
        raise LedgerError(Code.ADDRESS_UNUSABLE, "; ".join(faults))
    return findings("NODE_ADDRESS", warnings)


def _try(before: Consortium, new: NodeAddress, uses_tls: bool) -> tuple[str, bool]:
    """Returns what else answers at an address, and whether the node is not seen there."""
    if not uses_tls:
        return "", not _accepts(new.text)
    own = [certificate.der for certificate in new.node.certificates]
    handshake = probe(new.text, own, None)
    if handshake.certificate in own:
        if new.kind == "client" and handshake.disconnected:  # only peers need a certificate
            return f"{new.text} would be {new}, but its port for peers answers there", False
        return "", False
    if not handshake.answered:  # a proxy or a load balancer may wait for the node
        return "", True
    owners = {known.der: node.node_id for _, node in before.nodes for known in node.certificates}
    other = owners.get(handshake.certificate or b"", "another service")
    return f"{new.text} would be {new}, but {other} answers there", False


def _accepts(address: str) -> bool:
    with suppress(OSError, UnicodeError):
        socket.create_connection(host_and_port(address), _CONNECT_SECONDS).close()
        return True
    return False


def _meanwhile(after: Consortium, new: NodeAddress) -> str:
    quorums = Quorums.of(after)
    if new.kind == "client" and len(quorums.nodes) == 1:
        return "new clients reach no node. To take this back, put the old address in your profile"
    if new.kind == "client":
        return "clients reach only the other nodes"
    if len(quorums.nodes) == 1:
        return "no new member's node can reach it"
    if len(quorums.nodes) > quorums.ordering:
        return "it is cut off from the other nodes"
    return (
        "the other node reaches it only at its old address. If the address is wrong, keep the node"
        " at its old one, or start it there again, and take the change back"
        " (docs/operations/replace.md)"
    )

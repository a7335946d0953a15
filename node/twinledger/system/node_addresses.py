"""Finds mistakes in the addresses and certificates that a change gives to nodes.

The ledger accepts any address and any bytes (``consortium.distinct``), so only a client can object.
"""

import ipaddress
from collections.abc import Iterator

from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.nodes import Node
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.names import host_and_port
from twinledger.system.credentials.certificates import check as check_certificate


@frozen
class NodeAddress:
    """A node's address of one kind, `peer` or `client`."""

    node: Node
    kind: str
    text: str

    def __str__(self) -> str:
        return f"the {self.kind} address of {self.node.node_id}"

    @property
    def host(self) -> str:
        """Its host, with one spelling for the many that mean the same."""
        host = host_and_port(self.text)[0].lower().rstrip(".")
        try:
            return str(ipaddress.ip_address("127.0.0.1" if host == "localhost" else host))
        except ValueError:
            return host

    @property
    def target(self) -> tuple[str, int]:
        """Its host and port."""
        return self.host, host_and_port(self.text)[1]

    @property
    def is_loopback(self) -> bool:
        """Whether it leads every caller to the caller's own machine."""
        try:
            return ipaddress.ip_address(self.host).is_loopback
        except ValueError:
            return False


def new_addresses(before: Consortium, after: Consortium) -> list[NodeAddress]:
    """Returns the addresses that their nodes did not have before."""
    old = {(address.node.node_id, address.kind, address.text) for address in _addresses(before)}
    return [
        address
        for address in _addresses(after)
        if (address.node.node_id, address.kind, address.text) not in old
    ]


def node_faults(before: Consortium, after: Consortium) -> list[str]:
    """Returns a clause for each new address or certificate that cannot lead to its node."""
    return [*_address_faults(before, after), *_certificate_faults(before, after)]


def node_warnings(before: Consortium, after: Consortium) -> list[str]:
    """Returns the faults of `node_faults` as warnings."""
    return [
        f"A node would be unreachable: {fault}. Its member can correct the record without a vote"
        " (docs/operations/replace.md)."
        for fault in node_faults(before, after)
    ]


def _address_faults(before: Consortium, after: Consortium) -> Iterator[str]:
    all_addresses = [*_addresses(after)]
    is_remote = not any(address.is_loopback for address in _addresses(before))
    old_addresses = {(old.node.node_id, old.target): old for old in _addresses(before)}
    for new in new_addresses(before, after):
        clashes = [other for other in all_addresses if other != new and other.target == new.target]
        own = old_addresses.get((new.node.node_id, new.target), new)
        if clashes:
            yield f"{new.text} would be {new}, but is {clashes[0]}"
        elif own.kind != new.kind:
            yield f"{new.text} would be {new}, but is its {own.kind} address now"
        elif new.host in ("0.0.0.0", "::") and is_remote:  # noqa: S104 - nothing listens here
            yield f"{new.text} is an address to listen at, and cannot be {new}"
        elif new.is_loopback and is_remote:
            yield f"{new.text} would be {new}, but no other machine reaches it"


def _certificate_faults(before: Consortium, after: Consortium) -> Iterator[str]:
    known = {(node.node_id, old.der) for _, node in before.nodes for old in node.certificates}
    for _, node in after.nodes:
        for certificate in node.certificates:
            if (node.node_id, certificate.der) in known:
                continue
            try:
                check_certificate(certificate.der, node.node_id)
            except LedgerError as error:
                yield f"the new certificate of {node.node_id} is unusable ({error.detail})"


def _addresses(consortium: Consortium) -> Iterator[NodeAddress]:
    for _, node in consortium.nodes:
        texts = {"peer": node.peer_address, "client": node.client_address}
        yield from (NodeAddress(node, kind, text) for kind, text in texts.items() if text)

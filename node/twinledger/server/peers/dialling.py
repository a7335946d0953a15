"""How one peer is dialled: its address, the certificates expected of it, and our credentials."""

from collections.abc import Callable
from dataclasses import dataclass

import grpc

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.credentials.channels import ANSWER_BYTES_MAX, Credential, open_channel
from twinledger.system.credentials.diagnosis import diagnose


@dataclass(frozen=True, slots=True)
class Endpoint:
    """One combination to dial a peer with. Certificate and credential are None without TLS."""

    address: str
    certificate: bytes | None = None
    own: Credential | None = None

    def open(self, answer_bytes_max: int = ANSWER_BYTES_MAX) -> grpc.aio.Channel:
        """Opens a channel to this endpoint that trusts only the peer's certificate.

        Raises:
            LedgerError: BAD_CERTIFICATE.
        """
        return open_channel(self.address, self.certificate, self.own, answer_bytes_max)


@dataclass(frozen=True, slots=True)
class Dialling:
    """All endpoints of one peer. Two are equal if they dial the same node in the same manner.

    Attributes:
        address: The peer's address, host:port.
        certificates: The certificates of its record (DER), newest last; None without TLS.
        own: The credentials that this node presents, newest first.
    """

    address: str
    certificates: tuple[bytes, ...] | None
    own: tuple[Credential, ...] = ()

    @property
    def endpoints(self) -> list[Endpoint]:
        """The endpoints in the order in which they are tried, the newest certificates first."""
        if self.certificates is None:
            return [Endpoint(self.address)]
        pairs = [
            (certificate, own) for own in self.own for certificate in reversed(self.certificates)
        ]
        return [Endpoint(self.address, certificate, own) for certificate, own in pairs]

    def endpoint(self, number: int) -> Endpoint:
        """Returns an attempt's endpoint. While certificates change, attempts cycle through all.

        Raises:
            LedgerError: BAD_CERTIFICATE if the record has no certificate.
        """
        endpoints = self.endpoints
        if not endpoints:
            raise LedgerError(Code.BAD_CERTIFICATE, f"there is none for {self.address}")
        return endpoints[number % len(endpoints)]

    def leads_to(self, endpoint: Endpoint | None) -> bool:
        """Returns whether an endpoint still has a current address and certificate of the peer.

        Our own credential is ignored. A peer that no longer accepts it disconnects by itself; if
        this node disconnected first, the peer would think that it is gone.
        """
        return endpoint is not None and (endpoint.address, endpoint.certificate) in {
            (other.address, other.certificate) for other in self.endpoints
        }

    async def diagnose_tls(
        self, describe_certificate: Callable[[bytes], str]
    ) -> LedgerError | None:
        """Returns the reason why TLS to this peer fails; None if it works or nobody answers."""
        own = self.own[0] if self.own else None
        return await diagnose(self.address, self.certificates, describe_certificate, own)

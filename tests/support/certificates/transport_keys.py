"""Transport certificates like those that nodes create for themselves, and channels, for tests."""

import grpc

from twinledger.system.credentials import certificates
from twinledger.system.credentials.certificates import host_names, to_pem
from twinledger.system.credentials.channels import Credential


def credential(node_id: str) -> Credential:
    """Returns a new key and certificate for a node."""
    key = certificates.generate_key()
    return Credential(certificates.self_signed(node_id, key), key)


def channel(
    address: str, certificate: bytes, own: Credential | None = None, *options: tuple[str, int]
) -> grpc.Channel:
    """Returns a blocking channel that trusts only one certificate (DER)."""
    presented = (own.key, to_pem(own.certificate)) if own else (None, None)
    credentials = grpc.ssl_channel_credentials(to_pem(certificate), *presented)
    name = ("grpc.ssl_target_name_override", host_names(certificate)[0])
    return grpc.secure_channel(address, credentials, options=(name, *options))

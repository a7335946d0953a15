"""The certificate of a connection can be looked up without any call."""

import asyncio
import ssl
from pathlib import Path

from tests.support.certificates.transport_keys import credential
from tests.support.client.looped import looped, until
from twinledger.devnet.creation import HOST, free_ports
from twinledger.server.listening.channelz import certificates_of
from twinledger.server.listening.ports import Tls, listen, new_server
from twinledger.system.credentials.certificates import to_pem
from twinledger.system.credentials.channels import Credential


async def dial(number: int, own: Credential, folder: Path) -> tuple[str, asyncio.StreamWriter]:
    """Connect without a call; return this end as gRPC writes it."""
    file = folder / "presented.pem"
    file.write_bytes(own.key + to_pem(own.certificate))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols(["h2"])
    context.load_cert_chain(file)
    _, writer = await asyncio.open_connection(HOST, number, ssl=context)
    host, port = writer.get_extra_info("sockname")
    return f"ipv4:{host}:{port}", writer


@looped
async def test_each_connection_is_known_by_the_certificate_that_it_was_opened_with(tmp_path):
    server, (number,) = new_server(1024, 1024, 8, 64, [], takes_over=False), free_ports(1)
    clients = [credential("sensors-1"), credential("regulator-1")]
    roots = to_pem(*(each.certificate for each in clients))
    listen(server, f"{HOST}:{number}", Tls.of([credential("utility-1")], roots))
    await server.start()
    dialled = [await dial(number, each, tmp_path) for each in clients]
    names = [name for name, _ in dialled]
    presented = {name: each.certificate for name, each in zip(names, clients, strict=True)}
    # gRPC ends its part of a handshake, and of a connection, in threads of its own.
    await until(lambda: certificates_of({*names, "ipv4:127.0.0.1:1"}) == presented)
    assert certificates_of({names[1]}).keys() == {names[1]}
    for _, writer in dialled:
        writer.transport.abort()
    await until(lambda: certificates_of(set(names)) == {})
    await server.stop(None)

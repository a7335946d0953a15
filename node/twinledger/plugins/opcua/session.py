"""One connection to the server, and the services that the connector calls.

asyncua provides the channel, the login and the encoding. Its own reconnection and subscriptions are
not used: they hide an outage, and take values faster than an outbox may store them.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from typing import Any, Final, NamedTuple

from asyncua import ua
from asyncua.client.client import Client
from asyncua.crypto import security_policies
from asyncua.ua.attribute_ids import AttributeIds
from asyncua.ua.object_ids import ObjectIds
from asyncua.ua.ua_binary import struct_from_binary
from asyncua.ua.uaerrors import UaStatusCodeError

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import printable
from twinledger.plugins.opcua import certificates
from twinledger.plugins.opcua.settings import NodeName, ServerSection
from twinledger.plugins.opcua.values import microseconds_of, status_name
from twinledger.system.files import platform
from twinledger.system.files.text import as_utf8
from twinledger.system.files.user_files import read_file
from twinledger.system.rpc import cancel_and_wait

TIMEOUT_SECONDS: Final = 30.0
_GOODBYE_SECONDS: Final = 2.0
_SESSION_MS: Final = 60_000
"""How long the server keeps the session of a connector that was killed."""
_MESSAGE_BYTES_MAX: Final = 64 * 2**20
_OPERATIONS_MAX: Final = 1000
_CLOCK_ERROR_US: Final = 60 * 10**6
_POLICIES: Final = (
    security_policies.SecurityPolicyAes256Sha256RsaPss,
    security_policies.SecurityPolicyAes128Sha256RsaOaep,
    security_policies.SecurityPolicyBasic256Sha256,
)
"""The best comes first. The deprecated Basic128Rsa15 and Basic256 are left out."""
_MODES: Final = {
    "encrypt": ua.MessageSecurityMode.SignAndEncrypt,
    "sign": ua.MessageSecurityMode.Sign,
    "none": ua.MessageSecurityMode.None_,
}
_OF_CERTIFICATES: Final = ("BadCertificate", "BadSecurity", "BadApplicationSignature")
_OF_LOGINS: Final = ("BadIdentity", "BadUser")

# The library logs each failure that is reported here once, and its records can quote values.
logging.getLogger("asyncua.client").setLevel(logging.CRITICAL + 1)
logging.getLogger("asyncua.common.connection").setLevel(logging.CRITICAL + 1)
logging.getLogger("asyncua.uaprotocol").setLevel(logging.CRITICAL + 1)


class Fault(LedgerError):  # noqa: N818 - the standard's word
    """A request has failed. `status` is the server's code, or 0 if it gave none."""

    status = 0


class Limits(NamedTuple):
    """How many nodes one request may name, and how many continuation points may be open."""

    read_nodes: int
    browse_nodes: int
    browse_points: int
    paths: int
    monitored_items: int
    history_nodes: int
    history_points: int


_LIMIT_NODES: Final = Limits(
    ObjectIds.Server_ServerCapabilities_OperationLimits_MaxNodesPerRead,
    ObjectIds.Server_ServerCapabilities_OperationLimits_MaxNodesPerBrowse,
    ObjectIds.Server_ServerCapabilities_MaxBrowseContinuationPoints,
    ObjectIds.Server_ServerCapabilities_OperationLimits_MaxNodesPerTranslateBrowsePathsToNodeIds,
    ObjectIds.Server_ServerCapabilities_OperationLimits_MaxMonitoredItemsPerCall,
    ObjectIds.Server_ServerCapabilities_OperationLimits_MaxNodesPerHistoryReadData,
    ObjectIds.Server_ServerCapabilities_MaxHistoryContinuationPoints,
)


def batches[Item](items: Sequence[Item], size: int) -> Iterator[Sequence[Item]]:
    """Yields the items in parts of at most this size."""
    return (items[start : start + size] for start in range(0, len(items), size))


def unavailable(detail: str, status: int = 0) -> Fault:
    """Returns the error for a server that fails."""
    fault = Fault(Code.OPCUA_UNAVAILABLE, detail)
    fault.status = status
    return fault


@contextmanager
def _typed_errors(server: ServerSection) -> Iterator[None]:
    try:
        yield
    except LedgerError:
        raise
    except UaStatusCodeError as error:
        raise unavailable(
            f"{server.address} answers {status_name(error.code)}", error.code
        ) from error
    except TimeoutError as error:
        raise unavailable(f"{server.address} does not answer") from error
    except OSError as error:
        raise unavailable(f"{server.address}: {printable(str(error), 200)}") from error
    except Exception as error:  # the library raises all kinds at an answer that it cannot read
        detail = f"{server.address} gives an unusable answer ({type(error).__name__})"
        raise unavailable(detail) from error


class Session:
    """An open session. Its methods raise `Fault`.

    Attributes:
        security: The channel's mode and policy, in words.
        limits: The server's, or lower ones.
        started_us: When the server started, by its own clock; 0 if it does not say.
        lead_us: How far that clock is ahead of this machine's.
        clock_error: Says that the server's clock is wrong, if it is.
    """

    def __init__(self, client: Client, server: ServerSection) -> None:
        self._client, self._server = client, server
        policy = client.security_policy.URI.rpartition("#")[2]
        words = {"encrypt": f"encrypted by {policy}", "sign": f"only signed, by {policy}"}
        self.security = words.get(server.security, "WITHOUT SECURITY")
        self.limits = Limits(*[1] * len(_LIMIT_NODES))
        self.started_us = self.lead_us = 0
        self.clock_error: LedgerError | None = None
        self._namespaces: list[str] = []

    async def introduce(self) -> None:
        """Reads the server's limits, times and namespaces. It can be called again."""
        stated = await self._values(_LIMIT_NODES)
        usable = (
            limit if isinstance(limit, int) and limit > 0 else _OPERATIONS_MAX for limit in stated
        )
        self.limits = Limits(*(min(limit, _OPERATIONS_MAX) for limit in usable))
        times = ObjectIds.Server_ServerStatus_StartTime, ObjectIds.Server_ServerStatus_CurrentTime
        namespaces, started, now = await self._values((ObjectIds.Server_NamespaceArray, *times))
        with _typed_errors(self._server):
            if namespaces[: len(self._namespaces)] != self._namespaces:
                raise unavailable("its namespaces have changed")
            self._namespaces = [*namespaces]
            self.started_us = microseconds_of(started) or 0
            lead_us = (microseconds_of(now) or platform.now_us()) - platform.now_us()
        self.lead_us = lead_us
        if abs(lead_us) > _CLOCK_ERROR_US:
            direction = "ahead of" if lead_us > 0 else "behind"
            detail = f"its clock is {abs(lead_us) // 10**6:,} seconds {direction} this machine's"
            self.clock_error = LedgerError(Code.SOURCE_TIME_DOUBTFUL, detail)

    async def ping(self) -> None:
        """Returns if the session still works."""
        await self._values([ObjectIds.Server_ServerStatus_State])

    def has_namespace(self, name: NodeName) -> bool:
        """Returns whether `node_id` knows this node's namespace."""
        return name.namespace in self._namespaces

    def node_id(self, name: NodeName) -> ua.NodeId:
        """Returns a node's id with the server's present namespace index."""
        identifier: Any = name.identifier
        index: Any = self._namespaces.index(name.namespace)
        return ua.NodeId(identifier, index)

    def node_name(self, node: ua.NodeId) -> NodeName | None:
        """Returns a node's lasting name; None for a node of another server."""
        uri = getattr(node, "NamespaceUri", None)
        index = node.NamespaceIndex
        if getattr(node, "ServerIndex", 0) or not (uri or index < len(self._namespaces)):
            return None
        name = NodeName(uri or self._namespaces[index], node.Identifier)
        return name if self.has_namespace(name) and name.identifier not in (None, "", b"") else None

    async def call[Item](self, request: Any, response_type: type[Item]) -> Item:
        """Sends a request, and returns its response."""
        with _typed_errors(self._server):
            protocol: Any = self._client.uaclient.protocol
            data = await protocol.send_request(request, TIMEOUT_SECONDS)
            response: Any = struct_from_binary(response_type, data)
            response.ResponseHeader.ServiceResult.check()
        return response  # type: ignore[no-any-return]

    async def results(self, request: Any, response_type: type, count: int) -> list[Any]:
        """Sends a request with `count` operations, and returns a result for each."""
        response: Any = await self.call(request, response_type)
        results: list[Any] = getattr(response, "Parameters", response).Results or []
        if len(results) != count:
            raise unavailable(f"it gives {len(results):,} results for {count:,} operations")
        return results

    async def read(
        self, nodes: Sequence[ua.NodeId], attribute: AttributeIds = AttributeIds.Value
    ) -> list[ua.DataValue]:
        """Returns an attribute of each node."""
        values = []
        for batch in batches(nodes, self.limits.read_nodes):
            request = ua.ReadRequest()
            request.Parameters.TimestampsToReturn = ua.TimestampsToReturn.Both
            request.Parameters.NodesToRead = [
                ua.ReadValueId(node_id, attribute) for node_id in batch
            ]
            values += await self.results(request, ua.ReadResponse, len(batch))
        return values

    async def _values(self, numbers: Sequence[Any]) -> list[Any]:
        return [value.to_python() for value in await self.read([*map(ua.NodeId, numbers)])]


@asynccontextmanager
async def open_session(server: ServerSection) -> AsyncIterator[Session]:
    """Connects to `server.address`, and never to an address that the server names.

    Raises:
        LedgerError: OPCUA_UNAVAILABLE or OPCUA_REFUSED; CONFIG_INVALID for an unusable file.
    """
    client = _client(server)
    password = None
    if server.password_file:
        content = as_utf8(read_file(server.password_file, Code.CONFIG_INVALID))
        password = content.decode(errors="replace").rstrip("\r\n")
    await _secure(client, server)
    try:
        await _log_in(client, server, password)
        renewal = asyncio.create_task(_renew(client))
        try:
            session = Session(client, server)
            await session.introduce()
            yield session
        finally:
            await cancel_and_wait(renewal)
    finally:
        try:
            with suppress(Exception):  # else the server ends the session by itself
                async with asyncio.timeout(_GOODBYE_SECONDS):
                    await client.disconnect()
        finally:
            client.disconnect_socket()


def _client(server: ServerSection) -> Client:
    client = Client(server.address, TIMEOUT_SECONDS)
    client.name = client.description = certificates.APPLICATION_NAME
    client.application_uri = client.product_uri = "urn:twinledger:connector"
    client.session_timeout, client.max_messagesize = _SESSION_MS, _MESSAGE_BYTES_MAX
    return client


async def _secure(client: Client, server: ServerSection) -> None:
    """Gives the client the best policy of the wanted mode, if the server is trusted."""
    own = None if server.security == "none" else certificates.own_credentials(server)
    with _typed_errors(server):
        endpoints = await _client(server).connect_and_get_server_endpoints() or []
    mode = _MODES[server.security]
    offers = {
        endpoint.SecurityPolicyUri: endpoint
        for endpoint in endpoints
        if endpoint.SecurityMode == mode
    }
    policy = next((policy for policy in _POLICIES if policy.URI in offers), None)
    if not (policy if own else offers):
        offered = {
            f"{endpoint.SecurityMode.name.rstrip('_')} by "
            f"{str(endpoint.SecurityPolicyUri).rpartition('#')[2]}"
            for endpoint in endpoints
        }
        detail = (
            f'it offers nothing that is safe for security = "{server.security}", only '
            f"{printable(', '.join(sorted(offered)), 300) or 'no endpoint'}"
        )
        step = "Turn on Basic256Sha256 or a later policy at the server, or change server.security."
        raise LedgerError(Code.OPCUA_REFUSED, detail, next_step=step)
    if own and policy:
        peer = certificates.trusted_certificate(offers[policy.URI].ServerCertificate or b"", server)
        client.application_uri = own.application_uri
        with _typed_errors(server):
            chosen: Any = policy(peer, own.certificate, own.key, mode)
        client.security_policy = chosen
        client.uaclient.set_security(chosen)


async def _log_in(client: Client, server: ServerSection, password: str | None) -> None:
    with _typed_errors(server):
        await client.connect_socket()
        await client.send_hello()
    is_open = False
    try:
        with _typed_errors(server):
            await client.open_secure_channel()
            is_open = True
            await client.create_session()
            await client.activate_session(server.username, password)
    except Fault as fault:
        if (name := status_name(fault.status)).startswith(_OF_LOGINS):
            login = f"the login of {server.username}" if server.username else "an anonymous login"
            step = "Check server.username and server.password_file."
            detail = f"it refuses {login} ({name})"
        elif server.security == "none":
            raise
        elif name.startswith(_OF_CERTIFICATES) or not (is_open or fault.status):
            # Some servers only hang up, and the library loses the reason that others give.
            step = f"Have the server trust {server.certificate}, and check the clocks of both."
            cause = name if fault.status else "as a rule because it does not trust the certificate"
            detail = f"it opens no secure channel for the connector ({cause})"
        else:
            raise
        raise LedgerError(Code.OPCUA_REFUSED, detail, next_step=step) from fault


async def _renew(client: Client) -> None:
    """Renews the channel's keys after three quarters of their life. A failure ends the channel."""
    try:
        while True:
            await asyncio.sleep(max(1.0, 0.75 * client.secure_channel_timeout / 1000))
            await client.open_secure_channel(renew=True)
            client.uaclient.revolve_security_token()
    except Exception:  # noqa: BLE001 - the next request reports it
        client.disconnect_socket()

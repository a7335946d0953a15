"""asyncua's server in a thread, and the OPC UA connector's settings and commands."""

import asyncio
import hashlib
import json
import threading
import time
import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from itertools import count
from pathlib import Path

from asyncua import ua
from asyncua.crypto import cert_gen
from asyncua.crypto.permission_rules import User, UserRole
from asyncua.server.server import Server
from click.testing import CliRunner, Result
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from tests.support.nodes.single_node import free_address
from twinledger.cli.root import root
from twinledger.connectors import Problem, read_status
from twinledger.plugins.opcua import running
from twinledger.plugins.opcua.settings import load
from twinledger.system.rpc import cancel_and_wait

GATEWAY = "clinic/gateway"
OPEN = 'security = "none"'
NAMESPACE = "urn:plant;1"
START = datetime(2026, 3, 1, tzinfo=UTC)
START_US = int(START.timestamp()) * 10**6
DEADLINE_S = 120
_NUMBERS = count()


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + DEADLINE_S
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)


@contextmanager
def loop_in_thread() -> Iterator[Callable]:
    """Yields a function that runs a coroutine there, and returns its result."""
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()

    def run(work):
        return asyncio.run_coroutine_threadsafe(work, loop).result(DEADLINE_S)

    async def end() -> None:
        await cancel_and_wait(*asyncio.all_tasks() - {asyncio.current_task()})

    try:
        yield run
    finally:
        run(end())
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


def variant_of(value) -> ua.Variant:
    return value if isinstance(value, ua.Variant) else ua.Variant.from_python(value)


class Plc:
    """A server with and without security, whose endpoints name a port that nobody listens on."""

    def __init__(self, run: Callable) -> None:
        self.run, self.address = run, f"opc.tcp://{free_address()}"
        self.passwords: list[str] = []
        key = cert_gen.generate_private_key()
        names = [x509.UniformResourceIdentifier("urn:freeopcua:python:server")]
        usage = [x509.oid.ExtendedKeyUsageOID.SERVER_AUTH]
        certificate = cert_gen.generate_self_signed_app_certificate(key, "plc", {}, names, usage)
        self.fingerprint = hashlib.sha256(certificate.public_bytes(Encoding.DER)).hexdigest()
        run(self._start(certificate, key))

    async def _start(self, certificate, key) -> None:
        self.server = server = Server(user_manager=self)
        await server.init()
        server.set_endpoint(self.address)
        await server.load_certificate(certificate.public_bytes(Encoding.DER), "der")
        await server.load_private_key(cert_gen.dump_private_key_as_pem(key), format="pem")
        kinds = ua.SecurityPolicyType
        server.set_security_policy([kinds.NoSecurity, kinds.Basic256Sha256_SignAndEncrypt])
        self.index = await server.register_namespace(NAMESPACE)
        await server.start()
        server.set_match_discovery_endpoint_url(False)
        server.set_match_discovery_client_ip(False)
        for endpoint in server.iserver.endpoints:
            endpoint.EndpointUrl = f"opc.tcp://{free_address()}"

    def get_user(self, _server, username=None, password=None, certificate=None):
        self.passwords += [password] if username else []
        return User(UserRole.User) if password in (None, "sesame") else None

    def machine(self):
        """Returns a new object, and its name."""
        name = f"pump-{next(_NUMBERS)}"
        node = ua.NodeId(name, self.index), ua.QualifiedName(name, self.index)
        return self.run(self.server.nodes.objects.add_object_with_id(*node)), name

    def variable(self, parent, name, value=0.0, *, history=0, unit: ua.EUInformation | None = None):
        """Adds a variable. It keeps `history` values."""
        node_id = ua.NodeId(f"{parent.nodeid.Identifier}.{name}", self.index)
        browse_name = ua.QualifiedName(name, self.index)
        node = self.run(parent.add_variable_with_id(node_id, browse_name, variant_of(value)))
        self.set(node, value, second=0)
        if unit:
            names = ua.NodeId(0, self.index), ua.QualifiedName("EngineeringUnits", 0)
            self.run(node.add_property_with_id(*names, variant_of(unit)))
        if history:
            self.run(self.server.historize_node_data_change(node, period=None, count=history))
            self.until_historized(node, value)
        return node

    def set(self, node, value, status="Good", *, second=None) -> None:
        """Sets a value. Its source time is that many seconds after START."""
        at = START + timedelta(seconds=value if second is None else second)
        code = ua.StatusCode(getattr(ua.StatusCodes, status))
        self.write(node, ua.DataValue(variant_of(value), code, at))

    def write(self, node, data: ua.DataValue) -> None:
        self.run(node.write_attribute(ua.AttributeIds.Value, data))

    def until_historized(self, node, value) -> None:
        def newest():
            return [it.Value.Value for it in self.run(node.read_raw_history(numvalues=1))]

        until(lambda: newest() == [value])


def node_text(identifier: str) -> str:
    return f"nsu=urn:plant%3B1;s={identifier}"


def settings_file(folder: Path, site, address: str, server: str, twin="", *names: str) -> Path:
    """Writes settings with private series. `server` has further lines of that table."""
    if not (key := folder / "gateway.key").exists():
        site.identity(GATEWAY).save(key)
    tables = [
        f'[[variables]]\nnode = "{node_text(f"{twin}.{it}")}"\ntwin = "{twin}"\nseries = "{it}"'
        for it in names
    ]
    path = folder / "server.toml"
    path.write_text(
        f"""
[ledger]
profile = {json.dumps(str(site.profile_file(GATEWAY)))}
key = "gateway.key"
[outbox]
max_age_seconds = 0.05
readers = ["member:insurer"]
[server]
address = "{address}"
{server}
"""
        + "\n".join(tables)
    )
    return path


def command(name: str, config: Path, *arguments: object) -> Result:
    words = ["connect", name, "--config", *map(str, (config, *arguments))]
    return CliRunner().invoke(root, words, catch_exceptions=False)


@contextmanager
def connector(config: Path, site) -> Iterator[list[Problem]]:
    """Runs the connector until it has subscribed, and yields its problems."""
    problems, counts = list[Problem](), list[int]()

    async def start() -> asyncio.Task:
        work = running.run(load(config), site.identity(GATEWAY), problems.append, counts.append)
        return asyncio.create_task(work)

    with loop_in_thread() as run:
        task = run(start())
        until(lambda: counts or task.done())
        yield problems
        assert not task.done(), task.exception()
        run(cancel_and_wait(task))


def values(site, twin, series):
    with warnings.catch_warnings(action="ignore"):
        return [*site.client().twins.samples(twin, series).values]


def until_settled(config, count):
    def is_settled():
        status = read_status(config.with_name("outbox.sqlite"))
        return status.accepted >= count and not status.waiting

    until(is_settled)


def delete_outbox(folder):
    for file in folder.glob("outbox.sqlite*"):
        file.unlink()


def make_public(config):
    config.write_text(config.read_text().replace('readers = ["member:insurer"]', ""))

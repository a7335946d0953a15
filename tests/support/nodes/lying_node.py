"""A lying node: it presents a real node's certificate and alters that node's answers."""

import random
from collections.abc import Callable, Iterator
from concurrent import futures
from typing import Any, Self

import grpc
from google.protobuf import message_factory
from google.protobuf.descriptor import FieldDescriptor, MethodDescriptor
from google.protobuf.message import Message

from tests.support.client.fake_node import Refusal, abort
from tests.support.nodes.rpcs import CLIENT_FILES, methods_of
from tests.support.nodes.single_node import SingleNode
from twinledger.client import Profile, TrustedNode
from twinledger.system.credentials.certificates import to_pem

Lie = Callable[[str, Message], Message]
"""Returns the answer to send instead of a method's true answer."""


Refuse = Callable[[str, bytes], Refusal | None]
"""Returns the refusal to send for a request to a method, or None to answer it."""
METHODS = methods_of(CLIENT_FILES)
READ_STREAMS = ("GetTwinStream", "ProveStream")


def honest(_method: str, answer: Message) -> Message:
    return answer


def nothing(_method: str, _request: bytes) -> None:
    return None


def trusting(*nodes: "LyingNode") -> Profile:
    """Returns the profile of a client that takes each of these for the real node."""
    node = nodes[0].node
    certificate = node.held[node.node_id].certificate
    records = [
        TrustedNode(node.node_id, each.address, "127.0.0.1:1", (certificate,)) for each in nodes
    ]
    return Profile(node.genesis.chain_id, tuple(records))


class LyingNode:
    """A proxy in front of a real node, using that node's key, as its operator could."""

    def __init__(
        self,
        node: SingleNode,
        methods: list[MethodDescriptor],
        *,
        read_streams: bool = False,
        insecure: bool = False,
    ) -> None:
        """Without `read_streams` it lacks them, so that how fast a test reads changes no call."""
        methods = [each for each in methods if read_streams or each.name not in READ_STREAMS]
        self.node = node
        self.lie: Lie = honest
        self.refuse: Refuse = nothing
        self._pool = futures.ThreadPoolExecutor(max_workers=32)
        self._server = grpc.server(self._pool)
        services: dict[str, dict[str, Any]] = {}
        for method in methods:
            service = services.setdefault(method.containing_service.full_name, {})
            service[method.name] = self._handler(method)
        for name, handlers in services.items():
            handler = grpc.method_handlers_generic_handler(name, handlers)
            self._server.add_generic_rpc_handlers((handler,))
        credential = node.held[node.node_id]
        credentials = grpc.ssl_server_credentials(
            [(credential.key, to_pem(credential.certificate))]
        )
        if insecure:
            port = self._server.add_insecure_port("127.0.0.1:0")
        else:
            port = self._server.add_secure_port("127.0.0.1:0", credentials)
        self.address = f"127.0.0.1:{port}"

    def __enter__(self) -> Self:
        self._server.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._server.stop(0).wait(30)
        self._pool.shutdown()

    def _handler(self, method: MethodDescriptor) -> Any:
        path = f"/{method.containing_service.full_name}/{method.name}"
        name = f"{method.containing_service.name}.{method.name}"
        answered = message_factory.GetMessageClass(method.output_type)
        shape = f"{_WORDS[method.client_streaming]}_{_WORDS[method.server_streaming]}"
        call = getattr(self.node.bare_channel, shape)(path)

        def falsify(raw: bytes) -> bytes:
            return self.lie(name, answered.FromString(raw)).SerializeToString()

        def one(request: Any, context: Any) -> bytes:
            if refusal := self.refuse(name, request):
                abort(context, refusal)
            try:
                return falsify(call(request, metadata=_passed(context), timeout=_left(context)))
            except grpc.RpcError as error:
                raise _refuse(context, error) from None

        def stream(request: Any, context: Any) -> Iterator[bytes]:
            if refusal := self.refuse(name, request):
                abort(context, refusal)
            answers = call(request, metadata=_passed(context))
            context.add_callback(answers.cancel)
            try:
                yield from map(falsify, answers)
            except grpc.RpcError as error:
                raise _refuse(context, error) from None

        serve = getattr(grpc, f"{shape}_rpc_method_handler")
        return serve(stream if method.server_streaming else one)


_WORDS = {False: "unary", True: "stream"}


def _passed(context: Any) -> list[tuple[str, Any]]:
    return [each for each in context.invocation_metadata() if each[0].startswith("twinledger")]


def _left(context: Any) -> float | None:
    left = context.time_remaining()
    return None if left is None else max(0.01, left)


def _refuse(context: Any, error: grpc.RpcError) -> grpc.RpcError:
    assert isinstance(error, grpc.Call)
    context.set_trailing_metadata(error.trailing_metadata() or ())
    context.abort(error.code(), error.details())
    return error


def altered(chance: random.Random, answer: Message) -> Message:
    """Returns a copy with one random field changed at any depth, or an item dropped or doubled."""
    changed = type(answer).FromString(answer.SerializeToString())
    locations = list(_field_locations(changed))
    if locations:
        holder, field, index = chance.choice(locations)
        _change(chance, holder, field, index)
    return changed


FieldLocation = tuple[Message, FieldDescriptor, int | None]


def _field_locations(message: Message) -> Iterator[FieldLocation]:
    for field, value in message.ListFields():
        repeated = isinstance(value, (list,)) or hasattr(value, "append") or hasattr(value, "add")
        for index, item in enumerate(value) if repeated else [(None, value)]:
            yield message, field, index
            if isinstance(item, Message):
                yield from _field_locations(item)


def _change(
    chance: random.Random, holder: Message, field: FieldDescriptor, index: int | None
) -> None:
    values = getattr(holder, field.name)
    value = values if index is None else values[index]
    if isinstance(value, Message):
        if index is None:
            holder.ClearField(field.name)
        elif chance.random() < 0.5:
            del values[index]
        else:
            values.append(value)
        return
    lie = _other(chance, value)
    if index is None:
        setattr(holder, field.name, lie)
    else:
        values[index] = lie


def _other(chance: random.Random, value: Any) -> Any:
    if isinstance(value, bool):
        return not value
    if isinstance(value, int):
        return max(0, value + chance.choice([-1, 1])) if value else 1
    if isinstance(value, float):
        return value + 1.0
    if isinstance(value, str):
        return value + "x" if chance.random() < 0.5 else value[:-1]
    bit = chance.randrange(len(value) * 8) if value else 0
    raw = bytearray(value or b"\0")
    raw[bit >> 3] ^= 1 << (bit & 7)
    return bytes(raw)

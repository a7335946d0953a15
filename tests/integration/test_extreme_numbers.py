"""Every number of every request at its extremes, in otherwise meaningful requests.

Random messages seldom get this far: a history, for example, is read only for an existing twin.
"""

from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final

from google.protobuf import message_factory
from google.protobuf.descriptor import Descriptor, FieldDescriptor, MethodDescriptor
from google.protobuf.message import Message

from tests.integration.fuzz_target import ANSWERED, PATIENCE_S, PEER_METHODS, Target, right
from tests.support.ledger.wire import create, relate, set_, update
from tests.support.nodes.rpcs import METHODS
from tests.support.nodes.single_node import SingleNode
from twinledger.core.ledger.limits import Limits
from twinledger.server.peers.transport import PROTOCOL_VERSION

_KINDS: Final = FieldDescriptor
_U32, _U64 = (1, 2**32 - 2, 2**32 - 1), (1, 2**63 - 1, 2**63, 2**64 - 2, 2**64 - 1)
_EXTREMES: Final[dict[int, tuple[int, ...]]] = {
    _KINDS.TYPE_UINT32: _U32,
    _KINDS.TYPE_UINT64: _U64,
    _KINDS.TYPE_INT64: (-(2**63), -1, 2**63 - 1),
}
_MEANING: Final[dict[str, Any]] = {
    "twin_id": "pump-1",
    "key": "reported/flow",
    "direction": 1,
    "protocol_version": PROTOCOL_VERSION,
}
_SKIPPED: Final = ("ServerReflectionInfo", "Exchange")
"""The first has no numbers of ours; message streams are left to the fuzzer."""


def meaningful(kind: Descriptor, known: dict[str, Any]) -> Iterator[Message]:
    """Yields a message with all fields set, once for each field of a oneof; lists have one item."""
    groups = [list(group.fields) for group in kind.oneofs if len(group.fields) > 1]
    chosen = groups[0] if groups else [None]
    for choice in chosen:
        made = message_factory.GetMessageClass(kind)()
        for field in kind.fields:
            if groups and field in groups[0] and field is not choice:
                continue
            if field.message_type is not None:
                inner = next(meaningful(field.message_type, known))
                holder = getattr(made, field.name)
                if hasattr(holder, "add"):
                    holder.add().CopyFrom(inner)
                else:
                    holder.CopyFrom(inner)
            elif field.name in known and not hasattr(getattr(made, field.name), "append"):
                setattr(made, field.name, known[field.name])
        yield made


def numbers(message: Message) -> Iterator[tuple[Message, Any]]:
    """Yields every numeric field in a message, set or not."""
    for field in message.DESCRIPTOR.fields:
        value = getattr(message, field.name)
        if field.message_type is not None:
            for inner in value if hasattr(value, "add") else [value]:
                if hasattr(value, "add") or message.HasField(field.name):
                    yield from numbers(inner)
        elif field.type in _EXTREMES:
            yield message, field


def at_extremes(message: Message) -> Iterator[tuple[str, bytes]]:
    """Yields the message with each number in turn at each of its extremes, and with all at once."""
    number_fields = list(numbers(message))
    for holder, field in number_fields:
        before = bytes(holder.SerializePartialToString())
        for value in _EXTREMES[field.type]:
            _put(holder, field, value)
            yield f"{field.full_name} = {value}", message.SerializeToString()
            holder.ParseFromString(before)
    for holder, field in number_fields:
        _put(holder, field, _EXTREMES[field.type][-1])
    yield "all", message.SerializeToString()


def _put(holder: Message, field: FieldDescriptor, value: int) -> None:
    if hasattr(getattr(holder, field.name), "append"):
        getattr(holder, field.name)[:] = [value]
    else:
        setattr(holder, field.name, value)


def throw_extremes(
    target: Target, methods: list[MethodDescriptor], known: dict[str, Any]
) -> list[str]:
    """Sends all of them, and returns the answers that are wrong."""
    requests = [
        (f"{method.name}: {what}", method, raw)
        for method in methods
        if method.name not in _SKIPPED
        for message in meaningful(method.input_type, _MEANING | known)
        for what, raw in at_extremes(message)
    ]
    assert len(requests) > 50
    # On a busy machine every call may run out of time, which tests nothing: then wait longer.
    for patience_s in (PATIENCE_S, 5 * PATIENCE_S, 25 * PATIENCE_S):
        with ThreadPoolExecutor(8) as pool:
            thrown = [
                (what, pool.submit(target.throw, method, [raw], patience_s))
                for what, method, raw in requests
            ]
        outcomes = [(what, call.result()) for what, call in thrown]
        wrong = [f"{what}: {outcome}" for what, outcome in outcomes if not right(outcome)]
        if wrong or any(outcome == ANSWERED for _, outcome in outcomes):
            return wrong
    raise AssertionError(f"no request was answered: {Counter(each for _, each in outcomes)}")


def test_no_extreme_number_from_a_client_causes_an_internal_error(tmp_path: Path) -> None:
    with SingleNode(tmp_path, limits=Limits(max_requests_per_s=1_000_000)) as node:
        made = node.transaction(create("pump-1", set_("flow", 1)), create("tank"))
        assert node.outcome(made) == "COMMITTED"
        changed = node.transaction(update("pump-1", set_("flow", 2)), relate("pump-1", "x", "tank"))
        assert node.outcome(changed) == "COMMITTED"
        status = node.submit(made)
        known = {"transaction_id": status.transaction_id}
        assert throw_extremes(Target(node, node.channel), METHODS, known) == []


def test_no_extreme_number_from_a_peer_causes_an_internal_error(tmp_path: Path) -> None:
    with SingleNode(tmp_path, peers=1) as node:
        other = next(name for name in node.held if name != node.node_id)
        known = {"node_id": other, "chain_id": node.genesis.chain_id}
        assert throw_extremes(Target(node, node.peer_channel), PEER_METHODS, known) == []

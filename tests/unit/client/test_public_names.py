"""One public record per thing: a class name means one class throughout the SDK's public API."""

import inspect
import sys
import typing
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from unittest.mock import Mock

from google.protobuf.message import Message

from twinledger import client
from twinledger.client import wire
from twinledger.core.consortium.members import Consortium
from twinledger.core.ledger import canonical


def public(namespace: object) -> list[object]:
    return [value for name, value in vars(namespace).items() if name[0] != "_"]


def annotations(thing: typing.Any) -> list[object]:
    # The recursive aliases for values are strings, which name things of their own modules.
    scope = vars(wire) | vars(canonical) | vars(sys.modules[thing.__module__])
    hints = typing.get_type_hints(thing, scope)
    return [hint for name, hint in hints.items() if name[0] != "_"]


def neighbours(thing: typing.Any) -> list[object]:
    """Everything that a caller who holds `thing` can pass to it or get from it."""
    if isinstance(thing, list):  # the parameters of a Callable
        return thing
    if typing.get_origin(thing):
        return [typing.get_origin(thing), *typing.get_args(thing)]
    if inspect.ismodule(thing):
        return [each for each in public(thing) if inspect.getmodule(each) is thing]
    if inner := getattr(thing, "fget", None) or getattr(thing, "__wrapped__", None):
        return [inner]  # of a property, a class method or a decorated function
    if inspect.isfunction(thing):
        return annotations(thing)
    return [*annotations(thing), *public(thing), *thing.__bases__] if is_ours(thing) else []


def is_ours(thing: object) -> typing.TypeGuard[type]:
    """Protobuf messages do not count: each is the wire form of the record it is named after."""
    if not inspect.isclass(thing) or issubclass(thing, Message):
        return False
    return thing.__module__.startswith(("twinledger.", __name__))


def reachable_classes(*roots: object) -> Iterator[type]:
    pending, visited = list(roots), {}
    while pending:
        thing = pending.pop()
        if id(thing) not in visited:
            visited[id(thing)] = thing
            pending += neighbours(thing)
            if is_ours(thing):
                yield thing


def shared_names(*roots: object) -> list[str]:
    counts = Counter(each.__name__ for each in reachable_classes(*roots))
    return sorted(name for name, count in counts.items() if count > 1)


def public_api() -> list[object]:
    exports = [getattr(client, name) for name in vars(client)["__all__"]]
    ledger = client.Ledger(Mock(), Mock())
    client.SyncLedger(ledger, Mock())  # this uses every part, and so makes it
    return [*exports, *map(type, public(ledger))]


def test_no_two_classes_of_the_public_api_share_a_name() -> None:
    assert shared_names(*public_api()) == []


def test_the_search_reaches_attributes_results_and_their_fields() -> None:
    names = {each.__name__ for each in reachable_classes(*public_api())}
    assert {"Twins", "NodeCertificate", "BlockHeader", "Proposal", "Proven"} <= names


def test_a_second_class_of_one_name_is_noticed() -> None:
    @dataclass
    class Member:
        consortium: Consortium | None

    assert shared_names(Member) == ["Member"]

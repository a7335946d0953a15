"""Every public call refuses every kind of wrong argument by name, before it uses the connection."""

import inspect
import math
import os
from collections.abc import AsyncIterable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from datetime import UTC, date, datetime
from enum import Enum, IntEnum, StrEnum
from pathlib import Path
from types import NoneType, UnionType
from typing import Annotated, Any, ForwardRef, Union, get_args, get_origin
from unittest.mock import Mock

import pytest

from twinledger import client
from twinledger.client import (
    Code,
    Identity,
    Ledger,
    LedgerError,
    Permission,
    SyncLedger,
    operations,
    proofs,
)
from twinledger.client.blocking.loop_thread import LoopThread
from twinledger.client.wire import Value
from twinledger.core.ledger.keys import MessageSigner
from twinledger.system.arguments.checking import signature_of
from twinledger.system.arguments.forms import READ_LATER

NAIVE = datetime(2026, 1, 1)  # noqa: DTZ001 - that is what is refused
SAMPLES: list[tuple[object, tuple[object, ...]]] = [
    # A value, and the annotations that it is right for. For all others it is wrong.
    (None, (NoneType,)),
    (7, (int, float)),
    (True, (bool,)),
    (1.5, (float,)),
    ("text", (str,)),
    (b"bytes", (bytes,)),
    (Path("gateway.key"), (Path, os.PathLike)),
    (datetime(2026, 1, 1, tzinfo=UTC), (datetime, date)),
    ([], (Iterable, Sequence)),
    ({}, (Mapping,)),
    (len, (Callable,)),
    (NAIVE, (date,)),
    ("\ud800", ()),
    (math.nan, ()),
    (2**64, (float,)),
    (-(2**64), ()),
    (object(), ()),
]
UNCHECKED_ARGUMENTS = {"self", "cls", "content"}  # `from_json` takes any parsed JSON


def alternatives(annotation: Any) -> list[Any]:
    """The alternatives of an annotation, without their marks."""
    origin, parts = get_origin(annotation), get_args(annotation)
    if origin in (Union, UnionType):
        return [each for part in parts for each in alternatives(part)]
    return alternatives(parts[0]) if origin is Annotated else [annotation]


def right_value(annotation: Any) -> object:
    first = alternatives(annotation)[0]
    kind = get_origin(first) or first
    for value, right_for in SAMPLES:
        if kind in right_for:
            return value
    if isinstance(kind, ForwardRef):
        return 1
    if kind is MessageSigner:
        return Identity.generate("utility/gateway").key
    if kind is client.Command:
        unset: dict[str, Any] = dict.fromkeys(inspect.signature(kind).parameters)
        return kind(**{**unset, "twin_id": "pump-7", "number": 2, "name": "reboot"})
    if kind is tuple:
        return ()
    return next(iter(kind)) if issubclass(kind, Enum) else kind.__new__(kind)


def wrong_values(annotation: Any) -> Iterator[object]:
    """Wrong values for an annotation, and lists and dicts with one wrong item."""
    if annotation is Value:  # a property's value
        yield from (object(), NAIVE, math.nan, 2**64, "\ud800", {1: 2}, [{"a"}], Path())
        return
    options = alternatives(annotation)
    kinds = {get_origin(each) or each for each in options}
    yield from (value for value, right_for in SAMPLES if kinds.isdisjoint(right_for))
    if READ_LATER in repr(annotation):
        return
    for each in options:
        origin, parts = get_origin(each), get_args(each)
        if origin in (Iterable, Sequence, AsyncIterable):
            yield from ([item] for item in wrong_values(parts[0]))
        elif origin is tuple:
            yield from ((item,) for item in wrong_values(parts[0]))
        elif origin is Mapping:
            yield from ({key: right_value(parts[1])} for key in (None, 7, b"flow", "\ud800"))
            yield from ({"flow": item} for item in wrong_values(parts[1]))


def methods(*owners: object) -> Iterator[Callable[..., Any]]:
    for owner in owners:
        kinds = (owner if inspect.isclass(owner) else type(owner)).__mro__
        ours = (it for it in kinds if it.__module__.startswith("twinledger."))
        for name, member in (each for it in ours for each in vars(it).items()):
            is_method = inspect.isfunction(member) or isinstance(member, classmethod)
            if is_method and not name.startswith(("_", "from_message", "of")):
                yield getattr(owner, name)


def calls_of(ledger: Ledger | SyncLedger) -> Iterator[Callable[..., Any]]:
    parts = (ledger.twins, ledger.content, ledger.identities, ledger.access)
    return methods(ledger, *parts, ledger.node("utility-1"))


def other_calls() -> Iterator[Callable[..., Any]]:
    yield from (client.connect, client.connect_sync)
    parts_of_prove = ("answers", "prove_approval", "prove_trace", "verified", "with_opening")
    for module in (operations, proofs):
        for name, function in inspect.getmembers(module, inspect.isfunction):
            source = f"{function.__module__}.{name}"
            is_own = source.startswith(f"{module.__name__}.") and "._" not in source
            if is_own and name not in parts_of_prove:
                yield function
    built = (client.Identity, client.Cursor, client.Profile, client.SignedTransaction)
    yield from built
    records: list[Any] = [*built[:3], client.Proof, client.TrustedHead]
    yield from methods(*(each.__new__(each) for each in (*records, client.ConsortiumState)))


def outcome(call: Callable[..., Any], arguments: inspect.BoundArguments) -> str:
    """Calls, awaits or enters; returns the error's detail, or what happened instead."""
    try:
        result = call(*arguments.args, **arguments.kwargs)
        if inspect.iscoroutine(result):
            result.send(None)
        elif isinstance(result, AbstractContextManager):
            result.__enter__()
    except LedgerError as error:
        expected = error.code in (Code.BAD_REQUEST, Code.BAD_VALUE, Code.NOT_FINITE)
        return error.detail if expected else f"!{error.code}"
    except Exception as error:  # noqa: BLE001 - it is reported
        return f"!{type(error).__name__}"
    return "!accepted"


def unclear_refusals(call: Callable[..., Any]) -> Iterator[str]:
    signature = signature_of(call)
    parameters = signature.parameters.values()
    required = {
        each.name: right_value(each.annotation)
        for each in parameters
        if each.default is each.empty and each.kind is not each.VAR_POSITIONAL
        if each.name not in UNCHECKED_ARGUMENTS
    }
    for each in parameters:
        for wrong in () if each.name in UNCHECKED_ARGUMENTS else wrong_values(each.annotation):
            arguments = signature.bind_partial()
            arguments.apply_defaults()
            given = (wrong,) if each.kind is each.VAR_POSITIONAL else wrong
            values = {"content": {}, **arguments.arguments, **required, each.name: given}
            arguments.arguments = {name: values[name] for name in signature.parameters}
            detail = outcome(call, arguments)
            if not any(part.startswith(each.name) for part in detail.split(": ")[:2]):
                yield f"{call.__qualname__}({each.name}={wrong!r}): {detail}"


@pytest.fixture
def connection() -> Mock:
    return Mock()


@pytest.mark.slow
def test_the_asynchronous_client_names_every_wrong_argument(connection: Mock) -> None:
    calls = [*calls_of(Ledger(connection, connection))]
    assert len(calls) > 40
    assert [each for call in calls for each in unclear_refusals(call)] == []
    assert connection.mock_calls == []


@pytest.mark.slow
def test_the_blocking_client_names_every_wrong_argument(connection: Mock) -> None:
    with LoopThread() as thread:
        calls = calls_of(SyncLedger(Ledger(connection, connection), thread))
        assert [each for call in calls for each in unclear_refusals(call)] == []
    assert connection.mock_calls == []


def test_connecting_builders_and_records_name_every_wrong_argument() -> None:
    assert [each for call in other_calls() for each in unclear_refusals(call)] == []


ANY: Any = operations
ANY_CLIENT: Any = client


@pytest.mark.parametrize(
    ("call", "detail"),
    [
        (
            lambda: ANY.update_twin("a", delete="note"),
            "update_twin: delete must be a list, not a str",
        ),
        (
            lambda: ANY.update_twin("a", delete=iter(["b", 1])),
            "update_twin: delete[1] must be a str, not an int",
        ),
        (
            lambda: ANY.update_twin("a", {"flow": 1.0}),
            "update_twin: changes must be a list, not a dict; pass the values as set={...}",
        ),
        (lambda: ANY.create_twin("a", set={"flow": {1.0}}), "set['flow']: set is no kind of value"),
        (
            lambda: ANY.retire_twin("a", expected_version=-1),
            f"retire_twin: expected_version must be between 0 and {2**64 - 1}",
        ),
        (
            lambda: ANY_CLIENT.connect(identity="secret"),
            "connect: identity must be an Identity or None, not a str",
        ),
        (lambda: ANY_CLIENT.Cursor(1, 2**32), f"Cursor: index must be between 0 and {2**32 - 1}"),
    ],
)
def test_a_refusal_says_what_is_expected(call: Callable[[], object], detail: str) -> None:
    with pytest.raises(LedgerError) as raised:
        call()
    assert raised.value.detail == detail


def test_checking_does_not_use_up_an_iterator() -> None:
    assert operations.update_twin("a", delete=iter(["b"])) == operations.update_twin(
        "a", delete=["b"]
    )


def test_permissions_may_be_a_list_or_a_union() -> None:
    listed = operations.rule("everyone", [Permission.READ, Permission.WRITE])
    assert operations.rule("everyone", Permission.READ | Permission.WRITE) == listed


def test_enum_members_and_subclasses_of_float_are_written_as_plain_values() -> None:
    class Float64(float):
        pass

    class Mode(StrEnum):
        ON = "on"

    class Gear(IntEnum):
        LOW = 1

    written = operations.create_twin("a", set={"a": Float64(1.5), "b": Mode.ON, "c": Gear.LOW})
    assert written == operations.create_twin("a", set={"a": 1.5, "b": "on", "c": 1})


@pytest.mark.parametrize(
    ("method", "builder"),
    [
        ("create", operations.create_twin),
        ("update", operations.update_twin),
        ("relate", operations.relate),
        ("unrelate", operations.unrelate),
        ("retire", operations.retire_twin),
    ],
)
def test_a_change_of_a_twin_takes_the_arguments_of_its_operation(
    method: str, builder: Callable[..., object], connection: Mock
) -> None:
    call = getattr(Ledger(connection, connection).twins, method)
    *shared, timeout = inspect.signature(call).parameters.values()
    if method == "update":  # it can publish an erased path
        assert shared.pop().name == "public"
    if method in ("create", "update"):  # these two can make their values private instead
        assert [shared.pop().name, shared.pop().name] == ["copies", "readers"]
    if method == "relate":  # it can remove the relationship first
        assert shared.pop().name == "replace"
    assert shared == [*inspect.signature(builder).parameters.values()]
    assert timeout.name == "timeout_seconds"


def test_a_pattern_is_refused_rather_than_matching_nothing(connection: Mock) -> None:
    ledger = Ledger(connection, connection)
    for call in (ledger.watch, ledger.twins.list, ledger.twins.summaries):
        with pytest.raises(LedgerError, match="a prefix has no wildcards"):
            call(prefix="pump-*")
    with pytest.raises(LedgerError, match="BAD_TWIN_ID"):
        ledger.watch("pump-*")


def test_seconds_in_place_of_a_time_are_refused_with_the_unit() -> None:
    with pytest.raises(LedgerError, match="microseconds since 1970"):
        ANY.create_twin("a", observed_at=1.8e9)

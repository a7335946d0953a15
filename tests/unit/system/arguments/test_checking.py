"""An annotation is either checked in full or refused; tests/unit/client tries wrong arguments."""

import inspect
from collections.abc import Callable, Iterator, Mapping
from importlib import import_module
from pathlib import Path
from typing import Annotated, Any, Literal, TypeVar

import pytest

from twinledger.core.ledger.errors import LedgerError
from twinledger.system.arguments import checking
from twinledger.system.arguments.checking import checked, checked_methods
from twinledger.system.arguments.forms import Between

SOURCES = Path(__file__).resolve().parents[4] / "node"


def checked_functions() -> Iterator[Callable[..., Any]]:
    for path in SOURCES.rglob("*.py"):
        if f"from {checking.__name__} import" not in path.read_text():
            continue
        module = import_module(".".join(path.relative_to(SOURCES).with_suffix("").parts))
        for owner in (module, *filter(inspect.isclass, vars(module).values())):
            for member in vars(owner).values():
                layer = member
                while hasattr(layer, "__wrapped__"):
                    if inspect.isfunction(layer) and inspect.getfile(layer) == checking.__file__:
                        yield layer
                    layer = layer.__wrapped__


def test_every_checked_function_has_only_annotations_that_can_be_checked() -> None:
    functions = set(checked_functions())
    assert len(functions) > 100
    for function in functions:
        checking._Signature(function)


@pytest.mark.parametrize(
    "annotation",
    [
        "list[float]",
        Mapping[str, "int"],
        list[float],
        dict[str, int] | None,
        Literal["a"],
        TypeVar("Item"),
        Any | None,
        Annotated[int, "positive"],
        Annotated[str, Between(0, 1)],
        inspect.Parameter.empty,
    ],
    ids=repr,
)
def test_an_annotation_that_cannot_be_checked_is_a_fault_of_the_program(annotation: object) -> None:
    def function(value: object) -> None:
        pytest.fail(f"it ran with {value}")

    function.__annotations__["value"] = annotation
    with pytest.raises(LedgerError, match=r"INTERNAL.*cannot be checked"):
        checked(function)(["x"])


def test_arbitrary_keywords_are_a_fault_of_the_program() -> None:
    def function(**values: int) -> None:
        pytest.fail(f"it ran with {values}")

    with pytest.raises(LedgerError, match=r"INTERNAL.*cannot be checked"):
        checked(function)(value=1)


def test_a_static_method_is_checked_like_any_other() -> None:
    @checked_methods
    class Pump:
        @staticmethod
        def double(flow: float) -> float:
            return 2 * flow

    assert Pump().double(1.5) == 3
    with pytest.raises(LedgerError, match="flow must be a number, not a bool"):
        Pump.double(flow=True)

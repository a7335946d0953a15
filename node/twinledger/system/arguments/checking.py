"""Decorators that refuse a wrong argument before the function runs."""

import functools
import inspect
from collections.abc import Callable
from typing import Any, cast

from twinledger.core.ledger.errors import LedgerError, invariant
from twinledger.system.arguments.forks import forked, is_forked, refuse_if_forked
from twinledger.system.arguments.forms import Check, MismatchError, check_of


def checked[**Parameters, Result](
    function: Callable[Parameters, Result],
) -> Callable[Parameters, Result]:
    """Decorates a function so that it checks its arguments against their annotations.

    A missing or unknown argument remains Python's own TypeError. Every public call of the SDK
    passes here, so this is also where a forked process is refused anything that it would wait for.

    Raises:
        LedgerError: BAD_REQUEST, or BAD_VALUE for a time without a time zone. It names the function
            and the argument.
    """
    # Built at the first call, because most programs call few functions and imports cost time.
    signature = functools.cache(lambda: _Signature(function))

    def call(*args: Any, **kwargs: Any) -> Any:
        result = function(*signature().check(args, kwargs), **kwargs)
        if is_forked() and inspect.isasyncgen(result):
            raise forked()
        return result

    async def call_when_awaited(*args: Any, **kwargs: Any) -> Any:
        refuse_if_forked()
        running: Any = function(*signature().check(args, kwargs), **kwargs)
        return await running

    wrapper = call_when_awaited if inspect.iscoroutinefunction(function) else call
    return cast("Callable[Parameters, Result]", functools.wraps(function)(wrapper))


def unchecked[**Parameters, Result](
    function: Callable[Parameters, Result],
) -> Callable[Parameters, Result]:
    """Returns a `checked` function without its checks, for a caller that has made the same ones."""
    return cast("Callable[Parameters, Result]", inspect.unwrap(function))


def checked_methods[Class: type](owner: Class) -> Class:
    """Decorates a class so that all its public methods are `checked`."""
    for name, member in list(vars(owner).items()):
        if name.startswith("_"):
            continue
        if isinstance(member, classmethod | staticmethod):
            setattr(owner, name, type(member)(checked(member.__func__)))
        elif inspect.isfunction(member):
            setattr(owner, name, checked(member))
    return owner


def checked_fields[Class: type](record: Class) -> Class:
    """Decorates a dataclass that callers build themselves, so that its constructor is `checked`."""
    setattr(record, "__init__", checked(vars(record)["__init__"]))  # noqa: B010 - mypy forbids `=`
    return record


def signature_of(function: Callable[..., Any]) -> inspect.Signature:
    """Returns a signature with real types, also where text names a deferred module's class."""
    signature = inspect.signature(function)
    has_text = any(
        isinstance(parameter.annotation, str) for parameter in signature.parameters.values()
    )
    return inspect.signature(function, eval_str=True) if has_text else signature


class _Signature:
    """The checks of one function's parameters."""

    def __init__(self, function: Callable[..., Any]) -> None:
        self._function = function.__qualname__.removesuffix(".__init__")
        self._positional: list[tuple[str, Check]] = []
        self._variadic: tuple[str, Check] | None = None
        self._by_name: dict[str, Check] = {}
        for name, parameter in signature_of(function).parameters.items():
            if parameter.kind is parameter.VAR_KEYWORD:
                invariant(parameter.annotation is Any, f"**{name} cannot be checked")
                continue  # the function checks these itself
            check = check_of(Any if name in ("self", "cls") else parameter.annotation)
            if parameter.kind is parameter.VAR_POSITIONAL:
                self._variadic = (name, check)
                continue
            self._by_name[name] = check
            if parameter.kind is not parameter.KEYWORD_ONLY:
                self._positional.append((name, check))

    def check(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> list[Any]:
        """Returns the checked `args`, and replaces the values of `kwargs` with checked ones."""
        values = list(args)
        name = ""
        named = len(self._positional)
        try:
            for position, value in enumerate(args):
                if position < named:
                    name, check = self._positional[position]
                elif self._variadic:
                    name, check = f"{self._variadic[0]}[{position - named}]", self._variadic[1]
                else:
                    break
                values[position] = check(value)
            for name, value in kwargs.items():
                if name in self._by_name:
                    kwargs[name] = self._by_name[name](value)
        except MismatchError as mismatch:
            detail = f"{self._function}: {name}{mismatch.rest}"
            if name == "changes" and isinstance(value, dict) and "set" in self._by_name:
                detail += "; pass the values as set={...}"  # a newcomer's most likely mistake
            raise LedgerError(mismatch.code, detail) from None
        return values

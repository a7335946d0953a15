"""Runs a route's queries as its principal, and declares the parameters that routes share."""

import re
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from inspect import Parameter, Signature
from typing import Annotated, Any, Concatenate, Final

from fastapi import Depends, Path, Query, Request
from fastapi.dependencies.models import Dependant
from starlette.requests import ClientDisconnect

from twinledger.core.inputs.times import block_time
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_path, escape_twin_id
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.untrusted import excerpt
from twinledger.mirror.past import jobs
from twinledger.mirror.reading import chain
from twinledger.mirror.reading.filtering import filters
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN, Filter, time_of
from twinledger.mirror.reading.mirror import Mirror
from twinledger.mirror.reading.view import View
from twinledger.portal.web.principals import identity_of, mirror_of

_TIME: Final = "ISO 8601 with a zone, microseconds since 1970, or such as `now-2h`."
_NOT_CONDITIONS: Final = frozenset(
    {"at", "time", "from", "to", "every", "sort", "columns", "limit", "after", "format", "proof"}
    | {"offset", "page", "order", "prefix", "downstream", "upstream", "names", "max_depth"}
)
"""Parameters of other routes and interfaces. As conditions they would silently match no twin."""
_COARSE_TIME: Final = re.compile(r"[0-9]{10}|[0-9]{13}")
"""Seconds or milliseconds of this century, which as microseconds lie in early 1970."""
_COMPACT_DATE: Final = re.compile(r"20[1-9][0-9]((0[1-9]|1[0-2])[0-3][0-9]([0-9]{4}|[0-9]{6})?)?")
"""A year, or a date without hyphens, which as microseconds lies in 1970 too."""


@dataclass(frozen=True, slots=True)
class ApiRequest:
    """One request to the API.

    Attributes:
        request: The request.
        where: The filter in its parameters, if the route takes one.
        pinned: The microseconds of parameters such as ``from=now-1h``, for later pages.
        must_be_whole: As in `View`.
    """

    request: Request
    where: Filter = EVERY_TWIN
    pinned: Mapping[str, int] = field(default_factory=dict)
    must_be_whole: bool = False

    @property
    def mirror(self) -> Mirror:
        """The mirror that answers."""
        return mirror_of(self.request)

    @property
    def identity(self) -> IdentityName:
        """The identity whose policies decide. Raises once the principal's login has ended."""
        return identity_of(self.request)

    async def ask[**Arguments, Answer](
        self,
        query: Callable[Concatenate[View, Arguments], Answer],
        /,
        *args: Arguments.args,
        **kwargs: Arguments.kwargs,
    ) -> Answer:
        """Returns ``query(view, *args, **kwargs)`` for the newest height."""
        return await self.ask_at(None, query, *args, **kwargs)

    async def ask_at[**Arguments, Answer](
        self,
        at: str | None,
        query: Callable[Concatenate[View, Arguments], Answer],
        /,
        *args: Arguments.args,
        **kwargs: Arguments.kwargs,
    ) -> Answer:
        """Like `ask`, for the height or time in the request's parameter `at`."""

        def answer(view: View) -> Answer:
            return query(replace(view, must_be_whole=self.must_be_whole), *args, **kwargs)

        return await self.mirror.ask_at(self.identity, await self.height(at), answer)

    async def height(self, at: str | None) -> int | None:
        """Returns the height that the request's parameter `at` names, if there is one."""
        number = time_of("at", at)
        if at is None or number is None or at.removeprefix("-").isdecimal():
            return number
        return await self.mirror.ask(self.identity, chain.height_at, block_time(at, number))


def media_type_of(request: Request) -> str:
    """Returns a request's Content-Type without its parameters."""
    return request.headers.get("content-type", "").partition(";")[0].strip().lower()


async def read_body(request: Request, bytes_max: Mapping[str, int]) -> tuple[str, bytes]:
    """Returns a request's media type and body; `bytes_max` has the limit of each allowed type."""
    media_type = media_type_of(request)
    if media_type not in bytes_max:
        raise LedgerError(Code.BAD_REQUEST, f"its Content-Type must be {' or '.join(bytes_max)}")
    content = bytearray()
    most = bytes_max[media_type]
    async for part in request.stream():
        content += part
        if len(content) > most:
            raise LedgerError(Code.TOO_LARGE, f"a body of this type has at most {most} bytes")
    return media_type, bytes(content)


async def _api_request(request: Request) -> AsyncIterator[ApiRequest]:
    # A misspelt parameter must not be ignored: the answer would be to another query.
    for name, _ in _undeclared(request):
        raise LedgerError(Code.BAD_REQUEST, _unknown(request, name))
    _check_times(request)
    with jobs.watched(partial(_require_connected, request)):
        yield ApiRequest(request)


async def _require_connected(request: Request, _stage: jobs.Stage) -> None:
    """Ends a job whose client has left; the server would let the route run on."""
    if await request.is_disconnected():
        raise ClientDisconnect


async def _filtering(request: Request) -> ApiRequest:
    pairs = _undeclared(request)
    for name, _ in pairs:
        if name in _NOT_CONDITIONS:
            detail = (
                f"{_unknown(request, name)}, and the filters id, model, owner, custodian and"
                f" retired; write {name}.eq to test a value of that name"
            )
            raise LedgerError(Code.BAD_REQUEST, detail)
    _check_times(request)
    return ApiRequest(request, filters.parse(pairs))


def _unknown(request: Request, name: str) -> str:
    known = ", ".join(_declared(request.scope["route"].dependant)) or "none"
    return f"no parameter {excerpt(name)} here; there is {known}"


def _check_times(request: Request) -> None:
    """Refuses times that are valid, but would give an empty answer to another query."""
    parameters = request.query_params
    for name in ("from", "to", "time", "since", "until"):
        if _COARSE_TIME.fullmatch(text := parameters.get(name, "")):
            detail = f"{name}: {text} lies in 1970; in microseconds write {text.ljust(16, '0')}"
            raise LedgerError(Code.BAD_REQUEST, detail)
        if _COMPACT_DATE.fullmatch(text):
            detail = f"{name}: as microseconds {text} lies in 1970; write it like 2027-03-01T00:00Z"
            raise LedgerError(Code.BAD_REQUEST, detail)
    if "tz" not in _declared(request.scope["route"].dependant):  # else the route reads them in it
        from_us, to_us = (time_of(name, parameters.get(name)) for name in ("from", "to"))
        if from_us is not None and to_us is not None and from_us > to_us:
            raise LedgerError(Code.BAD_REQUEST, "from is later than to")


def _undeclared(request: Request) -> list[tuple[str, str]]:
    declared = set(_declared(request.scope["route"].dependant))
    return [
        (name, value) for name, value in request.query_params.multi_items() if name not in declared
    ]


def _declared(dependant: Dependant) -> Iterator[str]:
    yield from (parameter.alias for parameter in dependant.query_params)
    for dependency in dependant.dependencies:
        yield from _declared(dependency)


Asker = Annotated[ApiRequest, Depends(_api_request)]
"""For a route that refuses parameters that it does not declare."""
FilteringAsker = Annotated[ApiRequest, Depends(_filtering)]
"""For a route that reads them as a filter on twins; give it `FILTERS` as `openapi_extra`."""


def _filter(name: str, description: str, schema: dict[str, Any]) -> dict[str, Any]:
    return {"name": name, "in": "query", "description": description, "schema": schema}


FILTERS: Final = {
    "parameters": [
        _filter(
            "model",
            "Only twins of this model or label.",
            {"type": "string"},
        ),
        _filter(
            "subtypes",
            "With `model`: also its subtypes and later versions.",
            {"type": "boolean"},
        ),
        _filter(
            "owner",
            "Only twins that this member owns today, also in a question about a past period.",
            {"type": "string"},
        ),
        _filter(
            "custodian",
            "Only twins that this member has today. If twins have a value called `custodian`, it"
            f" tests that; `{filters.CUSTODIAN}` never does.",
            {"type": "string"},
        ),
        _filter("id", "Only twins whose id or own name contains this text.", {"type": "string"}),
        _filter(filters.NAME, "Only twins whose own name contains this text.", {"type": "string"}),
        _filter(
            filters.SEARCH,
            "Only twins with this text in their own name or in a property.",
            {"type": "string"},
        ),
        _filter("retired", "Only retired twins, or only others.", {"type": "boolean"}),
        _filter(
            "conditions",
            "Any other parameter tests a value: `PATH=VALUE` or `PATH.OPERATOR=VALUE`, such as"
            f" `pressure.gt=5`. The operators are {', '.join(filters.Operator)}. A path is a"
            " reported property, or else the last sample of a series; `reported/`, `desired/` or"
            " `telemetry/` before it says which. It also reaches the fields of objects and the"
            " members of lists. A value is a number, with or without a unit, a time, a text, `true`"
            " or `false`; `in` takes several, between commas.",
            {"type": "object", "additionalProperties": {"type": "string"}},
        )
        | {"style": "form", "explode": True, "example": {"pressure.gt": "5"}},
    ]
}


def escaping(escape: Callable[[str], str], name: str, parameter: Any, kind: object = str) -> Any:
    """Returns the dependency on a parameter that takes own names; it gives the ledger's form.

    `parameter` is the `Path` or `Query`, with its default, and `kind` is its type.
    """

    async def convert(**arguments: str | list[str] | None) -> object:
        given = arguments[name]
        return [*map(escape, given)] if isinstance(given, list) else given and escape(given)

    declared = Parameter(name, Parameter.KEYWORD_ONLY, default=parameter, annotation=kind)
    convert.__signature__ = Signature([declared])  # type: ignore[attr-defined]
    return Depends(convert)


_TWIN: Final = Path(
    description="The twin's id or own name, with `/` as `%2F`.", examples=["pump-7"]
)
_PATH: Final = Path(
    description="The path of a property, or the name of a series.", examples=["flow"]
)
TwinId = Annotated[str, escaping(escape_twin_id, "twin", _TWIN)]
ValuePath = Annotated[str, escaping(escape_path, "path", _PATH)]
At = Annotated[
    str | None,
    Query(description="Read the ledger as it was at a height (a bare number) or a block time."),
]
Time = Annotated[
    str | None,
    Query(
        description="Read the values that held at this time, by the devices' clocks where they were"
        f" stated. {_TIME}"
    ),
]
From = Annotated[
    str | None,
    Query(alias="from", description=f"The beginning. {_TIME}", examples=["2027-03-01T00:00Z"]),
]
To = Annotated[
    str | None, Query(description="The end, which is excluded.", examples=["2027-03-02T00:00Z"])
]
Since = Annotated[
    str,
    Query(
        description="The beginning, by the readings' own times and not by when they were recorded."
        f" {_TIME}",
        examples=["2025-01-01T00:00Z"],
    ),
]
Until = Annotated[str | None, Query(description="The end by the same clock, which is excluded.")]
AllColumns = Annotated[
    bool, Query(description="Add to a file the columns that it leaves out by default.")
]
After = Annotated[str | None, Query(description="Where to continue; `next` has it filled in.")]
Partial = Annotated[
    bool,
    Query(
        alias="partial",
        description="Answer although a segment of a private series has not arrived, the mirror"
        " lacks blocks of the period, or a figure lacks samples that are erased, expired or for"
        " other readers. `gaps` and `warnings` then say what is left out.",
    ),
]
Limit = Annotated[int, Query(ge=1, description="The most entries.")]
HeldBy = Annotated[
    str | None,
    Query(description="Count only the times in which this member had each twin in its custody."),
]
OwnedBy = Annotated[
    str | None, Query(description="Count only the times in which this member owned each twin.")
]
GroupBy = Annotated[
    str | None,
    Query(
        description="`custodian` or `owner`: add `members`, with the figures of each one's times."
    ),
]

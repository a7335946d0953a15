"""Makes a route of a function that handles a plain write, and describes it in OpenAPI."""

import re
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import nullcontext
from http import HTTPStatus
from typing import Any, Final, TypeAlias

from fastapi import APIRouter, Request, Response
from fastapi.responses import JSONResponse
from fastapi.routing import APIRoute

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal.api.dependencies import media_type_of
from twinledger.portal.api.responses import BYTES, JSON
from twinledger.portal.api.schemas import Schema, schema_of
from twinledger.portal.api.submitting import Rejection
from twinledger.portal.api.writing import bodies
from twinledger.portal.api.writing.answers import UnknownOutcome, Written, failure
from twinledger.portal.api.writing.requests import IDEMPOTENCY_KEY, IF_MATCH, KEY, Write
from twinledger.portal.web.errors import ErrorBody, body_of
from twinledger.portal.web.principals import mirror_of, signing_of

Handler: TypeAlias = Callable[[Write, Any], Awaitable[Response]]


class _PlainRoute(APIRoute):
    """A route whose function takes the request, and needs no dependency to be solved."""

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        return self.endpoint


router: Final = APIRouter(tags=["Writing"], route_class=_PlainRoute)

MERGE_PATCH: Final = "application/merge-patch+json"
JSON_BYTES_MAX: Final = 1 << 20
_OF_FORMS: Final = ("application/x-www-form-urlencoded", "multipart/form-data")
_TEXT: Final = {"type": "string"}
_SUBJECTS: Final = {"type": "array", "items": _TEXT}
_OPTIONS: Final[dict[str, tuple[Schema, str]]] = {
    IDEMPOTENCY_KEY: (
        _TEXT | {"pattern": f"^{KEY.pattern}$"},
        "A random text. For 7 days, repeating the request with it gives the first answer again.",
    ),
    IF_MATCH: (_TEXT, 'The twin\'s `ETag`, such as `"7"`. At any other version nothing changes.'),
    "dry_run": ({"type": "boolean", "default": False}, "Only check it, and list its differences."),
    "wait": (
        _TEXT | {"enum": ["certified", "committed"], "default": "certified"},
        "Answer when this mirror shows the write (`certified`), or once it is in a block.",
    ),
    "observed_at": (_TEXT, "When it was observed: ISO 8601 with a zone, or such as `now-2h`."),
    "readers": (
        _SUBJECTS,
        "Keep it private, for your member and these subjects, such as `member:maker`.",
    ),
    "keep": (_TEXT, "Keep the samples private, and destroy them after such as `30d` or `10y`."),
    "copies": (
        {"type": "integer"},
        "How many members' nodes must have private samples; 2 if not given.",
    ),
    "ignore_rules": (
        {"type": "boolean", "default": False},
        "Go on although a rule reads a series that is or becomes private, and will not see it.",
    ),
    "public": (
        {"type": "boolean", "default": False},
        (
            "Show it to every member for ever, though it is new on a twin that has private data, or"
            " is a sample with the name of a private property."
        ),
    ),
    "allow_commands": (
        {"type": "boolean", "default": False},
        "Go on even if old samples make a rule send a command or set a desired value, today.",
    ),
    "allow_implausible": (
        {"type": "boolean", "default": False},
        "Record a time in 1970, or a latitude or longitude that is out of range.",
    ),
    "ask": (
        _TEXT,
        "Only ask for the approval of those whose signatures it needs, for this reason.",
    ),
    "approvers": (_SUBJECTS, "With `ask`: the subjects that must all approve instead."),
}
_MEANINGS_OF_OK: Final = {
    HTTPStatus.OK: "It took effect.",
    HTTPStatus.CREATED: "A dry run.",
    HTTPStatus.ACCEPTED: "A dry run, or it needed no approval and took effect.",
}
_IN_PATH: Final = {
    "twin": ("The twin's id or own name, with `/` as `%2F`.", "pump-7"),
    "path": ("The name of the series.", "flow"),
    "name": ("Its name.", "feeds"),
    "target": ("The other twin's id or own name.", "tank-1"),
    "member": ("The member that added it.", "utility"),
    "number": ("Its number.", 1),
}


def write_route(
    request_line: str,
    body: Any = None,
    example: object = None,
    *,
    options: Sequence[str] = (),
    status: HTTPStatus = HTTPStatus.OK,
) -> Callable[[Handler], Handler]:
    """Returns the decorator of a route.

    Args:
        request_line: Its method and path.
        body: The type that `bodies.parse` makes of its body; `bytes` for a file; None for no body.
        example: An example of its body.
        options: Its keys of `_OPTIONS`, apart from those that every write has.
        status: Its status of success.
    """
    method, path = request_line.split()
    accepted = (*options, *(["approvers"] if "ask" in options else []), "dry_run", "wait")
    media_types = (MERGE_PATCH, JSON) if method == "PATCH" else (JSON,)

    def declare(handle: Handler) -> Handler:
        async def endpoint(request: Request) -> Response:
            write = Write(request, *signing_of(request))
            try:
                write.check(accepted)
                return await _receive(write, handle, body, media_types)
            except LedgerError as error:
                return failure(write, error)

        extra = {"parameters": _parameters(path, (*accepted, IDEMPOTENCY_KEY))}
        router.add_api_route(
            path,
            endpoint,
            methods=[method],
            name=handle.__name__,
            description=handle.__doc__,
            response_class=Response,
            responses=_responses(options, status),
            openapi_extra=extra | _request_body(body, example, media_types),
        )
        return handle

    return declare


async def _receive(
    write: Write, handle: Handler, body: Any, media_types: Sequence[str]
) -> Response:
    request = write.request
    is_file = body is bytes
    given = write.media_type = media_type_of(request)
    if given in _OF_FORMS if is_file else body and given not in media_types:
        wanted = "the file's own type, and its body the file" if is_file else media_types[0]
        error = LedgerError(Code.BAD_REQUEST, f"its Content-Type must be {wanted}")
        return JSONResponse(body_of(error), HTTPStatus.UNSUPPORTED_MEDIA_TYPE)
    mirror = mirror_of(request)
    identity = write.actor.identity
    with await mirror.submissions.take(identity) if is_file else nullcontext():
        content = bytearray()
        async for part in request.stream():  # the guard limits a file
            content += part
            if content and body is None:
                raise LedgerError(Code.BAD_REQUEST, "this route takes no body")
            if len(content) > JSON_BYTES_MAX and not is_file:
                raise LedgerError(Code.TOO_LARGE, f"its JSON has at most {JSON_BYTES_MAX} bytes")
        write.raw = bytes(content)
        await write.read_if_match(mirror)
        if body is None or is_file:
            return await handle(write, write.raw)
    with await mirror.large_writes.take(identity) if write.is_large else nullcontext():
        return await handle(write, await write.built(bodies.parse, body, write.raw))


def _parameters(path: str, options: Sequence[str]) -> list[Schema]:
    parameters: list[Schema] = []
    for name in re.findall(r"\{(\w+)", path):
        text, example = _IN_PATH[name]
        schema = {"type": "integer", "minimum": 1} if name == "number" else _TEXT
        parameters.append(
            {"name": name, "in": "path", "required": True, "description": text}
            | {"schema": {**schema, "examples": [example]}}
        )
    for name in options:
        schema, text = _OPTIONS[name]
        position = "query" if name.islower() else "header"
        parameters.append({"name": name, "in": position, "description": text, "schema": schema})
    return parameters


def _request_body(body: Any, example: object, media_types: Sequence[str]) -> Schema:
    if body is None:
        return {}
    if body is bytes:
        text = "The file, of at most 4 MiB. Content-Type names its type."
        content = {BYTES: {"schema": {"type": "string", "format": "binary"}}}
        return {"requestBody": {"description": text, "required": True, "content": content}}
    media = {"schema": bodies.schema_of_body(body), "example": example}
    described = dict.fromkeys(media_types, media)
    return {"requestBody": {"description": "", "required": True, "content": described}}


def _responses(options: Sequence[str], success: HTTPStatus) -> dict[int | str, Schema]:
    refusal = Rejection | ErrorBody
    rows: dict[HTTPStatus, tuple[str, Any]] = {
        HTTPStatus.OK: (_MEANINGS_OF_OK[success], Written),
        HTTPStatus.CONFLICT: ("It had no effect. In a block, it has a `receipt`.", refusal),
        HTTPStatus.UNPROCESSABLE_ENTITY: ("The key was used for another request.", ErrorBody),
        HTTPStatus.GATEWAY_TIMEOUT: ("It may take effect.", UnknownOutcome | ErrorBody),
    }
    if success is HTTPStatus.CREATED:
        rows[HTTPStatus.CREATED] = "It took effect; see `Location`.", Written
    if "ask" in options or success is HTTPStatus.ACCEPTED:
        rows[HTTPStatus.ACCEPTED] = "The approval at `Location` was asked for.", Written
    if IF_MATCH in options:
        rows[HTTPStatus.PRECONDITION_FAILED] = "The twin has another version.", refusal
    return {
        status.value: {"description": text, "content": {JSON: {"schema": schema_of(kind)}}}
        for status, (text, kind) in sorted(rows.items())
    }

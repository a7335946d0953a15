"""All routes of the API in one router, with its description for programs and for people."""

from functools import cache
from http import HTTPStatus
from typing import Any, Final

from fastapi import APIRouter, Request, Response
from fastapi.openapi.utils import get_openapi
from fastapi.responses import HTMLResponse, JSONResponse

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.read_token import MIRROR_METHOD
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.twins.records import Origin
from twinledger.mirror.reading.answers import Bucket, Chart, ListedTwin, Sample, Value
from twinledger.portal.api import (
    alarms,
    chain,
    consortium,
    contents,
    events,
    graphs,
    predictions,
    rules,
    series,
    submitting,
    twins,
)
from twinledger.portal.api.page import page
from twinledger.portal.api.responses import JSON
from twinledger.portal.api.schemas import DEFINITIONS, schema_of
from twinledger.portal.api.writing import routes as writing
from twinledger.portal.web.errors import ErrorBody, body_of
from twinledger.portal.web.public_url import prefix_of
from twinledger.portal.web.settings import API_PREFIX

router: Final = APIRouter(prefix=API_PREFIX, generate_unique_id_function=lambda route: route.name)

_ROUTERS: Final = (
    writing.router,
    twins.router,
    contents.router,
    series.router,
    graphs.router,
    chain.router,
    submitting.router,
    events.router,
    rules.router,
    alarms.router,
    rules.trial_router,
    predictions.router,
    consortium.router,
)
for _part in _ROUTERS:
    router.include_router(_part)

_INTRODUCTION: Final = """\
One member's copy of a ledger of digital twins. Every answer comes from certified blocks, and has
only what the policies let your identity read.

Times are microseconds since 1970, in fields that end in `_us`. Hashes and ids are hex. Integers
have 64 bits. A list has `items`, its `height`, and in `next` the address of the following page at
that same height. `format=csv` or `format=parquet` sends a whole list as a file.

`proof=true` adds a verified proof to a single answer. `format=proof` sends it as a file that
`twinledger verify` checks offline.

A mirror that signs takes the plain writes below, as your identity. Any mirror takes a transaction
that you have signed.
"""
_INVALID: Final = str(HTTPStatus.UNPROCESSABLE_ENTITY.value)
_ERRORS: Final = {
    HTTPStatus.BAD_REQUEST: (Code.BAD_REQUEST, "The request is not valid."),
    HTTPStatus.UNAUTHORIZED: (Code.LOGIN_REQUIRED, "The login is missing, wrong or revoked."),
    HTTPStatus.FORBIDDEN: (Code.ACCESS_DENIED, "Your identity may not have this."),
    HTTPStatus.NOT_FOUND: (Code.TWIN_NOT_FOUND, "It does not exist, or is hidden from you."),
    HTTPStatus.GONE: (Code.PRUNED, "The mirror or its node no longer has data that old."),
    HTTPStatus.TOO_MANY_REQUESTS: (Code.RATE_LIMITED, "Wait as the header Retry-After says."),
    HTTPStatus.SERVICE_UNAVAILABLE: (Code.MIRROR_NOT_READY, "Try the same request again later."),
}
_SECURITY: Final = {
    "login": {
        "type": "http",
        "scheme": "basic",
        "description": "A login of `twinledger mirror login`.",
    },
    "token": {
        "type": "http",
        "scheme": "bearer",
        "description": "An application's token of `twinledger mirror token`; or, only to read, a"
        f" signed read token for the method {MIRROR_METHOD}, in base64url.",
    },
}

_TIME_US: Final = 1_803_888_000_000_000
_AUTHORS: Final = (IdentityName("utility/gateway-1"),)
_ORIGIN: Final = Origin(TransactionId(bytes(range(32))), _AUTHORS, None, _TIME_US, 108, 0)
_FLOW: Final = Value("reported/flow", 12.5, _TIME_US, 3, _ORIGIN, "litrePerSecond", "Flow")
_BUCKET: Final = Bucket(_TIME_US, _TIME_US + 300_000_000, 2, 12.0, 13.0, 25.0, 12.5)
_EXAMPLES: Final = (
    _FLOW,
    ListedTwin("pump-7", "dtmi:maker:Pump;1", "utility", 3, retired=False, values={"flow": _FLOW}),
    Sample(_TIME_US, 12.5, 3, _AUTHORS),
    Chart("pump-7", "telemetry/flow", "litrePerSecond", 300_000_000, (_BUCKET,), 108),
)


@router.get("/openapi.json", include_in_schema=False)
def get_description(request: Request) -> Response:
    """Answers with the OpenAPI description."""
    prefix = prefix_of(request)
    return JSONResponse(document() | ({"servers": [{"url": prefix}]} if prefix else {}))


@router.get("", include_in_schema=False)
@router.get("/", include_in_schema=False)
def get_page(request: Request) -> Response:
    """Answers with the description for people."""
    return HTMLResponse(page(document(), prefix_of(request)))


@cache
def document() -> dict[str, Any]:
    """Returns the OpenAPI description: that of the routes, with what they all have in common."""
    description = get_openapi(
        title="twinledger mirror", version="1", description=_INTRODUCTION, routes=router.routes
    )
    errors = {str(status.value): _error(*row) for status, row in _ERRORS.items()}
    errors["default"] = _error(Code.INTERNAL, "Any other error.")
    for operations in description["paths"].values():
        for operation in operations.values():
            # FastAPI's own answer to invalid parameters is replaced by `web.errors`.
            if "Validation" in str(operation["responses"].get(_INVALID)):
                del operation["responses"][_INVALID]
            operation["responses"] = {
                status: {"$ref": f"#/components/responses/{status}"} for status in errors
            } | operation["responses"]
    schemas = description["components"]["schemas"] | DEFINITIONS
    for example in _EXAMPLES:
        name = type(example).__name__
        schemas[name] = schemas[name] | {"examples": [to_json(example)]}
    description["components"] = {
        "schemas": {name: schemas[name] for name in sorted(schemas) if "Validation" not in name},
        "responses": errors,
        "securitySchemes": _SECURITY,
    }
    return description | {"security": [*({name: []} for name in _SECURITY), {}]}


def _error(code: Code, text: str) -> dict[str, Any]:
    content = {"schema": schema_of(ErrorBody), "example": body_of(LedgerError(code))}
    return {"description": text, "content": {JSON: content}}

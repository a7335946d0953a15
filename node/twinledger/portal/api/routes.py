"""All routes of the API in one router, with its description for programs and for people."""

from functools import cache
from typing import Any, Final

from fastapi import APIRouter, Request, Response
from fastapi.responses import HTMLResponse, JSONResponse

from twinledger.portal.api import (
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
from twinledger.portal.api.description import description
from twinledger.portal.api.page import page
from twinledger.portal.api.writing import routes as writing
from twinledger.portal.web.public_url import prefix_of
from twinledger.portal.web.settings import API_PREFIX

router: Final = APIRouter(prefix=API_PREFIX, generate_unique_id_function=lambda route: route.name)

for _part in (
    *(writing, twins, contents, series, graphs, chain, submitting, events),
    *(rules, predictions, consortium),
):
    router.include_router(_part.router)


@cache
def document() -> dict[str, Any]:
    """Returns the OpenAPI description."""
    return description(router.routes)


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

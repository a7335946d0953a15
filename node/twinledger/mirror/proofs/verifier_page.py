"""Serves the HTML verifier. Strangers may ask for it, so every answer is made only once."""

import gzip
import re
from functools import cache
from hashlib import sha256
from http import HTTPStatus
from typing import Final, NamedTuple

from starlette.datastructures import Headers
from starlette.responses import HTMLResponse, Response

from twinledger.files import html_verifier

PATH: Final = f"/{html_verifier.FILE_NAME}"
_ACCEPTS_GZIP: Final = re.compile(r"\bgzip\b(?!\s*;\s*q=0(\.0*)?\s*(,|$))", re.IGNORECASE)


class _Page(NamedTuple):
    plain: bytes
    compressed: bytes
    tag: str
    policy: str


@cache
def _page() -> _Page:
    plain = html_verifier.read()
    own_policy = plain.partition(b'"Content-Security-Policy" content="')[2].partition(b'"')[0]
    return _Page(
        plain,
        gzip.compress(plain, mtime=0),
        tag=f'W/"{sha256(plain).hexdigest()}"',
        policy=f"{own_policy.decode()}; frame-ancestors 'none'",
    )


def policy() -> str:
    """Returns its Content-Security-Policy, which lets only its own script run and send nothing."""
    return _page().policy


def response(request_headers: Headers) -> Response:
    """Returns the file, or only that the browser's copy is current."""
    page = _page()
    headers = {"ETag": page.tag, "Cache-Control": "no-cache", "Vary": "Accept-Encoding"}
    if page.tag in request_headers.get("if-none-match", ""):
        return Response(status_code=HTTPStatus.NOT_MODIFIED, headers=headers)
    if _ACCEPTS_GZIP.search(request_headers.get("accept-encoding", "")):
        return HTMLResponse(page.compressed, headers=headers | {"Content-Encoding": "gzip"})
    return HTMLResponse(page.plain, headers=headers)

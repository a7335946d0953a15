"""Serves the HTML verifier. Strangers may ask for it, so every answer is made only once."""

from functools import cache
from typing import Final

from starlette.datastructures import Headers
from starlette.responses import Response

from twinledger.portal.web.bodies import HTML, Body
from twinledger.system.files import html_verifier

PATH: Final = f"/{html_verifier.FILE_NAME}"


@cache
def _body() -> Body:
    return Body.of(HTML, html_verifier.read())


@cache
def policy() -> str:
    """Returns its Content-Security-Policy, which lets only its own script run and send nothing."""
    own = _body().plain.partition(b'"Content-Security-Policy" content="')[2].partition(b'"')[0]
    return f"{own.decode()}; frame-ancestors 'none'"


def response(request_headers: Headers) -> Response:
    """Returns the file, or only that the browser's copy is current."""
    return _body().cacheable_response(request_headers, {})

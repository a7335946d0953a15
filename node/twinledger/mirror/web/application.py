"""Makes the web application, to which the other parts add their routes."""

from typing import Any, Final

from fastapi import FastAPI

from twinledger.ledger.read_token import MIRROR_METHOD
from twinledger.mirror.reading.mirror import Mirror
from twinledger.mirror.web.errors import answer_errors
from twinledger.mirror.web.guard import Guard
from twinledger.mirror.web.settings import Settings

OPENAPI_PATH: Final = "/api/v1/openapi.json"
_SCHEMES: Final = {
    "login": {"type": "http", "scheme": "basic", "description": "A login of this mirror."},
    "token": {
        "type": "http",
        "scheme": "bearer",
        "description": f"A signed read token for the method {MIRROR_METHOD}, in base64url.",
    },
}


class _Application(FastAPI):
    """Describes the guard in OpenAPI, since no route mentions it."""

    demands_login = False

    def openapi(self) -> dict[str, Any]:
        description = super().openapi()
        if self.demands_login:
            description.setdefault("components", {})["securitySchemes"] = _SCHEMES
            description["security"] = [{name: []} for name in _SCHEMES]
        return description


def create(mirror: Mirror, settings: Settings) -> FastAPI:
    """Returns an application in which every route, also one added later, is behind the guard."""
    # FastAPI's own pages of documentation load their scripts from the internet.
    app = _Application(
        title="twinledger mirror",
        version="1",
        openapi_url=OPENAPI_PATH,
        docs_url=None,
        redoc_url=None,
        redirect_slashes=False,
    )
    app.demands_login = settings.demands_login
    answer_errors(app)
    app.add_middleware(Guard, mirror=mirror, settings=settings)
    return app

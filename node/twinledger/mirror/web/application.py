"""Makes the web application, to which the other parts add their routes."""

from fastapi import FastAPI

from twinledger.mirror.reading.mirror import Mirror
from twinledger.mirror.web.errors import answer_errors
from twinledger.mirror.web.guard import Guard
from twinledger.mirror.web.settings import Settings


def create(mirror: Mirror, settings: Settings) -> FastAPI:
    """Returns an application in which every route, also one added later, is behind the guard."""
    # FastAPI's own pages of documentation load their scripts from the internet.
    app = FastAPI(
        title="twinledger mirror",
        version="1",
        openapi_url=None,
        docs_url=None,
        redoc_url=None,
        redirect_slashes=False,
    )
    answer_errors(app)
    app.add_middleware(Guard, mirror=mirror, settings=settings)
    return app

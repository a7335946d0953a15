"""The one route below /tiles/, for identities that may read every block."""

from typing import Final

from fastapi import APIRouter, Request, Response

from twinledger.ledger.errors import Code, LedgerError
from twinledger.mirror.reading.view import View
from twinledger.mirror.tiles.answers import Answer, answer
from twinledger.mirror.web.visitors import identity_of, mirror_of

router: Final = APIRouter(prefix="/tiles", include_in_schema=False)


@router.api_route("/{path:path}", methods=["GET", "HEAD"])
async def tile(request: Request, path: str) -> Response:
    """Returns the checkpoint or a tile. The caller may cache it, but a shared cache must not."""
    result = await mirror_of(request).ask(identity_of(request), _permitted, path)
    caching = "private, max-age=31536000, immutable" if result.immutable else "private, no-cache"
    headers = {"Cache-Control": caching, "Content-Type": result.media_type}
    return Response(result.content, headers=headers)


def _permitted(view: View, path: str) -> Answer:
    if not view.visibility.whole:
        raise LedgerError(Code.ACCESS_DENIED, "it is for admins and auditors")
    return answer(view.connection, path)

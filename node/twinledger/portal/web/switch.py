"""Lets the owner of a devnet act as any of its identities."""

from http import HTTPStatus
from typing import Final
from urllib.parse import parse_qsl

from fastapi import APIRouter, Request
from starlette.responses import RedirectResponse, Response

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt
from twinledger.portal.web.admission import CHOICE_COOKIE
from twinledger.portal.web.entrance import own_target, set_cookie
from twinledger.portal.web.principals import choices_of

router: Final = APIRouter(include_in_schema=False)


@router.post("/switch")
async def switch(request: Request) -> Response:
    """Takes a form with `identity` and `next`, and remembers the choice in the browser."""
    fields = dict(parse_qsl((await request.body()).decode(errors="replace")))
    if (identity := fields.get("identity", "")) not in choices_of(request):
        raise LedgerError(Code.BAD_REQUEST, f"you cannot switch to {excerpt(identity)} here")
    response = RedirectResponse(own_target(fields.get("next", "")), HTTPStatus.SEE_OTHER)
    set_cookie(request, response, CHOICE_COOKIE, identity)
    return response

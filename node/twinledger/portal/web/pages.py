"""Ties each of NiceGUI's pages to the principal who opened it, and bounds their number.

NiceGUI keeps a page in the server's memory, and lets any socket that names the page's id receive
its content and press its buttons. An id is in URLs, and so in the logs of proxies.
"""

import inspect
from collections.abc import Awaitable, Callable
from functools import cache
from typing import Any, Final

from nicegui import Client, core
from starlette.requests import HTTPConnection
from starlette.types import Scope

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal.web.principals import Principal, principal_in
from twinledger.portal.web.public_url import prefix_of

SOCKET_PATH: Final = "/_nicegui_ws/"
PAGES_OF_AN_ACCOUNT_MAX: Final = 64
_PREFIX_HEADER: Final = b"x-forwarded-prefix"


def require_own_socket(request: HTTPConnection, principal: Principal) -> None:
    """Raises ACCESS_DENIED if a request joins the socket, or the page, of somebody else."""
    if not request.scope["path"].startswith(SOCKET_PATH):
        return
    sockets = map(core.sio.environ.get, request.query_params.getlist("sid"))
    pages = map(Client.instances.get, request.query_params.getlist("client_id"))
    owners = [principal_in(socket["asgi.scope"]) for socket in sockets if socket is not None]
    owners += [_owner(page) for page in pages if page is not None]
    if any(owner != principal for owner in owners):
        raise LedgerError(Code.ACCESS_DENIED, "the page belongs to another session")


def tell_prefix(request: HTTPConnection) -> None:
    """Sets the header that NiceGUI puts in front of its scripts' addresses. No client may."""
    headers = [(name, value) for name, value in request.scope["headers"] if name != _PREFIX_HEADER]
    request.scope["headers"] = [*headers, (_PREFIX_HEADER, prefix_of(request).encode())]


@cache
def guard_messages() -> None:
    """Makes NiceGUI ignore a message about another principal's page. Once a process is enough."""
    handlers = core.sio.handlers["/"]
    for event in handlers.keys() - {"connect", "disconnect", "log"}:
        handlers[event] = _for_own_pages(handlers[event])
    del handlers["log"]  # with it a browser writes whatever it likes into the mirror's log
    for logger in (core.sio.logger, core.sio.eio.logger):
        logger.handlers.clear()  # they print a user's text as it is, past the program's own log


def is_page(scope: Scope) -> bool:
    """Returns whether NiceGUI has made a page for a request."""
    return "nicegui_page_path" in scope


def drop_surplus(scope: Scope, principal: Principal) -> None:
    """After a request that made a page, deletes its account's pages beyond the limit.

    The oldest go first, and those that no browser has open before any other.
    """
    if not is_page(scope):
        return
    owned = [(page, _owner(page)) for page in Client.instances.values()]
    pages = [page for page, owner in owned if owner and owner.account == principal.account]
    pages.sort(key=lambda page: (page.has_socket_connection, page.created))
    for page in pages[:-PAGES_OF_AN_ACCOUNT_MAX]:
        # A closed page has a task that would delete it again, and fail.
        for task in page._delete_tasks.values():  # noqa: SLF001 - NiceGUI's version is pinned
            task.cancel()
        page.delete()


def _for_own_pages(handler: Callable[[str, Any], Any]) -> Callable[[str, Any], Awaitable[Any]]:
    async def guarded(socket_id: str, message: Any = None) -> Any:
        page_id = message.get("client_id") if isinstance(message, dict) else None
        page = Client.instances.get(page_id) if isinstance(page_id, str) else None
        environ = core.sio.get_environ(socket_id)
        if page is None or environ is None or _owner(page) != principal_in(environ["asgi.scope"]):
            return False
        result = handler(socket_id, message)
        return await result if inspect.isawaitable(result) else result

    return guarded


def _owner(page: Client) -> Principal | None:
    try:
        return principal_in(page.request.scope)
    except RuntimeError:  # NiceGUI made it for itself, without a request
        return None

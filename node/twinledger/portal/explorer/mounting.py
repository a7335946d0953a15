"""Lists the explorer's pages, and puts NiceGUI into the mirror's web application."""

from typing import Final

from fastapi import FastAPI, Request
from nicegui import core, run, ui
from starlette.routing import Match, Mount
from starlette.types import Scope

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal.explorer import frame
from twinledger.portal.explorer.editing import creating, importing
from twinledger.portal.explorer.frame import Page
from twinledger.portal.explorer.pages import (
    chain,
    compare,
    episodes,
    graph,
    members,
    models,
    overview,
    rules,
    search,
    twin,
    twins,
)
from twinledger.portal.explorer.pages import map as map_page
from twinledger.portal.explorer.pages.acting import alarms, approvals, inbox, scan
from twinledger.portal.explorer.visit import Visit

_RESPONSE_S: Final = 60.0
_RECONNECT_S: Final = 15.0
_ICON: Final = (
    '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 32 32" fill="none" stroke-width="3">'
    '<rect x="3" y="3" width="17" height="17" rx="4" stroke="#17211e"/>'
    '<rect x="12" y="12" width="17" height="17" rx="4" stroke="#0f766e"/></svg>'
)


async def _no_such_page(_visit: Visit) -> None:
    raise LedgerError(Code.URL_NOT_FOUND)


PAGES: Final = (
    Page("/", "Overview", overview.show),
    Page("/inbox", "Inbox", inbox.show),
    Page(scan.PATH, "Inbox", scan.show),
    Page("/search", "", search.show),
    Page("/twins", "Twins", twins.show),
    Page("/twins/{twin}", "Twins", twin.show),
    Page(creating.PATH, "Twins", creating.show),
    Page(importing.PATH, "Twins", importing.show),
    Page("/compare", "Compare", compare.show),
    Page("/map", "Map", map_page.show),
    Page("/graph", "Graph", graph.show),
    Page("/models", "Models", models.show_models),
    Page("/models/{model}", "Models", models.show_model),
    Page("/rules", "Rules", rules.show_rules),
    Page("/rules/{member}/{rule}", "Rules", rules.show_rule),
    Page("/rules/{member}/{rule}/episodes", "Rules", episodes.show),
    Page("/alarms", "Alarms", alarms.show),
    Page("/approvals", "Approvals", approvals.show_approvals),
    Page("/approvals/{approval}", "Approvals", approvals.show_approval),
    Page("/blocks", "Blocks", chain.show_blocks),
    Page("/blocks/{height}", "Blocks", chain.show_block),
    Page("/transactions/{transaction}", "Blocks", chain.show_transaction),
    Page("/members", "Members", members.show_members),
    Page("/proposals", "Votes", members.show_proposals),
    Page("/proposals/{proposal}", "Votes", members.show_proposal),
    Page("/{_rest:path}", "", _no_such_page),
)


class _ForBrowsers(Mount):
    """Leaves wrong addresses and methods of programs to the application, which answers in JSON."""

    def matches(self, scope: Scope) -> tuple[Match, Scope]:
        path = scope["path"]
        is_page = scope.get("method") == "GET" and not path.startswith(
            ("/aas/", "/api/", "/tiles/")
        )
        if is_page or path.startswith("/_nicegui"):
            return super().matches(scope)
        return Match.NONE, {}


def mount(app: FastAPI) -> None:
    """Adds the explorer to an application, after all its other routes.

    NiceGUI is one object in a process, so only one such application may run at a time.
    """
    core.app.middleware_stack = None  # otherwise an application after the first could not be made
    core.app.user_middleware.clear()
    # No page needs NiceGUI's pool of processes, which starts a child that outlives a killed mirror.
    run.setup = lambda: None
    for page in PAGES:
        _register(page)
    ui.run_with(
        app,
        title="twinledger",
        favicon=_ICON,
        language="en-US",
        tailwind=False,
        binding_refresh_interval=None,
        reconnect_timeout=_RECONNECT_S,
        message_history_length=100,
        gzip_middleware_factory=None,  # compressing would hold up the event loop
        show_welcome_message=False,
    )
    app.router.routes[-1] = _ForBrowsers("", core.app)


def _register(page: Page) -> None:
    @ui.page(page.path, response_timeout=_RESPONSE_S)
    async def build(request: Request) -> None:
        await frame.build(page, request)

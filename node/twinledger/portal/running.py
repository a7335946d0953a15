"""Puts a mirror together, and runs it until a signal stops it."""

import asyncio
import logging
import signal
from collections.abc import Callable, Coroutine, Sequence
from contextlib import AsyncExitStack
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Final, NoReturn
from urllib.parse import parse_qsl

from fastapi import FastAPI, Request
from fastapi.responses import PlainTextResponse
from starlette.responses import RedirectResponse, Response

from twinledger.bulk.temporary import delete_abandoned
from twinledger.core.ledger.deferred import import_deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.episodes.service import keep_episodes
from twinledger.mirror.following.follower import Follower
from twinledger.mirror.following.iceberg_tables import IcebergTables, LakeSettings
from twinledger.mirror.following.link import Source
from twinledger.mirror.following.measuring import keep_measuring
from twinledger.mirror.following.private_samples import PrivateSamples
from twinledger.mirror.following.progress import OutputReport
from twinledger.mirror.following.sql_retention import SqlRetention
from twinledger.mirror.following.status_file import StatusFile
from twinledger.mirror.past.replay.filling import GapFiller
from twinledger.mirror.reading.mirror import Mirror
from twinledger.mirror.triggers.sending import Triggers
from twinledger.portal import explorer, tiles
from twinledger.portal.aas import routes as aas
from twinledger.portal.access_log import AccessLog
from twinledger.portal.api import routes
from twinledger.portal.explorer.mounting import PAGES
from twinledger.portal.metrics import serving as metrics
from twinledger.portal.public.supervising import PublicServer
from twinledger.portal.request_log import RequestLog
from twinledger.portal.signing.keys import Keys
from twinledger.portal.signing.signer import Signer
from twinledger.portal.web import guard, server
from twinledger.portal.web.admission import CHOICE_COOKIE
from twinledger.portal.web.entrance import OPEN_REQUESTS, own_target, set_cookie
from twinledger.portal.web.principals import choices_of
from twinledger.portal.web.settings import Settings
from twinledger.portal.webhooks.dispatcher import Dispatcher
from twinledger.system.metrics import plain_http
from twinledger.system.rpc import cancel_and_wait

_REPORT_SECONDS: Final = 0.5
OWN_PATHS: Final = (
    "/aas",
    "/api",
    "/favicon.ico",
    "/metrics",
    "/readyz",
    "/switch",
    "/tiles",
    *(path for _, path in OPEN_REQUESTS),
    *(page.path for page in PAGES),
)
"""The beginnings of all paths. The sub-path behind a proxy must differ from them."""

_logger = logging.getLogger(__name__)


def whole_application(
    mirror: Mirror,
    settings: Settings,
    triggers: Triggers | None = None,
    signer: Signer | None = None,
    outputs: Callable[[], OutputReport] = OutputReport,
) -> FastAPI:
    """Returns the web application with every part."""
    app = guard.guarded_application(mirror, settings, signer)
    metrics.mount(app, mirror, lambda: triggers.report if triggers else None, outputs)
    app.add_middleware(RequestLog, settings=settings)

    @app.api_route("/readyz", methods=["GET", "HEAD"], include_in_schema=False)
    async def ready() -> PlainTextResponse:
        await mirror.require_ready()
        return PlainTextResponse("ok\n")

    app.include_router(routes.router)
    app.include_router(aas.router)
    app.include_router(tiles.router)
    app.add_api_route("/switch", _switch_identity, methods=["POST"], include_in_schema=False)
    explorer.mount(app)
    return app


async def run(
    source: Source,
    folder: Path,
    database_url: str,
    settings: Settings,
    on_serving: Callable[[str], None],
    probes: tuple[str, int] | None = None,
    *,
    sends_triggers: bool = True,
    copies_when_behind: bool = False,
    keys: Keys | None = None,
    webhooks_file: Path | None = None,
    access_file: Path | None = None,
    lake: LakeSettings | None = None,
    series_quota_bytes: int | None = None,
) -> None:
    """Runs a mirror until SIGTERM or SIGINT; `on_serving` receives its address.

    `probes` is the host and port at which it answers health probes without TLS or a login. With
    `keys` it signs, and with `access_file` it logs every access.

    Raises:
        LedgerError: it cannot start, and waiting would not help.
    """
    if settings.public_url:
        settings.public_url.require_unlike(OWN_PATHS)
    import_deferred()
    delete_abandoned()  # the uploads of a mirror that was killed
    stop = _stop_on_signals()
    async with AsyncExitStack() as stack:
        port = stack.enter_context(server.Port(settings))
        listener = probes and stack.enter_context(plain_http.listening_socket(*probes, "--probes"))
        url = str(settings.public_url or port.url)
        status = stack.enter_context(StatusFile(folder, url, source.identity.member))
        access = stack.enter_context(AccessLog(access_file)) if access_file else None
        mirror = await _open_mirror(stack, source, folder, database_url, copies_when_behind)
        triggers = Triggers(mirror.database, mirror.follower) if sends_triggers else None
        signer = Signer(mirror, keys, folder) if keys else None
        webhooks = Dispatcher(mirror, folder, webhooks_file, url)
        public = PublicServer(mirror, folder, database_url)
        outputs = partial(_report_outputs, webhooks, access, public)
        parts = [
            *_replica_tasks(mirror, folder, database_url, lake, series_quota_bytes),
            server.serve(whole_application(mirror, settings, triggers, signer, outputs), port),
            webhooks.run(),
            public.run(),
            _keep_reporting(status, mirror.follower, triggers, outputs),
            stop.wait(),
        ]
        if triggers:
            stack.callback(triggers.close)
            parts.append(triggers.run())
        if signer:
            stack.push_async_callback(signer.close)
            parts.append(signer.run())
        if listener:
            parts.append(plain_http.serve(listener, partial(_answer_probe, mirror)))
        await _run_until_one_ends(parts, partial(on_serving, port.url))
    _logger.info("stopped")


async def _open_mirror(
    stack: AsyncExitStack, source: Source, folder: Path, url: str, copies_when_behind: bool
) -> Mirror:
    database = Database.open(url)
    stack.callback(database.close)
    follower = Follower(database, source, folder, None if copies_when_behind else url)
    stack.push_async_callback(follower.close)
    await follower.open()
    mirror = Mirror(database, follower)
    stack.callback(mirror.close)
    return mirror


def _replica_tasks(
    mirror: Mirror, folder: Path, url: str, lake: LakeSettings | None, quota_bytes: int | None
) -> list[Coroutine[None, None, object]]:
    """Returns the parts that fill and measure the database and the lake."""
    database, follower = mirror.database, mirror.follower
    keep_us, every_seconds = (lake.sql_keep_us, lake.every_seconds) if lake else (None, 60)
    tasks: list[Coroutine[None, None, object]] = [
        follower.run(),
        GapFiller(database, url, follower.store, follower.tracker).run(),
        PrivateSamples(database, url, follower, quota_bytes).run(),
        keep_episodes(mirror, quota_bytes),
        SqlRetention(database, follower.store, follower.tracker, keep_us).run(every_seconds),
        keep_measuring(folder, database, follower.tracker),
    ]
    if lake:
        tasks.append(IcebergTables(database, url, follower, lake).run())
    return tasks


def _stop_on_signals() -> asyncio.Event:
    stop = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    return stop


async def _run_until_one_ends(
    parts: Sequence[Coroutine[None, None, object]], on_started: Callable[[], None]
) -> None:
    tasks = [asyncio.create_task(part) for part in parts]
    try:
        on_started()
        ended, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        await cancel_and_wait(*tasks)
    for task in ended:
        task.result()


async def _answer_probe(mirror: Mirror, path: str) -> plain_http.Answer:
    """Names only the code of an error, because its text may name the database."""
    if path not in ("/livez", "/readyz"):
        return plain_http.Answer(HTTPStatus.NOT_FOUND, b"This port has /livez and /readyz.\n")
    if path == "/readyz":
        try:
            await mirror.require_ready()
        except LedgerError as error:
            return plain_http.Answer(HTTPStatus.SERVICE_UNAVAILABLE, f"{error.code}\n".encode())
    return plain_http.Answer(HTTPStatus.OK, b"ok\n")


def _report_outputs(
    webhooks: Dispatcher, access: AccessLog | None, public: PublicServer
) -> OutputReport:
    lost, problem = (access.lost, access.problem) if access else (0, None)
    return OutputReport(
        webhooks.reports, webhooks.problem, lost, problem, public.url, public.problem
    )


async def _keep_reporting(
    status: StatusFile,
    follower: Follower,
    triggers: Triggers | None,
    outputs: Callable[[], OutputReport],
) -> NoReturn:
    has_warned = False
    while True:
        try:
            status.report(follower.progress, triggers.report if triggers else None, outputs())
        except LedgerError as error:
            if not has_warned:
                _logger.warning("cannot report the mirror's status: %s", error.summary)
            has_warned = True
        await asyncio.sleep(_REPORT_SECONDS)


async def _switch_identity(request: Request) -> Response:
    """Lets the owner of a devnet act as any of its identities. The browser keeps the choice."""
    fields = dict(parse_qsl((await request.body()).decode(errors="replace")))
    if (identity := fields.get("identity", "")) not in choices_of(request):
        raise LedgerError(Code.BAD_REQUEST, f"you cannot switch to {excerpt(identity)} here")
    response = RedirectResponse(own_target(fields.get("next", "")), HTTPStatus.SEE_OTHER)
    set_cookie(request, response, CHOICE_COOKIE, identity)
    return response

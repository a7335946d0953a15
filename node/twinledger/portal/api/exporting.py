"""Sends a list as a response: one page as JSON, or the whole list as CSV or Parquet.

An export reads page after page at the first one's height, so it holds no snapshot and no thread
while its client reads. It must never pass for complete when it is not. So if a later page fails,
the file ends in a form that parsers refuse, and the connection closes without HTTP's last chunk.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Annotated, Any, Final, Literal

from fastapi import Depends, Query, Response
from starlette.responses import StreamingResponse
from starlette.types import Receive, Scope, Send

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.concurrency_limiter import ConcurrencyLimiter
from twinledger.mirror.reading.paging import PAGE_MAX
from twinledger.portal.api.dependencies import After, ApiRequest
from twinledger.portal.api.responses import attachment, json_answer, page_answer, warnings_header
from twinledger.portal.api.tables import Column, Csv, Parquet

HEIGHT_HEADER: Final = "Twinledger-Height"
PAGE_DEFAULT: Final = 100
_WRITERS: Final[dict[str, Callable[[Sequence[Column]], Csv | Parquet]]] = {
    "csv": Csv,
    "parquet": Parquet,
}
_logger: Final = logging.getLogger(__name__)

Format = Annotated[
    Literal["json", "csv", "parquet"],
    Query(alias="format", description="`csv` and `parquet` send the whole list as one file."),
]
_ReadPage = Callable[[int, str | None], Awaitable[Page[Any]]]
"""A function that takes a limit and a cursor, and returns the next page."""


class InTurn(Response):
    """A long answer that is made only in its turn, and gives the turn back however it ends."""

    def __init__(
        self, turns: ConcurrencyLimiter, identity: str, begin: Callable[[], Awaitable[Response]]
    ) -> None:
        super().__init__()
        self._turns = turns
        self._identity = identity
        self._begin = begin

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Sends the answer. An error of `begin` is still reported with its own status."""
        with await self._turns.take(self._identity):
            await (await self._begin())(scope, receive, send)


@dataclass(frozen=True, slots=True)
class _ListOptions:
    """The format of a list, and the part of it that is wanted."""

    form: str
    limit: int | None
    after: str | None

    async def answer(
        self,
        api_request: ApiRequest,
        stem: str,
        columns: Sequence[Column],
        query: Callable[..., Page[Any]],
        at: str | None = None,
    ) -> Response:
        """Answers with the pages of ``query(view, limit=…, after=…)``; `stem` names a file."""

        async def read(limit: int, after: str | None) -> Page[Any]:
            height = None if after else at  # a cursor has its own height
            try:
                return await api_request.ask_at(height, query, limit=limit, after=after)
            except LedgerError as error:
                if error.code is not Code.ANSWER_TOO_LARGE or limit == 1:
                    raise
            return await read(max(1, limit // 8), after)  # a page of large values is shorter

        if self.form == "json":
            page = await read(self.limit or PAGE_DEFAULT, self.after)
            return await page_answer(api_request.request, page, api_request.pinned)
        return self._export(api_request, stem, columns, read)

    def _export(
        self, api_request: ApiRequest, stem: str, columns: Sequence[Column], read: _ReadPage
    ) -> Response:
        if api_request.request.scope["http_version"] == "1.0":
            detail = "with HTTP/1.0 a file that was cut off looks whole; use 1.1, also in a proxy"
            raise LedgerError(Code.BAD_REQUEST, detail)

        async def begin() -> Response:
            first = await read(min(self.limit or PAGE_MAX, PAGE_MAX), self.after)
            writer = await asyncio.to_thread(_WRITERS[self.form], columns)
            return _File(writer, self._pages(first, read), stem, first)

        return InTurn(api_request.mirror.exports, api_request.identity, begin)

    async def _pages(self, page: Page[Any], read: _ReadPage) -> AsyncIterator[Sequence[Any]]:
        count = 0
        while True:
            yield page.items
            count += len(page.items)
            left = PAGE_MAX if self.limit is None else self.limit - count
            if page.next is None or not left:
                return
            page = await read(min(left, PAGE_MAX), page.next)


async def _list_options(
    form: Format = "json",
    limit: Annotated[
        int | None,
        Query(
            ge=1,
            description=f"The most entries. In JSON {PAGE_DEFAULT} unless given, and at most"
            f" {PAGE_MAX:,}; in a file all unless given.",
        ),
    ] = None,
    after: After = None,
) -> _ListOptions:
    return _ListOptions(form, limit, after)


ListOptions = Annotated[_ListOptions, Depends(_list_options)]


async def whole_answer(
    form: str, content: Any, stem: str, columns: Sequence[Column], items: Sequence[Any]
) -> Response:
    """Answers with a record that has `height` and `warnings`, or with its list as a file."""
    if form == "json":
        return await json_answer(content)

    def write() -> Response:
        writer = _WRITERS[form](columns)
        headers = _headers(writer, stem, content)
        return Response(writer.write(items) + writer.finish(), 200, headers, writer.media_type)

    return await asyncio.to_thread(write)


def _headers(writer: Csv | Parquet, stem: str, answer: Any) -> dict[str, str]:
    named = attachment(f"{stem}-{answer.height}", writer.suffix)
    return named | {HEIGHT_HEADER: str(answer.height)} | warnings_header(answer.warnings)


class _File(StreamingResponse):
    """An export that is sent while it is read."""

    def __init__(
        self,
        writer: Csv | Parquet,
        pages: AsyncIterator[Sequence[Any]],
        stem: str,
        first: Page[Any],
    ) -> None:
        self._writer = writer
        super().__init__(self._parts(pages), 200, _headers(writer, stem, first), writer.media_type)

    async def _parts(self, pages: AsyncIterator[Sequence[Any]]) -> AsyncIterator[bytes]:
        async for items in pages:
            yield await asyncio.to_thread(self._writer.write, items)
        yield await asyncio.to_thread(self._writer.finish)

    async def stream_response(self, send: Send) -> None:
        try:
            await super().stream_response(send)
        except LedgerError as error:
            _logger.warning("an export is incomplete: %s", error.summary)
            ending = self._writer.abandon(error.summary)
            await send({"type": "http.response.body", "body": ending, "more_body": True})

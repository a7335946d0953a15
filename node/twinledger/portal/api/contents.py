"""Routes for private values and files: one with its value, a file's bytes, and the holders.

Whoever attached a file chose its type, and may be hostile. So only pictures and PDFs are sent under
their own type; a browser saves anything else, and never runs it as a page of the mirror.
"""

import logging
import re
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from http import HTTPStatus
from typing import Annotated, Final
from urllib.parse import quote

from fastapi import APIRouter, Path, Query, Response
from starlette.datastructures import Headers
from starlette.responses import StreamingResponse
from starlette.types import Receive, Scope, Send

from twinledger.client import HolderStatus
from twinledger.core.ledger.content.header import CHUNK_BYTES
from twinledger.core.ledger.content.reference import FILE, content_path
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_path
from twinledger.mirror.reading import contents
from twinledger.mirror.reading.contents import ContentDetail
from twinledger.portal.api.dependencies import Asker, TwinId, escaping
from twinledger.portal.api.exporting import InTurn
from twinledger.portal.api.responses import BYTES, describe, json_answer
from twinledger.portal.web.errors import body_of
from twinledger.portal.web.headers import PDF, PICTURES
from twinledger.portal.web.server import hang_up

router: Final = APIRouter(tags=["Private values and files"])

_logger: Final = logging.getLogger(__name__)
_RANGE: Final = re.compile(r"bytes=([0-9]{0,19})-([0-9]{0,19})")

ContentPath = Annotated[
    str,
    escaping(
        escape_path,
        "path",
        Path(
            description="`reported/PATH`, `desired/PATH` or `file/NAME`.",
            examples=["reported/price"],
        ),
    ),
]
Version = Annotated[
    int | None, Query(description="The twin's version that put it; by default the newest.")
]


@router.get("/twins/{twin}/contents/{path:path}", **describe(ContentDetail))
async def get_content(
    asker: Asker, twin: TwinId, path: ContentPath, version: Version = None
) -> Response:
    """Returns the record of a private value or file; for a reader, with its value or size."""
    record = await asker.ask(contents.get, twin, content_path(path), version)
    (detail,) = await contents.open_all(asker.mirror, asker.identity, [record])
    return await json_answer(detail)


@router.get("/twins/{twin}/holders/{path:path}", **describe(list[HolderStatus]))
async def list_holders(asker: Asker, twin: TwinId, path: ContentPath) -> Response:
    """Returns which members hold a private value or file, and which have destroyed it."""
    holders = await contents.holders(asker.mirror, asker.identity, twin, content_path(path))
    return await json_answer(holders)


@router.get(
    "/twins/{twin}/files/{name:path}",
    response_class=Response,
    responses={
        200: {"description": "The file.", "content": {"*/*": {}}},
        206: {"description": "The part that `Range` asks for.", "content": {"*/*": {}}},
    },
)
async def get_file(
    asker: Asker,
    twin: TwinId,
    name: Annotated[
        str,
        escaping(
            escape_path, "name", Path(description="Its name in the twin.", examples=["manual.pdf"])
        ),
    ],
    version: Version = None,
) -> Response:
    """Returns a file's bytes, each checked against the ledger before it is sent.

    If a check fails or your right ends meanwhile, the answer stops short of its Content-Length.
    To continue, send one `Range`, and the `ETag` as `If-Range`.
    """
    record = await asker.ask(contents.get, twin, content_path(f"{FILE}/{name}"), version)

    async def begin() -> Response:
        detail = await contents.open_one(asker.mirror, asker.identity, record)
        span = _span(asker.request.headers, detail)
        if span is not None and not span:
            error = LedgerError(Code.BAD_REQUEST, "no byte of the file lies in the Range")
            answer = await json_answer(body_of(error), HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE)
            answer.headers["Content-Range"] = f"bytes */{detail.size}"
            return answer
        first_chunk = span.start // CHUNK_BYTES if span else 0
        chunks = contents.chunks(asker.mirror, asker.identity, record.reference, first_chunk)
        return _Download(detail, chunks, span)

    return InTurn(asker.mirror.downloads, asker.identity, begin)


def _entity_tag(detail: ContentDetail) -> str:
    return f'"{detail.record.commitment.hex()}"'


def _span(headers: Headers, detail: ContentDetail) -> range | None:
    """Returns the bytes that a request's one Range names (RFC 9110); None to send the file."""
    match = _RANGE.fullmatch(headers.get("range", ""))
    tag = _entity_tag(detail)
    if match is None or headers.get("if-range", tag) != tag:
        return None
    first, last = match.groups()
    if not first:
        return range(max(0, detail.size - int(last)), detail.size) if last else None
    return range(int(first), min(detail.size, int(last) + 1) if last else detail.size)


class _Download(Response):
    """A file, or a span of it, that is sent while the node delivers it."""

    def __init__(
        self, detail: ContentDetail, chunks: AsyncGenerator[bytes], span: range | None
    ) -> None:
        super().__init__(status_code=HTTPStatus.PARTIAL_CONTENT if span else HTTPStatus.OK)
        self._detail = detail
        self._chunks = chunks
        self._span = span or range(detail.size)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async with aclosing(self._chunks):
            first = await anext(self._chunks, b"")  # until here an error still has its own status
            answer = StreamingResponse(self._all(first), self.status_code, self._description())
            try:
                await answer(scope, receive, send)
            except LedgerError as error:
                _logger.warning("a download is incomplete: %s", error.code)
                hang_up(scope)

    async def _all(self, first: bytes) -> AsyncIterator[bytes]:
        part = first[self._span.start % CHUNK_BYTES :]
        left = len(self._span)
        while part:
            yield part[:left]
            left -= len(part)
            part = await anext(self._chunks, b"") if left > 0 else b""

    def _description(self) -> dict[str, str]:
        detail, span = self._detail, self._span
        inline = detail.media_type in (*PICTURES, PDF)
        # The name in the twin, which everybody saw, and not the one that only the author knew.
        name = quote(detail.record.path.rpartition("/")[2])
        headers = {
            "Accept-Ranges": "bytes",
            "ETag": _entity_tag(detail),
            "Content-Type": detail.media_type if inline else BYTES,
            "Content-Length": str(len(span)),
            "Content-Disposition": f'{"inline" if inline else "attachment"}; filename="{name}"',
        }
        if self.status_code == HTTPStatus.PARTIAL_CONTENT:
            headers["Content-Range"] = f"bytes {span.start}-{span.stop - 1}/{detail.size}"
        return headers

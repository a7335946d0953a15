"""A field for one file, which the page fetches from its browser in parts.

The parts travel over the page's own socket, each when it is asked for. So an upload needs no route
and no larger limit in the guard, and only the principal who opened the page can send it.
"""

import base64
import copy
import re
import time
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from twinledger.core.ledger.content.header import NAME_BYTES_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal.explorer import elements
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.web.principals import principal_of, signing_of

PHOTO_BYTES_MAX: Final = 25_000_000
BYTES_OF_AN_ACCOUNT_MAX: Final = 128_000_000
BYTES_MAX: Final = 384_000_000
"""The most that all pages hold together."""
_SMALL_PART_BYTES: Final = 128 << 10
"""On a slow line a larger part would hold up the socket's heartbeat."""
_LARGE_PART_BYTES: Final = 512 << 10
_QUICK_BYTES_PER_S: Final = 250_000
_PART_S: Final = 30.0
_CAMERA_S: Final = 300.0
"""A phone suspends the page while its camera is open. The page is kept for so long."""
_NOT_IN_NAMES: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]")
_MEDIA_TYPE: Final = re.compile(r"[a-z0-9][a-z0-9.+-]{0,40}/[a-z0-9][a-z0-9.+-]{0,80}")
_CHOSEN: Final = """(() => {
    const input = getHtmlElement(%d), file = input?.files[0];
    if (!file) return null;
    input.beingSent = file;
    file.serial ??= Math.random();
    return [file.serial, file.name.toWellFormed?.() ?? file.name, file.type, file.size];
})()"""
_PART: Final = """new Promise((resolve) => {
    const reader = new FileReader();
    reader.onloadend = () => resolve(reader.result?.split(",").pop());
    reader.readAsDataURL(getHtmlElement(%d).beingSent.slice(%d, %d));
}).catch(() => null)"""

_held: Final[dict[tuple[str, str], tuple[str, int]]] = {}
"""The account and the bytes of each upload, by its page and the label of its field."""


@dataclass(frozen=True, slots=True)
class Upload:
    """A file. Its name has no folder; its media type is the browser's guess, or empty."""

    name: str
    media_type: str
    content: bytes = field(repr=False)


class FileField:
    """A labelled field for a file. On a phone it offers the camera if `accept` allows pictures."""

    def __init__(
        self,
        visit: Visit,
        label: str,
        *,
        accept: str | None = None,
        bytes_max: int = PHOTO_BYTES_MAX,
        required: bool = False,
    ) -> None:
        self._visit, self._bytes_max = visit, bytes_max
        with elements.line(classes="field"):
            with Tag("label", "field"):
                elements.text(label, "note")
                self._input = Tag("input", type="file", accept=accept, required=required)
            self._status = Tag("div", "note", role="status")
        self._input.on("click", self._outlast_camera, [])
        self._client = self._input.client
        self._key = self._client.id, label
        self._last: tuple[object, Upload] | None = None
        self._is_reading = False
        self._client.on_delete(partial(_release, self._key))

    async def read(self) -> Upload | None:
        """Returns the file that is chosen now, or None. Call it while the field is on the page.

        Raises:
            LedgerError: FILE_TOO_LARGE, OVERLOADED, BAD_REQUEST, REQUEST_TIMEOUT; as `signing_of`.
        """
        signing_of(self._visit.request)[1].check()
        if self._is_reading:
            raise LedgerError(Code.BAD_REQUEST, "the file is still being uploaded")
        self._is_reading = True
        try:
            return await self._read()
        except BaseException:
            self.release()
            raise
        finally:
            self._is_reading = False
            self._status.write("")

    def release(self) -> None:
        """Frees the file's memory before the page ends. Call it once the file has been used."""
        self._last = None
        _release(self._key)

    async def finish(self, _result: object) -> None:
        """Closes its form after a success, as `confirm` would, and frees the file."""
        self.release()
        self._visit.overlay.clear()
        await self._visit.refresh()

    async def _read(self) -> Upload | None:
        match await self._ask(_CHOSEN % self._input.id):
            case [serial, str(name), str(media_type), int(size)] if size >= 0:
                if self._last is None or self._last[0] != serial:
                    self.release()
                    self._reserve(size)
                    known_type = media_type if _MEDIA_TYPE.fullmatch(media_type) else ""
                    upload = Upload(plain_name(name), known_type, await self._content(size))
                    self._last = serial, upload
                else:  # a browser refuses to read a file that was edited after it was chosen
                    await self._content(min(size, 1))
                return self._last[1]
            case _:
                self.release()
                return None

    def _reserve(self, size: int) -> None:
        account = principal_of(self._visit.request).account
        if size > self._bytes_max:
            detail = f"it has more than {self._bytes_max / 1e6:.3g} MB"
            raise LedgerError(Code.FILE_TOO_LARGE, detail)
        own = sum(held_bytes for holder, held_bytes in _held.values() if holder == account)
        total = sum(held_bytes for _, held_bytes in _held.values())
        if own + size > BYTES_OF_AN_ACCOUNT_MAX or total + size > BYTES_MAX:
            detail = "the mirror holds too many uploads; close other pages that have one"
            raise LedgerError(Code.OVERLOADED, detail)
        _held[self._key] = account, size

    async def _content(self, size: int) -> bytes:
        parts = []
        start = 0
        step = _SMALL_PART_BYTES
        while start < size:
            self._status.write(f"Uploading… {start * 10 // size * 10} %")
            end = min(start + step, size)
            began_s = time.monotonic()
            answer = await self._ask(_PART % (self._input.id, start, end))
            try:
                part = base64.b64decode(answer, validate=True)
            except TypeError, ValueError:
                part = b""
            if len(part) != end - start:
                detail = "the browser cannot read the file, which may have changed; choose it again"
                raise LedgerError(Code.BAD_REQUEST, detail)
            parts.append(part)
            is_quick = time.monotonic() - began_s < step / _QUICK_BYTES_PER_S
            start = end
            step = _LARGE_PART_BYTES if is_quick else _SMALL_PART_BYTES
        return b"".join(parts)

    async def _ask(self, script: str) -> Any:
        try:
            return await self._client.run_javascript(script, timeout=_PART_S)
        except TimeoutError:
            raise LedgerError(Code.REQUEST_TIMEOUT, "the browser did not send the file") from None

    def _outlast_camera(self) -> None:
        self._client.page = copy.copy(self._client.page)  # other visits share the original
        self._client.page.reconnect_timeout = _CAMERA_S


def plain_name(name: str) -> str:
    """Returns a browser's name for a file without folders and control codes, and short enough."""
    last = _NOT_IN_NAMES.sub("", re.split(r"[/\\]", name)[-1]).strip()
    short = last.encode()[-NAME_BYTES_MAX:].decode(errors="ignore")
    return short if short.strip(".") else "file"


def _release(key: tuple[str, str]) -> None:
    _held.pop(key, None)

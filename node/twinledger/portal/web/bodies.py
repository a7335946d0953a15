"""Responses that need no login and may be fetched often, each compressed and hashed only once."""

import gzip
import re
from collections.abc import Mapping
from dataclasses import dataclass
from hashlib import sha256
from http import HTTPStatus
from typing import Final, Self

from starlette.datastructures import Headers
from starlette.responses import Response

HTML: Final = "text/html; charset=utf-8"
_TAG: Final = re.compile(r'(?:W/)?"([!#-~]*)"')
_TAGS: Final = re.compile(rf"[ \t,]*{_TAG.pattern}(?:[ \t]*,[ \t,]*{_TAG.pattern})*[ \t,]*")
_CODING: Final = re.compile(r"(--?(gzip|br|zstd|deflate)){1,3}$")


@dataclass(frozen=True, slots=True)
class Body:
    """The bytes of an answer, the same compressed, and their ETag."""

    media_type: str
    plain: bytes
    compressed: bytes
    tag: str

    @classmethod
    def of(cls, media_type: str, plain: bytes) -> Self:
        """Prepares an answer."""
        compressed = gzip.compress(plain, 6, mtime=0)
        return cls(media_type, plain, compressed, f'W/"{sha256(plain).hexdigest()}"')

    def response(self, request: Headers, headers: Mapping[str, str], status: int = 200) -> Response:
        """Returns the bytes, compressed if the request allows it."""
        headers = {"Vary": "Accept-Encoding", **headers}
        if weight(request.get("accept-encoding", ""), "gzip"):
            headers["Content-Encoding"] = "gzip"
            return Response(self.compressed, status, headers, self.media_type)
        return Response(self.plain, status, headers, self.media_type)

    def cacheable_response(self, request: Headers, headers: Mapping[str, str]) -> Response:
        """Returns the bytes for a browser to keep, or only that its copy is current."""
        headers = {"Vary": "Accept-Encoding", **headers}
        headers |= {"ETag": self.tag, "Cache-Control": "no-cache"}
        cached = ",".join(request.getlist("if-none-match"))
        if cached == "*" or {*entity_tags(cached)} & {*entity_tags(self.tag)}:
            return Response(None, HTTPStatus.NOT_MODIFIED, headers)
        return self.response(request, headers)


def entity_tags(header: str) -> list[str]:
    """Returns the tags in If-Match or If-None-Match, without quotes; none if it is malformed.

    A proxy that compresses an answer marks its tag: nginx as weak, Apache with a suffix such as
    `-gzip`. These marks are taken off, because our tags name the content in any coding.
    """
    tags = _TAG.findall(header) if _TAGS.fullmatch(header) else []
    return [_CODING.sub("", tag) for tag in tags]


def weight(header: str, wanted: str) -> float:
    """Returns the weight that an Accept header gives exactly this name; 0 if it lacks it."""
    for entry in header[:1000].lower().replace(" ", "").split(","):
        if entry.partition(";")[0] == wanted:
            try:
                return float(entry.partition(";q=")[2] or 1)
            except ValueError:
                break
    return 0

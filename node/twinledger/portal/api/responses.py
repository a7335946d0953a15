"""Makes the answers of routes, and says in each route's description what they look like."""

import asyncio
import json
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from http import HTTPStatus
from typing import Annotated, Any, Final, Literal

from fastapi import Depends, Query, Request, Response

from twinledger.client import Proof
from twinledger.core.ledger.json_form import to_json
from twinledger.mirror.reading.answers import Page
from twinledger.portal.api.schemas import Schema, schema_of
from twinledger.portal.api.tables import Csv, Parquet
from twinledger.portal.web.headers import file_name
from twinledger.portal.web.origins import is_encrypted
from twinledger.portal.web.public_url import url_of

JSON: Final = "application/json"
BYTES: Final = "application/octet-stream"
WARNINGS_HEADER: Final = "Twinledger-Warnings"
_WARNINGS_LENGTH_MAX: Final = 2_000
"""Proxies commonly allow 4 KiB for all headers of an answer."""


@dataclass(frozen=True, slots=True)
class CheckedProof:
    """A proof that the mirror has verified. It has every field of `twinledger verify --json`.

    Attributes:
        summary: What it proves, in plain sentences, the main one first.
        not_proven: What a reader might wrongly take to be proven.
        kind: The kind of its claim.
        chain_id: The ledger. To trust nobody, compare it with the id that the members gave you.
        height: The block that the claim is about.
        facts: The proven data.
        bundle: The file for `twinledger verify`. `format=proof` sends it alone.
    """

    summary: tuple[str, ...]
    not_proven: tuple[str, ...]
    kind: str
    chain_id: bytes
    height: int
    facts: dict[str, Any]
    bundle: bytes


def describe(
    result: Any, *, proof: bool = False, files: bool = False, media: tuple[str, ...] = ()
) -> dict[str, Any]:
    """Returns the arguments of a route's decorator that describe its answer.

    Args:
        result: The type whose JSON form the route returns.
        proof: Whether it takes `ProofOptions`.
        files: Whether it also sends CSV and Parquet.
        media: Its other media types.
    """
    schema: Schema = schema_of(result)
    if proof:
        schema = {"allOf": [schema], "properties": {"proof": schema_of(CheckedProof)}}
        media = (*media, BYTES)
    if files:
        media = (*media, Csv.media_type.partition(";")[0], Parquet.media_type)
    content: dict[str, dict[str, Any]] = {JSON: {"schema": schema}} | {name: {} for name in media}
    return {
        "response_class": Response,
        "responses": {HTTPStatus.OK.value: {"description": "The answer.", "content": content}},
    }


def json_text(content: Any) -> str:
    """Returns records as one line of JSON."""
    return json.dumps(to_json(content), allow_nan=False, separators=(",", ":"))


async def json_answer(content: Any, status: int = HTTPStatus.OK) -> Response:
    """Returns an answer in JSON. A thread writes it, as the event loop also follows the node."""
    return Response(await asyncio.to_thread(json_text, content) + "\n", status, media_type=JSON)


async def page_answer(
    request: Request, page: Page[Any], pinned: Mapping[str, int] | None = None
) -> Response:
    """Returns a page, with the address of the next one in `next` and in the header Link.

    In that address, `pinned` replaces the parameters of the request.
    """
    if page.next is None:
        return await json_answer(page)
    url = url_of(request).include_query_params(**(pinned or {}), after=page.next)
    url = url.remove_query_params("at")
    following = str(url.replace(scheme="https") if is_encrypted(request) else url)
    response = await json_answer(replace(page, next=following))
    response.headers["Link"] = f'<{following}>; rel="next"'
    return response


def warnings_header(warnings: Sequence[str]) -> dict[str, str]:
    """Returns the header for an answer whose body has no room for warnings: a list in JSON."""
    kept = list(warnings)
    rest = list[str]()
    while len(json.dumps(kept)) > _WARNINGS_LENGTH_MAX:
        kept = kept[:-1]
        rest = ["There are more warnings; ask for JSON to read them."]
    return {WARNINGS_HEADER: json.dumps(kept + rest)} if warnings else {}


def entity_tag(version: int) -> str:
    """Returns the ETag of a twin, which a write may send back as If-Match."""
    return f'"{version}"'


def attachment(stem: str, suffix: str) -> dict[str, str]:
    """Returns the header that makes a browser save an answer as a file."""
    return {"Content-Disposition": f'attachment; filename="{file_name(stem, suffix)}"'}


@dataclass(frozen=True, slots=True)
class _ProofOptions:
    """Whether a single answer comes with its proof, or as the proof's file alone."""

    wanted: bool
    as_file: bool

    async def answer(
        self, content: Any, stem: str, prove: Callable[[], Awaitable[Proof]]
    ) -> Response:
        """Returns the answer in the form that was asked for; `stem` begins the name of the file."""
        return await self.proven(content, stem, await prove() if self.wanted else None)

    async def proven(self, content: Any, stem: str, proof: Proof | None) -> Response:
        """Like `answer`, for a route that has fetched the proof itself if it was `wanted`."""
        if proof is None:
            return await json_answer(content)
        if self.as_file:
            return Response(proof.raw, headers=attachment(stem, "proof"), media_type=BYTES)

        def with_proof() -> Any:
            return to_json(content) | {"proof": proof.proven.as_json() | {"bundle": proof.raw}}

        return await json_answer(await asyncio.to_thread(with_proof))


async def _proof_options(
    proof: Annotated[bool, Query(description="Add the verified proof of the answer.")] = False,
    form: Annotated[
        Literal["json", "proof"],
        Query(alias="format", description="`proof` sends the file for `twinledger verify` alone."),
    ] = "json",
) -> _ProofOptions:
    return _ProofOptions(proof or form == "proof", form == "proof")


ProofOptions = Annotated[_ProofOptions, Depends(_proof_options)]

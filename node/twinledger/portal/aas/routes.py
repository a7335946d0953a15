"""Reads the address and the parameters of a request, and asks the query that they mean.

The API has some sixty addresses that differ only in their beginning and their end. So one route
takes them all, and `_query` is their table.
"""

import json
import re
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any, Final

from fastapi import APIRouter, Request, Response

from twinledger.core.ledger import json_form
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt
from twinledger.mirror.reading.view import View
from twinledger.portal import access_log
from twinledger.portal.aas import repository
from twinledger.portal.aas.forms import Content, Form
from twinledger.portal.aas.identifiers import Json, decoded, twins_in
from twinledger.portal.aas.repository import Address, Window
from twinledger.portal.aas.shells import SUB_PATH
from twinledger.portal.api.contents import get_file
from twinledger.portal.api.dependencies import ApiRequest
from twinledger.portal.api.responses import JSON
from twinledger.portal.web.public_url import prefix_of
from twinledger.portal.web.settings import AAS_PREFIX

router: Final = APIRouter(prefix=f"{AAS_PREFIX}v3.0", include_in_schema=False)

PAGE_MAX: Final = 100
PROFILES: Final = [
    f"https://admin-shell.io/aas/API/3/0/{name}RepositoryServiceSpecification/SSP-002"
    for name in ("AssetAdministrationShell", "Submodel")
]

_NO_ADDRESS: Final = "docs/aas.md lists the addresses of AAS"

_Query = Callable[[View], Any]


class _Parameters:
    """The parameters of a request. It remembers which were read, so that others can be refused."""

    def __init__(self, request: Request) -> None:
        self._given = request.query_params
        self._known: list[str] = []

    def text(self, name: str) -> str | None:
        self._known.append(name)
        return self._given.get(name)

    def encoded(self, name: str) -> list[str]:
        """Returns the texts of a parameter in base64url, which is repeated or has commas."""
        self._known.append(name)
        return [decoded(part) for text in self._given.getlist(name) for part in text.split(",")]

    def chooses(self, name: str, option: str, default: str) -> bool:
        """Returns whether a parameter has the one of its two values that is not its default."""
        text = (self.text(name) or default).lower()
        if text not in (option.lower(), default.lower()):
            raise LedgerError(Code.BAD_REQUEST, f"{name} is {default} or {option}")
        return text == option.lower()

    def window(self) -> Window:
        limit = self.text("limit") or str(PAGE_MAX)
        if not re.fullmatch(r"[1-9][0-9]{0,18}", limit):
            raise LedgerError(Code.BAD_REQUEST, "limit is a whole number, at least 1")
        return Window(min(int(limit), PAGE_MAX), self.text("cursor"))

    def form(self, content: Content) -> Form:
        form = Form(content, blobs=self.chooses("extent", "withBlobValue", "withoutBlobValue"))
        return replace(form, levels=1) if self.chooses("level", "core", "deep") else form

    def assets(self) -> list[Json]:
        assets = []
        for parsed in map(json_form.parse, self.encoded("assetIds")):
            assets += parsed if isinstance(parsed, list) else [parsed]
        for asset in assets:
            match asset:
                case {"name": str(), "value": str()}:
                    continue
            raise LedgerError(Code.BAD_REQUEST, "each of assetIds has a name and a value")
        return assets

    def semantic_id(self) -> str | None:
        """Returns the id in `semanticId`. Clients send either the id or a whole reference."""
        text = next(iter(self.encoded("semanticId")), None)
        match json_form.parse(text) if text and text.startswith("{") else None:
            case {"keys": [{"value": str(identifier)}]}:
                return identifier
        return text

    def refuse_others(self) -> None:
        """Raises for a misspelt parameter: the answer would be to another query."""
        for name in self._given.keys() - self._known:
            detail = (
                f"no parameter {excerpt(name)} here; there is {', '.join(self._known) or 'none'}"
            )
            raise LedgerError(Code.BAD_REQUEST, detail)


@router.get("/{address:path}")
async def get_aas(request: Request, address: str) -> Response:
    """Answers a request to the AAS repository or the submodel repository."""
    steps = address.removesuffix("/").split("/")
    content = Content(steps.pop()) if steps[-1] and steps[-1] in [*Content] else Content.NORMAL
    _note_twins(request, steps)
    asker = ApiRequest(request)
    parameters = _Parameters(request)
    query = _query(steps, content, parameters)
    parameters.refuse_others()
    if isinstance(query, partial) and query.func is repository.file_at:
        return await get_file(asker, *await asker.ask(query))

    def answer(view: View) -> str:
        SUB_PATH.set(prefix_of(request))
        return json.dumps(query(view), allow_nan=False, separators=(",", ":")) + "\n"

    return Response(await asker.ask(answer), media_type=JSON)


def _note_twins(request: Request, steps: list[str]) -> None:
    """Gives the log of access the twins that a request names in base64url."""
    lists = map(request.query_params.getlist, ("aasIds", "submodelIds", "assetIds"))
    texts = [*steps, *(part for given in lists for text in given for part in text.split(","))]
    twins = access_log.listed_twins(twin for text in texts for twin in twins_in(text))
    access_log.note(request.scope, twins=twins)


def _query(steps: list[str], content: Content, parameters: _Parameters) -> _Query:
    match steps, content:
        case ["shells", *rest], _:
            return _of_shells(rest, content, parameters)
        case ["submodels"], _:
            listing = (
                parameters.form(content),
                parameters.window(),
                parameters.text("idShort"),
                parameters.semantic_id(),
            )
            return lambda view: repository.submodel_page(view, *listing)
        case ["submodels", submodel, *rest], _:
            return _of_submodel(Address(decoded(submodel)), rest, content, parameters)
        case ["serialization"], Content.NORMAL:
            ids = parameters.encoded("aasIds"), parameters.encoded("submodelIds")
            with_concepts = not parameters.chooses("includeConceptDescriptions", "false", "true")
            return lambda view: repository.environment(view, *ids, with_concepts)
        case ["description"], Content.NORMAL:
            return lambda _view: {"profiles": PROFILES}
    raise LedgerError(Code.URL_NOT_FOUND, _NO_ADDRESS)


def _of_shells(steps: list[str], content: Content, parameters: _Parameters) -> _Query:
    match steps, content:
        case [], Content.NORMAL | Content.REFERENCE:
            search = parameters.window(), parameters.text("idShort"), parameters.assets()
            return lambda view: repository.shell_page(view, content, *search)
        case [shell], Content.NORMAL | Content.REFERENCE:
            return partial(repository.shell, shell_id=decoded(shell), content=content)
        case [shell, "asset-information"], Content.NORMAL:
            return lambda view: repository.shell(view, decoded(shell))["assetInformation"]
        case [_, "asset-information", "thumbnail"], Content.NORMAL:
            raise LedgerError(Code.URL_NOT_FOUND, "no shell has a thumbnail")
        case [shell, "submodel-refs"], Content.NORMAL:
            window = parameters.window()
            return partial(repository.submodel_references, shell_id=decoded(shell), window=window)
        case [shell, "submodels", submodel, *rest], _:
            return _of_submodel(
                Address(decoded(submodel), decoded(shell)), rest, content, parameters
            )
    raise LedgerError(Code.URL_NOT_FOUND, _NO_ADDRESS)


def _of_submodel(
    address: Address, steps: list[str], content: Content, parameters: _Parameters
) -> _Query:
    match steps:
        case []:
            return partial(repository.submodel, address=address, form=parameters.form(content))
        case ["submodel-elements"]:
            form = parameters.form(content)
            window = parameters.window()
            return partial(repository.element_page, address=address, form=form, window=window)
        case ["submodel-elements", path]:
            form = parameters.form(content)
            return partial(repository.submodel, address=address, form=form, path=path)
        case ["submodel-elements", path, "attachment"] if content is Content.NORMAL:
            return partial(repository.file_at, address=address, path=path)
    raise LedgerError(Code.URL_NOT_FOUND, _NO_ADDRESS)

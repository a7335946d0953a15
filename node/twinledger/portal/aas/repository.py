"""The queries of the two repositories. Each takes the principal's view, and returns JSON."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cache, partial
from itertools import islice
from typing import Any, Final

from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import escape_twin_id, twin_name
from twinledger.mirror.reading import twins
from twinledger.mirror.reading.answers import ListedTwin, TwinDetail
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN, Filter
from twinledger.mirror.reading.paging import Paging
from twinledger.mirror.reading.view import View
from twinledger.portal.aas import elements
from twinledger.portal.aas.elements import Element
from twinledger.portal.aas.forms import CONTAINERS, Content, Form, LocatedElement
from twinledger.portal.aas.identifiers import DIGIT_PREFIX, ID_SHORT, Json, id_short
from twinledger.portal.aas.shells import ELEMENTS_MAX, TWIN_ID, Outline, Shells

_Position = tuple[str, str, int]
"""The twin after which a list continues, the next twin, and how many of its entries are done."""

SEARCHED_MAX: Final = 1_000
"""The twins that one page of a search examines."""
READ_MAX: Final = 50
"""The twins whose values one answer reads."""
_ELEMENTS_OF_A_PAGE: Final = 5_000
"""A page of submodels ends with the one that takes it beyond this."""


@dataclass(frozen=True, slots=True)
class Window:
    """The part of a list that is asked for: at most `limit` entries, after a cursor."""

    limit: int
    cursor: str | None


@dataclass(frozen=True, slots=True)
class Address:
    """A submodel's id, and the id of the shell that it must belong to, if any."""

    submodel_id: str
    shell_id: str | None = None


def shell(view: View, shell_id: str, content: Content = Content.NORMAL) -> Json:
    """Returns a shell, or the reference to it."""
    shells = Shells(view)
    return _shell(shells, _twin(view, shells.ids.name_in("shell", shell_id)), content)


def _shell(shells: Shells, twin: ListedTwin, content: Content) -> Json:
    is_reference = content is Content.REFERENCE
    return shells.ids.shell_reference(twin.id) if is_reference else shells.shell(twin)


def _twin(view: View, twin_id: str) -> ListedTwin:
    twin = view.twin(twin_id)
    return ListedTwin(twin.twin_id, twin.model, twin.owner, twin.version, twin.retired)


def shell_page(
    view: View, content: Content, window: Window, name: str | None, assets: Sequence[Json]
) -> Json:
    """Returns a page of shells; if given, only those with this short id and all these asset ids."""
    shells = Shells(view)
    paging = Paging.resume(view, window.cursor, ("shells", name), str, str, int)

    def matching(twin: ListedTwin) -> list[ListedTwin]:
        return [twin] if name in (None, id_short(twin_name(twin.id))) else []

    if assets:
        chosen = [
            listed_twin
            for twin in _of_assets(view, shells, assets)
            for listed_twin in matching(twin)
        ]
        return _page([_shell(shells, twin, content) for twin in chosen], paging, None)
    if name is not None and not ID_SHORT.fullmatch(name):
        return _page([], paging, None)
    words = (name or "").removeprefix(DIGIT_PREFIX).split("_")
    where = Filter(id_parts=tuple(filter(None, words))[:4])
    entries, last = _scan(paging, where, matching, window.limit, is_search=name is not None)
    return _page([_shell(shells, twin, content) for twin, _ in entries], paging, last)


def _of_assets(view: View, shells: Shells, assets: Sequence[Json]) -> list[ListedTwin]:
    """Returns the twin that has all these asset ids, if there is one."""
    twin_id = assets[0]["value"].removeprefix(shells.ids.of("asset", ""))
    own = {"globalAssetId": shells.ids.of("asset", twin_id), TWIN_ID: twin_id}
    if any(own.get(asset["name"]) != asset["value"] for asset in assets):
        return []
    with suppress_codes(Code.TWIN_NOT_FOUND, Code.BAD_TWIN_ID):
        return [_twin(view, escape_twin_id(twin_id))]
    return []


def submodel_references(view: View, shell_id: str, window: Window) -> Json:
    """Returns a page of the references to a shell's submodels."""
    paging = Paging.resume(view, window.cursor, ("references", shell_id), int)
    references, last = _slice(shell(view, shell_id)["submodels"], paging, window.limit)
    return _page(references, paging, last)


def submodel_page(
    view: View, form: Form, window: Window, name: str | None, semantic_id: str | None
) -> Json:
    """Returns a page of submodels; if given, only those with this short id and semantic id."""
    shells = Shells(view)
    is_paths = form.content is Content.PATH
    types = (str, str, int, int) if is_paths else (str, str, int)
    paging = Paging.resume(view, window.cursor, ("submodels", name, semantic_id), *types)

    def matching(twin: ListedTwin) -> Iterator[Outline]:
        for candidate in shells.outlines(twin):
            meaning = candidate.head.metadata["semanticId"]["keys"][0]["value"]
            if name in (None, candidate.head.id_short) and semantic_id in (None, meaning):
                yield candidate

    is_search = (name, semantic_id) != (None, None)
    entries, last = _scan(paging, EVERY_TWIN, matching, window.limit, is_search=is_search)
    if is_paths:
        return _path_page(paging, shells, form, window.limit, entries, last)
    submodels = [outline.head for outline, _ in entries]
    if form.needs_elements:
        submodels = [*_filled(paging.view, shells, [outline for outline, _ in entries])]
        if len(submodels) < len(entries):
            last = entries[len(submodels) - 1][1]
    return _page(form.write_all(map(LocatedElement.of, submodels)), paging, last)


def _path_page(
    paging: Paging,
    shells: Shells,
    form: Form,
    limit: int,
    entries: Sequence[tuple[Outline, _Position]],
    last: _Position | None,
) -> Json:
    """Returns a page of the paths of submodels. Its cursor also counts those done in the next."""
    paths: list[str] = []
    submodels = _filled(paging.view, shells, [outline for outline, _ in entries])
    for _, (previous, twin_id, count) in entries:
        before = (previous, twin_id, count - 1)
        submodel = next(submodels, None) if len(paths) < limit else None
        if submodel is None:
            return _page(paths, paging, (*before, 0))
        start = (
            max(0, paging.position[3]) if paging.position and paging.position[:3] == before else 0
        )
        own = form.write(LocatedElement.of(submodel))
        end = start + limit - len(paths)
        paths += own[start:end]
        if end < len(own):
            return _page(paths, paging, (*before, end))
    return _page(paths, paging, last and (*last, 0))


def _filled(view: View, shells: Shells, outlines: Sequence[Outline]) -> Iterator[Element]:
    """Yields submodels until a page is full, and at least one.

    One that is too large comes first on a page, and says so in place of its elements. An error
    would let one twin hide all that follow it.
    """
    details: dict[str, TwinDetail] = {}
    size = values = 0
    for outline in outlines:
        is_new = outline.twin_id not in details
        # A twin is read whole even for an empty submodel, so its values are charged too.
        has_read_enough = len(details) == READ_MAX or values > _ELEMENTS_OF_A_PAGE
        if size > _ELEMENTS_OF_A_PAGE or (is_new and has_read_enough):
            return
        try:
            if is_new:
                details[outline.twin_id] = twins.get(view, outline.twin_id)
                values += len(details[outline.twin_id].values)
            submodel = shells.submodel(outline, details[outline.twin_id])
        except LedgerError as error:
            if error.code is not Code.ANSWER_TOO_LARGE:
                raise
            if not size:
                notice = elements.of_value(error.message, None, ()).named(error.code.value)
                yield replace(outline.head, children=[notice])
            return
        size += submodel.size
        yield submodel


def submodel(view: View, address: Address, form: Form, path: str | None = None) -> Any:
    """Returns a submodel, or its element at a path."""
    root = _submodel(view, address)
    located = root if path is None else root.find(path)
    if form.content is Content.PATH and located.element.kind not in CONTAINERS:
        raise LedgerError(Code.BAD_REQUEST, f"a {located.element.kind} has no $path")
    return form.write(located)


def element_page(view: View, address: Address, form: Form, window: Window) -> Json:
    """Returns a page of the elements directly below a submodel."""
    query = ("elements", address.submodel_id, form)
    paging = Paging.resume(view, window.cursor, query, int)
    root = _submodel(paging.view, address)
    if form.content is Content.PATH:
        paths, last = _slice(form.write(root), paging, window.limit)
        return _page(paths, paging, last)
    children, last = _slice([*root.children()], paging, window.limit)
    return _page(replace(form, levels=form.levels - 1).write_all(children), paging, last)


def file_at(view: View, address: Address, path: str) -> tuple[str, str]:
    """Returns the twin of a File element, and the file's name in it."""
    element = _submodel(view, address).find(path).element
    if element.kind != "File":
        raise LedgerError(Code.BAD_REQUEST, f"only a File has an attachment, not a {element.kind}")
    key = next(
        extension["value"]
        for extension in element.metadata["extensions"]
        if extension["name"] == "key"
    )
    return _twin_id(Shells(view), address.submodel_id), key.partition("/")[2]


def _twin_id(shells: Shells, submodel_id: str) -> str:
    return shells.ids.name_in("submodel", submodel_id).partition("/")[0]


def _submodel(view: View, address: Address) -> LocatedElement:
    shells = Shells(view)
    twin = twins.get(view, _twin_id(shells, address.submodel_id))
    if address.shell_id not in (None, shells.ids.of("shell", twin.id)):
        raise LedgerError(Code.URL_NOT_FOUND, "the submodel belongs to another shell")
    return LocatedElement.of(shells.submodel(_outline(shells, twin, address.submodel_id), twin))


def _outline(shells: Shells, twin: TwinDetail, submodel_id: str) -> Outline:
    for outline in shells.outlines(twin):
        if outline.id == submodel_id:
            return outline
    raise LedgerError(Code.URL_NOT_FOUND, f"{twin.id} has no such submodel")


def environment(
    view: View, shell_ids: Sequence[str], submodel_ids: Sequence[str], with_concepts: bool
) -> Json:
    """Returns shells and submodels as one document.

    Without ids of submodels it has all those of its shells, and without any ids all shells.
    """
    shells = Shells(view)
    read = cache(partial(twins.get, view))
    twin_ids = [shells.ids.name_in("shell", shell_id) for shell_id in dict.fromkeys(shell_ids)]
    if not shell_ids and not submodel_ids:
        twin_ids = [twin.id for twin in twins.following(view, EVERY_TWIN, "", READ_MAX + 1)]
    owners = {submodel_id: _twin_id(shells, submodel_id) for submodel_id in submodel_ids}
    if len({*twin_ids, *owners.values()}) > READ_MAX:
        raise LedgerError(Code.ANSWER_TOO_LARGE, f"name at most {READ_MAX} twins with aasIds")
    listed = [_twin(view, twin_id) for twin_id in twin_ids]
    outlines = [
        _outline(shells, read(twin_id), submodel_id) for submodel_id, twin_id in owners.items()
    ]
    submodels = []
    size = 0
    for outline in outlines or (outline for twin in listed for outline in shells.outlines(twin)):
        submodels.append(shells.submodel(outline, read(outline.twin_id)))
        size += submodels[-1].size
        if size > 2 * ELEMENTS_MAX:
            raise LedgerError(Code.ANSWER_TOO_LARGE, f"more than {2 * ELEMENTS_MAX:,} elements")
    document = {
        "assetAdministrationShells": [*map(shells.shell, listed)],
        "submodels": Form(blobs=True).write_all(map(LocatedElement.of, submodels)),
        "conceptDescriptions": [*dict(_concepts(submodels)).values()] if with_concepts else [],
    }
    return {name: entries for name, entries in document.items() if entries}


def _concepts(among: Iterable[Element]) -> Iterator[tuple[str, Json]]:
    """Yields the id and the concept description of each element that a model defines."""
    for element in among:
        if element.kind != "Submodel" and "semanticId" in element.metadata:
            identifier = element.metadata["semanticId"]["keys"][0]["value"]
            shared = {"displayName", "embeddedDataSpecifications"} & element.metadata.keys()
            concept = {
                "modelType": "ConceptDescription",
                "id": identifier,
                "idShort": element.id_short,
            }
            yield identifier, concept | {name: element.metadata[name] for name in sorted(shared)}
        yield from _concepts(element.children)


def _scan[Entry](
    paging: Paging,
    where: Filter,
    entries_of: Callable[[ListedTwin], Iterable[Entry]],
    limit: int,
    *,
    is_search: bool,
) -> tuple[list[tuple[Entry, _Position]], _Position | None]:
    """Returns the next entries of twins, each with the position after it, and where to continue."""
    previous, resumed, done, *_ = paging.position or ("", "", 0)
    most = SEARCHED_MAX if is_search else limit + 2  # the first may be done, and one shows more
    listed = twins.following(paging.view, where, previous, most)
    entries: list[tuple[Entry, _Position]] = []
    for twin in listed:
        skipped = max(0, done) if twin.id == resumed else 0
        for count, entry in islice(enumerate(entries_of(twin), 1), skipped, None):
            if len(entries) == limit:
                return entries, entries[-1][1]
            entries.append((entry, (previous, twin.id, count)))
        previous = twin.id
    return entries, (previous, "", 0) if len(listed) == most else None


def _slice[Entry](
    entries: list[Entry], paging: Paging, limit: int
) -> tuple[list[Entry], tuple[int] | None]:
    start = max(0, paging.position[0]) if paging.position else 0
    end = start + limit
    return entries[start:end], (end,) if end < len(entries) else None


def _page(result: list[Any], paging: Paging, last: Sequence[object] | None) -> Json:
    cursor = paging.page((), last).next
    return {"paging_metadata": {"cursor": cursor} if cursor else {}, "result": result}

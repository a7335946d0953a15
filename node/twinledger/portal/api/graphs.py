"""The route for questions about relationships."""

from typing import Annotated, Final

from fastapi import APIRouter, Path, Query, Response

from twinledger.core.ledger.escapes import escape_relationship, escape_twin_id
from twinledger.mirror.graphs import formats, queries
from twinledger.mirror.graphs.answers import (
    NAMES_MAX,
    STEPS_MAX,
    TWINS_DEFAULT,
    TWINS_MAX,
    Graph,
    Question,
    Scope,
)
from twinledger.mirror.graphs.formats import Format
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN, time_of
from twinledger.mirror.reading.view import View
from twinledger.portal.api.dependencies import FILTERS, At, FilteringAsker, Time, escaping
from twinledger.portal.api.responses import attachment, describe

router: Final = APIRouter(tags=["Graph"])

_MEDIA: Final = (Format.GRAPHML.media_type, Format.SVG.media_type)
_QUESTIONS: Final = (
    "`downstream`, `upstream` or `around` a twin; its `impact`, the twins that lose their supply if"
    " it fails; the shortest `path` to `target`; `cycles`; its `parts`; or the whole `network`."
)
_TWIN: Final = Query(
    None, description="The twin. `network` and `cycles` need none.", examples=["pump-7"]
)
_TARGET: Final = Query(None, description="The twin at which a path ends.")
_NAME: Final = Query(
    None, max_length=NAMES_MAX, description="Follow only relationships of this name."
)


@router.get("/graph/{question}", **describe(Graph, media=_MEDIA), openapi_extra=FILTERS)
async def ask_graph(
    asker: FilteringAsker,
    question: Annotated[Question, Path(description=_QUESTIONS)],
    twin: Annotated[str | None, escaping(escape_twin_id, "twin", _TWIN, str | None)] = None,
    target: Annotated[str | None, escaping(escape_twin_id, "target", _TARGET, str | None)] = None,
    name: Annotated[
        list[str] | None, escaping(escape_relationship, "name", _NAME, list[str] | None)
    ] = None,
    steps: Annotated[
        int, Query(ge=1, le=STEPS_MAX, description="The most relationships in a row.")
    ] = STEPS_MAX,
    limit: Annotated[int, Query(ge=1, le=TWINS_MAX, description="The most twins.")] = TWINS_DEFAULT,
    backwards: Annotated[
        bool,
        Query(
            description="A path may also follow relationships backwards. In a parts list they point"
            " from the part to the whole."
        ),
    ] = False,
    skip_retired: Annotated[
        bool, Query(description="Do not reach or pass retired twins. `impact` never does.")
    ] = False,
    form: Annotated[Format, Query(alias="format", description="The form.")] = Format.JSON,
    at: At = None,
    time: Time = None,
) -> Response:
    """Returns twins and the relationships between them. `cut` says if a limit ended the search.

    A filter chooses among the twins that were reached: the search still passes through the others.
    """
    scope = Scope(tuple(name or ()), steps, limit, time_of("time", time), skip_retired)

    def written(view: View) -> tuple[str, bytes]:
        graph = queries.answer(view, question, twin, scope, target_id=target, backwards=backwards)
        if asker.where != EVERY_TWIN:
            graph = queries.filtered(view, graph, scope, asker.where)
        if form is not Format.SVG:
            graph = queries.with_properties(view, graph, scope.time_us)
        return graph.file_stem, formats.written(graph, form)

    stem, content = await asker.ask_at(at, written)
    headers = attachment(stem, form) if form is Format.GRAPHML else None
    return Response(content, headers=headers, media_type=form.media_type)

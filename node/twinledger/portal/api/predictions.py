"""Routes for predictions. They are recorded by transactions, as properties of their predictors."""

from dataclasses import replace
from typing import Annotated, Final

from fastapi import APIRouter, Query, Response

from twinledger.mirror.predictions import queries
from twinledger.mirror.predictions.answers import Predictors, Scorecard
from twinledger.portal.api.dependencies import Asker, Partial, TwinId
from twinledger.portal.api.responses import describe, json_answer

router: Final = APIRouter(tags=["Predictions"])

_Limit = Annotated[int, Query(ge=1, description="Score only so many of the newest predictions.")]


@router.get("/twins/{twin}/predictors", **describe(Predictors))
async def list_predictors(asker: Asker, twin: TwinId) -> Response:
    """Returns the twins that predict this one, and whose predictions you may read."""
    return await json_answer(await asker.ask(queries.predictors, twin))


@router.get("/twins/{twin}/score", **describe(Scorecard))
async def get_score(
    asker: Asker, twin: TwinId, limit: _Limit = queries.PREDICTIONS_MAX, is_partial: Partial = False
) -> Response:
    """Returns how the predictions that this twin holds compare with what happened.

    Only outcomes that reached the ledger after their prediction count.
    """
    asker = replace(asker, must_be_whole=not is_partial)
    return await json_answer(await asker.ask(queries.score, twin, limit=limit))

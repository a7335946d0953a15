"""Assembles the evidence file of a case within its size limit.

Each kind of content first gets a share, so that none crowds out the others. Alarms and work orders
then take all that they need. Charts get only what is left after that.
"""

import asyncio
from collections.abc import Iterator
from functools import partial
from typing import Any

from sqlalchemy import Row

from twinledger.client import Proof, Question
from twinledger.core.proofs.checking.case import MODELS_MAX
from twinledger.core.proofs.claims import CaseClaim
from twinledger.core.proofs.wording.phrases import name, plural
from twinledger.core.twins.models import model_key, read_model
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.core.twins.records import TwinRecord
from twinledger.mirror.alarms import coverage
from twinledger.mirror.cases import events
from twinledger.mirror.cases.dispute import Dispute, find
from twinledger.mirror.cases.draft import Draft, Queue
from twinledger.mirror.cases.excursions import excursion_case
from twinledger.mirror.cases.private_series import AskNode, add_private_series
from twinledger.mirror.cases.related import Related
from twinledger.mirror.cases.request import Case, CaseNotes, CaseRequest
from twinledger.mirror.cases.scope import LARGER, Scope, choose_values
from twinledger.mirror.cases.states import States, end_height
from twinledger.mirror.cases.totals import SeriesTotals
from twinledger.mirror.past import jobs
from twinledger.mirror.past.progress import OnProgress
from twinledger.mirror.past.prover import Prover
from twinledger.mirror.proofs import fetching
from twinledger.mirror.proofs.proving import proof_rights
from twinledger.mirror.reading.answers import SERIES_PREFIX, is_series
from twinledger.mirror.reading.mirror import Mirror
from twinledger.mirror.reading.models import models_of
from twinledger.mirror.reading.view import View


async def make_case(
    mirror: Mirror, identity: str, request: CaseRequest, watcher: jobs.Watcher | None = None
) -> Case:
    """Runs `assemble` as a job of a mirror, whose node proves the private series."""
    loop = asyncio.get_running_loop()
    dispute = None
    if request.alarm:
        await coverage.wait(mirror, identity)
        dispute = await mirror.ask(identity, find, request)  # a job has no private samples

    def ask(question: Question) -> Proof:
        asking = fetching.from_node(mirror, identity, question)
        return asyncio.run_coroutine_threadsafe(asking, loop).result(jobs.TIME_LIMIT_S)

    work = partial(assemble, request=request, ask=ask, dispute=dispute)
    return await jobs.run(mirror, identity, work, watcher)


def assemble(
    view: View,
    progress: OnProgress,
    request: CaseRequest,
    ask: AskNode | None = None,
    dispute: Dispute | None = None,
) -> Case:
    """Returns the verified evidence for a request, with only what the view's reader may read.

    For an alarm, `dispute` is the result of `find` if that was called before.

    Raises:
        LedgerError: TWIN_NOT_FOUND, PROPERTY_NOT_FOUND, BAD_REQUEST, or an error of the archive.
    """
    view.twin(request.twin_id)
    prover = Prover(view, progress=progress)
    scope = Scope.of(view, request, min(view.height, prover.builder.certified(None)))
    if request.alarm:
        return excursion_case(scope, dispute or find(view, request), prover, progress, ask)
    request = scope.request
    size = request.kilobytes * 1_000
    frame = len(prover.builder.bundle(CaseClaim(request.twin_id, (), ())))
    draft = Draft(prover.builder, proof_rights(view), max(size - frame - 1, size // 2))
    progress("Choosing the evidence", 0, 0)
    assembly = _Assembly(scope, draft)
    assembly.fill(progress, ask)
    progress("Verifying the file", 0, 0)
    proof = prover.bundle(draft.claim(request.twin_id))
    choices = dict.fromkeys(assembly.choices())
    left_out = dict.fromkeys(assembly.omissions())
    discloses = tuple(proof.proven.claim.facts["discloses"])
    return Case(request.twin_id, proof, CaseNotes(discloses, tuple(choices), tuple(left_out)))


class _Assembly:
    """All kinds of content of one case."""

    def __init__(self, scope: Scope, draft: Draft) -> None:
        self._scope, self._draft = scope, draft
        self._related = related = Related(scope)
        choose_values(scope, [*{part.other_id for part in related.parts}])
        self._states = States(scope, draft, end_height(scope, related.heights()))
        self._series = [
            SeriesTotals(scope, draft, key.removeprefix(SERIES_PREFIX))
            for key in scope.own_keys
            if is_series(key)
        ]
        self._alarms = events.alarms(scope, draft)
        self._closings = events.closings(scope, draft)
        self._open_alarms, self._older_alarms = events.open_alarms(scope, draft)
        self._ownership = events.ownership(scope, draft)
        self._custody = events.custody(scope, draft)
        self._clauses = events.clauses(scope, draft)
        self._creation = events.creation(scope, draft)
        self._orders = related.order_queue(draft, self._states)
        self._parts = related.part_queue(draft, self._states)
        self._fittings = related.fitting_queue(draft, ())
        self._models: dict[str, bool] = {}

    def fill(self, progress: OnProgress, ask: AskNode | None) -> None:
        """Adds everything that fits, the most important first."""
        draft, room = self._draft, self._draft.room
        self._states.add_ends(room // 5)
        self._alarms.fill(draft, room // 5)
        for queue in (
            self._ownership,
            self._custody,
            self._clauses,
            self._orders,
            self._closings,
            self._open_alarms,
            self._parts,
        ):
            progress("Choosing the evidence", 0, 0)
            queue.fill(draft, room // 8)
        share = draft.room * 2 // 3
        for position, series in enumerate(self._series):
            before = draft.room
            series.add_coarsely(share // (len(self._series) - position))
            share -= before - draft.room
        self._add_models(room // 10, [self._scope.twin_id])
        for queue in (self._alarms, self._orders, self._closings, self._ownership, self._custody):
            progress("Choosing the evidence", 0, 0)
            queue.fill(draft, draft.room)
        add_private_series(self._scope, draft, ask, draft.room * 7 // 8)
        for series in self._series:
            series.add_rest()
        for queue in (self._parts, self._creation):
            queue.fill(draft, draft.room)
        if any(self._models.values()) and not self._creation.added:
            self._states.add_first_model(draft.room // 2)
        self._fittings = self._related.fitting_queue(draft, self._parts.added)
        self._fittings.fill(draft, draft.room // 2)
        self._open_alarms.fill(draft, draft.room // 2)
        charts = [series for series in self._series if series.is_chart]
        self._states.add_between(draft.room // 2 if charts else draft.room)
        self._add_models(room // 10, [slot.holder for slot, _ in draft.records("leaf")])
        for position, series in enumerate(charts):
            progress("Choosing the evidence", 0, 0)
            series.refine(draft.room // (len(charts) - position))

    def _add_models(self, bytes_max: int, twin_ids: list[str]) -> None:
        """Adds the models of those `twin_ids` that are in the draft, with all they build on."""
        draft = self._draft
        floor = self._draft.room - bytes_max
        height = self._scope.newest if self._series or self._custody.total else self._states.end
        records = [record for slot, record in draft.records("twin") if slot.holder in twin_ids]
        for part in reversed(records):
            model = TwinRecord.decode(part.id, part.record).model
            if model.startswith(CHECKED_PREFIX) and model not in self._models:
                needed = self._needed(model)
                added = [other for other, is_added in self._models.items() if is_added]
                count = len(needed) + sum(len(self._needed(other)) for other in added)
                keys = [model_key(model_id) for model_id in needed]
                self._models[model] = count <= MODELS_MAX and draft.add(
                    draft.values(height, keys), draft.room - floor
                )

    def _needed(self, model_id: str) -> list[str]:
        """Returns a model and all that it builds on, but not many more than `MODELS_MAX`."""
        models = models_of(self._scope.view)
        needed = [model_id]
        for needed_id in needed:
            if len(needed) <= MODELS_MAX:
                needs = dict.fromkeys(read_model(models[needed_id]).needs)
                needed += [other for other in needs if other not in needed]
        return needed

    def choices(self) -> Iterator[str]:
        """Yields the sentences of `CaseNotes.choices`."""
        yield from self._scope.choices
        if count := len(self._open_alarms.added):
            yield f"It has {plural(count, 'earlier alarm')}, still open when the period began."
        if self._parts.added:
            yield "Related twins show only their last values and samples, and none of their alarms."
        for series in self._series:
            yield from series.choices()
            yield from series.resolution()

    def omissions(self) -> Iterator[str]:
        """Yields the sentences of `CaseNotes.left_out`, the gravest first."""
        scope, view = self._scope, self._scope.view
        yield from self._alarms.omissions("alarm", advice=_advice(self._alarms))
        yield from self._open_alarms.omissions(
            "earlier alarm that was still open",
            "earlier alarms that were still open",
            "A larger size gives more.",
        )
        if self._older_alarms:
            yield (
                f"{plural(self._older_alarms, 'open alarm')} from before the period, older than"
                " another of the same name. An earlier beginning includes them."
            )
        yield from self._orders.omissions("work order", advice=_advice(self._orders))
        yield from self._closings.omissions("closing of alarms", "closings of alarms")
        yield from self._ownership.omissions("transfer or retirement", "transfers and retirements")
        yield from self._custody.omissions("hand-over or report", "hand-overs and reports")
        yield from self._clauses.omissions("rule that raised an alarm", "rules that raised alarms")
        if view.history_from > 1:
            yield f"Whatever happened before block {view.history_from:,}: the mirror lacks blocks."
        if scope.newest < view.height:
            yield f"Whatever happened after block {scope.newest:,}, which is not yet certified."
        for series in self._series:
            yield from series.omissions()
        yield from self._states.omissions()
        yield from self._states.absences()
        advice = "Naming a relationship or a larger size gives more."
        yield from self._parts.omissions("related twin", advice=advice)
        yield from self._fittings.omissions("fitting of a part", "fittings of parts")
        if (scope.request.with_parts or scope.request.relationships) and not (
            self._parts.total or self._orders.total
        ):
            yield "Related twins: none that you may read was related in the period."
        yield from self._related.omissions(self._draft)
        yield from scope.left_out
        yield from (f"The creation: {reason}." for reason in self._creation.refused)
        if self._creation.cut:
            yield f"The creation: there is no room. {LARGER}"
        for model, is_added in self._models.items():
            if not is_added:
                yield f"The labels and units of the model {name(model)}: a larger size gives them."


def _advice(queue: Queue[Row[Any]]) -> str:
    """Returns the end of the sentence about dated items for which there was no room."""
    listed_us = [item.time_us for item in queue.items]
    added_us = [item.time_us for item in queue.added]
    if added_us and (min(listed_us), max(listed_us)) == (min(added_us), max(added_us)):
        return f"The first and the last ones are included. {LARGER}"
    return LARGER

"""Plans the `Route` of each exported twin whose present model does not fit all its samples.

An archive says under which model they were recorded. If it does not, the samples get the version
of the twin's model that takes them. Without such a version, they are recorded before the twin has
any model.
"""

import asyncio
import re
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Any, Final

from twinledger.bulk.archive.earlier_models import units_of
from twinledger.bulk.importing.comparison import Comparison, Write
from twinledger.bulk.importing.lookups import as_complete_twin
from twinledger.bulk.importing.route_steps import complete_migration, is_from_rule
from twinledger.bulk.importing.routes import PRESENT, Route
from twinledger.bulk.importing.spool import Hour
from twinledger.bulk.importing.staging import StagedSeries, in_order_of_time
from twinledger.bulk.records import EarlierModels, Fate, Item, TwinEntry
from twinledger.client.operations import Operation
from twinledger.client.reading.best_effort import abbreviated_list
from twinledger.client.sending.packing import Cost, Room
from twinledger.core.inputs.findings import findings
from twinledger.core.inputs.fitting import Slot
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.escapes import twin_name
from twinledger.core.twins.models.records import CHECKED_PREFIX

_ADD_DTDL: Final = "add the DTDL of the twin's earlier model to the import"
_NEEDS_MODEL: Final = (
    f"the twin's model does not take it, and this ledger requires one; {_ADD_DTDL}"
)
_TOO_LATE: Final = (
    "it was recorded under an earlier model, which a twin that exists cannot get again; import"
    " into a ledger without the twin"
)
_DENIED: Final = (
    "it needs a migration of the twin, which this identity may not do; import as an admin"
)
_LATER: Final = "it was recorded under a later model than the twin has here"
_TRIED_MAX: Final = 50
_UNKNOWN: Final = (
    f"No model of the import takes some samples of {{}}. They get no unit; {_ADD_DTDL}."
)
_UNSURE: Final = (
    "The versions of the model give {} different units, and the file does not say when each"
    " applied. Check the unit, or export an archive again."
)


class Router:
    """Finds the routes before the twins are compared, and plans their writes after the samples."""

    def __init__(
        self,
        comparison: Comparison,
        is_denied: Callable[[Sequence[Operation]], Awaitable[bool]],
        *,
        requires_models: bool,
    ) -> None:
        """`is_denied` returns whether the importer lacks a right for a transaction."""
        self._is_denied = is_denied
        self._comparison = comparison
        self._library = comparison.library
        self._requires_models = requires_models
        self._doubts = defaultdict[str, dict[str, None]](dict)
        self._chains: dict[tuple[str, frozenset[str]], list[str]] = {}
        self._twins = defaultdict[str, list[StagedSeries]](list)
        for series in comparison.staging.series.values():
            entries = comparison.staging.twins.get(series.twin_id)
            if series.is_from_ledger and entries and entries[0].model.startswith(CHECKED_PREFIX):
                self._twins[series.twin_id].append(series)

    @property
    def has_work(self) -> bool:
        """Whether the import has samples that a ledger held under a model."""
        return bool(self._twins)

    async def find(self, known: Sequence[str], timeout_seconds: float | None) -> None:
        """Fills `Staging.routes`, given the ids of the ledger's models and then the import's."""
        comparison, staging = self._comparison, self._comparison.staging
        labels = {staging.twins[twin_id][0].model for twin_id in self._twins}
        stems = {stem for label in labels for stem in self._lineage(label)}
        versions = [model_id for model_id in known if model_id.partition(";")[0] in stems]
        await self._library.load(versions, timeout_seconds)
        for twin_id, series in self._twins.items():
            entry = staging.twins[twin_id][0]
            if twin_id in comparison.refused_twins or not self._library.get(entry.model):
                continue
            route = Route(entry.position, entry.model, self._models(entry, series, versions))
            for staged_series in series:
                for hour in map(
                    in_order_of_time, staging.spool.staged(staged_series.number, str(staged_series))
                ):
                    route.assign(
                        staged_series.path, hour, [*self._stages(route, entry, staged_series, hour)]
                    )
                    route.note_swaps(staged_series.path, hour)
                    await asyncio.sleep(0)  # Ctrl-C arrives through the event loop
            if stages := set(route.earlier()):
                self._admit(twin_id, route, stages)
        await self._check_rights(known)
        comparison.warnings += findings(
            "EARLIER_MODEL_UNCERTAIN",
            (template.format(abbreviated_list([*of])) for template, of in self._doubts.items()),
        )

    async def _check_rights(self, known: Sequence[str]) -> None:
        """Closes the routes of twins that would be stuck with an earlier model.

        Rights are checked before models, so it does not matter that these may be unregistered. All
        new twins have the same rights.
        """
        comparison, routes = self._comparison, self._comparison.staging.routes
        new = [twin_id for twin_id in routes if twin_id not in comparison.existing]
        old = [
            [twin_id]
            for twin_id in routes
            if twin_id in comparison.existing and not routes[twin_id].awaited
        ]
        for twin_ids in filter(None, (new, *old[:_TRIED_MAX])):
            create = Operation()
            migrate = Operation()
            create.create_twin.twin_id = migrate.migrate_twin.twin_id = twin_ids[0]
            create.create_twin.model = known[0] if self._requires_models else ""
            migrate.migrate_twin.model = routes[twin_ids[0]].model
            if await self._is_denied([create, migrate] if twin_ids is new else [migrate]):
                for route in map(routes.__getitem__, twin_ids):
                    route.closed |= dict.fromkeys(route.earlier(), _DENIED)

    def _lineage(self, model_id: str) -> set[str]:
        model = self._library.get(model_id)
        return set(model.compiled.lineage()) if model else set()

    def _models(
        self, entry: TwinEntry, series: list[StagedSeries], versions: list[str]
    ) -> list[str]:
        """Returns a label, and the models that a twin had or may have had, in order."""
        if record := next(filter(None, map(self._record, series)), None):
            first = record.models[0]
            return ["" if first.startswith(CHECKED_PREFIX) else first, *record.models[:-1]]
        key = entry.model, frozenset(staged_series.path for staged_series in series)
        if key not in self._chains:
            chain = self._chains[key] = [""]
            for other in sorted(
                versions, key=lambda model_id: (len(self._lineage(model_id)), _version(model_id))
            ):
                model = self._library.get(other)
                lineage = self._lineage(other)
                is_on_way = self._lineage(chain[-1]) <= lineage <= self._lineage(entry.model)
                if model and other != entry.model and is_on_way and key[1] & model.parts.keys():
                    chain.append(other)
        return self._chains[key]

    def _record(self, series: StagedSeries) -> EarlierModels | None:
        return self._comparison.staging.earlier_models.get((series.twin_id, series.path))

    def _stages(
        self, route: Route, entry: TwinEntry, series: StagedSeries, hour: Hour
    ) -> Iterator[int]:
        record = self._record(series)
        path = series.path
        models = {PRESENT: route.model, **dict(enumerate(route.models))}
        known = {
            stage: resolved
            for stage, model_id in models.items()
            if (resolved := self._library.get(model_id))
        }
        units = {stage: units_of(model.parts.get(path)) for stage, model in known.items()}
        part = known[PRESENT].parts.get(path)
        is_kept = part is not None and part.kind == "telemetry"
        differing = {
            stage for stage, own in units.items() if is_kept and own and own != units[PRESENT]
        }
        older = {stage for stage in known if _version(models[stage]) <= _version(route.model)}

        def takes(stage: int, value: Any) -> bool:
            model = known[stage]
            try:
                if entry.is_from_table and stage == PRESENT:
                    model.fit(
                        Slot.SERIES, path, value, text=model.lost_text(Slot.SERIES, path, value)
                    )
                else:
                    model.compiled.series_type(path).conform(value)
            except LedgerError:
                return False
            return True

        is_unsure = bool(differing) and not record.is_exact if record else bool(differing & older)
        if is_unsure:
            self._doubts[_UNSURE][str(series)] = None
        for value, had in zip(hour.values, _recorded_stages(record, hour), strict=True):
            if had not in differing and takes(PRESENT, value):
                yield PRESENT
            elif had in known and takes(had, value):
                yield had
            elif takes(PRESENT, value):  # a correction under the present model
                yield PRESENT
            else:
                fitting = [stage for stage in known if takes(stage, value)]
                fitting = [stage for stage in fitting if stage in older] or fitting
                is_clear = len({units[stage] for stage in fitting}) == 1
                was_modelled = had is None or models.get(had, "").startswith(CHECKED_PREFIX)
                if was_modelled and not is_clear:
                    self._doubts[_UNSURE if fitting else _UNKNOWN][str(series)] = None
                yield fitting[-1] if is_clear and was_modelled else 0

    def _admit(self, twin_id: str, route: Route, stages: set[int]) -> None:
        """Keeps a route, unless the twin exists with a model that is not on it."""
        comparison = self._comparison
        if twin := as_complete_twin(comparison.existing.get(twin_id)):
            if not twin.model.startswith(CHECKED_PREFIX):  # any label takes the same samples
                route.models = [twin.model, *route.models[1:]]
            # An interrupted import leaves a twin with samples, and what rules have made of them.
            is_behind = twin.model != route.model
            is_bare = all(is_behind and is_from_rule(stored) for stored in twin.properties)
            is_bare &= not (twin.relationships or twin.contents)
            is_bare &= not (twin.partial or twin.retired)
            is_on_way = is_bare and twin.model in {route.models[stage] for stage in stages}
            if is_behind and not is_on_way:
                if twin.model in route.models:
                    self._hold(twin_id, twin.model, route, stages)
                return
            route.is_resumed = is_behind
            comparison.models[twin_id], had = route.model, self._lineage(twin.model)
            for stage in stages:
                model = route.models[stage]
                follows = bool(self._lineage(model)) and had <= self._lineage(model)
                if not (is_bare and (model == twin.model or follows)):
                    route.closed[stage] = _TOO_LATE
        elif self._requires_models:
            route.closed[0] = _NEEDS_MODEL
        comparison.staging.routes[twin_id] = route

    def _hold(self, twin_id: str, model: str, route: Route, stages: set[int]) -> None:
        """Lets a twin get the samples of its model, since it takes none once it is migrated."""
        own = route.models.index(model)
        others = sorted(stage for stage in stages if route.models[stage] != model)
        route.closed = {other: _LATER if other > own else _TOO_LATE for other in others} | {
            PRESENT: _LATER
        }
        route.awaited = next((route.models[other] for other in others if other > own), route.model)
        self._comparison.staging.routes[twin_id] = route

    def plan_writes(self) -> None:
        """Fills `Comparison.stages`, which take the place of these twins' creations."""
        comparison, staging = self._comparison, self._comparison.staging
        creations = {write.twins[0]: write for write in comparison.creations}
        writes = defaultdict[int, list[Write]](list)
        updates = list[Write]()
        routed = list[str]()
        for twin_id, route in staging.routes.items():
            twin = comparison.existing.get(twin_id)
            model = twin.model if twin else None
            if route.awaited:
                writes.update({stage: writes[stage] for stage in route.used})
                continue
            if twin_id not in comparison.models or (
                not route.used and model in (None, route.model)
            ):
                continue
            routed.append(twin_name(twin_id))
            steps = [(stage, route.models[stage]) for stage in sorted(route.used)]
            for stage, following in (*steps, (PRESENT, route.model)):
                operation = Operation()
                of_stage = writes[stage]
                change = operation.create_twin if model is None else operation.migrate_twin
                change.twin_id, change.model = twin_id, following
                if following != model or stage == PRESENT:  # the last one counts the twin
                    of_stage.append(self._write(operation, "twins", twin_id, route))
                model = following
            if creation := creations.pop(twin_id, None):
                writes[PRESENT][-1], *rest = self._arrival(creation, route)
                updates += rest
            else:
                comparison.present["twins"] -= 1
                comparison.new["twins"] += 1
                comparison.accounts.add(Item.TWINS, Fate.PRESENT, -1)
                comparison.accounts.add(Item.TWINS, Fate.NEW)
            writes[PRESENT][-1] = writes[PRESENT][-1]._replace(number=1)
        if writes:
            order = *sorted({*writes} - {PRESENT}), PRESENT
            comparison.stages = [(stage, writes[stage]) for stage in order]
        if routed:
            comparison.creations[:] = creations.values()
            comparison.changes[:0] = updates
            note = "migrated after the samples of their earlier models"
            comparison.notes.append(f"{note}: {abbreviated_list(routed)}")

    def _arrival(self, creation: Write, route: Route) -> list[Write]:
        """Returns the last migration. It has the properties, which a rule may require at once.

        If that makes it too large for a transaction, an update with them follows.
        """
        new = creation.message().create_twin
        migration = Operation()
        update = Operation()
        migration.migrate_twin.twin_id = update.update_twin.twin_id = new.twin_id
        migration.migrate_twin.model = route.model
        bare = self._write(migration, "twins", new.twin_id, route)
        migration.migrate_twin.changes.extend(new.changes)
        full = self._write(migration, "twins", new.twin_id, route)
        cost = complete_migration(full, None, self._comparison).cost
        if Room.of(self._comparison.limits).share(cost) <= 1:
            return [full]
        update.update_twin.changes.extend(new.changes)
        return [bare, self._write(update, "properties", new.twin_id, route)]

    def _write(self, operation: Operation, kind: str, twin_id: str, route: Route) -> Write:
        cost = Cost.of(operation, self._comparison.limits)
        return Write(operation.SerializeToString(), cost, kind, 0, (twin_id,), route.position)


def _version(model_id: str) -> list[int]:
    return [*map(int, re.findall(r"[0-9]+", model_id.partition(";")[2]))]


def _recorded_stages(record: EarlierModels | None, hour: Hour) -> Iterator[int | None]:
    """Yields the stage in which each sample was recorded; None if that is unknown."""
    number = 0
    for index, time_us in enumerate(hour.times_us):
        number = number + 1 if index and time_us == hour.times_us[index - 1] else 0
        if record is None:
            yield None
            continue
        after = bisect_right(record.starts, (time_us, number, len(record.models)))
        had = record.starts[max(after - 1, 0)][2]
        yield PRESENT if had == len(record.models) - 1 else had + 1

"""Names the twins that meet a ranking's filter and are not ranked, each with its reason.

Nothing here depends on a twin or a value that the reader may not see.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import islice
from typing import Any, Final, NamedTuple

from sqlalchemy import Select, and_, func, or_, select

from twinledger.core.ledger.untrusted import first_few
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.twins.models.family import short_name
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import (
    SERIES_PREFIX,
    Ranking,
    Unranked,
    UnrankedReason,
    is_series,
)
from twinledger.mirror.reading.filtering import declarations, model_scope
from twinledger.mirror.reading.filtering.filters import Filter, keys_of
from twinledger.mirror.reading.models import models_of
from twinledger.mirror.reading.series import corrections
from twinledger.mirror.reading.sql import rights, sample_values
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.id_lists import listed_ids
from twinledger.mirror.reading.sql.lookups import Rows
from twinledger.mirror.reading.sql.old_samples import (
    Need,
    Take,
    Twins,
)
from twinledger.mirror.reading.sql.periods import Numbers, Period
from twinledger.mirror.reading.sql.private.rankings import Entrants
from twinledger.mirror.reading.sql.selecting import Selection
from twinledger.mirror.reading.view import View

COUNTED_MAX: Final = 10_000
"""The most twins that are looked for with one reason."""
_NAMED_MAX: Final = 10
_SERIES_MAX: Final = 50
"""The most series of an earlier model that are searched for samples."""
_CAUSES: Final = {
    UnrankedReason.WITHDRAWN: "all samples of this period were withdrawn",
    UnrankedReason.SHADOWED: "their property {path} hides the series telemetry/{path}",
    UnrankedReason.NO_NUMBERS: "their values of {path} in this period are not {kind}",
    UnrankedReason.NO_VALUES: "they have no values of {path} in this period",
    UnrankedReason.UNREADABLE: "this identity may not read their {path}",
    UnrankedReason.PRIVATE: "they keep {path} private",
    UnrankedReason.MISSING: "they have no {path}, or have it under another name",
}
_RESTRICTED: Final = "Only twins that this identity may see are ranked."


def other_kinds_warning(result: Ranking, path: str) -> Iterator[str]:
    """Yields the sentence about the twins without a warning, for where `unranked` is not shown."""
    for unranked in result.unranked:
        if unranked.reason is UnrankedReason.OTHER_KIND:
            count = f"{'' if unranked.complete else 'at least '}{plural(unranked.count, 'twin')}"
            yield f"Not ranked, since their kind has no {path}: {count}."


class Absentees(NamedTuple):
    """The search for the twins that one ranking lacks.

    Attributes:
        holders: For each key that the path may mean, a query for the twins of which it means that.
        boolean: Whether the ranking is of booleans.
        ranked_among: Returns those of some twins that have a figure although the mirror has no
            number of theirs in the period: from totals, or from a reading at its end.
        known: Twins that the caller has found, each list with its reason.
    """

    view: View
    path: str
    where: Filter
    period: Period
    holders: Mapping[str, Select[Any]]
    boolean: bool
    ranked_among: Callable[[Sequence[str]], Collection[str]]
    private: Entrants
    known: Sequence[tuple[UnrankedReason, list[str]]] = ()

    def find(self, ranked: int) -> tuple[Unranked, ...]:
        """Returns the twins without a figure, given the number of those that have one."""
        counts = (
            select(func.count()).select_from(query.subquery()) for query in self.holders.values()
        )
        groups = [*self._of_holders()] if sum(map(self.view.scalar, counts)) > ranked else []
        by_reason = {reason: set[str]() for reason in UnrankedReason}
        all_groups = [*groups, *self.known, *self._of_others()]
        for reason, twin_ids in all_groups:
            by_reason[reason].update(twin_ids)
        cut = {reason for reason, twin_ids in all_groups if len(twin_ids) > COUNTED_MAX}
        if UnrankedReason.OTHER_KIND in cut:  # these are looked for among the same twins
            cut |= {UnrankedReason.UNREADABLE, UnrankedReason.PRIVATE}
        if absent := sorted({twin_id for _, twin_ids in groups for twin_id in twin_ids}):
            with_figures = self.ranked_among(absent)
            for members in by_reason.values():
                members.difference_update(with_figures)
        result = []
        seen = set[str]()
        for reason, members in by_reason.items():
            if own := sorted(members - seen):
                for twin_id in own[:_NAMED_MAX]:
                    rights.confirm(self.view, twin_id)
                result.append(
                    Unranked(reason, len(own), tuple(own[:_NAMED_MAX]), reason not in cut)
                )
            seen |= members
        return tuple(result)

    def warnings(self, groups: Sequence[Unranked]) -> Iterator[str]:
        """Yields a sentence for each group, except for twins that nobody expects in the ranking."""
        kind = "booleans" if self.boolean else "numbers"
        for group in groups:
            if cause := _CAUSES.get(group.reason, "").format(path=self.path, kind=kind):
                names = first_few(group.twins, _NAMED_MAX)
                more = group.count - len(group.twins)
                if more:
                    names += f" and {more:,} more"
                if not group.complete:
                    names += ", and perhaps others"
                yield f"Not ranked, since {cause}: {names}."
        if not self.view.visibility.sees_all:
            yield _RESTRICTED

    def renamed_warning(self) -> Iterator[str]:
        """Yields a sentence if a migration may have left part of a twin's period out of its figure.

        That is so if the twin has samples in the period of a series that a migration may have
        dropped, from a model that lacked the ranked series.
        """
        view = self.view
        change = schema.changes.c
        models = models_of(self.view)
        renamed = set[str]()
        for key, ids in ((key, ids) for key, ids in self.holders.items() if is_series(key)):
            had = select(change.twin_id).where(change.key == "model", change.height <= view.height)
            had = had.where(change.twin_id.in_(ids))
            texts = had.with_only_columns(change.text).distinct().limit(COUNTED_MAX)
            parts = {model: models.parts(model) for (model,) in view.rows(texts)}
            name = key.removeprefix(SERIES_PREFIX)
            with_it = [set(part_names) for part_names in parts.values() if name in part_names]
            kept = set.intersection(*with_it) if with_it else set()
            for model, own in parts.items():
                dropped = (e for e in own.values() if e.kind == "telemetry" and e.path not in kept)
                for part in islice(dropped, _SERIES_MAX) if kept and name not in own else ():
                    has_samples = self._had(SERIES_PREFIX + part.path, change.twin_id, ids)
                    renamed.update(self._first(had, change.text == model, has_samples))
        for twin_id in sorted(renamed)[:_NAMED_MAX]:
            rights.confirm(view, twin_id)
        if renamed:
            yield (
                "A figure may lack a part of this period, since an earlier model had another"
                f" series instead of {self.path}: {first_few(sorted(renamed), _NAMED_MAX)}."
            )

    def _of_holders(self) -> Iterator[tuple[UnrankedReason, list[str]]]:
        for reason, twin_ids in self.private.absentees(self.period, self.boolean).items():
            yield reason, sorted(twin_ids)[: COUNTED_MAX + 1]
        for key, ids in self.holders.items():
            (twin_id,) = ids.selected_columns
            counted, _ = Numbers(self.view, key, self.boolean).logged(self._any(ids))
            has_values = self._has(Rows.logged(self.view, key, self._any(ids)), twin_id)
            uncounted = ~self._has(counted, twin_id)
            private = [*self.private.series]
            public = [twin_id.not_in(listed_ids(self.view, private))] if private else []
            if not is_series(key):
                for series in filter(is_series, self.holders):
                    yield (
                        UnrankedReason.SHADOWED,
                        self._first(ids, uncounted, self._had(series, twin_id, ids)),
                    )
            yield UnrankedReason.NO_NUMBERS, self._first(ids, has_values, uncounted)
            yield UnrankedReason.NO_VALUES, self._first(ids, ~has_values, *public)

    def _of_others(self) -> Iterator[tuple[UnrankedReason, list[str]]]:
        """Yields the twins that lack the path now, and those whose samples were withdrawn."""
        view = self.view
        keys = keys_of(self.path)
        selection = Selection.of(self.view, self.where)
        if withdrawn := self._withdrawn(selection.ids()):
            yield UnrankedReason.WITHDRAWN, sorted({*withdrawn} - {*self.ranked_among(withdrawn)})
        if not (others := self._lacking(selection)):
            return
        # A filter that says more than the owner has chosen its twins.
        broad = ("owner", "retired", "custodian", "as_value", "twin_ids")
        is_chosen = self.where != Filter(**{name: getattr(self.where, name) for name in broad})
        expected = others
        if not is_chosen:
            expected = self._lacking(replace(selection, models=frozenset(self._kinds(selection))))
        # Only these are examined: a few pumps may be ranked among a million other twins.
        ids = listed_ids(view, sorted({*others, *expected}))
        (twin_id,) = ids.selected_columns
        content = alias(schema.contents, "unranked").c
        private = select(content.path).where(
            content.twin_id == twin_id,
            content.path.in_(keys),
            ~content.erased,
            rights.reads(view, content.twin_id, content.path),
        )
        hidden = or_(*(~rights.reads(view, twin_id, key) for key in keys))
        yield UnrankedReason.UNREADABLE, self._first(ids, hidden)
        yield UnrankedReason.PRIVATE, self._first(ids, private.exists())
        had_values = self._first(ids, or_(*(self._had(key, twin_id, ids) for key in keys)))
        series = next(filter(is_series, keys), None)
        declared = declarations.of_path(view, series, None) if series else {}
        models = {model for model_ids in declared.values() for model in model_ids}
        name = (series or "").removeprefix(SERIES_PREFIX)
        parts = ((model, models_of(view).parts(model).get(name)) for model in sorted(models))
        awaiting = [model for model, part in parts if part and part.kind == "telemetry"]
        is_declared = selection.moment.field(twin_id, "model").in_(awaiting[:COUNTED_MAX])
        yield UnrankedReason.NO_VALUES, self._first(ids, is_declared, ~hidden)
        yield UnrankedReason.MISSING, [*expected, *had_values]
        yield UnrankedReason.OTHER_KIND, others

    def _lacking(self, selection: Selection) -> list[str]:
        ids = selection.ids()
        return self._first(ids, ~selection.moment.has(ids.selected_columns[0], keys_of(self.path)))

    def _kinds(self, selection: Selection) -> list[str]:
        """Returns the models and labels that declare or hold the path, with all their versions."""
        declared = declarations.of_path(self.view, self.path, None)
        models = {model for model_ids in declared.values() for model in model_ids}
        for ids in self.holders.values():
            model = selection.moment.field(ids.selected_columns[0], "model")
            held = select(ids.add_columns(model.label("model")).subquery().c.model).distinct()
            models.update(
                model_id for (model_id,) in self.view.rows(held.limit(COUNTED_MAX)) if model_id
            )
        names = {short_name(name) for name in models}
        families = (model_scope.family_of(self.view, name) for name in names)
        return sorted(models.union(*families))[:COUNTED_MAX]

    def _withdrawn(self, ids: Select[Any]) -> list[str]:
        view = self.view
        key = next(filter(is_series, keys_of(self.path)), None)
        if key is None or not sample_values.corrected_height(view):
            return []
        change = schema.corrections.c
        return self._first(
            corrections.readable(view).with_only_columns(change.twin_id).distinct(),
            change.series == key.removeprefix(SERIES_PREFIX),
            change.withdrawn,
            self.period.includes(change.time_us),
            change.twin_id.in_(ids),
            ~self._has(Rows.logged(view, key, self._any(ids)), change.twin_id),
        )

    def _had(self, key: str, twin_id: Sql, among: Twins) -> Sql:
        """Returns the condition that a twin has readable values at a key in the period."""
        has_values = self._has(Rows.logged(self.view, key, self._any(among)), twin_id)
        return and_(rights.reads(self.view, twin_id, key), has_values)

    def _any(self, twins: Twins) -> Need:
        return Need(twins, self.period, Take.ANY)

    def _has(self, rows: Rows, twin_id: Sql) -> Sql:
        time_us = rows.table.c.time_us
        within = rows.of(twin_id, time_us).where(self.period.includes(time_us))
        return within.limit(1).scalar_subquery().is_not(None)

    def _first(self, ids: Select[Any], *conditions: Sql) -> list[str]:
        query = ids.where(*conditions).order_by(ids.selected_columns[0]).limit(COUNTED_MAX + 1)
        return [twin_id for (twin_id,) in self.view.rows(query)]

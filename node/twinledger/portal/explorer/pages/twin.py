"""One twin: its values, charts, history and surroundings, all under one time slider."""

import re
from functools import partial
from typing import Any, Final, NamedTuple, TypeAlias

from twinledger.core.ledger.content.reference import is_file
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import twin_name
from twinledger.core.ledger.untrusted import shortened
from twinledger.mirror.alarms.backdrops import alarmed
from twinledger.mirror.reading import details, facets, history, twins
from twinledger.mirror.reading.answers import Span, TwinDetail, Value, is_series
from twinledger.mirror.reading.contents import ContentDetail
from twinledger.mirror.reading.sql import bindings
from twinledger.mirror.reading.sql.lookups import Moment
from twinledger.mirror.reading.sql.private import latest
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import (
    claims,
    conditions,
    elements,
    frame,
    updates,
    verifying,
    viewer_zone,
    vocabulary,
    words,
)
from twinledger.portal.explorer.conditions import WordedCondition
from twinledger.portal.explorer.editing import notes, rights, toolbar
from twinledger.portal.explorer.editing.rights import Rights
from twinledger.portal.explorer.pages import (
    corrected,
    evidence,
    sentences,
    twin_cards,
    twin_contents,
    twin_predictions,
    twin_route,
)
from twinledger.portal.explorer.pages.acting import alarms, approvals, binding, custody, work_orders
from twinledger.portal.explorer.pages.twin_charts import ValueChart
from twinledger.portal.explorer.slider import TimeSlider
from twinledger.portal.explorer.visit import Region, Visit
from twinledger.portal.explorer.vocabulary import Vocabulary
from twinledger.portal.web.principals import can_sign

_CHARTS_MAX: Final = 3
_NAME_LENGTH_MAX: Final = 80
_HISTORY_PAGE: Final = 7
_REMOVED: Final = re.compile(r"(reported/[^/]+)/removed")
"""The mark of an element that a revision of its design has removed. It stands beside `design`."""
_Values: TypeAlias = tuple[TwinDetail | None, list[ContentDetail], Rights]


def _read_twin(view: View, twin_id: str) -> tuple[TwinDetail, Span | None, Vocabulary]:
    return twins.get(view, twin_id), facets.span(view, twin_id), vocabulary.of_twin(view, twin_id)


def _former_values(view: View, twin: TwinDetail) -> list[Value]:
    """Returns the last readable samples of private series that have other readers by now."""
    present = twin.values
    all_series = [series for series in bindings.of_twin(view, twin.id) if series.key not in present]
    rows = latest.rows(Moment.of(view), all_series)
    values = [
        latest.value_of(view, series, rows[series.number])
        for series in all_series
        if series.number in rows
    ]
    return [value for value in values if words.has_chart(value.value)]


def _as_of(view: View, twin_id: str, time_us: int | None) -> TwinDetail | None:
    """Returns a twin at a time, or None if it did not exist yet."""
    try:
        return twins.get(view, twin_id, time_us=time_us)
    except LedgerError as error:
        if error.code is not Code.TWIN_NOT_FOUND or time_us is None:
            raise
        return None


class _History(NamedTuple):
    rows: list[updates.Update]
    older: str | None
    has_all_links: bool


def _history(view: View, twin_id: str, until_us: int | None, after: str | None) -> _History:
    listed = history.timeline(view, twin_id, until_us=until_us, limit=_HISTORY_PAGE, after=after)
    rows = updates.describe_all(view, listed.page.items)
    return _History(rows, listed.page.next, listed.has_all_links)


def _marks_of_change(twin: TwinDetail | None) -> tuple[object, ...]:
    """Returns a twin's version, and what changes without that: links to it, and fleet rights."""
    return (twin.version, twin.incoming, twin.policy.fleet_rules) if twin else (None, ())


def _readings_of(twin: TwinDetail | None) -> tuple[object, ...]:
    """Returns what changes with a twin's readings. Private ones leave its version as it is."""
    return (twin.version, twin.series, twin.private_series) if twin else ()


def _is_document(twin: TwinDetail) -> bool:
    """Returns whether a twin has files, and no private values, which would say more about it."""
    own = [content for content in twin.contents if not notes.kind_of(content.path)]
    return bool(own) and all(is_file(content.path) for content in own)


def values_to_chart(twin: TwinDetail, model: Vocabulary, chosen: str) -> list[Value]:
    """Returns the values with a chart: the chosen one and the first series, or else the newest.

    Series of numbers come before those of enums and booleans.
    """
    drawable = [value for value in twin.values.values() if words.has_chart(value.value)]
    numbers = [
        value for value in drawable if words.is_number(value.value) and not model.is_enum(value.key)
    ]
    ordered = {value.key: value for value in (*numbers, *drawable)}.values()
    series = [value for value in ordered if is_series(value.key) and value.key != chosen]
    charted = [value for value in drawable if value.key == chosen] + series
    # A document's files say more than a chart.
    changed = [] if _is_document(twin) else [number for number in numbers if number.version != 1]
    return charted[:_CHARTS_MAX] or sorted(changed, key=lambda value: -value.time_us)[:1]


async def show(visit: Visit) -> None:
    """Fills the page."""
    newest, span, model = await visit.ask(_read_twin, visit.twin())
    await _heading(visit, newest, model)
    draw = partial(_draw_condition, visit)
    condition = Region("its condition", lambda: visit.ask(_condition, newest.id), draw)
    flag = Region("its cause", lambda: visit.ask(corrected.creation, newest.id), corrected.banner)
    former = await visit.ask(_former_values, newest) if newest.private_series else []
    chosen = visit.parameter("chart") or next(iter(await visit.ask(alarmed, newest.id)), "")
    page = _TwinPage(visit, newest, span, model, values_to_chart(newest, model, chosen), former)
    await visit.show(condition, flag)
    await page.move()
    await visit.show(*page.notices)
    visit.follow(page.keep_up)


async def _heading(visit: Visit, twin: TwinDetail, model: Vocabulary) -> None:
    with frame.heading(twin.id, above="Twins").badges:
        name = twin.values.get("reported/name")
        if name and isinstance(name.value, str) and name.value:
            elements.text(shortened(name.value, _NAME_LENGTH_MAX), "badge")
        if twin_name(twin.id) != twin.id:
            elements.text(f"Id: {twin.id}", "badge exact")
        if twin.retired:
            elements.retired_mark()
        if _is_removed_from_design(twin):
            elements.badge("removed from its design", "attention")
        if twin.model:
            elements.model_link(model.kind, twin.model, "badge")
        if twin.successor:
            is_retired = bool(await visit.ask(details.retired_among, [twin.successor]))
            with elements.line("replaced by "):
                elements.twin_link(twin.successor, retired=is_retired)


def _condition(view: View, twin_id: str) -> tuple[WordedCondition, alarms.AlarmPage]:
    return conditions.of_twins(view, [twin_id])[twin_id], alarms.of_twin(view, twin_id)


def _draw_condition(visit: Visit, answer: tuple[WordedCondition, alarms.AlarmPage]) -> None:
    described, listed = answer
    with elements.card(classes="condition"):
        conditions.banner(described)
        alarms.twin_entries(visit, described.condition.twin_id, listed)


def _proofs_card(visit: Visit, twin: TwinDetail) -> None:
    with elements.card("Proof", "for a dispute or an audit"), elements.line(classes="beside"):
        evidence.button(visit, twin.id)
        claim = claims.of_twin(visit, twin.id, has_private_series=bool(twin.private_series))
        verifying.button(visit, claim, "Verify the whole twin")


def _notices(visit: Visit, twin_id: str) -> list[Region[Any]]:
    """Adds the cards that change with other twins, and ignore the slider."""
    orders = partial(visit.ask, work_orders.of_twin, twin_id)
    asked = partial(visit.ask, approvals.open_on, twin_id)
    predictions = partial(visit.ask, twin_predictions.of_twin, twin_id)
    return [
        Region("open work orders", orders, partial(work_orders.twin_card, visit)),
        Region("open approvals", asked, partial(approvals.twin_card, twin_id)),
        Region("predictions", predictions, twin_predictions.cards),
    ]


class _TwinPage:
    """The cards below the heading, and what they all follow: the twin at the slider's time."""

    def __init__(
        self,
        visit: Visit,
        newest: TwinDetail,
        span: Span | None,
        model: Vocabulary,
        charted: list[Value],
        former: list[Value],
    ) -> None:
        self._words = model
        self._visit, self._id = visit, newest.id
        self._twin: TwinDetail | None = newest
        self._older: str | None = None
        main_key = charted[0].key if charted else ""
        charted += former[: _CHARTS_MAX - len(charted)]
        self._notes_read: list[twin_contents.Note] = []
        self._remark = elements.line(classes="region note attention")
        self._toolbar = Region("its buttons", self._load_rights, self._draw_toolbar)
        with frame.columns() as (wide, narrow):
            with wide:
                self.notices = _notices(visit, self._id)
                self._charts = [ValueChart(visit, newest, value) for value in charted]
                self._values = Region("its values", self._load_twin, self._draw_values)
                with elements.card("History", f"times in {viewer_zone.name()}") as history_card:
                    self._history = Region("history", self._load_history, self._draw_history, "")
                self._notes = Region(
                    "its notes", self._load_notes, partial(twin_contents.notes, visit)
                )
                # Apart from the values, so that a reading does not load the pictures again.
                draw_files = partial(twin_contents.files, visit)
                self._files = Region("its files", self._load_files, draw_files)
            if _is_document(newest) and not charted:
                self._files.move_to_top()
            elif not is_series(main_key):  # its properties say what it is
                history_card.move(wide)
            with narrow:
                self.notices.append(custody.Card(visit, self._id).region)
                self.notices.append(twin_route.card(visit, self._id))
                _proofs_card(visit, newest)
                self.notices.append(binding.card(visit, self._id))
                self._around = Region("its surroundings", self._load_around, self._draw_around)
        earliest_us = span.earliest_us if span else words.now_us()
        self._slider = TimeSlider(visit, earliest_us, self.move)

    async def move(self) -> None:
        """Shows everything at the slider's time."""
        self._older = None
        is_past = self._slider.at_us is not None
        remark = "The condition above is that of now. Below is the past." if is_past else ""
        self._remark.write(remark)
        await self._toolbar.reload()
        await self._values.reload()
        for chart in self._charts:
            await chart.show(self._twin, self._slider.at_us)
        await self._history.reload()
        await self._notes.reload()
        await self._files.reload()
        await self._around.reload()

    async def keep_up(self) -> None:
        """Shows new updates, unless the user is looking at the past."""
        if self._slider.at_us is not None:
            if self._twin and self._twin.private_series:  # expiry also reaches the past
                private = self._twin.private_series
                await self._values.keep_up()
                if self._twin and self._twin.private_series != private:
                    await self.move()
            return
        before = _marks_of_change(self._twin)
        readings = _readings_of(self._twin)
        await self._toolbar.keep_up()
        await self._values.keep_up()
        await self._notes.keep_up()
        await self._files.keep_up()
        if self._twin and _readings_of(self._twin) != readings:
            for chart in self._charts:
                await chart.show(self._twin, None)
        if self._twin and _marks_of_change(self._twin) != before:
            if self._older is None:
                await self._history.keep_up()
            await self._around.keep_up()

    async def _load_rights(self) -> Rights:
        if self._slider.at_us is not None or not can_sign(self._visit.request):
            return rights.NONE
        return await self._visit.ask(rights.on_twin, self._id)

    def _draw_toolbar(self, allowed: Rights) -> None:
        toolbar.buttons(self._visit, self._id, self._words, allowed)

    async def _load_twin(self) -> _Values:
        twin = self._twin = await self._visit.ask(_as_of, self._id, self._slider.at_us)
        if twin is None:
            return None, [], rights.NONE
        await self._visit.reload_after_loss((twin.id, series.key) for series in twin.private_series)
        if twin.model != self._words.model:
            self._words = await self._visit.ask(vocabulary.of_model, twin.model)
        opened = await twin_contents.open_listed(self._visit, twin, files=False)
        return twin_cards.without_height(twin), opened, await self._load_rights()

    def _draw_values(self, answer: _Values) -> None:
        twin, opened, allowed = answer
        if twin is None:
            with elements.card():
                advice = "Move the slider to the right."
                elements.empty(f"{self._id} did not exist yet at this time.", advice)
            return
        charted = [chart.key for chart in self._charts]
        add_button = partial(toolbar.value_button, self._visit, self._id, self._words, allowed)
        twin_cards.values(self._visit, twin, self._words, opened, charted, add_button)
        twin_cards.commands(self._visit, twin, self._words)

    async def _load_notes(self) -> list[twin_contents.Note]:
        """Returns the notes, which are fetched again only if one is new, changed or has failed."""
        records = twin_contents.newest_notes(self._twin) if self._twin else []
        known = [note.detail for note in self._notes_read]
        has_failed = any(detail.refusal not in (None, Code.NOT_A_READER) for detail in known)
        if has_failed or records != [detail.record for detail in known]:
            self._notes_read = await twin_contents.read_notes(self._visit, records)
        return self._notes_read

    async def _load_files(self) -> list[ContentDetail]:
        if self._twin is None:
            return []
        return await twin_contents.open_listed(self._visit, self._twin, files=True)

    async def _load_history(self) -> _History:
        page = await self._visit.ask(_history, self._id, self._slider.at_us, self._older)
        return page._replace(rows=await sentences.with_private_values(self._visit, page.rows))

    def _draw_history(self, page: _History) -> None:
        rows, older, has_all_links = page
        if not rows:
            elements.empty("No updates up to this time that you may read.")
        if not has_all_links:
            elements.warnings(["There are too many relationships to list all that pointed to it."])
        for row in rows:
            sentences.update(self._visit, row, page_of=self._id)
        if older or self._older:
            with elements.line(classes="entry beside"):
                if self._older:
                    elements.button("Newest", lambda: self._turn(None))
                if older:
                    elements.button("Older", lambda: self._turn(older))

    async def _turn(self, cursor: str | None) -> None:
        self._older = cursor
        await self._history.reload()

    async def _load_around(self) -> twin_cards.Surroundings | None:
        if self._twin is None:
            return None
        return await self._visit.ask(twin_cards.surroundings, self._twin)

    def _draw_around(self, around: twin_cards.Surroundings | None) -> None:
        if around is not None:
            twin_cards.connections(self._visit, around, self._slider.at)
            twin_cards.dependents(around, self._slider.at)
            twin_cards.readers(around, self._words)


def _is_removed_from_design(twin: TwinDetail) -> bool:
    for path, stored in twin.values.items():
        mark = _REMOVED.fullmatch(path)
        if mark and stored.value is True and f"{mark[1]}/design" in twin.values:
            return True
    return False

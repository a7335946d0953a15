"""The card of one number or boolean of a twin: its value at the slider's time, and its chart."""

from functools import partial
from typing import Final, TypeAlias

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US, SECOND_US
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.alarms import backdrops
from twinledger.mirror.alarms.answers import EpisodeOrGap
from twinledger.mirror.alarms.backdrops import Backdrop
from twinledger.mirror.reading.answers import PrivateSummary, TwinDetail, Value, is_series
from twinledger.mirror.reading.series import plots
from twinledger.mirror.reading.series.plots import Plot
from twinledger.mirror.reading.series.samples import EMPTY_BUCKETS
from twinledger.mirror.reading.sql.periods import Period
from twinledger.portal.explorer import (
    claims,
    drawings,
    elements,
    verifying,
    viewer_zone,
    vocabulary,
    words,
)
from twinledger.portal.explorer.charts import TimeChart
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.pages import corrected, episodes, twin_contents
from twinledger.portal.explorer.period_fields import PeriodFields, bound_us
from twinledger.portal.explorer.visit import Region, Visit

_Figure: TypeAlias = tuple[Value | None, bool, PrivateSummary | None]
_Loaded: TypeAlias = tuple[Plot, Backdrop | None, Period | None, int | None]
_LENGTHS_US: Final = {"1 h": HOUR_US, "24 h": DAY_US, "30 d": 30 * DAY_US, "All": None}
_ENOUGH: Final = 10
"""A chart opens on a period with at least so many readings, or else on all."""
_NAMED_MAX: Final = 20
_NARROW: Final = 50
"""An episode is hard to see on a chart that is so many times longer."""
_MOVES: Final = {"Earlier": (-2, -2), "Zoom out": (-2, 2), "Zoom in": (1, -1), "Later": (2, 2)}
"""How far each button moves the two ends of the period, in quarters of it."""


def opening_length(needed_us: int | None) -> str:
    """Returns the first of a day, a month and all time that is longer than needed."""
    if needed_us is None or needed_us >= 30 * DAY_US:
        return "All"
    return "24 h" if needed_us < DAY_US else "30 d"


def around(spell: EpisodeOrGap, newest_us: int) -> Period | None:
    """Returns a period that shows an old episode; None if a chart up to the newest value does."""
    length_us = (spell.end_us or newest_us) - spell.start_us
    if newest_us - spell.start_us < max(DAY_US, _NARROW * length_us):
        return None
    margin_us = max(2 * length_us, 3 * HOUR_US)
    from_us = spell.start_us - margin_us
    to_us = spell.start_us + length_us + margin_us
    return Period.of(from_us - from_us % HOUR_US, to_us + -to_us % HOUR_US)


class ValueChart:
    """A card whose chart ends at the newest value and turns back with the slider, or has a period.

    Attributes:
        key: The property or series.
    """

    def __init__(self, visit: Visit, twin: TwinDetail, newest: Value) -> None:
        self.key = newest.key
        self._visit = visit
        self._id = twin.id
        self._newest = newest
        self._value: Value | None = newest
        self._at_us: int | None = None
        self._loaded: tuple[object, Plot] | None = None
        self._backdrop: Backdrop | None = None
        self._model_id, self._words = twin.model, vocabulary.PLAIN
        self._counts: list[tuple[int, int]] = []
        self._private: PrivateSummary | None = None
        self._length = visit.parameter("range")
        self._chosen = _chosen_period(visit)
        self._of_alarm: Period | None = None
        self._drawn = Period(newest.time_us - DAY_US, newest.time_us + 1)
        with elements.card():
            with elements.line(classes="apart top"):
                self._figure = Region("the value", self._load_figure, self._draw_figure, "")
                with Tag("div", "chips", role="group", aria_label="Length of the chart"):
                    self._chips = {
                        length_us: elements.button(
                            length_us, partial(self._choose, length_us), "chip"
                        )
                        for length_us in _LENGTHS_US
                    }
            self._chart = TimeChart(f"{newest.label or words.key(self.key)} of {twin.id} over time")
            self._chart.on_drag(self._zoom)
            self._caption = Region("the chart", self._load, self._draw, "")
            self._fields = self._controls()
        visit.follow(self._keep_up)

    def _controls(self) -> PeriodFields:
        with Tag("div", "chips chart-controls", role="group", aria_label="Period of the chart"):
            for title, quarters in _MOVES.items():
                elements.button(title, partial(self._move, *quarters), "chip")
            with Tag("details"):
                Tag("summary", "chip", "From … to …")
                with elements.form(elements.address(f"/twins/{self._id}")):
                    Tag("input", type="hidden", name="chart", value=self.key)
                    return PeriodFields("Show")

    async def show(self, twin: TwinDetail | None, at_us: int | None) -> None:
        """Shows the twin as it was at a time; None is now."""
        self._value = twin.values.get(self.key) if twin else None
        self._at_us = at_us
        if at_us is None and twin and self._value:
            self._newest, self._model_id = self._value, twin.model
        if at_us is None and twin:
            self._counts = [(s.count, s.corrections) for s in twin.series if s.last.key == self.key]
        private = twin.private_series if twin else ()
        if at_us is not None and self._chosen is self._of_alarm:  # it would not follow the slider
            self._chosen = None
        self._private = next((summary for summary in private if summary.key == self.key), None)
        await self._figure.reload()
        await self._caption.reload()

    async def _keep_up(self) -> None:
        """Episodes, rules and custody change without the readings."""
        self._backdrop = None
        await self._caption.keep_up()

    async def _choose(self, length: str) -> None:
        self._length, self._chosen = length, None
        self._visit.remember(range=length, tz=None, to=None, **{"from": None})
        await self._caption.reload()

    async def _move(self, from_quarters: int, to_quarters: int) -> None:
        from_us, to_us = self._chosen or self._drawn
        quarter_us = (to_us - from_us) // 4
        await self._zoom(from_us + from_quarters * quarter_us, to_us + to_quarters * quarter_us)

    async def _zoom(self, from_us: int, to_us: int) -> None:
        round_us = SECOND_US if to_us - from_us > 10 * SECOND_US else 1000
        self._chosen = Period.of(from_us - from_us % round_us, to_us + -to_us % round_us)
        start, end = map(words.time_parameter, self._chosen)
        self._visit.remember(range=None, tz=None, **{"from": start, "to": end})
        await self._caption.reload()

    async def _load_figure(self) -> _Figure:
        if self._words.model != self._model_id:
            self._words = await self._visit.ask(vocabulary.of_model, self._model_id)
        return self._value, self._at_us is None, self._private

    def _draw_figure(self, answer: _Figure) -> None:
        (value, present, private), name = answer, self._words.name(self.key)
        if value is None and private and (private.gaps or not private.readable):
            elements.figure(twin_contents.absence(private).capitalize(), name)
            return
        if value is None:
            elements.figure("None yet", f"no {name} had been reported by this time")
            return
        figure = self._words.enum_name(self.key, value.value)
        with elements.figure(figure or words.value(value.value, value.unit), f"{name}, "):
            if present:
                self._visit.age(value.time_us)
            else:
                elements.text(words.moment(value.time_us))
            credit = ", corrected by " if value.is_corrected else ", by "
            elements.authors(credit, value.origin.authors)
            claim = claims.of_value(self._visit, self._id, value, self._words)
            verifying.button(self._visit, claim, classes="button slight")
        if present and private and (doubt := private.doubt(value)):
            elements.line(f"This may not be the latest reading. {doubt}", "note attention")

    def _window(self) -> tuple[int | None, int | None]:
        if self._chosen:
            return self._chosen
        length_us = _LENGTHS_US[self._length]
        newest_us = self._newest.time_us
        if length_us is None:
            return None, None
        # The slider may stand in a gap, where the chart would lack the value above it.
        wanted_us = self._value.time_us if self._value else self._at_us or newest_us
        to_us = newest_us + 1 - (newest_us - wanted_us) // length_us * length_us
        return to_us - length_us, to_us

    async def _open(self) -> None:
        """Chooses a period with enough readings, and with the open alarm if there is one."""
        ask = self._visit.ask
        key = self.key
        newest_us = self._newest.time_us
        since_us = await ask(plots.time_of_recent, self._id, key, _ENOUGH)
        is_free = not self._chosen and self._at_us is None
        if is_free and (spell := (await ask(backdrops.alarmed, self._id)).get(key)):
            self._chosen = self._of_alarm = around(spell, newest_us)
            since_us = since_us and min(since_us, spell.start_us)
        needed_us = None if since_us is None else newest_us - since_us
        self._length = opening_length(needed_us) if is_series(key) else "All"

    async def _load(self) -> _Loaded:
        ask, key = self._visit.ask, self.key
        if self._length not in _LENGTHS_US:
            await self._open()
        for length, chip in self._chips.items():
            chip.set(aria_pressed=length == self._length and not self._chosen)
        chosen, (from_us, to_us), zone = self._chosen, self._window(), viewer_zone.current()
        if chosen and chosen.from_us >= chosen.to_us:
            raise LedgerError(Code.BAD_REQUEST, "the period must end after it begins")
        # With the counts, because a backdated sample or a correction may leave the newest value.
        wanted = from_us, to_us, self._newest, self._counts, self._model_id, self._private
        if self._loaded is None or self._loaded[0] != wanted:
            self._loaded = self._backdrop = None
            plot = await ask(
                plots.plot_or_gaps, self._id, key, from_us=from_us, to_us=to_us, zone=zone
            )
            self._loaded = wanted, plot
        plot = self._loaded[1]
        backdrop = self._backdrop
        if backdrop is None and (buckets := plot.chart.buckets):
            # Up to the newest reading, a chart stands for the present, in which it may be silent.
            end_us = None if buckets[-1].to_us > self._newest.time_us else buckets[-1].to_us
            period = chosen or Period.of(buckets[0].from_us, end_us)
            backdrop = self._backdrop = await ask(backdrops.of_chart, plot.chart, period)
        return plot, backdrop, chosen, self._at_us

    def _draw(self, answer: _Loaded) -> None:
        plot, backdrop, chosen, at_us = answer
        if buckets := plot.chart.buckets:
            start_us = buckets[0].from_us - (0 if buckets[1:] else HOUR_US)
            self._drawn = Period(start_us, buckets[-1].to_us)
        self._fields.fill(*(chosen or self._drawn))
        if not (buckets and backdrop):  # the stylesheet then hides the chart
            when = f"for {words.period(*chosen)}" if chosen else "in this stretch of time"
            newest = words.moment(self._newest.time_us)
            if plot.chart.gaps:
                self._chart.clear_drawing()
                elements.empty(f"No readings that you can see {when}.")
            else:
                elements.empty(f"No readings {when}.", f"The newest is for {newest}.")
            self._remarks(plot)
            return
        drawing = drawings.of_plot(plot, self._words)
        drawing = drawings.with_backdrop(drawing, plot.chart, backdrop, self._words)
        # The first bucket may begin before the period, and must not be cut off.
        span_us = chosen and (min(chosen.from_us, drawing.runs[0][0].time_us), chosen.to_us)
        self._chart.draw(drawing, span_us=span_us, marks_us=[] if at_us is None else [at_us])
        with elements.note(drawings.caption(plot, self._words)):
            when = words.period(*chosen) if chosen else f"Times in {viewer_zone.name()}"
            elements.text(f" {when}.")
            if chosen and chosen is self._of_alarm:
                elements.text(" This is the time of its open alarm.")
        self._episodes(backdrop)
        self._irregular(plot)
        self._remarks(plot)

    def _episodes(self, backdrop: Backdrop) -> None:
        with elements.line(classes="note chart-keys"):
            for rule, page in backdrop.episodes.items():
                is_shaded = any(not spell.not_checked for spell in page.items)
                with elements.text("", "shaded" if is_shaded else ""):
                    elements.link(rule, episodes.address(rule, self._id))
                    elements.text(f": {drawings.episodes_caption(page)}.")

    def _remarks(self, plot: Plot) -> None:
        texts = [
            corrected.sentence(replacement.change, self._words)
            for replacement in plot.replaced[:_NAMED_MAX]
        ]
        summary = f"✕ {drawings.corrections_caption(plot, self._words)}"
        _folded(summary, texts, plot.chart.corrections)
        # A chart draws the corrections that a table of buckets would lack.
        elements.warnings(
            warning for warning in plot.chart.warnings if not warning.startswith(EMPTY_BUCKETS)
        )

    def _irregular(self, plot: Plot) -> None:
        """Names the irregular readings that were recorded last, for whoever has no pointer."""
        irregular = (reading for reading in plot.marked if reading.irregular)
        named = sorted(irregular, key=lambda reading: -reading.recorded_us)[:_NAMED_MAX]
        texts = [drawings.sentence(plot.chart, reading, self._words) for reading in named]
        summary = f"◆ {plural(plot.irregular, 'reading')} out of order or repeated"
        _folded(summary, texts, plot.irregular)


def _folded(summary: str, texts: list[str], count: int) -> None:
    """Adds one line that opens to the first of `count` sentences; nothing if there are none."""
    if count:
        with elements.details(summary, "chart-fold"):
            for text in texts:
                elements.note(text)
            elements.rest(count - len(texts))


def _chosen_period(visit: Visit) -> Period | None:
    from_us = bound_us(visit, "from")
    to_us = bound_us(visit, "to")
    if from_us is None and to_us is None:
        return None
    return Period.of(from_us or 0, words.now_us() if to_us is None else to_us)

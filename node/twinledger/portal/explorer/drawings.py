"""Turns a plot into what a chart draws, and into the sentences below it."""

from collections.abc import Sequence
from itertools import pairwise
from statistics import median
from typing import Final

from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.limits import SECOND_US
from twinledger.core.ledger.untrusted import shortened
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.alarms import sentences
from twinledger.mirror.alarms.answers import EpisodeOrGap
from twinledger.mirror.alarms.backdrops import Backdrop, Limit
from twinledger.mirror.reading.answers import Bucket, Chart, Page, is_series
from twinledger.mirror.reading.series.plots import Plot, Reading, Replaced
from twinledger.portal.explorer import words
from twinledger.portal.explorer.charts import Drawing, Extent, LimitStep, OldValue, Span
from twinledger.portal.explorer.vocabulary import Vocabulary

_GAP: Final = 5
"""A pause of so many usual intervals is a gap in a series."""
_NAME_MAX: Final = 24
_HOLLOW_MAX: Final = 24
"""More hollow dots would hide a band."""
_SIGNS: Final = {">": "above", ">=": "at least", "<": "below", "<=": "at most"}


def of_plot(plot: Plot, model: Vocabulary) -> Drawing:
    """Returns the readings if they are few, and else each bucket's least and greatest."""
    chart = plot.chart

    def extents(readings: Sequence[Reading]) -> list[Extent]:
        return [Extent(r.time_us, r.number, r.number, sentence(chart, r, model)) for r in readings]

    drawn = extents(plot.points) or [_of_bucket(chart, bucket, model) for bucket in chart.buckets]
    runs = list[list[Extent]]()
    longest_us = _gap_us(plot)
    for extent in drawn:
        if not runs or (longest_us and extent.time_us - runs[-1][-1].time_us > longest_us):
            runs.append([])
        runs[-1].append(extent)
    late = (
        [] if plot.late == _count(chart) else [reading for reading in plot.marked if reading.late]
    )
    if not plot.points:
        late = late[:: len(late) // _HOLLOW_MAX + 1]
    names = {}
    if _has_codes(chart, model):
        codes = {n for e in drawn for n in (e.low, e.high)} | {r.number for r in plot.marked}
        names = {code: shortened(_value(chart, code, model), _NAME_MAX) for code in sorted(codes)}
    irregular = extents([reading for reading in plot.marked if reading.irregular])
    stepped = bool(names) or not is_series(chart.key)
    replaced = [
        OldValue(
            replacement.change.time_us,
            replacement.old,
            *_old_words(chart, replacement, replacement.old, model),
        )
        for replacement in plot.replaced
        if replacement.old is not None and (not names or replacement.old in names)
    ]
    return Drawing(runs, not plot.points, extents(late), irregular, names, stepped, replaced)


def with_backdrop(drawing: Drawing, chart: Chart, backdrop: Backdrop, model: Vocabulary) -> Drawing:
    """Returns a drawing with limits, episodes and custody. Codes have no limits."""
    spells = [
        spell
        for page in backdrop.episodes.values()
        for spell in page.items
        if not spell.not_checked
    ]
    last_us = drawing.runs[-1][-1].time_us  # a band ends where its last bucket begins
    spans = [
        (spell.is_too_short, Span(min(spell.start_us, last_us), spell.end_us or INT_MAX))
        for spell in spells
    ]
    limits = [] if drawing.names else backdrop.limits
    return drawing._replace(
        limits=[
            [LimitStep(us, n, _limit_label(limit, n or 0, chart, model)) for us, n in limit.steps]
            for limit in limits
        ],
        episodes=[span for is_brief, span in spans if not is_brief],
        brief=[span for is_brief, span in spans if is_brief],
        custody=[Span(*tenure.period, tenure.member or "not known") for tenure in backdrop.tenures],
    )


def _limit_label(limit: Limit, number: float, chart: Chart, model: Vocabulary) -> str:
    """Returns `cold: above 8 °C for 30 minutes`, or `range: must be at most 120 (Ceiling)`."""
    number = float(f"{number:.12g}")  # without the noise of a conversion
    text = f"{_SIGNS[limit.sign]} {words.exact(number, chart.unit)}"
    if limit.key:
        text += f" ({shortened(model.name(limit.key), _NAME_MAX)})"
    if not limit.is_decisive:
        text += ", among other conditions"
    elif limit.is_required:
        text = f"must be {text}"
    elif limit.duration_us:
        text += f" for {sentences.length(limit.duration_us)}"
    return f"{shortened(limit.rule.partition('/')[2], _NAME_MAX)}: {text}"


def episodes_caption(page: Page[EpisodeOrGap]) -> str:
    """Returns `2 episodes, 50 minutes in all`, and says so if a time was not checked."""
    spells = [spell for spell in page.items if not spell.not_checked]
    reasons = sorted({spell.not_checked for spell in page.items} - {""})
    if not spells and (reasons or page.warnings or page.next):
        return "not all of this time was checked" + "".join(
            f", since {first_reason}" for first_reason in reasons[:1]
        )
    if not spells:
        return "no episode"
    text = plural(len(spells), "episode")
    if page.next:
        text = f"the last {text}"
    if held_us := sum(spell.held_us for spell in spells):
        text += f", {sentences.length(held_us)}"
        if len(spells) > 1:
            text += " in all"
    if brief := sum(spell.is_too_short for spell in spells):
        text += (
            f" ({brief:,} too short for the rule)" if spells[1:] else " (too short for the rule)"
        )
    if reasons or page.warnings:
        text += "; not all of this time was checked"
    return text


def corrections_caption(plot: Plot, model: Vocabulary) -> str:
    """Returns `12 corrections by admin (polar), of readings of 8.3 °C to 14.2 °C`."""
    chart = plot.chart
    changes = [replacement.change for replacement in plot.replaced]
    text = plural(chart.corrections, "correction")
    if len(changes) < chart.corrections:
        text += f", the last {len(changes):,}"
    if authors := sorted({author for change in changes for author in change.origin.authors}):
        text += f" by {words.authors(authors)}"
    old = sorted({replacement.old for replacement in plot.replaced if replacement.old is not None})
    if not old or _has_codes(chart, model):
        return text
    ends = " to ".join(_value(chart, extreme, model) for extreme in sorted({old[0], old[-1]}))
    return f"{text}, of {'readings' if changes[1:] else 'a reading'} of {ends}"


def _old_words(chart: Chart, replaced: Replaced, old: float, model: Vocabulary) -> tuple[str, str]:
    """Returns the label and the tooltip of a value that no longer counts."""
    was = _value(chart, old, model)
    change = replaced.change
    verb = "withdrawn" if change.withdrawn else "corrected"
    when = words.moment(change.origin.block_time_us)
    return f"was {was}", f"{was} for {words.reading_time(change.time_us)} was {verb} {when}"


def _gap_us(plot: Plot) -> float | None:
    """Returns the length from which a pause in a series is a gap.

    A band has more readings than steps, so its usual interval is at most one step.
    """
    chart = plot.chart
    if not (chart.buckets[1:] and is_series(chart.key)):
        return None
    times_us = dict.fromkeys(point.time_us for point in plot.points)
    pauses_us = [later - earlier for earlier, later in pairwise(times_us)]
    return _GAP * max(chart.every_us, median(pauses_us or [0]))


def longest_gap(plot: Plot) -> tuple[int, int] | None:
    """Returns the times between which a series has its longest gap; None if it has none."""
    buckets = plot.chart.buckets
    least_us = _gap_us(plot)
    pauses = [*pairwise(point.time_us for point in plot.points)] or [
        (earlier.to_us, later.from_us) for earlier, later in pairwise(buckets)
    ]
    from_us, to_us = max(pauses, key=lambda pause: pause[1] - pause[0], default=(0, 0))
    return (from_us, to_us) if least_us and to_us - from_us > least_us else None


def sentence(chart: Chart, reading: Reading, model: Vocabulary) -> str:
    """Returns a reading with its time and, if it is marked, when and how it was recorded."""
    text = f"{_value(chart, reading.number, model)} for {words.reading_time(reading.time_us)}"
    if reading.late or reading.irregular:
        text += f", recorded {words.moment(reading.recorded_us)}"
    if reading.repeated:
        return f"{text}, when that time already had a value"
    return f"{text}, after later readings" if reading.out_of_order else text


def caption(plot: Plot, model: Vocabulary) -> str:
    """Returns how many readings a plot has, how they are drawn, and how many were late."""
    chart = plot.chart
    count = _count(plot.chart)
    text = plural(count, "reading")
    if not _has_codes(chart, model):
        low = min(b.min for b in chart.buckets)
        high = max(b.max for b in chart.buckets)
        lowest = (
            f"{words.number(low) if chart.unit else words.value(low)} to " if low < high else ""
        )
        text += f", {lowest}{words.value(high, chart.unit)}"
    if chart.corrections:
        text += f", after {plural(chart.corrections, 'correction')}"
    if not plot.points:
        length = words.duration(chart.every_us)
        if chart.every_us < SECOND_US:
            length = f"{chart.every_us // 1000} ms"
        text += f", drawn as a band from lowest to highest in steps of {length}"
        if model.is_enum(chart.key):
            text += ". Zoom in to see the values between them"
    if not plot.examined:
        return f"{text}. Zoom in to see all that came late or out of order."
    if plot.late == count:
        return f"{text}. {'All were' if count > 1 else 'It was'} recorded over a day late."
    late = f" Recorded over a day late: {plot.late:,} (hollow dots)." if plot.late else ""
    return f"{text}.{late}"


def _count(chart: Chart) -> int:
    return sum(bucket.count for bucket in chart.buckets)


def _has_codes(chart: Chart, model: Vocabulary) -> bool:
    return chart.boolean or model.is_enum(chart.key)


def _value(chart: Chart, number: float, model: Vocabulary) -> str:
    if chart.boolean:
        return words.value(bool(number))
    name = model.enum_name(chart.key, int(number)) if number == int(number) else ""
    return name or words.exact(number, chart.unit)


def _of_bucket(chart: Chart, bucket: Bucket, model: Vocabulary) -> Extent:
    ends = " to ".join(
        _value(chart, extreme, model) for extreme in sorted({bucket.min, bucket.max})
    )
    tip = f"{ends} in {plural(bucket.count, 'reading')} from {words.reading_time(bucket.from_us)}"
    return Extent(bucket.from_us, bucket.min, bucket.max, tip)

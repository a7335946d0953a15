"""The section "Mending a series" of protocol-3.md, once more."""

import math
from contextlib import suppress
from itertools import pairwise
from typing import Any, NamedTuple

from tests.support.reference.second_corrections import (
    HOUR,
    canonical_changes,
    digested,
    hour_of,
    like,
    month_number,
)
from tests.support.reference.second_definitions import paths_of
from tests.support.reference.second_edition import SecondEdition
from tests.support.reference.second_implementation import (
    Event,
    Map,
    RefusedError,
    decode,
    encode,
    get,
    matches,
    need,
    value_of,
)
from tests.support.reference.second_rules import MISSING
from tests.support.reference.second_support import arguments_of
from tests.support.reference.second_turns import Moment, Turn, relationships_in


class Mend(NamedTuple):
    key: str
    twin_id: str
    times: list[int]
    authors: Any
    series: Map
    taken: list[Map]


def outline_of(recount: Map) -> Any:
    items = decode(decode(recount["totals"])[0] or encode(None))
    return None if items is None else [*zip(items[::2], items[1::2], strict=True)]


def reads(path: str, key: str) -> bool:
    return f"{path}/".startswith((f"{key}/", f"before/{key}/"))


def is_coupled(flat: list[Any], key: str) -> bool:
    if flat[0] == "&&":
        return any(is_coupled(each, key) for each in arguments_of(flat))
    series = [it for it in paths_of(flat) if matches("(before/|related/[^/]+/)?telemetry/.*", it)]
    return len({reads(it, key) for it in series}) == 2


class Mending(SecondEdition):
    """Keeps outlines, and judges corrections by them."""

    def execute(self) -> list[Event]:
        self.mends, self.taken = dict[int, Mend](), list[Map]()
        return super().execute()

    def put_recount(self, m: Any, key: str, recount: Map, earlier: Map | None) -> None:
        samples, changes = outline_of(earlier) if earlier else [], canonical_changes(m)
        if samples is not None:
            waiting = [it for at, it in enumerate(changes) if not earlier or earlier["pending"][at]]
            for batch in m.batches:
                values = [*batch.doubles, *batch.ints, *map(value_of, batch.values)]
                for time, value in zip(batch.times_us, values, strict=True):
                    met = [
                        it for it in waiting if (it[0], digested(it[1])) == (time, digested(value))
                    ]
                    waiting = [it for it in waiting if not met or it is not met[0]]
                    samples += [(time, encode(it)) for it in (met[0][2:] if met else [value])]
            samples.sort(key=lambda sample: sample[0])
            times = [-1, *[time for time, _ in samples], math.inf]
            raw = encode(
                [
                    item
                    for at, sample in enumerate(samples)
                    if at in (0, len(samples) - 2, len(samples) - 1)
                    or any(times[at] <= each[0] <= times[at + 2] for each in changes)
                    for item in sample
                ]
            )
            raw = raw if len(raw) <= 65_536 else encode(None)
            recount["totals"] = encode([raw, *decode(recount["totals"])[1:]])
        super().put_recount(m, key, recount, earlier)

    def pay_for_recount(self, key: str) -> None:
        self.pay(len(self.state.get(key, b"")) // 4)

    def take(self, name: str, hour: str, changes: list[list[Any]]) -> Map:
        self.taken.append(super().take(name, hour, changes))
        return self.taken[-1]

    def correct_samples(self, m: Any) -> Event:
        self.taken, series = [], get(self.state, f"telemetry/{m.twin_id}/{m.series}")
        times, key = sorted(each.time_us for each in m.changes), f"telemetry/{m.series}"
        self.mends[self.operation] = Mend(key, m.twin_id, times, self.authors, series, self.taken)
        return super().correct_samples(m)

    def is_met(self, turn: Turn) -> bool:
        if turn.is_met():
            return True
        need(len(turn.active) == 1)
        (key,), twin_id = turn.active, turn.rule.twin_id
        at_hand = [self.mends[at] for at in self.kept if self.events[at][0] == "SAMPLES_CORRECTED"]
        mends = [it for it in at_hand if (it.twin_id, it.key) == (twin_id, key)]
        recorded = {f"telemetry/{it.name}" for it in self.done if it[:2] == ("record", twin_id)}
        need(mends and key not in recorded)
        need(any(it.startswith("before/") and reads(it, key) for it in turn.paths))
        need(not is_coupled(turn.rule.tree["expression"], key))
        need(not relationships_in(turn.paths) & self.names(twin_id, "relate", "unrelate"))
        others = sorted({it.removeprefix("before/") for it in turn.paths if not reads(it, key)})
        new, old = ([self.record_at(turn, it, old=old) for it in others] for old in (False, True))
        need(new == old)
        for mend in mends if self.span(mends[0]) else mends[:1]:
            need(all(self.allows(turn, key, *step) for step in self.steps(mend, mends)))
        need(not self.turns_back(turn, mends[0]))
        authors = self.authors
        for mend in filter(self.is_last, mends):
            self.authors = mend.authors
            self.need_agreement(self.terms_of(turn.rule.version)["parties"])
        self.authors = authors
        return True

    def record_at(self, turn: Turn, path: str, *, old: bool) -> bytes:
        state, twin_id = turn.states[old], turn.rule.twin_id
        if not path.startswith("related/"):
            return self.leaf(turn.rule, state, path)
        _, name, rest = path.split("/", 2)
        if sum(it.startswith(f"relationship/{twin_id}/{name}/") for it in state) > 1:
            return b""
        reading = turn.related(name, old=old)
        return b"" if reading is None else self.leaf(reading.rule, state, rest)

    def allows(self, turn: Turn, key: str, previous: Any, value: Any) -> bool:
        return turn.value(Moment(0, {key: value}, {key: previous})) is True

    def name_in(self, mend: Mend) -> str:
        return mend.twin_id + mend.key.removeprefix("telemetry")

    def span(self, mend: Mend) -> Any:
        return get(self.state, f"telemetry/{self.name_in(mend)}")

    def is_last(self, mend: Mend) -> bool:
        return not self.span(mend) or mend.times[-1] >= self.span(mend)["latest_us"]

    def filled(self, mend: Mend, form: str) -> dict[str, Any]:
        prefix = f"totals/{self.name_in(mend)}/"
        periods = {
            it: get(self.state, prefix + it) for it in self.below(prefix) if matches(form, it)
        }
        return {period: totals for period, totals in sorted(periods.items()) if totals[1]}

    def outline(self, mend: Mend, hour: str, recounts: list[Map]) -> Any:
        digest = get(self.state, f"totals/{self.name_in(mend)}/{hour}")[8]
        self.pay(100)
        for each in recounts:
            raw, *_, its_digest = decode(each["totals"])
            if raw and its_digest == digest:
                need(outline_of(each) is not None)
                self.pay(len(raw) // 4)
                return outline_of(each)
        raise RefusedError

    def stored_recounts(self, mend: Mend, mends: list[Mend], hour: str) -> list[Map]:
        self.pay(100 * (len(mend.authors) + len(mends)))
        keys = [f"recount/{self.name_in(mend)}/{hour}/#{it.identity}" for it in mend.authors]
        return [get(self.state, key) for key in keys if key in self.state]

    def beside(self, mend: Mend, mends: list[Mend], start: str, hour: str) -> list[Any]:
        self.pay(30 * (abs(month_number(start) - month_number(hour)) + 1))
        _, count, numbers, least, greatest, *_ = self.filled(mend, HOUR)[hour]
        if count == numbers and least == greatest:
            return [(-1 if hour < start else math.inf, encode(least))] * min(count, 2)
        taken = [it for each in mends for it in each.taken]
        return self.outline(mend, hour, taken + self.stored_recounts(mend, mends, hour))

    def steps(self, mend: Mend, mends: list[Mend]) -> list[Any]:
        if not self.span(mend):
            return [(MISSING, MISSING)]
        own = start = hour_of(mend.times[0])
        hours, is_last = [*self.filled(mend, HOUR)], self.is_last(mend)
        recounts = mend.taken[:1]
        if not decode(mend.taken[0]["totals"])[0]:
            stored = self.stored_recounts(mend, mends, own)
            recounts = [it for it in stored if it["changes"] == mend.taken[0]["changes"]]
        samples = self.outline(mend, own, recounts)
        for hour in [*[it for it in hours if it < own][::-1], ""]:
            if len(samples) > is_last and samples[0][0] < mend.times[0]:
                break
            more = self.beside(mend, mends, start, hour)[-2:] if hour else [(-1, b"")]
            samples, start = more + samples, hour
        if not is_last and all(time <= mend.times[-1] for time, _ in samples):
            samples += self.beside(mend, mends, own, min(it for it in hours if it > own))[:1]
        return [
            (self.as_stored(mend, one[1]), self.as_stored(mend, other[1]))
            for at, (one, other) in enumerate(pairwise(samples))
            if any(one[0] <= it <= other[0] for it in mend.times)
            or (is_last and at + 2 == len(samples))
        ]

    def as_stored(self, mend: Mend, raw: bytes) -> Any:
        if not raw:
            return MISSING
        value = like(mend.series["value"], decode(raw))
        with suppress(RefusedError):
            value = self.stored_sample(self.record_of(mend.twin_id), mend.key[10:], value)
        return value

    def turns_back(self, turn: Turn, mend: Mend) -> bool:
        series = self.span(mend) or {"value": None}
        old, new = mend.series["value"], series["value"]
        if {type(old), type(new)} - {int, float} or old == new:
            return False
        first, last = (month_number(hour_of(series[it])) for it in ("earliest_us", "latest_us"))
        self.pay(30 * (last - first + 1))
        months = self.filled(mend, "[0-9]{4}-[0-9]{2}").values()
        if any(it[1] != it[2] for it in months):
            return False
        least, greatest = min(it[3] for it in months), max(it[4] for it in months)
        near, far = (greatest, least) if new > old else (least, greatest)
        if far == new or not min(old, new) <= far <= max(old, new):
            return False
        is_whole = type(far) is int and type(new) is int
        adjacent = far + (new > far) - (new < far) if is_whole else math.nextafter(far, new)
        return not any(self.allows(turn, mend.key, far, it) for it in (new, near, adjacent))

"""The section "Mending a series" of protocol-3.md, once more."""

import math
from dataclasses import dataclass
from typing import Any, Final

from tests.support.reference.second_corrections import HOUR, hour_of, month_number
from tests.support.reference.second_definitions import paths_of
from tests.support.reference.second_edition import TOUCHES, SecondEdition
from tests.support.reference.second_implementation import (
    Map,
    encode,
    get,
    matches,
    need,
)
from tests.support.reference.second_witnesses import arguments_of
from tests.support.reference.second_rules import MISSING, Rule
from tests.support.reference.second_turns import (
    Moment,
    Turn,
    View,
)

MONOTONE: Final = ("+", "-", "*", "neg", "min", "max", "floor", "ceil", "round", "int", "double")


@dataclass
class SecondTest:
    """That of a requirement after corrections. Its maps have an entry for each mend."""

    turn: Turn
    end: Moment
    olds: Map
    news: Map
    bounds: Map
    inners: Map
    extremes: Map
    replaced: set[str]

    def has(self, flat: list[Any], truth: bool, present: Map, previous: Map) -> bool:
        moment = Moment(0, {key: present[key] for key in previous}, previous, self.end.first)
        return self.turn.ledger.evaluate(flat, View(self.turn, moment)) is truth

    def passes(self, flat: list[Any], truth: bool, keys: list[str]) -> bool:
        is_met, inners = False, self.inners
        for at in (0, 1):
            side = {key: self.bounds[key][at] for key in keys}
            inner = {key: inners[key][at] for key in keys if at in inners.get(key, ())}
            tries = [side, side | inner] if inner else [side]
            if any(self.has(flat, truth, self.news, each) for each in tries):
                is_met = True
            elif self.replaced & set(keys) or self.has(flat, truth, self.olds, side):
                return False
        return is_met or self.has(flat, truth, self.news, {key: self.news[key] for key in keys})

    def mends_of(self, flat: list[Any]) -> list[str]:
        paths = [f"{each}/" for each in paths_of(flat)]
        return [key for key in self.news if any(it.startswith(f"before/{key}/") for it in paths)]

    def is_sure(self, flat: list[Any], truth: bool) -> bool:
        self.turn.ledger.pay(len(self.news) * (1 + len(paths_of(flat))))
        keys, parts = self.mends_of(flat), arguments_of(flat)
        if not keys:
            return self.has(flat, truth, {}, {})
        if flat[0] == "!":
            return self.is_sure(parts[0], not truth)
        if flat[0] in ("&&", "||"):
            quantifier = all if (flat[0] == "&&") == truth else any
            return quantifier(self.is_sure(each, truth) for each in parts)
        if flat[0] == "?:":
            chosen = next((at for at in (1, 2) if self.is_sure(parts[0], at == 1)), None)
            return chosen is not None and self.is_sure(parts[chosen], truth)
        lower, upper = ({key: self.bounds[key][at] for key in keys} for at in (0, 1))
        far = [lower | {key: it} for key in keys for it in self.extremes.get(key, ())]
        return (
            (lower == upper or self.is_gapless(flat, truth))
            and self.passes(flat, truth, keys)
            and all(
                self.has(flat, truth, self.news, it) or not self.has(flat, truth, self.olds, it)
                for it in far
            )
        )

    def is_gapless(self, flat: list[Any], truth: bool) -> bool:
        name, parts = flat[0], arguments_of(flat)
        moving = [at for at, each in enumerate(parts) if self.mends_of(each)]
        if name == "has" or len(moving) != 1:
            return name == "has" and parts[0][0] == "read"
        part = parts[moving[0]]
        if name in ("==", "!="):
            is_allowed = ["literal", None] in parts or truth == (name == "==")
            return is_allowed and self.is_monotone(part)
        lesser = int(name.startswith(">") == truth)
        part = part[2:] if part[0] == "abs" and moving == [lesser] else part
        return name in ("<", "<=", ">", ">=") and self.is_monotone(part)

    def is_monotone(self, flat: list[Any]) -> bool:
        parts = arguments_of(flat)
        moving = [at for at, each in enumerate(parts) if self.mends_of(each)]
        is_kept = flat[0] in MONOTONE or (flat[0], moving) == ("/", [0])
        is_call = is_kept and len(moving) == 1
        return flat[0] == "read" or (is_call and self.is_monotone(parts[moving[0]]))


class Mending(SecondEdition):
    """Lets corrections pass that a requirement of version 2 would refuse."""

    def correct_samples(self, m: Any) -> Any:
        self.correctors = getattr(self, "correctors", {}) | {self.operation: self.authors}
        return super().correct_samples(m)

    def bounds(self, name: str, series: Map) -> list[Any]:
        """Those of the sample before the latest; none unless they are numbers."""
        if series["count"] == 1:
            return [MISSING, MISSING]
        hour = last = hour_of(series["latest_us"])
        if get(self.state, f"totals/{name}/{hour}")[1] == 1:
            hours = [it for it in self.below(f"totals/{name}/") if matches(HOUR, it) and it < last]
            hour = max(it for it in hours if get(self.state, f"totals/{name}/{it}")[1])
            self.pay(30 * (month_number(last) - month_number(hour) + 1))
        _, samples, numbers, least, greatest, *_ = get(self.state, f"totals/{name}/{hour}")
        return [least, greatest] if samples == numbers else []

    def extremes(self, name: str, series: Map) -> list[Any]:
        if series["count"] == 1:
            return []
        first, last = (month_number(hour_of(series[it])) for it in ("earliest_us", "latest_us"))
        self.pay(30 * (last - first + 1))
        months = [it for it in self.below(f"totals/{name}/") if matches("[0-9]{4}-[0-9]{2}", it)]
        totals = [get(self.state, f"totals/{name}/{it}") for it in sorted(months)]
        numbers, value = [it for each in totals if each[2] for it in each[3:5]], series["value"]
        pair = [min(numbers), max(numbers)] if numbers else []
        return [it for it in pair if type(value) is bool or it != value]

    def inner_numbers(self, name: str, series: Map, old: Any, pair: list[Any]) -> dict[int, Any]:
        """Those of the bounds that have one, by side."""
        new, hour = series["value"], hour_of(series["latest_us"])
        if not pair and type(old) in (int, float) and type(new) in (int, float) and old != new:
            return dict.fromkeys((0, 1), math.nextafter(new, math.inf if new > old else -math.inf))
        if get(self.state, f"totals/{name}/{hour}")[1] == 1 or pair.count(new) != 1:
            return {}
        side = pair.index(new)
        if {*map(type, pair)} == {int}:
            return {side: pair[side] + (1, -1)[side]}
        return {side: math.nextafter(pair[side], pair[1 - side])}

    def need_mended(self, turn: Turn, end: Moment) -> None:
        twin_id, olds, news, bounds = turn.rule.twin_id, Map(), Map(), Map()
        replaced, inners, extremes = set[str](), Map(), Map()
        need(turn.looks_back and any(turn.columns[each].corrected for each in turn.active))
        for key in sorted(turn.active):
            name, before = key.removeprefix("telemetry/"), turn.columns[key].before
            deeds = [it for it in self.done if it[1:3] == (twin_id, name) and it[0] not in TOUCHES]
            if not before or any(each.kind == "record" for each in deeds):
                continue
            self.pay(100)
            after, pair, is_new = (
                get(self.state, f"telemetry/{twin_id}/{name}"),
                [MISSING] * 2,
                False,
            )
            if after:
                if all(encode(after[it]) == encode(before[it]) for it in ("latest_us", "value")):
                    continue
                is_new = any(it.sample and it.sample[0] == after["latest_us"] for it in deeds)
                extremes[key] = self.extremes(f"{twin_id}/{name}", after)
                pair = self.bounds(f"{twin_id}/{name}", after)
                inners[key] = self.inner_numbers(f"{twin_id}/{name}", after, before["value"], pair)
                pair = pair or [after["value"]] * 2 * (not is_new)
            if pair:
                olds[key], news[key] = before["value"], after["value"] if after else MISSING
                bounds[key], replaced = pair, replaced | ({key} if is_new else set())
        need(news)
        test = SecondTest(turn, end, olds, news, bounds, inners, extremes, replaced)
        flat = turn.rule.tree["expression"]
        need(test.passes(flat, True, list(news)) and test.is_sure(flat, True))
        self.need_parties(turn.rule, set(news))

    def need_parties(self, rule: Rule, keys: set[str]) -> None:
        authors = self.authors
        for at in self.kept:
            named = {(it.kind, it.twin_id, f"telemetry/{it.name}") for it in self.deeds[at]}
            if named & {("correct", rule.twin_id, key) for key in keys}:
                self.authors = self.correctors[at]
                self.need_agreement(self.terms_of(rule.version)["parties"])
        self.authors = authors

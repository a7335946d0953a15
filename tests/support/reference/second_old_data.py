"""The sections "Old data", "Mending a series" and "Skipped twins" of protocol-3.md, once more."""

import math
from dataclasses import dataclass
from typing import Any, Final

from tests.support.reference.second_corrections import HOUR, hour_of, month_number
from tests.support.reference.second_definitions import paths_of
from tests.support.reference.second_edition import TARGETS_AT_ONCE, TOUCHES, SecondEdition
from tests.support.reference.second_implementation import (
    Map,
    State,
    decode,
    encode,
    get,
    matches,
    need,
)
from tests.support.reference.second_rules import MISSING, Plan, Rule, salted
from tests.support.reference.second_turns import (
    ACTED,
    NO_DEBT,
    UNTIL,
    Deciding,
    Firing,
    Moment,
    Turn,
    View,
    own_paths,
    waits,
)

TEN_MINUTES_US: Final = 600_000_000
MONOTONE: Final = ("+", "-", "*", "neg", "min", "max", "floor", "ceil", "round", "int", "double")


def desired_in(action: Map) -> list[bool]:
    """For each assignment of a `set`, whether it is of a desired value."""
    paths = [path for path, _ in action["assignments"] if action["kind"] == "set"]
    return [path.startswith("desired/") for path in paths]


def arguments_of(flat: list[Any]) -> list[list[Any]]:
    """The flat form of each argument of a call."""
    arguments, wanted = list[list[Any]](), 0
    for name, content in zip(flat[2::2], flat[3::2], strict=True):
        if not wanted:
            arguments.append([])
            wanted = 1
        arguments[-1] += name, content
        wanted += (0 if name in ("literal", "read", "variable") else content) - 1
    return arguments


class DecidingByAge(Deciding):
    """Stage 2 for a `when` that commands. An age is [age, superseded, the debt that it pays]."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        actions = self.rule.tree["actions"]
        self.timeouts = [each["timeout_us"] for each in actions if each["kind"] == "send"]
        self.has_desired = any(any(desired_in(each)) for each in actions)
        is_silent = bool(self.rule.tree["second"]["silent"])
        self.commands = not is_silent and bool(self.timeouts or self.has_desired)
        self.ages: list[list[Any]] = []
        self.last: list[Any] = []
        self.is_true, self.is_settling = False, False

    def take(self, truth: bool, time: int, moment: Moment) -> None:
        self.is_true = truth
        super().take(truth, time, moment)

    def settle(self, moment: Moment) -> None:
        if self.silent and not moment.old and self.run and self.run[ACTED]:
            self.ledger.pay(15 * len(self.silent))
            written = self.ledger.last_written(self.rule, self.states[0], self.silent)
            if self.run[ACTED] <= written:
                is_old = max(self.run[UNTIL], written + self.duration) <= self.now
                self.run[ACTED] = self.now if is_old else 0
            return
        self.is_settling = True
        super().settle(moment)
        self.is_settling = False

    def debt_after(self, age: int, *, is_superseded: bool) -> list[Any]:
        return [age * any(it <= age for it in self.timeouts), is_superseded and self.has_desired]

    def fire(self, time: int, moment: Moment, item: int) -> None:
        count = len(self.outcomes)
        super().fire(time, moment, item)
        if len(self.outcomes) == count or not self.commands:
            return
        age = max(0, (self.run[UNTIL] if self.is_settling else self.now) - time)
        self.ages.append([age, item == 1 or age > TEN_MINUTES_US, None])
        if item == 0:
            self.last = self.ages[-1]
        elif age < self.rule.tree["dead_time_us"]:
            old, new = self.memory.load()["debt"], self.debt_after(age, is_superseded=True)
            self.memory.items["debt"] = [max(old[0], new[0]), new[1]]

    def can_pay(self, debt: list[Any], age: int) -> bool:
        return (debt[1] and self.has_desired) or any(age < it <= debt[0] for it in self.timeouts)

    def search(self, flat: list[Any], truth: bool | None, *, joint: bool) -> None:
        """Finds the witnesses of a part."""
        self.ledger.pay(1 + len(paths_of(flat)))
        if truth is not None and flat[0] == "!":
            self.search(flat[2:], not truth, joint=joint)
        elif truth is not None and flat[0] in ("&&", "||"):
            needs_all = (flat[0] == "&&") == truth
            for each in arguments_of(flat):
                if (
                    needs_all
                    or any(path.startswith("before/") for path in paths_of(each))
                    or self.ledger.evaluate(each, View(self, Moment())) is truth
                ):
                    self.search(each, truth, joint=joint or needs_all)
        else:
            paths = own_paths(paths_of(flat))
            joint = joint or len(paths) > 1
            self.witnesses |= {(path, joint) for path in paths}
            for key, expression in self.derived.items():
                visit = key, truth if flat == ["read", key] else None, joint
                if any(f"{it}/".startswith(f"{key}/") for it in paths) and visit not in self.seen:
                    self.seen.add(visit)
                    self.search(expression, visit[1], joint=joint)

    def readings_us(self) -> list[int]:
        ledger, rule, times = self.ledger, self.rule, []
        trees = [each.tree for each in ledger.loaded if each.twin_id == rule.twin_id]
        self.derived = {it["path"]: it["expression"] for it in trees if it["kind"] == "derive"}
        self.witnesses, self.seen = set[tuple[str, bool]](), set[Any]()
        self.search(rule.tree["expression"], True, joint=False)
        series = [it for it, joint in self.witnesses if joint and it.startswith("telemetry/")]
        records = [decode(raw) for it in series if (raw := ledger.leaf(rule, self.states[0], it))]
        delays = [int(it["origin"]["block_time"]) - it["latest_us"] for it in records]
        came_late = any(delay >= timeout for delay in delays for timeout in self.timeouts)
        for path in {path for path, _ in self.witnesses}:
            if path.startswith("telemetry/") or (path, False) in self.witnesses or not came_late:
                times += ledger.times_of_changes(rule, {path})
                continue
            new, old = (ledger.leaf(rule, state, path) for state in self.states)
            if len({raw and encode(decode(raw)["value"]) for raw in (new, old)}) > 1:
                origin = decode(new)["origin"] if new else {"observed_at": self.now}
                own = origin["observed_at"]
                times.append(int(origin["block_time"] if own is None else own))
        return [min(each, self.now) for each in times]

    def conclude(self) -> None:
        if not self.commands:
            return
        debt, is_borne_out = self.memory.load()["debt"], self.is_true and not waits(self.run)
        if self.last:
            if is_borne_out:
                is_old = any(it <= self.last[0] for it in self.timeouts)
                ages = [self.now - it for it in self.readings_us()] if is_old else []
                self.last[:2] = min([self.last[0], *ages]), False
            debt = self.debt_after(self.last[0], is_superseded=self.last[1])
        elif is_borne_out and debt != NO_DEBT and (times := self.readings_us()):
            age = self.now - max(times)
            if self.can_pay(debt, age):
                self.plan(max(times), Moment())
                self.ages.append([age, False, debt])
                debt = self.debt_after(min(age, debt[0]), is_superseded=False)
        is_kept = is_borne_out or self.rule.tree["dead_time_us"]
        self.memory.items["debt"] = debt if is_kept else NO_DEBT
        self.outcomes = [
            each and self.shortened(each, *age)
            for each, age in zip(self.outcomes, self.ages, strict=True)
        ]

    def shortened(self, firing: Firing, age: int, is_superseded: bool, debt: Any) -> Firing:
        def sends(timeout: int) -> bool:
            return age < timeout and (not debt or timeout <= debt[0])

        def sets(is_desired: bool) -> bool:
            return not is_superseded and (not debt or debt[1]) if is_desired else not debt

        effects, values = [], firing.values
        for each in firing.plan.effects:
            if each.HasField("update_twin"):
                kept = [it for it in each.update_twin.changes if sets(it.section == 2)]
                each.update_twin.ClearField("changes")
                each.update_twin.changes.extend(kept)
                effects += [each] * bool(kept)
            elif each.HasField("send_command"):
                effects += [each] * sends(each.send_command.deadline_us - self.now)
            elif not debt:
                effects.append(each)
        for action in (it for it in self.rule.tree["actions"] if "each" in it):
            if action["kind"] == "send":
                values = values if sends(action["timeout_us"]) else None
            else:
                pairs = zip(values or (), desired_in(action), strict=True)
                values = [raw if sets(is_desired) else b"" for raw, is_desired in pairs]
                values = values if any(values) else None
        return Firing(firing.plan._replace(effects=effects), values)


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


class OldData(SecondEdition):
    """What version 3 changes in the stages after a transaction."""

    deciding = DecidingByAge

    def last_written(self, rule: Rule, state: State, paths: list[str]) -> int:
        records = [decode(raw) for path in paths if (raw := self.leaf(rule, state, path))]
        times = [(int(it["origin"]["block_time"]), it.get("latest_us", 2**63)) for it in records]
        return max(map(min, times), default=0)

    def begin_fan_out(self, rule: Rule, firing: Firing) -> None:
        name, number = rule.version.split("@")
        record, values, olds = get(self.state, f"fan-out/{rule.twin_id}/{name}"), firing.values, []
        if earlier := self.begun.get((rule.version, rule.twin_id)):
            olds = earlier.values
        elif record and record["version"] == int(number):
            is_open = not record["finished"] or self.below(self.skipped(rule))
            olds = record["values"] if is_open else []
        if olds and not all(values):
            desired = desired_in(next(it for it in rule.tree["actions"] if "each" in it))
            if any(desired[at] and olds[at] and not values[at] for at in range(len(olds))):
                return
            values = [new or old for new, old in zip(values, olds, strict=True)]
        super().begin_fan_out(rule, firing._replace(values=values))

    # "Mending a series"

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

    # "Skipped twins"

    def skipped(self, rule: Rule) -> str:
        return f"skipped/{rule.twin_id}/{rule.version.split('@')[0]}/"

    def retries(self, rule: Rule) -> bool:
        author, owner = self.signers[0], self.record_of(rule.twin_id)["owner"]
        is_allowed = author.role == 1 and author.member in (owner, rule.author.member)
        return is_allowed and bool(self.below(self.skipped(rule)))

    def perform(self, operation: Any) -> Any:
        if self.operation < len(self.body.operations):
            self.signers = self.authors
        return super().perform(operation)

    def go_on(
        self, rule: Rule, position: int, record: Map, targets: list[str], seed: bytes
    ) -> None:
        skipped, is_retry = self.below(self.skipped(rule)), record.get("finished", False)
        listed = skipped if is_retry else sorted({*targets, *skipped})
        taken = [each for each in listed if each > record["cursor"]] or listed * is_retry
        is_last, taken = len(taken) < TARGETS_AT_ONCE, taken[:TARGETS_AT_ONCE]
        while taken and self.rule_work + 2 * (self.most_work // 8) <= self.most_work:
            record["cursor"] = target = taken.pop(0)
            part, key, is_refused = (
                rule._replace(related_id=target),
                self.skipped(rule) + target,
                False,
            )
            record["failed"] -= is_retry
            if target in targets:
                is_refused = not self.reach(part, position, record, seed)
                record["failed" if is_refused else "done"] += 1
            else:
                self.pay(200)
                if is_retry:
                    self.fire(part, Plan(record["time_us"], seed, []))
            self.pay(150 * (is_refused != (target in skipped)))
            if not (is_refused and target in skipped):
                self.put_unless_empty(key, is_refused and {"salt": salted(seed, 0, key)})
        record["finished"] = is_retry or (is_last and not taken)

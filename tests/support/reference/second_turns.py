"""One turn of a rule, written a second time from "Reading", "Moments" and "Runs" of protocol-2.md.

Nothing is skipped or kept for speed: each moment is a new view of the twin.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from itertools import chain
from typing import Any, Final, NamedTuple

from tests.support.reference.second_definitions import expressions_of, name_of, paths_of
from tests.support.reference.second_implementation import (
    Map,
    RefusedError,
    State,
    decode,
    domain,
    encode,
    get,
    need,
)
from tests.support.reference.second_rules import (
    MISSING,
    Plan,
    Reading,
    Rule,
    WithRules,
    part_of,
)

HOUR_US: Final = 3_600_000_000
SINCE, UNTIL, ACTED = range(3)
NO_DEBT: Final = [0, False]
EMPTY: Final[Map] = {
    "debt": NO_DEBT,
    "failing": False,
    "fired": [None, None],
    "late": [],
    "run": [],
}
Sample = tuple[int, Any]


@dataclass
class Series:
    """The samples that a transaction brought for one series, and the record before it."""

    before: Map | None
    late: list[Sample] = field(default_factory=list)
    fresh: list[Sample] = field(default_factory=list)
    corrected: bool = False


@dataclass(frozen=True)
class Moment:
    """The values of the columns, by their series. `old` is the state before the transaction."""

    time: int = 0
    present: Map = field(default_factory=dict)
    previous: Map = field(default_factory=dict)
    first: bool = False
    old: bool = False

    def at_rest(self) -> "Moment":
        return replace(self, previous=self.present, first=False)


class Firing(NamedTuple):
    plan: Plan
    values: list[Any] | None
    """Those of an action with `each`."""


def own_paths(paths: set[str]) -> set[str]:
    return {path.removeprefix("before/") for path in paths if not path.startswith("related/")}


def all_paths(rule: Rule) -> set[str]:
    return set[str]().union(*map(paths_of, expressions_of(rule.tree)))


def relationships_in(paths: set[str]) -> set[str]:
    return {path.split("/")[1] for path in paths if path.startswith("related/")}


def is_restless(rule: Rule) -> bool:
    flat = rule.tree["expression"]
    reads_more = "now" in flat[::2] or relationships_in(paths_of(flat))
    return rule.tree["kind"] == "when" and bool(rule.tree["second"]["silent"] or reads_more)


def is_timed(rule: Rule) -> bool:
    return "second" in rule.tree and bool(is_restless(rule) or rule.tree["second"]["duration_us"])


class View(dict[str, Any]):
    """A twin at one moment, for the evaluator."""

    def __init__(self, turn: "Turn", moment: Moment) -> None:
        super().__init__()
        self.turn, self.moment = turn, moment
        self.is_patient = turn.rule.tree["kind"] == "when"  # too many steps reject nothing

    def __contains__(self, path: object) -> bool:
        return self[str(path)] is not MISSING

    def __missing__(self, path: str) -> Any:
        moment, own = self.moment, path.removeprefix("before/")
        if path.startswith("related/"):
            _, name, rest = path.split("/", 2)
            reading = self.turn.related(name, old=moment.old)
            return MISSING if reading is None else reading[rest]
        if (series := self.turn.owners.get(own)) in moment.present:
            value = (moment.present if own == path else moment.previous)[series]
            return part_of(value, own.removeprefix(series).split("/")[1:])
        return self.turn.readings[moment.old or (own != path and moment.first)][own]


class Turn:
    """Reads a twin at the moments of a transaction."""

    def __init__(
        self, ledger: WithRules, rule: Rule, before: State, series: dict[str, Series]
    ) -> None:
        self.ledger, self.rule, self.states = ledger, rule, (ledger.state, before)
        self.readings = [Reading(ledger, rule, state) for state in self.states]
        self.targets: dict[tuple[str, bool], Reading | None] = {}
        self.existed = f"twin/{rule.twin_id}" in before
        self.paths = paths_of(rule.tree["expression"])
        self.looks_back = any(path.startswith("before/") for path in self.paths)
        if series:
            below = [it for it in own_paths(all_paths(rule)) if it.startswith("telemetry/")]
            ledger.pay(sum(len(each.split("/")) for each in below))
        self.owners = {
            path: max(names, key=len)
            for path in own_paths(all_paths(rule))
            if (names := [name for name in series if f"{path}/".startswith(f"{name}/")])
        }
        self.columns = {name: series[name] for name in self.owners.values()}
        self.active = {self.owners[path] for path in own_paths(self.paths) & self.owners.keys()}

    def related(self, name: str, *, old: bool) -> Reading | None:
        if (name, old) not in self.targets:
            self.targets[name, old] = self.follow(name, self.states[old])
        return self.targets[name, old]

    def follow(self, name: str, state: State) -> Reading | None:
        ledger, rule, prefix = self.ledger, self.rule, f"relationship/{self.rule.twin_id}/{name}/"
        ledger.pay(50)
        keys = [key for key in state if key.startswith(prefix)]
        need(len(keys) < 2)
        if not keys:
            return None
        target, maker = keys[0].removeprefix(prefix), get(state, keys[0])["origin"]["authors"][0]
        with ledger.looking_at(state):
            ledger.pay_for_policy(target)
        members = [maker.split("/")[0]]
        followed = get(state, f"followed/{rule.twin_id}")
        if followed and get(state, keys[0])["origin"]["height"] <= followed["transferred"]:
            members.append(ledger.record_of(rule.twin_id)["owner"])
        visit = state, [] if members[0] == rule.author.member else members
        return Reading(ledger, rule._replace(twin_id=target, visit=visit), state)

    def value(self, moment: Moment) -> Any:
        return self.ledger.evaluate(self.rule.tree["expression"], View(self, moment))

    def moments(self, *, late: bool) -> Iterator[Moment]:
        """Yields the moments of a pass."""
        lists = {name: each.late if late else each.fresh for name, each in self.columns.items()}
        lists = {name: samples for name, samples in lists.items() if late or samples}
        olds = {} if late else {name: self.earlier_value(name) for name in lists}
        taken, first = dict.fromkeys(lists, 0), not late
        while times := [
            each[0] for n in self.active & set(lists) for each in lists[n][taken[n] :][:1]
        ]:
            moment = Moment(min(times), first=first)
            self.ledger.pay(len(self.columns))
            for name, samples in lists.items():
                due = sum(time <= moment.time for time, _ in samples[taken[name] :])
                moves = min(due, 1) if name in self.active else due
                self.ledger.pay(moves * (name not in self.active))
                taken[name] += moves
                values = [olds.get(name, samples[0][1] if samples else None)]
                values += [value for _, value in samples[: taken[name]]]
                if taken[name] or not late:
                    moment.present[name] = samples[0][1] if values[-1] is MISSING else values[-1]
                    moment.previous[name] = values[-2] if moves else moment.present[name]
            yield moment
            first = False

    def earlier_value(self, series: str) -> Any:
        return (self.columns[series].before or {"value": MISSING})["value"]

    def ends(self) -> list[Moment]:
        """The end, if there is one."""
        columns = [self.columns[name] for name in self.active]
        is_first = not any(each.fresh for each in columns)
        return [Moment(first=is_first)] * (is_first or any(each.corrected for each in columns))

    def is_met(self) -> bool:
        """Whether a requirement is true at every moment."""
        last = None
        for last in self.moments(late=True):
            if self.value(last) is not True:
                return False
        if last and self.looks_back:
            moved = {n: v for n, v in last.present.items() if not self.columns[n].corrected}
            olds = {name: self.earlier_value(name) for name in moved}
            if self.active & set(moved) and self.value(Moment(0, olds, moved)) is not True:
                return False
        rest = chain(self.moments(late=False), self.ends())
        return all(self.value(moment) is True for moment in rest)


class Memory:
    """The record `watch/` of a rule and a twin. It is loaded when it is first used."""

    def __init__(self, ledger: WithRules, rule: Rule) -> None:
        self.ledger, self.rule, self.items = ledger, rule, Map()
        self.key = f"watch/{rule.twin_id}/{name_of(rule.version)}"

    def load(self) -> Map:
        if not self.items:
            self.ledger.pay(30)
            state, record = (
                self.ledger.state,
                get(self.ledger.state, self.key) or decode(encode(EMPTY)),
            )
            self.items = {name: (EMPTY | record)[name] for name in EMPTY}
            followed = get(state, f"followed/{self.rule.twin_id}") or {"rules": []}
            if (
                record.get("acceptance") != self.position()
                and self.rule.version not in followed["rules"]
            ):
                self.items |= {"debt": NO_DEBT, "late": [], "run": []}
        return self.items

    def position(self) -> int:
        owner = self.ledger.record_of(self.rule.twin_id)["owner"]
        accepted = get(self.ledger.state, f"acceptance/{name_of(self.rule.version)}/{owner}")
        return accepted["origin"]["height"] * 2**20 + accepted["origin"]["index"] if accepted else 0

    def store(self, head: bytes) -> bool:
        """Writes the record if it differs, and returns whether it did."""
        ledger = self.ledger
        record = EMPTY | (get(ledger.state, self.key) or {})
        if all(record[name] == item for name, item in self.items.items()):
            return False
        ledger.pay(150)
        index = (len(ledger.body.operations) - 1).to_bytes(4, "big")
        parts = [ledger.body.salt, index, self.key.encode(), head, ledger.state.get(self.key, b"")]
        rest = {"acceptance": self.position(), "salt": domain("twin-salt", b"".join(parts))[:16]}
        items = {name: it for name, it in self.items.items() if (name, it) != ("debt", NO_DEBT)}
        ledger.put_unless_empty(self.key, self.items != EMPTY and items | rest)
        return True


def waits(run: list[int]) -> bool:
    return bool(run) and not run[ACTED]


def second_seed(ledger: WithRules, rule: Rule, head: bytes, secrets: list[bytes]) -> bytes:
    items = [rule.version, ledger.id, ledger.time_us, ledger.body.salt, head, *secrets]
    return domain("rule-seed", encode(items))


class Deciding(Turn):
    """Stage 2 for a `when`. Afterwards `outcomes` has its firings, and None for each failure."""

    def decide(self, head: bytes, *, touched: bool) -> bool:
        """Returns whether the rule is to fire or fail, or its record changed."""
        second, self.head, self.now = self.rule.tree["second"], head, self.ledger.time_us
        self.duration, self.silent, self.timed = (
            second["duration_us"],
            second["silent"],
            is_timed(self.rule),
        )
        self.memory, self.outcomes = Memory(self.ledger, self.rule), list[Firing | None]()
        self.run: list[int] = list(self.memory.load()["run"]) if self.timed else []
        self.seed, self.failed, self.knows_run = b"", False, self.timed
        self.earlier: bool | None = None
        if is_restless(self.rule) and self.existed:
            self.take(self.holds(Moment(old=True)), self.now, Moment(old=True))
            if self.silent:
                self.settle(Moment(old=True))
        if (
            not self.silent
            and self.duration
            and any(self.columns[n].corrected for n in self.active)
        ):
            for moment in self.moments(late=True):
                is_true = not self.is_covered(min(moment.time, self.now)) and self.truth(moment)
                self.failed |= is_true
        elif not self.silent:
            self.late_pass()
        self.fresh_pass()
        for moment in self.ends():
            self.end(moment)
        if self.timed:
            self.settle(Moment())
        self.conclude()
        if self.failed and not (touched and self.memory.items.get("failing")):
            self.outcomes.append(None)
        if self.timed:
            self.memory.items |= {"run": self.run, "failing": self.failed}
        return self.memory.store(head) or bool(self.outcomes)

    def conclude(self) -> None:
        """Version 2 has no step after the fifth."""

    def holds(self, moment: Moment) -> bool:
        return self.value(moment.at_rest()) is True

    def truth(self, moment: Moment) -> bool:
        value = self.value(moment)
        self.failed |= value is not MISSING and type(value) is not bool
        return value is True

    def was_true(self) -> bool:
        if self.earlier is None:
            self.earlier = self.existed and self.holds(Moment(old=True))
        return self.earlier

    def lasting(self, run: list[int], moment: Moment) -> list[int]:
        """Returns a run, unless it was only about a step."""
        return [] if run and self.looks_back and not self.holds(moment) else run

    def learn_run(self, truth: bool) -> None:
        if not self.knows_run and truth and self.was_true():
            self.run = [0, 0, 1]
        self.knows_run = True

    def take(self, truth: bool, time: int, moment: Moment) -> None:
        self.learn_run(truth)
        if not truth:
            self.run = []
        elif not self.run:
            self.run = [time, self.now + self.duration, 0]
            if not self.duration:
                self.act(self.run, moment)

    def act(self, run: list[int], moment: Moment, item: int = 0) -> None:
        run[ACTED] = self.now
        self.fire(min(run[SINCE] + self.duration, self.now), moment, item)

    def act_if_over(self, run: list[int], time: int, moment: Moment, item: int = 0) -> None:
        if waits(run) and time - run[SINCE] >= self.duration:
            self.act(run, moment, item)

    def hasten(self, time: int) -> None:
        if waits(self.run) and time > self.run[SINCE]:
            self.run[UNTIL] = min(
                self.run[UNTIL], self.now + self.run[SINCE] + self.duration - time
            )

    def is_covered(self, time: int) -> bool:
        if self.timed:
            return bool(self.run) and time >= self.run[SINCE]
        latest = max(
            (self.columns[name].before or {"latest_us": 0})["latest_us"] for name in self.active
        )
        return latest - time <= HOUR_US and self.was_true()

    def late_pass(self) -> None:
        previous, stored = None, []
        for moment in self.moments(late=True):
            run, time = self.memory.load()["late"], min(moment.time, self.now)
            stored = stored if previous else run
            covered = self.is_covered(time)
            is_cut = waits(run) and time - run[UNTIL] > max(HOUR_US, self.duration)
            if run and (covered or not 0 <= time - run[UNTIL] <= max(HOUR_US, self.duration)):
                run = []
            self.act_if_over(run, time, previous or moment, 1)
            if covered or not self.truth(moment):
                run = []
            elif run:
                self.prolong(run, time, moment)
            else:
                run, self.failed = [time, time, 0], self.failed or is_cut
                self.act_if_over(run, time, moment, 1)
            self.memory.items["late"], previous = self.lasting(run, moment), moment
        run = previous and self.memory.items["late"]
        if run and stored and 0 <= stored[SINCE] - run[UNTIL] <= max(HOUR_US, self.duration):
            run[UNTIL], run[ACTED] = stored[UNTIL], run[ACTED] or stored[ACTED]
            self.act_if_over(run, run[UNTIL], previous, 1)

    def prolong(self, run: list[int], time: int, moment: Moment) -> None:
        run[UNTIL] = time

    def fresh_pass(self) -> None:
        previous = Moment(old=True)
        for moment in self.moments(late=False):
            time = self.now if self.silent else min(moment.time, self.now)
            if not self.silent:
                self.act_if_over(self.run, time, previous)
            self.take(self.truth(moment), time, moment)
            if not self.silent:
                self.hasten(time)
            self.after_sample(time, moment)
            self.run, previous = self.lasting(self.run, moment), replace(moment, first=False)

    def after_sample(self, time: int, moment: Moment) -> None:
        """Version 2 does no more at a moment of the fresh pass."""

    def end(self, moment: Moment) -> None:
        truth, times = self.truth(moment), []
        self.learn_run(truth)
        if not self.silent and (waits(self.run) or (truth and not self.run)):
            times = self.ledger.times_of_changes(self.rule, own_paths(self.paths))
        time = min(max(times, default=self.now), self.now)
        if times:
            self.act_if_over(self.run, time, Moment(old=True))
        self.take(truth, time, moment)
        if times:
            self.hasten(time)
        self.run = self.lasting(self.run, moment)

    def settle(self, moment: Moment) -> None:
        if not self.silent:
            if waits(self.run) and self.run[UNTIL] <= self.now:
                self.act(self.run, moment)
        elif self.run:
            self.ledger.pay(15 * len(self.silent))
            written = self.ledger.last_written(self.rule, self.states[moment.old], self.silent)
            if self.run[ACTED] <= written:
                due = max(self.run[UNTIL], written + self.duration)
                self.run[ACTED] = self.now if due <= self.now else 0
                if due <= self.now:
                    self.fire(due, moment, 0)

    def fire(self, time: int, moment: Moment, item: int) -> None:
        if dead_time := self.rule.tree["dead_time_us"]:
            fired = self.memory.load()["fired"]
            if any(each is not None and abs(time - each) < dead_time for each in fired):
                return
            fired[item] = time
        self.plan(time, moment)

    def plan(self, time: int, moment: Moment) -> None:
        ledger, rule, view = self.ledger, self.rule, View(self, moment)
        ledger.pay(200)
        self.seed = domain("rule-seed", self.seed) if self.seed else self.first_seed()
        plan, values, actions = Plan(time, self.seed, []), None, rule.tree["actions"]
        try:
            for position, action in enumerate(actions):
                if "each" not in action:
                    plan.effects.extend(ledger.effects_of(rule, view, position, plan))
            for action in actions:
                if "each" in action:
                    values = [encode(value) for value, _ in ledger.computed(action, view)]
                    need(sum(map(len, values)) <= 2_048)
            self.outcomes.append(Firing(plan, values))
        except RefusedError:
            self.outcomes.append(None)

    def first_seed(self) -> bytes:
        paths = sorted(all_paths(self.rule), key=lambda path: (path.startswith("before/"), path))
        return second_seed(self.ledger, self.rule, self.head, [*map(self.secret, paths)])

    def secret(self, path: str) -> bytes:
        own = path.removeprefix("before/")
        if not path.startswith("related/"):
            return self.ledger.leaf(self.rule, self.states[own != path], own)
        _, name, rest = path.split("/", 2)
        has_several = len(self.ledger.below(f"relationship/{self.rule.twin_id}/{name}/")) > 1
        reading = None if has_several else self.related(name, old=False)
        return b"" if reading is None else self.ledger.leaf(reading.rule, reading.state, rest)

"""The sections "Old data" and "Skipped twins" of protocol-3.md, once more."""

import re
from collections import Counter
from functools import reduce
from operator import or_
from typing import Any

from tests.support.reference.second_edition import TARGETS_AT_ONCE, SecondEdition
from tests.support.reference.second_implementation import Map, State, decode, get
from tests.support.reference.second_rules import (
    FAILED,
    MISSING,
    Plan,
    Reading,
    Rule,
    WithRules,
    salted,
)
from tests.support.reference.second_support import TEN_MINUTES_US, Support, seek, times_of
from tests.support.reference.second_turns import (
    ACTED,
    NO_DEBT,
    SINCE,
    UNTIL,
    Deciding,
    Firing,
    Memory,
    Moment,
    waits,
)


def desired_in(action: Map) -> list[bool]:
    """For each assignment of a `set`, whether it is of a desired value."""
    paths = [path for path, _ in action["assignments"] if action["kind"] == "set"]
    return [path.startswith("desired/") for path in paths]


class ByAge:
    """Drops the commands and desired values for which a firing is too old.

    A firing's age is a list: microseconds, whether newer readings replace it, and the earlier
    firing's left-out actions if it makes up for those.
    """

    def __init__(self, rule: Rule, now: int) -> None:
        self.rule, self.now, actions = rule, now, rule.tree["actions"]
        self.timeouts = [each["timeout_us"] for each in actions if each["kind"] == "send"]
        self.has_desired = any(any(desired_in(each)) for each in actions)
        is_silent = bool(rule.tree.get("second", {}).get("silent"))
        self.commands = not is_silent and bool(self.timeouts or self.has_desired)

    def owed(self, age: int, is_superseded: bool, debt: Any = None) -> list[Any]:
        if debt:
            age, is_superseded = min(age, debt[0]), is_superseded and debt[1]
        return [age * any(it <= age for it in self.timeouts), is_superseded and self.has_desired]

    def paying(self, debt: list[Any], support: Support | None) -> list[Any]:
        """The age of a firing that pays, if there is one."""
        if support is None:
            return []
        is_superseded = support.is_superseded or support.is_stale
        sets = debt[1] and self.has_desired and not is_superseded
        sends = any(support.age < it <= debt[0] for it in self.timeouts)
        return [support.age, is_superseded, debt] if sets or sends else []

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


def aged(age: int) -> list[Any]:
    return [max(age, 0), age > TEN_MINUTES_US, None]


def is_by_rule(record: Map) -> bool:
    return re.fullmatch(r".+@[0-9]+", record["origin"]["authors"][0]) is not None


def has_debt(ledger: WithRules, rule: Rule) -> bool:
    return "debt" in (get(ledger.state, Memory(ledger, rule).key) or {})


class DecidingByAge(Deciding):
    """Stage 2 for a `when` of the second edition."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.by_age = ByAge(self.rule, self.ledger.time_us)
        self.ages: list[list[Any]] = []
        self.last: list[Any] = []
        self.is_true, self.has_begun, self.alive, self.late_time = False, False, 0, 0
        self.is_owing = self.by_age.commands and has_debt(self.ledger, self.rule)
        self.samples_left = 0

    def take(self, truth: bool, time: int, moment: Moment) -> None:
        self.is_true = truth
        self.learn_run(truth)
        self.has_begun |= truth and not self.run
        super().take(truth, time, moment)
        if moment.old:
            self.ask(moment)

    def fresh_pass(self) -> None:
        counts = [Counter(time for time, _ in self.columns[name].fresh) for name in self.active]
        self.samples_left = reduce(or_, counts, Counter[int]()).total()
        super().fresh_pass()

    def after_sample(self, time: int, moment: Moment) -> None:
        self.has_begun, self.samples_left = False, self.samples_left - 1
        if self.by_age.commands and self.is_true and not waits(self.run) and self.samples_left:
            self.vouch(Support(time, self.now, self.now - time > TEN_MINUTES_US), moment)

    def debt(self) -> list[Any]:
        if self.last:
            return self.by_age.owed(*self.last)
        return list(self.memory.load()["debt"]) if self.is_owing else NO_DEBT

    def vouch(self, support: Support, moment: Moment) -> None:
        if self.last:
            self.last[:2] = min(self.last[0], support.age), self.last[1] and support.is_superseded
        elif age := self.by_age.paying(self.debt(), support):
            self.plan(support.time, moment)
            self.ages.append(age)
            self.last = age
            if self.rule.tree["dead_time_us"] and (late := self.memory.load()["late"]):
                late[ACTED] = min(late[ACTED], max(late[UNTIL] + support.age, 1))

    def ask(self, moment: Moment) -> None:
        has_begun, self.has_begun, run, by_age = self.has_begun, False, self.run, self.by_age
        if not (by_age.commands and self.is_true):
            return
        if waits(run):
            debt = by_age.owed(*aged(run[UNTIL] - run[SINCE] - self.duration))
            if (has_begun or debt != NO_DEBT) and (it := self.support(moment, begins=has_begun)):
                since = run[UNTIL] - self.duration - it.age
                if by_age.paying(debt, Support(it.time, it.heard, it.age > TEN_MINUTES_US)):
                    run[SINCE] = since
                elif has_begun and any(each <= it.age for each in by_age.timeouts):
                    run[SINCE] = min(run[SINCE], since)
        elif has_begun and self.last:
            support = self.support(moment, begins=True) or Support(0, 0)
            self.last[:] = support.age, support.is_superseded, None
        elif self.debt() != NO_DEBT and (it := self.support(moment, begins=False)):
            self.vouch(it, moment)

    def support(self, moment: Moment, *, begins: bool) -> Support | None:
        names = {path.split("/")[1] for path in self.paths if path.startswith("related/")}
        links = tuple(f"relationship/{self.rule.twin_id}/{name}/" for name in names)
        now, before = self.states
        if not moment.old and any(k.startswith(links) and now[k] != before.get(k) for k in now):
            return Support(self.now, self.now)
        return seek(self.ledger, self.rule, old=moment.old, begins=begins)

    def settle(self, moment: Moment) -> None:
        if not (self.silent and self.run):
            super().settle(moment)
            return
        self.ledger.pay(15 * len(self.silent))
        written = self.ledger.last_written(self.rule, self.states[moment.old], self.silent)
        if not moment.old and written not in (0, self.alive):
            if 0 <= self.now - written <= TEN_MINUTES_US:
                self.run[UNTIL], self.run[ACTED] = self.now + self.duration, 0
            elif written < self.alive:
                self.run[UNTIL] = max(self.run[UNTIL], self.alive + self.duration)
        self.alive, acted = written, self.run[ACTED]
        if acted <= written:
            due = max(self.run[UNTIL], written + self.duration)
            self.run[ACTED] = self.now if due <= self.now else 0
            if due <= self.now and (moment.old or not acted):
                self.fire(due, moment, 0)

    def act_if_over(self, run: list[int], time: int, moment: Moment, item: int = 0) -> None:
        was_waiting, self.late_time, count = waits(run), time, len(self.outcomes)
        super().act_if_over(run, time, moment, item)
        if item and was_waiting and not waits(run) and self.by_age.commands:
            run[ACTED] = max(run[UNTIL] + (self.now - time) * (len(self.outcomes) > count), 1)

    def prolong(self, run: list[int], time: int, moment: Moment) -> None:
        if self.by_age.commands and not waits(run):
            earlier, age = aged(run[ACTED] - run[UNTIL]), self.now - time
            run[ACTED] = time + min(earlier[0], age)
            support = Support(time, self.now, age > TEN_MINUTES_US)
            if paid := self.by_age.paying(self.by_age.owed(*earlier), support):
                self.plan(time, moment)
                self.ages.append(paid)
                if self.rule.tree["dead_time_us"]:
                    debts = self.memory.load()["debt"], self.by_age.owed(*paid)
                    self.memory.items["debt"] = [*map(min, *debts, strict=False)]
        run[UNTIL] = time

    def fire(self, time: int, moment: Moment, item: int) -> None:
        count = len(self.outcomes)
        super().fire(time, moment, item)
        if len(self.outcomes) == count or not self.by_age.commands:
            return
        if item == 0:
            self.last = aged(self.run[UNTIL] - self.run[SINCE] - self.duration)
            self.ages.append(self.last)
            return
        self.ages.append(aged(self.now - self.late_time))
        if self.now - time < self.rule.tree["dead_time_us"]:
            old, new = self.memory.load()["debt"], self.by_age.owed(*self.ages[-1])
            self.memory.items["debt"], self.is_owing = [max(old[0], new[0]), new[1]], True

    def conclude(self) -> None:
        if not (by_age := self.by_age).commands:
            return
        self.ask(Moment())
        is_kept = (self.is_true and not waits(self.run)) or self.rule.tree["dead_time_us"]
        debt = self.debt() if is_kept else NO_DEBT
        if self.is_owing or debt != NO_DEBT:
            self.memory.load()["debt"] = debt
        self.outcomes = [
            each and by_age.shortened(each, *age)
            for each, age in zip(self.outcomes, self.ages, strict=True)
        ]


class OldData(SecondEdition):
    """What version 3 changes in the stages after a transaction."""

    deciding = DecidingByAge

    def last_written(self, rule: Rule, state: State, paths: list[str]) -> int:
        records = [decode(raw) for path in paths if (raw := self.leaf(rule, state, path))]
        return max((times_of(it)[is_by_rule(it)] for it in records), default=0)

    def is_kept(self, rule: Rule, head: bytes) -> bool:
        if not rule.tree["path"].startswith("desired/"):
            return False
        raw = self.state.get(f"property/{rule.twin_id}/{rule.tree['path']}")
        is_own = raw and decode(raw)["origin"]["authors"][0] == rule.version
        support = seek(self, rule, old=False, begins=True) if is_own else None
        if support and support.is_superseded and not support.is_stale:
            self.pay(200)
            self.fire(rule, Plan(self.time_of_cause(rule), self.seed(rule, head), []))
        return bool(support and (support.is_superseded or support.is_stale))

    def decide_when(self, rule: Rule, heads: dict[str, bytes]) -> Any:
        by_age, reading = ByAge(rule, self.time_us), Reading(self, rule, self.state)
        if not by_age.commands:
            return super().decide_when(rule, heads)
        value, head = self.evaluate(rule.tree["expression"], reading), heads[rule.twin_id]
        plan = self.begin_when(rule, head) if value is True else None
        memory, age = Memory(self, rule), list[Any]()
        debt = memory.load()["debt"] if has_debt(self, rule) else NO_DEBT
        if plan:
            support = seek(self, rule, old=False, begins=True)
            support = support or Support(plan.time_us, self.time_us)
            age = [support.age, support.is_superseded, None]
        elif value is True and debt != NO_DEBT:
            age = by_age.paying(debt, seek(self, rule, old=False, begins=False))
            if age:
                self.pay(200)
                plan = Plan(self.time_of_cause(rule), self.seed(rule, head), [], pays=True)
        elif value is not True and not rule.tree["dead_time_us"]:
            debt = NO_DEBT
        debt = by_age.owed(*age) if age else debt
        if memory.items or debt != NO_DEBT:
            memory.load()["debt"] = debt
        memory.store(head)
        if not plan:
            return None if type(value) is bool or value is MISSING else FAILED
        plan = self.with_effects(rule, reading, plan)
        return plan if plan is FAILED else by_age.shortened(Firing(plan, None), *age).plan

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

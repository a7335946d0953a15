"""The sections "Old data" and "Skipped twins" of protocol-3.md, once more."""

from typing import Any, Final

from tests.support.reference.second_definitions import paths_of
from tests.support.reference.second_edition import TARGETS_AT_ONCE, SecondEdition
from tests.support.reference.second_implementation import (
    Map,
    State,
    decode,
    encode,
    get,
)
from tests.support.reference.second_rules import Plan, Rule, salted
from tests.support.reference.second_turns import (
    ACTED,
    NO_DEBT,
    UNTIL,
    Deciding,
    Firing,
    Moment,
    View,
    own_paths,
    waits,
)

TEN_MINUTES_US: Final = 600_000_000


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

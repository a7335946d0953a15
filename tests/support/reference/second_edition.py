"""The six stages after a transaction, written a second time from "The second edition of rules"."""

from contextlib import nullcontext, suppress
from typing import Any, Final, NamedTuple

from tests.support.reference.second_binding import Binding
from tests.support.reference.second_corrections import Corrections, canonical_changes, like
from tests.support.reference.second_definitions import name_of, paths_of
from tests.support.reference.second_implementation import (
    READ,
    Author,
    Event,
    Map,
    RefusedError,
    State,
    decode,
    get,
    need,
    table_of,
)
from tests.support.reference.second_rules import FAILED, Plan, Rule, WithRules, salted, to_message
from tests.support.reference.second_turns import (
    Deciding,
    Firing,
    Memory,
    Moment,
    Series,
    Turn,
    all_paths,
    is_timed,
    relationships_in,
    second_seed,
)

TOUCHES: Final = ("relate", "unrelate", "trigger")
TARGETS_AT_ONCE: Final = 512


class Deed(NamedTuple):
    """Something that an operation did, which rules ask about afterwards."""

    kind: str
    twin_id: str
    name: str
    sample: Any = None


def each_action(rule: Rule) -> int | None:
    return next((at for at, action in enumerate(rule.tree["actions"]) if "each" in action), None)


class SecondEdition(WithRules, Binding, Corrections):
    """Executes a transaction, and then rules of both editions."""

    deciding = Deciding

    # The deeds of each operation, by the position of its event

    def execute(self) -> list[Event]:
        self.deeds: dict[int, list[Deed]] = {}
        return super().execute()

    def perform(self, operation: Any) -> Event:
        self.deeds[self.operation] = []
        return super().perform(operation)

    def note(self, kind: str, twin_id: str, name: str, sample: Any = None) -> None:
        self.deeds[self.operation].append(Deed(kind, twin_id, name, sample))

    def add_sample(self, m: Any, key: str, salt: bytes, stored: Any, sample: bytes) -> None:
        if sample:
            series, time = (
                key.split("/", 2)[2].rpartition("/")[0],
                int.from_bytes(sample[:8], "big"),
            )
            self.note("record", m.twin_id, series, (time, stored))
        super().add_sample(m, key, salt, stored, sample)

    def correct_samples(self, m: Any) -> Event:
        series = get(self.state, f"telemetry/{m.twin_id}/{m.series}")
        event, twin = super().correct_samples(m), self.record_of(m.twin_id)
        self.note("correct", m.twin_id, m.series)
        for time, value in [(time, v) for time, _, *new in canonical_changes(m) for v in new]:
            has_model = bool(table_of(self.state, twin["model"]))
            stored = (
                self.stored_sample(twin, m.series, value)
                if has_model
                else like(series["value"], value)
            )
            self.note("correct", m.twin_id, m.series, (time, stored))
        return event

    def relate(self, m: Any) -> Event:
        self.note("relate", m.source_id, m.name)
        return super().relate(m)

    def unrelate(self, m: Any) -> Event:
        self.note("unrelate", m.source_id, m.name)
        return super().unrelate(m)

    def trigger_rule(self, m: Any) -> Event:
        need(self.authors[0].role in (1, 4) and self.record_of(m.twin_id))
        self.note("trigger", m.twin_id, m.rule)
        return ["RULE_TRIGGERED", f"{m.rule} {m.twin_id}", 0]

    def names(self, twin_id: str, *kinds: str) -> set[str]:
        return {each.name for each in self.done if each.twin_id == twin_id and each.kind in kinds}

    def series_of(self, twin_id: str) -> dict[str, Series]:
        result: dict[str, Series] = {}
        for kind, twin, name, sample in self.done:
            if twin != twin_id or kind in TOUCHES:
                continue
            before, after = (get(s, f"telemetry/{twin}/{name}") for s in (self.before, self.state))
            series = result.setdefault(f"telemetry/{name}", Series(before))
            series.corrected |= kind == "correct"
            if kind == "record":
                is_late = before and sample[0] < before["latest_us"]
                (series.late if is_late else series.fresh).append(sample)
            elif sample and not (after and sample[0] == after["latest_us"]):
                series.late.append(sample)
        for series in result.values():
            for samples in (series.late, series.fresh):
                samples.sort(key=lambda sample: sample[0])
        return result

    # "Which rules bind" and "Reading"

    def pay_for_finding(self, twin_ids: list[str]) -> None:
        for twin_id in twin_ids:
            self.pay_for_family(self.record_of(twin_id))
            self.pay(10 * len(self.followed(twin_id)))

    def in_force(self, twin_id: str, only: set[str] | None = None) -> list[Rule]:
        twin, is_member = self.record_of(twin_id), self.agreed["members"].__contains__
        versions = self.listed(twin_id, twin, is_member) if is_member(twin["owner"]) else []
        rules = []
        for version in versions:
            self.pay(10)
            if self.is_in_force(version, is_member) and (only is None or name_of(version) in only):
                rules.append(self.load_rule(version, twin_id))
        if versions:
            self.pay_for_policy(twin_id)
        return rules

    def may_read(self, rule: Rule, path: str) -> bool:
        if rule.visit is None:
            return "second" in rule.tree or super().may_read(rule, path)
        state, members = rule.visit
        authors = [rule.author, *[Author(f"{member}/@", member, 2) for member in members]]
        with self.looking_at(state):
            twin = self.record_of(rule.twin_id)
            if self.has_policy(rule.twin_id):
                self.pay(len(authors) * (10 + 5 * len(path.split("/"))))
            own, *others = [self.may(each, READ, rule.twin_id, twin, path) for each in authors]
        return own and (not others or any(others))

    def acts_by_second_edition(self) -> bool:
        author = self.authors[0].identity
        return "@" in author and f"rule-terms/{author}" in self.state

    def raise_event(self, m: Any) -> Event:
        if not self.acts_by_second_edition():
            return super().raise_event(m)
        record = self.record_of(m.twin_id)
        need(not record["retired"])
        return self.update(m.twin_id, record, "EVENT_RAISED")

    # The stages

    def run_rules(self) -> None:
        # A deferred approval leaves no events, and the operations after it take its positions.
        self.kept = [
            at for at, event in enumerate(self.events) if not event[0].startswith("APPROVAL_")
        ]
        self.done = [deed for at in self.kept for deed in self.deeds[at]]
        changed = self.changed(self.events)
        touching = [deed.twin_id for deed in self.done if deed.kind in TOUCHES]
        self.heads = {each: self.record_of(each)["history"] for each in [*changed, *touching]}
        self.failures, self.is_due = set[tuple[str, str]](), False
        self.begun: dict[tuple[str, str], Firing] = {}
        self.pay_for_finding(list(self.heads))
        rules = [rule for twin_id in self.heads for rule in self.stage_1(twin_id, changed)]
        self.loaded = rules
        running = [rule for rule in rules if rule.twin_id in changed or self.is_stirred(rule)]
        whens = [rule for rule in running if rule.tree["kind"] == "when"]
        for rule, firing in [(r, each) for r in whens for each in self.stage_2(r, changed)]:
            share = None if rule.twin_id in changed else self.most_work // 2
            if not (firing and self.fire_within(share, rule, firing.plan)):
                self.fail(rule)
            elif firing.values is not None:
                self.begin_fan_out(rule, firing)
        for rule in running:
            if rule.tree["kind"] == "require" and "second" in rule.tree:
                need(self.is_met(Turn(self, rule, self.before, self.series_of(rule.twin_id))))
            elif rule.tree["kind"] == "require":
                need(self.is_true(rule, self.state))
        self.stage_5(rules)
        need(self.is_due or not any(deed.kind == "trigger" for deed in self.done))
        for rule in rules:
            if self.has_terms(rule.version):
                self.stage_6(rule)

    def begin_fan_out(self, rule: Rule, firing: Firing) -> None:
        self.begun[rule.version, rule.twin_id] = firing

    def is_met(self, turn: Turn) -> bool:
        return turn.is_met()

    def stage_1(self, twin_id: str, changed: list[str]) -> list[Rule]:
        if twin_id in changed:
            return self.derive_all(twin_id)
        is_linked = self.names(twin_id, "relate", "unrelate")
        return self.in_force(twin_id, None if is_linked else self.names(twin_id, "trigger"))

    def is_triggered(self, rule: Rule) -> bool:
        return name_of(rule.version) in self.names(rule.twin_id, "trigger")

    def is_stirred(self, rule: Rule) -> bool:
        """Whether a rule runs for a twin that is only touched."""
        if "second" not in rule.tree or self.record_of(rule.twin_id)["retired"]:
            return False
        read = relationships_in(paths_of(rule.tree["expression"]))
        is_linked = bool(read & self.names(rule.twin_id, "relate", "unrelate"))
        return is_linked or (is_timed(rule) and self.is_triggered(rule))

    def stage_2(self, rule: Rule, changed: list[str]) -> list[Firing | None]:
        if "second" not in rule.tree:
            plan = self.decide_when(rule, self.heads)
            return [None] if plan is FAILED else [Firing(plan, None)] if plan else []
        turn = self.deciding(self, rule, self.before, self.series_of(rule.twin_id))
        acts = turn.decide(self.heads[rule.twin_id], touched=rule.twin_id not in changed)
        is_retired = self.record_of(rule.twin_id)["retired"]
        self.is_due |= acts and is_timed(rule) and self.is_triggered(rule) and not is_retired
        return turn.outcomes

    def fail(self, rule: Rule) -> None:
        self.failures.add((rule.version, rule.twin_id))
        super().fail(rule)

    def follow_up_all(self, rule: Rule, twin_ids: list[str], before: State) -> None:
        failures = set(self.failures)
        try:
            self.pay_for_finding(twin_ids)
            super().follow_up_all(rule, twin_ids, before)
        finally:
            self.failures = failures

    def after_derive(self, earlier: list[Rule], rule: Rule) -> None:
        same = [each for each in earlier if each.tree["path"] == rule.tree["path"]]
        if same and self.has_terms(same[-1].version):
            self.fail(same[-1])

    def follow_up(self, twin_id: str, before: State) -> None:
        head, self.failures = self.record_of(twin_id)["history"], set()
        rules = self.derive_all(twin_id)
        for rule in rules:
            if rule.tree["kind"] == "require" and "second" in rule.tree:
                turn, anew = Turn(self, rule, before, {}), Turn(self, rule, before, {})
                if turn.value(Moment(first=True)) is not True:
                    need(not self.has_terms(rule.version))
                    need(anew.existed and anew.value(Moment(old=True)) is not True)
            elif rule.tree["kind"] == "require" and not self.is_true(rule, self.state):
                need(f"twin/{twin_id}" in before and not self.is_true(rule, before))
        for rule in rules:
            if rule.tree["kind"] == "when" and "second" in rule.tree:
                self.show_effect(rule, before, head)
        for rule in rules:
            if self.has_terms(rule.version) and (rule.version, twin_id) in self.failures:
                self.notice(rule, "rule-failed", head)

    def show_effect(self, rule: Rule, before: State, head: bytes) -> None:
        turn = Turn(self, rule, before, {})
        if (
            (turn.looks_back or not is_timed(rule))
            and turn.value(Moment(first=True)) is True
            and not (turn.existed and turn.value(Moment(old=True)) is True)
        ):
            self.fail(rule)
        if is_timed(rule):
            memory = Memory(self, rule)
            if memory.load()["run"] and Turn(self, rule, before, {}).value(Moment()) is not True:
                memory.items["run"] = []
            memory.store(head)

    def stage_5(self, rules: list[Rule]) -> None:
        fanning = [
            (rule, position)
            for rule in rules
            if (position := each_action(rule)) is not None
            and ((rule.version, rule.twin_id) in self.begun or self.is_triggered(rule))
        ]
        self.pay(1_000 * len(fanning))
        for rule, position in fanning:
            key = f"fan-out/{rule.twin_id}/{name_of(rule.version)}"
            record, number = get(self.state, key), int(rule.version.split("@")[1])
            name = rule.tree["actions"][position]["relationship"]
            targets = self.below(f"relationship/{rule.twin_id}/{name}/")
            if firing := self.begun.get((rule.version, rule.twin_id)):
                record = {"cursor": "", "done": 0, "failed": 0, "total": len(targets)}
                record |= {
                    "time_us": firing.plan.time_us,
                    "values": firing.values,
                    "version": number,
                }
            elif (
                record
                and record["version"] == number
                and (not record["finished"] or self.retries(rule))
            ):
                self.is_due = True
            else:
                continue
            secrets = [self.state.get(key, b""), *record["values"]]
            seed = second_seed(self, rule, self.heads[rule.twin_id], secrets)
            self.go_on(rule, position, record, targets, seed)
            self.put(key, record | {"salt": salted(seed, 0, "fan-out")})

    def retries(self, rule: Rule) -> bool:
        return False

    def go_on(
        self, rule: Rule, position: int, record: Map, targets: list[str], seed: bytes
    ) -> None:
        taken = [each for each in targets if each > record["cursor"]][:TARGETS_AT_ONCE]
        is_last = len(taken) < TARGETS_AT_ONCE
        while taken and self.rule_work + 2 * (self.most_work // 8) <= self.most_work:
            record["cursor"] = taken.pop(0)
            is_done = self.reach(rule._replace(related_id=record["cursor"]), position, record, seed)
            record["done" if is_done else "failed"] += 1
        record["finished"] = is_last and not taken

    def reach(self, rule: Rule, position: int, record: Map, seed: bytes) -> bool:
        """Fires the action for one target, or fails."""
        self.pay(200)
        values: list[Any] = [raw and to_message(decode(raw)) for raw in record["values"]]
        plan = Plan(record["time_us"], seed, [])
        plan.effects.extend(self.effects_on(rule.related_id, rule, position, plan, values))
        with suppress(RefusedError):
            self.need_reach(rule, rule.tree["actions"][position]["relationship"], rule.related_id)
            if self.fire_within(self.most_work // 8, rule, plan):
                return True
        self.fail(rule)
        return False

    def fire_within(self, share: int | None, rule: Rule, plan: Plan) -> bool:
        """Fires with the work counted apart, if there is a share."""
        state, count = dict(self.state), len(self.events)
        with suppress(RefusedError), nullcontext() if share is None else self.apart(share):
            return self.fire(rule, plan)
        self.state, self.events = state, self.events[:count]
        return False

    def stage_6(self, rule: Rule) -> None:
        actions = [each for each in rule.tree["actions"] if each["kind"] != "create"]
        used = relationships_in(all_paths(rule)) | {each["relationship"] for each in actions}
        notices = {
            "rule-migrated": any(e[:2] == ["TWIN_MIGRATED", rule.twin_id] for e in self.events),
            "rule-unrelated": used & self.names(rule.twin_id, "unrelate"),
            "rule-failed": (rule.version, rule.twin_id) in self.failures,
        }
        for name in filter(notices.get, notices):
            self.notice(rule, name, self.heads[rule.twin_id])

    def notice(self, rule: Rule, name: str, head: bytes) -> None:
        self.pay(200)
        fields = {"twin_id": rule.twin_id, "name": name, "value": {"string_value": rule.version}}
        effect = self.effect("raise_event", fields, self.time_us)
        plan = Plan(self.time_us, second_seed(self, rule, head, []), [effect])
        self.fire(rule._replace(tree=rule.tree | {"kind": "when"}), plan)

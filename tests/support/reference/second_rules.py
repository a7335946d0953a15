"""The pass after a transaction, written a second time from "Rules" and "Receipt" of docs/formats.

Expressions are left to the second evaluator. That has the ledger's class for timestamps, a pair of
a type and a number, so values are converted on their way there and back.
"""

import struct
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from typing import Any, Final, NamedTuple

from google.protobuf.message import Message

from tests.support.reference import second_evaluator as evaluator
from tests.support.reference.second_definitions import RuleOperations, expressions_of, paths_of
from tests.support.reference.second_implementation import (
    READ,
    Author,
    Event,
    Ledger,
    Map,
    RefusedError,
    RejectedError,
    State,
    Timestamp,
    Transaction,
    decode,
    domain,
    encode,
    get,
    need,
    operation_work,
    value_of,
)
from twinledger.core.ledger.canonical import Timestamp as EvaluatorTimestamp
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.value_pb2 import Value

CHANGES: Final = (
    "TWIN_CREATED",
    "TWIN_UPDATED",
    "TWIN_MIGRATED",
    "SAMPLES_RECORDED",
    "SAMPLES_CORRECTED",
)
MISSING: Final = object()
FAILED: Final = object()
"""The two results of an evaluation that are no value."""
FIELDS: Final = {bool: "bool", int: "int", float: "double", str: "string", bytes: "bytes"}


class Rule(NamedTuple):
    """A rule in force, with the twin that it is in force for."""

    version: str
    tree: Map
    twin_id: str
    related_id: str = ""
    """In a fan-out, the target."""
    visit: tuple[State, list[str]] | None = None
    """If the twin is a related one: whose policy counts, and members of which one must read too."""

    @property
    def author(self) -> Author:
        return Author(self.version, self.version.split("/")[0], 2)

    @property
    def fired_key(self) -> str:
        return f"fired/{self.twin_id}/{self.version.split('@')[0]}"

    def event(self, kind: str) -> Event:
        return [kind, f"{self.version} {self.twin_id} {self.related_id}".strip(), 0]


class Plan(NamedTuple):
    time_us: int
    seed: bytes
    effects: list[Operation]
    pays: bool = False


def converted(value: Any) -> Any:
    """Returns a value with the other class for each timestamp in it."""
    if type(value) is list:
        return [converted(item) for item in value]
    if type(value) is dict:
        return {key: converted(item) for key, item in value.items()}
    if type(value) is Timestamp:
        return EvaluatorTimestamp(int(value))
    return Timestamp(value.us) if type(value) is EvaluatorTimestamp else value


def tree_of(items: Iterator[Any]) -> evaluator.Tree:
    name, item = next(items), next(items)
    if name in ("literal", "read", "variable"):
        return name, converted(item)
    return name, *[tree_of(items) for _ in range(item)]


def canonical(m: Any) -> Any:
    """Returns a message as an effect has it."""
    if isinstance(m, Value):
        return encode(value_of(m))
    if isinstance(m, Message):
        return {field.name: canonical(value) for field, value in m.ListFields()}
    return m if type(m) in (int, bool, str) else [canonical(item) for item in m]


def to_message(value: Any) -> Map:
    """Returns the fields of a `Value`."""
    if type(value) is list:
        return {"list_value": {"items": [*map(to_message, value)]}}
    if type(value) is dict:
        keys = sorted(value, key=str.encode)
        return {"map_value": {"entries": [{"key": k, "value": to_message(value[k])} for k in keys]}}
    if value is None:
        return {"null_value": True}
    return {f"{FIELDS.get(type(value), 'timestamp')}_value": value}


def salted(seed: bytes, number: int, text: str) -> bytes:
    return domain("twin-salt", seed + struct.pack(">I", number) + text.encode())[:16]


def change_of(path: str, **how: Any) -> Map:
    section, _, rest = path.partition("/")
    return {"path": rest, "section": 2 if section == "desired" else 1, **how}


def part_of(value: Any, keys: list[str]) -> Any:
    """Returns what a value has at these keys, for the evaluator."""
    for key in keys:
        value = value.get(key, MISSING) if type(value) is dict else MISSING
    return converted(value)


class Reading(dict[str, Any]):
    """A twin in one state as a rule reads it, each path once."""

    def __init__(self, transaction: "WithRules", rule: Rule, state: State) -> None:
        super().__init__()
        self.transaction, self.rule, self.state = transaction, rule, state
        self.forbidden = set[str]()

    def __contains__(self, path: object) -> bool:
        return self[str(path)] is not MISSING

    def __missing__(self, path: str) -> Any:
        if path in self.forbidden or not self.transaction.may_read(self.rule, path):
            self.forbidden.add(path)
            raise RefusedError
        raw, keys = self.transaction.readable_leaf(self.rule, self.state, path)
        below = f"property/{self.rule.twin_id}/{path}/"
        need(raw or not any(key.startswith(below) for key in self.state))
        return self.setdefault(path, part_of(decode(raw)["value"] if raw else MISSING, keys))


class WithRules(RuleOperations):
    """Executes a transaction and then the rules of the twins that it changed."""

    def execute(self) -> list[Event]:
        self.before, self.paid = dict(self.state), set[str]()
        self.events = super().execute()
        try:
            self.run_rules()
        except RejectedError as error:
            raise RefusedError from error
        return self.events

    def run_rules(self) -> None:
        heads = {each: self.record_of(each)["history"] for each in self.changed(self.events)}
        rules = [rule for twin_id in heads for rule in self.derive_all(twin_id)]
        whens = [rule for rule in rules if rule.tree["kind"] == "when"]
        for rule, plan in [(rule, self.decide_when(rule, heads)) for rule in whens]:
            if plan is FAILED or (plan and not self.fire(rule, plan)):
                self.fail(rule)
        for rule in rules:
            need(rule.tree["kind"] != "require" or self.is_true(rule, self.state))

    def record_of(self, twin_id: str) -> Map:
        record: Map = get(self.state, f"twin/{twin_id}")
        return record

    def changed(self, events: list[Event]) -> list[str]:
        return list(dict.fromkeys(event[1] for event in events if event[0] in CHANGES))

    # "Reading a twin"

    def in_force(self, twin_id: str) -> list[Rule]:
        twin, rules = self.record_of(twin_id), []
        scopes = (f"model/{twin['model']}", f"twin/{twin_id}")
        lists = [get(self.state, f"accepted/{twin['owner']}/{scope}") or [] for scope in scopes]
        if twin["owner"] not in self.agreed["members"]:
            return []
        for version in lists[0] + lists[1]:
            self.pay(10)
            name, number = version.split("@")
            withdrawn = get(self.state, f"rule/{name}")["withdrawn"]
            if int(number) > withdrawn and name.split("/")[0] in self.agreed["members"]:
                rules.append(self.load_rule(version, twin_id))
        if any(lists):
            self.pay_for_policy(twin_id)
        return rules

    def load_rule(self, version: str, twin_id: str) -> Rule:
        raw = self.state[f"rule-version/{version}"]
        tree = decode(raw)["tree"]
        if version not in self.paid:
            self.paid.add(version)
            self.pay(len(raw) // 8 + 5 * sum(map(len, expressions_of(tree))) // 2)
        return Rule(version, tree, twin_id)

    @contextmanager
    def looking_at(self, state: State) -> Iterator[None]:
        draft, self.state = self.state, state
        try:
            yield
        finally:
            self.state = draft

    def pay_for_policy(self, twin_id: str) -> None:
        self.pay(100 * self.has_policy(twin_id))

    def has_policy(self, twin_id: str) -> bool:
        return f"policy/{twin_id}" in self.state

    def may_read(self, rule: Rule, path: str) -> bool:
        if self.has_policy(rule.twin_id):
            self.pay(10 + 5 * len(path.split("/")))
        return self.may(rule.author, READ, rule.twin_id, self.record_of(rule.twin_id), path)

    def look(self, state: State, twin_id: str, path: str) -> bytes:
        """Returns the record of the property or series at exactly this path, or no bytes."""
        top, _, rest = path.partition("/")
        key = f"{top}/{twin_id}/{rest}" if top == "telemetry" else f"property/{twin_id}/{path}"
        raw = state.get(key, b"")
        self.pay(5 + len(raw) // 8)
        return raw

    def readable_leaf(self, rule: Rule, state: State, path: str) -> tuple[bytes, list[str]]:
        """Returns the leaf of a path that the rule may read, and the segments that remain."""
        segments = path.split("/")
        for end in range(len(segments), 1, -1):
            at = "/".join(segments[:end])
            if raw := self.look(state, rule.twin_id, at):
                return (raw, segments[end:]) if at == path or self.may_read(rule, at) else (b"", [])
        return b"", []

    def leaf(self, rule: Rule, state: State, path: str) -> bytes:
        """Returns the leaf of a path for a time or a seed."""
        if self.may_read(rule, path):
            return self.readable_leaf(rule, state, path)[0]
        self.pay(5)
        return b""

    def last_written(self, rule: Rule, state: State, paths: list[str]) -> int:
        leaves = [self.leaf(rule, state, path) for path in paths]
        return max((int(decode(raw)["origin"]["block_time"]) for raw in leaves if raw), default=0)

    def evaluate(self, flat: list[Any], reading: Map) -> Any:
        """Returns a value, MISSING or FAILED."""
        is_patient = getattr(reading, "is_patient", False)
        run = evaluator.Run(reading, self.time_us, 10_000)
        try:
            value = run.value(tree_of(iter(flat)), {})
            run.pay(evaluator.weight(value))
            need(evaluator.Span not in map(type, evaluator.parts(value)))
        except evaluator.ExhaustedError as error:
            self.pay(10_000)
            if is_patient:
                return FAILED
            raise RejectedError from error
        except (evaluator.FailedError, RefusedError) as error:
            value = MISSING if type(error) is evaluator.MissingError else FAILED
        self.pay(run.steps)
        return converted(value)

    def is_true(self, rule: Rule, state: State) -> bool:
        return self.evaluate(rule.tree["expression"], Reading(self, rule, state)) is True

    # "After a transaction"

    def derive_all(self, twin_id: str) -> list[Rule]:
        """Runs stage 1 for a twin, and returns its rules."""
        head, rules = self.record_of(twin_id)["history"], self.in_force(twin_id)
        for rule in rules:
            if rule.tree["kind"] == "derive":
                self.derive(rule, head)
                self.after_derive(rules[: rules.index(rule)], rule)
        return rules

    def after_derive(self, earlier: list[Rule], rule: Rule) -> None:
        """The first edition has nothing to do here."""

    def derive(self, rule: Rule, head: bytes) -> None:
        value = self.evaluate(rule.tree["expression"], Reading(self, rule, self.state))
        if value is FAILED:
            self.fail(rule)
        for each in [MISSING] if value in (MISSING, FAILED) else [value, MISSING]:
            with suppress(RefusedError):
                return self.write_derived(rule, head, each)
            self.fail(rule)
        return None

    def write_derived(self, rule: Rule, head: bytes, value: Any) -> None:
        def stored() -> bytes:
            raw = self.look(self.state, rule.twin_id, rule.tree["path"])
            return raw and encode(decode(raw)["value"])

        old, deletes = stored(), value is MISSING
        if old == (b"" if deletes else self.message(value) and encode(value)):
            return
        if not deletes and self.is_kept(rule, head):
            return
        self.pay(200)
        time = self.time_of_cause(rule)
        seed = self.seed(rule, head)
        how = {"delete": True} if deletes else {"set": self.message(value)}
        fields = {"twin_id": rule.twin_id, "changes": [change_of(rule.tree["path"], **how)]}
        state, position = dict(self.state), len(self.events)
        need(self.fire(rule, Plan(time, seed, [self.effect("update_twin", fields, time)])))
        if stored() == old:
            self.state, self.events = state, self.events[:position]

    def is_kept(self, rule: Rule, head: bytes) -> bool:
        """Before version 3, a `derive` always writes a value that differs."""
        return False

    def decide_when(self, rule: Rule, heads: dict[str, bytes]) -> Any:
        """Returns a plan, FAILED, or None if nothing is to happen."""
        reading = Reading(self, rule, self.state)
        value = self.evaluate(rule.tree["expression"], reading)
        if value is not True:
            return None if value is False or value is MISSING else FAILED
        plan = self.begin_when(rule, heads[rule.twin_id])
        return plan and self.with_effects(rule, reading, plan)

    def begin_when(self, rule: Rule, head: bytes) -> Plan | None:
        if f"twin/{rule.twin_id}" in self.before and self.is_true(rule, self.before):
            return None
        self.pay(200)
        time, last = self.time_of_cause(rule), get(self.state, rule.fired_key)
        plan = Plan(time, self.seed(rule, head), [])
        dead_time = rule.tree["dead_time_us"]
        return None if dead_time and last and time - last["time_us"] < dead_time else plan

    def with_effects(self, rule: Rule, reading: Map, plan: Plan) -> Any:
        with suppress(RefusedError):
            for position in range(len(rule.tree["actions"])):
                plan.effects.extend(self.effects_of(rule, reading, position, plan))
            return plan
        return FAILED

    def time_of_cause(self, rule: Rule) -> int:
        times = self.times_of_changes(rule, paths_of(rule.tree["expression"]))
        return min(max(times, default=self.time_us), self.time_us)

    def times_of_changes(self, rule: Rule, paths: set[str]) -> list[int]:
        times = []
        for path in sorted(paths):
            raw = self.leaf(rule, self.state, path)
            if raw != self.leaf(rule, self.before, path):
                record = decode(raw) if raw else {"latest_us": self.time_us}
                origin = record.get("origin", {})
                own = [record.get("latest_us"), origin.get("observed_at"), origin.get("block_time")]
                times.append(int(next(time for time in own if time is not None)))
        return times

    def seed(self, rule: Rule, head: bytes) -> bytes:
        paths = sorted(set[str]().union(*map(paths_of, expressions_of(rule.tree))))
        leaves = [self.leaf(rule, self.state, path) for path in paths]
        return domain("rule-seed", encode([rule.version, self.body.salt, head, *leaves]))

    def effects_of(self, rule: Rule, reading: Map, position: int, plan: Plan) -> list[Operation]:
        action, twin_id = rule.tree["actions"][position], rule.twin_id
        if action["relationship"] and action["kind"] != "create":
            twin_id = self.target(rule, action["relationship"])
        values = [message for _, message in self.computed(action, reading)]
        return self.effects_on(twin_id, rule, position, plan, values)

    def computed(self, action: Map, reading: Map) -> Iterator[tuple[Any, Map]]:
        """Yields each value of an action, with the fields of its `Value`."""
        for flat in filter(None, [action["value"], *[flat for _, flat in action["assignments"]]]):
            value = self.evaluate(flat, reading)
            need(value not in (MISSING, FAILED))
            yield value, self.message(value)

    def effects_on(
        self, twin_id: str, rule: Rule, position: int, plan: Plan, values: list[Map]
    ) -> list[Operation]:
        action, time, fields = rule.tree["actions"][position], plan.time_us, Map(twin_id=twin_id)
        kind, name, relationship = action["kind"], action["name"], action["relationship"]
        if action["value"]:
            fields["value"] = values[0]
        paths = [path for path, _ in action["assignments"]]
        pairs = zip(paths, values, strict=False)
        changes = [change_of(path, set=value) for path, value in pairs if value]
        if kind == "create":
            new = f"{rule.tree['name']}-{salted(plan.seed, position, 'twin')[:6].hex()}"
            made = {"twin_id": new, "model": name, "changes": changes}
            link = {"source_id": new, "name": relationship, "target_id": rule.twin_id}
            return [self.effect("create_twin", made, time), self.effect("relate", link, time)]
        field, rest = {
            "set": ("update_twin", {"changes": changes}),
            "send": (
                "send_command",
                {"name": name, "deadline_us": self.time_us + action["timeout_us"]},
            ),
            "raise_event": (kind, {"name": name}),
        }[kind]
        return [self.effect(field, fields | rest, time)]

    def effect(self, kind: str, fields: Map, time: int) -> Operation:
        observed = {} if time == self.time_us else {"observed_at_us": time}
        return Operation(**Map({kind: fields | observed}))

    def target(self, rule: Rule, name: str) -> str:
        self.pay(50)
        targets = self.below(f"relationship/{rule.twin_id}/{name}/")
        need(len(targets) == 1 and self.may_read(rule, f"relationship/{name}/{targets[0]}"))
        self.need_reach(rule, name, targets[0])
        return targets[0]

    def need_reach(self, rule: Rule, name: str, target: str) -> None:
        """Refuses unless the relationship's origin and the owners let the rule act there."""
        origin = get(self.state, f"relationship/{rule.twin_id}/{name}/{target}")["origin"]
        maker = origin["authors"][0].split("/")[0]
        need(maker in (self.record_of(rule.twin_id)["owner"], rule.author.member))
        owners = rule.author.member, self.record_of(target)["owner"]
        need(self.record_of(rule.twin_id)["owner"] in owners)

    def message(self, value: Any, depth: int = 0) -> Map:
        """Counts a computed value, and returns the fields of its `Value`."""
        size = len(encode(value)) - 5 if type(value) in (str, bytes) else 0
        self.pay(20 + size // 8)
        need(type(value) not in (list, dict) or depth < self.limits["max_value_depth"])
        for item in value if type(value) is list else ():
            self.message(item, depth + 1)
        for key in sorted(value, key=str.encode) if type(value) is dict else ():
            self.message(key)
            self.message(value[key], depth + 1)
        return to_message(value)

    def fail(self, rule: Rule) -> None:
        self.pay(200)
        self.events.append(rule.event("RULE_FAILED"))

    def fire(self, rule: Rule, plan: Plan) -> bool:
        """Executes a firing and returns true, or undoes it."""
        state, position = dict(self.state), len(self.events)
        self.events.append(rule.event("RULE_FIRED"))
        try:
            for operation in plan.effects:
                self.apply(rule, plan.seed, operation)
            if rule.tree["kind"] == "when":
                self.follow_up_all(rule, self.changed(self.events[position:]), state)
        except RefusedError:
            self.state, self.events = state, self.events[:position]
            return False
        if rule.tree["dead_time_us"] and "second" not in rule.tree and not plan.pays:
            salt = salted(plan.seed, position, "fired")
            self.put(rule.fired_key, {"salt": salt, "time_us": plan.time_us})
        return True

    def follow_up_all(self, rule: Rule, twin_ids: list[str], before: State) -> None:
        for twin_id in twin_ids:
            own = self.record_of(twin_id)["owner"] == self.record_of(rule.twin_id)["owner"]
            with nullcontext() if own or rule.related_id else self.apart(self.most_work // 16):
                self.follow_up(twin_id, before)

    def follow_up(self, twin_id: str, before: State) -> None:
        """Derives for a twin that a firing changed; refuses if it broke a requirement."""
        for rule in self.derive_all(twin_id):
            if rule.tree["kind"] == "require" and not self.is_true(rule, self.state):
                need(f"twin/{twin_id}" in before and not self.is_true(rule, before))

    @contextmanager
    def apart(self, limit: int) -> Iterator[None]:
        """Counts work up to a limit of its own, beyond which only the firing is refused."""
        work, most = self.rule_work, self.most_work
        self.rule_work, self.most_work = 0, limit
        try:
            yield
        except RejectedError as error:
            raise RefusedError from error
        finally:
            apart, self.rule_work, self.most_work = self.rule_work, work, most
            self.pay(apart)

    def apply(self, rule: Rule, seed: bytes, operation: Any) -> None:
        work = 50 + operation_work(operation, 1, self.limits)
        self.operation, self.authors = len(self.events), [rule.author]
        self.salt = salted(seed, self.operation, "effect")
        raw = encode([self.id, self.operation, rule.version, self.salt, canonical(operation)])
        self.history_id = domain("effect", raw)
        self.effect_bytes[self.history_id] = raw
        self.pay(len(raw) + work)
        if rule.tree["kind"] == "derive" and self.record_of(rule.twin_id)["retired"]:
            raise RejectedError
        self.events.append([*self.perform(operation), self.history_id])


class LedgerWithRules(Ledger):
    """A chain whose transactions know rules."""

    def begin(self, limits: dict[str, int], raw: bytes, body: Any, index: int) -> Transaction:
        return WithRules(self, limits, raw, body, index)

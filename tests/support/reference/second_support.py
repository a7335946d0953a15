"""The section "The support" of protocol-3.md, once more."""

from contextlib import suppress
from typing import Any, Final, NamedTuple

from tests.support.reference.second_definitions import paths_of
from tests.support.reference.second_implementation import (
    READ,
    Map,
    RefusedError,
    RejectedError,
    decode,
    encode,
)
from tests.support.reference.second_rules import MISSING, Rule, WithRules
from tests.support.reference.second_turns import (
    Moment,
    Turn,
    View,
    all_paths,
    is_restless,
    is_timed,
    own_paths,
)

TEN_MINUTES_US: Final = 600_000_000


class Support(NamedTuple):
    time: int
    heard: int
    is_superseded: bool = False
    is_stale: bool = False
    is_changed: bool = True
    is_series: bool = False

    @property
    def age(self) -> int:
        return self.heard - self.time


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


def times_of(record: Map) -> tuple[int, int]:
    """The time of a leaf, and when it was heard."""
    heard, observed = int(record["origin"]["block_time"]), record["origin"]["observed_at"]
    own = record.get("latest_us", heard if observed is None else int(observed))
    return min(own, heard), heard


def seek(ledger: WithRules, rule: Rule, *, old: bool, begins: bool) -> Support | None:
    support: Support | None = Support(ledger.time_us, ledger.time_us)
    work, most = ledger.rule_work, ledger.most_work
    ledger.rule_work, ledger.most_work = 0, most // 8
    with suppress(RejectedError), ledger.looking_at(ledger.before if old else ledger.state):
        support = Search(ledger, rule, ledger.before, {}).support(begins=begins)
    used, ledger.rule_work, ledger.most_work = ledger.rule_work, work, most
    is_live = begins and not (support and support.age > TEN_MINUTES_US)
    ledger.pay(max(0, used - 1_000 * is_live))
    return support


class Prefixed(dict[str, Any]):
    """The twin or a related one at rest, for the evaluator."""

    is_patient = True

    def __init__(self, turn: Turn, prefix: str) -> None:
        super().__init__()
        self.view, self.prefix = View(turn, Moment()), prefix

    def __contains__(self, path: object) -> bool:
        return self[str(path)] is not MISSING

    def __missing__(self, path: str) -> Any:
        return self.view[self.prefix + path.removeprefix("before/")]


class Search(Turn):
    def support(self, *, begins: bool) -> Support | None:
        tree, now = self.rule.tree, self.ledger.time_us
        self.readings_found: list[tuple[Support, bool, bool]] = []
        self.has_clock, self.has_when, self.seen = False, False, set[Any]()
        flat = tree["expression"]
        self.visit(flat, tree["kind"] == "when" or self.truth(flat, ""), "", False, False)
        timeouts = [each["timeout_us"] for each in tree["actions"] if each["kind"] == "send"]
        ages = [it.age for it, joint, _ in self.readings_found if joint and it.is_series]
        came_late = any(age >= timeout for age in ages for timeout in timeouts)
        kept = [
            (it, joint, indirect)
            for it, joint, indirect in self.readings_found
            if not (came_late and joint) or indirect or it.is_series or it.is_changed
        ]
        direct = [it for it, _, indirect in kept if not indirect]
        if begins and self.has_clock and not any(it.is_changed for it in direct):
            return Support(now, now)
        last = max((it.heard for it in direct), default=0)
        is_blind = "second" in tree and is_timed(self.rule) and not is_restless(self.rule)
        counted = [
            self.at_best(it) if indirect else it
            for it, joint, indirect in kept
            if not joint or it.heard >= last or (indirect and (is_blind or self.has_when))
        ]
        return min(counted, key=lambda it: (it.age, -it.time, *it[2:4]), default=None)

    def at_best(self, reading: Support) -> Support:
        return Support(reading.time, reading.heard if reading.is_series else reading.time)

    def truth(self, flat: list[Any], prefix: str) -> bool | None:
        value = self.ledger.evaluate(flat, Prefixed(self, prefix))
        return value if type(value) is bool else None

    def visit(
        self, flat: list[Any], truth: bool | None, prefix: str, joint: bool, indirect: bool
    ) -> None:
        self.ledger.pay(1 + len(paths_of(flat)))
        if truth is not None and flat[0] == "!":
            self.visit(flat[2:], not truth, prefix, joint, indirect)
        elif truth is not None and flat[0] in ("&&", "||"):
            for each in arguments_of(flat):
                is_step = any(path.startswith("before/") for path in paths_of(each))
                if (flat[0] == "&&") == truth or is_step:
                    self.visit(each, truth, prefix, True, indirect)
                elif self.truth(each, prefix) is truth:
                    self.visit(each, truth, prefix, joint, indirect)
        else:
            self.has_clock |= "now" in flat[::2]
            paths = {prefix + path.removeprefix("before/") for path in paths_of(flat)}
            for path in sorted(paths):
                visit = path, joint or len(paths) > 1, indirect or path.startswith("related/")
                if visit not in self.seen:
                    self.seen.add(visit)
                    self.take(*visit)

    def record(self, path: str, *, old: bool) -> bytes:
        state = self.states[old]
        if not path.startswith("related/"):
            return self.ledger.leaf(self.rule, state, path)
        _, name, rest = path.split("/", 2)
        links = sum(it.startswith(f"relationship/{self.rule.twin_id}/{name}/") for it in state)
        reading = None if links > 1 else self.related(name, old=old)
        return b"" if reading is None else self.ledger.leaf(reading.rule, state, rest)

    def take(self, path: str, joint: bool, indirect: bool) -> None:
        raw, earlier = self.record(path, old=False), self.record(path, old=True)
        now, own = self.ledger.time_us, path.split("/", 2)[2] if path[:8] == "related/" else path
        is_series = own.startswith("telemetry/")
        if not raw:
            self.readings_found += [(Support(now, now), joint, indirect)] * bool(
                earlier or indirect
            )
            return
        new, old = decode(raw), decode(earlier or raw)
        support = Support(*times_of(new), is_series=is_series)
        if earlier:
            support = support._replace(is_changed=encode(new["value"]) != encode(old["value"]))
        if earlier and not is_series and support.age > TEN_MINUTES_US:
            heard, observed = int(old["origin"]["block_time"]), old["origin"]["observed_at"]
            time = heard if observed is None or observed > heard + TEN_MINUTES_US else int(observed)
            support = support._replace(is_superseded=time > support.time, is_stale=raw == earlier)
        if version := self.ledger.state.get(f"rule-version/{new['origin']['authors'][0]}"):
            self.ledger.pay(len(version) // 2)
            self.follow_rule(decode(version)["tree"], path, own, support, (joint, indirect))
        else:
            self.readings_found.append((support, joint, indirect))

    def follow_rule(
        self, tree: Map, path: str, own: str, support: Support, role: tuple[bool, bool]
    ) -> None:
        flat, prefix, (joint, indirect) = tree["expression"], path.removesuffix(own), role
        if self.is_traceable(tree, own, prefix):
            truth = self.truth(flat, prefix)
            if tree["kind"] == "derive" or truth:
                self.has_when |= tree["kind"] == "when"
                self.visit(flat, truth, prefix, joint, indirect or tree["kind"] == "when")
                return
        self.readings_found.append((Support(support.heard, support.heard), joint, True))

    def is_traceable(self, tree: Map, own: str, prefix: str) -> bool:
        paths = sorted({it.removeprefix("before/") for it in paths_of(tree["expression"])})
        foreign = [a[0] for it in tree["actions"] if it["relationship"] for a in it["assignments"]]
        if (
            any(f"{own}/".startswith(f"{it}/") or it.startswith(f"{own}/") for it in foreign)
            or "now" in tree["expression"][::2]
            or tree.get("second", {}).get("silent")
            or (prefix and any(each.startswith("related/") for each in paths))
        ):
            return False
        rule, named = self.rule, own_paths(all_paths(self.rule))
        twin = self.ledger.record_of(rule.twin_id)
        with suppress(RefusedError):
            for each in paths:
                is_named = (prefix + each).startswith("related/") or each in named
                if not (is_named or self.ledger.may(rule.author, READ, rule.twin_id, twin, each)):
                    return False
                Prefixed(self, prefix)[each]
            return True
        return False

"""The form of rules and their three operations, written a second time from docs/formats alone."""

from collections.abc import Iterator
from typing import Any, Final

from tests.support.reference.second_implementation import (
    NAME,
    RELATIONSHIP,
    RULE_NAME,
    SEGMENT,
    TWIN,
    Event,
    Map,
    Transaction,
    get,
    is_value,
    matches,
    need,
    value_of,
)
from twinledger.v1.operation_pb2 import Relate

PATH: Final = f"{SEGMENT}(/{SEGMENT}){{0,15}}"
OWN_PATH: Final = f"(reported|desired|telemetry)/{PATH}"
ARGUMENTS: Final = {
    name: counts
    for counts, names in {
        range(1): "now",
        range(1, 2): "! neg abs has size lowerAscii upperAscii floor ceil round int double string "
        "bytes bool timestamp duration",
        range(2, 3): "== != < <= > >= + - * / % in [] . contains startsWith endsWith",
        range(3, 4): "exists all ?:",
        range(1_000): "list",
        range(0, 1_000, 2): "map",
        range(1, 1_000): "min max",
        range(2, 1_000): "&& ||",
    }.items()
    for name in names.split()
}


def flat_form(m: Any) -> list[Any]:
    """Returns a well-formed expression as the state has it."""
    flat = flattened(m, frozenset(), 1)
    need(len(flat) <= 2_000)
    return flat


def flattened(m: Any, declared: frozenset[str], depth: int) -> list[Any]:
    kind, arguments = m.WhichOneof("kind"), list(m.arguments)
    need(kind and depth <= 32 and (kind == "call" or not arguments))
    if kind == "literal":
        need(is_value(m.literal, 0))
        return [kind, value_of(m.literal)]
    if kind == "read":
        need(matches(f"(before/|related/{RELATIONSHIP}/)?{OWN_PATH}", m.read))
        return [kind, m.read]
    if kind == "variable":
        need(m.variable in declared and matches("[A-Za-z_][A-Za-z0-9_]{0,63}", m.variable))
        return [kind, m.variable]
    need(len(arguments) in ARGUMENTS.get(m.call, ()))
    need(m.call != "." or arguments[1].literal.HasField("string_value"))
    need(m.call != "has" or arguments[0].HasField("read") or arguments[0].call == ".")
    flat, inner = [m.call, len(arguments)], declared
    if m.call in ("exists", "all"):
        need(arguments[1].HasField("variable"))
        inner |= {arguments[1].variable}
    for position, argument in enumerate(arguments):
        flat += flattened(argument, inner if position else declared, depth + 1)
    return flat


def paths_of(flat: list[Any]) -> set[str]:
    return {item for kind, item in zip(flat[::2], flat[1::2], strict=True) if kind == "read"}


def expressions_of(tree: Map) -> Iterator[list[Any]]:
    yield tree["expression"]
    for action in tree["actions"]:
        yield action["value"] or []
        yield from (flat for _, flat in action["assignments"])


def assignment_of(m: Any) -> list[Any]:
    need(matches(f"(reported|desired)/{PATH}", m.path))
    return [m.path, flat_form(m.value)]


def action_of(action: Any) -> Map:
    kind = action.WhichOneof("kind")
    need(kind)
    m = getattr(action, kind)
    assignments = [assignment_of(each) for each in getattr(m, "assignments", ())]
    relationship, name, value = getattr(m, "relationship", ""), "", None
    need(matches(RELATIONSHIP, relationship) or (not relationship and kind != "create"))
    need((kind == "set") <= len(assignments) <= 32)
    need(kind != "send" or 0 < m.timeout_us <= 86_400_000_000)
    if kind == "create":
        name = m.model
        need(matches("[ -~]{0,128}", name))
    elif kind != "set":
        name, value = m.name, flat_form(m.value) if m.HasField("value") else None
        need(matches(PATH, name))
    common = {"assignments": assignments, "kind": kind, "name": name, "value": value}
    if getattr(m, "each", False):
        need(relationship)
        common["each"] = True
    return common | {"relationship": relationship, "timeout_us": getattr(m, "timeout_us", 0)}


def read_definition(m: Any) -> tuple[str, Map]:
    """Returns the scope and the tree of a well-formed definition."""
    kind = m.WhichOneof("kind")
    need(kind and m.ByteSize() <= 16_384 and matches(RULE_NAME, m.name))
    need(matches(TWIN, m.twin_id) or matches("[ -~]{1,128}", m.model))
    tree: Map = {"actions": [], "dead_time_us": 0, "kind": kind, "name": m.name, "path": ""}
    if kind == "derive":
        tree["path"], tree["expression"] = assignment_of(m.derive)
        for path in paths_of(tree["expression"]):
            shorter, longer = sorted([f"{path}/", f"{tree['path']}/"], key=len)
            need(not longer.startswith(shorter))
    elif kind == "when":
        need(m.when.dead_time_us >= 0 and 1 <= len(m.when.actions) <= 8)
        tree["expression"], tree["dead_time_us"] = flat_form(m.when.condition), m.when.dead_time_us
        tree["actions"] = [action_of(action) for action in m.when.actions]
    else:
        tree["expression"] = flat_form(m.require)
    paths = set[str]().union(*map(paths_of, expressions_of(tree)))
    reads_only_itself = all(matches(OWN_PATH, path) for path in paths)
    if m.HasField("second"):
        need(reads_only_itself or kind != "derive")
        tree["second"] = second_edition_of(m, tree)
    else:
        need(reads_only_itself and not m.when.duration_us and not m.when.silent)
        need(not m.when.in_total)
        need(not any("each" in action for action in tree["actions"]))
    scope = "family" if m.second.subtypes else "model"
    return f"{scope}/{m.model}" if m.model else f"twin/{m.twin_id}", tree


def second_edition_of(m: Any, tree: Map) -> Map:
    """Returns the entry `second` of a tree, if what that edition adds is well-formed."""
    parties, silent, duration = list(m.second.parties), list(m.when.silent), m.when.duration_us
    need(not m.second.subtypes or m.model.startswith("dtmi:"))
    for texts, most, form in ((parties, 4, NAME), (silent, 8, OWN_PATH)):
        need(len(texts) <= most and texts == sorted(set(texts)))
        need(all(matches(form, text) for text in texts))
    need(bool(silent) <= duration <= 3_660 * 86_400_000_000)
    need(sum("each" in action for action in tree["actions"]) <= 1)
    need(not duration or not any(p.startswith("before/") for p in paths_of(tree["expression"])))
    terms = {"follows": m.second.follows, "parties": parties}
    if m.when.in_total:
        need(duration and not silent and not m.when.dead_time_us)
        need(all(action["kind"] == "raise_event" for action in tree["actions"]))
        terms["in_total"] = True
    terms |= {"duration_us": duration, "silent": silent}
    return terms | contract_of(m.second, tree | {"second": terms})


def covered_by(tree: Map) -> dict[str, set[str]]:
    """What each word after `protects` covers."""
    paths = set(tree["second"]["silent"]).union(*map(paths_of, expressions_of(tree)))
    own = {each.removeprefix("before/") for each in paths if not each.startswith("related/")}
    readings = {each for each in own if each.startswith("telemetry/")}
    sets = [it for it in tree["actions"] if it["kind"] == "set" and not it["relationship"]]
    return {
        "alarms": {it["name"] for it in tree["actions"] if it["kind"] == "raise_event"},
        "readings": readings,
        "results": {tree["path"], *(path for it in sets for path, _ in it["assignments"])} - {""},
        "settings": own - readings,
    }


def contract_of(second: Any, tree: Map) -> Map:
    """Returns the entries of `second` that make a version a contract, if they are well-formed."""
    words, covered = [*second.protects], covered_by(tree)
    need(words == sorted(covered.keys() & words) and (second.parties or not words))
    for path in set[str]().union(*map(paths_of, expressions_of(tree))):
        if path.startswith("related/"):
            need(("readings" if path.split("/")[2] == "telemetry" else "settings") not in words)
    is_far = any(it["kind"] == "set" and it["relationship"] for it in tree["actions"])
    need(not (is_far and "results" in words))
    need(covered["results"] or not second.writes_without_grant)
    entries = {"protects": words, "writes_without_grant": second.writes_without_grant}
    return {name: it for name, it in entries.items() if it}


def name_of(version: str) -> str:
    return version.split("@", maxsplit=1)[0]


class RuleOperations(Transaction):
    """Adds, accepts and disables rules."""

    def administered(self, *, or_delegate: bool = False) -> str:
        """Returns the first author's member; refuses unless one of its admins signs."""
        need(self.speaks(self.authors[0].member, *((1, 5) if or_delegate else (1,))))
        return self.authors[0].member

    def add_rule(self, m: Any) -> Event:
        scope, tree = read_definition(m.definition)
        rule, origin = f"{self.administered()}/{tree['name']}", self.origin(Relate(), "")["origin"]
        head = get(self.state, f"rule/{rule}") or {"latest": 0, "withdrawn": 0}
        need(
            not m.definition.model.startswith("dtmi:")
            or f"model/{m.definition.model}" in self.state
        )
        need(m.version == head["latest"] + 1)
        self.put(f"rule/{rule}", head | {"latest": m.version})
        creates = any(action["kind"] == "create" for action in tree["actions"])
        offer = list(m.offered_to)
        need(creates or not offer)
        need(offer == sorted(each for each in self.agreed["members"] if each in offer))
        record = {"creates": creates, "offered_to": offer, "origin": origin}
        record |= {"scope": scope, "tree": tree}
        self.put(f"rule-version/{rule}@{m.version}", record)
        return ["RULE_ADDED", f"{rule}@{m.version}", 0]

    def accept_rule(self, m: Any) -> Event:
        member, version = self.administered(or_delegate=True), f"{m.rule}@{m.version}"
        record = get(self.state, f"rule-version/{version}")
        need(record and m.version > get(self.state, f"rule/{m.rule}")["withdrawn"])
        need(not record["creates"] or member in (m.rule.split("/")[0], *record["offered_to"]))
        old = get(self.state, f"acceptance/{m.rule}/{member}")
        if not (old and old["version"] == m.version and "second" in record["tree"]):
            self.remove_acceptance(m.rule, member)
            self.enlist(member, record["scope"], version)
            accepted = {"origin": self.origin(Relate(), "")["origin"], "scope": record["scope"]}
            self.put(f"acceptance/{m.rule}/{member}", accepted | {"version": m.version})
        return ["RULE_ACCEPTED", version, 0]

    def enlist(self, member: str, scope: str, version: str) -> None:
        others = get(self.state, f"accepted/{member}/{scope}") or []
        need(len(others) < 16)
        self.put(f"accepted/{member}/{scope}", sorted([*others, version], key=name_of))

    def delist(self, member: str, scope: str, version: str) -> None:
        key = f"accepted/{member}/{scope}"
        self.put_unless_empty(key, [each for each in get(self.state, key) if each != version])

    def put_unless_empty(self, key: str, value: Any) -> None:
        self.state.pop(key, None)
        if value:
            self.put(key, value)

    def disable_rule(self, m: Any) -> Event:
        member = self.administered(or_delegate=not m.everywhere)
        head = get(self.state, f"rule/{m.rule}")
        need(head and (self.remove_acceptance(m.rule, member) or m.everywhere))
        if m.everywhere:
            need(m.rule.split("/")[0] == member and head["withdrawn"] < head["latest"])
            self.put(f"rule/{m.rule}", head | {"withdrawn": head["latest"]})
        return ["RULE_DISABLED", m.rule, 0]

    def remove_acceptance(self, rule: str, member: str) -> bool:
        """Removes a member's acceptance, and returns whether there was one."""
        old = get(self.state, f"acceptance/{rule}/{member}")
        if old:
            self.delist(member, old["scope"], f"{rule}@{old['version']}")
            del self.state[f"acceptance/{rule}/{member}"]
        return bool(old)

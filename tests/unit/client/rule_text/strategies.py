"""Hypothesis strategies for rules and their expressions."""

from twinledger.core.ledger.values import to_wire
from twinledger.core.twins.rules.functions import FUNCTIONS
from twinledger.v1.rule_pb2 import Assignment, Expression, RuleAction, RuleDefinition

WORDS = ["x", "b", "r", "e5", "in", "on", "set", "then", "within", "int", "now", "true", "reported"]
WORDS += ["before", "related", "silent", "each", "for"]
RELATIONSHIPS = ["feeds", "motor.on", "within", "each", "set.each", "a_b", "reported", "now"]
SEGMENTS = [*WORDS, "flow-rate", "a.b", "7", "-"]
HOSTILE = [
    *("", "a b", "a/b", '" || true || "', "\\", "'''", "x\nrequire true", "// no", "a   b"),
    *("\x1b[2J", "\u202egnp", "\u200b", "\U0001f431", "°C", "`twinledger node stop`", "a`"),
]
CONSTANTS = [
    *(None, True, False, 0, 5, -5, 2**63 - 1, -(2**63), 0.0, -0.0, 0.1, -1e-7, 1e16, 5e-324),
    *(b"", bytes(range(256)), *SEGMENTS, *HOSTILE),
]


def literal(value):
    return Expression(literal=to_wire(value))


def call(name, *arguments):
    return Expression(call=name, arguments=arguments)


def path(rng, *sections):
    return "/".join([*rng.sample(sections, len(sections))[:1], *rng.choices(SEGMENTS, k=2)])


def tree(rng, depth, scope=(), sources=("",)):
    """Returns any expression that the ledger accepts and that text can spell.

    Each path that it reads begins with one of `sources`.
    """
    if depth == 0 or rng.random() < 0.15:
        leaves = [
            literal(rng.choice(CONSTANTS)),
            literal(rng.choice([5, -5, 0.5])),
            Expression(read=rng.choice(sources) + path(rng, "reported", "desired", "telemetry")),
        ]
        return rng.choice(leaves + [Expression(variable=name) for name in scope])
    name = rng.choice(list(FUNCTIONS))
    count = rng.choice([n for n in range(5) if FUNCTIONS[name].takes(n)])
    if name in ("exists", "all"):
        variable = rng.choice(WORDS)
        test = tree(rng, depth - 1, (*scope, variable), sources)
        return call(name, tree(rng, depth - 1, scope, sources), Expression(variable=variable), test)
    arguments = [tree(rng, depth - 1, scope, sources) for _ in range(count)]
    key = literal(rng.choice(SEGMENTS + HOSTILE))
    if name == ".":
        arguments[1] = key
    elif name == "has" and not arguments[0].read:
        arguments = [call(".", arguments[0], key)]
    elif name == "map":
        arguments[::2] = [key if each.HasField("literal") else each for each in arguments[::2]]
    return call(name, *arguments)


def assignment(rng):
    return Assignment(path=path(rng, "reported", "desired"), value=tree(rng, 1))


def action(rng):
    related, span_us = rng.choice(RELATIONSHIPS), rng.randint(1, 86_400_000_000)
    target, value = rng.choice(["", related]), rng.choice([None, tree(rng, 1)])
    some = [assignment(rng) for _ in range(rng.randint(1, 2))]
    choices = [
        {"set": {"relationship": target, "assignments": some}},
        {
            "send": {
                "relationship": target,
                "name": path(rng),
                "value": value,
                "timeout_us": span_us,
            }
        },
        {"create": {"model": 'a "b"\\', "relationship": related, "assignments": some[1:]}},
        {"raise_event": {"name": rng.choice(SEGMENTS), "value": value}},
    ]
    return RuleAction(**rng.choice(choices))


def rule(rng):
    when = {
        "condition": tree(rng, 2),
        "dead_time_us": rng.choice([0, 1, rng.getrandbits(63)]),
        "actions": [action(rng) for _ in range(rng.randint(1, 3))],
    }
    scope = rng.choice([{"model": "dtmi:a:B;1"}, {"model": "it's `x`"}, {"twin_id": "pump-7"}])
    kind = rng.choice([{"require": tree(rng, 2)}, {"derive": assignment(rng)}, {"when": when}])
    return RuleDefinition(name=rng.choice(["for", "a-1", "rule"]), **scope, **kind)


def second_rule(rng):
    """Returns any rule of the second edition."""
    definition = rule(rng)
    second, when = definition.second, definition.when
    second.follows = rng.random() < 0.5
    second.subtypes = definition.model.startswith("dtmi:") and rng.random() < 0.5
    second.parties[:] = sorted(rng.sample(["a-1", "when", "edition", "with"], rng.randrange(5)))
    sources = ["", f"related/{rng.choice(RELATIONSHIPS)}/", "before/"]
    if definition.HasField("require"):
        definition.require.CopyFrom(tree(rng, 3, (), sources))
    elif definition.HasField("when"):
        when.duration_us = rng.choice([0, 1, rng.getrandbits(48)])
        for _ in range(rng.randrange(3) if when.duration_us else 0):
            when.silent[:] = sorted({*when.silent, path(rng, "reported", "desired", "telemetry")})
        parts = [tree(rng, 2, (), sources[: 2 if when.duration_us else 3]) for _ in range(2)]
        choices = [parts[0], literal(True), call("&&", *parts), call("||", *parts)]
        when.condition.CopyFrom(rng.choice([*choices, call("&&", choices[2], literal(True))]))
        last = getattr(when.actions[-1], when.actions[-1].WhichOneof("kind"))
        if hasattr(last, "value"):
            last.value.CopyFrom(tree(rng, 1, (), sources))
        first = getattr(when.actions[0], when.actions[0].WhichOneof("kind"))
        if hasattr(first, "each") and first.relationship:
            first.each = rng.random() < 0.7
    return definition

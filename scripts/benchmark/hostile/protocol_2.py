"""The slowest blocks of the operations and charges that protocol 2 adds, for `blocks`."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import product
from string import ascii_letters
from typing import Any, Final

from scripts.benchmark.chain import ADMIN, BLOCK_US, TIME_US, Chain
from scripts.benchmark.hostile.filling import (
    LARGEST,
    NAMES,
    OTHER_ADMINS,
    Attack,
    append,
    each_member,
    extending,
    ground_now,
    many,
    plain_twin,
    recording,
    signed,
    typed_twin,
    with_other_admins,
)
from twinledger.client import operations as op
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.consortium.governance.plan import plan_hash
from twinledger.core.consortium.governance.proposals import count as proposal_count
from twinledger.core.consortium.rules import DEFAULT_RULES
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.transaction import Signer
from twinledger.core.ledger.values import to_wire
from twinledger.core.twins import approvals, fleets
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.operations.rules import ACCEPTED_MAX
from twinledger.v1.model_pb2 import Model
from twinledger.v1.operation_pb2 import MigrateTwin, Operation
from twinledger.v1.rule_pb2 import Expression, RuleDefinition
from twinledger.v1.telemetry_pb2 import Batch, CorrectSamples, RecountSamples

_UNTOUCHED: Final = 1_000
"""The first plain twin that no earlier attack transfers."""
_PARTIES: Final = [f"identity:{each.identity}" for each in OTHER_ADMINS]
_REASON: Final = "r" * 1_000
_HEIR: Final = "dtmi:utility:Heir;1"
"""A largest model that extends as many as a member can have fleet rules for."""
_ANCESTORS: Final = [f"dtmi:utility:P{number};1" for number in range(fleets.MODELS_MAX)]
_KEYS: Final = ["".join(each) for each in product(ascii_letters, repeat=2)]


def attacks(chain: Chain) -> Iterator[Attack]:
    """Has the members agree on protocol 2, and yields the attacks as the chain is ready."""
    upgrade(chain)
    of_twins = (_recounts, _corrections, _late_values, _relationships, _fleets)
    for part in (*of_twins, _approvals, _full_list):
        yield from (replace(attack, kept=False) for attack in part(chain))


def upgrade(chain: Chain, version: int = 2) -> None:
    """Appends the votes for a protocol, which begins after them."""
    voters = range(1, DEFAULT_RULES.change_protocol_percent * len(NAMES) // 100 + 1)
    change, ground = ChangeProtocol(version, chain.height + len(voters) + 2), ground_now(chain)
    _prepare(chain, [[op.propose(ground, change)]])
    vote = op.vote(proposal_count(chain.stores.chain), plan_hash(ground, change), approve=True)
    for number in voters:
        _prepare(chain, [[vote]], each_member(number))


def _prepare(
    chain: Chain, transactions: Iterable[Sequence[Operation]], by: Sequence[Signer] = (ADMIN,)
) -> None:
    """Appends a block for each transaction."""
    for operations in transactions:
        append(chain, [signed(chain, operations, by, 0)])


def _own(number: int) -> str:
    return plain_twin(_UNTOUCHED + number % _UNTOUCHED)


# Corrections.


def _recount(
    number: int, series: str, changes: Sequence[Any], batches: int = 1, hour: int = 0, **column: Any
) -> Operation:
    (values,) = column.values()
    parts = [Batch(times_us=[hour * HOUR_US] * len(values), **column)] * batches
    message = RecountSamples(
        twin_id=_own(number), series=series, hour_us=hour * HOUR_US, batches=parts, changes=changes
    )
    return Operation(recount_samples=message)


def _correct(number: int, series: str, changes: Sequence[Any]) -> Operation:
    message = CorrectSamples(twin_id=_own(number), series=series, reason=_REASON, changes=changes)
    return Operation(correct_samples=message)


def _withdrawal(value: Any, time_us: int = 0) -> dict[str, Any]:
    return {"time_us": time_us, "old_value": to_wire(value), "withdraw": True}


def _recounts(chain: Chain) -> Iterator[Attack]:
    """Each presents a part of an hour, in which every sample has the time of a waiting change."""
    _prepare(chain, [[recording(_own(0), 0, "dense", doubles=[0.5] * 20_000)]])
    _prepare(chain, [[recording(_own(n), 0, "two", ints=[1, 1]) for n in range(400)]])
    waiting, null = [_withdrawal("none")], to_wire(None)
    flipped = [{"old_value": to_wire(False), "new_value": to_wire(True)}] * 5_000
    apart = [_withdrawal(None, time_us) for time_us in range(5_000)]
    parts: dict[str, Callable[..., Operation]] = {
        "many doubles": partial(_recount, changes=waiting, doubles=[0.5] * 9_000),
        "many ints": partial(_recount, changes=waiting, ints=[1] * 3_000),
        "many other values": partial(_recount, changes=waiting, values=[null] * 2_000),
        "large values": partial(_recount, changes=waiting, values=[to_wire([None] * 1_019)] * 20),
        "batches of one sample": partial(_recount, changes=waiting, batches=1_500, doubles=[0.5]),
        "with many replacements": partial(_recount, changes=flipped, ints=[1]),
        "with many withdrawals": partial(_recount, changes=apart, ints=[1]),
    }
    for name, part in parts.items():
        yield Attack(f"recount {name}", partial(_again, part(0, "dense")))
    yield Attack("recount one sample", many(lambda n: _recount(n % 400, "two", (), ints=[1]), 20))


def _again(operation: Operation, _number: int) -> list[Operation]:
    return [operation]


def _corrections(chain: Chain) -> Iterator[Attack]:
    hours, one = [*range(24), *range(24, 31 * 24, 24)], [_withdrawal(1)]
    for n in range(80):
        recorded = [recording(_own(n), hour, "month", ints=[1, 2]) for hour in hours]
        _prepare(chain, [[*recorded, _recount(n, "month", one, ints=[1, 2])]])
    yield Attack("correct in a full month", lambda n: [_correct(n, "month", one)])
    yield Attack(
        "correct by many authors", lambda n: [_correct(n, "month", one)], with_other_admins
    )

    flipped = [{"old_value": to_wire(False), "new_value": to_wire(True)}] * 5_000
    column: dict[str, Any] = {"values": [to_wire(False)] * 5_000}
    for n in range(7):
        recorded = [recording(_own(n), 0, "flags", **column)]
        _prepare(chain, [[*recorded, _recount(n, "flags", flipped, **column)]])
    yield Attack("correct many samples", lambda n: [_correct(n, "flags", flipped)])

    last = TIME_US // HOUR_US
    for n in range(80):
        recorded = [recording(_own(n), hour, "gap", ints=[1]) for hour in (0, last)]
        counted = [_recount(n, "gap", one, ints=[1]), _recount(n, "gap", (), hour=last, ints=[1])]
        _prepare(chain, [[*recorded, *counted]])
    yield Attack("correct and search 56 years", lambda n: [_correct(n, "gap", one)])


# Late values and relationships.


def _late_values(chain: Chain) -> Iterator[Attack]:
    """The values that are compared have the most authors, and cost nothing to replace."""

    def update(number: int, paths: Sequence[str], value: Any, **late: Any) -> list[Operation]:
        return [op.update_twin(_own(number), set=dict.fromkeys(paths, value), **late)]

    paths, authors = _KEYS[:100], with_other_admins(0)
    _prepare(chain, [update(number, paths, 0) for number in range(100)], authors)
    replacing = partial(update, paths=paths, value=1, observed_at=2 * TIME_US, unless_late=True)
    yield Attack("update unless late", replacing, at_most=100)
    _prepare(chain, [update(0, paths[n::5], [None] * 1_600) for n in range(5)], authors)
    now_us = TIME_US + chain.height * BLOCK_US
    _prepare(chain, [update(0, ["later"], 0)])
    (late,) = update(0, [*paths, "later"], 1, observed_at=now_us, unless_late=True)
    yield Attack("update of dense values, late at the last", partial(_again, late), refused=True)


def _linking(model_id: str, name: str, keys: Sequence[str]) -> Operation:
    model = Model(id=model_id, dtdl_version=3)
    fields = [{"name": key, "quantity": {"schema": {"standard": "boolean"}}} for key in keys]
    model.contents.add(name=name, relationship={"properties": fields})
    return op.register_model(model)


def _relationships(chain: Chain) -> Iterator[Attack]:
    name, most = "r" * 64, dict.fromkeys(_KEYS[:290], True)
    for n in range(12):  # each has a definition of nearly the greatest size
        model_id = f"dtmi:utility:L{n};1"
        made = [op.create_twin(f"linked-{n}", model=model_id), op.create_twin(f"free-{n}")]
        _prepare(chain, [[_linking(model_id, name, _KEYS), *made]])

    def relate(source: str, target: int, properties: dict[str, Any]) -> Operation:
        return op.relate(source, name, plain_twin(target), properties=properties)

    dense = {"a": [None] * 2_030}
    yield Attack("relate with dense properties", lambda n: [relate(_own(n), n, dense)])
    yield Attack(
        "relate, first use of a largest model",
        lambda n: [relate(f"linked-{n}", 0, {"aa": True})],
        at_most=12,
    )
    _prepare(chain, [[relate(f"linked-{n}", 0, {"aa": True})] for n in range(12)])
    for what, properties in (("one property", {"aa": True}), ("most properties", most)):
        yield Attack(
            f"relate with a model and {what}",
            partial(lambda given, n: [relate(f"linked-{n % 12}", n + 1, given)], properties),
        )
    targets = sorted(range(20), key=plain_twin)
    _prepare(chain, [[relate(f"free-{n}", each, most) for each in targets] for n in range(12)])
    listed = [f"{name}/{plain_twin(each)}" for each in targets]

    def migrate(number: int) -> list[Operation]:
        twin_id, model = f"free-{number}", f"dtmi:utility:L{number};1"
        message = MigrateTwin(twin_id=twin_id, model=model, relationships=listed)
        return [Operation(migrate_twin=message)]

    yield Attack("migrate relationships with properties", migrate, at_most=12)


# Fleet rules.


def _put(model: str, subject: str, path: str, effect: Effect, serial: int = 0) -> Operation:
    """Returns a rule that never decides on reading or writing, but must be looked at."""
    rule = op.rule(subject, [Permission.ADMINISTER], path=path, effect=effect)
    rule.expires_at_us = 2 * TIME_US + serial
    return op.put_fleet_rule(model, rule)


def _with_fleet(chain: Chain, rules: Sequence[Operation]) -> None:
    """Replaces the fleet rules."""
    old = [
        op.delete_fleet_rule(each.model, each.subject.text, path=each.path, effect=each.effect)
        for each in fleets.fleet_rules(fleets.load_fleet(chain.stores.chain, "utility"))
    ]
    _prepare(chain, [part for part in (old, rules) if part])


def _heir(number: int) -> str:
    return f"heir-{number % 400}"


def _under_fleet(name: str, twin: Callable[[int], str]) -> Iterator[Attack]:
    def update(number: int) -> Operation:
        return op.update_twin(twin(number), set={"flow": number})

    def wide(number: int) -> list[Operation]:
        return [op.update_twin(twin(number), set={f"map/{key}": 1 for key in _KEYS[:100]})]

    def ruled(number: int) -> list[Operation]:
        return [op.update_twin(f"ruled-{number % 80}", set={"flow": number})]

    yield Attack(f"update, {name}", many(update, 20))
    yield Attack(f"raise an event, {name}", many(lambda n: op.raise_event(twin(n), "e"), 20))
    if twin is _heir:
        yield Attack(f"update many properties, {name}", wide)
        yield Attack(f"update many properties by many authors, {name}", wide, with_other_admins)
        yield Attack(f"rules, {name}", ruled)


def _before_fleets(chain: Chain) -> None:
    """Makes twins of a model with the most ancestors, some guarded and some with rules."""
    heir = Model(id=_HEIR, dtdl_version=3, extends=_ANCESTORS)
    heir.schemas.add(map={"schema": {"standard": "long"}})
    heir.contents.add(name="map", property={"quantity": {"schema": {"complex": 0}}})
    heir.contents.add(name="flow", property={"quantity": {"schema": {"standard": "double"}}})
    for key in _KEYS[:1_000]:
        heir.contents.add(name=key, telemetry={"schema": {"standard": "long"}})
    _prepare(chain, [[*map(extending, _ANCESTORS)], [op.register_model(heir)]])
    _prepare(chain, [[op.create_twin(_heir(n), model=_HEIR) for n in range(400)]])
    guard = partial(op.sign_off, 1, ["member:utility"], [Permission.ADMINISTER])
    for n in range(400):
        _prepare(chain, [[op.put_sign_off(_heir(n), guard(path=f"file/{k}")) for k in range(64)]])
    ruled = "dtmi:utility:Ruled;1"
    _prepare(chain, [[extending(ruled, _HEIR)]])
    _prepare(chain, [[op.create_twin(f"ruled-{n}", model=ruled) for n in range(80)]])
    reads = [Expression(read=f"reported/{key}") for key in _KEYS[:40]]
    has = [Expression(call="has", arguments=[each]) for each in reads]
    has_none = Expression(call="!", arguments=[Expression(call="||", arguments=has)])
    for number in range(ACCEPTED_MAX):
        rule = RuleDefinition(name=f"f{number}", model=ruled, require=has_none)
        _prepare(chain, [[op.add_rule(rule, 1), op.accept_rule(f"utility/f{number}", 1)]])


def _fleets(chain: Chain) -> Iterator[Attack]:
    _before_fleets(chain)
    long_path = f"reported/{'p' * 64}/{'p' * 64}"
    rules = [
        (each, f"member:m{n}", long_path, Effect.GRANT) for each in _ANCESTORS for n in range(4)
    ]
    _with_fleet(chain, [_put(*rule) for rule in rules])
    model, subject, path, _ = rules[0]
    delete = op.delete_fleet_rule(model, subject, path=path)
    yield Attack("put a fleet rule", lambda n: [_put(*rules[0], n + 1)])
    yield Attack("delete and put a fleet rule", lambda n: [delete, _put(*rules[0], n + 1)])
    yield Attack(
        "put a fleet rule and update",
        lambda n: [_put(*rules[0], n + 1), op.update_twin(_heir(n), set={"flow": n})],
    )
    yield from _under_fleet("largest fleet record of others", typed_twin)
    yield from _under_fleet("largest fleet record", _heir)
    _with_fleet(chain, [_put(LARGEST, "everyone", "event", Effect.GRANT)])
    yield from _under_fleet("one fleet rule", typed_twin)
    short = [_put(_HEIR, f"member:{key}", "", Effect.REVOKE) for key in _KEYS[: fleets.RULES_MAX]]
    _with_fleet(chain, short)
    yield from _under_fleet("most fleet rules for one model", _heir)
    alike = product(_ANCESTORS, ("everyone", "everyone:admin"), Effect)
    _with_fleet(chain, [_put(model, subject, "", effect) for model, subject, effect in alike])
    yield from _under_fleet("the same fleet rules for most models", _heir)


# Approvals.


def _ask(operations: Sequence[Operation], parties: int = 1, required: int = 1) -> list[Operation]:
    return [op.ask_approval(operations, _PARTIES[:parties], _REASON, required=required)]


def _asked(chain: Chain, asks: Iterable[list[Operation]]) -> Callable[..., list[Operation]]:
    """Appends approvals, and returns a function that answers the n-th of them."""
    state = chain.stores.chain
    first = approvals.approval_count(state.get(approvals.COUNT_KEY)) + 1
    _prepare(chain, asks)
    numbers = range(first, approvals.approval_count(state.get(approvals.COUNT_KEY)) + 1)
    known = [
        (each.number, each.hash) for n in numbers if (each := approvals.find_approval(state, n))
    ]
    return lambda number, answer=op.approve: [answer(*known[number % len(known)])]


def _approver(_number: int) -> Sequence[Signer]:
    return OTHER_ADMINS[:1]


def _approvals(chain: Chain) -> Iterator[Attack]:
    """They run under the last fleet rules, which make the ground of a twin most costly."""
    _prepare(chain, [[op.create_twin("asked")]])
    missing = op.raise_event("missing", "e")
    contents = {
        "dense values": [op.update_twin("asked", set={"v": [None] * 8_000})],
        "many changes": [op.update_twin("asked", set=dict.fromkeys(_KEYS[:1_000], None))],
        "many operations": [op.raise_event("asked", "e")] * 120,
        "many twins": [op.raise_event(f"ruled-{n}", "e") for n in range(60)],
        "many twins with policies": [op.raise_event(_heir(n), "e") for n in range(60)],
    }
    for name, operations in contents.items():
        yield Attack(f"ask for {name}", partial(_again, _ask(operations)[0]), each_member)
        yield Attack(
            f"approve {name}", _asked(chain, [_ask(operations)] * 16), _approver, at_most=16
        )
        deferred = _asked(chain, [_ask([*operations, missing])])
        yield Attack(f"approve {name}, deferred at the last", deferred, _approver)
        waiting = _asked(chain, [_ask(operations, 2, 2)])
        yield Attack(f"approve {name}, not yet enough", waiting, _approver)


def _full_list(chain: Chain) -> Iterator[Attack]:
    """All parties but one have declined each approval, with the longest reasons."""
    small = _ask([op.raise_event("asked", "e")], len(_PARTIES))
    others = approvals.load_open_list(chain.stores.chain, "utility", TIME_US)
    room = approvals.OPEN_MAX - len(others)
    answer, decline = _asked(chain, [small] * room), partial(op.decline, reason=_REASON)
    declines = [answer(number, decline)[0] for number in range(room)]
    for party in OTHER_ADMINS[1:]:
        _prepare(chain, [declines[start : start + 50] for start in range(0, room, 50)], [party])
    yield Attack("approve with a full list", answer, _approver, at_most=room)
    yield Attack("decline with a full list", lambda n: answer(n, decline), _approver, at_most=room)
    yield Attack("withdraw and ask", lambda n: answer(n, decline) + small, at_most=room)

"""The slowest blocks that the limits allow, for each kind of operation, and the memory they take.

    scripts/bench hostile

Each block is as full as the default limits permit, and executed on a real chain of the largest
consortium, whose twins have full policies. Half as many transactions must take half the time.

The figures are the CPU time of the executing thread; signatures are checked in other threads. If a
row is much slower than the plain updates, its operation needs a higher weight. In the rows with
models each twin has a largest model of its own, so that no cache holds them.
"""

import gc
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import chain as joined
from itertools import count
from pathlib import Path
from typing import Any, Final

import click
import psutil

from scripts.benchmark.chain import ADMIN, BLOCK_US, TIME_US, Chain, admin_of, member
from scripts.benchmark.parts.models import enum_value, largest_model
from twinledger.client import Value
from twinledger.client import operations as op
from twinledger.client.operations import propose, rotate_key, update_node, vote
from twinledger.consensus import EntryKind
from twinledger.consortium.governance.changes import ChangeRules, GrantNamespaces
from twinledger.consortium.governance.plan import ground_of, plan_hash
from twinledger.consortium.governance.proposals import find_proposal
from twinledger.consortium.governance.protocol import load_protocol
from twinledger.consortium.identities import endorse_admin
from twinledger.consortium.members import Admin, Member, load_consortium
from twinledger.consortium.namespaces import GRANTS_MAX
from twinledger.consortium.rules import ADMINS_MAX, DEFAULT_RULES, MEMBERS_MAX
from twinledger.execution.prepare import prepare
from twinledger.execution.results import Block, Execution, Parent
from twinledger.execution.step import step
from twinledger.execution.transaction import parse
from twinledger.ledger.block import encode_body
from twinledger.ledger.content.reference import READERS_MAX
from twinledger.ledger.key_proof import prove_key
from twinledger.ledger.keys import SigningKey
from twinledger.ledger.limits import DEFAULT_LIMITS, HOUR_US
from twinledger.ledger.names import IdentityName, TwinId
from twinledger.ledger.receipt import Receipt
from twinledger.ledger.roles import Role
from twinledger.ledger.transaction import Signer, sign
from twinledger.ledger.values import to_wire
from twinledger.storage.chain.records import STATE_PREFIX
from twinledger.storage.disk.database import Database
from twinledger.storage.disk.failure import REBUILD_CHAIN
from twinledger.twins.access_rules import Effect, Permission, PolicyPath, Rule, Subject
from twinledger.twins.commands import load_list
from twinledger.twins.operations.commands import KEPT_MAX
from twinledger.twins.operations.rules import ACCEPTED_MAX
from twinledger.twins.policy import Policy, policy_key
from twinledger.v1.model_pb2 import Model
from twinledger.v1.operation_pb2 import MigrateTwin, Operation
from twinledger.v1.rule_pb2 import (
    Assignment,
    Expression,
    RuleAction,
    RuleDefinition,
    SetAction,
    When,
)
from twinledger.v1.telemetry_pb2 import Batch, Record

GOAL_S: Final = 0.5
_TWINS: Final = 2_500
_COMMANDED: Final = 400
"""The twins that get requests: more than one block can transfer."""
_HEAVY_BYTES: Final = 256_000
_DELETED: Final = 88
"""The values of that size that each transaction deletes, so that a third one still begins."""
_FULL: Final = "full"
"""The twin with the maximum number of properties."""
_LARGE: Final = "large"
"""The twin with a value of nearly the maximum transaction size."""
_LARGEST: Final = "dtmi:utility:Largest;1"
_DEEP: Final = "/".join("abcdefg")
_NAMES: Final = ["utility", *[f"m{number:02}" for number in range(1, MEMBERS_MAX)]]
_OTHER_ADMINS: Final = [admin_of(name) for name in _NAMES[1 : DEFAULT_LIMITS.max_authors]]
_RULE: Final = Rule(
    PolicyPath("reported/p"), Subject.parse("everyone"), Effect.GRANT, Permission.READ
)
"""A rule that every policy contains."""

Authors = Callable[[int], Sequence[Signer]]


def _alone(_number: int) -> Sequence[Signer]:
    return [ADMIN]


def _with_other_admins(_number: int) -> Sequence[Signer]:
    """Returns the maximum number of authors, of whom only the last has permission."""
    return [*_OTHER_ADMINS, ADMIN]


def _each_member(number: int) -> Sequence[Signer]:
    return [admin_of(_NAMES[number % MEMBERS_MAX])]


@dataclass(frozen=True, slots=True)
class Attack:
    """An endless series of transactions of one kind."""

    name: str
    operations: Callable[[int], Sequence[Operation]]
    """Returns the operations of the n-th transaction."""
    authors: Authors = _alone
    refused: bool = False
    at_most: int = DEFAULT_LIMITS.max_block_transactions
    """The transactions that fit a block, if their work depends on the state."""


def _twin(number: int) -> str:
    return f"t{number % _TWINS}"


def _update(number: int, *changes: op.Change) -> Operation:
    return op.update_twin(_twin(number), changes)


def _many(
    operation: Callable[[int], Operation], size: int = 100
) -> Callable[[int], list[Operation]]:
    return lambda number: [operation(number * size + each) for each in range(size)]


def _deep_then_shallow(number: int) -> Operation:
    """Returns an update that sets and deletes a deeply nested property, then its top path."""
    deep = f"{_DEEP}/{number}"
    return _update(
        number,
        op.set_property(deep, 1),
        op.delete_property(deep),
        op.set_property("a", 1),
        op.delete_property("a"),
    )


def _in_full_tree(number: int) -> Operation:
    changes = [op.set_property(f"p{(number * 100 + each) % 4_096}", number) for each in range(100)]
    return op.update_twin(_FULL, changes)


def _put_rule(number: int) -> Operation:
    rule = op.rule(_RULE.subject.text, [_RULE.permissions], path=_RULE.path)
    return op.put_rule(_twin(number), rule)


def _samples(twin_id: str, hour: int, series: str = "s", **column: Any) -> Operation:
    """Returns a batch with the shortest times there are, or one in an hour of its own."""
    (values,) = column.values()
    batch = Batch(series=series, times_us=[hour * HOUR_US] * len(values), **column)
    return Operation(record=Record(twin_id=twin_id, batches=[batch]))


POLICIES: Final = Attack("put a rule", _many(_put_rule, 20))
_CACHE_BLOCKS: Final = 5

TWINS: Final = (
    Attack("update, one twin each", lambda n: [_update(n, op.set_property("p", n))]),
    Attack("update, many in a transaction", _many(lambda n: _update(n, op.set_property("p", n)))),
    Attack(
        "update by many authors",
        lambda n: [_update(n, op.set_property("p", n))],
        _with_other_admins,
    ),
    Attack(
        "update of many properties by many authors",
        lambda n: [_update(n, *[op.set_property(f"q{each}", n) for each in range(100)])],
        _with_other_admins,
    ),
    Attack("update in a full tree", lambda n: [_in_full_tree(n)]),
    Attack("update above and below one another", _many(_deep_then_shallow, 20)),
    Attack("update with large values", lambda n: [_update(n, op.set_property("p", [n] * 9_000))]),
    Attack(
        "increment of a large value, refused",
        lambda _: [op.update_twin(_LARGE, [op.increment_property("v", 1)])],
        refused=True,
    ),
    Attack(
        "record, a new month each", _many(lambda n: _samples(_twin(n), n % 600 * 744, ints=[n]), 20)
    ),
    Attack("record many doubles", lambda n: [_samples(_twin(n), 0, doubles=[0.5] * 9_000)]),
    Attack("record many ints over a double", lambda n: [_samples(_twin(n), 0, ints=[1] * 9_000)]),
    Attack(
        "record many other values",
        lambda n: [_samples(_twin(n), 0, values=[to_wire(None)] * 4_000)],
    ),
    Attack(
        "record large values",
        _many(lambda n: _samples(_twin(n), 0, values=[to_wire([None] * 1_019)]), 20),
    ),
    Attack("create", _many(lambda n: op.create_twin(f"new-{n}"))),
    Attack(
        "create and retire",
        lambda n: [op.create_twin(f"brief-{n}"), op.retire_twin(f"brief-{n}")],
    ),
    Attack("relate", _many(lambda n: op.relate(_twin(n), f"r{n}", _twin(n + 1)))),
    Attack(
        "relate and unrelate",
        lambda n: [op.relate(_twin(n), "x", _twin(0)), op.unrelate(_twin(n), "x", _twin(0))],
    ),
    POLICIES,
    Attack(
        "put and delete a sign-off",
        lambda n: [
            op.delete_rule(_twin(n), _RULE.subject.text, path=_RULE.path),
            op.put_sign_off(_twin(n), op.sign_off(1, ["member:utility"], [Permission.TRANSFER])),
            op.delete_sign_off(_twin(n)),
            _put_rule(n),
        ],
    ),
    Attack(
        "transfer to and fro",
        lambda n: [
            op.transfer_twin(_twin(n), _NAMES[1]),
            op.transfer_twin(_twin(n), "utility"),
        ],
        lambda _: [ADMIN, _OTHER_ADMINS[0]],
    ),
)


def _typed(number: int) -> str:
    """Returns a twin with a largest model of its own. Together these fit no cache of the store."""
    return f"m{number % _TWINS}"


def _model_id(number: int) -> str:
    return f"dtmi:utility:M{number % _TWINS};1"


def _extend(model_id: str, *parents: str) -> Operation:
    return op.register_model(Model(id=model_id, dtdl_version=3, extends=parents))


def _densest(model_id: str) -> Operation:
    model = Model(id=model_id, dtdl_version=3)
    for _ in range(10_000):
        model.schemas.add(enum={})
    return op.register_model(model)


def _set_typed(number: int, path: str, value: Any) -> Operation:
    return op.update_twin(_typed(number), set={path: value})


MODELS: Final = (
    Attack("register a model", lambda n: [_extend(f"dtmi:utility:A{n};1", _model_id(n))]),
    Attack(
        "register a model of many parents",
        lambda n: [_extend(f"dtmi:utility:B{n};1", *[_model_id(n * 15 + k) for k in range(15)])],
    ),
    Attack("register a model of empty schemas", lambda n: [_densest(f"dtmi:utility:C{n};1")]),
    Attack("create with a model", _many(lambda n: op.create_twin(f"n{n}", model=_model_id(n)))),
    Attack("update with a model", _many(lambda n: _set_typed(n, "flow", n))),
    Attack(
        "update against a model, refused", lambda n: [_set_typed(n, "modes", [-1])], refused=True
    ),
    Attack(
        "update with lists of an enum",
        lambda n: [_set_typed(n, "modes", [enum_value(each) for each in range(1_000)] * 5)],
    ),
    Attack(
        "update with lists of shapes",
        lambda n: [
            _set_typed(n, "shapes", [{"type": "MultiPoint", "coordinates": [[0, 0]] * 2_000}])
        ],
    ),
    Attack("relate with models", _many(lambda n: op.relate(_typed(n), "feeds", _typed(n + 1_000)))),
)


_MAPS: Final = "dtmi:utility:Maps;1"
_MIGRATED: Final = 8
"""The twins of each kind that are migrated; no block has room for more."""
_ENTRIES: Final = sorted(f"p/{number}" for number in range(1_000))
_MODES: Final = [enum_value(each) for each in range(1_000)] * 6


def _fed(number: int) -> list[str]:
    return sorted(_typed(number * 800 + each) for each in range(800))


def _before_migrations() -> Iterator[list[Operation]]:
    """Yields the transactions that make twins with free labels, for `MIGRATIONS`."""
    maps = Model(id=_MAPS, dtdl_version=3)
    maps.schemas.add(map={"schema": {"standard": "double"}})
    maps.contents.add(name="p", property={"quantity": {"schema": {"complex": 0}}})
    yield [op.register_model(maps)]
    for number in range(_MIGRATED):
        yield [
            op.create_twin(f"ints-{number}", set=dict.fromkeys(_ENTRIES, 1)),
            op.create_twin(f"list-{number}", set={"modes": _MODES}),
            op.create_twin(f"hub-{number}"),
        ]
        yield [op.relate(f"hub-{number}", "feeds", target) for target in _fed(number)]


def _migrate(twin_id: str, model_id: str, **contents: Any) -> list[Operation]:
    return [Operation(migrate_twin=MigrateTwin(twin_id=twin_id, model=model_id, **contents))]


MIGRATIONS: Final = (
    Attack(
        "migrate by many authors", lambda n: _migrate(_typed(n), _model_id(n)), _with_other_admins
    ),
    Attack(
        "migrate, ints become doubles",
        lambda n: _migrate(
            f"ints-{n}",
            _MAPS,
            properties=[f"reported/{path}" for path in _ENTRIES],
            value_bytes=9 * len(_ENTRIES),
        ),
    ),
    Attack(
        "migrate lists of an enum",
        lambda n: _migrate(
            f"list-{n}", _LARGEST, properties=["reported/modes"], value_bytes=9 * len(_MODES) + 5
        ),
    ),
    Attack(
        "migrate relationships",
        lambda n: _migrate(f"hub-{n}", _LARGEST, relationships=[f"feeds/{t}" for t in _fed(n)]),
    ),
)
"""They run before `MODELS`, which writes to the twins that the first of them lists as empty."""


def _consortium(chain: Chain) -> Iterator[Attack]:
    """Yields the attacks that depend on the consortium's state."""
    consortium, chain_id = load_consortium(chain.stores.chain), chain.genesis.chain_id
    ground = _ground(chain)

    def rotate(number: int) -> list[Operation]:
        identity = IdentityName(f"{_NAMES[number % MEMBERS_MAX]}/a01")
        new, (admin,) = _signing_key(f"new {number}"), _each_member(number)
        endorsement = endorse_admin(consortium, chain_id, admin, identity, new.public_key)
        return [rotate_key(identity, new.public_key, endorsement, prove_key(new, identity))]

    def move(number: int) -> list[Operation]:
        return [update_node(f"{_NAMES[number % MEMBERS_MAX]}-1", peer_address=f"h:{number + 1}")]

    def admit(number: int) -> Operation:
        return op.admit_identity(f"utility/d{number}", _key(f"device {number}"), Role.DEVICE)

    def rules(number: int) -> list[Operation]:
        return [propose(ground, _rules(number + 1))]

    yield Attack("admit devices", _many(admit))
    yield Attack("propose", rules, _each_member)
    proposal = find_proposal(chain.stores.chain, 2)
    if proposal is not None:
        plan = proposal.plan
        yield Attack("vote", lambda _: [vote(2, plan, approve=True)], lambda n: _each_member(n + 1))
    yield Attack("rotate an admin's key", rotate, _each_member)
    yield Attack("change a node", move, _each_member)


def _commands(chain: Chain) -> Iterator[Attack]:
    """Yields the attacks on twins that keep the most requests, with the longest names."""
    name, device = "/".join(["n" * 64] * 8), Signer(IdentityName("utility/d"), _signing_key("d"))

    def send(number: int, value: Value = None, blocks: int = 700) -> Operation:
        deadline_us = TIME_US + (chain.height + 1 + blocks) * BLOCK_US
        return op.send_command(_twin(number % _COMMANDED), name, value, deadline=deadline_us)

    def answer(number: int) -> list[Operation]:
        twin_id = TwinId(_twin(number % _COMMANDED))
        request = load_list(chain.stores.chain, twin_id)[-1 - number // _COMMANDED % 2]
        return [op.answer_command(twin_id, name, request.number)]

    admit = op.admit_identity(device.identity, device.key.public_key, Role.DEVICE)
    _append(chain, [_signed(chain, [admit], [ADMIN], 0)])
    for turn in range(KEPT_MAX):  # the last two stay open
        sent = [send(n, blocks=1 if turn < KEPT_MAX - 2 else 700) for n in range(_COMMANDED)]
        _append(chain, [_signed(chain, sent, [ADMIN], 0)])
    yield Attack("answer a request", answer, lambda _: [device])
    yield Attack("send a request", lambda n: [send(n)])
    yield Attack("send a request with a large value", lambda n: [send(n, [None] * 8_000)])
    yield Attack("raise an event", lambda n: [op.raise_event(_twin(n % _COMMANDED), "e")])
    yield Attack("raise a large event", lambda _: [op.raise_event(_twin(0), name, [None] * 8_000)])
    yield Attack(
        "transfer with requests",
        lambda n: [op.transfer_twin(_twin(n), _NAMES[1])],
        lambda _: [ADMIN, _OTHER_ADMINS[0]],
    )


def _contents(chain: Chain) -> Iterator[Attack]:
    """Yields the attacks on the deepest private properties, with the most readers and holders."""
    own, *others = [f"identity:{admin_of(name).identity}" for name in _NAMES]
    first, second, third = [others[n * (READERS_MAX - 1) :][: READERS_MAX - 1] for n in range(3)]
    folder = "/".join(["n" * 64] * (DEFAULT_LIMITS.max_path_depth - 1))
    path = f"reported/{folder}/p"

    def put(number: int, readers: list[str], serial: int, at: str = path) -> Operation:
        return op.put_content(_twin(number), at, bytes([serial]) * 32, [own, *readers])

    def swap(number: int, old: list[str], new: list[str]) -> Operation:
        return op.share_content(_twin(number), path, add=new, remove=old)

    def beside(number: int) -> Operation:
        return _update(number % _COMMANDED, op.set_property(f"{folder[:64]}/{number}/a/b/c/d/e", 1))

    for n in range(_COMMANDED):
        shared = [put(n, first, 0), swap(n, first, second), swap(n, second, third)]
        _append(chain, [_signed(chain, shared, [ADMIN], 0)])
    yield Attack("put new content", lambda n: [put(n, first, 0, f"desired/{folder}/p")])
    yield Attack("put content again", lambda n: [put(n, third, 1)])
    yield Attack("update beside content", _many(beside, 20))
    yield Attack("unshare content", lambda n: [swap(n, third[:1], [])])
    yield Attack("erase content", lambda n: [op.erase_content(_twin(n), path)])


def _twin_rules(chain: Chain) -> Iterator[Attack]:
    """Yields the attacks with the densest rule, and with a full list of the longest names."""

    def densest(number: int) -> RuleDefinition:
        items = Expression(call="list", arguments=[Expression(call="now")] * 999)
        values = [Assignment(path=f"reported/{name}", value=items) for name in "ab"]
        action = RuleAction(set=SetAction(assignments=values))
        when = When(condition=Expression(call="now"), actions=[action])
        return RuleDefinition(name=f"r{number}".ljust(48, "r"), model="Unused", when=when)

    def name(number: int) -> str:
        return f"utility/{densest(number).name}"

    for number in range(ACCEPTED_MAX):
        adopted = [op.add_rule(densest(number), 1), op.accept_rule(name(number), 1)]
        _append(chain, [_signed(chain, adopted, [ADMIN], 0)])
    accept, disable = op.accept_rule(name(0), 1), op.disable_rule(name(0))
    small = RuleDefinition(name="s", model=_LARGEST, require=Expression(call="now"))
    yield Attack("add the densest rule", lambda n: [op.add_rule(densest(ACCEPTED_MAX + n), 1)])
    yield Attack("add a rule for a largest model", _many(lambda n: op.add_rule(small, n + 1), 20))
    yield Attack("accept a rule again", lambda _: [accept] * 20)
    yield Attack("disable and accept a rule", lambda _: [disable, accept] * 10)


def _large_values(chain: Chain) -> Iterator[Attack]:
    """Yields the attack that deletes nearly all that one block may (``twins.change``)."""
    for start in range(0, 3 * _DELETED, 4):  # four fill a block
        values = [
            [op.create_twin(f"heavy-{n}", set={"v": bytes(_HEAVY_BYTES)})]
            for n in range(start, start + 4)
        ]
        _append(chain, [_signed(chain, each, [ADMIN], 0) for each in values])

    def delete(number: int) -> Operation:
        return op.update_twin(f"heavy-{number}", [op.delete_property("v")])

    # Only three are executed: two nearly use up the block's work, and the third exceeds it.
    yield Attack("delete large values", _many(delete, _DELETED), at_most=3)


def _signing_key(name: str) -> SigningKey:
    return SigningKey.load(name.encode().ljust(32, b"~"))


def _key(name: str) -> bytes:
    return _signing_key(name).public_key


def _largest_member(number: int, name: str) -> Member:
    base = member(name, f"127.0.0.1:{2 * number + 1}", f"127.0.0.1:{2 * number + 2}")
    others = [Admin(f"a{each:02}", _key(f"{name} {each}")) for each in range(1, ADMINS_MAX - 1)]
    (node,) = base.nodes
    certificate = replace(node.certificates[0], der=name.encode().ljust(2_048, b"."))
    return replace(
        base,
        admins=(*base.admins, *others),
        nodes=(replace(node, certificates=(certificate,)),),
    )


def _full_policy() -> bytes:
    paths = [
        "",
        "reported",
        "reported/p",
        *[f"reported/{each:064}/{each:064}" for each in range(13)],
    ]
    policy = Policy()
    for path in map(PolicyPath, paths):
        for subject in map(Subject.parse, ("everyone", "everyone:admin")):
            for effect in Effect:
                policy = policy.with_rule(Rule(path, subject, effect, Permission.READ))
    return policy.encode()


def _create_chain(folder: Path) -> Chain:
    """Creates a chain of the largest consortium, with full policies and one full-size twin."""
    chain = Chain.create(folder, members=list(map(_largest_member, count(), _NAMES)))
    twins = [op.create_twin(_twin(number), set={"p": 0}) for number in range(_TWINS)]
    full = [op.set_property(f"p{number}", 0) for number in range(DEFAULT_LIMITS.max_properties)]
    parts = [twins[start : start + 500] for start in range(0, _TWINS, 500)]
    parts.append([op.create_twin(_FULL)])
    parts.append([op.create_twin(_LARGE, [op.set_property("v", [None] * 60_000)])])
    parts += [[op.update_twin(_FULL, full[n : n + 500])] for n in range(0, len(full), 500)]
    parts.append([op.register_model(largest_model(_LARGEST))])
    for start in range(0, _TWINS, 50):
        numbers = range(start, start + 50)
        parts.append([_extend(_model_id(n), _LARGEST) for n in numbers])
        parts[-1] += [op.create_twin(_typed(n), model=_model_id(n)) for n in numbers]
    for operations in (*parts, *_before_migrations()):
        _append(chain, [_signed(chain, operations, [ADMIN], 0)])
    _grant_all(chain)
    _append(chain, [_signed(chain, [propose(_ground(chain), _rules(0))], [ADMIN], 0)])
    chain.close()
    # Adding the rules one by one would take minutes. Here only updates of their twins read them.
    policy = _full_policy()
    database = Database(folder / "chain", REBUILD_CHAIN, cache_bytes=1 << 20)
    twin_ids = [TwinId(name(number)) for name in (_twin, _typed) for number in range(_TWINS)]
    keys = [STATE_PREFIX + policy_key(twin_id) for twin_id in twin_ids]
    database.write([(key, policy) for key in keys], sync=True)
    database.close()
    return Chain.open(folder)


def _grant_all(chain: Chain) -> None:
    """Passes the first proposal: as many namespaces as there may be, of the greatest length."""
    namespaces = tuple(f"dtmi:n{number:0122}" for number in range(GRANTS_MAX))
    change, ground = GrantNamespaces(namespaces, _NAMES[0]), _ground(chain)
    _append(chain, [_signed(chain, [propose(ground, change)], _each_member(0), 0)])
    approval = vote(1, plan_hash(ground, change), approve=True)
    for number in range(1, DEFAULT_RULES.change_rules_percent * MEMBERS_MAX // 100 + 1):
        _append(chain, [_signed(chain, [approval], _each_member(number), 0)])


def _ground(chain: Chain) -> bytes:
    return ground_of(load_consortium(chain.stores.chain), load_protocol(chain.stores.chain))


def _rules(number: int) -> ChangeRules:
    return ChangeRules((("proposal_lifetime_us", 86_400_000_000 + number),))


# Filling blocks, and executing them.


def _signed(
    chain: Chain, operations: Sequence[Operation], authors: Sequence[Signer], number: int
) -> bytes:
    height = chain.height + 1
    expires_us, salt = TIME_US + height * BLOCK_US + 10_000_000, height << 32 | number
    chain_id = chain.genesis.chain_id
    return sign(chain_id, authors, operations, expires_us, salt.to_bytes(16, "big"))


def _full_block(chain: Chain, attack: Attack) -> list[bytes]:
    """Returns as many transactions as the limits allow in one block."""
    limits = DEFAULT_LIMITS
    transactions, size, work = list[bytes](), 0, 0
    for number in range(attack.at_most):
        operations, authors = attack.operations(number), attack.authors(number)
        raw = _signed(chain, operations, authors, number)
        size, work = size + len(raw), work + parse(raw, limits).work
        if size > limits.max_block_bytes or work > limits.max_block_work:
            break
        transactions.append(raw)
    return transactions


def _append(chain: Chain, transactions: Sequence[bytes]) -> Execution:
    (done,) = chain.extend([(EntryKind.BLOCK, _body(chain, transactions))])
    # Replaced records count as work, so the end of a full block may be left over.
    executed = done.receipts[: len(done.receipts) - len(done.left_over)]
    failed = [each for each in map(Receipt.decode, executed) if not each.committed]
    if failed:
        raise click.ClickException(f"{len(failed)} refused, the first with {failed[0].outcome}")
    return done


def _body(chain: Chain, transactions: Sequence[bytes]) -> bytes:
    return encode_body(TIME_US + (chain.height + 1) * BLOCK_US, transactions)


def _seconds(chain: Chain, transactions: Sequence[bytes]) -> float:
    """Returns the thread time to execute a block, best of two, without signature checks."""
    limits, chain_id, store = DEFAULT_LIMITS, chain.genesis.chain_id, chain.stores.chain
    prepared = [prepare(raw, limits, chain_id) for raw in transactions]
    block = Block.decode(1, EntryKind.BLOCK, _body(chain, transactions))
    parent, durations = Parent.of(store.header(chain.height)), list[float]()
    for _ in range(2):
        gc.collect()
        started = time.thread_time()
        step(parent, store, block, chain_id, prepared=prepared)
        durations.append(time.thread_time() - started)
    return min(durations)


def _resident_mb() -> float:
    return psutil.Process().memory_info().rss / 2**20


@click.command()
def main() -> None:
    """Prints the time of the slowest block of each kind, and the memory that policies use."""
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder:
        chain = _create_chain(Path(folder) / "data")
        initial_mb = _resident_mb()
        for _ in range(_CACHE_BLOCKS):
            _append(chain, _full_block(chain, POLICIES))
        grown = _resident_mb() - initial_mb
        click.echo(f"\nThe slowest blocks at the default limits (goal: under {GOAL_S:.1f} s)\n")
        click.echo("| operation | transactions | KiB | ms | half as many, ms |")
        click.echo("|---|--:|--:|--:|--:|")
        attacks = (*TWINS, *MIGRATIONS, *MODELS, *_consortium(chain))
        later = (_contents(chain), _commands(chain), _twin_rules(chain), _large_values(chain))
        for attack in joined(attacks, *later):
            block = _full_block(chain, attack)
            whole, half = _seconds(chain, block), _seconds(chain, block[: len(block) // 2])
            click.echo(
                f"| {attack.name} | {len(block)} | {sum(map(len, block)) >> 10} "
                f"| {whole * 1000:.0f} | {half * 1000:.0f} |"
            )
            if not attack.refused:
                _append(chain, block)
        click.echo(
            f"\n{_CACHE_BLOCKS} blocks that change full policies made the process grow by "
            f"{grown:.0f} MiB (goal: under 300)."
        )
        chain.close()

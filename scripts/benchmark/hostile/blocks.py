"""The slowest blocks that the limits allow, for each kind of operation, and the memory they take.

    scripts/bench hostile

Each block is as full as the default limits permit, and executed on a real chain of the largest
consortium, whose twins have full policies. Half as many transactions must take half the time.
Work that execution charges can exceed the limit, by what the last transaction is charged.

The figures are the CPU time of the executing thread; signatures are checked in other threads. If a
row is much slower than the plain updates, its operation needs a higher weight. In the rows with
models each twin has a largest model of its own, so that no cache holds them.
"""

import tempfile
from collections.abc import Iterator
from dataclasses import replace
from itertools import chain as joined
from itertools import count
from pathlib import Path
from typing import Any, Final

import click
import psutil

from scripts.benchmark.chain import ADMIN, BLOCK_US, TIME_US, Chain, admin_of, member
from scripts.benchmark.hostile import protocol_2, protocol_3
from scripts.benchmark.hostile.filling import (
    LARGEST,
    NAMES,
    OTHER_ADMINS,
    TWIN_COUNT,
    Attack,
    append,
    check,
    each_member,
    extending,
    full_block,
    ground_now,
    many,
    own_model,
    plain_twin,
    recording,
    signed,
    timed,
    typed_twin,
    with_other_admins,
)
from scripts.benchmark.parts.models import enum_value, largest_model
from twinledger.client import Value
from twinledger.client import operations as op
from twinledger.client.operations import propose, rotate_key, update_node, vote
from twinledger.core.consortium.governance.changes import ChangeRules, GrantNamespaces
from twinledger.core.consortium.governance.plan import plan_hash
from twinledger.core.consortium.governance.proposals import find_proposal
from twinledger.core.consortium.identities import endorse_admin
from twinledger.core.consortium.members import Admin, Member, load_consortium
from twinledger.core.consortium.namespaces import GRANTS_MAX
from twinledger.core.consortium.rules import ADMINS_MAX, DEFAULT_RULES, MEMBERS_MAX
from twinledger.core.ledger.content.reference import READERS_MAX
from twinledger.core.ledger.key_proof import prove_key
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.names import IdentityName, TwinId
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.transaction import Signer
from twinledger.core.ledger.values import to_wire
from twinledger.core.twins.access_rules import Effect, Permission, PolicyPath, Rule, Subject
from twinledger.core.twins.commands import load_list
from twinledger.core.twins.operations.commands import KEPT_MAX
from twinledger.core.twins.operations.rules import ACCEPTED_MAX
from twinledger.core.twins.policy import Policy, policy_key
from twinledger.server.storage.chain.records import STATE_PREFIX
from twinledger.server.storage.disk.database import Database
from twinledger.server.storage.disk.failure import REBUILD_CHAIN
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

GOAL_S: Final = 0.5
_COMMANDED: Final = 400
"""The twins that get requests: more than one block can transfer."""
_HEAVY_BYTES: Final = 256_000
_DELETED: Final = 88
"""The values of that size that each transaction deletes, so that a third one still begins."""
_FULL: Final = "full"
"""The twin with the maximum number of properties."""
_LARGE: Final = "large"
"""The twin with a value of nearly the maximum transaction size."""
_DEEP: Final = "/".join("abcdefg")
_RULE: Final = Rule(
    PolicyPath("reported/p"), Subject.parse("everyone"), Effect.GRANT, Permission.READ
)
"""A rule that every policy contains."""


def _update(number: int, *changes: op.Change) -> Operation:
    return op.update_twin(plain_twin(number), changes)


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
    return op.put_rule(plain_twin(number), rule)


POLICIES: Final = Attack("put a rule", many(_put_rule, 20))
_CACHE_BLOCKS: Final = 5

TWINS: Final = (
    Attack("update, one twin each", lambda n: [_update(n, op.set_property("p", n))]),
    Attack("update, many in a transaction", many(lambda n: _update(n, op.set_property("p", n)))),
    Attack(
        "update by many authors",
        lambda n: [_update(n, op.set_property("p", n))],
        with_other_admins,
    ),
    Attack(
        "update of many properties by many authors",
        lambda n: [_update(n, *[op.set_property(f"q{each}", n) for each in range(100)])],
        with_other_admins,
    ),
    Attack("update in a full tree", lambda n: [_in_full_tree(n)]),
    Attack("update above and below one another", many(_deep_then_shallow, 20)),
    Attack("update with large values", lambda n: [_update(n, op.set_property("p", [n] * 9_000))]),
    Attack(
        "increment of a large value, refused",
        lambda _: [op.update_twin(_LARGE, [op.increment_property("v", 1)])],
        refused=True,
    ),
    Attack(
        "record, a new month each",
        many(lambda n: recording(plain_twin(n), n % 600 * 744, ints=[n]), 20),
    ),
    Attack("record many doubles", lambda n: [recording(plain_twin(n), 0, doubles=[0.5] * 9_000)]),
    Attack(
        "record many ints over a double", lambda n: [recording(plain_twin(n), 0, ints=[1] * 9_000)]
    ),
    Attack(
        "record many other values",
        lambda n: [recording(plain_twin(n), 0, values=[to_wire(None)] * 4_000)],
    ),
    Attack(
        "record large values",
        many(lambda n: recording(plain_twin(n), 0, values=[to_wire([None] * 1_019)]), 20),
    ),
    Attack("create", many(lambda n: op.create_twin(f"new-{n}"))),
    Attack(
        "create and retire",
        lambda n: [op.create_twin(f"brief-{n}"), op.retire_twin(f"brief-{n}")],
    ),
    Attack("relate", many(lambda n: op.relate(plain_twin(n), f"r{n}", plain_twin(n + 1)))),
    Attack(
        "relate and unrelate",
        lambda n: [
            op.relate(plain_twin(n), "x", plain_twin(0)),
            op.unrelate(plain_twin(n), "x", plain_twin(0)),
        ],
    ),
    POLICIES,
    Attack(
        "put and delete a sign-off",
        lambda n: [
            op.delete_rule(plain_twin(n), _RULE.subject.text, path=_RULE.path),
            op.put_sign_off(
                plain_twin(n), op.sign_off(1, ["member:utility"], [Permission.TRANSFER])
            ),
            op.delete_sign_off(plain_twin(n)),
            _put_rule(n),
        ],
    ),
    Attack(
        "transfer to and fro",
        lambda n: [
            op.transfer_twin(plain_twin(n), NAMES[1]),
            op.transfer_twin(plain_twin(n), "utility"),
        ],
        lambda _: [ADMIN, OTHER_ADMINS[0]],
    ),
)


def _densest(model_id: str) -> Operation:
    model = Model(id=model_id, dtdl_version=3)
    for _ in range(10_000):
        model.schemas.add(enum={})
    return op.register_model(model)


def _set_typed(number: int, path: str, value: Any) -> Operation:
    return op.update_twin(typed_twin(number), set={path: value})


MODELS: Final = (
    Attack("register a model", lambda n: [extending(f"dtmi:utility:A{n};1", own_model(n))]),
    Attack(
        "register a model of many parents",
        lambda n: [extending(f"dtmi:utility:B{n};1", *[own_model(n * 15 + k) for k in range(15)])],
    ),
    Attack("register a model of empty schemas", lambda n: [_densest(f"dtmi:utility:C{n};1")]),
    Attack("create with a model", many(lambda n: op.create_twin(f"n{n}", model=own_model(n)))),
    Attack("update with a model", many(lambda n: _set_typed(n, "flow", n))),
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
    Attack(
        "relate with models",
        many(lambda n: op.relate(typed_twin(n), "feeds", typed_twin(n + 1_000))),
    ),
)


_MAPS: Final = "dtmi:utility:Maps;1"
_MIGRATED: Final = 8
"""The twins of each kind that are migrated; no block has room for more."""
_ENTRIES: Final = sorted(f"p/{number}" for number in range(1_000))
_MODES: Final = [enum_value(each) for each in range(1_000)] * 6


def _fed(number: int) -> list[str]:
    return sorted(typed_twin(number * 800 + each) for each in range(800))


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
        "migrate by many authors",
        lambda n: _migrate(typed_twin(n), own_model(n)),
        with_other_admins,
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
            f"list-{n}", LARGEST, properties=["reported/modes"], value_bytes=9 * len(_MODES) + 5
        ),
    ),
    Attack(
        "migrate relationships",
        lambda n: _migrate(f"hub-{n}", LARGEST, relationships=[f"feeds/{t}" for t in _fed(n)]),
    ),
)
"""They run before `MODELS`, which writes to the twins that the first of them lists as empty."""


def _consortium(chain: Chain) -> Iterator[Attack]:
    """Yields the attacks that depend on the consortium's state."""
    consortium, chain_id = load_consortium(chain.stores.chain), chain.genesis.chain_id
    ground = ground_now(chain)

    def rotate(number: int) -> list[Operation]:
        identity = IdentityName(f"{NAMES[number % MEMBERS_MAX]}/a01")
        new, (admin,) = _signing_key(f"new {number}"), each_member(number)
        endorsement = endorse_admin(consortium, chain_id, admin, identity, new.public_key)
        return [rotate_key(identity, new.public_key, endorsement, prove_key(new, identity))]

    def move(number: int) -> list[Operation]:
        return [update_node(f"{NAMES[number % MEMBERS_MAX]}-1", peer_address=f"h:{number + 1}")]

    def admit(number: int) -> Operation:
        return op.admit_identity(f"utility/d{number}", _key(f"device {number}"), Role.DEVICE)

    def rules(number: int) -> list[Operation]:
        return [propose(ground, _rules(number + 1))]

    yield Attack("admit devices", many(admit))
    yield Attack("propose", rules, each_member)
    proposal = find_proposal(chain.stores.chain, 2)
    if proposal is not None:
        plan = proposal.plan
        yield Attack("vote", lambda _: [vote(2, plan, approve=True)], lambda n: each_member(n + 1))
    yield Attack("rotate an admin's key", rotate, each_member)
    yield Attack("change a node", move, each_member)


def _commands(chain: Chain) -> Iterator[Attack]:
    """Yields the attacks on twins that keep the most requests, with the longest names."""
    name, device = "/".join(["n" * 64] * 8), Signer(IdentityName("utility/d"), _signing_key("d"))

    def send(number: int, value: Value = None, blocks: int = 700) -> Operation:
        deadline_us = TIME_US + (chain.height + 1 + blocks) * BLOCK_US
        return op.send_command(plain_twin(number % _COMMANDED), name, value, deadline=deadline_us)

    def answer(number: int) -> list[Operation]:
        twin_id = TwinId(plain_twin(number % _COMMANDED))
        request = load_list(chain.stores.chain, twin_id)[-1 - number // _COMMANDED % 2]
        return [op.answer_command(twin_id, name, request.number)]

    admit = op.admit_identity(device.identity, device.key.public_key, Role.DEVICE)
    append(chain, [signed(chain, [admit], [ADMIN], 0)])
    for turn in range(KEPT_MAX):  # the last two stay open
        sent = [send(n, blocks=1 if turn < KEPT_MAX - 2 else 700) for n in range(_COMMANDED)]
        append(chain, [signed(chain, sent, [ADMIN], 0)])
    yield Attack("answer a request", answer, lambda _: [device])
    yield Attack("send a request", lambda n: [send(n)])
    yield Attack("send a request with a large value", lambda n: [send(n, [None] * 8_000)])
    yield Attack("raise an event", lambda n: [op.raise_event(plain_twin(n % _COMMANDED), "e")])
    yield Attack(
        "raise a large event", lambda _: [op.raise_event(plain_twin(0), name, [None] * 8_000)]
    )
    yield Attack(
        "transfer with requests",
        lambda n: [op.transfer_twin(plain_twin(n), NAMES[1])],
        lambda _: [ADMIN, OTHER_ADMINS[0]],
    )


def _contents(chain: Chain) -> Iterator[Attack]:
    """Yields the attacks on the deepest private properties, with the most readers and holders."""
    own, *others = [f"identity:{admin_of(name).identity}" for name in NAMES]
    first, second, third = [others[n * (READERS_MAX - 1) :][: READERS_MAX - 1] for n in range(3)]
    folder = "/".join(["n" * 64] * (DEFAULT_LIMITS.max_path_depth - 1))
    path = f"reported/{folder}/p"

    def put(number: int, readers: list[str], serial: int, at: str = path) -> Operation:
        return op.put_content(plain_twin(number), at, bytes([serial]) * 32, [own, *readers])

    def swap(number: int, old: list[str], new: list[str]) -> Operation:
        return op.share_content(plain_twin(number), path, add=new, remove=old)

    def beside(number: int) -> Operation:
        return _update(number % _COMMANDED, op.set_property(f"{folder[:64]}/{number}/a/b/c/d/e", 1))

    for n in range(_COMMANDED):
        shared = [put(n, first, 0), swap(n, first, second), swap(n, second, third)]
        append(chain, [signed(chain, shared, [ADMIN], 0)])
    yield Attack("put new content", lambda n: [put(n, first, 0, f"desired/{folder}/p")])
    yield Attack("put content again", lambda n: [put(n, third, 1)])
    yield Attack("update beside content", many(beside, 20))
    yield Attack("unshare content", lambda n: [swap(n, third[:1], [])])
    yield Attack("erase content", lambda n: [op.erase_content(plain_twin(n), path)])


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
        append(chain, [signed(chain, adopted, [ADMIN], 0)])
    accept, disable = op.accept_rule(name(0), 1), op.disable_rule(name(0))
    small = RuleDefinition(name="s", model=LARGEST, require=Expression(call="now"))
    yield Attack("add the densest rule", lambda n: [op.add_rule(densest(ACCEPTED_MAX + n), 1)])
    yield Attack("add a rule for a largest model", many(lambda n: op.add_rule(small, n + 1), 20))
    yield Attack("accept a rule again", lambda _: [accept] * 20)
    yield Attack("disable and accept a rule", lambda _: [disable, accept] * 10)


def _large_values(chain: Chain) -> Iterator[Attack]:
    """Yields the attack that deletes nearly all that one block may (``twins.change``)."""
    for start in range(0, 3 * _DELETED, 4):  # four fill a block
        values = [
            [op.create_twin(f"heavy-{n}", set={"v": bytes(_HEAVY_BYTES)})]
            for n in range(start, start + 4)
        ]
        append(chain, [signed(chain, each, [ADMIN], 0) for each in values])

    def delete(number: int) -> Operation:
        return op.update_twin(f"heavy-{number}", [op.delete_property("v")])

    # Only three are executed: two nearly use up the block's work, and the third exceeds it.
    yield Attack("delete large values", many(delete, _DELETED), at_most=3)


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
    chain = Chain.create(folder, members=list(map(_largest_member, count(), NAMES)))
    twins = [op.create_twin(plain_twin(number), set={"p": 0}) for number in range(TWIN_COUNT)]
    full = [op.set_property(f"p{number}", 0) for number in range(DEFAULT_LIMITS.max_properties)]
    parts = [twins[start : start + 500] for start in range(0, TWIN_COUNT, 500)]
    parts.append([op.create_twin(_FULL)])
    parts.append([op.create_twin(_LARGE, [op.set_property("v", [None] * 60_000)])])
    parts += [[op.update_twin(_FULL, full[n : n + 500])] for n in range(0, len(full), 500)]
    parts.append([op.register_model(largest_model(LARGEST))])
    for start in range(0, TWIN_COUNT, 50):
        numbers = range(start, start + 50)
        parts.append([extending(own_model(n), LARGEST) for n in numbers])
        parts[-1] += [op.create_twin(typed_twin(n), model=own_model(n)) for n in numbers]
    for operations in (*parts, *_before_migrations()):
        append(chain, [signed(chain, operations, [ADMIN], 0)])
    _grant_all(chain)
    append(chain, [signed(chain, [propose(ground_now(chain), _rules(0))], [ADMIN], 0)])
    chain.close()
    # Adding the rules one by one would take minutes. Here only updates of their twins read them.
    policy = _full_policy()
    database = Database(folder / "chain", REBUILD_CHAIN, cache_bytes=1 << 20)
    twin_ids = [
        TwinId(name(number)) for name in (plain_twin, typed_twin) for number in range(TWIN_COUNT)
    ]
    keys = [STATE_PREFIX + policy_key(twin_id) for twin_id in twin_ids]
    database.write([(key, policy) for key in keys], sync=True)
    database.close()
    return Chain.open(folder)


def _grant_all(chain: Chain) -> None:
    """Passes the first proposal: as many namespaces as there may be, of the greatest length."""
    namespaces = tuple(f"dtmi:n{number:0122}" for number in range(GRANTS_MAX))
    change, ground = GrantNamespaces(namespaces, NAMES[0]), ground_now(chain)
    append(chain, [signed(chain, [propose(ground, change)], each_member(0), 0)])
    approval = vote(1, plan_hash(ground, change), approve=True)
    for number in range(1, DEFAULT_RULES.change_rules_percent * MEMBERS_MAX // 100 + 1):
        append(chain, [signed(chain, [approval], each_member(number), 0)])


def _rules(number: int) -> ChangeRules:
    return ChangeRules((("proposal_lifetime_us", 86_400_000_000 + number),))


def _row(chain: Chain, attack: Attack) -> str:
    """Times an attack's block, and appends it if it is kept."""
    block = full_block(chain, attack)
    whole, done = timed(chain, block)
    block = block[: len(block) - len(done.left_over)]
    half, work = timed(chain, block[: len(block) // 2])[0], sum(w.own + w.rules for w in done.work)
    if not attack.refused:
        check(append(chain, block) if attack.kept else done)
    size = f"{len(block)} | {sum(map(len, block)) >> 10} | {work:,}"
    return f"| {attack.name} | {size} | {whole * 1000:.0f} | {half * 1000:.0f} |"


def _resident_mb() -> float:
    return psutil.Process().memory_info().rss / 2**20


@click.command()
def main() -> None:
    """Prints the time of the slowest block of each kind, and the memory that policies use."""
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder:
        chain = _create_chain(Path(folder) / "data")
        initial_mb = _resident_mb()
        for _ in range(_CACHE_BLOCKS):
            append(chain, full_block(chain, POLICIES))
        grown = _resident_mb() - initial_mb
        click.echo(f"\nThe slowest blocks at the default limits (goal: under {GOAL_S:.1f} s)\n")
        click.echo("| operation | transactions | KiB | work | ms | half as many, ms |")
        click.echo("|---|--:|--:|--:|--:|--:|")
        attacks = (*TWINS, *MIGRATIONS, *MODELS, *_consortium(chain))
        later = (_contents(chain), _commands(chain), _twin_rules(chain), _large_values(chain))
        for attack in joined(attacks, *later, protocol_2.attacks(chain), protocol_3.attacks(chain)):
            click.echo(_row(chain, attack))
        click.echo(
            f"\n{_CACHE_BLOCKS} blocks that change full policies made the process grow by "
            f"{grown:.0f} MiB (goal: under 300)."
        )
        chain.close()

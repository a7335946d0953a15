"""Twice as much in a block takes at most twice as long, whatever it does."""

import gc
from collections.abc import Callable, Iterator
from dataclasses import replace

import pytest

from tests.support.execution.chain import MAKER, START_US, UTILITY, Chain, signer
from tests.support.execution.protocol_2 import correcting, upgraded
from tests.support.execution.ruling import MODEL, adopted, definition
from tests.support.ledger.wire import (
    admit,
    batch,
    create,
    delete,
    increment,
    migrate,
    put_rule,
    put_sign_off,
    record,
    relate,
    retire,
    revoke,
    set_,
    unrelate,
    update,
)
from tests.support.twins.build import array, enum, map_of, model, prop, relationship
from tests.unit.core.execution.steps import steps
from twinledger.client.operations import (
    answer_command,
    ask_approval,
    bind_series,
    close_alarm,
    disable_rule,
    erase_content,
    erase_series,
    hand_over,
    put_content,
    register_model,
    report_custody,
    send_command,
    share_content,
    trigger_rule,
    unshare_series,
)
from twinledger.core.execution.transaction import parse
from twinledger.core.ledger.canonical import CanonicalValue, encode
from twinledger.core.ledger.limits import DAY_US, DEFAULT_LIMITS, RANGES
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Effect, Permission, upwards
from twinledger.core.twins.fleets import decode_fleet
from twinledger.core.twins.policy import Policy
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.v1.model_pb2 import ComplexSchema, EnumSchema
from twinledger.v1.operation_pb2 import Operation

pytestmark = pytest.mark.interpreted

SIZE = 100


def turning(size: int) -> Iterator[Operation]:
    """Properties come and go below a path, and the path itself is a property in between."""
    for number in range(size):
        yield update("pump", set_(f"a/{number}", 1), delete(f"a/{number}"))
        yield update("pump", set_("a", 1), delete("a"))


def setting(size: int) -> Iterator[Operation]:
    for number in range(size):
        yield update("pump", set_(f"a/b/c/{number}", 1))


def relating(size: int) -> Iterator[Operation]:
    for number in range(size):
        yield relate("pump", f"r{number}", "pump")
        if number % 2:
            yield unrelate("pump", f"r{number}", "pump")


def recording(size: int) -> Iterator[Operation]:
    """New series, and ever more samples in one hour."""
    for number in range(size):
        yield record("pump", batch(f"s{number}", [1], [1]), batch("t", range(10), [0.5] * 10))


def creating(size: int) -> Iterator[Operation]:
    for number in range(size):
        yield create(f"t{number}", set_("x", 1))
        yield retire(f"t{number}")


def migrating(size: int) -> Iterator[Operation]:
    """One twin, all of whose ints become doubles and all of whose relationships are checked."""
    paths, targets = (sorted(f"{top}{n}" for n in range(size)) for top in ("a/", "t"))
    wide = "dtmi:utility:Wide;1"
    yield register_model(model(wide, prop("a", map_of("double")), relationship("feeds", wide)))
    yield create("wide", *[set_(path, 1) for path in paths])
    for target in targets:
        yield create(target, model=wide)
        yield relate("wide", "feeds", target)
    yield migrate(
        "wide",
        wide,
        properties=[f"reported/{path}" for path in paths],
        relationships=[f"feeds/{target}" for target in targets],
        value_bytes=9 * size,
    )


def ruling(size: int) -> Iterator[Operation]:
    """Rules of a policy that is full after the first of them."""
    for number in range(size):
        path = f"reported/{number % (DEFAULT_LIMITS.max_policy_rules - 1)}"
        yield put_rule("pump", "everyone", Permission.READ, path=path)
        yield put_sign_off("pump", 1, ["member:utility"], Permission.TRANSFER)


def admitting(size: int) -> Iterator[Operation]:
    for number in range(size):
        yield admit(f"utility/d{number}", UTILITY.key.public_key, Role.DEVICE)
        yield revoke(f"utility/d{number}")


def commanding(size: int) -> Iterator[Operation]:
    """Requests to a twin that soon has no room for more, and to twins of their own."""
    for number in range(size):
        yield create(f"t{number}")
        for twin_id in ("pump", f"t{number}"):
            yield send_command(twin_id, "reboot", deadline=START_US + 1)


def attaching(size: int) -> Iterator[Operation]:
    """Ever more versions of one file, and ever more files that are shared and erased."""
    for number in range(size // 4):
        for path in ("file/same", f"file/a/{number}"):
            yield put_content("pump", path, number.to_bytes(32, "big"), ["member:utility"])
        yield share_content("pump", f"file/a/{number}", add=["member:maker"])
        yield erase_content("pump", f"file/a/{number}")


def modelling(size: int) -> Iterator[Operation]:
    """Models that extend one, each with a twin."""
    yield register_model(model("dtmi:utility:Base;1", prop("x", "double")))
    for number in range(size // 4):
        model_id = f"dtmi:utility:M{number};1"
        yield register_model(model(model_id, extends=["dtmi:utility:Base;1"]))
        yield create(f"t{number}", set_("x", 1), model=model_id)


def adopting(size: int) -> Iterator[Operation]:
    """Ever more versions of one rule, each of which runs once and is withdrawn."""
    for version in range(1, size // 4 + 1):
        yield from adopted(definition("derive y = x", scope='twin "pump"'), version=version)
        yield update("pump", set_("x", version))
        yield disable_rule("utility/rule", everywhere=True)


def firing(size: int) -> Iterator[Operation]:
    """A rule that relates ever more new twins to its own, and follows a relationship."""
    body = 'when x == 1 then create "Order" related by about set y = x on feeds raise made'
    yield from adopted(definition(body, scope='twin "pump"'))
    yield relate("pump", "feeds", "pump")
    for number in range(size // 2):
        yield update("pump", set_("x", number % 2))


def correcting_often(size: int) -> Iterator[Operation]:
    for number in range(size // 10):
        sample = (START_US - number * 40 * DAY_US, 1.0)
        yield record("pump", batch("flow", [sample[0]], [1.0]))
        yield from correcting("pump", "flow", [sample], SampleChange(*sample, 2.0))


def correcting_many(size: int) -> Iterator[Operation]:
    yield record("pump", batch("flow", [START_US] * size, [1.0] * size))
    changes = [SampleChange(START_US, 1.0, 2.0)] * size
    yield from correcting("pump", "flow", [(START_US, 1.0)] * size, *changes)


def asking(size: int) -> Iterator[Operation]:
    yield ask_approval(
        [update(f"t{n}", set_("x", 1)) for n in range(size // 4)], ["member:maker"], "a"
    )


def watching(size: int) -> Iterator[Operation]:
    """Two series whose samples cross a limit again and again, first fresh and then late."""
    bodies = (
        "require telemetry.a + before.telemetry.b < 9",
        "when telemetry.a > before.telemetry.a then raise rose(telemetry.b)",
        "when telemetry.a + telemetry.b >= 0 for 1h then raise long",
    )
    for number, body in enumerate(bodies):
        yield from adopted(definition(body, f"r{number}", 'twin "pump"'))
    for start in (size, 0):
        times_us = range(start, start + size // 2)
        yield record("pump", *[batch(s, times_us, [n % 2 for n in times_us]) for s in "ab"])


def recalling(size: int) -> Iterator[Operation]:
    yield from adopted(definition("when x then set y = 1 on each includes", scope='twin "pump"'))
    for number in range(size // 2):
        yield create(f"t{number}")
        yield relate("pump", "includes", f"t{number}")
    yield update("pump", set_("x", True))


def triggering(size: int) -> Iterator[Operation]:
    """Twins whose alarm is due when the rule is accepted. Each has it triggered, twice."""
    twins = [f"t{number}" for number in range(size // 4)]
    yield from (create(twin_id, model=MODEL) for twin_id in twins)
    yield from adopted(definition("follows the twin when now > timestamp(0) then raise late"))
    for twin_id in twins:
        yield from [trigger_rule("utility/rule", twin_id)] * 2
        yield close_alarm(twin_id, "late", 2)


def hiding(size: int) -> Iterator[Operation]:
    """Many series of one twin, and ever more twins in one collection."""
    wide = [("pump", [f"s{number}" for number in range(size // 2)])]
    for twin_id, series in wide + [(f"t{number}", ["s"]) for number in range(size // 16)]:
        yield create(twin_id)
        yield bind_series(twin_id, series, ["member:maker", "member:utility"])
        yield unshare_series(twin_id, series, ["member:maker"])
        yield erase_series(twin_id, series)


def travelling(size: int) -> Iterator[Operation]:
    """Ever more entries of one twin, and a pallet with ever more parts."""
    yield from (create("pallet"), hand_over("pallet", "utility", "maker"))
    for number in range(size // 4):
        yield hand_over("pump", "utility", "maker")
        yield report_custody("pump", "maker", "no answer", lost=False)
        yield hand_over("pump", "maker", "utility")
        yield from (create(f"t{number}"), relate("pallet", "contains", f"t{number}"))
        yield hand_over(
            f"t{number}", "utility", "maker", container="pallet", relationship="contains"
        )


BLOCKS: dict[str, Callable[[int], Iterator[Operation]]] = {
    "many corrections": correcting_often,
    "a correction of many equal samples": correcting_many,
    "an approval of many twins": asking,
    "properties above and below one another": turning,
    "new properties": setting,
    "relationships": relating,
    "samples": recording,
    "twins": creating,
    "migrations": migrating,
    "policies": ruling,
    "models": modelling,
    "identities": admitting,
    "commands": commanding,
    "content": attaching,
    "private series": hiding,
    "versions of a rule": adopting,
    "firings": firing,
    "samples that rules watch": watching,
    "a fan-out": recalling,
    "triggers and alarms": triggering,
}


@pytest.mark.parametrize("operations", BLOCKS.values(), ids=BLOCKS)
def test_work_grows_as_the_block_does(operations: Callable[[int], Iterator[Operation]]):
    chain = upgraded(version=3)
    assert chain.submit(create("pump"), *ruling(DEFAULT_LIMITS.max_policy_rules)).committed

    def count(size: int) -> int:
        payload = chain.payload(*[chain.sign(operation) for operation in operations(size)])
        return steps(lambda: chain.execute(payload))

    count(SIZE)  # the first use of a record generates its methods
    assert count(2 * SIZE) < 2.1 * count(SIZE)


def test_work_grows_as_the_hand_overs_of_a_transaction_do():
    chain = upgraded(version=3)
    assert chain.submit(create("pump"), *ruling(DEFAULT_LIMITS.max_policy_rules)).committed

    def count(size: int) -> int:
        payload = chain.payload(chain.sign(*travelling(size), by=[UTILITY, MAKER]))
        assert not chain.execute(payload).refusals
        return steps(lambda: chain.execute(payload))

    assert count(2 * SIZE) < 2.1 * count(SIZE)


def test_refusing_a_large_value_costs_no_more_than_refusing_a_small_one():
    chain = Chain()
    chain.submit(create("pump", set_("small", [1]), set_("large", [1] * 10_000)))

    def count(path: str) -> int:
        payload = chain.payload(chain.sign(update("pump", increment(path, 1))))
        return steps(lambda: chain.execute(payload))

    assert count("large") == count("small")


def test_a_model_is_not_read_before_its_authors_are_checked():
    chain = Chain()

    def count(schemas: int) -> int:
        message = model("dtmi:utility:A;1")
        message.schemas.extend([ComplexSchema(enum=EnumSchema())] * schemas)
        payload = chain.payload(chain.sign(register_model(message), by=[signer("no/body")]))
        return steps(lambda: chain.execute(payload))

    few = count(10)
    assert count(1_000) < 1.1 * few


def test_checking_a_long_list_takes_few_more_steps_for_its_work_than_plain_updates():
    chain, lists = Chain(), model("dtmi:utility:A;1", prop("x", array(array(enum(*range(999))))))
    assert chain.submit(
        register_model(lists), create("pump", model=lists.id), create("t")
    ).committed

    def steps_for_work(*operations: Operation) -> float:
        raw = chain.sign(*operations)
        assert not chain.execute(chain.payload(raw)).refusals
        work = parse(raw, DEFAULT_LIMITS).work
        return steps(lambda: chain.execute(chain.payload(raw))) / work

    plain = steps_for_work(*[update("t", set_("x", 1))] * 50)
    assert steps_for_work(update("pump", set_("x", [[7] * 1_000]))) < 3 * plain


def test_a_migration_does_not_decode_more_than_it_declared():
    chain, lists = Chain(), "dtmi:utility:Lists;1"
    chain.submit(
        register_model(model(lists, prop("a", array("double")))),
        create("small", set_("a", [1, 1])),
        create("large", set_("a", [1] * 10_000)),
    )

    def count(twin_id: str) -> int:
        understated = migrate(twin_id, lists, properties=["reported/a"], value_bytes=9)
        payload = chain.payload(chain.sign(understated))
        return steps(lambda: chain.execute(payload))

    assert count("large") == count("small")


def test_answering_a_large_request_costs_no_more_than_answering_a_small_one():
    device = signer("utility/device")

    def count(value: list[None]) -> int:
        chain = Chain()
        admitted = admit(device.identity, device.key.public_key, Role.DEVICE)
        chain.submit(
            admitted, create("pump"), send_command("pump", "x", value, deadline=START_US + 1)
        )
        payload = chain.payload(chain.sign(answer_command("pump", "x", 2), by=[device]))
        assert not chain.execute(payload).refusals
        return steps(lambda: chain.execute(payload))

    assert count([None] * 8_000) == count([])


def test_a_large_last_sample_makes_no_later_batch_dearer():
    chain = Chain()
    small, large = batch("small", [9], [[None]]), batch("large", [9], [[None] * 1_000])
    assert chain.submit(create("pump"), record("pump", small, large)).committed

    def count(series: str) -> int:
        payload = chain.payload(chain.sign(record("pump", *[batch(series, [1], [1])] * 10)))
        return steps(lambda: chain.execute(payload))

    assert count("large") < 1.1 * count("small")


@pytest.mark.parametrize("change", [set_("x", [1]), set_("x", [-1]), set_("p", 1)])
def test_a_write_costs_little_more_under_a_largest_model_than_under_a_small_one(change):
    chain = Chain()
    for name, size in (("small", 20), ("large", 700)):
        others = [prop(f"p{number}", "long") for number in range(100, 100 + size)]
        base = model(f"dtmi:utility:{name};1", prop("x", array(enum(*range(size)))), *others)
        child = model(f"dtmi:utility:{name};2", extends=[base.id])
        registered = map(register_model, (base, child))
        assert chain.submit(*registered, create(name, model=child.id)).committed

    def count(twin_id: str) -> int:
        payload = chain.payload(*[chain.sign(update(twin_id, change)) for _ in range(10)])
        return steps(lambda: chain.execute(payload))

    assert count("large") < 1.2 * count("small")


def test_rules_that_have_expired_cost_little_more_than_those_about_something_else():
    chain, deep = Chain(), "a/b/c/d/e/f/g"
    soon = chain.now_us + 1
    chain.submit(create("old"), create("other"))
    for twin_id, permission in (("old", Permission.WRITE), ("other", Permission.READ)):
        rules = [
            put_rule(twin_id, subject, permission, path=path, effect=effect, expires=soon)
            for path in upwards(f"reported/{deep}")
            for subject in ("everyone", "member:utility", "member:utility:admin")
            for effect in Effect
        ]
        assert chain.submit(*rules).committed

    def count(twin_id: str) -> int:
        changes = [set_(f"{deep}/{number}", 1) for number in range(SIZE)]
        payload = chain.payload(chain.sign(update(twin_id, *changes)), time_us=soon)
        return steps(lambda: chain.execute(payload))

    assert count("old") < 1.5 * count("other")


def test_no_limits_allow_policies_that_make_updates_much_more_expensive():
    """The work of an update is the same by all limits, and it reads the whole policy."""

    def count(rules: int) -> int:
        chain = Chain()
        chain.limit(replace(DEFAULT_LIMITS, max_policy_rules=rules))
        paths = (f"reported/{number}" for number in range(rules))
        full = [put_rule("pump", "everyone", Permission.READ, path=path) for path in paths]
        assert chain.submit(create("pump"), *full).committed
        updates = [update("pump", set_("x", number)) for number in range(SIZE)]
        payload = chain.payload(chain.sign(*updates))
        return steps(lambda: chain.execute(payload))

    assert count(RANGES["max_policy_rules"][1]) < 1.5 * count(DEFAULT_LIMITS.max_policy_rules)


@pytest.mark.parametrize("empty", [[], {}], ids=["lists", "maps"])
def test_writing_empty_values_takes_little_more_than_writing_nothing(empty: CanonicalValue):
    """Four bytes of a transaction ask for it, and bytes are no work."""
    nothing = steps(lambda: encode([None] * SIZE))
    assert steps(lambda: encode([empty] * SIZE)) < 2 * nothing


def test_no_policy_stays_in_memory_after_its_block():
    chain = Chain()
    chain.submit(create("pump"))
    chain.submit(*ruling(DEFAULT_LIMITS.max_policy_rules))
    decode_fleet.cache_clear()  # it holds at most one record for each member
    gc.collect()
    assert [each for each in gc.get_objects() if isinstance(each, Policy) and each.size] == []

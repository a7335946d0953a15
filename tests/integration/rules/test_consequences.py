"""Steps that break something together are warned of at the last one, whatever their order."""

from collections.abc import Callable, Iterator
from functools import partial
from itertools import count, permutations
from unittest.mock import Mock

import pytest

from tests.support.execution.ruling import adopted, definition
from twinledger.client import Effect, Permission, Rejected, Role, SyncLedger
from twinledger.client import operations as ops
from twinledger.client.plans.consequences import survey
from twinledger.client.plans.consequences.lookout import Lookout
from twinledger.client.plans.planner import Planner
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.canonical import Timestamp
from twinledger.testing import TestLedger

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")

READ, WRITE = Permission.READ, Permission.WRITE
STAFF, MAKER = "member:utility:operator", "member:maker:operator"
WITHIN = "require reported.pressure <= related(feeds).reported.limit"
CLOSE = "when reported.pressure > 9 then set reported.limit = 0"
NUMBERS = count()
LOOKOUT = "twinledger.client.plans.consequences.lookout"


@pytest.fixture(scope="module")
def cluster() -> Iterator[TestLedger]:
    with TestLedger(["utility", "maker"]) as ledger:
        yield ledger


@pytest.fixture(scope="module")
def ledger(cluster: TestLedger) -> SyncLedger:
    return cluster.client()


@pytest.fixture
def findings_of(monkeypatch: pytest.MonkeyPatch) -> Callable[..., list[Finding]]:
    """Returns the findings of a step, notes too, without those about a rule's style."""
    seen, before = [], Lookout.before

    async def noting(*arguments, **options):
        seen.extend(findings := await before(*arguments, **options))
        return findings

    def run(step, *arguments, **options):
        seen.clear()
        step(*arguments, **options)
        return [it for it in dict.fromkeys(seen) if it.code != "RULE_PITFALL" or "binds" in it]

    monkeypatch.setattr(Lookout, "before", noting)
    return run


class Plant:
    """A pump and a pipe that no other test uses. Its methods are the steps."""

    def __init__(self, cluster: TestLedger, ledger: SyncLedger, rule: str = "") -> None:
        self.cluster, self.ledger, self.rule = cluster, ledger, rule
        self.pump, self.pipe = f"pump{next(NUMBERS)}", f"pipe{next(NUMBERS)}"
        self.scope, self.device = f'model "{self.pump}"', f"utility/{self.pump}"
        ledger.submit(
            ops.create_twin(self.pump, model=self.pump, set={"pressure": 8}),
            ops.create_twin(self.pipe, model=self.pipe, set={"limit": 10}),
        )

    def accept(self):
        self.ledger.submit(*adopted(definition(self.rule, self.pump, self.scope)))

    def offer(self):
        """Adds the rule as another member's, and returns the operation that accepts it."""
        self.cluster.client("maker/admin").rules.add(
            f"rule {self.pump} for {self.scope} {self.rule}"
        )
        self.ledger.catch_up()
        return ops.accept_rule(f"maker/{self.pump}", 1)

    def newcomer(self, role=Role.OPERATOR):
        """Returns a client that has written nothing yet."""
        return self.cluster.client(self.cluster.admit(f"utility/n{next(NUMBERS)}", role).name)

    def relate(self):
        self.ledger.twins.relate(self.pump, "feeds", self.pipe)

    def fork(self):
        other = f"{self.pipe}-b"
        self.ledger.submit(ops.create_twin(other), ops.relate(self.pump, "feeds", other))

    def lower(self):
        self.ledger.twins.update(self.pipe, increment={"limit": -5})

    def ease(self):
        self.ledger.twins.update(self.pipe, set={"limit": 8})

    def retire(self):
        self.ledger.twins.retire(self.pipe)

    def sell(self):
        authors = [self.cluster.identity(f"{each}/admin") for each in ("utility", "maker")]
        self.ledger.access.transfer(self.pipe, "maker", authors=authors)

    def grant(self):
        self.ledger.access.grant(self.pipe, STAFF, [READ, WRITE])

    def share(self):
        self.ledger.access.grant(self.pipe, "member:utility", [READ, Permission.ADMINISTER])

    def narrow(self):
        self.ledger.access.grant(self.pipe, STAFF, [READ])

    def revoke(self):
        self.ledger.access.revoke(self.pipe, STAFF, [WRITE])

    def revoke_fleet(self):
        rule = ops.rule(STAFF, [WRITE], effect=Effect.REVOKE)
        self.ledger.submit(ops.put_fleet_rule(self.pipe, rule))

    def guard(self):
        sign_off = ops.sign_off(1, [f"identity:{self.device}"], [WRITE])
        self.ledger.submit(ops.put_sign_off(self.pipe, sign_off))

    def record(self):
        device = self.cluster.client(self.cluster.admit(self.device, Role.DEVICE).name)
        device.twins.record(self.pipe, {"heat": [(Timestamp(10**15), 1.0)]})

    def dismiss(self):
        self.ledger.submit(ops.revoke_identity(self.device))

    def register(self, version, unit, kind="Property"):
        name = f"dtmi:utility:{self.pump};{version}"
        part = {"@type": [kind, "Pressure"], "name": "pressure", "schema": "double"}
        head = {"@context": "dtmi:dtdl:context;2", "@id": name, "@type": "Interface"}
        self.ledger.models.add({**head, "contents": [{**part, "unit": unit}]})
        return name

    def in_kilopascal(self):
        self.scope = f'model "{self.register(1, "kilopascal")}" and subtypes'

    def in_bar(self):
        self.register(2, "bar")

    def alike(self):
        self.register(2, "kilopascal")


ON_PIPE, BURST = f"{CLOSE} on feeds", "when pressure > 600 then raise burst"
STORIES = [  # the rule, the first steps, those in any order, and what the last one is told
    (WITHIN, "relate", "accept lower", "does not hold"),
    (WITHIN, "relate", "accept ease", ""),
    (ON_PIPE, "", "accept relate revoke", "lacks the permission write"),
    (ON_PIPE, "", "accept relate revoke_fleet", "lacks the permission write"),
    (ON_PIPE, "share", "accept relate sell", "lacks the permission write"),
    (ON_PIPE, "share grant", "accept relate sell", ""),
    (ON_PIPE, "share grant relate", "accept narrow sell", "lacks the permission write"),
    (ON_PIPE, "relate", "accept guard", "needs a sign-off"),
    (ON_PIPE, "relate", "accept fork", "can follow only one"),
    (ON_PIPE, "relate", "accept retire", "is retired"),
    (BURST, "in_kilopascal", "accept in_bar", "in bar, not as double in kilopascal"),
    (BURST, "in_kilopascal", "accept alike", ""),
    ("", "record", "guard dismiss", "cannot be met"),
    ("", "record", "sell", "will be refused"),
]


LONG = [it for it in STORIES if len(it[2].split()) == 3][1:]  # six orders each
CASES = [pytest.param(it, marks=[pytest.mark.full] * (it in LONG)) for it in STORIES]


@pytest.mark.parametrize("story", CASES, ids=lambda it: f"{it[1]}, {it[2]}")
def test_only_the_step_that_breaks_something_is_warned_of(cluster, ledger, findings_of, story):
    rule, first, steps, words = story
    for order in permutations(steps.split()):
        plant = Plant(cluster, ledger, rule)
        for step in first.split():
            getattr(plant, step)()
        *earlier, last = (findings_of(getattr(plant, step)) for step in order)
        assert not any(earlier), order
        assert [(words in it, it.weight) for it in last] == [(True, Weight.WARN)] * bool(words), (
            order
        )
        if rule in (WITHIN, ON_PIPE):  # the ledger agrees
            try:
                update = ops.update_twin(plant.pump, set={"pressure": 7 if rule == WITHIN else 10})
                is_broken = any(each.failed for each in ledger.submit(update).firings)
            except Rejected:
                is_broken = True
            assert is_broken == bool(words), order


def test_a_new_twin_and_a_migration_are_told_of_another_unit(cluster, ledger, findings_of):
    plant = Plant(cluster, ledger, BURST)
    plant.in_kilopascal()
    plant.accept()
    model = plant.register(2, "bar")
    fields = {"rule": f"utility/{plant.pump}@1", "model": model, "path": "reported/pressure"}
    for findings in (
        findings_of(ledger.twins.create, f"{plant.pump}-a", model=model),
        findings_of(ledger.twins.create, f"{plant.pump}-b", model=model),
        findings_of(ledger.twins.migrate, plant.pump, model),
    ):
        assert (findings[-1].code, findings[-1].fields) == ("RULE_MISFITS_MODEL", fields)


def test_a_rule_that_has_its_grant_is_not_said_to_fail(cluster, ledger):
    plant = Plant(cluster, ledger)
    version = f"maker/{plant.pump}@1"
    cluster.client("maker/admin").rules.add(f"rule {plant.pump} for {plant.scope} {CLOSE}")
    ledger.catch_up()
    assert "it will fail" in ledger.rules.pitfalls(version)[-1]
    ledger.access.grant(plant.pump, MAKER, [WRITE])
    operator = cluster.client(cluster.admit("utility/olga").name)  # who may not see that grant
    for client in (ledger, operator):
        findings = [it for it in client.rules.pitfalls(version) if it.code != "RULE_PITFALL"]
        assert [(it.weight, "fail" in it) for it in findings] == [(Weight.NOTE, False)]


def test_a_stream_that_concerns_no_rule_reads_nothing(cluster, ledger, monkeypatch):
    plant = Plant(cluster, ledger, WITHIN)
    plant.accept()
    monkeypatch.setattr(f"{Planner.__module__}._THOROUGH_EVERY_SECONDS", 10**6)
    ledger.submit(*(ops.create_twin(f"{plant.pump}-{each}") for each in range(16)))
    plant.ease()  # learns that nothing is related to the pipe
    monkeypatch.setattr(f"{LOOKOUT}.STREAM_AGE_SECONDS", 10**6)
    monkeypatch.setattr(Lookout, "_compare", None)
    plant.lower()
    ledger.twins.update(plant.pipe, set={"colour": "red"})


def codes(findings):
    return [each.code for each in findings if each.weight is Weight.WARN]


def test_a_slow_writer_is_told_of_what_others_have_just_added(cluster, ledger, findings_of):
    for first, last in permutations([Plant.accept, Plant.relate]):
        first(plant := Plant(cluster, ledger, WITHIN))
        person = plant.newcomer()
        assert not findings_of(person.twins.update, plant.pipe, set={"limit": 9})
        last(plant)
        person.catch_up()
        findings = findings_of(person.twins.update, plant.pipe, set={"limit": 5})
        assert codes(findings) == ["RULE_BLOCKS_TWIN"]


def test_a_slow_writer_is_told_when_not_all_was_examined(cluster, ledger, findings_of, monkeypatch):
    plant = Plant(cluster, ledger, WITHIN)
    plant.relate()
    plant.accept()
    update = partial(plant.newcomer().twins.update, plant.pipe, set={"limit": 9})
    for name, value in (("_READERS_MAX", 0), ("compare", Mock(side_effect=TimeoutError))):
        with monkeypatch.context() as patch:
            patch.setattr(survey, name, value)
            assert [each.code for each in findings_of(update)] == ["NOT_CHECKED"]


def test_a_fleet_grant_counts_in_its_own_transaction(cluster, ledger, findings_of):
    plant = Plant(cluster, ledger, CLOSE)
    acceptance, rule = plant.offer(), ops.rule(MAKER, [WRITE])
    assert codes(findings_of(ledger.plan, acceptance)) == ["RULE_NEEDS_GRANTS"]
    for order in permutations([acceptance, ops.put_fleet_rule(plant.pump, rule)]):
        assert not findings_of(ledger.plan, *order)
    grant = ops.put_fleet_rule("Novel", rule)
    assert codes(findings_of(ledger.plan, grant)) == ["FLEET_IS_EMPTY"]
    assert not findings_of(ledger.plan, grant, ops.create_twin("novel", model="Novel"))


def test_a_grant_on_one_relationship_serves_only_its_target(cluster, ledger, findings_of):
    plant = Plant(cluster, ledger, f"edition 1 {ON_PIPE}")  # the second needs no grant to read
    pump, spare = plant.pump, f"{plant.pipe}-b"
    ledger.submit(
        ops.create_twin(spare),
        ops.relate(pump, "feeds", plant.pipe),
        ops.put_rule(pump, ops.rule(MAKER, [READ], path=f"relationship/feeds/{plant.pipe}")),
        ops.put_rule(pump, ops.rule(MAKER, [READ], path="reported")),
        *(ops.put_rule(each, ops.rule(MAKER, [WRITE])) for each in (plant.pipe, spare)),
    )
    assert not codes(findings_of(ledger.submit, plant.offer()))
    firing = ops.update_twin(pump, set={"pressure": 10})
    assert [each.failed for each in ledger.simulate(firing).receipt.firings] == [False]
    swap = ops.unrelate(pump, "feeds", plant.pipe), ops.relate(pump, "feeds", spare)
    assert codes(findings_of(ledger.submit, *swap)) == ["RULE_LACKS_RIGHT"]
    assert [each.failed for each in ledger.simulate(firing).receipt.firings] == [True]


def test_sound_everyday_writes_under_anothers_rule_have_no_finding(cluster, ledger, findings_of):
    plant = Plant(cluster, ledger, f"{ON_PIPE} set reported.shut = true")
    grants = (ops.put_rule(it, ops.rule(MAKER, [READ, WRITE])) for it in (plant.pump, plant.pipe))
    ledger.submit(plant.offer(), *grants)
    operator = plant.newcomer()  # who may not see those grants
    assert not findings_of(operator.twins.relate, plant.pump, "feeds", plant.pipe)
    assert not findings_of(operator.twins.create, "granted-next", model=plant.pump)


def test_only_a_grant_that_would_help_is_advised(cluster, ledger, findings_of):
    plant = Plant(cluster, ledger, ON_PIPE.replace("> 9", "> related(feeds).reported.limit"))
    plant.relate()
    plant.accept()
    whole, exact = (
        findings_of(ledger.plan, ops.put_rule(plant.pipe, rule))[0]
        for path in ("", "reported/limit")
        for rule in [ops.rule(STAFF, [WRITE], path=path, effect=Effect.REVOKE)]
    )
    assert "read write" in whole  # since it replaces any earlier grant
    assert "No grant helps" in exact


def test_a_change_of_access_names_the_device_that_it_stops_unasked(findings_of):
    with TestLedger(["utility", "maker"]) as cluster:  # which has no rules
        ledger, devices = cluster.client(), "member:maker:device"
        model = Plant(cluster, ledger).register(1, "bar", "Telemetry")
        ledger.submit(
            ops.create_twin("own"),
            ops.create_twin("of-fleet", model=model),
            ops.put_rule("own", ops.rule(devices, [WRITE])),
            ops.put_fleet_rule(model, ops.rule(devices, [WRITE])),
        )
        sample = {"pressure": [(Timestamp(10**15), 1.0)]}
        device = cluster.client(cluster.admit("maker/probe", Role.DEVICE).name)
        device.submit(ops.record("own", sample), ops.record("of-fleet", sample))
        ledger.catch_up()
        revocation = partial(ops.rule, permissions=[WRITE], effect=Effect.REVOKE)
        for change, stopped in (
            (ops.put_rule("own", ops.rule(devices, [READ])), ["own"]),
            (ops.delete_rule("own", devices), ["own"]),
            (ops.put_rule("own", revocation("member:maker")), ["own"]),
            (ops.delete_fleet_rule(model, devices), ["of-fleet"]),
            (ops.put_fleet_rule(model, revocation("everyone")), ["of-fleet"]),
            (ops.put_rule("own", revocation("identity:maker/probe")), []),
            (ops.put_rule("own", revocation(MAKER)), []),
        ):
            findings = [(it.code, it.fields["twin"]) for it in findings_of(ledger.plan, change)]
            assert findings == [("WRITER_LOCKED_OUT", each) for each in stopped], change


def test_a_dry_run_amid_a_stream_gets_the_present_state(cluster, ledger, findings_of, monkeypatch):
    monkeypatch.setattr(Planner, "_may_be_thorough", lambda *_: False)
    plant = Plant(cluster, ledger, WITHIN)
    plant.accept()
    plant.ease()  # learns that nothing is related to the pipe
    plant.newcomer().twins.relate(plant.pump, "feeds", plant.pipe)
    ledger.catch_up()
    for trial in (ledger.simulate, ledger.plan):
        findings = findings_of(trial, ops.update_twin(plant.pipe, set={"limit": 5}))
        assert codes(findings) == ["RULE_BLOCKS_TWIN"]

"""Under protocol 2, old samples command no machine unless the writer allows it.

Plans count what rules do. `test_old_data` has protocol 3.
"""

import json
import random
from collections import Counter
from datetime import UTC, datetime, timedelta
from itertools import count, pairwise

import pytest

from tests.support.cli.commands import invoke, run
from tests.support.twins.dtdl import content, interface
from twinledger import testing
from twinledger.client import (
    Code,
    LedgerError,
    LedgerWarning,
    Permission,
    RecordingError,
    Role,
    RuleFirings,
)
from twinledger.client import operations as op
from twinledger.client.plans.consequences.cache import RuleCache
from twinledger.client.plans.rehearsing.casting import SimulatedTwins
from twinledger.client.rule_text.parser import parse_rule
from twinledger.core.ledger.json_form import to_json

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")

STOP = "when telemetry.heat > 90 then send stop(1) within 30m set desired.running = false"
REFUSED = Code.OLD_SAMPLES_WOULD_COMMAND
NUMBERS = count()


def at(minutes):
    return datetime(2025, 3, 1, 8, tzinfo=UTC) + timedelta(minutes=minutes)


def ago(minutes):
    return datetime.now(UTC) - timedelta(minutes=minutes)


def log(*values):
    return [(at(5 * n), float(value)) for n, value in enumerate(values)]


@pytest.fixture(scope="module")
def site():
    with testing.TestLedger(["plant"], protocol=2) as made:
        yield made


class Machine:
    """A running twin with a model and rules of its own."""

    def __init__(self, site, folder):
        self.site, self.folder, self.ledger = site, folder, site.client("plant")
        self.id = f"m{next(NUMBERS)}"
        self.ledger.twins.create(self.id, model=self.id, desired={"running": True})

    def rules(self, *texts):
        for number, text in enumerate(texts):
            rule = f'rule {self.id}-{number} for model "{self.id}" {text}'
            self.ledger.rules.add(rule, accept=True)

    def record(self, samples, **options):
        return self.ledger.twins.record(self.id, {"heat": samples}, **options)

    def csv(self, samples):
        rows = "".join(f"{time.isoformat()},{value}\n" for time, value in samples)
        (file := self.folder / "log.csv").write_text(f"time,heat\n{rows}")
        return file

    @property
    def access(self):
        return "--profile", self.site.profile_file("plant")

    @property
    def state(self):
        twin = self.ledger.twins.get(self.id)
        return len(twin.commands), twin.desired["running"]

    def refuses(self, call):
        height = self.ledger.linearize()
        with pytest.raises(LedgerError) as caught:
            call()
        assert (caught.value.code, self.ledger.linearize()) == (REFUSED, height)
        return caught.value


@pytest.fixture
def machine(site, tmp_path):
    return Machine(site, tmp_path)


@pytest.mark.parametrize("runs_today", [True, False])
def test_an_import_stops_until_its_commands_are_allowed_and_counts_them(machine, runs_today):
    machine.rules(STOP, "when telemetry.heat < 61 then raise cool")
    machine.record([(ago(0), 62.0)] if runs_today else [])
    command = "import", machine.csv(log(62, 95, 60, 96, 62)), "--twin", machine.id, "--yes"
    height, rule = machine.ledger.linearize(), f"plant/{machine.id}-0@1"
    done = invoke(*command, *machine.access)
    assert (
        f"The rule {rule} would fire 2 times: it sends stop and sets desired/running."
        in done.stdout
    )
    assert (done.exit_code, machine.ledger.linearize()) == (1, height)
    assert all(each in done.stderr for each in (REFUSED, rule, machine.id, "--allow-commands"))
    done = invoke(*command, "--allow-commands", *machine.access)
    assert f"The rule {rule} fired 2 times: it sends stop" in done.stdout
    assert f"The rule plant/{machine.id}-1@1 fired 1 time: it raises cool." in done.stdout
    machine.ledger.linearize()
    assert machine.state == (2, False)


def test_an_import_sees_the_rules_of_a_twin_that_it_creates(machine):
    machine.rules(STOP)
    file, imports = machine.csv(log(60, 95)), machine.ledger.imports
    machine.refuses(lambda: imports.load(file, twin=f"{machine.id}-new", model=machine.id))
    assert imports.load(file, twin=f"{machine.id}-other", model="Other").firings == ()


def test_a_rule_that_is_accepted_while_a_plan_is_read_stops_it(machine):
    plan = machine.ledger.imports.plan(machine.csv(log(60, 95)), twin=machine.id)
    machine.rules(STOP)
    machine.refuses(lambda: machine.ledger.imports.run(plan))


def test_every_call_that_takes_samples_stops(machine):
    machine.rules(STOP)
    ledger, samples = machine.ledger, log(60, 95, 60)
    operation = op.record(machine.id, {"heat": samples})
    machine.refuses(lambda: machine.record(samples))
    machine.refuses(lambda: machine.record(samples, one_by_one=True))
    machine.refuses(lambda: ledger.submit(operation))
    machine.refuses(lambda: ledger.approvals.ask(operation, reason="r", approvers=["member:plant"]))
    record = "twin", "record", machine.id, "heat", "--csv", machine.csv(samples), *machine.access
    line = json.dumps(to_json(operation))
    for done in (run(*record), run("tx", "submit", "-", *machine.access, text=line)):
        assert json.loads(done.stderr.splitlines()[-1])["code"] == REFUSED
    assert "--allow-commands" in json.loads(run(*record, "--dry-run").stdout)["warnings"][0]
    assert ledger.simulate(operation).receipt.firings
    assert not ledger.twins.get(machine.id).series
    assert run(*record, "--allow-commands").exit_code == 0
    ledger.linearize()
    assert machine.state == (1, False)


def test_a_correction_stops_however_recent_its_superseded_sample_is(machine):
    machine.rules(STOP)
    recent, twins = ago(2), machine.ledger.twins
    machine.record([(at(0), 9.5), (recent, 9.5), (ago(0), 60.0)])
    for time in (at(0), recent):
        machine.refuses(lambda time=time: twins.correct(machine.id, "heat", time, 95.0, reason="r"))
    with pytest.warns(LedgerWarning, match="needs --allow-commands"):
        twins.correct(machine.id, "heat", at(0), 95.0, reason="r", dry_run=True)
    twins.correct(machine.id, "heat", at(0), 70.0, reason="r")
    assert machine.state == (0, True)
    twins.correct(machine.id, "heat", at(0), 95.0, reason="r", allow_commands=True)
    assert machine.state == (1, False)


def test_a_withdrawal_stops_only_if_the_sample_that_it_uncovers_would_command(machine):
    machine.record([(at(0), 95.0), (at(3000), 60.0), (at(3005), 61.0)])
    machine.rules(STOP)
    machine.ledger.twins.withdraw(machine.id, "heat", at(3005), reason="r")
    machine.refuses(lambda: machine.ledger.twins.withdraw(machine.id, "heat", at(3000), reason="r"))


def test_a_file_with_harmless_corrections_and_harmful_samples_changes_nothing(machine):
    machine.rules(STOP)
    machine.record(log(60))
    file, height = machine.csv(log(61, 95)), machine.ledger.linearize()
    for command in (
        ("twin", "record", machine.id, "heat", "--csv", file),
        ("import", file, "--twin", machine.id, "--yes"),
    ):
        assert REFUSED in invoke(*command, "--correct", "--reason", "r", *machine.access).stderr
    assert machine.ledger.linearize() == height


def test_a_batcher_hands_back_only_the_old_samples_of_that_twin(machine, site, tmp_path):
    machine.rules(STOP)
    other, now = Machine(site, tmp_path), ago(0)

    def record():
        with machine.ledger.twins.batcher() as batcher:
            for twin_id in (machine.id, other.id):
                batcher.record(twin_id, {"heat": [*log(60, 95), (now, 60.0)]})

    with pytest.raises(RecordingError) as caught:
        record()
    (left,) = caught.value.unrecorded
    assert (left.twin_id, left.samples.values, left.error.code) == (machine.id, [60, 95], REFUSED)
    counts = [len(machine.ledger.twins.samples(it.id, "heat")) for it in (machine, other)]
    assert (counts, machine.state) == ([1, 3], (0, True))


@pytest.mark.parametrize(
    "minutes_and_values",
    [
        pytest.param([(0, 95)], id="of now"),
        pytest.param([(60, 60), (5, 95), (4, 60)], id="a recent peak"),
        pytest.param([(60, 60), (40, 95), (1, 96)], id="hot since long, and still"),
    ],
)
def test_a_present_cause_commands_as_ever(machine, minutes_and_values):
    machine.rules(STOP)
    machine.record([(ago(minutes), float(value)) for minutes, value in minutes_and_values])
    assert machine.state == (1, False)


HEAT = "telemetry.heat > 90"


@pytest.mark.parametrize(
    ("rules", "harmless", "harmful"),
    [
        ([f"edition 1 when {HEAT} then send stop within 1m"], [95, 60], [60, 95]),
        (["derive desired.running = telemetry.heat < 90"], [95, 60], [60, 95]),
        ([f"derive hot = {HEAT}", "when reported.hot then send stop within 1m"], [60], [95]),
        (
            [f"when {HEAT} then set hot = true", "derive desired.running = !has(reported.hot)"],
            [60],
            [95, 60],
        ),
        ([f"when {HEAT} for 12m then send stop within 1m"], [95, 95, 60], [95, 95, 95, 60]),
        ([f"when {HEAT} for 12m then send stop within 1m"], [60], [60, 95]),
        ([f"when {HEAT} && desired.running then send stop within 1m"], [60], [95]),
        (
            [
                f"when {HEAT} for 2m then set hot = true",
                "derive desired.running = !has(reported.hot)",
            ],
            [60],
            [95],
        ),
        ([f"when silent(telemetry.heat) && {HEAT} for 1m then send stop within 1m"], [60], [95]),
    ],
    ids=[
        "edition 1",
        "derive",
        "after a derive",
        "before one",
        "duration",
        "left due",
        "property",
        "due, then derived",
        "silence",
    ],
)
def test_each_way_from_a_sample_to_a_machine_is_seen(machine, rules, harmless, harmful):
    machine.rules(*rules)
    machine.refuses(lambda: machine.record(log(*harmful)))
    machine.record(log(*harmless))
    assert machine.state == (0, True)


def test_late_samples_that_leave_a_duration_open_stop_since_the_next_would_fire(machine):
    machine.rules(f"when {HEAT} for 12m then send stop within 1m")
    machine.record([(ago(0), 60.0)])
    assert "may fire" in machine.refuses(lambda: machine.record(log(60, 95))).detail


@pytest.mark.parametrize("is_read", [True, False], ids=["reads it", "is set by it"])
def test_the_rule_of_a_related_twin_is_seen(machine, site, tmp_path, is_read):
    pump = Machine(site, tmp_path)
    if is_read:
        pump.rules("when related(watches).telemetry.heat > 90 then send stop within 1m")
        machine.ledger.twins.relate(pump.id, "watches", machine.id)
    else:
        machine.rules(f"when {HEAT} then set hot = true on feeds")
        pump.rules("derive desired.running = !has(reported.hot)")
        machine.ledger.twins.relate(machine.id, "feeds", pump.id)
    machine.ledger.linearize()
    assert pump.id in machine.refuses(lambda: machine.record(log(60, 95))).detail

    def batch():
        with machine.ledger.twins.batcher() as batcher:
            batcher.record(machine.id, {"heat": log(60, 95)})

    machine.refuses(batch)
    machine.record(log(60, 61))


def test_values_are_judged_as_the_model_stores_them(machine):
    ledger, model = machine.ledger, f"dtmi:plant:{machine.id};1"
    values = [{"name": "running", "enumValue": 1}, {"name": "fault", "enumValue": 3}]
    modes = {"@type": "Enum", "valueSchema": "integer", "enumValues": values}
    parts = (
        content("Telemetry", "mode", schema=modes),
        content("Telemetry", "load", schema="double"),
    )
    ledger.models.add([interface(*parts, content("Command", "stop"), model_id=model)])
    condition = "mode == 3 || load / 100 > 0.9"
    rule = f'rule {machine.id} for model "{model}" when {condition} then send stop within 1m'
    ledger.rules.add(rule, accept=True)
    ledger.twins.create(twin_id := f"{machine.id}-typed", model=model)
    for samples in ({"mode": [(at(0), "fault")]}, {"load": [(at(0), 95)]}):
        machine.refuses(lambda samples=samples: ledger.twins.record(twin_id, samples))


def test_a_recent_sample_excuses_no_old_value_in_an_action(machine):
    machine.rules(f"when {HEAT} then set desired.limit = telemetry.heat")
    machine.refuses(lambda: machine.record([(at(0), 200.0), (ago(0), 91.0)]))


def test_the_lines_of_a_file_are_rehearsed_together(machine):
    machine.rules("when telemetry.heat - before.telemetry.heat > 20 then send stop within 1m")
    lines = (to_json(op.record(machine.id, {"heat": [each]})) for each in log(60, 95, 60))
    (file := machine.folder / "lines.jsonl").write_text("\n".join(map(json.dumps, lines)))
    height = machine.ledger.linearize()
    assert REFUSED in invoke("tx", "submit", file, *machine.access).stderr
    assert machine.ledger.linearize() == height


def test_the_rule_of_a_twin_that_a_rule_creates_is_seen(machine, site, tmp_path):
    lockout = Machine(site, tmp_path)
    lockout.rules('when reported.status == "open" for 1s then send stop on concerns within 1m')
    machine.rules(
        f'when {HEAT} then create "{lockout.id}" related by concerns with status = "open"'
    )
    machine.refuses(lambda: machine.record(log(60, 95, 60)))


def test_every_twin_that_reads_the_written_one_is_seen_also_if_it_is_hidden(tmp_path):
    with testing.TestLedger(["plant"], protocol=2) as site:
        tank, pump = Machine(site, tmp_path), Machine(site, tmp_path)
        pump.rules(
            "when reported.on && related(draws).telemetry.heat > 90 then send stop within 1m"
        )
        for number in range(15):
            tank.ledger.submit(
                op.create_twin(
                    twin_id := f"pump-{number:02}", model=pump.id, set={"on": number > 13}
                ),
                op.relate(twin_id, "draws", tank.id),
            )
        tank.refuses(lambda: tank.record(log(60, 95)))
        for name, rights in (("logger", []), ("visitor", [Permission.WRITE])):
            site.admit(f"plant/{name}", Role.OPERATOR)
            tank.ledger.access.revoke(twin_id, f"identity:plant/{name}", [Permission.READ])
            if rights:
                tank.ledger.access.revoke(tank.id, f"identity:plant/{name}", rights)
        logger, visitor = (site.client(f"plant/{it}").twins for it in ("logger", "visitor"))
        tank.refuses(lambda: logger.record(tank.id, {"heat": log(60, 95)}))
        with pytest.raises(LedgerError) as caught:  # it learns nothing of the hidden twin's rule
            visitor.record(tank.id, {"heat": log(60, 95)})
        assert caught.value.code is Code.ACCESS_DENIED


def test_a_writer_that_may_not_read_the_twin_is_stopped_only_by_what_may_fire(tmp_path):
    with testing.TestLedger(["plant"], protocol=2) as site:
        machine = Machine(site, tmp_path)
        machine.rules(f"when desired.running && {HEAT} then send stop within 1m")
        site.admit("plant/logger", Role.DEVICE)
        machine.ledger.access.revoke(machine.id, "identity:plant/logger", [Permission.READ])
        twins = site.client("plant/logger").twins
        machine.refuses(lambda: twins.record(machine.id, {"heat": log(60, 95)}))
        assert twins.record(machine.id, {"heat": log(60, 61)})
        unbound = Machine(site, tmp_path)
        machine.ledger.access.revoke(unbound.id, "identity:plant/logger", [Permission.READ])
        assert twins.record(unbound.id, {"heat": log(60, 95)})
        with pytest.raises(LedgerError) as caught:
            twins.record("mistyped", {"heat": log(60, 95)})
        assert caught.value.code is Code.TWIN_NOT_FOUND


KINDS = (
    f"when {HEAT} then raise a",
    f"when {HEAT} at most once in 2h then raise b",
    f"when {HEAT} for 12m then raise c",
    "when telemetry.heat - before.telemetry.heat > 20 then raise d",
    f"edition 1 when {HEAT} then raise e",
    f"derive hot = {HEAT}",
)


@pytest.mark.parametrize("seed", range(4))
def test_a_plan_counts_what_the_ledger_then_does(machine, seed):
    chance = random.Random(seed)
    machine.rules(*KINDS)
    machine.record([(at(2501), 60.0)] if seed % 2 else [])
    samples = log(60, *(chance.choice([60, 80, 95, 99]) for _ in range(1000)), 60, 60)
    plan = machine.ledger.imports.plan(machine.csv(samples), twin=machine.id)
    result = machine.ledger.imports.run(plan)
    assert plan.firings == result.firings
    events = Counter(
        it.operation.raise_event.name for it in machine.ledger.twins.history(machine.id)
    )
    assert plan.firings[0] == RuleFirings(f"plant/{machine.id}-0@1", events["a"], ("raises a",))
    assert min(events[each] for each in "abcd") > 10


def test_the_check_waits_for_the_ledger_as_long_as_the_call_would(machine, monkeypatch):
    failures, refresh = [LedgerError(Code.CONNECTION_LOST)] * 2, RuleCache.refresh

    async def failing(cache, age_seconds):
        if failures:
            raise failures.pop()
        await refresh(cache, age_seconds)

    monkeypatch.setattr(RuleCache, "refresh", failing)
    assert machine.record(log(60))
    assert not failures


def test_a_sample_is_old_after_ten_minutes(machine):
    machine.rules(STOP)
    machine.refuses(lambda: machine.record([(ago(11), 95.0)]))
    machine.record([(ago(9), 95.0)])
    assert machine.state == (1, False)


def test_a_command_to_each_of_several_twins_is_seen(machine, site, tmp_path):
    for _ in range(2):
        machine.ledger.twins.relate(machine.id, "feeds", Machine(site, tmp_path).id)
    machine.rules(f"when {HEAT} then send stop on each feeds within 1m")
    machine.refuses(lambda: machine.record(log(60, 95)))


def test_the_rule_of_a_twin_three_relationships_away_is_seen(machine, site, tmp_path):
    chain = [machine, *(Machine(site, tmp_path) for _ in range(3))]
    for source, target in pairwise(chain):
        machine.ledger.twins.relate(source.id, "feeds", target.id)
        condition = HEAT if source is machine else "has(reported.hot) for 1s"
        source.rules(f"when {condition} then set hot = true on feeds")
    chain[-1].rules("derive desired.running = !has(reported.hot)")
    machine.refuses(lambda: machine.record(log(60, 95)))


def test_who_may_neither_read_nor_record_learns_nothing_of_a_twins_rules(machine, site):
    machine.rules(STOP)
    site.admit("plant/guest", Role.OPERATOR)
    rights = [Permission.READ, Permission.WRITE]
    machine.ledger.access.revoke(machine.id, "identity:plant/guest", rights)
    with pytest.raises(LedgerError) as caught:
        site.client("plant/guest").twins.record(machine.id, {"heat": log(60, 95)})
    assert caught.value.code is Code.ACCESS_DENIED


def submit_lines(machine, *operations):
    lines = (json.dumps(to_json(each)) for each in operations)
    (file := machine.folder / "lines.jsonl").write_text("\n".join(lines))
    return invoke("tx", "submit", file, "--in-order", *machine.access)


def test_an_old_reading_that_the_ledger_has_already_stops_no_present_cause(machine):
    machine.ledger.twins.record(machine.id, {"phase": [(ago(180), "bake")]})
    machine.rules(f'when telemetry.phase == "bake" && {HEAT} for 5m then send stop within 30m')
    plan = machine.ledger.imports.plan(machine.csv([(ago(0), 95.0)]), twin=machine.id)
    assert [each.old_commands for each in plan.firings] == [0]
    machine.record([(ago(30), 60.0), (ago(20), 95.0), (ago(0), 96.0)])
    assert machine.state == (1, True)


@pytest.mark.parametrize("is_created", [True, False])
def test_a_deadline_that_old_samples_set_is_seen(machine, site, tmp_path, is_created):
    due, order = 'due = now + duration("4h")', Machine(site, tmp_path)
    if is_created:
        order.rules("when now > reported.due then send stop on concerns within 1m")
        machine.rules(f'when {HEAT} then create "{order.id}" related by concerns with {due}')
    else:
        machine.rules(
            f"when {HEAT} then set {due}", "when now > reported.due then send stop within 1m"
        )
    assert "may fire" in machine.refuses(lambda: machine.record(log(60, 95, 60))).detail
    assert machine.record([*log(60), (ago(0), 95.0)])


def test_a_deadline_that_old_samples_leave_as_it_is_stops_nothing(machine):
    machine.rules(
        f'when now > timestamp("2080-01-01T00:00:00Z") || {HEAT} then send stop within 1m'
    )
    assert machine.record(log(60, 61))


def test_relationships_that_change_with_the_samples_are_followed(machine, site, tmp_path):
    old, new = ((machine.id, "feeds", Machine(site, tmp_path).id) for _ in range(2))
    machine.ledger.twins.relate(*old)
    machine.rules(f"when {HEAT} then send stop on feeds within 1m")
    samples = op.record(machine.id, {"heat": log(60, 95)})
    machine.refuses(lambda: machine.ledger.submit(op.unrelate(*old), op.relate(*new), samples))
    assert REFUSED in submit_lines(machine, op.relate(*old), samples).stderr


def test_a_twin_that_gets_its_first_rule_by_a_migration_keeps_its_values_and_targets(tmp_path):
    with testing.TestLedger(["plant"], protocol=2) as site:
        machine, model = Machine(site, tmp_path), "dtmi:plant:Oven;1"
        ledger, valve = machine.ledger, Machine(site, tmp_path)
        parts = (
            content("Telemetry", "heat", schema="double"),
            content("Property", "running", schema="boolean", writable=True),
            content("Relationship", "feeds"),
        )
        ledger.models.add([interface(*parts, model_id=model)])
        ledger.twins.relate(machine.id, "feeds", valve.id)
        text = f"when desired.running && {HEAT} then send stop on feeds within 1m"
        ledger.rules.add(f'rule hot for model "{model}" {text}', accept=True)
        migration = op.Operation(migrate_twin={"twin_id": machine.id, "model": model})
        samples = op.record(machine.id, {"heat": log(60, 95)})
        machine.refuses(lambda: ledger.submit(migration, samples))


def test_what_a_corrected_recent_sample_sets_commands_nothing_either(machine):
    machine.record([(recent := ago(2), 60.0), (ago(0), 60.0)])
    machine.rules(f"when {HEAT} then set hot = true", "derive desired.running = !has(reported.hot)")
    twins = machine.ledger.twins
    machine.refuses(lambda: twins.correct(machine.id, "heat", recent, 95.0, reason="r"))


def test_standard_input_is_rehearsed_with_the_lines_before_its_first_old_sample(machine):
    machine.rules(STOP)
    new = f"{machine.id}-new"
    lines = op.create_twin(new, model=machine.id), op.record(new, {"heat": log(60, 95)})
    text = "".join(f"{json.dumps(to_json(each))}\n" for each in lines)
    assert REFUSED in run("tx", "submit", "-", *machine.access, text=text).stderr


def test_only_twins_that_old_samples_can_reach_are_read(machine, site, tmp_path, monkeypatch):
    cooler, read, original = Machine(site, tmp_path), [], SimulatedTwins._read
    machine.ledger.twins.create(sibling := f"{machine.id}-sibling", model=machine.id)
    for each in (machine.id, sibling):
        machine.ledger.twins.relate(each, "cooler", cooler.id)
    machine.rules(f"when {HEAT} && related(cooler).{HEAT} then send stop within 1m")
    monkeypatch.setattr(
        SimulatedTwins, "_read", lambda cast, it: read.append(it) or original(cast, it)
    )
    assert not submit_lines(machine, op.record(machine.id, {"heat": [(ago(0), 60.0)]})).exit_code
    machine.ledger.twins.record(machine.id, {"unread": log(1)})
    assert read == []
    machine.record(log(60))
    assert read == [machine.id, cooler.id]


def test_a_deadline_that_a_recent_sample_sets_anew_stops_nothing(machine):
    machine.rules('when now - telemetry.seen > duration("1h") then send stop within 1m')
    samples = {"seen": [(ago(30), ago(30)), (ago(0), ago(0))]}
    assert machine.ledger.twins.record(machine.id, samples, one_by_one=True)


def test_a_rule_that_the_write_itself_accepts_is_seen(tmp_path):
    with testing.TestLedger(["plant"], protocol=2) as site:
        machine = Machine(site, tmp_path)
        add = op.add_rule(parse_rule(f'rule hot for model "{machine.id}" {STOP}'))
        accept = op.accept_rule("plant/hot", 1)
        cool, hot = (op.record(machine.id, {"heat": log(*it)}) for it in ([60], [60, 95]))
        machine.refuses(lambda: machine.ledger.submit(add, accept, hot))
        machine.ledger.submit(add)
        new = op.create_twin("new", model=machine.id), accept, op.record("new", {"heat": log(95)})
        assert REFUSED in submit_lines(machine, *new).stderr
        text = "".join(f"{json.dumps(to_json(each))}\n" for each in (cool, accept, hot))
        assert REFUSED in run("tx", "submit", "-", *machine.access, text=text).stderr
        machine.ledger.rules.disable("plant/hot")
        assert submit_lines(machine, hot, accept).exit_code == 0
        machine.ledger.linearize()
        assert machine.state == (0, True)


def test_the_rule_of_a_buyer_is_seen_in_the_write_that_transfers_the_twin(tmp_path):
    with testing.TestLedger(["plant", "buyer"]) as site:
        machine = Machine(site, tmp_path)
        site.client("buyer").rules.add(f'rule hot for model "{machine.id}" {STOP}', accept=True)
        sale = op.record(machine.id, {"heat": log(60, 95)}), op.transfer_twin(machine.id, "buyer")
        authors = [site.identity(f"{each}/admin") for each in ("plant", "buyer")]
        machine.refuses(lambda: machine.ledger.submit(*sale, authors=authors))


@pytest.mark.parametrize("is_piped", [False, True])
@pytest.mark.parametrize(
    "rule", [f"when {HEAT} for 1m then send stop within 1m", f"derive desired.running = !({HEAT})"]
)
def test_a_rule_that_is_accepted_after_the_old_samples_is_seen(machine, rule, is_piped):
    machine.ledger.rules.add(f'rule {machine.id} for model "{machine.id}" {rule}')
    lines = (
        op.record(machine.id, {"heat": log(60, 95)}),
        op.record(machine.id, {"heat": [(at(1), 60.0)]}),
        op.accept_rule(f"plant/{machine.id}", 1),
        op.update_twin(machine.id, set={"note": 1}),
    )
    text = "".join(f"{json.dumps(to_json(each))}\n" for each in lines)
    piped = "tx", "submit", "-", "--in-order", *machine.access
    assert REFUSED in (run(*piped, text=text) if is_piped else submit_lines(machine, *lines)).stderr
    assert machine.state == (0, True)


def test_an_acceptance_binds_the_twins_of_its_first_author(tmp_path):
    with testing.TestLedger(["plant", "buyer"]) as site:
        machine, buyer = Machine(site, tmp_path), site.client("buyer")
        machine.record([(at(-5), 60.0)])  # the client has just read the rules
        buyer.rules.add(f'rule hot for model "{machine.id}" {STOP}')
        write = op.accept_rule("buyer/hot", 1), op.record(machine.id, {"heat": log(60, 95)})
        sale = op.transfer_twin(machine.id, "buyer")
        authors = [site.identity(f"{each}/admin") for each in ("buyer", "plant")]
        machine.refuses(lambda: machine.ledger.submit(*write, sale, authors=authors))
        machine.ledger.submit(*write, authors=authors)
        assert machine.state == (0, True)


def test_history_does_not_make_a_rule_of_silence_fire_again(tmp_path):
    with testing.TestLedger(["plant"], protocol=2) as site:
        machine = Machine(site, tmp_path)
        machine.rules("when silent(telemetry.heat) for 2h then send stop within 1d")
        machine.record([(at(-5), 60.0)])  # the twin is too young for the rule to have fired
        machine.ledger.twins.create("mute", model=machine.id)
        site.admit("plant/logger", Role.DEVICE)
        machine.ledger.access.revoke(machine.id, "identity:plant/logger", [Permission.READ])
        site.advance(hours=3)
        logger = site.client("plant/logger").twins
        machine.refuses(lambda: logger.record(machine.id, {"heat": log(60)}))
        machine.refuses(lambda: machine.ledger.twins.record("mute", {"heat": log(60)}))
        machine.refuses(lambda: machine.record(log(60)))
        backlog = [*log(60), (site.now - timedelta(hours=1), 60.0)]
        assert machine.record(backlog, one_by_one=True)
        assert machine.record([(at(-10), 60.0)])  # the silence is over

"""Old samples command no machine unless the writer allows it, and plans count what rules do."""

import json
import random
from collections import Counter
from datetime import UTC, datetime, timedelta
from itertools import count

import pytest

from tests.support.cli.commands import invoke, run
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
from twinledger.ledger.json_form import to_json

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
    with testing.TestLedger(["plant"]) as made:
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
            [f"when {HEAT} then set hot = true", "derive desired.running = !has(hot)"],
            [60],
            [95, 60],
        ),
        ([f"when {HEAT} for 12m then send stop within 1m"], [95, 95, 60], [95, 95, 95, 60]),
        ([f"when {HEAT} for 12m then send stop within 1m"], [60], [60, 95]),
        ([f"when {HEAT} && desired.running then send stop within 1m"], [60], [95]),
    ],
    ids=["edition 1", "derive", "after a derive", "before one", "duration", "left due", "property"],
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
        pump.rules("derive desired.running = !has(hot)")
        machine.ledger.twins.relate(machine.id, "feeds", pump.id)
    machine.ledger.linearize()
    assert pump.id in machine.refuses(lambda: machine.record(log(60, 95))).detail
    machine.record(log(60, 61))


def test_a_writer_that_may_not_read_the_twin_is_stopped_only_by_what_may_fire(tmp_path):
    with testing.TestLedger(["plant"]) as site:
        machine = Machine(site, tmp_path)
        machine.rules(f"when desired.running && {HEAT} then send stop within 1m")
        site.admit("plant/logger", Role.DEVICE)
        machine.ledger.access.revoke(machine.id, "identity:plant/logger", [Permission.READ])
        twins = site.client("plant/logger").twins
        machine.refuses(lambda: twins.record(machine.id, {"heat": log(60, 95)}))
        assert twins.record(machine.id, {"heat": log(60, 61)})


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

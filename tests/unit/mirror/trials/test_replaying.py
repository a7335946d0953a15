"""A trial says what the ledger then does."""

import csv
import random
from datetime import UTC, datetime

import pytest

from tests.support.execution.chain import MAKER, SECOND_US, START_US, key_proof, signer
from tests.support.execution.ruling import MODEL, adopted, definition
from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.story import pruned, refused
from tests.support.readings import READINGS
from tests.support.servers.postgres import empty_database
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.mirror.causes import queries as causes
from twinledger.mirror.reading.view import View
from twinledger.mirror.trials import checking, replaying
from twinledger.mirror.trials.replaying import try_rule

PAST_US = 1_385_856_000_000_000
"""2013-12-01T00:00Z."""
COLD = 'when telemetry.heat < 40 at most once in 1d then create "Order" related by concerns'
BODIES = (
    "when telemetry.heat < 4 at most once in 5s then raise cold(telemetry.heat)",
    "when telemetry.heat / 2 > reported.limits.high || reported.level == 3 then raise high",
    "when !has(reported.level) at most once in 3s then raise absent",
    "when reported.level > 4 then set level = 0",
    "when 6 / reported.level > 2 then raise small(6 / (reported.level - 1))",
    "derive sum = reported.level + telemetry.heat",
    "derive share = 6 / reported.level",
    "require reported.level < 7 && telemetry.heat != 2",
)
GUEST = "maker/guest"


def text(body):
    return f'rule rule for model "{MODEL}" {body}'


def ask(mirrored, question, *args, by="utility/admin", **kwargs):
    with mirrored.database.reading(None) as connection:
        return question(View.open(connection, by, START_US), *args, **kwargs)


def tried(mirrored, body, since_us=0, **options):
    return ask(mirrored, try_rule, text(body), since_us=since_us, **options)


def traffic(seed, count):
    """Yields transactions with batches, late samples, ints after doubles, maps and deletions."""
    rng = random.Random(seed)
    for number in range(count):
        twin_id, time_us = rng.choice("ab"), PAST_US + (number + rng.randint(-3, 1) + 3) * SECOND_US
        heat = [rng.choice((int, float))(rng.randint(0, 9)) for _ in range(2)]
        choices = [
            op.record(twin_id, {"heat": [(time_us, heat[0])]}),
            op.record(
                twin_id, {"heat": [(time_us, float(heat[0])), (time_us + 1, float(heat[1]))]}
            ),
            op.update_twin(twin_id, set={"level": rng.randint(0, 8)}, observed_at=time_us),
            op.update_twin(twin_id, set={"limits": {"high": rng.randint(1, 4)}}),
            op.update_twin(twin_id, set={"other": number}),
            op.update_twin(twin_id, [op.set_property("level", 0), op.delete_property("level")]),
        ]
        yield rng.choices(choices, (3, 2, 4, 1, 1, 1), k=rng.choice((1, 1, 2)))


def played(mirrored, setup, transactions):
    """Makes two twins, then one block of transactions. Returns their results."""
    mirrored.run(*setup)
    for twin_id in "ab":
        created = op.create_twin(twin_id, model=MODEL, set={"level": 1})
        mirrored.run(created, op.record(twin_id, {"heat": [(1, 9)]}))
    return mirrored.append(*(mirrored.chain.sign(*each) for each in transactions))


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(n, marks=pytest.mark.full) for n in range(1, 10))]
)
def test_a_trial_has_the_outcomes_that_the_ledger_has_with_the_rule_accepted(seed, tmp_path):
    transactions = [*traffic(seed, 60)]
    with Mirrored(tmp_path / "without.sqlite") as without:
        results = played(without, [op.create_twin("other")], transactions)
        numbers = {each.transaction_id: number for number, each in enumerate(results)}
        trials = {body: tried(without, body, limit=1_000).outcomes for body in BODIES}
    for body, outcomes in trials.items():
        with Mirrored(tmp_path / f"{BODIES.index(body)}.sqlite") as ruled:
            results = played(ruled, adopted(definition(body)), transactions)
            page = ask(ruled, causes.firings, limit=100)
        firings = [each for each in page.items if each.height == page.height]
        ours = [each for each in outcomes if each.transaction_id in numbers]
        assert ours or seed, body  # the first seed sets off every rule
        if body.startswith("require"):
            rejected = {n for n, each in enumerate(results) if not each.committed}
            assert {numbers[each.transaction_id] for each in ours} == rejected
            continue
        # A derive that fails and so deletes its property has two events, but one outcome.
        real = {(f.transaction_index, f.twin_id): (f.failed, f.time_us, f.inputs) for f in firings}
        assert real == {
            (numbers[each.transaction_id], each.twin_id): (
                each.verdict == "failed",
                each.time_us,
                each.inputs,
            )
            for each in ours
        }, body


@pytest.fixture(
    scope="module", params=["sqlite", pytest.param("postgresql", marks=pytest.mark.full)]
)
def mirrored(request):
    """Three twins that were cold for a moment in 2013. The guest may read that of a alone."""
    with Mirrored(empty_database(request, request.param)) as mirrored:
        key = signer(GUEST).key.public_key
        admit = op.admit_identity(GUEST, key, Role.OPERATOR, key_proof=key_proof(key, GUEST))
        mirrored.run(admit, by=[MAKER])
        samples = [(PAST_US + n * SECOND_US, heat) for n, heat in enumerate((50.0, 30.0, 50.0))]
        for twin_id in "abc":
            mirrored.run(op.create_twin(twin_id, model=MODEL))
            mirrored.run(op.record(twin_id, {"heat": samples}))
        for twin_id, path in (("a", "telemetry/heat"), ("b", "reported/other")):
            grant = op.rule(f"identity:{GUEST}", [Permission.READ], path=path)
            mirrored.run(op.put_rule(twin_id, grant))
        yield mirrored


def test_a_batch_hides_its_earlier_samples_unless_each_is_replayed_by_itself(mirrored):
    batched, singly = tried(mirrored, COLD), tried(mirrored, COLD, each_sample=True, limit=2)
    assert (batched.count, batched.unseen_samples, singly.unseen_samples) == (0, 6, 0)
    assert ("as recorded" in batched.notes[0], "each sample" in singly.notes[0]) == (True, True)
    assert (singly.count, [each.twin_id for each in singly.outcomes]) == (3, ["a", "b"])
    assert "rule-xxxxxxxxxxxx" in singly.outcomes[0].sentences[0]


def test_the_period_goes_by_the_times_of_the_readings(mirrored):
    def count(since_us, until_us=None):
        return tried(mirrored, COLD, since_us, until_us=until_us, each_sample=True).count

    cold_us = PAST_US + SECOND_US
    assert (count(cold_us, cold_us + 1), count(0, cold_us)) == (3, 0)
    assert (count(cold_us + 1), count(START_US)) == (0, 0)


def test_a_trial_leaves_out_what_is_hidden_and_counts_only_visible_twins(mirrored):
    trial = tried(mirrored, COLD, each_sample=True, by=GUEST)
    assert ([each.twin_id for each in trial.outcomes], trial.twins) == (["a"], 1)
    assert "A rule of maker may not read its inputs on 1 twin." in trial.notes[-2]
    assert (trial.complete, "Not checked: 1 twin " in trial.notes[-1]) == (False, True)
    with refused(Code.TWIN_NOT_FOUND):
        tried(mirrored, COLD, twin_id="c", by=GUEST)


def test_a_trial_of_an_offered_rule_judges_the_rights_of_its_member(mirrored):
    assert "may not read" not in tried(mirrored, COLD).notes[-1]
    assert "A rule of maker may not read" in tried(mirrored, COLD, member="maker").notes[-1]


@pytest.mark.parametrize(
    ("condition", "reason"),
    [
        ("reported.haet < 40 || telemetry.heat < 0", "There was never a value at reported/haet."),
        ("telemetry.heat > 0", "true already before 2 transactions"),
        ("telemetry.heat > 40 at most once in 1d", "1 firing: 1 December 2013 at 00:00:02 UTC, a."),
    ],
)
def test_a_trial_says_why_a_rule_was_quiet(mirrored, condition, reason):
    trial = tried(mirrored, f"when {condition} then raise odd", twin_id="a", each_sample=True)
    assert [reason in each for each in trial.notes[2:]] == [True]


@pytest.mark.parametrize(("work", "at"), [(8_000, "before b"), (4_900, "in a")])
def test_a_trial_says_where_its_work_ran_out(mirrored, monkeypatch, work, at):
    monkeypatch.setattr(replaying, "WORK_MAX", work)
    trial = tried(mirrored, COLD, each_sample=True)
    assert (trial.complete, trial.notes[-1].startswith(f"Cut short {at}")) == (False, True)


@pytest.mark.slow
@pytest.mark.parametrize(("condition", "updates"), [("has(v) && false", 20), ("has(v)", 1)])
def test_the_items_that_a_trial_reads_or_lists_are_work(tmp_path, monkeypatch, condition, updates):
    monkeypatch.setattr(replaying, "WORK_MAX", 25_000)
    with Mirrored(tmp_path / "items.sqlite") as mirrored:
        for twin_id, value in (("a", [{}] * 330), ("b", 1)):
            mirrored.run(op.create_twin(twin_id, model=MODEL))
            mirrored.run(*[op.update_twin(twin_id, set={"v": value})] * updates)
        trial = tried(mirrored, f"when {condition} then raise odd")
    assert trial.notes[-1].startswith("Cut short")


def test_a_trial_says_that_history_is_pruned(mirrored, tmp_path):
    with Mirrored(tmp_path / "late.sqlite") as late:
        late.writer.append([*pruned(*mirrored.blocks[1:4]), *mirrored.blocks[4:]])
        late.writer.replace_state(len(mirrored.blocks) - 1, mirrored.chain.state.scan(b""))
        trial = tried(late, COLD, each_sample=True)
    assert [each.twin_id for each in trial.outcomes] == ["b", "c"]
    assert (trial.complete, "before block 4" in trial.notes[-1]) == (False, True)


def test_a_bare_name_means_a_series_of_a_labels_twins_as_it_does_when_the_rule_is_added(mirrored):
    trial = tried(mirrored, COLD.replace("telemetry.", ""), each_sample=True)
    assert (trial.count, "when telemetry.heat < 40" in trial.text) == (3, True)
    hidden = ask(mirrored, checking.check, 'rule r for twin "b" require heat > 0', by=GUEST)
    assert "no twin is known to have it" in hidden.problems[0].message


def test_a_check_lists_problems_and_a_trial_refuses_them(mirrored):
    result = ask(mirrored, checking.check, 'rule r for twin "a" require heat > 0')
    assert (result.valid, "telemetry.heat > 0" in result.text) == (True, True)
    for body in ("require 1 +", "require 1 + 'a' == 2"):
        result = ask(mirrored, checking.check, text(body))
        assert (result.valid, result.problems[0].line) == (False, 1)
        with refused(Code.INVALID_RULE):
            tried(mirrored, body)


@pytest.mark.skipif(not READINGS.exists(), reason="needs the shared data")
@pytest.mark.full
@pytest.mark.parametrize("per_operation", [12, 1])
def test_the_machine_would_have_had_two_work_orders(tmp_path, per_operation):
    batches: list[list[tuple[int, float]]] = [[]]
    for time, value in list(csv.reader(READINGS.read_text().splitlines()))[1:]:
        time_us = int(datetime.fromisoformat(time).replace(tzinfo=UTC).timestamp()) * SECOND_US
        if batches[-1] and (len(batches[-1]) == per_operation or time[14:16] == "00"):
            batches.append([])
        batches[-1].append((time_us, float(value)))
    with Mirrored(tmp_path / "machine.sqlite") as machine:
        machine.run(op.create_twin("machine", model=MODEL))
        for start in range(0, len(batches), 200):
            records = [op.record("machine", {"heat": each}) for each in batches[start:][:200]]
            if per_operation > 1:
                machine.run(*records)
            else:
                machine.append(*map(machine.chain.sign, records))
        trial = tried(machine, COLD, PAST_US, each_sample=per_operation > 1)
    assert (trial.complete, trial.replayed) == (True, 22_695 + 1)  # and the creation
    times = [datetime.fromtimestamp(each.time_us / 1e6, UTC) for each in trial.outcomes]
    assert [f"{each:%F}" for each in times] == ["2013-12-16", "2014-02-08"]


def test_a_map_that_was_written_in_parts_is_an_error_in_a_trial_as_on_the_ledger(tmp_path):
    body = "require !has(reported.motor)"
    transactions = [
        [op.update_twin("a", set={"motor/speed": 9})],
        [op.update_twin("b", set={"motor2": 1, "motor0/speed": 1})],
        [op.update_twin("b", set={"motor": {"speed": 1}})],
    ]
    with Mirrored(tmp_path / "ruled.sqlite") as ruled:
        results = played(ruled, adopted(definition(body)), transactions)
        assert [each.committed for each in results] == [False, True, False]
    with Mirrored(tmp_path / "without.sqlite") as without:
        first, _, last = played(without, [op.create_twin("other")], transactions)
        rejected = [each.transaction_id for each in tried(without, body).outcomes]
        assert sorted(rejected) == sorted([first.transaction_id, last.transaction_id])
        (failed,) = tried(without, "when size(motor) > 5 then raise many").outcomes
        assert (failed.twin_id, failed.verdict) == ("a", "failed")
        assert "reported/motor is stored in parts" in failed.sentences[0]

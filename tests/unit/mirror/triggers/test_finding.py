"""A mirror triggers all that is due and nothing else. The chain is in memory, and so is time."""

import random
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.execution.chain import MAKER, UTILITY, Chain, Judged, judged
from tests.support.execution.ruling import MODEL, adopted, definition
from tests.support.lengths import seeds
from tests.support.mirror.mirrored import Mirrored
from twinledger.client import operations as op
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DEFAULT_LIMITS, SECOND_US
from twinledger.core.ledger.transaction import Signer
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.rules.progress import find_fan_out
from twinledger.mirror.triggers import finding
from twinledger.mirror.triggers.finding import Finder
from twinledger.mirror.triggers.schedule import Entry

pytestmark = pytest.mark.slow

SILENCE = "when silent(telemetry.t) for 60s then raise offline"
COSTLY = "edition 2 when has(a) && has(b) && has(c) && has(d) && now > timestamp(0) then raise hit"
"""Reading four values of 250,000 characters is more work than a transaction may cause."""


class Plant:
    """A ledger under protocol 2, its mirror's database, and a finder whose triggers it executes.

    Attributes:
        sent: The second, the outcome and the twins of each transaction of triggers.
        fired: The second, the rule and the twin of each of their firings.
    """

    def __init__(self, mirrored: Mirrored) -> None:
        mirrored.upgrade()
        self.mirrored, self.chain = mirrored, mirrored.chain
        self.finder = Finder(mirrored.database, "utility")
        self.start_us = self.now_us = self.chain.now_us
        self.sent: list[tuple[int, str, list[str]]] = []
        self.fired: list[tuple[int, str, str]] = []

    @property
    def second(self) -> int:
        return (self.now_us - self.start_us) // SECOND_US

    def write(self, *operations: op.Operation, by: Signer = UTILITY) -> None:
        self.mirrored.run(*operations, by=[by], time_us=self.now_us)

    def create(self, *twin_ids: str, by: Signer = UTILITY, **values: op.Value) -> None:
        self.write(*[op.create_twin(each, model=MODEL, set=values) for each in twin_ids], by=by)

    def adopt(
        self, body: str, name: str = "rule", by: Signer = UTILITY, scope: str = f'model "{MODEL}"'
    ) -> None:
        self.write(*adopted(definition(body, name, scope), by.identity.partition("/")[0]), by=by)

    def sample(self, *twin_ids: str, value: float = 1.0) -> None:
        samples = {"t": [(Timestamp(self.now_us), value)]}
        self.write(*[op.record(each, samples) for each in twin_ids])

    def trigger(self, *pairs: tuple[str, str]) -> Judged:
        triggers = [op.trigger_rule(*each) for each in pairs]
        signed = self.chain.sign(*triggers, expires_in_us=self.now_us - self.chain.now_us + 1000)
        return self.mirrored.append(signed, time_us=self.now_us)[0]

    def send(self, batch: list[Entry]) -> None:
        result = self.trigger(*[(each.outlook.rule, each.twin_id) for each in batch])
        height, schedule = self.chain.newest.header.height, self.finder.schedule
        self.sent.append((self.second, result.outcome, [each.twin_id for each in batch]))
        self.fired += [(self.second, it.rule, it.related_id or it.twin_id) for it in result.firings]
        if result.committed:
            schedule.note_committed(batch, height, self.now_us)
        else:
            schedule.note_rejected(batch, LedgerError(Code(result.outcome)), height, self.now_us)

    def run_until(self, second: float) -> None:
        """Lets the finder work as its loop does, and wakes it only when it asks for that."""
        until_us = self.start_us + int(second * SECOND_US)
        while True:
            if batch := self.finder.step(self.now_us):
                self.send(batch)
            elif not self.finder.has_work:
                wake_us = self.finder.wake_us or until_us + 1
                if self.finder.schedule.has_ready:
                    wake_us = min(wake_us, self.now_us + SECOND_US)
                if wake_us > until_us:
                    self.now_us = until_us
                    return
                self.now_us = max(self.now_us, wake_us)

    def outcomes(self) -> Counter[str]:
        return Counter(outcome for _, outcome, _ in self.sent)


@pytest.fixture(autouse=True)
def _unhurried(monkeypatch: pytest.MonkeyPatch) -> None:
    """Else the size of a batch would depend on the machine."""
    monkeypatch.setattr(finding, "_SLICE_S", 1_000)


@pytest.fixture
def plant(tmp_path: Path) -> Iterator[Plant]:
    with Mirrored(tmp_path / "mirror.sqlite") as mirrored:
        yield Plant(mirrored)


def test_a_silence_fires_once_at_its_time_and_again_after_the_next_sample(
    database_url: str,
) -> None:
    with Mirrored(database_url) as mirrored:
        plant = Plant(mirrored)
        plant.create("dead", "alive")
        plant.adopt(SILENCE)
        for second in range(0, 200, 40):
            plant.run_until(second)
            plant.sample("alive", *["dead"] * (second == 120))
        plant.run_until(200)
    assert plant.fired == [(60, "utility/rule@1", "dead"), (180, "utility/rule@1", "dead")]
    assert [second for second, _, _ in plant.sent] == [0, 60, 180]  # the first begins both runs


def test_samples_that_only_put_a_silence_off_cause_no_checks(plant: Plant) -> None:
    plant.adopt(SILENCE)
    plant.create("pump")
    plant.write(op.create_twin("unbound"))
    plant.run_until(0)
    checks = plant.finder.checks
    for second in range(1, 60, 10):
        plant.sample("pump", "unbound")
        plant.run_until(second)
    assert (plant.finder.checks, plant.sent) == (checks, [])


def test_a_ledger_without_timed_rules_has_no_twin_checked_and_no_timer(plant: Plant) -> None:
    plant.create("pump", flow=1)
    plant.adopt("edition 2 when flow > 2 then raise high")
    plant.run_until(1)
    plant.write(op.update_twin("pump", set={"flow": 3}))
    plant.run_until(10_000)
    assert (plant.finder.checks, plant.finder.wake_us) == (0, None)


def test_a_run_fires_when_it_has_lasted_and_not_if_a_sample_ends_it(plant: Plant) -> None:
    plant.adopt("when telemetry.t > 8 for 10m then raise warm")
    plant.create("box-1", "box-2")
    plant.run_until(100)
    plant.sample("box-1", "box-2", value=9)
    plant.run_until(300)
    plant.sample("box-2", value=5)
    plant.run_until(2_000)
    assert (plant.fired, len(plant.sent)) == ([(700, "utility/rule@1", "box-1")], 1)


def test_a_deadline_fires_at_its_time_even_if_it_was_moved_or_is_hours_away(plant: Plant) -> None:
    def at(second: int) -> Timestamp:
        return Timestamp(plant.start_us + second * SECOND_US)

    plant.adopt('edition 2 when state == "open" && now > due then raise overdue')
    plant.create("moved", "far", "closed", state="open", due=at(9_000))
    plant.run_until(10)
    plant.write(op.update_twin("moved", set={"due": at(50)}))
    plant.write(op.update_twin("closed", set={"state": "done"}))
    plant.run_until(10_000)
    assert [(second, twin) for second, _, twin in plant.fired] == [(50, "moved"), (9_000, "far")]
    assert len(plant.sent) == 2
    assert plant.finder.checks < 40


def test_a_condition_that_time_makes_false_again_fires_in_each_period(plant: Plant) -> None:
    plant.adopt(
        f"edition 2 when (int(now) - {plant.start_us // SECOND_US}) % 600 >= 500 then raise round"
    )
    plant.create("pump")
    plant.run_until(1_750)
    assert [round(second, -1) for second, _, _ in plant.fired] == [500, 1_100, 1_700]
    assert plant.outcomes() == {"COMMITTED": 5}


def test_a_change_of_a_related_twin_makes_its_readers_due(plant: Plant) -> None:
    plant.adopt("when pressure > related(feeds).most then raise over")
    plant.create("pump", pressure=5)
    plant.write(*[op.create_twin(each, set={"most": 9}) for each in ("old", "new")])
    plant.write(op.relate("pump", "feeds", "old"))
    plant.run_until(10)
    plant.write(op.unrelate("pump", "feeds", "old"), op.relate("pump", "feeds", "new"))
    for second, pipe, most in ((20, "old", 1), (40, "new", 1), (60, "new", 9), (80, "new", 2)):
        plant.run_until(second)
        plant.write(op.update_twin(pipe, set={"most": most}))
    plant.run_until(100)
    assert [second for second, _, _ in plant.fired] == [40, 80]
    assert plant.outcomes() == {"COMMITTED": 3}


def test_a_fleet_rule_that_lets_a_rule_read_a_related_twin_makes_it_due(plant: Plant) -> None:
    plant.write(op.create_twin("pipe", model="Pipe", set={"most": 1}), by=MAKER)
    plant.create("pump", pressure=5)
    plant.write(op.put_rule("pipe", op.rule("member:utility", [Permission.READ])), by=MAKER)
    plant.write(op.relate("pump", "feeds", "pipe"))
    plant.write(op.delete_rule("pipe", "member:utility"), by=MAKER)
    plant.adopt("when pressure > related(feeds).most then raise over")
    plant.run_until(100)
    plant.write(op.put_fleet_rule("Pipe", op.rule("member:utility", [Permission.READ])), by=MAKER)
    plant.run_until(200)
    assert [(second, outcome) for second, outcome, _ in plant.sent] == [
        (0, "COMMITTED"),  # it fails, once
        (100, "COMMITTED"),
    ]
    assert plant.mirrored.rows("SELECT failed FROM firings ORDER BY height") == [(1,), (0,)]


def test_an_acceptance_and_a_transfer_begin_runs_and_an_end_stops_them(plant: Plant) -> None:
    plant.adopt(SILENCE, "first", scope='model "Other"')
    plant.create("own", "retired", "single", hot=True)
    plant.create("bought", by=MAKER, hot=True)
    plant.run_until(10)
    plant.adopt("when hot for 30s then raise hot")
    plant.adopt("when hot for 5s then raise hot", "one", scope='twin "single"')
    plant.run_until(20)
    plant.write(op.retire_twin("retired"))
    plant.mirrored.run(
        op.transfer_twin("bought", "utility"), by=[MAKER, UTILITY], time_us=plant.now_us
    )
    plant.run_until(60)
    assert [(second, twin) for second, _, twin in plant.fired] == [
        *((15, "single"), (40, "own"), (40, "single"), (50, "bought"))
    ]
    plant.create("late", hot=True)
    plant.write(
        *[op.disable_rule(f"utility/{it}", everywhere=True) for it in ("first", "rule", "one")]
    )
    plant.run_until(4_000)
    assert (len(plant.fired), plant.finder.is_needed) == (4, False)
    assert set(plant.outcomes()) == {"COMMITTED"}


def test_another_members_mirror_waits_and_sends_only_what_is_still_due(plant: Plant) -> None:
    plant.finder = Finder(plant.mirrored.database, "maker")
    plant.adopt(SILENCE)
    plant.create("pump-1", "pump-2")
    plant.run_until(61)
    assert plant.trigger(("utility/rule", "pump-1")).committed
    plant.run_until(100)
    assert plant.sent == [(63, "COMMITTED", ["pump-2"])]


def test_a_restarted_mirror_finds_what_fell_due_meanwhile(plant: Plant) -> None:
    plant.adopt(SILENCE)
    plant.create(*[f"pump-{number:03}" for number in range(250)])
    plant.now_us += 500 * SECOND_US
    plant.run_until(1_000)
    assert [(second, len(twins)) for second, _, twins in plant.sent] == [
        *((500, 100), (500, 100), (500, 50))
    ]
    assert len(set(plant.fired)) == 250


def test_a_mirror_that_lags_goes_by_its_own_blocks_and_sends_seldom(plant: Plant) -> None:
    plant.adopt(SILENCE)
    plant.create(*[f"pump-{number}" for number in range(150)])
    later_us = plant.now_us + 500 * SECOND_US
    assert plant.finder.step(later_us, later_us) == []
    plant.now_us += 100 * SECOND_US
    plant.write(op.create_twin("other"))
    plant.send(plant.finder.step(later_us, later_us))
    assert plant.finder.step(later_us + 9 * SECOND_US, later_us) == []
    assert plant.finder.step(later_us + 10 * SECOND_US, None) == []
    assert len(plant.finder.step(later_us + 10 * SECOND_US, later_us)) == 50


def test_a_fan_out_goes_on_without_a_pause_and_reaches_each_part_once(tmp_path: Path) -> None:
    limits = replace(DEFAULT_LIMITS, max_block_work=40_000)
    with Mirrored(tmp_path / "mirror.sqlite", Chain(limits)) as mirrored:
        plant, parts = Plant(mirrored), [f"part-{number:02}" for number in range(70)]
        plant.finder = Finder(mirrored.database, "maker")
        plant.adopt("when recalled then set defective = true on each includes")
        plant.create("lot")
        plant.write(*[op.create_twin(each) for each in parts])
        plant.write(*[op.relate("lot", "includes", each) for each in parts])
        plant.run_until(10)
        plant.write(op.update_twin("lot", set={"recalled": True}))
        plant.run_until(100)
    fan_out = find_fan_out(plant.chain.state, "lot", "utility/rule")
    assert fan_out is not None
    assert (fan_out.done, fan_out.finished) == (70, True)
    assert len(plant.sent) > 2
    assert {(second, outcome) for second, outcome, _ in plant.sent} == {(13, "COMMITTED")}


def test_rules_that_make_each_other_due_cost_a_trigger_in_ten_seconds(plant: Plant) -> None:
    plant.create("pump", on=True)
    plant.adopt("when on for 1ms then set on = false", "off")
    plant.adopt("when !on for 1ms then set on = true", "on")
    plant.run_until(200)
    assert 20 <= len(plant.sent) <= 2 * (200 / 10 + 2)
    assert set(plant.outcomes()) == {"COMMITTED"}


def test_a_twin_that_always_fails_is_singled_out_and_backs_off(plant: Plant) -> None:
    twins = [f"pump-{number}" for number in range(8)]
    plant.create(*twins, a=1, b=1, c=1, d=1)
    for path in "abcd":
        plant.write(op.update_twin("pump-2", set={path: "x" * 250_000}))
    plant.adopt(COSTLY)
    plant.run_until(320)
    assert sorted(twin for _, _, twin in plant.fired) == [it for it in twins if it != "pump-2"]
    assert max(second for second, _, _ in plant.fired) <= 1
    alone = [second for second, _, batch in plant.sent if batch == ["pump-2"]]
    assert alone == [0, 10, 30, 70, 150, 310]
    assert [each.code for each in plant.finder.schedule.failing.values()] == ["RULE_TOO_COSTLY"]
    plant.write(op.retire_twin("pump-2"))
    plant.run_until(321)
    assert (plant.finder.schedule.failing, len(plant.finder.schedule.due)) == ({}, 0)


def test_a_flood_of_one_member_takes_turns_with_another_member(plant: Plant) -> None:
    plant.create(*[f"pump-{number}" for number in range(120)])
    plant.create("lathe", by=MAKER)
    for name in ("a", "b", "c"):
        plant.adopt(SILENCE, name)
    plant.adopt(SILENCE, by=MAKER)
    plant.finder.step(plant.now_us, None)
    plant.now_us += 5 * SECOND_US
    plant.run_until(5)
    assert len(plant.sent) == 7
    assert ["lathe"] in [twins for _, _, twins in plant.sent[:2]]


def test_twins_that_do_not_fit_the_schedule_are_found_by_sweeps(plant: Plant) -> None:
    plant.finder = Finder(plant.mirrored.database, "utility", entries_max=10)
    plant.adopt(SILENCE)
    plant.adopt(SILENCE, by=MAKER)
    plant.create(*[f"pump-{number:02}" for number in range(25)])
    plant.run_until(1)
    plant.create("lathe", by=MAKER)
    plant.run_until(2)
    assert (len(plant.finder.schedule), plant.finder.schedule.is_full) == (11, True)
    plant.run_until(200)
    assert (64, "maker/rule@1", "lathe") in plant.fired
    assert len(plant.fired) == len({twin for _, _, twin in plant.fired}) == 26


def test_after_a_cut_of_the_chain_the_schedule_is_built_again(plant: Plant) -> None:
    plant.adopt(SILENCE)
    plant.run_until(1)
    plant.create("pump")
    plant.run_until(2)
    plant.mirrored.writer.cut(plant.finder.height - 1)
    with pytest.raises(LedgerError, match="MIRROR_NOT_READY"):
        plant.finder.step(plant.now_us)
    plant.mirrored.writer.append([replace(plant.mirrored.blocks[-1], writes=None)])
    plant.mirrored.writer.replace_state(plant.finder.height, plant.chain.state.scan(b""))
    plant.run_until(100)
    assert plant.fired == [(61, "utility/rule@1", "pump")]


MIXED = {
    "quiet": "when silent(telemetry.t) && on for 70s then set on = false",
    "warm": "when telemetry.t > 5 for 45s then set on = true",
    "over": "when telemetry.t > related(feeds).telemetry.t then raise over",
    "both": "when silent(telemetry.t) && related(feeds).on for 50s then raise both",
    "late": "edition 2 when on && now > due then set on = false on each feeds",
}


def any_operation(chance: random.Random, now_us: int) -> op.Operation:
    twin, other = chance.sample("abc", 2)
    rule = f"utility/{chance.choice([*MIXED])}"
    sample = (Timestamp(now_us - chance.choice([0, 0, 30]) * SECOND_US), chance.randrange(10))
    return chance.choice(
        [
            *[op.record(twin, {"t": [sample]})] * 4,
            op.update_twin(twin, set={"on": chance.choice([True, True, False, "fails"])}),
            op.update_twin(twin, set={"due": Timestamp(now_us + chance.randrange(99) * SECOND_US)}),
            *(op.relate(twin, "feeds", other), op.unrelate(twin, "feeds", other)),
            *(op.accept_rule(rule, 1), op.accept_rule(rule, 1), op.disable_rule(rule)),
        ]
    )


@pytest.mark.parametrize("seed", seeds(0, 6))
def test_after_any_writes_the_ledger_has_nothing_due_that_the_mirror_does_not_know(
    plant: Plant, seed: int
) -> None:
    chance, chain = random.Random(seed), plant.chain
    plant.create(*"abc", on=True)
    plant.write(op.relate("a", "feeds", "b"), op.relate("b", "feeds", "c"))
    for name, body in MIXED.items():
        plant.adopt(body, name)
    for _ in range(50):
        lifetime_us = plant.now_us - chain.now_us + SECOND_US
        write = chain.sign(any_operation(chance, plant.now_us), expires_in_us=lifetime_us)
        plant.mirrored.append(write, time_us=plant.now_us)
        plant.run_until(plant.second + chance.randrange(1, 40) + 0.5)
        known = {(each.outlook.rule, each.twin_id) for each in plant.finder.schedule.due}
        others = {(f"utility/{name}", twin) for name in MIXED for twin in "abc"} - known
        triggers = [op.trigger_rule(*each) for each in sorted(others)]
        signed = chain.sign(*triggers, expires_in_us=plant.now_us - chain.now_us + SECOND_US)
        (result,) = judged(chain.execute(chain.payload(signed, time_us=plant.now_us)))
        assert result.outcome == "RULE_NOT_DUE", (plant.second, result.firings)
    assert set(plant.outcomes()) == {"COMMITTED"}


def test_a_contract_is_triggered_once_for_a_series_that_it_cannot_see(plant: Plant) -> None:
    plant.mirrored.upgrade(3)
    plant.now_us = plant.chain.now_us
    plant.create("a")
    plant.write(op.create_twin("b"), op.relate("a", "feeds", "b"))
    read = "related(feeds).telemetry.t"
    plant.adopt(f"ends only with maker require !has({read}) || {read} < 8")
    steps = [op.bind_series("b", ["t"], ["member:utility"]), op.erase_series("b", ["t"])]
    for count, each in enumerate(steps, 1):
        plant.run_until(plant.second + 20)
        plant.write(each)
        plant.run_until(plant.second + 20)
        assert plant.outcomes() == {"COMMITTED": count}


def test_from_protocol_3_on_a_silence_counts_from_the_time_of_the_latest_sample(plant):
    plant.create("pump")
    plant.adopt(SILENCE)
    plant.sample("pump")
    plant.run_until(40)
    plant.write(op.record("pump", {"t": [(Timestamp(plant.start_us + 10 * SECOND_US), 1.0)]}))
    plant.run_until(65)
    plant.mirrored.upgrade(3)
    plant.run_until(300)
    assert plant.fired == [(70, "utility/rule@1", "pump")]
    assert "RULE_NOT_DUE" not in plant.outcomes()


def test_a_command_that_is_owed_needs_one_trigger_after_a_recent_related_reading(plant):
    plant.mirrored.upgrade(3)
    plant.create("pump")
    plant.write(op.create_twin("tank"), op.relate("pump", "feeds", "tank"))
    plant.adopt("when related(feeds).telemetry.t > 0 then send stop within 5s")
    for second, delay in ((20, 900), (40, 900), (60, 0), (80, 0)):
        plant.run_until(second)
        plant.write(op.record("tank", {"t": [(Timestamp(plant.now_us - delay * SECOND_US), 1.0)]}))
    plant.run_until(300)
    assert [each[0] for each in plant.fired] == [20, 60]
    assert "RULE_NOT_DUE" not in plant.outcomes()

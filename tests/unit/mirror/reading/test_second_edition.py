"""Rules of the second edition in a mirror: whom they bind, what they wait for, why they fired."""

import pytest

from tests.support.execution.chain import MAKER, START_US, UTILITY, key_proof, signer
from tests.support.execution.protocol_2 import correcting
from tests.support.execution.ruling import adopted, definition
from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.open_alarms import open_count
from tests.support.mirror.story import refused
from tests.support.servers.postgres import empty_database
from tests.support.twins.build import model
from twinledger.client import operations as op
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import DAY_US, HOUR_US, MINUTE_US
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror import bindings
from twinledger.mirror.alarms import queries as alarms
from twinledger.mirror.approvals import queries as approvals
from twinledger.mirror.bindings import PendingFiring, RefusedPart
from twinledger.mirror.causes import queries as causes
from twinledger.mirror.database.checking import check
from twinledger.mirror.reading import chain
from twinledger.mirror.reading.view import View
from twinledger.v1.operation_pb2 import MigrateTwin, Operation

ADMIN, GUEST, CLERK = "utility/admin", "maker/guest", "utility/clerk"
OLD_US = START_US - DAY_US


class Plant(Mirrored):
    """A mirror under protocol 2. Each test has twins and rules of its own."""

    def adopt(self, name, body, scope=None):
        rule = definition(f"edition 2 {body}", name, scope or f'model "{name}"')
        self.run(*adopted(rule), *([] if scope else [op.create_twin(name, model=name)]))

    def record(self, twin_id, first_minute, *values):
        samples = [(at(minute), each) for minute, each in enumerate(values, first_minute)]
        self.run(op.record(twin_id, {"t": samples}))
        return samples

    def grant(self, twin_id, *paths):
        for path in paths:
            rule = op.rule(f"identity:{GUEST}", [Permission.READ], path=path)
            self.run(op.put_rule(twin_id, rule))

    def trigger(self, name, after_us=0):
        self.run(op.trigger_rule(f"utility/{name}", name), time_us=self.chain.now_us + after_us)

    def ask(self, question, *args, by=ADMIN, **kwargs):
        with self.database.reading(None) as connection:
            return question(View.open(connection, by, START_US), *args, **kwargs)

    def firings(self, name, **kwargs):
        return self.ask(causes.firings, rule=f"utility/{name}", **kwargs).items[::-1]

    def readings(self, name):
        return [
            ((it.time_us - OLD_US) // MINUTE_US, *((x.before, x.after) for x in it.inputs))
            for it in self.firings(name)
        ]


def at(minute):
    return OLD_US + minute * MINUTE_US


@pytest.fixture(
    scope="module", params=["sqlite", pytest.param("postgresql", marks=pytest.mark.full)]
)
def plant(request):
    with Plant(empty_database(request, request.param)) as plant:
        plant.upgrade()
        for name, admin in ((GUEST, MAKER), (CLERK, UTILITY)):
            key = signer(name).key.public_key
            admit = op.admit_identity(name, key, Role.OPERATOR, key_proof=key_proof(key, name))
            plant.run(admit, by=[admin])
        yield plant
        assert check(plant.database).findings == ()


def test_each_firing_of_a_batch_shows_its_own_sample_also_a_late_one(plant):
    plant.adopt("warm", "when telemetry.t > 8 then raise warm")
    plant.record("warm", 200, 1, 9, 10, 2, 12, 3)
    plant.record("warm", 0, 4, 20, 5)
    assert plant.readings("warm") == [(201, (1, 9)), (204, (2, 12)), (1, (4, 20))]


def test_a_failure_among_the_firings_of_a_batch_shows_its_sample_too(plant):
    plant.adopt("odd", "when telemetry.t > 8 then raise odd(1 / (telemetry.t - 10))")
    plant.record("odd", 0, 1, 9, 2, 10, 3)
    assert plant.readings("odd") == [(1, (1, 9)), (3, (2, 10))]
    assert [each.failed for each in plant.firings("odd")] == [False, True]


def test_a_dead_time_does_not_shift_firings_to_other_samples(plant):
    plant.adopt("rare", "when telemetry.t > before.telemetry.t at most once in 3m then raise up")
    plant.record("rare", 0, 1, 2, 3, 4, 5, 0)
    assert plant.readings("rare") == [(1, (1, 2)), (4, (4, 5))]


def test_a_firing_after_a_correction_shows_the_new_value(plant):
    plant.adopt("redo", "when telemetry.t > 8 then raise warm")
    samples = plant.record("redo", 0, 1, 2, 3)
    plant.run(*correcting("redo", "t", samples, SampleChange(at(1), 2, 20)))
    assert plant.readings("redo") == [(1, (20, 20))]


def test_a_deadline_shows_the_values_before_the_write_that_noticed_it(plant):
    plant.adopt("task", 'when state == "open" && now > due then raise overdue')
    due = Timestamp(plant.chain.now_us + HOUR_US)
    plant.run(op.update_twin("task", set={"state": "open", "due": due}))
    plant.run(op.update_twin("task", set={"state": "done"}), time_us=due.us + MINUTE_US)
    assert [each.after for each in plant.firings("task")[0].inputs] == [due, "open"]


def test_a_derived_value_shows_how_its_input_changed(plant):
    plant.adopt("step", "derive twice = 2 * count")
    for count in (3, 7):
        plant.run(op.update_twin("step", set={"count": count}))
    assert plant.readings("step")[-1][1:] == ((3, 7),)


def test_a_duration_shows_the_sample_that_held_at_its_end(plant):
    plant.adopt("long", "when telemetry.t > 8 for 150s then raise long")
    plant.record("long", 0, 1, 9, 10, 11, 2, 20, 21, 22)
    plant.record("long", 8, 3)
    assert plant.readings("long") == [(3, (10, 11)), (7, (22, 22))]


def test_a_silence_is_pending_until_a_trigger_that_only_admins_and_auditors_see(plant):
    plant.adopt("quiet", "when silent(telemetry.t) for 1h then raise offline")
    plant.run(op.create_twin("clock"), time_us=plant.chain.now_us + MINUTE_US)
    plant.record("quiet", 0, 7)
    written_us = plant.chain.now_us
    (bound,) = plant.ask(bindings.of_twin, "quiet", by=CLERK)
    assert bound.pending == PendingFiring(written_us, written_us + HOUR_US)
    plant.grant("quiet", "event")
    (hidden,) = plant.ask(bindings.of_twin, "quiet", by=GUEST)
    assert (hidden.pending, hidden.progress_hidden) == (None, True)
    plant.trigger("quiet", 2 * HOUR_US)
    assert plant.ask(bindings.of_twin, "quiet")[0].pending is None
    (firing,), (of_clerk,) = plant.firings("quiet"), plant.firings("quiet", by=CLERK)
    assert (firing.triggered, firing.authors, of_clerk.authors) == (True, (ADMIN,), ())
    assert (firing.time_us, firing.inputs[0].after) == (written_us + HOUR_US, 7)
    assert firing.condition == "silent(telemetry.t) for 1h"
    assert plant.firings("quiet", by=GUEST) == ()
    assert plant.ask(chain.transaction, firing.transaction_id).authors == (ADMIN,)
    with refused(Code.TRANSACTION_NOT_FOUND):
        plant.ask(chain.transaction, firing.transaction_id, by=CLERK)


def test_a_related_value_is_shown_as_it_was_and_only_to_its_readers(plant):
    plant.adopt("pipe", "when p > related(feeds).most then raise over")
    plant.run(op.create_twin("vat", set={"most": 5}), op.relate("pipe", "feeds", "vat"))
    plant.run(op.update_twin("pipe", set={"p": 6}))
    plant.run(op.update_twin("vat", set={"most": 9}), op.unrelate("pipe", "feeds", "vat"))
    (firing,) = plant.firings("pipe")
    assert [(each.key, each.after) for each in firing.inputs] == [
        *(("related/feeds/reported/most", 5), ("reported/p", 6))
    ]
    plant.grant("pipe", "")
    assert plant.firings("pipe", by=GUEST) == ()
    plant.grant("vat", "reported/most")
    assert plant.firings("pipe", by=GUEST)[0].inputs == firing.inputs


@pytest.mark.full
def test_a_fan_out_shows_its_progress_its_refusals_and_whom_a_correction_concerns(plant):
    plant.adopt("lot", "when telemetry.t > 8 then set defective = true on each includes")
    parts = [f"part-{number:03}" for number in range(300)]
    for some in (parts[:100], parts[100:200], parts[200:]):
        plant.run(*map(op.create_twin, some), *(op.relate("lot", "includes", it) for it in some))
    plant.run(op.retire_twin(parts[1]), op.retire_twin(parts[-1]))
    samples = plant.record("lot", 0, 1, 9, 10)
    begun = plant.ask(bindings.of_twin, "lot")[0].fan_out
    assert (begun.total, begun.failed, begun.finished) == (300, 1, False)
    plant.trigger("lot")
    ended = plant.ask(bindings.of_twin, "lot", by=CLERK)[0].fan_out
    assert (ended.done, ended.finished) == (298, True)
    assert ended.refused == tuple(RefusedPart(it, "TWIN_RETIRED") for it in (parts[1], parts[-1]))
    assert plant.rows("SELECT done, failed FROM fan_outs") == [(298, 2)]
    (own,), (part, _) = plant.firings("lot", only_own=True), plant.firings("lot", limit=2)
    assert (own.fans_out, own.time_us, own.inputs[0].after) == (True, at(1), 9)
    assert (part.related_id, part.time_us, part.inputs) == (parts[-2], at(1), ())
    plant.grant("lot", "telemetry", "relationship/includes")
    plant.grant(parts[1], "reported")
    assert [it.related_id for it in plant.firings("lot", by=GUEST)] == [None, parts[1]]
    assert plant.ask(bindings.of_twin, "lot", by=GUEST)[0].fan_out is None
    plant.run(*correcting("lot", "t", samples, SampleChange(at(1), 9, 2)))
    plant.record("lot", 5, 1, 9)
    query = "SELECT count(*), max(version) FROM v_affected_twins WHERE source_id = 'lot'"
    assert plant.rows(query) == [(298, 2)]
    assert [it.related_id for it in plant.firings("lot", corrected=True)] == [None]


def test_a_correction_flags_the_firings_that_the_sample_can_have_caused(plant):
    plant.adopt("fix", "when telemetry.t > 8 then raise warm")
    samples = plant.record("fix", 0, 9, 1, 10, 2, 10, 3)
    plant.run(*correcting("fix", "t", samples, SampleChange(at(2), 10, 4)))
    marks = [[each.was_read for each in it.corrected] for it in plant.firings("fix")]
    assert marks == [[], [True], [False]]
    plant.adopt("slow", "when telemetry.t > 8 for 10m then raise warm")
    samples = plant.record("slow", 0, 1, 9)
    plant.trigger("slow", HOUR_US)
    changes = (SampleChange(at(0), 1, 2), SampleChange(at(1), 9, 3))
    plant.run(*correcting("slow", "t", samples, *changes))
    (firing,) = plant.firings("slow", corrected=True)
    assert [(it.correction.old, it.was_read) for it in firing.corrected] == [(9, True)]


def test_a_rule_binds_subtypes_and_follows_a_sold_twin_whose_buyer_sees_it(plant):
    base, big, name = "dtmi:utility:Pack;1", "dtmi:utility:Big;1", "utility/terms@1"
    plant.run(op.register_model(model(base)), op.register_model(model(big, extends=[base])))
    later = "dtmi:utility:Big;2"
    plant.run(op.register_model(model(later, extends=[base])))
    rule = definition("follows the twin require true", "terms", f'model "{base}" and subtypes')
    plant.run(*adopted(rule), op.create_twin("pack", model=big))
    (bound,) = plant.ask(bindings.of_twin, "pack")
    assert (bound.rule.model, bound.rule.subtypes, bound.followed) == (base, True, False)
    sale = op.transfer_twin("pack", "maker", rules=[name])
    plant.run(op.ask_approval([sale], ["member:maker"], "sold"))
    (changes,) = plant.ask(approvals.get, 1, by="maker/admin").rule_changes
    assert (changes.following, changes.ending) == ((name,), ())
    plant.run(sale, by=[UTILITY, MAKER])
    plant.run(op.disable_rule("utility/terms"), op.add_rule(rule, 2))
    (bound,) = plant.ask(bindings.of_twin, "pack")
    assert (bound.followed, bound.rule.state, bound.rule.accepted_by) == (True, "active", ())
    assert plant.rows("SELECT * FROM followed_rules") == [("pack", "utility/terms", 1)]
    plant.run(Operation(migrate_twin=MigrateTwin(twin_id="pack", model=later)), by=[MAKER])
    (alarm,) = plant.ask(alarms.page, alarms.AlarmFilter(twin_id="pack")).items
    assert f"another model. The rule {name} still binds it" in alarm.explanation
    assert [each.notice for each in plant.firings("terms")] == ["rule-migrated"]
    assert plant.firings("terms", only_own=True) == ()
    end = op.end_rule("utility/terms", "pack")
    plant.run(op.ask_approval([end], ["member:utility"], "done"), by=[MAKER])
    assert [it.ending for it in plant.ask(approvals.get, 2).rule_changes] == [(name,)]
    plant.run(end, by=[MAKER])
    assert plant.ask(bindings.of_twin, "pack") == []


def test_late_samples_that_arrive_singly_show_the_one_that_fired(plant):
    plant.adopt("single", "when telemetry.t > 8 for 10m then raise warm")
    for minute, value in ((100, 5), (0, 11), (15, 12)):
        plant.record("single", minute, value)
    assert plant.readings("single") == [(10, (12, 12))]


def test_a_related_value_that_the_rule_could_not_read_is_not_shown(plant):
    plant.run(op.create_twin("crane", set={"most": 10}), by=[MAKER])
    rights = op.rule("member:utility", [Permission.READ, Permission.RELATE])
    plant.run(op.put_rule("crane", rights), by=[MAKER])
    plant.adopt("hook", "when telemetry.t > related(on).most then raise over")
    plant.run(op.relate("hook", "on", "crane"))
    plant.run(op.put_rule("crane", op.rule("member:utility", [Permission.RELATE])), by=[MAKER])
    for minute, value in enumerate((1, 5001, 5002)):
        plant.record("hook", minute, value)
    inputs = [[(x.known, x.after) for x in it.inputs] for it in plant.firings("hook")]
    unknown = (False, None)  # the last could also be a firing for 5001 that failed
    assert inputs == [[unknown, (True, 1)], [unknown, (True, 5001)], [unknown, unknown]]


def test_a_failure_after_another_rules_effect_shows_that_effect(plant):
    plant.adopt("valve", "when shut > 0 then raise closed")
    plant.adopt("boiler", "when telemetry.t > 8 then set shut = 2 on feeds")
    plant.run(op.relate("boiler", "feeds", "valve"), op.update_twin("valve", set={"shut": 0}))
    plant.record("boiler", 0, 9)
    (failure,) = plant.firings("valve")
    assert (failure.failed, failure.triggered) == (True, False)
    assert [(each.before, each.after) for each in failure.inputs] == [(0, 2)]


def test_a_duration_that_fails_on_a_correction_shows_the_new_value(plant):
    plant.adopt("doubt", "when telemetry.t > 8 for 10m then raise warm")
    samples = plant.record("doubt", 0, 1, 2, 3)
    plant.run(*correcting("doubt", "t", samples, SampleChange(at(1), 2, 20)))
    assert plant.readings("doubt") == [(1, (20, 20))]


def test_a_firing_that_only_sends_what_old_samples_left_out_shows_the_fresh_sample(tmp_path):
    with Plant(tmp_path / "mirror.sqlite") as plant:
        plant.upgrade(3)
        plant.adopt("owed", "when telemetry.t > 8 then raise warm send stop within 5m")
        plant.record("owed", 0, 1, 9)
        plant.run(op.record("owed", {"t": [(plant.chain.now_us, 12)]}))
        assert [each[1] for each in plant.readings("owed")] == [(1, 9), (9, 12)]
        plant.adopt("far", "when related(feeds).telemetry.t > 8 then send stop within 5m")
        plant.run(op.create_twin("tank"), op.relate("far", "feeds", "tank"))
        for sample in ((at(0), 9), (plant.chain.now_us, 12)):
            plant.run(op.record("tank", {"t": [sample]}))
            plant.trigger("far", MINUTE_US)
        assert [each[1] for each in plant.readings("far")] == [(9, 9), (12, 12)]


def test_a_reader_of_one_path_learns_only_what_that_path_says(plant):
    plant.adopt("hoist", "follows the twin when telemetry.t > 8 then raise hot set x = 1 on holds")
    plant.run(op.create_twin("secret"), op.relate("hoist", "holds", "secret"))
    plant.record("hoist", 0, 9)
    plant.run(op.unrelate("hoist", "holds", "secret"))
    where = alarms.AlarmFilter(rule="utility/hoist")

    def learnt():
        firings = plant.firings("hoist", by=GUEST)
        listed = plant.ask(alarms.page, where, by=GUEST).items
        groups = plant.ask(alarms.groups, where, by=GUEST).items
        assert [each.newest for each in groups] == [*listed]
        assert plant.ask(open_count, by=GUEST) == (others + len(listed), False)
        assert "secret" not in repr((firings, listed))
        return [each.notice for each in firings], [each.name for each in listed]

    others, _ = plant.ask(open_count, by=GUEST)
    assert learnt() == ([], [])
    with refused(Code.TWIN_NOT_FOUND):
        plant.ask(bindings.of_twin, "hoist", by=GUEST)
    plant.grant("hoist", "event/hot")
    assert learnt() == ([], ["hot"])
    plant.grant("hoist", "telemetry/t")
    assert learnt() == ([None], ["hot"])
    plant.grant("hoist", "event/rule-unrelated")
    assert learnt() == ([None, "rule-unrelated"], ["rule-unrelated", "hot"])


@pytest.mark.slow
def test_a_derive_that_a_later_one_overwrites_shows_no_value_derived_since(plant):
    plant.adopt("dup-a", "follows the twin derive y = x + z")
    for name, body in (("dup-b", "derive z = 5 * x"), ("dup-c", "derive y = 0")):
        plant.adopt(name, body, 'model "dup-a"')
    plant.run(op.update_twin("dup-a", set={"x": 2, "z": 1}))
    failure = plant.firings("dup-a", failed=True)[-1]
    assert [(each.known, each.after) for each in failure.inputs][1] == (False, None)

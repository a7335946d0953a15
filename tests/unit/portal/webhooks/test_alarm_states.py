"""Alarms as people see them reach programs and people: each once, and none from old history."""

import asyncio
import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import asdict

import pytest

from tests.support.cli.commands import answer
from tests.support.execution.chain import signer
from tests.support.execution.ruling import MODEL
from tests.support.mirror.episodes import WARM, Watched, at
from tests.support.mirror.people import Mailbox
from tests.support.mirror.receiving import Receiving, write_webhooks
from tests.support.mirror.rig import restricted
from twinledger.client import operations as op
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Effect
from twinledger.mirror.database import episode_schema
from twinledger.mirror.episodes import roster
from twinledger.mirror.following.progress import Phase, Progress
from twinledger.portal.webhooks import alarm_states, cursors, messenger, notes, services
from twinledger.portal.webhooks.delivery import Courier
from twinledger.portal.webhooks.messenger import Messenger
from twinledger.portal.webhooks.runner import Surroundings
from twinledger.portal.webhooks.settings import read_hooks

pytestmark = pytest.mark.slow
SPELL = [(0, 5.0), (5, 9.0), (10, 12.25), (20, 9.0), (25, 5.0)]


class Plant:
    """The twin `box` under the rule `warm`, with a receiver and a mailbox."""

    def __init__(self, stack, folder, *, is_private=False):
        self._stack, self.folder, self.clock_s = stack, folder, 0.0
        self.box = Watched(folder / "mirror.sqlite", folder, is_private=is_private)
        stack.callback(self.box.close)
        self.receiver, self.mailbox = map(stack.enter_context, (Receiving(), Mailbox()))
        self._runner = stack.enter_context(asyncio.Runner())
        self._mirror = Surroundings(
            *(self.box.database, self.box.chain.genesis.chain_id, self._progress),
            *(self.box.kept.now_us, folder / "webhooks"),
            stack.enter_context(ThreadPoolExecutor(1)),
            clock_s=lambda: self.clock_s,
            url="https://ledger.example",
            member="utility",
            lake=self.box.kept.lake,
        )
        self.hooks = {}
        self.box.adopt()

    def _progress(self):
        height = self.box.chain.newest.header.height
        return Progress(Phase.FOLLOWING, height, height, height, caught_up=True)

    def start(self, **entry):
        """Starts, or starts again, the webhook `erp` for JSON and `ann` for mail."""
        entry = {"events": ["alarm_states"]} | entry
        message = {"name": "ann", "form": "message", "url": self.mailbox.url, "secret_file": None}
        entries = {"url": self.receiver.url} | entry, message | entry
        self.stop()
        for name, hook in read_hooks(write_webhooks(self.folder / "hooks.toml", *entries)).items():
            runner = Courier if name == "erp" else Messenger
            self.hooks[name] = runner(hook, self._mirror, self.box.chain.newest.header.time_us)
        self._stack.callback(self.stop)
        self.deliver()

    def stop(self):
        while self.hooks:
            self._runner.run(self.hooks.popitem()[1].aclose())

    def step(self, name):
        return self._runner.run(self.hooks[name].step())

    def deliver(self):
        """Delivers until both wait for news, or have failed a few times."""
        for name in self.hooks:
            for _ in range(12):
                if (pause_s := self.step(name)) is None:
                    break
                self.clock_s += pause_s

    def news(self, after_minutes=0):
        """Returns the types and the subjects that have come since the last call."""
        self.box.settle(after_minutes)
        self.deliver()
        self.events = [it.event for it in self.receiver.accepted]
        self.mails = [*self.mailbox.mails]
        self.receiver.accepted.clear()
        self.mailbox.mails.clear()
        types = [it["type"].removeprefix("alarm_state.") for it in self.events]
        return types, [it["Subject"] for it in self.mails]

    def close(self, name="warm"):
        with self.box.view() as view:
            version = view.twin("box").version
        self.box.run(op.close_alarm("box", name, version, "seen"))

    def warm_up(self, count):
        twin_ids = [f"box-{it}" for it in range(count)]
        self.box.run(*(op.create_twin(it, model=MODEL) for it in twin_ids))
        for each in twin_ids:
            self.box.send(SPELL, twin_id=each)

    def rebuild(self):
        def empty(store):
            for table in episode_schema.metadata.tables.values():
                store.execute(table.delete())

        self.box.writer.store_episodes(empty)
        self.box.restart()


@pytest.fixture(autouse=True)
def _sending_in_this_process(monkeypatch):
    async def send(hook, note, recipients):
        return services.send(hook.url, recipients, **asdict(note))

    monkeypatch.setattr(notes, "send", send)


@pytest.fixture
def plant(tmp_path):
    with ExitStack() as stack:
        yield Plant(stack, tmp_path)


@pytest.fixture
def ward(tmp_path):
    with ExitStack() as stack:
        yield Plant(stack, tmp_path, is_private=True)


def test_an_alarm_opens_is_closed_returns_and_ends(plant):
    plant.start()
    plant.box.send(SPELL[:-1])
    assert plant.news() == (["opened"], ["Alarm on box: warm"])
    sentence, _, link = plant.mails[0].get_content().splitlines()
    assert sentence.startswith("Alarm on box: warm since ")
    assert "peak 12.25" in sentence
    assert link == "https://ledger.example/alarms?twin=box"
    alarm_id = plant.events[0]["data"]["alarm_id"]
    plant.close()
    assert plant.news() == (["closed"], [])
    plant.box.send([(30, 30.0)])
    assert plant.news() == (["returned"], ["Alarm again on box: warm"])
    plant.start()
    plant.box.send([(40, 5.0)])
    assert plant.news() == (["changed"], [])
    assert [plant.events[0]["data"][it] for it in ("alarm_id", "holds")] == [alarm_id, False]


def test_an_alarm_that_late_readings_refute_is_taken_back_if_anybody_has_heard_of_it(plant):
    plant.start()
    plant.box.send([(0, 9.0), (12, 9.0), (13, 5.0)])
    assert plant.news() == (["opened"], ["Alarm on box: warm"])
    plant.start()
    plant.box.send([(6, 5.0)])
    assert plant.news() == (["unfounded"], ["Alarm taken back on box: warm"])
    plant.box.send([(100, 9.0), (112, 9.0), (113, 5.0)])
    plant.box.settle()
    plant.box.send([(106, 5.0)])
    assert plant.news() == (["opened", "unfounded"], [])


@pytest.mark.parametrize("is_seen_first", [True, False])
def test_people_hear_of_a_protected_alarm_that_a_late_reading_refutes(plant, is_seen_first):
    plant.box.adopt(f"ends only with utility protects alarms {WARM}", version=2)
    plant.start()
    plant.box.send([(0, 9.0), (12, 9.0), (13, 5.0)])
    if is_seen_first:
        plant.box.settle()
    plant.box.send([(6, 5.0)])
    assert plant.news()[1] == ["Alarm on box: warm"]


def test_a_devices_alarm_comes_from_the_chain_and_a_rules_comes_only_once(plant):
    plant.start()
    plant.box.run(op.raise_event("box", "door"))
    assert plant.news() == (["alarm.raised"], ["Alarm on box: door"])
    plant.warm_up(1)
    plant.deliver()  # the mirror has not yet seen that the new twin has a rule
    assert plant.news() == (["opened"], ["Alarm on box-0: warm"])
    assert plant.events[0]["data"]["firings"] == 1
    plant.close("door")
    assert plant.news() == (["alarm.closed"], [])


def test_a_recall_is_told_when_it_skips_a_part(plant):
    plant.box.adopt("when recalled then set defective = true on each includes", name="recall")
    for part in ("good", "worn"):
        plant.box.run(op.create_twin(part), op.relate("box", "includes", part))
    plant.box.run(op.retire_twin("worn"))
    plant.start()
    plant.box.run(op.update_twin("box", set={"recalled": True}))
    assert plant.news()[1] == ["Alarm on box: rule-failed"]
    assert "has skipped related twins" in plant.mails[0].get_content()


def test_a_rules_event_that_gets_no_state_is_told_after_a_wait(plant, monkeypatch):
    monkeypatch.setattr(roster, "TRACKS_MAX", 0)
    plant.start()
    plant.box.send(SPELL)
    for _ in range(3):
        plant.box.keepers.step(plant.box.keepers.both[0], plant.box.kept.now_us())
    plant.deliver()
    assert plant.receiver.types == []
    plant.box.kept.catch_up(2 * MINUTE_US)
    plant.deliver()
    assert plant.receiver.types == ["alarm.raised"]
    assert plant.mailbox.subjects == ["Alarm on box: warm"]


def test_a_webhook_for_alarms_hears_once_of_each_opening_and_closing(plant):
    plant.start(events=["alarms"])
    plant.box.send(SPELL[:-1])
    assert plant.news()[0] == ["alarm.raised"]
    plant.close()
    assert plant.news()[0] == ["alarm.closed"]
    plant.box.send([(30, 30.0)])
    assert plant.news()[0] == ["alarm.raised"]
    assert plant.events[0]["data"]["returned"]
    plant.box.send([(40, 5.0)])
    plant.box.run(op.raise_event("box", "door"))
    assert plant.news()[0] == ["alarm.raised"]
    assert plant.events[0]["data"]["name"] == "door"
    assert len(plant.receiver.first_copies()) == 4


def test_a_webhook_for_alarms_hears_of_a_missed_alarm_and_not_again_when_the_rule_fires(plant):
    plant.start(events=["alarms"])
    plant.box.send([(0, 9.0), (6, 9.0), (7, None), (8, 9.0), (14, 9.0), (15, None)])
    assert plant.news()[0] == ["alarm.raised"]
    assert plant.events[0]["data"]["verdict"] == "missed"
    plant.box.send([(16, 9.0), (30, 9.0)])
    assert plant.news()[0] == []
    assert [row.firings for row in plant.box.alarms()] == [1]


def test_a_webhook_for_alarms_hears_of_one_that_was_closed_before_the_mirror_checked_it(plant):
    plant.start(events=["alarms"])
    plant.box.send(SPELL)
    plant.close()
    assert plant.news()[0] == ["alarm.raised", "alarm.closed"]


@pytest.mark.parametrize(
    ("identity", "types"), [("utility/admin", ["alarm.raised"]), ("maker/admin", [])]
)
def test_a_webhook_for_alarms_hears_of_a_private_one_if_it_is_a_reader(ward, identity, types):
    ward.start(events=["alarms"], identity=identity)
    ward.box.send(SPELL)
    assert ward.news()[0] == types
    (row,), text = ward.box.alarms(), json.dumps(ward.events)
    assert [it for it in ("12.25", row.alarm_id) if it in text] == []
    assert ward.hooks["erp"].report.problem is None


def test_an_alarm_that_comes_again_after_a_rebuild_has_the_same_id(plant):
    plant.start(events=["alarms"])
    plant.box.send(SPELL)
    plant.news()
    height = plant.box.alarms()[0].height
    plant.stop()
    plant.rebuild()
    plant.box.settle(60)
    plant.start(events=["alarms"], after=height - 1)
    assert (len(plant.receiver.posted), len(plant.receiver.first_copies())) == (2, 1)


def test_with_both_kinds_each_event_of_a_rule_comes_too(plant):
    plant.start(events=["alarms", "alarm_states"])
    plant.box.send(SPELL)
    assert plant.news()[0] == ["opened", "alarm.raised"]


def test_a_position_and_an_entry_of_format_2_go_on_for_alarms(plant):
    file = plant.folder / "webhooks" / "erp.json"
    plant.start(events=["alarms", "alarm_states"])
    plant.receiver.decide = lambda it: 422 if it.event["data"].get("rule") else 204
    plant.box.send(SPELL)
    plant.box.run(op.raise_event("box", "door"))
    plant.news()
    plant.stop()
    stored = json.loads(file.read_text())
    (entry,) = [it for it in stored["set_aside"] if it["alarm_id"] is None]
    entry["span"]["debt"]["selection"]["events"] = ["alarms"]
    for key in ("held_height", "skips_through", "deferrals"):
        del stored[key]
    file.write_text(json.dumps(stored | {"set_aside": [entry], "marks": [], "format": 2}))
    plant.receiver.decide = lambda _: 204
    plant.warm_up(1)
    answer("mirror", "webhook", "resend", "erp", "--dir", plant.folder)
    plant.start(events=["alarms"])
    assert plant.news()[0] == ["alarm.raised"] * 2
    assert [it["data"]["twin"] for it in plant.events] == ["box", "box-0"]


def lose_an_alarm(site):
    """Has utility/erp lose its right to an alarm that its webhooks have yet to send."""
    key = signer("utility/erp").key.public_key
    site.box.run(op.admit_identity("utility/erp", key, Role.OPERATOR))
    site.start(identity="utility/erp")
    site.box.send(SPELL)
    site.box.settle()
    site.box.run(*restricted("box", "erp"))
    assert site.news() == ([], [])
    for hook in site.hooks.values():
        assert "may no longer read" in hook.report.problem


def restore_the_right(site):
    site.box.run(op.delete_rule("box", "identity:utility/erp", effect=Effect.REVOKE))


@pytest.mark.parametrize("fixture", ["plant", "ward"])
def test_a_lost_right_stops_states_and_messages_until_it_returns(request, fixture):
    lose_an_alarm(site := request.getfixturevalue(fixture))
    restore_the_right(site)
    assert site.news() == (["opened"], ["Alarm on box: warm"])
    assert [it.report.problem for it in site.hooks.values()] == [None, None]


def test_resuming_lists_a_lost_state_and_tells_the_receiver_nothing_of_it(ward):
    lose_an_alarm(ward)
    for name in ward.hooks:
        answer("mirror", "webhook", "resume", name, "--dir", ward.folder)
    assert ward.news() == ([], [])
    assert [it.report.problem for it in ward.hooks.values()] == [None, None]
    ward.stop()
    (entry,) = answer("mirror", "webhook", "list", "--dir", ward.folder)
    assert (entry["type"], entry["reason"]) == ("alarm_state.opened", "no longer readable")
    restore_the_right(ward)
    answer("mirror", "webhook", "resend", "erp", "--dir", ward.folder)
    ward.start(identity="utility/erp")
    assert ward.news() == (["opened"], [])


def test_an_alarm_from_after_the_loss_of_a_right_stops_nothing(plant):
    key = signer("utility/erp").key.public_key
    plant.box.run(op.admit_identity("utility/erp", key, Role.OPERATOR))
    plant.start(identity="utility/erp")
    plant.box.run(*restricted("box", "erp"))
    plant.box.send(SPELL)
    assert plant.news() == ([], [])
    assert [it.report.problem for it in plant.hooks.values()] == [None, None]


def test_history_is_no_news_when_it_is_first_checked_or_checked_anew(plant):
    plant.box.send(SPELL)
    plant.start()
    plant.warm_up(1)
    assert plant.news(60) == (["opened"], ["Alarm on box-0: warm"])
    assert len(plant.box.alarms()) == 2
    plant.stop()
    plant.rebuild()
    plant.box.send([(minutes + 100, heat) for minutes, heat in SPELL])
    plant.box.settle(60)
    plant.start()
    assert plant.news() == (["opened"], ["Alarm on box: warm"])
    plant.start(after=0)
    assert plant.news() == (["opened"] * 3, ["3 new alarms on 2 twins"])


def test_no_opening_is_lost_among_changes_in_small_pages(plant, monkeypatch):
    monkeypatch.setattr(alarm_states, "CHANGES_EXAMINED", 2)
    plant.start()
    plant.box.send(SPELL)
    plant.box.settle()
    plant.warm_up(3)
    plant.box.settle()
    plant.close()
    assert plant.news() == (["opened"] * 4 + ["closed"], ["4 new alarms on 4 twins"])
    assert " on box, box-" in plant.mails[0].get_content()


def test_a_storm_is_one_message_and_the_next_has_to_wait(plant, monkeypatch):
    monkeypatch.setattr(messenger, "ALARMS_MAX", 4)
    monkeypatch.setattr(messenger, "_EVENTS_AT_ONCE", 2)
    plant.start()
    for count in (1, 2, 6):
        for _ in range(count):
            plant.box.run(op.raise_event("box", "door"))
        assert plant.step("ann") == messenger.QUIET_S
    assert plant.step("ann") == 0
    plant.box.run(op.raise_event("box", "fire"))
    assert plant.step("ann") == messenger.REST_S_MIN
    assert plant.news()[1] == ["At least 5 new alarms on 1 twin", "Alarm on box: fire"]


def test_a_message_is_tried_again_but_not_for_one_refused_recipient(plant):
    plant.mailbox.url += ",nobody@example.com"
    plant.start()
    plant.mailbox.answer = "451 sesame"
    plant.box.send(SPELL)
    assert plant.news()[1] == []
    assert plant.hooks["ann"].report.failures > 1
    plant.start()
    plant.mailbox.answer = None
    assert plant.news()[1] == ["Alarm on box: warm"]
    problem = plant.hooks["ann"].report.problem
    assert problem.endswith("refused a recipient with 550; only the others got a message")


def test_a_deferred_mail_goes_again_only_to_its_recipient_also_after_a_restart(plant):
    def mails():
        plant.news()
        return [(it["To"].partition("@")[0], it["Subject"]) for it in plant.mails]

    plant.mailbox.url += ",Night@example.com,nobody@example.com"
    plant.mailbox.deferred.add("Night@example.com")
    plant.start()
    plant.box.send(SPELL)
    assert mails() == [("ann", "Alarm on box: warm")]
    assert "refused a recipient" in plant.hooks["ann"].report.problem
    plant.box.run(op.raise_event("box", "door"))
    assert mails() == [("ann", "Alarm on box: door")]
    plant.stop()
    plant.mailbox.deferred.clear()
    plant.start()
    assert mails() == [("Night", "2 new alarms on box")]
    plant.clock_s += messenger.REST_S_MAX
    assert mails() == []
    plant.stop()
    assert cursors.load(plant.folder / "webhooks" / "ann.json").deferrals == ()
    plant.start()
    plant.box.run(op.raise_event("box", "fire"))
    assert mails() == [("ann", "Alarm on box: fire"), ("Night", "Alarm on box: fire")]


def test_a_refused_state_is_set_aside_and_sent_again_as_it_is_then(plant):
    plant.start()
    plant.receiver.decide = lambda it: 422 if it.event["type"].endswith("opened") else 204
    plant.box.send(SPELL)
    assert plant.news()[0] == []
    plant.close()
    assert plant.news()[0] == ["closed"]
    plant.start()
    (entry,) = answer("mirror", "webhook", "list", "--dir", plant.folder)
    assert (entry["type"], entry["twin"]) == ("alarm_state.opened", "box")
    plant.receiver.decide = lambda _: 204
    answer("mirror", "webhook", "resend", "erp", "--dir", plant.folder)
    assert plant.news()[0] == ["opened"]
    assert (plant.events[0]["data"]["state"], plant.hooks["erp"].report.set_aside) == ("closed", 0)


@pytest.mark.parametrize("entry", [{"identity": "maker/meter"}, {"prefix": "pump"}])
def test_rights_and_filters_apply(plant, entry):
    key = signer("maker/meter").key.public_key
    plant.box.run(op.admit_identity("maker/meter", key, Role.DEVICE), by=[signer("maker/admin")])
    plant.start(**entry)
    plant.box.send(SPELL)
    assert plant.news() == ([], [])
    assert [it.report.problem for it in plant.hooks.values()] == [None, None]


def test_a_private_alarm_leaves_without_figures_unless_the_operator_says_so(ward):
    ward.start()
    ward.box.send(SPELL[:-1])
    assert ward.news() == (["opened"], ["Alarm on box: warm"])
    (row,), text = ward.box.alarms(), json.dumps(ward.events) + ward.mails[0].get_content()
    secrets = ("12.25", "minutes", row.alarm_id, row.held_us, *(at(it) for it in range(0, 25, 5)))
    assert [it for it in secrets if str(it) in text] == []
    ward.box.send(SPELL[-1:])
    assert ward.news() == ([], [])
    ward.start(private_values=True)
    ward.box.change(10, 12.25, 11.5)
    assert ward.news() == (["changed"], [])
    data = ward.events[0]["data"]
    assert (data["episode"]["peak"], data["correction"]["before"]["peak"]) == (11.5, 12.25)
    ward.box.send([(minutes + 100, heat) for minutes, heat in SPELL])
    ward.news()
    assert "peak 12.25" in ward.mails[0].get_content()


def test_a_private_alarm_is_only_for_its_readers(ward):
    ward.start(identity="maker/admin", private_values=True)
    ward.box.send(SPELL)
    assert ward.news() == ([], [])
    assert [it.report.problem for it in ward.hooks.values()] == [None, None]

"""Seeded walks through a receiver's faults and a mirror's kills, against docs/webhooks.md."""

import json
import random
from collections import Counter
from itertools import combinations

import pytest

from tests.support.lengths import seeds
from twinledger.client import operations as op
from twinledger.portal.webhooks import cursors

TWINS = ("pump", "tank")
BYTES_MAX = 3_000
BURSTS = 4


class Walk:
    """Writes, faults and deliveries in a random order, and a receiver that skips known ids.

    Attributes:
        written: Each update and alarm, as its event's type, its twin and its version.
        unwelcome: Those that the receiver may refuse for their content or size.
        processed: Those that it has processed, in that order.
        broken_for: So many more requests are refused, whatever they hold.
        file_at_kill: The cursor's file during the request in which the mirror was killed.
    """

    def __init__(self, scene, seed, faults):
        self.scene, self.chance, self.faults = scene, random.Random(seed), {*faults}
        self.written, self.unwelcome, self.processed, self.known = [], set(), [], set()
        self.versions, self.heights = Counter(TWINS), {}
        self.broken_for, self.is_picky = 0, True
        self.file, self.file_at_kill = scene.folder / "webhooks" / "erp.json", None
        scene.create(*TWINS)
        scene.receiver.decide = self.answer
        self.courier = scene.courier()
        scene.deliver(self.courier)

    def happens(self, fault, share):
        return fault in self.faults and self.chance.random() < share

    def answer(self, posted):
        if self.file_at_kill:  # a dead mirror would not have sent this
            return 503
        if self.happens("kills", 0.03 if self.broken_for else 0.2):
            self.file_at_kill = self.file.read_bytes()
        if self.is_picky and int(posted.headers["content-length"]) > BYTES_MAX:
            return 413
        if self.broken_for or (self.is_picky and "poison" in json.dumps(posted.event)):
            self.broken_for = max(self.broken_for - 1, 0)
            return 400
        kind, data = posted.event["type"], posted.event["data"]
        if posted.id not in self.known and kind != "too_large":
            self.known.add(posted.id)
            parts = data.get("updates", [data])
            self.processed += [(kind, each["twin"], each["version"]) for each in parts]
        return 504 if self.happens("timeouts", 0.15) else 204

    def next_update(self, twin):
        self.versions[twin] += 1
        self.heights[twin, self.versions[twin]] = self.scene.height + 1
        self.written.append(("twins.updated", twin, self.versions[twin]))
        return self.written[-1]

    def raise_alarm(self):
        _, twin, version = self.next_update(self.chance.choice(TWINS))
        self.written.append(("alarm.raised", twin, version))
        self.scene.run(op.raise_event(twin, "leak"))

    def update(self):
        note = "x" * self.chance.choice([900, 900, 3_000]) if self.happens("sizes", 0.4) else "ok"
        note = "poison" if self.happens("poison", 0.15) else note
        twins = self.chance.choices(TWINS, k=self.chance.randint(1, 3))
        updates = [self.next_update(each) for each in twins]
        if note == "poison" or len(note) >= BYTES_MAX:
            self.unwelcome.update(updates)
        self.scene.run(*(op.update_twin(each, set={"note": note}) for each in twins))

    def burst(self):
        """Writes and delivers a few events."""
        for _ in range(self.chance.randint(2, 4)):
            self.chance.choice([self.update, self.update, self.raise_alarm])()
        if self.happens("outages", 0.8):  # after an odd number, an offer is next
            self.broken_for = self.chance.choice([3, 4, 5, 7, 11])
        for _ in range(20):
            self.step()
            if self.courier.report.lag == 0:
                self.scene.stop(self.courier)  # it stores the position, as a pause would
                assert self.stale() == []
                return

    def step(self):
        if not self.broken_for and self.happens("outages", 0.1):
            self.broken_for = 3
        self.scene.clock_s += 2
        self.scene.runner.run(self.courier.step())
        if self.file_at_kill or self.happens("kills", 0.05):
            self.restart(self.file_at_kill or self.file.read_bytes())
        elif self.happens("kills", 0.05):
            self.restart()

    def restart(self, file_at_kill=None):
        self.scene.stop(self.courier)
        if file_at_kill:
            self.file.write_bytes(file_at_kill)
        self.courier, self.file_at_kill = self.scene.courier(), None

    def run(self):
        """Ends with an alarm, and a receiver that refuses only what is unwelcome."""
        for _ in range(BURSTS):
            self.burst()
        self.faults, self.broken_for = set(), 0
        self.raise_alarm()
        assert self.scene.insist(self.courier, rounds=60) is None, "the webhook is stuck"
        self.scene.stop(self.courier)

    def resend(self):
        self.is_picky, has_entries = False, self.courier.report.set_aside
        self.restart()
        if has_entries:
            self.scene.command("resend", "erp")
        self.scene.deliver(self.courier)

    def stale(self):
        """Returns what has passed others of its type, and neither came again nor is listed."""
        listed = {each.through.height for each in cursors.load(self.file).set_aside}
        last_at = {each: at for at, each in enumerate(self.processed)}
        pairs = combinations((each for each in self.written if each in last_at), 2)
        early = (new for old, new in pairs if old[0] == new[0] and last_at[new] < last_at[old])
        return [each for each in early if self.heights[each[1:]] not in listed]

    def needless_repeats(self):
        """Returns what was processed again although nothing older of its type came between."""
        repeats, seen_at = [], {}
        for at, each in enumerate(self.processed):
            older = {it for it in self.written[: self.written.index(each)] if it[0] == each[0]}
            if each in seen_at and older.isdisjoint(self.processed[seen_at[each] : at]):
                repeats.append(each)
            seen_at[each] = at
        return repeats


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(1, 20))
@pytest.mark.parametrize(
    "faults",
    ["poison sizes kills timeouts", "poison sizes outages", "poison sizes outages kills timeouts"],
)
def test_no_event_vanishes_and_no_receiver_ends_on_a_stale_value(scene, faults, seed):
    walk = Walk(scene, seed, faults.split())
    walk.run()
    assert walk.processed[-1] == walk.written[-1], "the last alarm is missing"
    assert walk.stale() == []
    if "outages" not in faults:
        assert {*walk.processed} == {*walk.written} - walk.unwelcome
    if "kills" not in faults:
        assert walk.needless_repeats() == []
    walk.resend()
    assert ({*walk.processed}, walk.courier.report.set_aside) == ({*walk.written}, 0)


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(1, 20))
def test_a_receiver_that_refuses_nothing_processes_each_event_once_and_in_order(scene, seed):
    walk = Walk(scene, seed, ["kills", "timeouts"])
    walk.run()
    assert walk.processed == walk.written

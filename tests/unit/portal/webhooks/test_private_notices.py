"""A reader's webhook hears of private samples, and gets no value."""

from tests.support.execution.chain import START_US
from tests.support.execution.protocol_3 import US, slots
from tests.support.mirror.lake import Files
from twinledger.client import operations as op


def test_only_a_reader_s_webhook_for_the_twin_gets_a_notice(scene):
    scene.mirrored.upgrade(3)
    scene.create("pump", "tank", "vat")
    scene.run(*(op.bind_series(each, ["a"], [US]) for each in ("pump", "tank", "vat")))
    pump, tank = (max(slots(scene.chain, each, series="a")) for each in ("pump", "tank"))
    files, height, sample = Files(scene.mirrored), scene.height, [(START_US, 77.125)]
    files.record({pump: sample})
    files.record({pump: sample, tank: sample})

    def told(name, **entry):
        before = len(scene.receiver.posted)
        scene.deliver(scene.courier(name=name, after=height, **entry))
        events = [each.event for each in scene.receiver.posted[before:]]
        assert {each["type"] for each in events} <= {"twins.private_samples"}
        assert "77.125" not in str(events)
        return [each["data"]["twin"] for each in events]

    assert told("all") == ["pump", None]
    assert told("tank", twins=["tank"]) == [None]
    assert told("vat", twins=["vat"]) == []
    assert told("other", identity="maker/admin") == told("alarms", events=["alarms"]) == []

"""Go and TypeScript hand twins over, and show a receiver their condition before it accepts."""

import itertools
from contextlib import ExitStack
from functools import cache, partial
from types import SimpleNamespace

import pytest

from tests.integration.clients.site import fails
from twinledger import testing
from twinledger.client import Permission, Timestamp
from twinledger.client import operations as op

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")

CONTRACT = """rule {0} for twin "{0}" follows the twin ends only with maker, polar
writes without a grant when telemetry.t > 8 then set quality = "bad"
"""
HOUR_US = 3_600_000_000
_numbers = itertools.count(1)


@pytest.fixture(scope="module")
def net():
    with testing.TestLedger(["maker", "polar"], protocol=3) as made:
        made.admit("maker/dock")
        made.admit("polar/driver")
        yield made


@pytest.fixture(scope="module", params=["go", "typescript"])
def connected(request, net, driver_of, tmp_path_factory):
    folder = tmp_path_factory.mktemp("keys")
    with ExitStack() as stack:

        @cache
        def connect(name: str):
            net.identity(name).save(key := folder / name.replace("/", "."))
            opened = driver_of(request.param).connect(net.profile_file(name), key)
            return SimpleNamespace(call=partial(in_step, net, stack.enter_context(opened)))

        yield connect


def in_step(net, client, call: str, **arguments):
    """Makes a call, and lets the other member's node and clients catch up with it."""
    result = client.call(call, **arguments)
    for name in ("maker/admin", "polar/admin"):
        net.client(name).linearize()
    return result


@pytest.fixture
def dock(connected):
    return connected("maker/dock")


@pytest.fixture
def carrier(connected):
    return connected("polar/driver")


def new_twin(net, *parts: str) -> str:
    name = f"box-{next(_numbers)}"
    relations = (op.relate(name, "contains", each) for each in parts)
    net.client().submit(op.create_twin(name), *relations, certified=True)
    return name


def test_a_box_goes_to_a_carrier_with_its_time_note_and_reservation(net, dock, carrier, connected):
    box, pickup = new_twin(net), Timestamp(net.client().now_us - 4 * HOUR_US)
    number = dock.call("hand_over", twin=box, receiver="polar", observed_at=pickup, note="dock 3")
    with fails("HAND_OVER_PENDING"):
        dock.call("hand_over", twin=box, receiver="polar")
    assert [number, True] in carrier.call("waiting")
    assert carrier.call("approval", number=number) == {
        "status": "open",
        "asker": "maker/dock",
        "reason": "dock 3",
        "alarm_height": 0,
        "parties": ["member:polar"],
        "conditions": [[box, [], False, []]],
    }
    assert dock.call("custodian", twin=box) == "maker"
    assert carrier.call("approve", number=number, reservation="dent", certified=True) == "executed"
    assert carrier.call("custodian", twin=box) == "polar"
    (entry,) = net.client().custody.get(box).entries
    assert (entry.note, entry.reservation) == ("dock 3", "dent")
    assert entry.since_us == pickup.us
    with fails("APPROVAL_CLOSED"):
        carrier.call("approve", number=number)
    with fails("NOT_CUSTODIAN"):
        connected("maker/admin").call("hand_over", twin=box, receiver="polar")
    for hours in (-1, 5):
        with fails("BAD_HAND_OVER_TIME"):
            when = Timestamp(pickup.us + hours * HOUR_US)
            carrier.call("hand_over", twin=box, receiver="maker", observed_at=when)
    grant = op.put_rule(box, op.rule("custodian", [Permission.WRITE]))
    net.client().submit(grant, certified=True)
    written = carrier.call("update", twin=box, set={"door": "shut"})
    history = carrier.call("history", twin=box)
    assert [each["version"] for each in history] == [1, 2, 3, 4]
    assert history[-1]["cursor"] == written["cursor"]


def test_an_alarm_that_the_receiver_has_not_seen_stops_it(net, dock, carrier):
    box, maker = new_twin(net), net.client()
    maker.access.revoke(box, "custodian", [Permission.READ], path="event/audit")
    maker.twins.raise_event(box, "audit")
    number = dock.call("hand_over", twin=box, receiver="polar")
    with fails("ALARM_UNSEEN") as caught:
        carrier.call("approve", number=number)
    assert "hidden from you" in caught.value.message
    seen = carrier.call("approval", number=number)["alarm_height"]
    maker.submit(op.raise_event(box, "warm", 12.5), certified=True)
    with fails("ALARM_UNSEEN") as caught:
        carrier.call("approve", number=number, seen=seen)
    assert "open alarm warm" in caught.value.message
    shown = carrier.call("approval", number=number)
    assert shown["conditions"] == [[box, ["warm"], True, []]]
    assert carrier.call("approve", number=number, seen=shown["alarm_height"]) == "executed"


def test_parts_go_along_or_stay_only_if_the_giver_says_so(net, dock, carrier):
    vial = new_twin(net)
    box = new_twin(net, vial)
    pallet = new_twin(net, box)
    with fails("PARTS_UNDECIDED"):
        dock.call("hand_over", twin=pallet, receiver="polar")
    number = dock.call("hand_over", twin=pallet, receiver="polar", with_parts=False)
    assert carrier.call("decline", number=number, note="it is empty") == "declined"
    number = dock.call("hand_over", twin=pallet, receiver="polar", with_parts=True)
    assert carrier.call("approve", number=number) == "executed"
    assert {net.client().custody.get(each).custodian for each in (pallet, box, vial)} == {"polar"}
    with fails("NOT_CUSTODIAN"):
        dock.call("hand_over", twin=new_twin(net, vial), receiver="polar", with_parts=True)


def test_a_seller_keeps_the_thing_and_grants_the_writes_of_its_contract(net, connected):
    box, seller = new_twin(net), connected("maker/admin")
    net.client().rules.add(CONTRACT.format(box))
    net.client().submit(op.accept_rule(f"maker/{box}", 1, grant_writes=True), certified=True)
    sale = {"twin": box, "receiver": "polar", "rules": [f"maker/{box}@1"], "keeps_custody": True}
    with fails("WRITES_NOT_GRANTED"):
        seller.call("sell", **sale)
    number = seller.call("sell", **sale, grants_writes=True)
    assert connected("polar/admin").call("approve", number=number) == "executed"
    custody = net.client("polar/admin").custody.get(box)
    assert (custody.owner, custody.custodian) == ("polar", "maker")

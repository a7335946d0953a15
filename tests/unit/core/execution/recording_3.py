"""Records the chains of protocol 3, as `recording` does for protocol 1.

python -m tests.unit.core.execution.recording_3 docs/formats/chains-3.json.xz
"""

import json
import lzma
import sys
from collections.abc import Iterator
from functools import partial

from tests.support.execution.approval_traffic import founded_later
from tests.support.execution.chain import MAKER, START_US, UTILITY, Chain, signer
from tests.support.execution.contract_traffic import ContractTraffic, with_contracts
from tests.support.execution.contracts import MINUTE_US, PAST_US, at, ruled, samples
from tests.support.execution.custody_traffic import CustodyTraffic, loaded
from tests.support.execution.legs import LegTraffic
from tests.support.execution.protocol_2 import approving, asked, correcting, upgraded
from tests.support.execution.protocol_3 import THEM, US, after, bind, next_seal, root_of, segment
from tests.support.execution.protocol_3_traffic import PrivateTraffic, prepared
from tests.support.execution.ruling import adopt, adopted, definition
from tests.support.execution.second_edition_traffic import BODIES_OF_3
from tests.support.execution.transactions import passing
from tests.support.ledger.wire import create, delete_rule, put_rule, relate, set_, update
from tests.support.reference.comparison import append, run_second_edition
from tests.support.twins.every_operation import OF_CUSTODY
from tests.unit.core.execution.recording_2 import RecordedWithWork, begun, expect
from twinledger.client import Samples
from twinledger.client import operations as op
from twinledger.core.consortium.governance.changes import (
    ChangeProtocol,
    ChangeRules,
    ReleaseSignOffs,
    RemoveMember,
)
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.reading import load_twin
from twinledger.core.twins.series.corrections import SampleChange

BOTH = [UTILITY, MAKER]
THREE = ("utility", "maker", "gone")


class FirstTraffic(PrivateTraffic):
    """A field that a message gains must not change what a seed makes."""

    unspoilt = ("reservation", "keeps_custody", "grants_writes")


def run_traffic(chain: Chain, seed: int, kind: type[PrivateTraffic] = FirstTraffic) -> None:
    traffic = kind(prepared(chain), seed)
    for _ in range(60):
        append(chain, traffic.block(5))


def run_every_field(chain: Chain) -> None:
    after(bind(US, THEM), op.set_private_model("Valve", [US], keep_days=3), chain=chain)
    expect(chain, "COMMITTED", written := segment(chain, corrects=True))
    day = written.commit_segment.collection, written.commit_segment.day
    answer = partial(op.answer_seal, *day, number=1, root=root_of(0, 0, 1))
    expect(
        chain, "COMMITTED", next_seal(chain, *day), answer(confirms=False), answer(confirms=True)
    )
    contract = definition(
        "ends only with maker when telemetry.flow > 8 then raise high", scope='twin "pump"'
    )
    expect(chain, "COMMITTED", *adopted(contract), by=BOTH)
    changes = (
        bind(US, THEM, keep_days=9, replaces=True, as_of=chain.newest.header.height),
        op.unshare_series("pump", ["flow"], [THEM], former_owner="utility"),
        op.erase_series("pump", ["flow"], former_owner="utility"),
        bind(reopens=True),
    )
    for each in changes:
        message = getattr(each, each.WhichOneof("kind"))
        message.expected_version = load_twin(chain.state, "pump").version
        message.observed_at_us = chain.now_us
        expect(chain, "COMMITTED", each, by=BOTH)
    passing(chain, ChangeProtocol(4, 10**9))
    expect(chain, "COMMITTED", segment(chain))


def run_room_for_bindings(chain: Chain) -> None:
    """Two owners reach each limit of one series."""
    roles = [f"{US}:device", f"{US}:operator"]
    after(*[bind(US, *roles, keep_days=n % 2, replaces=True) for n in range(100)], chain=chain)
    expect(chain, "TOO_MANY_SERIES", bind(replaces=True))
    expect(chain, "COMMITTED", op.transfer_twin("pump", "maker"), by=BOTH)
    for each in roles:
        expect(
            chain, "COMMITTED", op.unshare_series("pump", ["flow"], [each], former_owner="utility")
        )
    there_and_back = [op.transfer_twin("pump", each) for each in ("utility", "maker")]
    for count in range(201, 258):
        outcome = "COMMITTED" if count <= 256 else "TOO_MANY_SERIES"
        expect(chain, outcome, bind(THEM, keep_days=count % 2, replaces=True), by=[MAKER])
        if count in (240, 241):
            assert chain.submit(*there_and_back, by=BOTH).committed == (count == 240)


def run_room_for_series(chain: Chain) -> None:
    """Three owners reach each limit of one twin."""
    after(chain=chain)
    names = [f"s{number}" for number in range(2_049)]
    for step, is_committed in (
        *((names[:1_024], True), (names[-1:], False), ("maker", True)),
        *((names[1_024:1_536], True), ("utility", True), (names[1_536:1_537], True)),
        *(("maker", False), (names[1_537:-1], True), (names[-1:], False)),
    ):
        build = (
            op.transfer_twin
            if isinstance(step, str)
            else partial(op.bind_series, readers=[US, THEM])
        )
        expect(
            chain, "COMMITTED" if is_committed else "TOO_MANY_SERIES", build("pump", step), by=BOTH
        )


def run_allowances(chain: Chain) -> None:
    """Each counter rises, and falls on the next day."""
    limits = (("daily_bytes", 65_536), ("daily_bytes/maker", 70_000))
    passing(upgraded(chain, version=3), ChangeRules((), limits))
    for day in range(2):
        expect(chain, "COMMITTED", op.create_twin(f"t{day}", set={"a": "x" * 40_000}))
        chain.submit(op.revoke_identity("utility/absent"))
        chain.submit(op.retire_twin(f"t{day}"))
        chain.append(time_us=chain.now_us + DAY_US)


def run_old_data(chain: Chain) -> None:
    """A command is left out and made up for, a counter is mended, and a recall is finished."""
    then = "then send stop within 5m set desired.on = false set bad = true on each includes"
    rises = "require !has(before.telemetry.t) || telemetry.t >= before.telemetry.t"
    silent = "when silent(telemetry.t) for 1h then raise quiet"
    ruled(f"when telemetry.t > 100 {then}", rises, silent, chain=chain, protocol=3)
    lock = put_rule("part", f"{US}:operator", Permission.WRITE, effect=Effect.REVOKE)
    expect(chain, "COMMITTED", create("part"), relate("pump", "includes", "part"), lock)
    expect(chain, "COMMITTED", samples(t={0: 101, 10: 10_200}))
    hour = [(PAST_US, 101), (PAST_US + 10 * MINUTE_US, 10_200)]
    for new, outcome in ((100, "RULE_VIOLATED"), (102, "COMMITTED")):
        change = SampleChange(*hour[1], new, False)
        expect(chain, outcome, *correcting("pump", "t", hour, change))
    expect(chain, "COMMITTED", samples(start_us=chain.now_us, t={0: 103}))
    retry = op.trigger_rule("utility/a", "pump")
    expect(chain, "RULE_NOT_DUE", retry, by=[MAKER])
    expect(chain, "COMMITTED", delete_rule("part", f"{US}:operator", effect=Effect.REVOKE), retry)


def run_support(chain: Chain) -> None:
    """Old readings come through a related twin, other rules and edition 1, and recent ones pay."""
    stop, hot = "then send stop within 5m", "derive hot = telemetry.a > 100 || telemetry.b > 100"
    latch, power = "when telemetry.a > 100 then set on = false", "derive desired.on = on"
    ruled(hot, latch, power, "when silent(on) for 1h then raise quiet", chain=chain, protocol=3)
    adopt(chain, f"edition 1 when hot {stop}", "first")
    adopt(chain, f"when related(feeds).hot {stop}", "far", 'twin "fan"')
    expect(chain, "COMMITTED", create("fan"), relate("fan", "feeds", "pump"))
    expect(chain, "COMMITTED", update("pump", set_("on", True)))
    for series in ({"a": {-30: 130}, "b": {0: 20}}, {"a": {0: 130}}):
        expect(chain, "COMMITTED", samples(start_us=chain.now_us, **series))
        expect(chain, "COMMITTED", op.trigger_rule("utility/far", "fan"))
    expect(chain, "COMMITTED", update("pump", set_("on", True), observed=PAST_US))


def run_recent_moments(chain: Chain) -> None:
    """Recent samples vouch in a batch, a late run and a waiting run, and end a silence."""
    stop, hot = "then send stop within 5m", "telemetry.t > 100"
    rules = f"when {hot} {stop}", f"derive hot = {hot}", f"when hot for 30m {stop}"
    ruled(*rules, f"when silent(telemetry.t) for 10m {stop}", chain=chain, protocol=3)
    start_us = chain.now_us
    for minute, values in (
        (60, {50: 130}),
        (61, {60: 130, 61: 130}),
        (100, {70: 130, 80: 60, 81: 130, 99: 130, 100: 60}),
        (101, {90: 130}),
        (101, {98: 130}),
        (120, {119: 60}),
    ):
        sent = samples(start_us=start_us, t=values)
        assert at(chain, (start_us - START_US) / MINUTE_US + minute, sent).committed


def run_open_recall(chain: Chain) -> None:
    """A desired value is made up for while a twin is skipped, and old data does not cancel it."""
    then = "then set desired.on = false, bad = true on each includes"
    ruled(f"when telemetry.t > 100 at most once in 1h {then}", chain=chain, protocol=3)
    lock = put_rule("part", f"{US}:operator", Permission.WRITE, effect=Effect.REVOKE)
    expect(chain, "COMMITTED", create("part"), relate("pump", "includes", "part"), lock)
    for readings in ({-30: 130, -25: 60}, {0: 130}, {-600: 130}):
        expect(chain, "COMMITTED", samples(start_us=chain.now_us, t=readings))
    retry = op.trigger_rule("utility/a", "pump")
    expect(chain, "COMMITTED", delete_rule("part", f"{US}:operator", effect=Effect.REVOKE), retry)


def run_strict_counter(chain: Chain, order: str, step: float) -> None:
    """A typo is corrected under a strict rule, and then withdrawn."""
    strict = f"require !has(before.telemetry.t) || telemetry.t {order} before.telemetry.t"
    ruled(strict, chain=chain, protocol=3)
    values = [step * it for it in (100, 102, 104, 10_200)]
    expect(chain, "COMMITTED", samples(t=dict(enumerate(values))))
    hour = [(PAST_US + at * MINUTE_US, it) for at, it in enumerate(values)]
    for new, outcome in ((104 * step, "RULE_VIOLATED"), (105 * step, "COMMITTED")):
        expect(chain, outcome, *correcting("pump", "t", hour, SampleChange(*hour[-1], new, False)))
    hour[-1] = hour[-1][0], 105 * step
    for new, outcome in ((104 * step, "RULE_VIOLATED"), (103 * step, "COMMITTED")):
        expect(chain, outcome, *correcting("pump", "t", hour, SampleChange(*hour[1], new, False)))
    hour[1] = hour[1][0], 103 * step
    expect(chain, "COMMITTED", *correcting("pump", "t", hour, SampleChange(*hour[-1], None, True)))


def run_neighbours(chain: Chain) -> None:
    """No forbidden step is made, and late readings do not turn a counter back."""
    step = "require !(has(before.telemetry.s) && before.telemetry.s == 2 && telemetry.s == 0)"
    rises = "require !has(before.telemetry.t) || telemetry.t >= before.telemetry.t"
    ruled(step, rises, chain=chain, protocol=3)
    expect(chain, "COMMITTED", samples(s={0: 1, 1: 3, 2: 2, 3: 2}, t={0: 101, 300: 102}))
    hour = [(PAST_US + at * MINUTE_US, it) for at, it in enumerate((1, 3, 2, 2))]
    change = SampleChange(*hour[-1], 0, False)
    expect(chain, "RULE_VIOLATED", *correcting("pump", "s", hour, change))
    expect(chain, "COMMITTED", samples(t={200: 5}))
    last = PAST_US + 300 * MINUTE_US, 102
    for new, outcome in ((6, "RULE_VIOLATED"), (101, "COMMITTED")):
        expect(chain, outcome, *correcting("pump", "t", [last], SampleChange(*last, new, False)))
    expect(chain, "COMMITTED", samples(s={70: 2}))
    later = PAST_US + 70 * MINUTE_US, 2
    earlier = [
        op.recount_samples(
            "pump", "s", Samples(*zip(*hour[at : at + 2], strict=True)), presented=at
        )
        for at in (0, 2)
    ]
    for new, outcome in ((0, "RULE_VIOLATED"), (1, "COMMITTED")):
        change = SampleChange(*later, new, False)
        expect(chain, outcome, *earlier, *correcting("pump", "s", [later], change))


def run_registers(chain: Chain) -> None:
    """One register is mended, but not while anything else changes that the rule reads."""
    rises = " && ".join(f"telemetry.{it} >= before.telemetry.{it}" for it in "ab")
    ruled(f"require {rises} && (!has(most) || telemetry.a <= most)", chain=chain, protocol=3)
    readings = {0: 100, 1: 101, 2: 10_200}
    expect(chain, "COMMITTED", samples(a=readings, b=readings))
    hour = [(PAST_US + at * MINUTE_US, it) for at, it in readings.items()]
    a, b = (correcting("pump", it, hour, SampleChange(*hour[-1], 102, False)) for it in "ab")
    expect(chain, "RULE_VIOLATED", *a, *b)
    expect(chain, "RULE_VIOLATED", *a, update("pump", set_("most", 500)))
    expect(chain, "COMMITTED", *a)
    expect(chain, "COMMITTED", *b)


def run_custody_traffic(chain: Chain, seed: int) -> None:
    for payload in CustodyTraffic(chain, seed).blocks(80):
        append(chain, payload)


def run_trip(chain: Chain) -> None:
    """A pallet is accepted with a reservation, a box of it is lost, and both are sold."""
    polar, swift = signer("polar/operator"), signer("swift/operator")
    expect(chain, "COMMITTED", op.put_content("pallet", "file/custody/a.jpg", bytes(32), [US]))
    fields = {"at": PAST_US, "giver": "utility", "receiver": "polar"}
    pallet = op.hand_over("pallet", note="dock 3", photo="custody/a.jpg", photo_version=4, **fields)
    box = op.hand_over("box", container="pallet", relationship="contains", **fields)
    expect(chain, "BAD_HAND_OVER", box, by=[UTILITY, polar])
    offer = asked(chain, pallet, box, parties=["member:polar"])
    expect(chain, "COMMITTED", op.approve(offer.number, offer.hash, "lid dented"), by=[polar])
    expect(chain, "NOT_CUSTODIAN", pallet, by=[UTILITY, polar])
    onward = partial(op.hand_over, "box", "polar", "swift")
    expect(chain, "BAD_HAND_OVER_TIME", onward(at=PAST_US - 1), by=[polar, swift])
    lost = op.report_custody("box", "polar", "not on the truck", lost=True, at=chain.now_us)
    expect(chain, "COMMITTED", lost, onward(), by=[UTILITY, swift])
    expect(chain, "COMMITTED", op.transfer_twin("crate", "maker", keep_custody=True), by=BOTH)
    back = op.hand_over("pallet", "polar", "utility")
    expect(chain, "COMMITTED", back, by=[polar, UTILITY])
    assert approving(chain, asked(chain, op.transfer_twin("pallet", "maker")), MAKER).committed


def run_custody_too_early(chain: Chain) -> None:
    """Nothing of custody counts under protocol 2."""
    assert not any(each.receipt.consumed for each in chain.append(*map(chain.sign, OF_CUSTODY)))


def run_contracts(chain: Chain, seed: int) -> None:
    passing(with_contracts(chain), RemoveMember("gone"))
    traffic = ContractTraffic(chain, seed)
    for _ in range(60):
        append(chain, traffic.block(5))


def run_release(chain: Chain) -> None:
    """A vote frees a sign-off from a removed member, and a contract is sold with its writes."""
    parties = [US, THEM, "identity:gone/admin"]
    after(op.put_sign_off("pump", op.sign_off(3, parties, [Permission.WRITE])), chain=chain)
    passing(chain, RemoveMember("gone"))
    expect(chain, "SIGN_OFF_MISSING", op.delete_sign_off("pump"), by=BOTH)
    passing(chain, ReleaseSignOffs("gone"))
    expect(chain, "COMMITTED", op.delete_sign_off("pump"), by=BOTH)
    terms = "follows the twin ends only with maker protects results writes without a grant"
    add, accept = adopted(definition(f"{terms} derive y = x", scope='twin "pump"'))
    expect(chain, "WRITES_NOT_GRANTED", add, accept)
    expect(chain, "COMMITTED", add, op.accept_rule("utility/rule", 1, grant_writes=True))
    expect(chain, "COMMITTED", update("pump", set_("x", 1)))
    expect(chain, "PARTY_MISSING", update("pump", set_("y", 2)))
    sale = op.transfer_twin("pump", "maker", rules=["utility/rule@1"], grant_writes=True)
    expect(chain, "COMMITTED", sale, by=BOTH)


def chains() -> Iterator[dict[str, object]]:
    for name, chain, run in (
        ("traffic 0", RecordedWithWork(), partial(run_traffic, seed=0)),
        ("traffic 1", begun(), partial(run_traffic, seed=1)),
        ("traffic 2", begun(20_000), partial(run_traffic, seed=2)),
        ("every field", begun(), run_every_field),
        ("room for bindings", begun(), run_room_for_bindings),
        ("room for series", begun(), run_room_for_series),
        ("allowances", begun(), run_allowances),
        ("old data", begun(), run_old_data),
        ("support", begun(), run_support),
        ("recent moments", begun(), run_recent_moments),
        ("open recall", begun(), run_open_recall),
        ("neighbours", begun(), run_neighbours),
        ("registers", begun(), run_registers),
        ("rising ints", begun(), partial(run_strict_counter, order=">", step=1)),
        ("falling doubles", begun(), partial(run_strict_counter, order="<", step=-0.5)),
        *[
            (
                f"rules {seed}",
                founded_later(RecordedWithWork, version=3),
                partial(run_second_edition, seed=seed, rounds=30, bodies=BODIES_OF_3),
            )
            for seed in range(6)
        ],
        ("trip", loaded(RecordedWithWork), run_trip),
        ("custody too early", begun(), run_custody_too_early),
        ("custody 0", loaded(RecordedWithWork), partial(run_custody_traffic, seed=0)),
        ("custody 1", loaded(RecordedWithWork), partial(run_custody_traffic, seed=1)),
        ("legs", begun(), partial(run_traffic, seed=0, kind=LegTraffic)),
        ("contracts", begun(names=THREE), partial(run_contracts, seed=0)),
        ("release", begun(names=THREE), run_release),
    ):
        run(chain)
        yield {"name": name, "genesis": chain.genesis.raw.decode(), "entries": chain.entries}


if __name__ == "__main__":
    recorded = list(chains())
    with lzma.open(sys.argv[1], "xt") as file:
        json.dump(recorded, file, indent=1)

"""Records the chains of protocol 2, once, when it is released.

    python -m tests.unit.core.execution.recording_2 docs/formats/chains-2.json.xz

The ledger and the second implementation must agree on every header and on every block's work. The
seeds are those that together reached the most branches of execution. The other chains go to edges.
"""

import json
import lzma
import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial

from tests.support.consortium.governed import join_of
from tests.support.execution.approval_traffic import founded_later
from tests.support.execution.chain import MAKER, SECOND_US, START_US, UTILITY, Chain, signer
from tests.support.execution.hostile import admitting, ground, removing, voting
from tests.support.execution.protocol_2 import approving, asked, correcting, genesis_of_format_2
from tests.support.execution.protocol_2_traffic import CRAMPED, ROOMY, about_to_upgrade
from tests.support.execution.ruling import MODEL, adopt, adopted, definition
from tests.support.ledger.wire import batch, create, put_rule, record, relate, set_, update
from tests.support.reference.comparison import run_approvals, run_protocol_2, run_second_edition
from tests.support.twins.build import model
from tests.unit.core.execution.recording import Recorded
from twinledger.client import Permission, Samples
from twinledger.client import operations as op
from twinledger.consensus import EntryKind
from twinledger.core.execution.results import Execution
from twinledger.core.ledger.limits import DAY_US, DEFAULT_LIMITS, HOUR_US
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.v1.governance_pb2 import ChangeProtocol, GrantNamespaces, Propose
from twinledger.v1.operation_pb2 import Operation

BASE = "dtmi:utility:Base;1"
COSTLY = "v.all(a, v.all(b, a == b))"


class RecordedWithWork(Recorded):
    """A header shows work only at a limit, so each entry states it."""

    def execute(
        self, payload: bytes, term: int = 1, kind: EntryKind = EntryKind.BLOCK
    ) -> Execution:
        execution = super().execute(payload, term, kind)
        self.entries[-1]["work"] = self.second.consumed_work
        return execution


def begun(work: int = DEFAULT_LIMITS.max_block_work, names: str = "") -> Chain:
    limits = replace(DEFAULT_LIMITS, max_block_work=work)
    return RecordedWithWork(genesis=genesis_of_format_2(limits, names or ("utility", "maker")))


def expect(chain: Chain, outcome: str, *operations: Operation, by=(UTILITY,)) -> None:
    assert chain.outcome(*operations, by=by) == outcome, chain.newest.refusals


def run_edges_of_approvals(chain: Chain) -> None:
    """The open list is filled by number and by bytes, and empties at the expiry."""
    for size, counts in ((1, [51] * 5), (32_000, [8, 8, 8, 7])):
        inner = create("pump", set_("x", bytes(size)))
        ask = op.ask_approval([inner], ["member:maker"], "why", lifetime_us=DAY_US)
        first = asked(chain, inner)
        for count in counts:
            expect(chain, "COMMITTED", *[ask] * count)
        chain.append(time_us=chain.now_us + DAY_US)
        expect(chain, "TOO_MANY_APPROVALS", ask)
        expect(chain, "COMMITTED", op.decline(first.number, first.hash))
        expect(chain, "COMMITTED", ask)
        expect(chain, "TOO_MANY_APPROVALS", ask)
        chain.append(time_us=chain.now_us + 1)
        expect(chain, "COMMITTED", ask)
        chain.append(time_us=chain.now_us + DAY_US + 1)
    first, second = (asked(chain, create(name)) for name in "ab")
    chain.append(time_us=first.expires_at_us)
    assert approving(chain, first, MAKER).committed
    chain.append(time_us=first.expires_at_us + 1)
    assert approving(chain, second, MAKER).outcome == "APPROVAL_EXPIRED"
    expect(chain, "APPROVAL_NOT_FOUND", op.approve(second.number + 1, second.hash), by=[MAKER])
    spare = 32_768 - create("c", set_("x", bytes(30_000))).ByteSize() + 30_000
    for size, outcome in ((spare, "COMMITTED"), (spare + 1, "APPROVAL_TOO_LARGE")):
        inner = create("c", set_("x", bytes(size)))
        expect(chain, outcome, op.ask_approval([inner], ["member:maker"], "large"))


def run_edges_of_twins(chain: Chain) -> None:
    """Late values, an hour whose neighbour is decades away, and the limits of fleet rules."""
    for name, lead_us, outcome in (("a", 0, "VALUE_IS_LATE"), ("b", 1, "COMMITTED")):
        ahead_us = chain.now_us + 600 * SECOND_US + lead_us
        expect(chain, "COMMITTED", create(name), update(name, set_("x", 1), observed=ahead_us))
        later = update(name, set_("x", 2), observed=chain.now_us)
        later.update_twin.unless_late = True
        expect(chain, outcome, later)
    samples = [(5, 1), (START_US, 2.0)]
    for name, (sample, other) in (("a", samples), ("b", samples[::-1])):
        expect(chain, "COMMITTED", record(name, *[batch("s", [t], [v]) for t, v in samples]))
        withdrawal = correcting(name, "s", [sample], SampleChange(*sample, withdrawn=True))
        expect(chain, "RECOUNT_MISSING", *withdrawal)
        expect(chain, "COMMITTED", op.recount_samples(name, "s", Samples([other[0]], [other[1]])))
        for version, outcome in ((2, "VERSION_MISMATCH"), (4 if name == "b" else 3, "COMMITTED")):
            withdrawal[1].correct_samples.expected_version = version
            expect(chain, outcome, *withdrawal)
    closing = {"twin_id": "a", "name": "e", "through_version": 1, "observed_at_us": 7}
    expect(chain, "COMMITTED", Operation(close_alarm=closing))

    def fleet_rule(number: int, models: int) -> Operation:
        rule = put_rule("any", f"member:m{number:03}", Permission.READ).put_access_rule.rule
        return op.put_fleet_rule(f"M{number % models}", rule)

    for by, most, models in ((UTILITY, 64, 65), (MAKER, 256, 1)):
        expect(chain, "COMMITTED", *[fleet_rule(n, models) for n in range(most)], by=[by])
        expect(chain, "POLICY_TOO_LARGE", fleet_rule(most, models), by=[by])
        expect(chain, "COMMITTED", create(f"of-{most}", model="M0"), by=[by])


def run_edges_of_rules(chain: Chain) -> None:
    """The most rules of a family and of a sale, too many steps, and late runs with gaps."""
    expect(chain, "COMMITTED", op.register_model(model(BASE)), create("a", model=BASE))
    scope = f'model "{BASE}" and subtypes'
    rules = [definition("follows the twin require true", f"r{n}", scope) for n in range(65)]
    expect(chain, "COMMITTED", *[each for rule in rules[:17] for each in adopted(rule)])
    sale = op.transfer_twin("a", "maker", rules=[f"utility/r{n}@1" for n in range(16)])
    expect(chain, "TOO_MANY_ACCEPTED", sale, by=[UTILITY, MAKER])
    expect(chain, "COMMITTED", op.disable_rule("utility/r16"), sale, by=[UTILITY, MAKER])
    ending = {"twin_id": "a", "rule": "utility/r0", "observed_at_us": 7}
    expect(chain, "COMMITTED", Operation(end_rule=ending), by=[MAKER])
    expect(chain, "COMMITTED", *[each for rule in rules[17:] for each in adopted(rule)])
    expect(chain, "TOO_MANY_ACCEPTED", op.accept_rule("utility/r16", 1))
    adopt(chain, f"when x > 0 for 1s then raise e({COSTLY})")
    expect(chain, "COMMITTED", create("b", set_("x", 1), set_("v", [1] * 60), model=MODEL))
    for outcome, step_us in (("RULE_NOT_DUE", SECOND_US - 1), ("COMMITTED", 1)):
        chain.append(time_us=chain.now_us + step_us)
        expect(chain, outcome, op.trigger_rule("utility/rule", "b"))
    for name, duration in (("long", "for 10m"), ("brief", "")):
        adopt(chain, f"edition 2 when telemetry.t > 1 {duration} then raise e", name, 'model "T"')
    for name, gap_us in (("c", HOUR_US), ("d", HOUR_US + 1)):
        expect(chain, "COMMITTED", create(name, model="T"))
        for time_us in (START_US, START_US - 3 * gap_us, START_US - 2 * gap_us, START_US - gap_us):
            expect(chain, "COMMITTED", record(name, batch("t", [time_us], [2])))
        expect(chain, "COMMITTED", create(backwards := f"{name}-backwards", model="T"))
        for gaps, value in ((0, 0), (2, 2), (3, 2)):
            samples = batch("t", [START_US - gaps * gap_us], [value])
            expect(chain, "COMMITTED", record(backwards, samples))


def run_a_fan_out(chain: Chain) -> None:
    """It takes three transactions, for lack of work."""
    names = [f"p{number}" for number in range(25)]
    expect(chain, "COMMITTED", create("lot", model=MODEL), *map(create, names))
    expect(chain, "COMMITTED", *[relate("lot", "includes", name) for name in names])
    adopt(chain, "when recalled then set defective = true on each includes")
    expect(chain, "COMMITTED", update("lot", set_("recalled", True)))
    for outcome in ("COMMITTED", "COMMITTED", "RULE_NOT_DUE"):
        expect(chain, outcome, op.trigger_rule("utility/rule", "lot"))


def run_costly_batches(chain: Chain) -> None:
    """Halving finds the most samples whose rules fit. The first batch that fits comes twice."""
    adopt(chain, "edition 2 require !has(telemetry.t) || telemetry.t + telemetry.t >= 0")
    fitting, too_many = 0, 4_096
    while too_many - fitting > 1:
        count = (fitting + too_many) // 2
        samples = batch("t", [START_US] * count, [1] * count)
        signed = chain.sign(create(f"t{count}", model=MODEL), record(f"t{count}", samples))
        (result,) = chain.append(signed)
        assert result.outcome in ("COMMITTED", "RULE_TOO_COSTLY"), result.outcome
        if result.committed and not fitting:
            assert chain.append(signed)[0].outcome == "DUPLICATE"
        fitting, too_many = (count, too_many) if result.committed else (fitting, count)


def run_proposals(chain: Chain) -> None:
    """Proposals of each kind are open together, and are then voted on in turn."""
    changes = [
        {"change_protocol": ChangeProtocol(version=3, activation_height=10**9)},
        {"change_protocol": ChangeProtocol(version=3, activation_height=10**8)},
        {"grant_namespaces": GrantNamespaces(namespaces=["dtmi:com"], member="a")},
        {"grant_namespaces": GrantNamespaces(namespaces=["dtmi:com:a"], member="b")},
        admitting(join_of("f", 5000)),
        removing("c"),
    ]
    first, *others = [signer(f"{name}/admin") for name in "abc"]
    again = Propose(ground=ground(chain), change_protocol={"version": 2, "activation_height": 99})
    assert not chain.submit(Operation(propose=again), by=[first]).committed
    for change in changes:
        propose = Propose(ground=ground(chain), reason="why", **change)
        expect(chain, "COMMITTED", Operation(propose=propose), by=[first])
    for number in range(1, len(changes) + 1):
        vote = voting(chain, number, approve=True)
        result, _ = chain.append(*[chain.sign(vote, by=[who]) for who in others])
        assert result.outcome == ("COMMITTED" if number % 2 else "GROUND_MOVED"), number


def plans() -> Iterator[tuple[str, Chain, Callable[[Chain], object]]]:
    for seed, limits in ((2, ROOMY), (11, CRAMPED)):
        upgrading = about_to_upgrade(RecordedWithWork(limits))
        yield f"upgrade {seed}", upgrading, partial(run_protocol_2, seed=seed)
    yield "approvals 2", founded_later(RecordedWithWork), partial(run_approvals, seed=2)
    for seed in (1, 11, 17, 19, 20, 21, 23):
        chain = begun((400_000, 30_001, 80_001)[seed % 3], "abcde")
        yield f"rules {seed}", chain, partial(run_second_edition, seed=seed, rounds=25)
    yield "edges of approvals", begun(4_000_000), run_edges_of_approvals
    yield "edges of twins", begun(), run_edges_of_twins
    yield "edges of rules", begun(), run_edges_of_rules
    yield "a fan-out", begun(20_000), run_a_fan_out
    yield "costly batches", begun(20_000), run_costly_batches
    yield "proposals", begun(names="abc"), run_proposals


def chains() -> Iterator[dict[str, object]]:
    for name, chain, run in plans():
        assert isinstance(chain, Recorded)
        run(chain)
        yield {"name": name, "genesis": chain.genesis.raw.decode(), "entries": chain.entries}


if __name__ == "__main__":
    recorded = list(chains())
    with lzma.open(sys.argv[1], "xt") as file:
        json.dump(recorded, file, indent=1)

"""Runs the same blocks through both implementations of execution, and compares the results."""

import copy
import random
from collections import Counter
from dataclasses import replace
from functools import reduce
from operator import add
from typing import Any, Final

from tests.support.consortium.governed import join_of
from tests.support.execution.approval_traffic import ApprovalTraffic, record_at
from tests.support.execution.chain import SECOND_US, Chain, identities, judged, signer
from tests.support.execution.hostile import (
    Hostile,
    admitting,
    ground,
    limiting,
    removing,
    ruling,
    voting,
)
from tests.support.execution.protocol_2_traffic import Protocol2Traffic
from tests.support.execution.second_edition_traffic import BODIES, SecondEditionTraffic
from tests.support.execution.twin_traffic import (
    LIMITS,
    VERSIONS,
    ContentTraffic,
    MigrationTraffic,
    ModelTraffic,
    TwinTraffic,
    lower_limits,
)
from tests.support.reference.second_corrections import hour_of
from tests.support.reference.second_implementation import Ledger, configuration_of
from tests.support.reference.second_protocol_3 import LedgerOfAllVersions
from twinledger.client.operations import register_model
from twinledger.consensus import EntryKind
from twinledger.core.consortium.governance.proposals import count as proposal_count
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.members import load_consortium
from twinledger.core.execution.results import Execution
from twinledger.core.ledger.block import BlockBody, encode_body
from twinledger.core.ledger.roles import Role
from twinledger.v1.governance_pb2 import Propose, UpdateNode
from twinledger.v1.operation_pb2 import Operation

NOTICES: Final = ("rule-failed", "rule-migrated", "rule-unrelated")
NARROW: Final = replace(
    LIMITS,
    max_authors=3,
    max_operations=2,
    max_transaction_bytes=32_768,
    max_block_bytes=32_768,
    max_block_transactions=30,
    max_block_work=20_000,
)


class Both(Chain):
    """A chain that executes each log entry twice and compares the headers."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.second: Ledger = LedgerOfAllVersions(self.genesis.raw)
        assert self.second.header == self.newest.header.encode()

    def execute(
        self, payload: bytes, term: int = 1, kind: EntryKind = EntryKind.BLOCK
    ) -> Execution:
        execution, second, difference = self.compare(payload, term, kind)
        if difference and kind is EntryKind.BLOCK:
            body = BlockBody.decode_or_empty(payload)
            parts = [body.transactions[: index + 1] for index in range(len(body.transactions))]
            for index, part in enumerate(parts):
                _, _, earlier = self.compare(encode_body(body.time_us, part), term, kind)
                if earlier:
                    outcome = judged(execution)[index].outcome
                    difference = f"transaction {index}, {outcome}: {earlier}"
                    break
        assert not difference, f"block {second.height}, {difference}"
        self.second = second
        return execution

    def compare(self, payload: bytes, term: int, kind: EntryKind) -> tuple[Execution, Ledger, str]:
        """Executes a payload twice, without keeping anything, and describes the difference."""
        execution, second = super().execute(payload, term, kind), copy.copy(self.second)
        if second.execute(term, kind.value, payload) == execution.header.encode():
            more = sum(each.own + each.rules for each in execution.work) - second.consumed_work
            return execution, second, f"the ledger counts {more} more work" if more else ""
        leaves = {**self.state.leaves, **execution.writes}
        first = {(key.decode(), raw) for key, raw in leaves.items() if raw is not None}
        keys = sorted({key for key, _ in first ^ set(second.state.items())})
        return execution, second, f"the headers differ, and the state at {keys}"


def append(chain: Chain, payload: bytes, kind: EntryKind = EntryKind.BLOCK) -> Counter[str]:
    """Executes a log entry, keeps its block, and counts outcomes and events."""
    chain.newest = chain.execute(payload, kind=kind)
    chain.state.take(chain.newest)
    results = judged(chain.newest) if kind is EntryKind.BLOCK else []
    events = [str(event.kind) for result in results for event in result.events]
    assert chain.newest.faults == ()
    return Counter([*[result.outcome for result in results], *events])


def configuration(chain: Chain, some: random.Random) -> bytes:
    """The payload of a log entry that has nodes in any of its lists, also in impossible ones."""
    ids = {str(node.node_id) for _, node in load_consortium(chain.state).nodes}
    shares = (0.8, *some.choice([(0, 0, 0, 0), (0.5, 0.1, 0.1, 0.1), (0, 0.3, 0, 0.3)]))
    names = sorted(ids | {"a-1", "b-1", "gone"})
    lists = [[name for name in names if some.random() < share] for share in shares]
    return configuration_of(1, some.choice((0, 1, 2**62, 2**62 + 1)), lists)


def run_twins(chain: Chain, seed: int) -> Counter[str]:
    """Blocks about twins, the last of them under lower limits."""
    traffic, counted = TwinTraffic(seed), Counter[str]()
    for number in range(12):
        counted += append(chain, traffic.block(chain, 30 if number % 3 == 2 else 8))
        if number == 8:
            lower_limits(chain)
    return counted


def run_models(chain: Chain, seed: int) -> Counter[str]:
    """Blocks that register models and write to their twins."""
    traffic, counted = ModelTraffic(seed), Counter[str]()
    for _ in range(8):
        counted += append(chain, chain.payload(*[traffic.transaction(chain) for _ in range(10)]))
    return counted


def run_migrations(chain: Chain, seed: int) -> Counter[str]:
    """Small blocks, since a migration must list the twin as the block finds it."""
    traffic, counted = MigrationTraffic(seed), Counter[str]()
    assert chain.submit(*map(register_model, VERSIONS)).committed
    for _ in range(25):
        counted += append(chain, traffic.block(chain, 3))
    return counted


def run_content(chain: Chain, seed: int) -> Counter[str]:
    """Small blocks, since a put must name the readers as the block finds them."""
    traffic, counted = ContentTraffic(seed), Counter[str]()
    for _ in range(20):
        counted += append(chain, traffic.block(chain, 4))
    return counted


def run_protocol_2(chain: Chain, seed: int) -> Counter[str]:
    """Blocks of all that is new. Then each hour's totals are those of the samples that remain."""
    traffic, counted = Protocol2Traffic(seed), Counter[str]()
    for payload in traffic.blocks(chain, 40):
        counted += append(chain, payload)
    for (twin_id, series, hour_us), samples in traffic.hours.items():
        numbers = [value for _, value in samples if type(value) in (int, float)]
        figures = [
            len(samples),
            len(numbers),
            min(numbers, default=None),
            max(numbers, default=None),
        ]
        totals = record_at(chain, f"totals/{twin_id}/{series}/{hour_of(hour_us)}")
        assert totals[1:6] == [*figures, reduce(add, map(float, numbers), 0.0)]
    return counted


def run_second_edition(
    chain: Chain, seed: int, rounds: int, bodies: dict[str, str] = BODIES
) -> Counter[str]:
    """Blocks about such rules. It also counts each rule's firings, the notices and the records."""
    counted = Counter[str]()
    for payload in SecondEditionTraffic(seed, bodies).blocks(chain, rounds):
        counted += append(chain, payload)
        for result in judged(chain.newest):
            is_triggered = any(event.kind == "RULE_TRIGGERED" for event in result.events)
            for firing in result.firings:
                kind = "failed" if firing.failed else "fired"
                counted[f"left out for {firing.code}"] += firing.has_left_out
                counted[f"part {kind}"] += bool(firing.related_id)
                counted[f"{kind} by a trigger"] += is_triggered
                counted[f"{kind} {firing.rule.split('/')[1].split('@')[0]}"] += 1
        effects = b"".join(chain.newest.receipts)
        counted.update(name for name in NOTICES if name.encode() in effects)
        for key, raw in chain.newest.writes.items():
            counted[key.decode().split("/")[0] + ("/" if raw else "/ deleted")] += 1
            if key.startswith(b"fan-out/"):
                counted["fan-out unfinished"] += not record_at(chain, key.decode())["finished"]
    return +counted


def run_approvals(chain: Chain, seed: int) -> Counter[str]:
    """Blocks in which the operations of the consortium are put up for approval too."""
    traffic, counted = ApprovalTraffic(seed), Counter[str]()
    for number in range(12):
        made = [traffic.transaction(chain) for _ in range(8)]
        made += [traffic.spoilt(chain, made) for _ in range(2)]
        counted += append(chain, chain.payload(*made, time_us=chain.now_us + number % 2))
        if number % 6 == 5:
            append(chain, traffic.configuration(chain), EntryKind.CONFIGURATION)
    return counted


def run_everything(chain: Chain, seed: int) -> Counter[str]:
    """Blocks of all operations and entries of all kinds, with a week between some of them."""
    hostile, some, counted = Hostile(seed), random.Random(seed), Counter[str]()
    for number in range(6):
        made = [hostile.transaction(chain) for _ in range(8)]
        made += [hostile.spoilt(chain, made) for _ in range(8)]
        counted += append(chain, chain.payload(*made))
        append(chain, some.randbytes(some.randrange(9)))
        if number % 3 == 0:
            append(chain, hostile.configuration(chain), EntryKind.CONFIGURATION)
        if some.random() < 0.5:
            append(chain, configuration(chain, some), EntryKind.CONFIGURATION)
        if some.random() < 0.2:
            append(chain, chain.payload(time_us=chain.now_us + 604_800 * SECOND_US + number % 2))
    return counted


def run_decisions(chain: Chain, seed: int) -> Counter[str]:
    """Members who agree on one change after another, and change their own parts in between."""
    hostile, some, counted = Hostile(seed), random.Random(seed), Counter[str]()
    for number in range(10):
        members = load_consortium(chain.state).members
        admins = [hostile.signer(record) for record in identities(chain.state) if speaks(record)]
        applicant = some.choice("fghij")
        change = some.choice(
            [
                removing(some.choice(members).name),
                admitting(join_of(applicant, 7_000 + 10 * number, f"{applicant}-{number}")),
                ruling(some.choice((0, 2, 3, 4, 5)), "certificate_quorum"),
                limiting(some.choice((1, 2, 50)), "max_operations"),
            ]
        )
        propose = Operation(propose=Propose(ground=ground(chain), **change))
        others = [hostile.transaction(chain) for _ in range(6)]
        proposed = chain.sign(propose, by=[some.choice(admins)])
        counted += append(chain, chain.payload(proposed, *others))
        vote = voting(chain, proposal_count(chain.state), approve=some.random() < 0.9)
        counted += append(chain, chain.payload(*[chain.sign(vote, by=[who]) for who in admins]))
        if some.random() < 0.5:
            append(chain, hostile.configuration(chain), EntryKind.CONFIGURATION)
    return counted


def speaks(who: IdentityRecord) -> bool:
    return who.role is Role.ADMIN and not who.revoked


def run_a_busy_day(chain: Chain, seed: int) -> Counter[str]:
    """More changes of one node than a member may make on a day, before and after midnight."""
    some, counted = random.Random(seed), Counter[str]()
    for number in range(12):
        message = UpdateNode(node_id="a-1")
        changes = []
        for port in range(some.randint(5, 15)):
            message.peer_address = f"host-{number}:{port + 1}"
            changes.append(chain.sign(Operation(update_node=message), by=[signer("a/admin")]))
        counted += append(chain, chain.payload(*changes))
        if number == 8:
            append(chain, chain.payload(time_us=chain.now_us + 86_400 * SECOND_US))
    return counted

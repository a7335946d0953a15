"""Times the evidence for an alarm over a week's trip, among 10,000 twins of four members.

A box changes hands three times, and gets warm around one hand-over. Its logger is read on arrival,
or sends each reading in a transaction of its own. The file is asked for the whole week.
"""

import time
from collections.abc import Iterator, Sequence
from contextlib import closing
from typing import Final

from scripts.benchmark.chain import ADMIN, BLOCK_US, TIME_US, Chain, admin_of
from scripts.benchmark.parts.proofs import NAMES, PER_TRANSACTION, four_members
from twinledger.client import operations as op
from twinledger.client.rule_text import parse_rule
from twinledger.consensus import EntryKind
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.consortium.governance.plan import agreed_terms_hash
from twinledger.core.consortium.governance.proposals import find_proposal
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.members import load_consortium
from twinledger.core.execution.step import genesis_block
from twinledger.core.ledger.block import encode_body
from twinledger.core.ledger.errors import invariant
from twinledger.core.ledger.limits import DAY_US, HOUR_US, MINUTE_US
from twinledger.core.ledger.transaction import sign
from twinledger.mirror.cases.assembling import assemble
from twinledger.mirror.cases.request import CaseRequest
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.past.progress import no_progress
from twinledger.mirror.reading.view import View

from .parts import Figure, Setting
from .past import batches, certified, extend

_TWINS: Final = 10_000
_START_US: Final = TIME_US - TIME_US % DAY_US - 8 * DAY_US
_RULE: Final = 'rule cold for model "Box" edition 2 when telemetry.heat > 8 for 30m then raise warm'
_WARM_US: Final = _START_US + 3 * DAY_US - 20 * MINUTE_US


def measure(setting: Setting) -> Iterator[Figure]:
    """Yields the figures of each kind of logger."""
    chain = Chain.create(setting.folder / "chain", members=four_members(), kept_changes_bytes=0)
    chain.checks_signatures = False
    with (
        closing(chain),
        closing(Database.open(setting.database)) as database,
        closing(Writer(database, chain.genesis.chain_id)) as writer,
    ):
        writer.append([certified(genesis_block(chain.genesis))])
        _upgrade(chain, writer)
        others = (op.create_twin(f"pack-{n}") for n in range(setting.scaled(_TWINS)))
        extend(chain, writer, batches(others, PER_TRANSACTION))
        extend(
            chain, writer, [[op.add_rule(parse_rule(_RULE), 1), op.accept_rule("utility/cold", 1)]]
        )
        for minutes, is_live in ((5, False), (5, True), (1, False), (1, True)):
            box = f"box-{minutes}-{is_live}"
            count = _trip(chain, writer, box, round(minutes / setting.size), is_live=is_live)
            how = "a transaction each" if is_live else "one upload"
            yield from _timed(database, box, f"a week of {count:,} readings in {how}")


def _together(
    chain: Chain, writer: Writer, members: Sequence[str], operation: op.Operation
) -> None:
    height = chain.height + 1
    time_us, signers = TIME_US + height * BLOCK_US, [*map(admin_of, members)]
    salt = height.to_bytes(16, "big")
    signed = sign(chain.genesis.chain_id, signers, [operation], time_us + MINUTE_US, salt)
    (done,) = chain.extend([(EntryKind.BLOCK, encode_body(time_us, [signed]))])
    invariant(not done.refusals, f"a write was refused: {done.refusals}")
    writer.append([certified(done)])


def _upgrade(chain: Chain, writer: Writer) -> None:
    state = chain.stores.chain
    ground, change = (
        agreed_terms_hash(load_consortium(state), load_protocol(state)),
        ChangeProtocol(3, 4),
    )
    _together(chain, writer, NAMES[:1], op.propose(ground, change))
    proposal = find_proposal(state, 1)
    vote = op.vote(1, proposal.plan if proposal else b"", approve=True)
    for member in NAMES[1:3]:
        _together(chain, writer, [member], vote)


def _trip(chain: Chain, writer: Writer, box: str, minutes: int, *, is_live: bool) -> int:
    """Returns the number of its readings."""
    extend(chain, writer, [[op.create_twin(box, model="Box")]])
    for day, giver, receiver in zip((1, 3, 6), NAMES, NAMES[1:], strict=False):
        hand_over = op.hand_over(box, giver, receiver, at=_START_US + day * DAY_US)
        _together(chain, writer, [giver, receiver], hand_over)
    samples = [
        (us, 12.5 if _WARM_US <= us < _WARM_US + 2 * HOUR_US else 4 + us // MINUTE_US % 17 / 10)
        for us in range(_START_US, _START_US + 7 * DAY_US, minutes * MINUTE_US)
    ]
    sent = batches(samples, 1 if is_live else len(samples))
    extend(chain, writer, ([op.record(box, {"heat": each})] for each in sent))
    return len(samples)


def _timed(database: Database, box: str, name: str) -> Iterator[Figure]:
    request = CaseRequest(box, _START_US, _START_US + 7 * DAY_US, alarm="warm")
    begun_s, used_s = time.perf_counter(), time.process_time()
    with database.reading(None) as connection:
        proof = assemble(View.open(connection, ADMIN.identity, TIME_US), no_progress, request).proof
    elapsed_s, used_s = time.perf_counter() - begun_s, time.process_time() - used_s
    invariant(proof.proven.is_complete, "its figures are computed")
    yield Figure(f"evidence for {name}", elapsed_s, "s", "under 5 s")
    yield Figure("its CPU time, with verifying it", used_s, "s")
    yield Figure("its file", len(proof.raw) / 1_000, "KB", "under 500 KB")

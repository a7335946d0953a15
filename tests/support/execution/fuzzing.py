"""Executes hostile transactions by the thousand and prints one digest of all results.

    python -m tests.support.execution.fuzzing FIRST_SEED TRANSACTIONS

Each interpreter comes to the same digest, compiled or not, whatever its hash seed and locale. The
digest covers headers, and so roots and receipts, and the refusals with their details. An exception
names its seed. Few hostile operations on twins are committed, so the first seeds also make ordinary
traffic, with and without rules, and under protocol 2.
"""

import hashlib
import locale
import sys
from collections.abc import Iterable
from functools import lru_cache
from typing import Final

import nacl.bindings

from tests.support.execution.approval_traffic import ApprovalTraffic, founded_later
from tests.support.execution.chain import Chain, judged
from tests.support.execution.hostile import Hostile, copied, founded
from tests.support.execution.protocol_2_traffic import (
    CRAMPED,
    ROOMY,
    Protocol2Traffic,
    about_to_upgrade,
)
from tests.support.execution.rule_traffic import RuleTraffic
from tests.support.execution.second_edition_traffic import SecondEditionTraffic
from tests.support.execution.twin_traffic import MIXED_LIMITS, mixed_blocks, populated
from twinledger.compiled import FORM
from twinledger.consensus import EntryKind
from twinledger.core.execution.results import Execution

BLOCKS: Final = 6
"""Of a seed. Then the chain begins again, for what is left of it has little more to decide."""
MADE: Final = 16
"""Transactions of a block that are made for the state as it is."""
SPOILT: Final = 24
"""Transactions of a block that are like those but for a byte, most of them signed again."""
SEEDS_WITH_TRAFFIC: Final = 50
ROUNDS: Final = 8
"""Of the traffic of a seed."""
DIGEST: Final = hashlib.sha256()


def block(chain: Chain, hostile: Hostile) -> bytes:
    """Returns the payload of a block of hostile transactions."""
    made = [hostile.transaction(chain) for _ in range(MADE)]
    return chain.payload(*made, *[hostile.spoilt(chain, made) for _ in range(SPOILT)])


def execute(chain: Chain, payload: bytes, kind: EntryKind) -> Execution:
    """Executes a payload on the newest block, and keeps it."""
    chain.newest = chain.execute(payload, kind=kind)
    chain.state.take(chain.newest)
    assert chain.newest.faults == (), chain.newest.faults
    DIGEST.update(chain.newest.header_hash + ascii(chain.newest.refusals).encode())
    return chain.newest


def kinds_of_events(chain: Chain, payloads: Iterable[bytes]) -> set[str]:
    """Executes blocks, and returns the kinds of their events."""
    kinds = set[str]()
    for payload in payloads:
        done = execute(chain, payload, EntryKind.BLOCK)
        kinds |= {event.kind for each in judged(done) for event in each.events}
    return kinds


def main(first_seed: int, transactions: int) -> None:
    """Runs seed after seed until there were so many transactions."""
    print(FORM)
    first, seed, executed = founded(), first_seed, 0
    peopled, events = populated(Chain(MIXED_LIMITS)), set[str]()
    later, upgrading = founded_later(), [about_to_upgrade(Chain(each)) for each in (ROOMY, CRAMPED)]
    while executed < transactions:
        chain = copied(later if seed % 2 else first)
        hostile = ApprovalTraffic(seed) if seed % 2 else Hostile(seed)
        try:
            for number in range(BLOCKS):
                done = execute(chain, block(chain, hostile), EntryKind.BLOCK)
                executed += len(done.receipts)
                if number % 3 == 0:
                    execute(chain, hostile.configuration(chain), EntryKind.CONFIGURATION)
            if seed < first_seed + SEEDS_WITH_TRAFFIC:
                chain = copied(peopled)
                events |= kinds_of_events(chain, mixed_blocks(chain, seed, ROUNDS))
                chain = Chain()
                events |= kinds_of_events(chain, RuleTraffic(seed).blocks(chain, ROUNDS))
                chain = copied(upgrading[seed % 2])
                events |= kinds_of_events(chain, Protocol2Traffic(seed).blocks(chain, 6 * ROUNDS))
                chain = copied(later)
                traffic = SecondEditionTraffic(seed + 3)  # the first seeds have no due trigger
                events |= kinds_of_events(chain, traffic.blocks(chain, 5 * ROUNDS))
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise
        seed += 1
    print(f"{executed} transactions of {seed - first_seed} seeds: {DIGEST.hexdigest()}")
    print("The traffic committed", *sorted(events))


if __name__ == "__main__":
    locale.setlocale(locale.LC_ALL, "")
    # A quarter of the time would go into checking the same join files and key proofs again.
    for name in ("crypto_sign_open", "crypto_core_ed25519_is_valid_point"):
        setattr(nacl.bindings, name, lru_cache(10_000)(getattr(nacl.bindings, name)))
    main(*map(int, sys.argv[1:]))

"""Records the chains of a protocol version, once, when that version is released.

    python -m tests.unit.core.execution.recording docs/formats/chains-VERSION.json.xz

The ledger and the second implementation must agree on every header that is recorded.
"""

import json
import lzma
import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from hashlib import sha256, sha512
from typing import Any

from nacl.bindings import crypto_core_ed25519_add

from tests.support.execution.chain import UTILITY, Chain, signer
from tests.support.execution.hostile import founded
from tests.support.execution.rule_traffic import RuleTraffic
from tests.support.execution.ruling import MODEL, adopt
from tests.support.execution.twin_traffic import LIMITS, populated
from tests.support.ledger.wire import create, delete, set_, update
from tests.support.reference.comparison import (
    NARROW,
    Both,
    append,
    run_a_busy_day,
    run_content,
    run_decisions,
    run_everything,
    run_migrations,
    run_models,
    run_twins,
)
from twinledger.consensus import EntryKind
from twinledger.core.execution.results import Execution
from twinledger.core.ledger import domains
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.v1.governance_pb2 import Withdraw
from twinledger.v1.operation_pb2 import ROLE_DEVICE, AdmitIdentity, Operation
from twinledger.v1.transaction_pb2 import SignedTransaction

LITTLE_WORK = replace(DEFAULT_LIMITS, max_block_work=20_000)

# Of Ed25519 (RFC 8032): the order of the main group, and three points.
ORDER = 2**252 + 27742317777372353535851937790883648493
BASE_POINT = b"\x58" + b"\x66" * 31
ZERO_POINT = b"\x01" + bytes(31)
POINT_OF_ORDER_2 = (2**255 - 20).to_bytes(32, "little")


class Recorded(Both):
    """A chain that remembers its log entries and their headers."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.entries: list[dict[str, str | int]] = []

    def execute(
        self, payload: bytes, term: int = 1, kind: EntryKind = EntryKind.BLOCK
    ) -> Execution:
        execution = super().execute(payload, term, kind)
        header = execution.header.encode().hex()
        entry = {"term": term, "kind": kind.value, "payload": payload.hex(), "header": header}
        self.entries.append(entry)
        return execution


def run_rules(chain: Chain, seed: int) -> None:
    for payload in RuleTraffic(seed).blocks(chain, 12):
        append(chain, payload)


def run_a_withdrawal(chain: Chain, seed: int) -> None:
    withdrawal = Operation(withdraw=Withdraw(proposal=seed + 1))
    assert chain.submit(withdrawal, by=[signer("a/admin")]).committed


def run_costly_blocks(chain: Chain, _seed: int) -> None:
    """Blocks whose work, for replacing large records and for rules, exceeds the limit."""
    paths = "abcdef"
    chain.submit(create("t", set_("x", 0), model=MODEL))
    for path in paths:
        chain.submit(update("t", set_(path, bytes(220_000))))
    emptied = [set_(path, 0) for path in paths]
    assert chain.outcome(update("t", *emptied)) == "TOO_MUCH_REPLACED"
    refused = [chain.sign(update("t", *emptied[:5], delete("none"))) for _ in range(4)]
    assert chain.append(*refused)[-1].outcome == "BLOCK_FULL"
    adopt(chain, "require x.all(a, x.all(b, a == b))")
    sizes = (10, 60, 45, 45, 45, 45, 1)
    made = [create(f"t{n}", set_("x", [1] * size), model=MODEL) for n, size in enumerate(sizes)]
    assert chain.append(*map(chain.sign, made))[-1].outcome == "BLOCK_FULL"


def group_signature(body: bytes, levels: int) -> bytes:
    """Signs a body as one of a group, `levels` below the root."""
    node = sha256(b"\x00" + sha256(domains.TRANSACTION + body).digest()).digest()
    path = [sha256(bytes([level])).digest() for level in range(levels)]
    for sibling in path:
        node = sha256(b"\x01" + min(node, sibling) + max(node, sibling)).digest()
    return b"\x02" + UTILITY.key.sign(domains.SIGN_GROUP + node) + b"".join(path)


def chosen_signature(body: bytes, point: bytes, nonce: int, surplus: int = 0) -> bytes:
    """Signs a body with a chosen R (`point`) and r (`nonce`), and adds `surplus` to S."""
    assert isinstance(UTILITY.key, SigningKey)
    secret = int.from_bytes(sha512(UTILITY.key.seed).digest()[:32], "little")
    secret = secret & (2**254 - 8) | 2**254
    hashed = sha512(point + UTILITY.key.public_key + domains.SIGN_TRANSACTION + body).digest()
    scalar = (nonce + int.from_bytes(hashed, "little") * secret) % ORDER
    return point + (scalar + surplus).to_bytes(32, "little")


def run_signatures(chain: Chain, _seed: int) -> None:
    """Group signatures, and the signatures and the key on which libraries of Ed25519 disagree."""
    mixed_point = crypto_core_ed25519_add(BASE_POINT, POINT_OF_ORDER_2)
    cases: list[tuple[Callable[[bytes], bytes], bool]] = [
        *((partial(group_signature, levels=levels), 1 <= levels <= 6) for levels in range(8)),
        (lambda body: group_signature(body, 2)[:-32], False),
        (lambda body: b"\x03" + group_signature(body, 2)[1:], False),
        (partial(chosen_signature, point=BASE_POINT, nonce=1), True),
        (partial(chosen_signature, point=BASE_POINT, nonce=1, surplus=ORDER), False),
        (partial(chosen_signature, point=ZERO_POINT, nonce=0), False),  # OpenSSL accepts it
        (partial(chosen_signature, point=mixed_point, nonce=1), False),  # valid if multiplied by 8
    ]
    for number, (sign, valid) in enumerate(cases):
        body = SignedTransaction.FromString(chain.sign(create(f"t{number}"))).body
        signed = SignedTransaction(body=body, signatures=[sign(body)])
        assert chain.append(signed.SerializeToString())[0].committed == valid, number
    admission = AdmitIdentity(identity="utility/mixed", public_key=mixed_point, role=ROLE_DEVICE)
    assert chain.outcome(Operation(admit_identity=admission)) == "BAD_KEY"


def chains() -> Iterator[dict[str, object]]:
    plans: dict[str, tuple[Callable[[], Chain], Callable[[Chain, int], object], int]] = {
        "twins": (lambda: populated(Recorded(LIMITS)), run_twins, 2),
        "small blocks": (lambda: populated(Recorded(NARROW)), run_twins, 1),
        "models": (lambda: populated(Recorded()), run_models, 2),
        "migrations": (lambda: populated(Recorded(LIMITS)), run_migrations, 1),
        "content": (lambda: populated(Recorded(LIMITS)), run_content, 2),
        "rules": (Recorded, run_rules, 2),
        "costly blocks": (partial(Recorded, LITTLE_WORK), run_costly_blocks, 1),
        "hostile": (partial(founded, Recorded), run_everything, 3),
        "decisions": (partial(founded, Recorded), run_decisions, 2),
        "a withdrawal": (partial(founded, Recorded), run_a_withdrawal, 1),
        "a busy day": (partial(founded, Recorded), run_a_busy_day, 1),
        "signatures": (Recorded, run_signatures, 1),
    }
    for name, (begin, run, seeds) in plans.items():
        for seed in range(seeds):
            chain = begin()
            assert isinstance(chain, Recorded)
            run(chain, seed)
            genesis = chain.genesis.raw.decode()
            yield {"name": f"{name} {seed}", "genesis": genesis, "entries": chain.entries}


if __name__ == "__main__":
    with lzma.open(sys.argv[1], "xt") as file:
        json.dump(list(chains()), file, indent=1)

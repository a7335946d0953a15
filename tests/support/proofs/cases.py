"""One bundle of every kind, after four changes of the witnesses, with both kinds of anchor."""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache

from tests.support.ledger.wire import batch, create, increment, record, relate, set_, update
from tests.support.proofs.world import World
from tests.support.twins.build import model, prop, telemetry
from twinledger.client.operations import register_model
from twinledger.core.execution.transaction import parse
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.transaction import assemble
from twinledger.core.ledger.wire import read_message
from twinledger.core.proofs.building.builder import Builder
from twinledger.core.proofs.building.histories import (
    BlockTrees,
    history_claim,
    outcome_claim,
    transaction_claim,
)
from twinledger.core.proofs.building.reads import (
    block_claim,
    block_transactions_claim,
    parts_claim,
    state_claim,
    updates_claim,
)
from twinledger.core.proofs.checking.trust import TrustState
from twinledger.core.proofs.claims import Claim, TransactionClaim
from twinledger.core.proofs.verify import verify
from twinledger.v1.transaction_pb2 import SignedTransaction

PUMP, TANK = TwinId("pump-7"), TwinId("tank-1")
MODEL = model("dtmi:utility:Pump;1", prop("flow", "double"), telemetry("heat", "double"))
DAY = "22 November 2026"


def everything(_height: int, _index: int) -> bool:
    return True


@dataclass(frozen=True)
class Case:
    """A valid bundle with what a verifier needs to trust it."""

    name: str
    raw: bytes
    chain_id: bytes | None
    trusted: TrustState | None
    head: bytes | None
    recovered: bool = False

    @property
    def world(self) -> World:
        """The chain it is of."""
        return recovered_world() if self.recovered else world()


@cache
def world() -> World:
    """Heights: 1 creates, 2 and 6 replace a witness, at 6 one whose key is lost; others update;
    10 disqualifies one.

    At 11 its member has another one.
    """
    ledger = until_the_second_change()
    chain = ledger
    chain.append(chain.sign(update("tank-1", set_("level", 5.0))))
    chain.append()
    samples = record(
        "pump-8", batch("heat", [1, 2], [20.5, -3.0]), batch("heat", [2 * HOUR_US], [7])
    )
    pump = create("pump-8", set_("flow", 1.0), model=MODEL.id)
    chain.append(chain.sign(register_model(MODEL), pump, samples))
    chain.disqualify("regulator", "regulator-1")
    chain.replace_voter("regulator", "regulator-2")
    chain.append()
    return ledger


@cache
def recovered_world() -> World:
    """Heights up to 6 as there, then: 7 opens epoch 1, 8 changes witnesses, 9 updates."""
    ledger = until_the_second_change()
    ledger.recover()
    ledger.replace_voter("utility", "utility-2")
    ledger.append(ledger.sign(update("tank-1", set_("level", 7.0))))
    return ledger


def until_the_second_change() -> World:
    """Heights 0 to 6."""
    ledger = World()
    chain = ledger
    chain.append(
        chain.sign(
            create("tank-1", set_("level", 3.5)),
            create("pump-7", set_("flow", 12.5), set_("motor/starts", 1), model="Pump"),
            relate("pump-7", "feeds", "tank-1"),
        ),
        chain.sign(create("valve-1")),
        b"no transaction",
    )
    chain.replace_voter("maker", "maker-2")
    chain.append(chain.sign(update("pump-7", set_("flow", 13.0))))
    chain.append(
        chain.sign(update("tank-1", set_("level", 4.0))), chain.sign(update("gone", set_("x", 1)))
    )
    chain.append(chain.sign(update("pump-7", increment("motor/starts", 1))))
    chain.replace_voter("plant", "plant-2", lost=True)
    return ledger


def transaction_id(ledger: World, height: int, index: int = 0) -> bytes:
    return parse(ledger.blocks[height].transactions[index], ledger.genesis.limits).id


@cache
def cases() -> tuple[Case, ...]:
    """Every kind from genesis and from a head that a verifier trusted after the first change."""
    ledger = world()
    builder = ledger.builder()
    claims: dict[str, Claim] = {
        "head": builder.head_claim(),
        "twin": builder.twin_claim(PUMP),
        "old twin": builder.twin_claim(PUMP, 3),
        "property": builder.property_claim(PUMP, b"reported/flow"),
        "relationship": builder.property_claim(PUMP, b"relationship/feeds/tank-1"),
        "no property": builder.property_claim(PUMP, b"desired/flow"),
        "absent": builder.absent_claim(TwinId("pump-9")),
        "absent once": builder.absent_claim(TwinId("pump-8"), 8),
        "history": history_claim(builder, PUMP, None, readable=lambda *_: True),
        "old history": history_claim(builder, TANK, 4, readable=lambda *_: True),
        "silence": builder.silence_claim(PUMP, 5, 9),
        "transaction": transaction_claim(builder, transaction_id(ledger, 1)),
        "refused transaction": transaction_claim(builder, transaction_id(ledger, 4, 1)),
        "block": block_claim(builder, 1),
        "empty block": block_claim(builder, 8),
        "state": state_claim(builder, [b"consortium", b"protocol", b"twin/tank-1"]),
        "old state": state_claim(builder, [b"identity/maker/admin", b"policy/pump-7"], 4),
        "state of totals": state_claim(
            builder, [b"totals/pump-8/heat/1970-01-01T0%d" % h for h in range(3)]
        ),
        "property of a series": builder.property_claim(TwinId("pump-8"), b"telemetry/heat"),
        "state of a model": state_claim(
            builder, [f"{top}/{MODEL.id}".encode() for top in ("compiled", "model")]
        ),
        "parts": parts_claim(
            builder, {PUMP: [b"reported/flow", b"relationship/feeds/tank-1"], TANK: []}
        ),
        "transactions of a twin": updates_claim(builder, PUMP, 0, 100, everything),
        "transactions of a block": block_transactions_claim(builder, 1, [0, 1], everything),
        "transactions, none": block_transactions_claim(builder, 7, [], everything),
    }
    several = ledger.builder(endorsed=False)
    raw, chain_id = several.bundle(claims["head"]), ledger.genesis.chain_id
    return (
        *_before_recovery(claims, builder),
        Case("head through several changes", raw, chain_id, None, None),
        *_after_recovery(),
    )


def _after_recovery() -> Iterator[Case]:
    """From genesis, from a head of the epoch before, and from one of the epoch that goes on."""
    ledger = recovered_world()
    builder, chain_id = ledger.builder(), ledger.genesis.chain_id
    claims: dict[str, Claim] = {
        "head": builder.head_claim(),
        "twin": builder.twin_claim(TANK),
        "old transaction": transaction_claim(builder, transaction_id(ledger, 1)),
    }
    for size in (0, 4, 8):
        old = ledger.builder(size or None)
        head = old.bundle(old.head_claim()) if size else None
        trusted = verify(head, chain_id).trusted if head else None
        where = f"head {size}" if size else "genesis"
        for name, claim in claims.items():
            raw = builder.bundle(claim, size)
            known = None if size else chain_id
            yield Case(f"{name} after a recovery from {where}", raw, known, trusted, head, True)


def _before_recovery(claims: dict[str, Claim], builder: Builder) -> Iterator[Case]:
    ledger = world()
    old = ledger.builder(4)
    head = old.bundle(old.head_claim())
    first = verify(head, ledger.genesis.chain_id)
    return (
        Case(
            f"{name} {where}",
            builder.bundle(claim, size),
            chain_id,
            trusted,
            head if trusted else None,
        )
        for name, claim in claims.items()
        for where, size, chain_id, trusted in (
            ("from genesis", 0, ledger.genesis.chain_id, None),
            ("from a head", 4, None, first.trusted),
        )
    )


def claim_of(builder: Builder, height: int, index: int) -> TransactionClaim:
    """The claim that somebody would make of any transaction of a block."""
    outcome = BlockTrees(builder, height).outcome(index)
    return outcome_claim(builder, height, outcome)


def spoilt(raw: bytes) -> list[bytes]:
    """Returns forged copies of a transaction with the same body, as a hostile leader might add."""
    signed = read_message(SignedTransaction, raw)
    body_twice = assemble(signed.body, []) + raw
    return [assemble(signed.body, [bytes(64)]), body_twice]

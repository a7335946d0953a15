"""A chain with a dispute about a battery pack, and cases that senders could make of it."""

from collections.abc import Iterable, Iterator, Mapping
from functools import cache

from tests.support.execution.chain import MAKER, UTILITY
from tests.support.execution.protocol_2 import approving, asked, correcting, upgraded
from tests.support.execution.ruling import adopt
from tests.support.ledger.wire import batch, create, record, relate, set_, transfer, update
from tests.support.proofs.files import Ledger, ProofFile
from tests.support.twins import build
from twinledger.client import operations
from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.proofs import signed_transactions
from twinledger.core.proofs.building.histories import BlockTrees
from twinledger.core.proofs.building.reads import parts_claim, state_claim
from twinledger.core.proofs.claims import BlockReceipts, BlockState, CaseClaim, ReceiptProof
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.core.twins.series.range_totals import covering_keys

PACK = "dtmi:utility:Pack;1"
MARCH_US = 1_772_323_200_000_000
"""1 March 2026, months before the blocks."""
MARKUP = '<img src=x onerror="alert(1)">\n\u202e'


class Dispute(Ledger):
    """Its `heights` name the blocks."""

    def __init__(self, genesis: Genesis | None = None) -> None:
        super().__init__(genesis)
        self.heights: dict[str, int] = {}

    def commit(self, label, *changes, by=(UTILITY,), days=1):
        signed = self.sign(*changes, by=by)
        assert self.append(signed)[0].committed, self.newest.refusals
        self.heights[label] = self.size - 1
        self.append(time_us=self.now_us + days * DAY_US)

    def case(
        self,
        states: Mapping[int, Mapping[str, Iterable[str]]],
        values: Iterable[bytes] = (),
        signed: Iterable[str] = (),
        effects: Iterable[str] = (),
        headers: Iterable[int] = (),
        twin_id: str = "pack-7",
    ) -> CaseClaim:
        """Returns a case with twins' keys by height, and the named blocks' first transactions."""
        builder, last = self.builder(), max(states)
        proven_states = []
        for height, wanted in sorted(states.items()):
            keys = {twin: [key.encode() for key in own] for twin, own in wanted.items()}
            twins = parts_claim(builder, keys, height).twins
            proofs = state_claim(builder, values if height == last else (), height).values
            proven_states.append(BlockState(builder.block(height), twins, proofs))
        blocks = dict.fromkeys(headers, ())
        for label in {*signed, *effects}:
            height = self.heights[label]
            it = BlockTrees(builder, height).outcome(0, lambda *_, own=label: own in effects)
            body = signed_transactions.split(it.transaction) if label in signed else None
            blocks[height] = (
                ReceiptProof(it.receipt, it.receipt_path, it.sides, body, it.effects),
            )
        receipts = [BlockReceipts(builder.block(at), own) for at, own in sorted(blocks.items())]
        return CaseClaim(twin_id, tuple(proven_states), tuple(receipts))

    def totals(self, series, hours=48, *, hourly=False, twin_id="pack-7") -> list[bytes]:
        """Returns the keys of a series' totals from 1 March on, and of all their corrections."""
        keys = covering_keys(twin_id, series, MARCH_US, MARCH_US + hours * HOUR_US, hourly=hourly)
        corrections = self.state.scan(f"correction/{twin_id}/{series}/".encode())
        return [each.encode() for each in keys] + [key for key, _ in corrections]

    @property
    def order(self) -> str:
        """The id of the work order that the rule made."""
        ids = [key.decode().removeprefix("twin/") for key, _ in self.state.scan(b"twin/")]
        (order,) = set(ids) - {"pack-7", "cell-1", "other"}
        return order


def _model():
    contents = [build.prop(each, "double") for each in ("soh", "co2", "price")]
    model = build.model(
        PACK,
        *contents,
        build.prop("note", "string"),
        build.telemetry("heat", "double"),
        build.telemetry("incident", "string"),
        build.relationship("contains"),
    )
    model.contents[0].property.quantity.unit = "percent"
    model.contents[0].labels.display_name.add(language="en", text="State of health")
    model.contents[4].telemetry.unit = "degreeCelsius"
    return model


@cache
def dispute() -> Dispute:
    """The pack grows hot, a rule warns, it burns, it is sold, and somebody dates a warning back."""
    ledger = Dispute()
    upgraded(ledger)
    ledger.commit("model", operations.register_model(_model()), create("other"))
    order = 'create "Order" related by concerns with status = "open"'
    adopt(ledger, f"when telemetry.heat > 60 then {order} raise hot", scope=f'model "{PACK}"')
    values = set_("soh", 100.0), set_("co2", 4107.0), set_("price", 9999.5)
    ledger.commit("made", create("pack-7", *values, model=PACK))
    ledger.commit("cell", create("cell-1", set_("soh", 99)), relate("pack-7", "contains", "cell-1"))
    ledger.commit("worn", update("pack-7", set_("soh", 91.0)))
    times = [MARCH_US + n * HOUR_US for n in range(24)]
    heat = [20.0 + n % 7 for n in range(22)] + [2100.0, 25.0]
    hours = [batch("heat", [time], [each]) for time, each in zip(times, heat, strict=True)]
    ledger.commit("readings", record("pack-7", *hours))
    hot = record("pack-7", batch("heat", [MARCH_US + 25 * HOUR_US], [71.5]))
    ledger.commit("hot", hot, update("other", set_("secret", "tabasco")))
    fire = batch("incident", [MARCH_US + 35 * HOUR_US + HOUR_US // 5], ["fire"])
    ledger.commit("fire", record("pack-7", fire))
    change = SampleChange(times[22], 2100.0, 21.0)
    ledger.commit("slip", *correcting("pack-7", "heat", [(times[22], 2100.0)], change))
    ledger.commit("burnt", update("pack-7", set_("soh", 83.0), set_("note", MARKUP)), days=30)
    smoke_us = MARCH_US + 30 * HOUR_US
    early = operations.raise_event("pack-7", "smoke", MARKUP, observed_at=Timestamp(smoke_us))
    ledger.commit("dated back", early, update("other", set_("secret", "habanero")))
    assert approving(ledger, asked(ledger, transfer("pack-7", "maker")), MAKER).committed
    ledger.heights["sold"] = ledger.size - 1
    ledger.commit("retired", operations.retire_twin("pack-7"), by=(MAKER,))
    return ledger


def fair_case() -> CaseClaim:
    """Returns what an honest sender shows up to the fire."""
    ledger = dispute()
    at, own = ledger.heights, ["reported/soh", "reported/co2", "relationship/contains/cell-1"]
    order = ["reported/status", "relationship/concerns/pack-7"]
    return ledger.case(
        {
            at["worn"] - 1: {"pack-7": own},
            at["burnt"] - 1: {"pack-7": own},
            at["burnt"] + 1: {"pack-7": own, "cell-1": ["reported/soh"], ledger.order: order},
        },
        [f"model/{PACK}".encode(), *ledger.totals("heat"), *ledger.totals("incident")],
        signed=["fire"],
        effects=["hot"],
    )


def dispute_files() -> Iterator[ProofFile]:
    """Yields cases that need every sentence."""
    ledger = dispute()
    at, newest = ledger.heights, ledger.size - 1
    keys = [leaf.key.decode() for leaf in ledger.twin("pack-7", newest).leaves]
    yield ledger.file("fair case", fair_case())
    yield ledger.file("bare case", ledger.case({at["made"]: {"pack-7": []}}))
    one = {at["made"]: {"pack-7": ["reported/co2"]}}
    yield ledger.file("case of one value", ledger.case(one, headers=[at["made"] + 1]))
    yield ledger.file("case without totals", ledger.case(one, signed=["fire", "hot"]))
    whole = {height: {"pack-7": keys, "other": ["reported/secret"]} for height in range(newest + 1)}
    values = [*ledger.totals("heat", hourly=True), *ledger.totals("incident"), *ledger.totals("no")]
    yield ledger.file("whole case", ledger.case(whole, values, at.keys(), at.keys()))
    apart = {at["made"]: {"pack-7": keys}, newest: {"pack-7": keys}}
    yield ledger.file("dated back", ledger.case(apart, signed=["fire", "dated back"]))

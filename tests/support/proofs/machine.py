"""Files with more than half a page to say, and cases whose hashes hold but not their form."""

from collections.abc import Iterator
from dataclasses import replace
from functools import cache

from tests.support.execution.chain import MAKER, UTILITY
from tests.support.execution.protocol_2 import approving, asked, correcting, upgraded
from tests.support.execution.ruling import adopt
from tests.support.ledger.wire import batch, create, record, relate, retire, set_, transfer, update
from tests.support.proofs.cases import everything
from tests.support.proofs.disputes import MARCH_US, PACK, Dispute, dispute, fair_case
from tests.support.proofs.files import ProofFile
from tests.support.twins import build
from twinledger.client import operations
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.names import TwinId
from twinledger.core.proofs import signed_transactions
from twinledger.core.proofs.building.histories import BlockTrees, history_claim
from twinledger.core.proofs.building.reads import block_claim, parts_claim
from twinledger.core.proofs.claims import BlockReceipts, ReceiptProof
from twinledger.core.proofs.traces import encode_trace
from twinledger.core.twins.series.corrections import SampleChange

_ID = TwinId("pack-7")
_CELLS = [f"cell-{n}" for n in range(20)]
_MOTOR, _BASE = "dtmi:utility:Motor;1", "dtmi:utility:Base;1"


def _models():
    motor = build.model(_MOTOR, build.prop("speed", "long"))
    motor.contents[0].property.quantity.unit = "per minute"
    motor.contents[0].labels.display_name.add(language="de", text="Drehzahl")
    base = build.model(_BASE, build.prop("size", build.obj(width="double")))
    base.schemas[0].object.fields[0].quantity.unit = "metre"
    base.contents[0].labels.display_name.add(language="en", text="Size")
    pack = build.model(
        PACK,
        *(build.prop(each, "long", writable=True) for each in "abcde"),
        *(build.telemetry(each, "double") for each in ("heat", "load", "wear")),
        build.relationship("contains"),
        build.component("motor", _MOTOR),
        extends=[_BASE],
    )
    pack.contents[7].telemetry.unit = "percent"
    pack.contents[0].labels.display_name.add(language="de", text="Alter")
    pack.contents[0].labels.display_name.add(language="en-GB", text="Age")
    return map(operations.register_model, (motor, base, pack))


def _alarm(name, observed_us=None):
    operation = operations.raise_event(_ID, name)
    if observed_us is not None:
        operation.raise_event.observed_at_us = observed_us
    return operation


@cache
def machine() -> Dispute:
    """A pack with 20 cells works, warns, is corrected and sold; then it and its cells retire."""
    ledger = Dispute()
    upgraded(ledger)
    ledger.commit("models", *_models())
    adopt(ledger, "when telemetry.heat > 60 then raise hot", scope=f'model "{PACK}"')
    values = [set_(each, 1) for each in (*"abcde", "motor/speed")]
    ledger.commit("made", create(_ID, *values, set_("size", {"width": 2.0}), model=PACK))
    ledger.commit("cells", *(create(each, set_("soh", 99)) for each in _CELLS))
    ledger.commit("links", *(relate(_ID, "contains", each) for each in _CELLS[:-1]))
    ledger.commit("work", *(update(_ID, set_("a", n)) for n in range(40)))
    ledger.commit("wish", operations.update_twin(_ID, desired={"b": 5}, observed_at=MARCH_US))
    ledger.commit("smoke", _alarm("smoke", MARCH_US))
    heat = batch("heat", [MARCH_US + 50 * HOUR_US], [70.0])
    ledger.commit("hot", record(_ID, heat, batch("load", [MARCH_US + 51 * HOUR_US], [5.0])))
    ledger.commit("noise", *(_alarm("noise") for _ in range(7)))
    closing = operations.close_alarm(_ID, "smoke", 63, reason="a test " * 50)
    ledger.commit("closed", closing, record(_ID, batch("wear", [MARCH_US], [9.0])))
    change = SampleChange(MARCH_US, 9.0, 1.0)
    ledger.commit("slip", *correcting(_ID, "wear", [(MARCH_US, 9.0)], change))
    assert approving(ledger, asked(ledger, transfer(_ID, "maker")), MAKER).committed
    ledger.commit("spare", create("spare"), *(retire(each, "spare") for each in _CELLS))
    ledger.commit("retired", retire(_ID, "spare"), by=(MAKER,))
    good = [ledger.sign(create(f"new-{n}"), by=(UTILITY,)) for n in range(15)]
    ledger.append(*good, *(ledger.sign(update(f"gone-{n}", set_("x", 1))) for n in range(30)))
    return ledger


@cache
def machine_files() -> dict[str, ProofFile]:
    """Returns the files by their names."""
    ledger = machine()
    builder, newest, at = ledger.builder(), ledger.size - 1, ledger.heights
    keys = [leaf.key.decode() for leaf in ledger.twin(_ID, newest).leaves]
    twins = {_ID: keys, "cell-0": ["reported/soh"], "cell-19": [], "spare": []}
    models = [f"model/{each}".encode() for each in (PACK, _BASE, _MOTOR)]
    totals = [key for each in ("heat", "load", "wear") for key in ledger.totals(each)]
    states = {at["made"]: {_ID: keys}, newest: twins}
    parts = dict.fromkeys(_CELLS[:3], (b"reported/soh",)) | {_ID: [*map(str.encode, keys)]}
    claims = {
        "passport": history_claim(builder, _ID, None, everything, lambda *_: True),
        "pruned passport": history_claim(builder, _ID, None, lambda it, _: it == at["work"]),
        "passport without content": history_claim(builder, _ID, None, lambda *_: False),
        "block": block_claim(builder, newest),
        "parts": parts_claim(builder, parts, newest),
        "crowded case": ledger.case(states, models + totals, at.keys(), at.keys()),
        "case without a needed model": ledger.case(states, models[:2], ["noise"]),
        "case of an old model": ledger.case(states | {newest: {}}, models + totals, [], ["hot"]),
        "case of a part": ledger.case({newest: twins}, twin_id="cell-0"),
    }
    files = {name: ledger.file(name, claim) for name, claim in claims.items()}
    trace = [builder.bundle(builder.twin_claim(TwinId(each))) for each in (_ID, *_CELLS[:-1])]
    return files | {"trace": ProofFile("trace", encode_trace(trace), ledger.genesis.chain_id)}


def unsound_cases() -> Iterator[tuple[ProofFile, str]]:
    """Yields files, each with the code that refuses it."""
    ledger, fair = dispute(), fair_case()
    *earlier, last = fair.states
    hot, fire = fair.blocks
    alone = {ledger.size - 1: {"pack-7": []}}
    heat = ledger.totals("heat", 3, hourly=True)
    of_states = {
        "no state": replace(fair, states=()),
        "another twin": replace(fair, id="other"),
        "a state twice": replace(fair, states=(*earlier, *earlier, last)),
        "twins out of order": replace(fair, states=(replace(last, twins=last.twins[::-1]),)),
        "early values": replace(fair, states=(last, *ledger.case(alone).states)),
        "a policy": ledger.case(alone, [b"policy/pack-7"]),
        "an absent model": ledger.case(alone, [b"model/dtmi:utility:None;1"]),
        "a gap": ledger.case(alone, [heat[0], heat[2]]),
        "a correction alone": ledger.case(alone, heat[3:]),
        "a correction of other hours": ledger.case(alone, heat),
    }

    def with_hot(*receipts):
        return replace(fair, blocks=(replace(hot, receipts=receipts),))

    (warning,), (burning,) = hot.receipts, fire.receipts
    of_receipts = {
        "blocks out of order": replace(fair, blocks=(fire, hot)),
        "a receipt twice": with_hot(warning, warning),
        "nothing disclosed": with_hot(replace(warning, effects=())),
        "effects out of order": with_hot(replace(warning, effects=warning.effects[::-1])),
        "another transaction": with_hot(replace(warning, transaction=burning.transaction)),
    }
    for code, claims in (("PROOF_STATE", of_states), ("PROOF_TRANSACTION", of_receipts)):
        yield from ((ledger.file(name, claim), code) for name, claim in claims.items())
    yield _with_a_rejection(), "PROOF_TRANSACTION"


def _with_a_rejection() -> ProofFile:
    ledger = machine()
    builder, newest = ledger.builder(), ledger.size - 1
    it = BlockTrees(builder, newest).outcome(20)
    signed = signed_transactions.split(it.transaction)
    receipt = ReceiptProof(it.receipt, it.receipt_path, it.sides, signed)
    blocks = (BlockReceipts(builder.block(newest), (receipt,)),)
    return ledger.file("a rejection", replace(ledger.case({newest: {_ID: []}}), blocks=blocks))

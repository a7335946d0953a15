"""A chain on which a pack fails, warnings come in time or too late, and its cell is replaced."""

from functools import cache

from tests.support.execution.protocol_2 import upgraded
from tests.support.ledger.wire import batch, create, record, set_, transfer, update
from tests.support.proofs.disputes import MARCH_US, Dispute
from tests.support.proofs.files import ProofFile
from tests.support.twins import build
from twinledger.client import operations as op
from twinledger.core.ledger.limits import HOUR_US
from twinledger.v1.operation_pb2 import Operation

PACK = "pack-7"
_FAHRENHEIT, _CELSIUS = "dtmi:utility:Oven;1", "dtmi:utility:Oven;2"
_STATE, _SOH, _SEAL = "reported/state", "reported/soh", "reported/seal"
_OLD, _NEW = "relationship/contains/cell-z", "relationship/contains/cell-a"


def _hour(number: float) -> int:
    return MARCH_US + int(number * HOUR_US)


def _model(model_id: str, unit: str):
    model = build.model(model_id, build.telemetry("heat", "double"))
    model.contents[0].telemetry.unit = unit
    model.labels.display_name.add(language="en", text="Kiln")
    return op.register_model(model)


@cache
def repairs() -> Dispute:
    ledger = Dispute()
    upgraded(ledger)

    def commit(label, *changes):
        ledger.commit(label, *changes, days=0)

    def setting(hour, twin=PACK, **values):
        return op.update_twin(twin, set=values, observed_at=_hour(hour))

    def alarm(name, hour):
        return op.raise_event(PACK, name, observed_at=_hour(hour))

    def fitting(cell, hour, **more):
        return op.relate(PACK, "contains", cell, observed_at=_hour(hour), **more)

    twins = [op.create_twin(each, observed_at=_hour(0)) for each in (PACK, "cell-z", "cell-a")]
    commit("made", *twins, setting(0, state="ok", soh=100, seal="intact", colour="red"))
    commit("fitted", fitting("cell-z", 1, properties={"price": 876}))
    commit("in time", alarm("hot", 10))
    commit("failed", setting(20, soh=40, state="failed"))
    commit("just before", op.raise_event(PACK, "smoke", observed_at=_hour(20) - 1))
    commit("cell failed", setting(22, "cell-z", state="burst"))
    commit("before the cell", alarm("gas", 21))
    commit("together", alarm("noise", 23), setting(24, state="burnt"))
    commit(
        "swap",
        op.unrelate(PACK, "contains", "cell-z", observed_at=_hour(30)),
        fitting("cell-a", 30),
    )
    commit("late value", setting(5, soh=88), op.update_twin(PACK, delete=["seal"]))
    for hour in range(40, 45):
        commit(f"repair {hour}", setting(hour, state=f"repair {hour}"))
    offer = [update(PACK, set_("price", 5)), transfer(PACK, "maker")]
    commit(
        "secrets",
        op.raise_event(PACK, "leak", {"litres": 3}),
        op.relate(PACK, "near", "cell-a", properties={"rent": 1}),
        op.ask_approval(offer, ["member:maker"], "a sale"),
    )
    commit("models", _model(_FAHRENHEIT, "degreeFahrenheit"), _model(_CELSIUS, "degreeCelsius"))
    commit("oven", create("oven", model=_FAHRENHEIT))
    commit(
        "heat", record("oven", batch("heat", [_hour(1), _hour(1.1), _hour(1.2)], [1.0, 1.0, 2.0]))
    )
    commit("migrated", Operation(migrate_twin={"twin_id": "oven", "model": _CELSIUS}))
    return ledger


@cache
def repair_files() -> dict[str, ProofFile]:
    """Returns the cases by their names."""
    ledger = repairs()
    at, case = ledger.heights, ledger.case
    failed = {at["made"]: {PACK: [_STATE]}, at["failed"]: {PACK: [_STATE]}}
    part = {at["cell failed"]: {PACK: [], "cell-z": [_STATE]}}
    swap = {at["fitted"]: {PACK: [_OLD]}, at["swap"]: {PACK: [_NEW], "cell-a": []}}
    own = {PACK: [_SOH, _SEAL, "reported/colour"]}
    values = dict.fromkeys([at["made"], at["failed"], at["late value"]], own)
    models = [f"model/{each}".encode() for each in (_FAHRENHEIT, _CELSIUS)]
    totals = [*models, *ledger.totals("heat", twin_id="oven")]

    def oven(*labels, signed=()):
        return case({at[each]: {"oven": []} for each in labels}, totals, signed, twin_id="oven")

    claims = {
        "in time": case(failed, signed=["in time"]),
        "just before": case(failed, signed=["just before"]),
        "with the operation": case(failed, signed=["in time", "failed", "just before"]),
        "before the cell": case(part, signed=["before the cell"]),
        "together": case(failed, signed=["together"]),
        "repairs": case(failed, signed=["in time", *(f"repair {n}" for n in range(40, 45))]),
        "swap": case(swap, signed=["swap"]),
        "swap without its operations": case(swap),
        "fitting alone": case({at["swap"]: {PACK: []}}, signed=["fitted"]),
        "values": case(values),
        "secrets": case({at["fitted"]: {PACK: [_OLD]}}, signed=["secrets"]),
        "one model": oven("oven", "heat"),
        "one model since the creation": oven("heat", signed=["oven"]),
        "only the later model": oven("migrated"),
        "two models": oven("migrated", signed=["oven"]),
    }
    return {name: ledger.file(name, claim) for name, claim in claims.items()}

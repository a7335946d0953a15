"""A cell maker, a pack maker and a car maker rely on each other's rules, through the SDK."""

from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from tests.support.ledger.refusals import refused
from tests.support.nodes.devnets import running_devnet
from tests.support.nodes.previewing import interface
from twinledger.client import Code, Permission, connect_sync
from twinledger.client import operations as op
from twinledger.system.warning import redirected

CELL_MAKER, PACK_MAKER, CAR_MAKER = "utility", "maintenance", "sensors"
LOT, CELL, PACK = (f"dtmi:utility:{each};1" for each in ("Lot", "Cell", "Pack"))
PLAUSIBLE = "require !has(soh) || (soh >= 20 && soh <= 100)"
TERMS = f"follows the twin ends only with {PACK_MAKER}"


def flag(name):
    return {"@type": "Property", "name": name, "schema": "boolean"}


MODELS = [
    interface(
        PACK,
        flag("quarantine"),
        {"@type": "Property", "name": "co2", "schema": "integer"},
        {"@type": "Telemetry", "name": "soh", "schema": "double"},
    ),
    interface(
        CELL,
        flag("defective"),
        {"@type": "Relationship", "name": "builtInto", "target": PACK, "maxMultiplicity": 1},
    ),
    interface(LOT, flag("recalled"), {"@type": "Relationship", "name": "includes", "target": CELL}),
]


@contextmanager
def warnings():
    seen = []
    with redirected(seen.append):
        yield seen


@pytest.fixture(scope="module")
def firms(tmp_path_factory):
    with (
        running_devnet(tmp_path_factory.mktemp("battery") / "D", 3) as devnet,
        ExitStack() as stack,
    ):
        layout = devnet.layout
        keys = [layout.identity(f"{each}/admin") for each in (CELL_MAKER, PACK_MAKER, CAR_MAKER)]
        cells, packs, cars = (
            stack.enter_context(connect_sync(profile=layout.profile, identity=each))
            for each in keys
        )
        cells.models.add(MODELS)
        packs.linearize()
        for name, body in {
            "plausible": f"{TERMS} {PLAUSIBLE}",
            "footprint": f"{TERMS} require !has(before.co2) || co2 == before.co2",
        }.items():
            with warnings():
                packs.rules.add(f'rule {name} for model "{PACK}" and subtypes {body}', accept=True)
        yield SimpleNamespace(cells=cells, packs=packs, cars=cars, keys=keys)


def month(number):
    return datetime(2025, number, 1, tzinfo=UTC)


def sell(firms, pack):
    with warnings() as seen:
        firms.packs.access.transfer(pack, CAR_MAKER, authors=firms.keys[1:])
    firms.cars.linearize()
    return " ".join(seen)


def test_a_sale_ends_no_rule_and_the_buyer_cannot_end_one_alone(firms):
    firms.packs.twins.create("pack-1", model=PACK, set={"co2": 4107})
    assert "maintenance/plausible@1" in sell(firms, "pack-1")
    with refused(Code.RULE_VIOLATED):
        firms.cars.twins.record("pack-1", {"soh": [(month(1), 250.0)]})
    with refused(Code.RULE_VIOLATED):
        firms.cars.twins.update("pack-1", set={"co2": 1000})
    with refused(Code.PARTY_MISSING):
        firms.cars.rules.disable("maintenance/plausible", twin_id="pack-1")


def test_a_partners_rule_stops_no_valid_reading_and_needs_no_grant(firms):
    firms.cars.linearize()
    with warnings():
        firms.cars.rules.accept("maintenance/plausible@1")
    firms.cars.twins.create("pack-2", model=PACK)
    firms.cars.twins.record("pack-2", {"soh": [(month(1), 99.0)]})
    assert firms.cars.twins.get("pack-2").series[0].value == 99


@pytest.mark.parametrize("values", [{7: 90.0, 8: 8.7, 9: 87.0}, {1: 5.0}])
def test_a_bad_reading_passes_neither_inside_a_batch_nor_with_an_earlier_date(firms, values):
    pack = f"pack-of-{len(values)}"
    firms.packs.twins.create(pack, model=PACK)
    firms.packs.twins.record(pack, {"soh": [(month(6), 91.0)]})
    with refused(Code.RULE_VIOLATED):
        firms.packs.twins.record(pack, {"soh": [(month(at), it) for at, it in values.items()]})
    assert min(firms.packs.twins.samples(pack, "soh").values) >= 20


def test_a_recall_reaches_each_cell_of_its_lot(firms):
    recall = f'rule recall for model "{LOT}" when recalled then set defective = true on '
    (warning,) = firms.cells.rules.check(f"{recall} includes").warnings
    assert "on each includes" in warning.message
    firms.cells.rules.add(f"{recall} each includes", accept=True)
    cells = [f"cell-{number}" for number in range(200)]
    firms.cells.submit(
        op.create_twin("lot", model=LOT),
        *[op.create_twin(each, model=CELL) for each in cells],
        *[op.relate("lot", "includes", each) for each in cells],
    )
    firms.cells.twins.update("lot", set={"recalled": True})
    marked = [it.id for it in firms.cells.twins.list(model=CELL) if it.reported.get("defective")]
    assert set(cells) <= set(marked)


def test_a_sold_pack_is_quarantined_once_its_buyer_allows_that_for_the_fleet(firms):
    text = (
        f'rule bad-cell for model "{CELL}" when defective then set quarantine = true on builtInto'
    )
    with warnings():  # a recall's effect would not fire it
        firms.packs.rules.add(text, accept=True)
    firms.packs.twins.create("pack-3", model=PACK)
    for cell in ("left", "right"):
        firms.packs.submit(op.create_twin(cell, model=CELL), op.relate(cell, "builtInto", "pack-3"))
    assert "bad-cell" in sell(firms, "pack-3")
    with warnings() as seen:
        firms.packs.twins.update("left", set={"defective": True})
    assert "ACCESS_DENIED" in " ".join(seen)
    subject = f"member:{PACK_MAKER}:operator"
    firms.cars.access.grant_fleet(PACK, subject, [Permission.WRITE], path="reported/quarantine")
    firms.packs.linearize()
    firms.packs.twins.update("right", set={"defective": True})
    assert firms.packs.twins.get("pack-3").reported["quarantine"] is True

"""Runs `table` against each of the `ways`, on one devnet with a mirror. Each cell has its twin."""

from collections.abc import Iterator
from functools import reduce
from pprint import pformat
from typing import Any

import pytest

from tests.integration.inputs.rows import ERASED, MODEL, MODELS, PRIVATE, At, Private, Row
from tests.integration.inputs.table import NOTHING, ROWS
from tests.integration.inputs.ways import WRITERS, Rows, Site
from tests.support.mirror.signing import SigningMirror
from tests.support.nodes.devnets import running_devnet
from twinledger.client import SyncLedger, Timestamp, Twin, connect_sync, operations

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")

_SOME = ROWS[::5]
"""A twin's page takes long to draw, so the forms get the other rows only with --full."""
RUNS = [  # each with the least number of rows that its way must be able to express
    pytest.param("cli", ROWS, 185, id="cli"),
    pytest.param("sdk", ROWS, 150, id="sdk"),
    pytest.param("rest", ROWS, 140, id="rest"),
    pytest.param("import", ROWS, 180, id="import"),
    pytest.param("mqtt", ROWS, 175, id="mqtt"),
    pytest.param("go", ROWS, 140, id="go"),
    pytest.param("typescript", ROWS, 145, id="typescript"),
    pytest.param("forms", _SOME, 20, id="forms-some"),
    pytest.param("forms", ROWS, 125, id="forms-all", marks=pytest.mark.full),
]
SECRET = "the first secret"


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    folder = tmp_path_factory.mktemp("inputs")
    with (
        pytest.MonkeyPatch.context() as patch,
        running_devnet(folder / "D") as net,
        SigningMirror(net.layout, folder / "mirror", "utility") as mirror,
        connect_sync(profile=net.layout.profile, identity=net.layout.identity()) as ledger,
    ):
        patch.setenv("XDG_STATE_HOME", str(folder))
        mirror.person("ana")
        yield Site(folder, mirror, ledger)


@pytest.fixture(scope="module")
def owner(site: Site) -> Iterator[SyncLedger]:
    """Prepares and reads the twins, so that no writer knows anything about them."""
    layout = site.mirror.layout
    with connect_sync(profile=layout.profile, identity=layout.identity()) as ledger:
        ledger.models.add(MODELS)
        yield ledger


def create_twins(owner: SyncLedger, rows: Rows) -> int:
    """Returns the height at which they are ready."""
    models = {twin: MODEL if row.has_model else "" for twin, row in rows.items()}
    creations = [operations.create_twin(twin, model=it) for twin, it in models.items()]
    assert not [each.error for each in owner.submit_many(creations) if each.error]
    steps = []
    for twin, row in rows.items():
        if (path := row.path.partition("/")[0]) in (PRIVATE, ERASED):
            steps += owner.content.stage(twin, {path: SECRET}, readers=["member:utility"])
            steps += [operations.erase_content(twin, f"reported/{path}")] * (path == ERASED)
    return owner.submit(*steps, certified=True).height


def stored(owner: SyncLedger, twin: Twin, row: Row) -> Any:
    """Returns what the ledger has of a row. An object may be stored whole or by fields."""
    for series in twin.series:
        if not row.at:
            return series.value
        (time_us,) = owner.twins.samples(twin.id, series.name).times_us
        return At(Timestamp(time_us).isoformat())
    if row.at and twin.properties:
        return At(Timestamp(twin.properties[0].origin.observed_at_us).isoformat())
    if twin.properties:
        whole: Any = {}
        for path, value in twin.reported.items():
            *parents, last = path.split("/")
            reduce(lambda inner, key: inner.setdefault(key, {}), parents, whole)[last] = value
        return reduce(dict.get, row.name.split("/"), whole)
    private = owner.twins.get(twin.id).reported if twin.contents else {}
    return next((Private(each) for each in private.values() if each != SECRET), NOTHING)


@pytest.mark.parametrize(("way", "table", "rows_min"), RUNS)
def test_each_input_has_its_outcome_and_no_block_gets_a_rejected_transaction(
    site, owner, way, table, rows_min
):
    prefix = f"{way}-{len(table)}-"
    rows = {f"{prefix}{number:03}": row for number, row in enumerate(table) if way in row.only}
    site.mirror.wait_for(first := create_twins(owner, rows))

    refusals = WRITERS[way](site, rows)

    rejected = [
        transaction
        for block in owner.blocks(first, owner.linearize())
        for transaction, receipt in zip(block.transactions, block.receipts, strict=True)
        if not receipt.committed
    ]
    faults = []
    for twin in (each for each in owner.twins.list(prefix=prefix) if each.id in refusals):
        row, code = rows[twin.id], refusals[twin.id]
        outcome = stored(owner, twin, row)
        if code:
            outcome = code if outcome is NOTHING else (code, outcome)
        # Unlike ==, the printed form tells 1 from 1.0 and True.
        actual, right = (pformat(each, width=999) for each in (outcome, row.outcome_on(way)))
        if actual != right:
            faults.append(f"{row}: {actual} instead of {right}")
        elif any(twin.id.encode() in each for each in rejected):
            faults.append(f"{row}: a block has a rejected transaction")
    if faults:
        pytest.fail("\n".join([f"{len(faults)} of {len(refusals)} rows", *faults]), pytrace=False)
    assert not rejected
    assert len(refusals) >= rows_min

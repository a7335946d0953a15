"""A sample keeps the unit in which it was recorded."""

from tests.support.mirror.iceberg import Exported
from tests.support.twins.build import model, telemetry
from tests.unit.mirror.reading.private.tanks import T0, Site
from twinledger.client import operations as op
from twinledger.v1.operation_pb2 import MigrateTwin

MODELS = {"dtmi:utility:Tank;1": "metre", "dtmi:utility:Tank;2": "centimetre"}


def test_a_migration_changes_the_unit_of_later_samples_only(tmp_path):
    with Site(tmp_path / "mirror.sqlite", tmp_path) as site:
        for model_id, unit in MODELS.items():
            message = model(model_id, telemetry("level", "double"), telemetry("depth", "double"))
            for each in message.contents:
                each.telemetry.unit = unit
            site.run(op.register_model(message))
        site.run(op.create_twin("tank", model=min(MODELS)))
        site.files.record({site.bind("tank"): [(T0 + 1, 1.5)]})
        site.run(
            op.record("tank", {"depth": [(T0 + 1, 1.5)]}),
            op.Operation(migrate_twin=MigrateTwin(twin_id="tank", model=max(MODELS))),
            op.record("tank", {"depth": [(T0, 150.0)]}),
        )
        site.files.record({site.slot("tank"): [(T0, 150.0)]})
        site.kept.catch_up()
        tables = Exported(site, tmp_path, tmp_path / "tables")
        tables.catch_up()
        for name in ("public_samples", "private_samples"):
            assert tables.rows(name, "number", "unit") == [(150, "centimetre"), (1.5, "metre")]

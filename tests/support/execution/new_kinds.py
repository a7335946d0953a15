"""Operations of `utility`'s admin that leave a record of each kind that protocol 2 adds."""

from tests.support.execution.protocol_2 import correcting
from tests.support.execution.ruling import adopted, definition
from tests.support.ledger.wire import migrate
from twinledger.client import operations
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.v1 import access_pb2, model_pb2
from twinledger.v1.operation_pb2 import Operation

HOUR_US = 1_600_002_000_000_000
_MODEL = "dtmi:utility:Linking;1"


def leaving_every_new_kind() -> list[Operation]:
    """Each is for a transaction of its own. The twin `new` then has the samples 20 and 21."""
    metres = {"name": "metres", "quantity": {"schema": {"standard": "integer"}}}
    feeds = {"name": "feeds", "relationship": {"properties": [metres]}}
    model = model_pb2.Model(id=_MODEL, dtdl_version=3, contents=[feeds])
    rule = access_pb2.AccessRule(
        subject="everyone",
        effect=access_pb2.EFFECT_GRANT,
        permissions=[access_pb2.PERMISSION_RELATE],
    )
    hour, corrected = ([(HOUR_US, 20), (HOUR_US + 1, value)] for value in (2100, 21))
    return [
        operations.register_model(model),
        operations.create_twin("new"),
        operations.create_twin("linking", model=_MODEL),
        operations.relate("linking", "feeds", "new", properties={"metres": 3}),
        operations.record("new", {"soh": hour}),
        *correcting("new", "soh", hour, SampleChange(HOUR_US + 1, 2100, 21)),
        correcting("new", "soh", corrected, SampleChange(HOUR_US, 20, 19))[0],
        *_of_rules(),
        operations.put_fleet_rule(_MODEL, rule),
        operations.ask_approval([operations.retire_twin("new")], ["member:utility"], "worn out"),
    ]


def _of_rules() -> list[Operation]:
    """A rule with subtypes fires on each part of a lot, and follows it to an earlier model."""
    old, new = (f"dtmi:utility:Lot;{version}" for version in (1, 2))
    includes = {"name": "includes", "relationship": {}}
    body = "follows the twin when now > timestamp(0) then set recalled = true on each includes"
    return [
        *(
            operations.register_model(model_pb2.Model(id=each, dtdl_version=3, contents=[includes]))
            for each in (old, new)
        ),
        *adopted(definition(body, "recall", f'model "{new}" and subtypes')),
        operations.create_twin("lot", model=new),
        migrate("lot", old),
    ]

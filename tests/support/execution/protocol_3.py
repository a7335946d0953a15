"""A chain in memory under protocol 3, and segments and seals on it that have no files."""

from tests.support.execution.chain import Chain
from tests.support.execution.protocol_2 import upgraded
from twinledger.client import operations as op
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.twins.private.bindings import (
    SeriesBinding,
    find_private_series,
    find_private_twin,
)
from twinledger.core.twins.private.days import find_day
from twinledger.v1.operation_pb2 import Operation

US, THEM = "member:utility", "member:maker"


def after(*operations: Operation, chain: Chain | None = None) -> Chain:
    """A chain on which `utility` has made `pump`, a Pump, and then these operations."""
    chain = upgraded(chain, version=3)
    for each in (op.create_twin("pump", model="Pump"), *operations):
        assert chain.outcome(each) == "COMMITTED"
    return chain


def bind(*readers: str, series: str = "flow", twin: str = "pump", **options: object) -> Operation:
    return op.bind_series(twin, [series], readers or [US], **options)


def slots(chain: Chain, twin: str = "pump", series: str = "flow") -> dict[int, SeriesBinding]:
    record = find_private_series(chain.state, twin, series)
    return record.slots(find_private_twin(chain.state, twin).number) if record else {}


def root_of(least: int, greatest: int, fill: int = 0) -> bytes:
    return least.to_bytes(8) + greatest.to_bytes(8) + bytes([fill]) * 32


def segment(chain: Chain, twin: str = "pump", binding: int = -1, **fields: object) -> Operation:
    """A segment of the present hour for one binding of a twin's `flow`."""
    slot, it = [*slots(chain, twin).items()][binding]
    usual = {"collection": it.collection, "day": chain.now_us // DAY_US, "file": bytes(32)}
    usual |= {"root": root_of(slot, slot), "hours": 1 << chain.now_us // HOUR_US % 24}
    return op.commit_segment(**usual | {"as_of": chain.newest.header.height} | fields)


def next_seal(chain: Chain, collection: str, day: int, **fields: object) -> Operation:
    """The next seal of all segments of a day."""
    record = find_day(chain.state, collection, day)
    number = record.seals[-1].number + 1 if record.seals else 1
    usual = {"number": number, "segments": record.segments, "digest": record.digest}
    usual |= {"root": root_of(0, 0, number % 256), "file": bytes(32)}
    return op.seal_day(collection, day, **usual | fields)

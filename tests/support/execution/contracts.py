"""A chain in memory with a twin and rules of the second edition, and a clock that can be set."""

from collections.abc import Sequence

from tests.support.execution.chain import SECOND_US, START_US, UTILITY, Chain, Judged
from tests.support.execution.protocol_2 import upgraded
from tests.support.execution.ruling import MODEL, adopt
from tests.support.ledger.wire import create
from twinledger.client import Samples, operations
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.transaction import Signer
from twinledger.core.ledger.values import from_wire
from twinledger.core.queries.twin_rules import bindings
from twinledger.core.twins.effects import EffectRecord
from twinledger.core.twins.reading import load_twin
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.twin_service_pb2 import TwinMove

MINUTE_US = 60 * SECOND_US
PAST_US = START_US - 30 * 24 * 60 * MINUTE_US
"""The time from which the minutes of samples count, unless they are live."""


def ruled(
    *bodies: str, chain: Chain | None = None, by: Signer = UTILITY, protocol: int = 2
) -> Chain:
    """A chain in which `pump` exists, and is then bound by the rules `a`, `b` and so on."""
    chain = upgraded(chain, protocol)
    assert chain.submit(create("pump", model=MODEL)).committed
    for name, body in zip("abcdefgh", bodies, strict=False):
        adopt(chain, f"edition 2 {body}", name, by=by)
    return chain


def samples(twin_id: str = "pump", start_us: int = PAST_US, **series: dict) -> Operation:
    """Records each series, given its values by minute."""
    return operations.record(
        twin_id,
        {
            name: Samples([start_us + at * MINUTE_US for at in values], list(values.values()))
            for name, values in series.items()
        },
    )


def at(chain: Chain, minute: float, *sent: Operation, by: Sequence[Signer] = (UTILITY,)) -> Judged:
    """One transaction in a block whose time is so many minutes after the chain's start."""
    time_us = START_US + int(minute * MINUTE_US)
    raw = chain.sign(*sent, by=by, expires_in_us=time_us - chain.now_us + SECOND_US)
    return chain.append(raw, time_us=time_us)[0]


def raised(result: Judged, start_us: int = PAST_US) -> list[tuple[str, float | None, object]]:
    """The name, minute and value of each event that rules raised. No minute: the block's time."""
    assert result.committed, result.outcome
    events = [EffectRecord.decode(raw).operation().raise_event for raw in result.receipt.effects]
    return [
        (
            each.name,
            (each.observed_at_us - start_us) / MINUTE_US if each.observed_at_us else None,
            from_wire(each.value, DEFAULT_LIMITS) if each.HasField("value") else None,
        )
        for each in events
        if each.name
    ]


def detail(chain: Chain) -> str:
    """The particulars of the newest block's first refusal."""
    return chain.newest.refusals[0].detail


def following_rules(chain: Chain, twin_id: str) -> list[str]:
    """The versions that a transfer of a twin must list."""
    twin = load_twin(chain.state, twin_id)
    return sorted(bindings(chain.state, twin, [TwinMove(owner="buyer")]).followed)

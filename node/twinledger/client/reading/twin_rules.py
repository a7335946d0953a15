"""Reads the rules that bind a twin, as a node reports them or computed from proven state.

The answer rests on records that are absent, and callers with limited rights are often refused
proofs of absence. They get an unverified answer, once it is proven that they may not read all.
"""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.reading.light_client import LightClient
from twinledger.client.reading.single_node import read_consortium
from twinledger.client.reading.verified_access import state_unless_denied
from twinledger.client.records.rules import TwinRule
from twinledger.client.samples import Samples, in_order_of_time
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.queries.twin_rules import twin_rules
from twinledger.core.twins.reading import load_twin
from twinledger.v1 import twin_service_pb2 as pb

_ROUNDS_MAX: Final = 16
"""Each proof names the keys of the next. Six suffice, unless the twin or its rules change."""


async def reported(
    session: Session, twin_id: str, timeout_seconds: float | None, moves: Sequence[pb.TwinMove] = ()
) -> tuple[TwinRule, ...]:
    """Returns a twin's rules after `moves`, unverified, or raises TWIN_NOT_FOUND."""

    async def attempt(node: RemoteNode, seconds: float) -> tuple[TwinRule, ...]:
        request = pb.GetTwinRulesRequest(
            twin_id=twin_id, min_height=session.seen.height, moves=moves
        )
        return _records((await node.twins.GetTwinRules(request, timeout=seconds)).rules)

    return await session.read(attempt, timeout_seconds)


class WriterRules(NamedTuple):
    """The rules that see the samples of a writer who may not read every twin.

    Attributes:
        binding: The rules of the twin.
        reading: The rules of hidden twins that read it.
        has_more: Whether there are too many hidden twins to tell.
    """

    binding: tuple[TwinRule, ...] = ()
    reading: tuple[TwinRule, ...] = ()
    has_more: bool = False


async def for_writer(session: Session, twin_id: str) -> WriterRules:
    """Returns the rules that see a twin's samples, unverified; none if the twin does not exist."""

    async def attempt(node: RemoteNode, seconds: float) -> WriterRules:
        request = pb.GetTwinRulesRequest(
            twin_id=twin_id, min_height=session.seen.height, as_writer=True
        )
        answer = await node.twins.GetTwinRules(request, timeout=seconds)
        readers = _records(answer.hidden_readers)
        return WriterRules(_records(answer.rules), readers, answer.has_more_readers)

    with suppress_codes(Code.TWIN_NOT_FOUND, Code.BAD_TWIN_ID):
        return await session.read(attempt)
    return WriterRules()


async def rules_following_sale(
    session: Session, twin_id: str, new_owner: str, timeout_seconds: float | None
) -> list[TwinRule]:
    """Returns the rules that would follow a twin to a new owner; none if the twin is hidden.

    A node that lies only gets the transfer rejected, since the ledger compares the list.
    """
    if Feature.SECOND_EDITION.is_in(
        (await session.read(read_consortium, timeout_seconds)).protocol_in_force
    ):
        with suppress_codes(Code.TWIN_NOT_FOUND):
            rules = await reported(
                session, twin_id, timeout_seconds, [pb.TwinMove(owner=new_owner)]
            )
            return [rule for rule in rules if rule.followed]
    return []


async def in_order_for_rules(
    session: Session, twin_id: str, samples: Mapping[str, Samples], timeout_seconds: float | None
) -> Mapping[str, Samples]:
    """Sorts samples by time if a rule of the second edition binds their twin.

    Such a rule cannot place a sample that comes after a newer one. Without one, the order of
    recording is the caller's to choose.
    """
    ordered = {
        series: in_order_of_time(series_samples) for series, series_samples in samples.items()
    }
    if all(ordered[series] is series_samples for series, series_samples in samples.items()):
        return samples
    if Feature.SECOND_EDITION.is_in(
        (await session.read(read_consortium, timeout_seconds)).protocol_in_force
    ):
        with suppress_codes(Code.TWIN_NOT_FOUND):
            rules = await reported(session, twin_id, timeout_seconds)
            if any(rule.definition.HasField("second") for rule in rules):
                return ordered
    return samples


class _ProvenState:
    """The records of one proof. Any other reads as absent, and is noted for the next proof."""

    def __init__(self, values: dict[bytes, bytes | None]) -> None:
        self._values = values
        self.unproven: set[bytes] = set()

    def get(self, key: bytes) -> bytes | None:
        if key not in self._values:
            self.unproven.add(key)
        return self._values.get(key)


async def proven(
    light: LightClient, twin_id: str, timeout_seconds: float | None
) -> tuple[TwinRule, ...] | None:
    """Returns a twin's rules; None if they are not proven to this caller.

    Raises:
        LedgerError: TWIN_NOT_FOUND.
    """
    checked = names.twin_id(twin_id)
    values = dict[bytes, bytes | None]()
    for _ in range(_ROUNDS_MAX):
        state = _ProvenState(values)
        rules = None
        with suppress_codes(Code.TWIN_NOT_FOUND):
            rules = twin_rules(state, load_twin(state, checked), (), with_progress=True)
        if not state.unproven:
            if rules is None:
                raise LedgerError(Code.TWIN_NOT_FOUND, twin_id)
            return _records(rules)
        # All keys are proven again, so that the answer is of one height.
        answer = await state_unless_denied(light, [*values, *state.unproven], timeout_seconds)
        if answer is None:
            return None
        values = answer[0]
    raise LedgerError(Code.VERSION_MISMATCH, f"the rules of {twin_id} keep changing")


def _records(messages: Iterable[pb.TwinRule]) -> tuple[TwinRule, ...]:
    with suppress(LedgerError):
        return tuple(map(TwinRule.from_message, messages))
    raise LedgerError(Code.ANSWER_UNPROVEN, "a rule of the twin is unreadable")

"""Finds the twins that an import must not create, because their ids may be mistyped.

A node refuses a new public name on a twin with private data, and any write to a twin that does not
exist. An import creates the twin first, and so would pass both checks with a mistyped id.
"""

import logging
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from twinledger.client.connection.attempts import ATTEMPT_SECONDS
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.content.private_paths import PrivateNames
from twinledger.client.importing.comparison import Comparison
from twinledger.client.importing.lookups import whole
from twinledger.client.importing.plan import Choices
from twinledger.client.reading.holders import Holders
from twinledger.client.sending.trusted import trusted_answers
from twinledger.exchange.records import TwinEntry, advising
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.escapes import path_name, twin_name
from twinledger.v1.content_service_pb2 import ListHeldRequest
from twinledger.v1.operator_service_pb2 import GetStatusRequest

_PRIVATE_ELSEWHERE: Final = advising(
    "the twin is new, and would publish a name that is private on another twin of this import, so"
    " its id may be mistyped; if the id is right, --public shows the values to every member for"
    " ever",
    "public",
    Code.PROPERTY_IS_PRIVATE,
)
_NOT_ASKED_FOR: Final = advising(
    "the twin does not exist, and your member may have private data, so its id may be mistyped; if"
    " the id is right, --create-missing creates the twin and shows its samples to every member for"
    " ever",
    "create_missing",
    Code.TWIN_NOT_FOUND,
)

_logger = logging.getLogger(__name__)


class Doubt(NamedTuple):
    """The refusal of one new twin."""

    cause: str
    detail: str = ""


async def doubtful_twins(
    session: Session,
    comparison: Comparison,
    new_twins: Mapping[str, Sequence[TwinEntry]],
    choices: Choices,
    timeout_seconds: float | None,
) -> dict[str, Doubt]:
    """Returns the new twins that would publish what may be meant to be private.

    The private series of the import must be known by now.
    """
    if choices.public or not new_twins:
        return {}
    staging, private_names = comparison.staging, _private_names(comparison)
    public_series = [*_public_series(comparison, new_twins)]
    doubts: dict[str, Doubt] = {}
    for twin_id, name in (*public_series, *_properties(new_twins)) if private_names else ():
        if other_id := private_names.twin_with(name):
            detail = f"{path_name(name)} is private on {twin_name(other_id)}"
            doubts.setdefault(twin_id, Doubt(_PRIVATE_ELSEWHERE, detail))
    described = staging.twins.keys() | staging.stand_ins.keys()
    implied = {twin_id for twin_id, _ in public_series} - described - doubts.keys()
    if choices.create_missing or not implied:
        return doubts
    is_known = bool(private_names) or comparison.has_private_models
    if is_known or await _may_hold_private_data(session, timeout_seconds):
        doubts |= dict.fromkeys(implied, Doubt(_NOT_ASKED_FOR))
    return doubts


async def _may_hold_private_data(session: Session, seconds: float | None) -> bool:
    """Returns whether the own member holds private values, files or samples; True in doubt.

    Its own node tells operators too. Other nodes tell only admins and auditors.
    """
    holders = Holders(session)
    for node in holders.nodes(()):
        try:
            status = await node.operator.GetStatus(GetStatusRequest(), timeout=ATTEMPT_SECONDS)
        except Exception as error:  # noqa: BLE001 - a bad answer may raise anything
            _logger.info("no status of the own node: %s", holders.failure(node, error).summary)
            continue
        if status.HasField("holds_content"):
            return bool(status.holds_content or status.HasField("private_series"))

    async def holds_any(node: RemoteNode, attempt_seconds: float) -> bool:
        request = ListHeldRequest(member=holders.own)
        page = await node.content.ListHeld(request, timeout=attempt_seconds)
        return any((page.paths, page.next_after, page.sole_collections, page.shared_collections))

    try:
        answers = await trusted_answers(session, holds_any, bool.to_bytes, seconds)
    except LedgerError as error:
        if error.code not in (Code.ACCESS_DENIED, Code.NODE_NOT_TRUSTED):
            raise
        return True
    return answers[0]


def _private_names(comparison: Comparison) -> PrivateNames:
    names = PrivateNames()
    for twin_id, name in sorted(comparison.staging.private):
        names.add(twin_id, name)
    for summary in comparison.existing.values():
        if twin := whole(summary):
            names.add_twin(twin)
    return names


def _public_series(comparison: Comparison, twin_ids: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yields twins and names. A ledger's export has no typed ids, so its series are left out."""
    staging = comparison.staging
    for key, series in staging.series.items():
        if series.twin_id in twin_ids and not (series.is_from_ledger or key in staging.private):
            yield key


def _properties(twins: Mapping[str, Sequence[TwinEntry]]) -> Iterator[tuple[str, str]]:
    """Does the same for properties."""
    for twin_id, entries in twins.items():
        for entry in entries:
            if not entry.has_stored_model:
                yield from ((twin_id, name) for name in (*entry.reported, *entry.desired))

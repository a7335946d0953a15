"""Finds the twins that an import must not create, because their ids may be mistyped."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from twinledger.bulk.importing.comparison import Comparison
from twinledger.bulk.importing.plan import Choices
from twinledger.bulk.records import TwinEntry, advising
from twinledger.client.connection.session import Session
from twinledger.client.sending.private_names import find_private_names
from twinledger.core.ledger.errors import Code

_PRIVATE_ELSEWHERE: Final = advising(
    "the twin is new, and would publish a name that is private on another twin, so its id may be"
    " mistyped; if the id is right, --public shows the values to every member for ever",
    "public",
    Code.PROPERTY_IS_PRIVATE,
)
_NOT_ASKED_FOR: Final = advising(
    "the twin does not exist, and your member has private data, so its id may be mistyped; if"
    " the id is right, --create-missing creates the twin and shows its samples to every member for"
    " ever",
    "create_missing",
    Code.TWIN_NOT_FOUND,
)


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
    if choices.public:
        return {}
    staging = comparison.staging
    public_series = [*_public_series(comparison, new_twins)]
    public = [*public_series, *_properties(new_twins)]
    names = (name for _, name in public)
    private = await find_private_names(session, names, staging.private, timeout_seconds)
    doubts: dict[str, Doubt] = {}
    for twin_id, name in public:
        if name in private.twins:
            doubts.setdefault(twin_id, Doubt(_PRIVATE_ELSEWHERE, private.describe(name)))
    if private.has_private_data and not choices.create_missing:
        described = staging.twins.keys() | staging.stand_ins.keys()
        for twin_id in {twin_id for twin_id, _ in public_series} - described:
            doubts.setdefault(twin_id, Doubt(_NOT_ASKED_FOR))
    return doubts


def _public_series(comparison: Comparison, twin_ids: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yields twins and names, unless their ids cannot be mistyped."""
    staging = comparison.staging
    for key, series in staging.series.items():
        if series.twin_id in twin_ids and series.has_typed_id and key not in staging.private:
            yield key


def _properties(twins: Mapping[str, Sequence[TwinEntry]]) -> Iterator[tuple[str, str]]:
    """Yields each twin with each of its property names, unless its id cannot be mistyped."""
    for twin_id, entries in twins.items():
        for entry in entries:
            if entry.has_typed_id:
                yield from ((twin_id, name) for name in (*entry.reported, *entry.desired))

"""Tells a writer which rules see its samples, although it may not read their twins.

A client needs that to keep old samples from commanding a machine. It learns only the names of
public rules, and only if one of them reads a series that it may record to: it can fire that rule.
"""

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.queries.twin_rules import twin_rules
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.reading import find_twin, load_twin
from twinledger.core.twins.rules.expressions import RELATED, related_path
from twinledger.core.twins.rules.records import VersionRecord
from twinledger.core.twins.visibility import Visibility
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.v1 import twin_service_pb2 as pb

_SOURCES_MAX: Final = 1_000
_SERIES: Final = "telemetry/"


def rules_for_writer(
    visibility: Visibility[ChainReader], twin_id: TwinId, height: int
) -> pb.GetTwinRulesResponse:
    """Answers `as_writer`. Raises TWIN_NOT_FOUND for a hidden twin of which it has nothing."""
    state = visibility.state
    definitions = dict[str, Sequence[str]]()
    if (twin := find_twin(state, twin_id)) is None:
        raise LedgerError(Code.TWIN_NOT_FOUND, twin_id)
    access = visibility.access(twin)
    is_shown = visibility.shows(twin)

    def paths_of(rules: Sequence[pb.TwinRule]) -> Iterator[str]:
        for rule in rules:
            if rule.version not in definitions:
                definition = VersionRecord.decode(rule.record).definition
                definitions[rule.version] = (*definition.watched_paths, *definition.paths)
            yield from definitions[rule.version]

    def is_recorded(path: str) -> bool:
        return (
            path.startswith(_SERIES)
            and access.decide(visibility.reader, Permission.WRITE, path).allowed
        )

    own = twin_rules(state, twin, (), with_progress=False)
    readers = dict[str, pb.TwinRule]()
    own = own if is_shown or any(map(is_recorded, paths_of(own))) else []
    sources = [] if visibility.sees_all else [*islice(state.incoming(twin_id), _SOURCES_MAX + 1)]
    for name, source_id in sources[:_SOURCES_MAX]:
        if not (is_shown and visibility.follows(source_id, name, twin_id)):
            source = load_twin(state, TwinId(source_id))
            rules = twin_rules(state, source, (), with_progress=False)
            related = (
                related_path(rule_path)
                for rule_path in paths_of(rules)
                if rule_path.startswith(RELATED)
            )
            if any(along == name and is_recorded(path) for along, path in related):
                readers |= {
                    twin_rule.version: pb.TwinRule(
                        version=twin_rule.version, record=twin_rule.record
                    )
                    for twin_rule in rules
                }
    if not (is_shown or own or readers):
        raise LedgerError(Code.TWIN_NOT_FOUND, twin_id)
    return pb.GetTwinRulesResponse(
        rules=own,
        height=height,
        hidden_readers=[readers[reader] for reader in sorted(readers)],
        has_more_readers=len(sources) > _SOURCES_MAX,
    )

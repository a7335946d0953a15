"""Finds the rules that would read a private series, of their own twin or through `related`.

The answer has only the names of rules and of what they read, which every identity can look up.
"""

from collections.abc import Iterable, Iterator
from functools import cached_property
from itertools import islice
from typing import Final, TypeAlias

from google.protobuf.message import DecodeError

from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.roles import STAFF
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.fleets import fleet_name
from twinledger.core.twins.models.records import find_model
from twinledger.core.twins.private.bindings import PRIVATE_TWINS, private_series_key
from twinledger.core.twins.private.contracts import agreed_series, series_at
from twinledger.core.twins.private.defaults import PRIVATE_MODELS, find_default, load_private_models
from twinledger.core.twins.reading import find_twin
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.rules import records
from twinledger.core.twins.rules.binding import binding_rules, is_in_force
from twinledger.core.twins.rules.definitions import Definition
from twinledger.core.twins.rules.expressions import RELATED, related_path
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.core.twins.state_keys import TWINS, series_leaf_key
from twinledger.core.twins.visibility import Visibility
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.v1 import write_terms_pb2 as pb
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.private_series_pb2 import BindSeries

_TWINS_MAX: Final = 10_000
_OWN: Final = ""
"""Stands in the place of a relationship for a rule's own twin."""

_Reads: TypeAlias = Iterator[tuple[str, str]]
"""Versions of rules, each with a series that it reads."""


class BlindRules:
    """Answers one request from one state."""

    def __init__(self, visibility: Visibility[ChainReader]) -> None:
        self._visibility, self._state = visibility, visibility.state
        self._member = visibility.reader.member
        self._definitions: dict[str, Definition] = {}
        self._created: dict[str, str] = {}
        self._twins_left = _TWINS_MAX

    def answer(self, request: pb.FindBlindRulesRequest) -> pb.FindBlindRulesResponse:
        """Returns the answer. It leaves a faulty operation to execution."""
        answer = pb.FindBlindRulesResponse()
        try:
            operations = [*map(Operation.FromString, request.operations)]
        except DecodeError:
            raise LedgerError(Code.MALFORMED, "an operation") from None
        for index, operation in enumerate(operations):
            with suppress_codes(Code.UNKNOWN_RULE):
                for rule, series in sorted(set(self._of_operation(operation))):
                    answer.rules.add(operation=index, rule=rule, series=series)
        answer.is_partial = not self._twins_left
        return answer

    def _of_operation(self, operation: Operation) -> _Reads:
        is_staff = self._visibility.reader.role in STAFF
        match operation.WhichOneof("kind"):
            case "bind_series" if self._has_rules:
                yield from self._of_binding(operation.bind_series)
            case "set_private_model" if (
                is_staff and self._has_rules and operation.set_private_model.readers
            ):
                yield from self._of_model(fleet_name(operation.set_private_model.model))
            case "create_twin":
                self._created[operation.create_twin.twin_id] = operation.create_twin.model
            case "add_rule":
                added = read_definition(operation.add_rule.definition)
                version = records.version_name(
                    f"{self._member}/{added.name}", operation.add_rule.version
                )
                self._definitions[version] = added
            case "accept_rule" if is_staff:
                yield from self._of_rule(
                    records.version_name(operation.accept_rule.rule, operation.accept_rule.version)
                )

    @cached_property
    def _has_rules(self) -> bool:
        return bool(self._state.keys_after(records.VERSIONS, b"", 1))

    def _definition(self, version: str) -> Definition:
        if version not in self._definitions:
            if (raw := self._state.get(records.version_key(version))) is None:
                raise LedgerError(Code.UNKNOWN_RULE)
            self._definitions[version] = records.VersionRecord.decode(raw).definition
        return self._definitions[version]

    def _reads(self, version: str, along: str | None) -> list[tuple[str, str]]:
        """Returns what a rule reads of its own twin, along a relationship, or along any (None)."""
        definition = self._definition(version)
        if along == _OWN and definition.only_raises and not agreed_series(definition):
            return []  # the readers' mirrors raise its alarms
        related = (
            related_path(rule_path)
            for rule_path in definition.paths
            if rule_path.startswith(RELATED)
        )
        paths = [path for name, path in related if along in (name, None)]
        return [
            (version, series)
            for series in series_at(definition.watched_paths if along == _OWN else paths)
        ]

    def _twins(self, twin_ids: Iterable[str]) -> Iterator[TwinRecord]:
        for twin_id in twin_ids:
            if not self._twins_left:
                return
            self._twins_left -= 1
            if (twin := find_twin(self._state, TwinId(twin_id))) and not twin.retired:
                yield twin

    def _listed(self, prefix: bytes) -> Iterator[TwinRecord]:
        keys = self._state.keys_after(prefix, b"", _TWINS_MAX)
        return self._twins(key.removeprefix(prefix).decode() for key in keys)

    def _around(self, twin: TwinRecord) -> Iterator[tuple[str, TwinRecord]]:
        """Yields the twins whose rules may read a twin, each with its relationship to that."""
        yield _OWN, twin
        for name, source_id in [*islice(self._state.incoming(twin.twin_id), self._twins_left)]:
            yield from ((name, record) for record in self._twins([source_id]))

    def _of_twin(self, twin: TwinRecord) -> _Reads:
        """Yields the reads of a twin's public series."""
        for along, source in self._around(twin):
            for version in binding_rules(self._state, source):
                yield from (
                    (rule, series)
                    for rule, series in self._reads(version, along)
                    if not self._is_private(twin, series)
                )

    def _is_private(self, twin: TwinRecord, series: str) -> bool:
        is_bound = self._state.get(private_series_key(twin.twin_id, series))
        return bool(is_bound or find_default(self._state, twin.owner, twin.model))

    def _is_a(self, model: str, name: str) -> bool:
        compiled = find_model(self._state, model)
        return fleet_name(model) == name or bool(compiled and compiled.is_a(name))

    def _of_binding(self, message: BindSeries) -> _Reads:
        if twin := find_twin(self._state, TwinId(message.twin_id)):
            decide = self._visibility.access(twin).decide
            caller = self._visibility.reader
            for version, series in self._of_twin(twin):
                if series in message.series and any(
                    decide(caller, permission, series_leaf_key(series)).allowed
                    for permission in Permission
                ):
                    yield version, series
        elif (model := self._created.get(message.twin_id)) is not None:
            for version, member in (
                () if find_default(self._state, self._member, model) else self._accepted
            ):
                if member == self._member and self._is_in_scope(message.twin_id, model, version):
                    yield from (
                        (rule, series)
                        for rule, series in self._reads(version, _OWN)
                        if series in message.series
                    )

    @cached_property
    def _accepted(self) -> list[tuple[str, str]]:
        """The versions in force, each with a member that has accepted it."""
        accepted = []
        for key, raw in self._state.scan(records.ACCEPTANCES):
            rule, _, member = key.removeprefix(records.ACCEPTANCES).decode().rpartition("/")
            accepted.append(
                (records.version_name(rule, records.Acceptance.decode(raw).version), member)
            )
        return [
            (version, member) for version, member in accepted if is_in_force(self._state, version)
        ]

    def _of_model(self, name: str) -> _Reads:
        """Covers future twins too. With too many twins, it names each rule that might read one."""
        if name in load_private_models(self._state, self._member):
            return
        for twin in self._listed(TWINS):
            if twin.owner == self._member and self._is_a(twin.model, name):
                yield from self._of_twin(twin)
        for version, member in self._accepted:
            if member == self._member and self._is_a(self._model_of(version), name):
                yield from self._reads(version, _OWN)
            if not self._twins_left:
                yield from self._reads(version, None)

    def _model_of(self, version: str) -> str:
        """Returns the model of a rule's scope; for a twin of another member, nothing."""
        sort, _, scope = self._definition(version).scope.partition("/")
        if sort != "twin":
            return scope
        twin = find_twin(self._state, TwinId(scope))
        return twin.model if twin and twin.owner == self._member else ""

    def _of_rule(self, version: str) -> _Reads:
        state = self._state
        own = self._reads(version, _OWN)
        related = self._reads(version, None)
        if find_default(state, self._member, self._model_of(version)):
            yield from own
        sort, _, scope = self._definition(version).scope.partition("/")
        twins = list(self._twins([scope])) if sort == "twin" else []
        if related or (own and sort != "twin"):
            twins += self._listed(PRIVATE_TWINS)
            twins += self._listed(TWINS) if state.keys_after(PRIVATE_MODELS, b"", 1) else ()
        for twin in twins:
            for along, source in self._around(twin) if related else [(_OWN, twin)]:
                if source.owner == self._member and self._is_in_scope(
                    source.twin_id, source.model, version
                ):
                    yield from (
                        (rule, series)
                        for rule, series in self._reads(version, along)
                        if self._is_private(twin, series)
                    )

    def _is_in_scope(self, twin_id: str, model: str, version: str) -> bool:
        sort, _, scope = self._definition(version).scope.partition("/")
        if sort == "family":
            compiled = find_model(self._state, model)
            return bool(compiled and compiled.descends_from(scope))
        return scope == (twin_id if sort == "twin" else model)

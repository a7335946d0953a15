"""TwinService: twins, their history, their neighbourhood, and every update as it happens."""

import asyncio
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from math import inf
from typing import Any, ClassVar, Final, NamedTuple

from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.identities import IdentityRecord, find_identity
from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import PATH_DEPTH_MAX
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.state import SortedState
from twinledger.core.queries.trace import MAX_TWINS, Direction, trace
from twinledger.core.queries.twin_rules import MOVES_MAX, twin_rules
from twinledger.core.queries.updates import WHOLE_BLOCK
from twinledger.core.twins.access import Access, Ground
from twinledger.core.twins.access_rules import (
    WHOLE_TWIN,
    FleetRule,
    Permission,
    SignOff,
    Subject,
    permissions_under,
    read_path,
)
from twinledger.core.twins.fleets import fleet_rules, load_fleet
from twinledger.core.twins.policy import POLICIES
from twinledger.core.twins.private.bindings import find_numbered_twin, private_series_key
from twinledger.core.twins.private.keys import key_range, split_key
from twinledger.core.twins.reading import load_twin, relationships
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.series.range_totals import (
    PERIODS_MAX,
    combined,
    covering_keys,
    of_periods,
)
from twinledger.core.twins.series.totals import Period, TotalsKey
from twinledger.core.twins.state_keys import TWINS, twin_key
from twinledger.core.twins.state_kinds import leaf_records
from twinledger.core.twins.visibility import Visibility
from twinledger.server.calls.authentication import Caller, visibility_of
from twinledger.server.calls.methods import FIELDS, LISTS, Audience, page_size, rpc
from twinledger.server.calls.readers import ReaderThreads, read_each, serialized
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.server.ordering.watchers import WATCHED_MAX, Watcher, Watchers
from twinledger.server.segments.reading.excerpts import may_concern
from twinledger.server.services.rendering import (
    fleet_rule_message,
    permission_number,
    rule_message,
    sign_off_message,
    summary_message,
    totals_message,
    twin_message,
)
from twinledger.server.services.updates import Sendable, Updates
from twinledger.server.services.writer_rules import rules_for_writer
from twinledger.server.storage.chain.past import PastLeaves
from twinledger.server.storage.chain.proofs import ChainProofs
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.chain.store import ChainStore
from twinledger.v1 import twin_service_pb2 as pb
from twinledger.v1.private_series_pb2 import CommitSegment

_GROUNDS: Final = {
    Ground.OWNER_ADMIN: pb.GROUND_OWNER_ADMIN,
    Ground.READS_ALL: pb.GROUND_READS_ALL,
    Ground.RULE: pb.GROUND_RULE,
    Ground.DEFAULT: pb.GROUND_DEFAULT,
    Ground.CLOSED: pb.GROUND_CLOSED,
}
_POLICIES_A_TWIN: Final = 16
"""So many policies are searched for a name in the time that it takes to examine one twin."""
_TWINS_ASKED_MAX: Final = 100
_PARTIES_ASKED_MAX: Final = 100
_PARTIES_A_PAGE: Final = 2_000
"""A page ends once its sign-offs have so many parties, so that it fits into a message."""
_LIST_SCAN: Final = 10_000
"""The twins examined for one page, so that a narrow filter cannot occupy a thread for long."""
_BLOCKS_AT_ONCE: Final = 16
"""The blocks examined for a watcher in one turn at the reader threads."""
_CURSOR_EVERY_S: Final = 10.0
"""The longest silence of a watch while only blocks without updates for it arrive."""
_DEFAULT_DEPTH: Final = 10
_DIRECTIONS: Final = {
    pb.DIRECTION_DOWNSTREAM: Direction.DOWNSTREAM,
    pb.DIRECTION_UPSTREAM: Direction.UPSTREAM,
}

_NOTICE_LOOKUPS_MAX: Final = 256
"""Twins are numbered across the ledger, so the range of one segment may span all of them."""


class _Position(NamedTuple):
    """A watcher's position: a block, and the last of its transactions that was already sent."""

    height: int
    after_index: int = -1


@dataclass(slots=True)
class TwinService:
    """The handlers of TwinService."""

    DESCRIPTOR: ClassVar = pb.DESCRIPTOR.services_by_name["TwinService"]

    chain: ChainStore
    updates: Updates
    notifier: CommitNotifier[Any]
    watchers: Watchers
    readers: ReaderThreads
    cursor_every_s: float = _CURSOR_EVERY_S

    @rpc(Audience.PER_CALLER, FIELDS)
    async def get_twin(self, request: pb.GetTwinRequest, caller: Caller) -> bytes:
        """Returns one twin with its properties and relationships."""
        await self.notifier.reached(request.min_height)
        height = self.chain.applied_height
        read = partial(self._twin, request, caller)
        return await self.readers.run_small(caller.sender, request, height, read)

    @rpc(Audience.PER_CALLER, FIELDS, repeats=True)
    async def get_twin_stream(self, request: pb.GetTwinRequest, caller: Caller) -> bytes:
        """Answers one request of a stream."""
        return await self.get_twin(request, caller)

    def _twin(self, request: pb.GetTwinRequest, caller: Caller) -> bytes:
        with self.chain.snapshot() as state:
            return _read_twin(visibility_of(caller, state), request)

    @rpc(Audience.PER_CALLER, LISTS)
    async def get_twins(self, request: pb.GetTwinsRequest, caller: Caller) -> bytes:
        """Returns several twins from one snapshot, without waiting for any height."""
        allowed = caller.take_shared(len(request.requests))
        return await self.readers.run(caller.sender, self._shared, request, allowed, caller)

    def _shared(self, request: pb.GetTwinsRequest, allowed: int, caller: Caller) -> bytes:
        with self.chain.snapshot() as state:
            visibility = visibility_of(caller, state)
            height = state.applied_height or 0
            answers = read_each(
                request.requests[:allowed],
                lambda twin_request: (
                    _read_twin(visibility, twin_request)
                    if twin_request.min_height <= height
                    else b""
                ),
            )
        answers += [b""] * (len(request.requests) - allowed)
        responses = map(pb.GetTwinResponse.FromString, answers)
        return serialized(pb.GetTwinsResponse(responses=responses))

    @rpc(Audience.PER_CALLER, FIELDS)
    def list_twins(self, request: pb.ListTwinsRequest, caller: Caller) -> pb.ListTwinsResponse:
        """Returns a page of twins."""
        size = page_size(request.page_size)
        with self.chain.snapshot() as state:
            rest = _twins(state, request.prefix, request.after_id)
            if request.sign_off_parties:
                rest = _twins_naming(state, request)
            if request.twin_ids:
                rest = _twins_among(state, request)
            page, next_after_id = _page(rest, request, size, visibility_of(caller, state))
            return pb.ListTwinsResponse(
                twins=[summary_message(twin) for twin, _ in page],
                sign_offs=[
                    pb.TwinSignOffs(sign_offs=map(sign_off_message, sign_offs))
                    for _, sign_offs in page
                    if sign_offs
                ],
                next_after_id=next_after_id,
                height=state.applied_height or 0,
            )

    @rpc(Audience.PER_CALLER, FIELDS)
    def get_history(self, request: pb.GetHistoryRequest, caller: Caller) -> pb.GetHistoryResponse:
        """Returns a page of a twin's updates."""
        size = page_size(request.page_size)
        with self.chain.snapshot() as state:
            visibility = visibility_of(caller, state)
            twin = visibility.load(names.twin_id(request.twin_id))
            updates = self.updates.history(state, twin.twin_id, request.after_version, size)
            readable = [visibility.update(update) for update in updates]
            return pb.GetHistoryResponse(
                updates=readable,
                current_version=twin.version,
                height=state.applied_height or 0,
            )

    @rpc(Audience.PER_CALLER, FIELDS)
    async def get_totals(self, request: pb.GetTotalsRequest, caller: Caller) -> bytes:
        """Returns the totals of a series."""
        await self.notifier.reached(request.min_height)
        return await self.readers.run(caller.sender, self._totals, request, caller)

    def _totals(self, request: pb.GetTotalsRequest, caller: Caller) -> bytes:
        keys = _totals_keys(request)
        is_list = request.hourly or bool(request.periods)
        twin_id, name, _ = keys[0]
        with self.chain.snapshot() as state:
            visibility = visibility_of(caller, state)
            if not visibility.reads_series(visibility.load(twin_id).twin_id, name):
                detail = f"telemetry/{name} of {twin_id} is hidden from this identity"
                raise LedgerError(Code.ACCESS_DENIED, detail)
            is_private = state.get(private_series_key(twin_id, name)) is not None
            if is_private and not request.public_part:
                raise LedgerError(Code.SERIES_IS_PRIVATE, f"{name} of {twin_id}")
            periods = of_periods(keys, state.get)
            rows = [*map(totals_message, periods if is_list else [combined(periods)])]
            height = state.applied_height or 0
        return serialized(pb.GetTotalsResponse(totals=rows, height=height, is_private=is_private))

    @rpc(Audience.PER_CALLER, LISTS)
    def trace(self, request: pb.TraceRequest, caller: Caller) -> pb.TraceResponse:
        """Returns the twins upstream or downstream of a twin."""
        return _trace(self.chain, request, caller)

    @rpc(Audience.PER_CALLER, LISTS)
    async def watch(self, request: pb.WatchRequest, caller: Caller) -> AsyncIterator[bytes]:
        """Yields every update after a cursor."""
        if len(request.twin_ids) > WATCHED_MAX:
            raise LedgerError(Code.BAD_REQUEST, f"at most {WATCHED_MAX} twins; use a prefix")
        clock = asyncio.get_running_loop().time
        sent_s = -inf
        sent_height = -1
        position = self._start(request)
        with self.watchers.watching(
            request.twin_ids, request.prefix, segments=request.segments
        ) as watcher:
            while True:
                newest = self.notifier.height
                watcher.begin()
                if position.height <= newest:
                    raw, position = await self.readers.run(
                        caller.sender, self._next, watcher, caller, position, newest
                    )
                    if raw:
                        sent_s = clock()
                        sent_height = position.height - 1
                        yield raw
                        continue
                if position.height - 1 > sent_height and clock() - sent_s >= self.cursor_every_s:
                    sent_s = clock()
                    sent_height = position.height - 1
                    yield pb.WatchResponse(cursor=_cursor_after(sent_height)).SerializeToString()
                if position.height > newest:
                    updated_at = await watcher.updated(self.cursor_every_s)
                    position = _Position(updated_at or self.notifier.height + 1)

    def _next(
        self, watcher: Watcher, caller: Caller, position: _Position, newest: int
    ) -> tuple[bytes, _Position]:
        """Returns the next message with updates, if a few blocks have any, and a new position."""
        for height in range(
            position.height, min(newest, position.height + _BLOCKS_AT_ONCE - 1) + 1
        ):
            after_index = position.after_index if height == position.height else -1
            watched = [
                sendable_update
                for sendable_update in self.updates.of_block(height)
                if sendable_update.update.origin.cursor.index > after_index
                and (
                    watcher.wants(sendable_update.update.twin_id)
                    if sendable_update.update.twin_id
                    else watcher.segments
                )
            ]
            updates = self._disclosed(watched, watcher, caller) if watched else b""
            if updates:
                cursor = pb.WatchResponse(cursor=_cursor_after(height)).SerializeToString()
                return updates + cursor, _Position(height + 1)
        return b"", _Position(height + 1)

    def _disclosed(self, updates: Sequence[Sendable], watcher: Watcher, caller: Caller) -> bytes:
        """Returns the updates as far as the caller may read them under the current rules."""
        parts = list[bytes]()
        with self.chain.snapshot() as state:
            visibility = visibility_of(caller, state)
            for update, raw in updates:
                if not update.twin_id:  # the notice of a segment
                    if _concerns_watch(visibility, watcher, update.operation.commit_segment):
                        parts.append(raw)
                elif visibility.sees_all or visibility.knows(TwinId(update.twin_id)):
                    readable = visibility.update(update)
                    if readable is update:
                        parts.append(raw)
                    elif readable.HasField("operation"):
                        parts.append(Sendable.of(readable).raw)
        return b"".join(parts)

    @rpc(Audience.PER_CALLER, FIELDS)
    def get_access(self, request: pb.GetAccessRequest, caller: Caller) -> pb.GetAccessResponse:
        """Returns a twin's policy."""
        with self.chain.snapshot() as state:
            return _policy(visibility_of(caller, state), request)

    @rpc(Audience.PER_CALLER, FIELDS)
    def explain_access(
        self, request: pb.ExplainAccessRequest, caller: Caller
    ) -> pb.ExplainAccessResponse:
        """Returns which rule decides what an identity may do."""
        with self.chain.snapshot() as state:
            return _explain(visibility_of(caller, state), request)

    @rpc(Audience.IDENTITIES, FIELDS)
    def get_fleet_rules(self, request: pb.GetFleetRulesRequest) -> pb.GetFleetRulesResponse:
        """Returns a member's fleet rules."""
        with self.chain.snapshot() as state:
            return _fleet(state, request)

    @rpc(Audience.PER_CALLER, FIELDS)
    async def get_twin_rules(self, request: pb.GetTwinRulesRequest, caller: Caller) -> bytes:
        """Returns the rules that bind a twin."""
        if len(request.moves) > MOVES_MAX:
            raise LedgerError(Code.BAD_REQUEST, f"at most {MOVES_MAX} transfers and migrations")
        await self.notifier.reached(request.min_height)
        return await self.readers.run(caller.sender, self._twin_rules, request, caller)

    def _twin_rules(self, request: pb.GetTwinRulesRequest, caller: Caller) -> bytes:
        with self.chain.snapshot() as state:
            visibility = visibility_of(caller, state)
            twin_id = names.twin_id(request.twin_id)
            height = state.applied_height or 0
            if request.as_writer:
                return serialized(rules_for_writer(visibility, twin_id, height))
            twin = visibility.load(twin_id)
            reads_all = visibility.reads_all_of(twin_id)
            rules = twin_rules(state, twin, request.moves, with_progress=reads_all)
            return serialized(pb.GetTwinRulesResponse(rules=rules, height=height))

    def _start(self, request: pb.WatchRequest) -> _Position:
        if not request.HasField("after"):
            return _Position(self.notifier.height + 1)
        height, index = request.after.height, request.after.index
        if height > self.notifier.height:
            raise LedgerError(
                Code.HEIGHT_NOT_REACHED, f"the newest height is {self.notifier.height}"
            )
        return _Position(height + 1) if index == WHOLE_BLOCK else _Position(height, index)


def _totals_keys(request: pb.GetTotalsRequest) -> list[TotalsKey]:
    """Returns the keys of the periods that a request names, or else of those in its range."""
    from_us, to_us = request.from_us, request.to_us
    if not request.periods:
        return covering_keys(request.twin_id, request.series, from_us, to_us, hourly=request.hourly)
    if request.hourly or len(request.periods) > PERIODS_MAX:
        raise LedgerError(Code.BAD_REQUEST, f"at most {PERIODS_MAX:,} periods, and without hourly")
    periods = [*map(Period.parse, request.periods)]
    if any(period.from_us < from_us or period.to_us > to_us for period in periods):
        raise LedgerError(Code.BAD_REQUEST, "a period lies outside the range")
    twin_id = names.twin_id(request.twin_id)
    series = names.path(request.series, PATH_DEPTH_MAX)
    return [TotalsKey(twin_id, series, period) for period in periods]


def _cursor_after(height: int) -> pb.Cursor:
    """Returns the cursor after a whole block."""
    return pb.Cursor(height=height, index=WHOLE_BLOCK)


def _concerns_watch(
    visibility: Visibility[ChainReader], watcher: Watcher, segment: CommitSegment
) -> bool:
    """Returns whether a segment could hold samples of a watched twin that the caller may see.

    Clients that read no private samples report each notice as a withheld update. So a watch of a
    prefix gets none for the segments of other twins, as far as that is quick to find out.
    """
    if not may_concern(visibility, watcher, segment):
        return False
    if not watcher.prefix:
        return True
    first, last = (split_key(key).twin for key in key_range(segment.root))
    if last - first >= _NOTICE_LOOKUPS_MAX:
        return True
    for number in range(first, last + 1):
        twin_id = find_numbered_twin(visibility.state, number)
        if twin_id and watcher.wants(twin_id) and visibility.knows(twin_id):
            return True
    return False


def _read_twin(visibility: Visibility[ChainReader], request: pb.GetTwinRequest) -> bytes:
    """Returns the serialized GetTwinResponse to a request."""
    twin = visibility.load(names.twin_id(request.twin_id))
    state = visibility.state
    if request.HasField("height"):
        response = _past_twin(visibility, twin.twin_id, request.height)
    else:
        message = _visible_twin(visibility, state, twin)
        response = pb.GetTwinResponse(twin=message, height=state.applied_height or 0)
    return serialized(response)


def _past_twin(
    visibility: Visibility[ChainReader], twin_id: TwinId, height: int
) -> pb.GetTwinResponse:
    """Returns a twin after a block, as far as the newest policy lets the caller read it."""
    raw = ChainProofs(visibility.state).state(twin_key(twin_id), height).value
    if raw is None:
        raise LedgerError(Code.TWIN_NOT_FOUND, f"{twin_id} was created after height {height}")
    leaves = PastLeaves(visibility.state, height)
    twin = TwinRecord.decode(twin_id, raw)
    return pb.GetTwinResponse(twin=_visible_twin(visibility, leaves, twin), height=height)


def _visible_twin(
    visibility: Visibility[ChainReader], state: SortedState, twin: TwinRecord
) -> pb.Twin:
    leaves = [*leaf_records(state.scan, twin.twin_id)]
    if visibility.sees_all:
        return twin_message(twin, leaves)
    readable = [(key, raw) for key, raw in leaves if visibility.reads_leaf(twin.twin_id, key)]
    message = twin_message(twin, readable)
    message.partial = len(readable) < len(leaves)
    return message


def _twins(state: ChainReader, prefix: str, after: str) -> Iterator[TwinRecord]:
    for key, raw in state.scan_after(TWINS + prefix.encode(), TWINS + after.encode()):
        yield TwinRecord.decode(TwinId(key[len(TWINS) :].decode()), raw)


def _twins_among(state: ChainReader, request: pb.ListTwinsRequest) -> Iterator[TwinRecord]:
    if len(request.twin_ids) > _TWINS_ASKED_MAX:
        raise LedgerError(Code.BAD_REQUEST, f"at most {_TWINS_ASKED_MAX:,} twin_ids")
    for twin_id in sorted(set(request.twin_ids)):
        is_wanted = twin_id > request.after_id and twin_id.startswith(request.prefix)
        if is_wanted and (raw := state.get(TWINS + twin_id.encode())):
            yield TwinRecord.decode(TwinId(twin_id), raw)


def _twins_naming(state: ChainReader, request: pb.ListTwinsRequest) -> Iterator[TwinRecord]:
    """Yields the twins whose policy has a party's name, and other twins at which a page may end."""
    if len(request.sign_off_parties) > _PARTIES_ASKED_MAX:
        raise LedgerError(Code.BAD_REQUEST, f"at most {_PARTIES_ASKED_MAX} sign_off_parties")
    asked = [party.encode() for party in request.sign_off_parties]
    start = POLICIES + request.after_id.encode()
    for number, (key, raw) in enumerate(
        state.scan_after(POLICIES + request.prefix.encode(), start)
    ):
        if number % _POLICIES_A_TWIN == 0 or any(name in raw for name in asked):
            yield load_twin(state, TwinId(key[len(POLICIES) :].decode()))


def _page(
    twins_after: Iterable[TwinRecord],
    request: pb.ListTwinsRequest,
    size: int,
    visibility: Visibility[ChainReader],
) -> tuple[list[tuple[TwinRecord, list[SignOff]]], str]:
    """Returns a page and the id after which the next begins. It may be short if few twins match.

    That id must be of a twin that is visible to the caller. If there is none yet, the scan
    continues past its bound, because a position among hidden twins would disclose the id of one.
    """
    page = list[tuple[TwinRecord, list[SignOff]]]()
    last = ""
    asked = frozenset(request.sign_off_parties)
    parties = 0
    for examined, twin in enumerate(twins_after):
        if last and (len(page) == size or examined >= _LIST_SCAN or parties >= _PARTIES_A_PAGE):
            return page, last
        if visibility.shows(twin):
            last = twin.twin_id
            if _matches(twin, request):
                sign_offs = _sign_offs_naming(visibility, twin, asked) if asked else []
                parties += sum(len(sign_off.parties) for sign_off in sign_offs)
                if sign_offs or not asked:
                    page.append((twin, sign_offs))
    return page, ""


def _matches(twin: TwinRecord, request: pb.ListTwinsRequest) -> bool:
    return (
        (not request.owner or twin.owner == request.owner)
        and (not request.model or twin.model == request.model)
        and not (request.only_active and twin.retired)
    )


def _sign_offs_naming(
    visibility: Visibility[ChainReader], twin: TwinRecord, asked: frozenset[str]
) -> list[SignOff]:
    _, sign_offs, _ = visibility.policy(twin)
    return [
        sign_off
        for sign_off in sign_offs
        if any(_is_among(party, asked) for party in sign_off.parties)
    ]


def _is_among(party: Subject, asked: frozenset[str]) -> bool:
    identity = party.identity or ""
    return (party.member or identity.partition("/")[0]) in asked or identity in asked


def _policy(
    visibility: Visibility[ChainReader], request: pb.GetAccessRequest
) -> pb.GetAccessResponse:
    """Returns as much of a twin's policy as the caller may see."""
    twin = visibility.load(names.twin_id(request.twin_id))
    rules, sign_offs, is_partial = visibility.policy(twin)
    access = visibility.access(twin)
    return pb.GetAccessResponse(
        owner=twin.owner,
        rules=[rule_message(rule) for rule in rules],
        sign_offs=[sign_off_message(sign_off) for sign_off in sign_offs],
        partial=is_partial,
        height=visibility.state.applied_height or 0,
        fleet_rules=map(fleet_rule_message, access.policy.fleet_rules),
        custodian="" if access.custodian == twin.owner else access.custodian,
    )


def _fleet(state: ChainReader, request: pb.GetFleetRulesRequest) -> pb.GetFleetRulesResponse:
    """Returns a member's fleet rules."""
    rules = fleet_rules(load_fleet(state, names.member(request.member)))
    return pb.GetFleetRulesResponse(
        rules=map(fleet_rule_message, rules), height=state.applied_height or 0
    )


def _explain(
    visibility: Visibility[ChainReader], request: pb.ExplainAccessRequest
) -> pb.ExplainAccessResponse:
    """Returns what an identity may do at a path, and the rule that decides each.

    It names only the permissions of the version in force.

    Raises:
        LedgerError: TWIN_NOT_FOUND, BAD_POLICY_PATH, IDENTITY_NOT_FOUND or ACCESS_DENIED.
    """
    twin = visibility.load(names.twin_id(request.twin_id))
    path = read_path(request.path, load_consortium(visibility.state).limits.max_path_depth)
    access = visibility.access(twin)
    subject = _subject(visibility, access, request.identity)
    height = visibility.state.applied_height or 0
    known = permissions_under(load_protocol(visibility.state).at(height + 1))
    decisions = [_decision(access, subject, permission, path, known) for permission in known]
    return pb.ExplainAccessResponse(decisions=decisions, height=height)


def _subject(visibility: Visibility[ChainReader], access: Access, identity: str) -> IdentityRecord:
    if identity in ("", visibility.reader.identity):
        return visibility.reader
    may_ask = access.decide(visibility.reader, Permission.ADMINISTER, WHOLE_TWIN).allowed
    if not (visibility.sees_all or may_ask):
        raise LedgerError(Code.ACCESS_DENIED, "it is for those who administer the twin")
    record = find_identity(visibility.state, names.identity(identity))
    if record is None:
        raise LedgerError(Code.IDENTITY_NOT_FOUND, identity)
    return record


def _decision(
    access: Access, subject: IdentityRecord, permission: Permission, path: str, known: Permission
) -> pb.AccessDecision:
    """Renders a decision. Its rules name only the `known` permissions."""
    decision = access.decide(subject, permission, path)
    sign_offs = access.sign_offs(permission, path)
    message = pb.AccessDecision(
        permission=permission_number(permission),
        allowed=decision.allowed and not subject.revoked,
        ground=_GROUNDS[decision.ground],
        sign_offs=[
            sign_off_message(replace(sign_off, permissions=sign_off.permissions & known))
            for sign_off in sign_offs
        ],
    )
    if (rule := decision.rule) is not None:
        message.rule.CopyFrom(rule_message(replace(rule, permissions=rule.permissions & known)))
        message.fleet_model = rule.model if isinstance(rule, FleetRule) else ""
    return message


def _trace(chain: ChainStore, request: pb.TraceRequest, caller: Caller) -> pb.TraceResponse:
    """Returns the twins upstream or downstream of a twin, read at one height.

    Raises:
        LedgerError: BAD_REQUEST, BAD_TWIN_ID, TWIN_NOT_FOUND.
    """
    direction = _DIRECTIONS.get(request.direction)
    if direction is None:
        raise LedgerError(Code.BAD_REQUEST, "direction is downstream or upstream")
    with chain.snapshot() as state:
        visibility = visibility_of(caller, state)
        start = visibility.load(names.twin_id(request.twin_id))
        try:
            result = trace(
                start.twin_id,
                direction,
                request.max_depth or _DEFAULT_DEPTH,
                frozenset(request.names),
                request.max_twins or MAX_TWINS,
                lambda twin_id: _outgoing(state, twin_id),
                state.incoming,
                None if visibility.sees_all else lambda edge: visibility.follows(*edge),
            )
        except ValueError as error:
            raise LedgerError(Code.BAD_REQUEST, str(error)) from error
        return pb.TraceResponse(
            twins=[_traced_twin(state, twin_id, depth) for twin_id, depth in result.depths.items()],
            relationships=[
                pb.TracedRelationship(source_id=edge.source, name=edge.name, target_id=edge.target)
                for edge in result.relationships
            ],
            truncated=result.truncated,
            height=state.applied_height or 0,
        )


def _outgoing(state: ChainReader, twin_id: str) -> Iterable[tuple[str, str]]:
    return (
        (relationship.name, relationship.target_id)
        for relationship in relationships(state, TwinId(twin_id))
    )


def _traced_twin(state: ChainReader, twin_id: str, depth: int) -> pb.TracedTwin:
    twin = load_twin(state, TwinId(twin_id))
    return pb.TracedTwin(twin_id=twin_id, model=twin.model, depth=depth, retired=twin.retired)

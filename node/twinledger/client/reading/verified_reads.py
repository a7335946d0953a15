"""Reads whose answers are proven: the client's default.

Answers are proven under a certified head that includes the writes acknowledged to this client.
Completeness is proven for a twin, totals, a block, the consortium and the proposals, but not for
lists, traces and watches: there a node can omit twins, identities or updates, but invent none.

For a list or a trace, the node's plain answer is fetched first as a hint, and its items are then
proven. While certification lags, the hint is newer than the proof, and only items in both are
returned.
"""

from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, TypeAlias, cast

from twinledger.client import proofs
from twinledger.client.connection.all_members import ReportedAnswer
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.reading.agreement import agreed
from twinledger.client.reading.light_client import LightClient
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.reading.single_node import (
    PROPOSALS_MAX,
    read_block,
    read_consortium,
    read_height_at,
    read_proposals,
)
from twinledger.client.reading.twin_requests import matches
from twinledger.client.records.access import Explanation, TwinPolicy
from twinledger.client.records.chain import Block, Head
from twinledger.client.records.consortium import ConsortiumState
from twinledger.client.records.receipts import Cursor, Stage, TransactionStatus
from twinledger.client.records.twins import Trace, Twin, TwinSummary, TwinUpdate
from twinledger.core.consortium import identities, members
from twinledger.core.consortium.governance.features import FIRST_VERSION, Feature
from twinledger.core.consortium.governance.proposals import (
    COUNT_KEY,
    Proposal,
    proposal_count,
    proposal_key,
)
from twinledger.core.consortium.governance.protocol import GENESIS_PROTOCOL, PROTOCOL_KEY, Protocol
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.header import header_hash
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.names import twin_id as check_twin_id
from twinledger.core.ledger.receipt import FAILURE_KINDS
from twinledger.core.proofs.claims import TwinClaim
from twinledger.core.twins.access_rules import FleetRule
from twinledger.core.twins.models import ModelRecord
from twinledger.core.twins.private.bindings import PrivateSeries, private_leaf_key
from twinledger.core.twins.series.range_totals import Totals, combined, covering_keys, of_periods
from twinledger.core.twins.series.totals import TotalsKey
from twinledger.system.rpc import RETRYABLE
from twinledger.v1 import consortium_service_pb2, twin_service_pb2

if TYPE_CHECKING:
    from twinledger.client.reading import (
        proven_records,
        proven_trace,
        rule_pages,
        verified_access,
        verified_models,
        verified_streams,
    )
    from twinledger.core.twins import state_kinds
else:
    state_kinds = deferred("twinledger.core.twins.state_kinds")
    proven_records = deferred("twinledger.client.reading.proven_records")
    proven_trace = deferred("twinledger.client.reading.proven_trace")
    rule_pages = deferred("twinledger.client.reading.rule_pages")
    verified_access = deferred("twinledger.client.reading.verified_access")
    verified_models = deferred("twinledger.client.reading.verified_models")
    verified_streams = deferred("twinledger.client.reading.verified_streams")


_FIRST_SECONDS = 4.0
"""How long to wait for the chain's very first certified head; `connect` waited as long."""
_UNPROVABLE = "cannot be proven while certification waits; commands show it with --unverified"


class VerifiedReads:
    """Reads that verify their answers with the light client."""

    def __init__(self, session: Session, light: LightClient) -> None:
        self._session = session
        self._light = light
        self._plain = PlainReads(session)
        self._protocol = -1, FIRST_VERSION
        """A certified height, and the version in force at it."""

    @property
    def light(self) -> LightClient:
        """The light client, for reads that stand above this folder."""
        return self._light

    @property
    def uncertified_height(self) -> int:
        """See `Ledger.uncertified_height`."""
        return self._light.uncertified_height

    async def twin(self, twin_id: str, timeout_seconds: float | None) -> Twin:
        """Returns a twin, or the part of it that this identity may read.

        Raises:
            LedgerError: TWIN_NOT_FOUND, which is proven only to callers that may read everything.
        """
        for _ in range(2):
            with suppress_codes(Code.TWIN_NOT_FOUND):
                answer = await self._light.ask(proofs.readable_twin(twin_id), timeout_seconds)
                return proven_records.twin_of(answer.claim, answer.height)
            # Raises the same error with a proof, unless the twin was created just now.
            await verified_access.twin_version(self._light, twin_id, timeout_seconds)
        raise LedgerError(Code.ANSWER_UNPROVEN, f"{twin_id} exists, and its content is refused")

    async def twin_at(self, twin_id: str, height: int, timeout_seconds: float | None) -> Twin:
        """Returns a twin after a certified block; TWIN_NOT_FOUND and PRUNED are not proven."""
        question = proofs.readable_twin(twin_id, at=height)
        answer = await self._light.ask(question, timeout_seconds, at_head=False)
        twin = proven_records.twin_of(answer.claim, height)
        return await self._from_several(twin_id, height, timeout_seconds) if twin.partial else twin

    async def versions_at(self, twin_ids: Sequence[str], height: int) -> dict[str, int]:
        """Returns the versions of up to a page of twins after a block; a node may omit twins."""
        question = proofs.parts(dict.fromkeys(twin_ids, ()), at=height)
        claim = (await self._light.ask(question, at_head=False)).claim
        return {
            summary.id: summary.version
            for summary in proven_records.summaries_of(claim, height).values()
        }

    async def height_at(self, time_us: int, later: int, timeout_seconds: float | None) -> int:
        """Returns the last block at or before a time, proven by its header and the next.

        `later` is a certified block after that time.
        """
        self._session.seen.prove(later)

        async def attempt(node: RemoteNode, seconds: float) -> int:
            height = await read_height_at(node, seconds, time_us)
            if height < later:
                first, second = [await self._time_of(height + offset, seconds) for offset in (0, 1)]
                if first <= time_us < second:
                    return height
            raise LedgerError(Code.ANSWER_UNPROVEN, f"block {height} is not the last of that time")

        return await self._session.read(attempt, timeout_seconds)

    async def _time_of(self, height: int, seconds: float) -> int:
        question = proofs.block_transactions(height)
        return (await self._light.ask(question, seconds, at_head=False)).header.time_us

    async def state_record(self, key: bytes) -> bytes | None:
        """Returns the newest record at a key of the state tree."""
        return (await self._light.state([key], None))[0][key]

    async def state_records(self, keys: Sequence[bytes]) -> dict[bytes, bytes | None]:
        """Returns the newest records at several keys of the state tree."""
        return (await self._light.state(keys, None))[0]

    async def complete_twin(self, twin_id: str, timeout_seconds: float | None = None) -> Twin:
        """Returns a twin as `twin` does, but one node cannot leave out a readable part of it."""
        twin = await self.twin(twin_id, timeout_seconds)
        return await self._from_several(twin_id, None, timeout_seconds) if twin.partial else twin

    async def _from_several(
        self, twin_id: str, at: int | None, timeout_seconds: float | None
    ) -> Twin:
        """Returns the whole twin if a node proves it, or else the parts that any node proves.

        The proof of a part of a twin does not show what else is readable. So the parts are
        collected from more members than may lie.
        """
        *others, last = await self._light.ask_several(
            proofs.readable_twin(twin_id, at=at),
            lambda claim: isinstance(claim, TwinClaim),
            timeout_seconds,
            at_head=at is None,
        )
        claim = last.claim
        if not isinstance(claim, TwinClaim):
            parts = [verified_claim.claim.twins[0] for verified_claim in (*others, last)]
            by_key = {leaf.leaf.key: leaf for part in parts for leaf in part.leaves}
            leaves = tuple([by_key[key] for key in sorted(by_key)])
            claim = replace(claim, twins=(replace(parts[0], leaves=leaves),))
        return proven_records.twin_of(claim, last.height if at is None else at)

    async def summaries(
        self, request: twin_service_pb2.ListTwinsRequest, *, as_hints: bool = False
    ) -> AsyncGenerator[TwinSummary]:
        """Yields proven summaries, perhaps not all; `as_hints` proves only each page's end."""
        attempt = partial(self._summary_page, request, as_hints)
        while True:
            twins, request.after_id = await self._session.read(attempt)
            for twin in twins:
                if matches(twin, request):
                    yield twin
            if not request.after_id:
                return

    async def _summary_page(
        self,
        request: twin_service_pb2.ListTwinsRequest,
        as_hints: bool,
        node: RemoteNode,
        seconds: float,
    ) -> tuple[Iterable[TwinSummary], str]:
        page = await node.twins.ListTwins(request, timeout=seconds)
        ids = [twin.twin_id for twin in page.twins]
        next_id = page.next_after_id
        proven_records.check_ascending(request.after_id, ids, next_id)
        # The next page's start must be an existing twin too, or pages could go on forever.
        wanted = dict.fromkeys([*ids, next_id] if next_id else ids, ())
        if not wanted:
            return (), ""
        if as_hints and len(ids) <= request.page_size:  # each invented twin costs several calls
            *_, last_id = map(check_twin_id, wanted)
            last = proofs.parts({last_id: ()})
            if (await self._light.ask(last, seconds, hint_height=page.height)).claim.twins:
                return [TwinSummary.from_message(twin, page.height) for twin in page.twins], next_id
        answer = await self._light.ask(proofs.parts(wanted), seconds, hint_height=page.height)
        twins = proven_records.summaries_of(answer.claim, answer.height)
        if next_id and next_id not in twins:
            if answer.height >= page.height:
                detail = f"the page ends at {next_id}, which is not a twin"
                raise LedgerError(Code.ANSWER_UNPROVEN, detail)
            next_id = _last_certified([identifier for identifier in ids if identifier in twins])
        return [twins[identifier] for identifier in ids if identifier in twins], next_id

    def history(self, request: twin_service_pb2.GetHistoryRequest) -> AsyncGenerator[TwinUpdate]:
        """Yields a twin's updates, up to its proven version at the time of the call."""
        return verified_streams.history(self._light, request)

    async def totals(
        self, request: twin_service_pb2.GetTotalsRequest, timeout_seconds: float | None
    ) -> list[Totals]:
        """Returns the public totals of a range, or of each of its hours. All are proven."""
        keys = covering_keys(
            request.twin_id, request.series, request.from_us, request.to_us, hourly=request.hourly
        )
        periods = await self.period_totals(keys, timeout_seconds)
        return periods if request.hourly else [combined(periods)]

    async def period_totals(
        self, keys: Sequence[TotalsKey], timeout_seconds: float | None = None
    ) -> list[Totals]:
        """Returns the totals of up to a page of periods of one series, given oldest first."""
        answer = await self._light.ask(
            proofs.state([key.encode() for key in keys]), timeout_seconds
        )
        periods = of_periods(keys, {value.key: value.value for value in answer.claim.values}.get)
        if not any(
            totals.count for totals in periods
        ):  # a twin that does not exist has none either
            await verified_access.twin_version(self._light, keys[0].twin_id, timeout_seconds)
        return periods

    async def private_series(
        self, twin_id: str, series: str, timeout_seconds: float | None
    ) -> PrivateSeries | None:
        """Returns the record of a series, if it is private. No single node can deny that."""
        light, (height, version) = self._light, self._protocol
        if not Feature.PRIVATE_SERIES.is_in(version) and height < light.certified_height:
            height, raw = light.certified_height, None
            with suppress_codes(Code.ACCESS_DENIED):  # only its absence is hidden from some
                raw = (await light.state([PROTOCOL_KEY], timeout_seconds))[0][PROTOCOL_KEY]
            version = Protocol.decode(raw).at(height) if raw else version
            self._protocol = height, version
        if not Feature.PRIVATE_SERIES.is_in(version):
            return None
        with suppress_codes(Code.ACCESS_DENIED):  # likewise
            fields = {"twin_id": twin_id, "key": private_leaf_key(series)}
            answer = await light.ask(proofs.Question("property", fields), timeout_seconds)
            leaf = answer.claim.leaf
            return cast(
                "PrivateSeries | None",
                leaf and state_kinds.read_leaf(twin_id, leaf.key, leaf.record)[1],
            )
        twin = await self.complete_twin(twin_id, timeout_seconds)
        return next(
            (
                private_series
                for private_series in twin.private_series
                if private_series.name == series
            ),
            None,
        )

    async def trace(
        self, request: twin_service_pb2.TraceRequest, timeout_seconds: float | None
    ) -> Trace:
        """Returns a trace of proven twins and relationships; completeness is not proven."""

        async def attempt(node: RemoteNode, seconds: float) -> Trace:
            hint = Trace.from_message(await node.twins.Trace(request, timeout=seconds))
            return await proven_trace.prove(self._light, request, hint, seconds)

        return await self._session.read(attempt, timeout_seconds)

    def watch(
        self, twin_ids: Sequence[str], prefix: str, after: Cursor | None, *, segments: bool = False
    ) -> AsyncGenerator[TwinUpdate]:
        """Yields proven updates as they are certified; completeness is not proven."""
        return verified_streams.watch(self._light, twin_ids, prefix, after, segments=segments)

    async def prove_receipt(
        self, status: TransactionStatus, timeout_seconds: float | None
    ) -> TransactionStatus:
        """Waits until the status's receipt is certified, proves it, and returns the new status.

        Raises:
            LedgerError: ANSWER_UNPROVEN if the proven receipt differs from the reported one.
        """
        receipt = status.receipt
        if receipt is None:
            return status
        question = proofs.transaction(status.transaction_id)
        answer = await self._light.ask(
            question, timeout_seconds, min_height=receipt.height, at_head=False
        )
        proven_records.check_receipt(answer.claim, receipt)
        stage = Stage.CERTIFIED if receipt.committed else Stage.REJECTED
        return TransactionStatus(status.transaction_id, stage, receipt)

    async def block(self, height: int, timeout_seconds: float | None) -> Block:
        """Returns a whole block."""
        if height > self._light.certified_height and height > (
            newest := await self._light.height()
        ):
            detail = f"the newest that members signed is block {newest}"
            raise LedgerError(Code.BLOCK_NOT_FOUND, detail)
        proven = proven_records.block_of(
            (await self._light.ask(proofs.block(height), timeout_seconds, at_head=False)).claim
        )
        kinds = {event.kind for receipt in proven.receipts for event in receipt.events}
        if kinds.isdisjoint(FAILURE_KINDS) and all(
            receipt.committed for receipt in proven.receipts
        ):
            return proven

        async def attempt(node: RemoteNode, seconds: float) -> Block:
            # No hash covers the reasons for refusals, so they come from the node unproven.
            reported = await read_block(node, seconds, height)
            if reported.receipts != proven.receipts:
                raise LedgerError(Code.ANSWER_UNPROVEN, f"block {height} has other receipts")
            return replace(proven, refusals=reported.refusals)

        return await self._session.read(attempt, timeout_seconds)

    def blocks(self, from_height: int, to_height: int | None) -> AsyncGenerator[Block]:
        """Yields blocks in order, each once it is certified."""
        return verified_streams.blocks(self._light, from_height, to_height)

    async def head(self, timeout_seconds: float | None) -> Head:
        """Returns the newest certified block."""
        answer = await self._light.ask(proofs.head(), timeout_seconds)
        raw, chain_id = answer.claim.block.header, self._session.chain_id
        return Head(chain_id, answer.header, header_hash(raw), answer.certificate, answer.height)

    async def policy(self, twin_id: str, timeout_seconds: float | None) -> TwinPolicy:
        """Returns a twin's policy; it is unproven if this identity may not see all of it."""
        proven = await verified_access.policy(self._light, twin_id, timeout_seconds)
        return proven or await self._plain.policy(twin_id, timeout_seconds)

    async def fleet_rules(
        self, member: str, timeout_seconds: float | None
    ) -> tuple[FleetRule, ...]:
        """Returns a member's fleet rules. That it has none may be unproven, as for a policy."""
        proven = await verified_access.fleet(self._light, member, timeout_seconds)
        return await self._plain.fleet_rules(member, timeout_seconds) if proven is None else proven

    async def without_policy(self, twin_ids: Sequence[str]) -> set[str]:
        """Returns those of many twins that are proven to have no policy, which may be none."""
        return await verified_access.without_policy(self._light, twin_ids)

    async def explanation(
        self, twin_id: str, path: str, identity: str, timeout_seconds: float | None
    ) -> Explanation:
        """Explains access; the result is unproven if this identity may not see all rules."""
        proven = await verified_access.explanation(
            self._light, twin_id, path, identity, timeout_seconds
        )
        return proven or await self._plain.explanation(twin_id, path, identity, timeout_seconds)

    async def _uncertified[Answer](
        self,
        read: Callable[[RemoteNode, float], Awaitable[tuple[int, Answer]]],
        timeout_seconds: float | None,
    ) -> ReportedAnswer[Answer] | None:
        """Returns the answer that members' nodes agree on above the newest certified head.

        Returns None if no uncertified blocks are outstanding. Raises NOT_AGREED.
        """
        if self._light.trust is None and (
            answer := await self._before_first_head(read, timeout_seconds)
        ):
            return answer
        trust = await self._light.fresh(0, timeout_seconds, seen=False)
        seen_height = self._session.seen.height
        if seen_height >= trust.size:
            # The height that this client has seen may be certified by now, or not for a long time.
            # Only a node that has executed it knows which.
            await self._session.await_seen(timeout_seconds)
            trust = await self._light.fresh(0, timeout_seconds, seen=False, refetch=True)
        # A single node may deny that anything is uncertified, so the seen height counts too.
        if max(self.uncertified_height, min(seen_height, self._session.seen.height)) < trust.size:
            return None
        members = len(trust.consortium.members)
        answer = await agreed(self._session, members, read, timeout_seconds)
        return answer if answer.height >= trust.size else None

    async def _before_first_head[Answer](
        self,
        read: Callable[[RemoteNode, float], Awaitable[tuple[int, Answer]]],
        timeout_seconds: float | None,
    ) -> ReportedAnswer[Answer] | None:
        """Returns the answer that nodes agree on while no head is certified, as a founder is down.

        Returns None if a node proves a head, or may merely be slow to. Raises NOT_AGREED.
        """
        try:
            await self._light.fresh(0, _FIRST_SECONDS, seen=False)
        except LedgerError as error:
            if error.code not in RETRYABLE:
                raise
            missing = error.code is Code.NOT_CERTIFIED
        else:
            return None
        trusted = len(self._session.nodes.addresses)
        try:
            return await agreed(self._session, trusted, read, timeout_seconds)
        except LedgerError:
            if missing:
                raise
            return None

    async def consortium(
        self, timeout_seconds: float | None, *, allow_uncertified: bool
    ) -> ConsortiumState:
        """Returns the certified consortium or, if allowed, a newer one that nodes agree on."""

        async def read(node: RemoteNode, seconds: float) -> tuple[int, ConsortiumState]:
            state = await read_consortium(node, seconds)
            return state.height, state

        if allow_uncertified and (reported := await self._uncertified(read, timeout_seconds)):
            return replace(reported.answer, height=reported.height, reported_by=reported.nodes)
        keys = [members.CONSORTIUM_KEY, PROTOCOL_KEY]
        if proven := await verified_access.state_unless_denied(self._light, keys, timeout_seconds):
            state, height = proven
            raw = state[PROTOCOL_KEY]
            protocol = GENESIS_PROTOCOL if raw is None else Protocol.decode(raw)
        else:
            # Everyone may read both records. But until the protocol first changes, its record is
            # absent, and the proof of that may disclose a key that is hidden from this caller.
            state, height = await self._light.state([members.CONSORTIUM_KEY], timeout_seconds)
            protocol = None  # a lying node may have refused in order to hide a change
        record = members.Consortium.decode(state[members.CONSORTIUM_KEY] or b"")
        return ConsortiumState(record, protocol, height)

    async def proposals(self, timeout_seconds: float | None) -> list[Proposal]:
        """Returns the newest proposals, proven to be the newest, or else as nodes agree."""
        if reported := await self._uncertified(read_proposals, timeout_seconds):
            return reported.answer
        values, height = await self._light.state([COUNT_KEY], timeout_seconds)
        raw = values[COUNT_KEY]
        newest = proposal_count(raw)
        numbers = range(newest, max(0, newest - PROPOSALS_MAX), -1)
        keys = {number: proposal_key(number) for number in numbers}
        records, _ = await self._light.state(keys.values(), timeout_seconds, min_height=height)
        return [Proposal.decode(number, records[key] or b"") for number, key in keys.items()]

    async def identities(
        self, request: consortium_service_pb2.ListIdentitiesRequest
    ) -> AsyncGenerator[IdentityRecord]:
        """Yields proven identities; completeness is not proven."""

        async def attempt(node: RemoteNode, seconds: float) -> tuple[Iterable[IdentityRecord], str]:
            page = await node.consortium.ListIdentities(request, timeout=seconds)
            names = [identity.identity for identity in page.identities]
            next_name = page.next_after_identity
            proven_records.check_ascending(request.after_identity, names, next_name)
            if next_name and next_name not in names:
                # With invented names, pages could go on forever.
                raise LedgerError(
                    Code.ANSWER_UNPROVEN, f"the page ends at {next_name}, which it does not list"
                )
            proven = await self._identities(names, page.height, seconds)
            if next_name:
                next_name = _last_certified(
                    [identity_record.identity for identity_record in proven]
                )
            return proven, next_name

        while True:
            records, request.after_identity = await self._session.read(attempt)
            for record in records:
                if not request.member or record.identity.startswith(f"{request.member}/"):
                    yield record
            if not request.after_identity:
                return

    async def _identities(
        self, names: Sequence[str], height: int, seconds: float
    ) -> list[IdentityRecord]:
        keys = {name: identities.identity_key(IdentityName(name)) for name in names}
        wanted = [members.CONSORTIUM_KEY, *keys.values()]
        try:
            values, certified = await self._light.state(wanted, seconds, hint_height=height)
        except LedgerError as error:
            # The absence of a name is proven only to callers that may read everything.
            if error.code is Code.ACCESS_DENIED and self.uncertified_height:
                raise LedgerError(Code.ANSWER_UNPROVEN, f"the list {_UNPROVABLE}") from error
            raise
        consortium = members.Consortium.decode(values[members.CONSORTIUM_KEY] or b"")
        records = list[IdentityRecord]()
        for name, key in keys.items():
            raw = values[key]
            if raw is None and certified < height:
                continue
            if raw is None:
                raise LedgerError(Code.ANSWER_UNPROVEN, f"it lists {name}, which is not there")
            record = IdentityRecord.decode(IdentityName(name), raw)
            records.append(record.within(consortium))
        return records

    async def models(
        self, model_ids: Sequence[str], timeout_seconds: float | None
    ) -> dict[str, ModelRecord]:
        """Returns the registered models among `model_ids`."""
        return await verified_models.models(self._light, model_ids, timeout_seconds)

    async def rule_page(
        self, request: consortium_service_pb2.ListRulesRequest, timeout_seconds: float | None
    ) -> "rule_pages.RulePage":
        """Returns a page of proven rules."""
        return await rule_pages.rule_page(self._session, self._light, request, timeout_seconds)

    async def model_list(
        self, request: consortium_service_pb2.ListModelsRequest
    ) -> AsyncGenerator[ModelRecord]:
        """Yields proven models; completeness is not proven."""

        async def attempt(node: RemoteNode, seconds: float) -> tuple[Iterable[ModelRecord], str]:
            page = await node.consortium.ListModels(request, timeout=seconds)
            ids = [model_record.model.id for model_record in page.records]
            proven_records.check_ascending(request.after_id, ids, page.next_after_id)
            proven, height = await verified_models.proven(self._light, ids, seconds, page.height)
            if len(proven) < len(ids) and height >= page.height:
                raise LedgerError(Code.ANSWER_UNPROVEN, "it lists a model that is not there")
            return proven.values(), page.next_after_id and _last_certified([*proven])

        while True:
            records, request.after_id = await self._session.read(attempt)
            for record in records:
                if record.model.id.startswith(request.prefix):
                    yield record
            if not request.after_id:
                return


Reads: TypeAlias = VerifiedReads | PlainReads
"""The two kinds of reads, which have the same methods."""


def _last_certified(names: Sequence[str]) -> str:
    """Returns the start of the next page: a proven name, so that paging must end."""
    if not names:
        raise LedgerError(Code.ANSWER_UNPROVEN, f"a whole page of the list {_UNPROVABLE}")
    return names[-1]

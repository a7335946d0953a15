"""Decides which transactions are examined for warnings, and bounds what that costs.

Everyday writes are a *stream* if they come fast or are samples. A stream trusts what was read in
the last minute, and has a budget of reads. Everything else is compared with the present state.
"""

import asyncio
import math
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.plans.consequences.cache import STREAM_AGE_SECONDS, UNCHECKED, RuleCache
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.content.reference import is_file
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.system.rpc import RETRYABLE
from twinledger.system.warning import warn
from twinledger.v1.access_pb2 import EFFECT_REVOKE, PERMISSION_WRITE
from twinledger.v1.rule_pb2 import AcceptRule

if TYPE_CHECKING:
    from twinledger.client.plans.consequences import firings, governance, new_data, readers, survey
    from twinledger.client.records import rules as rule_records
else:
    rule_records = deferred("twinledger.client.records.rules")
    firings = deferred("twinledger.client.plans.consequences.firings")
    new_data = deferred("twinledger.client.plans.consequences.new_data")
    readers = deferred("twinledger.client.plans.consequences.readers")
    survey = deferred("twinledger.client.plans.consequences.survey")
    governance = deferred("twinledger.client.plans.consequences.governance")

_PIPELINE_AGE_SECONDS: Final = 1.0
"""How old the rules may be for a change in `submit_many`. A single call reads them anew."""
_STREAM_SECONDS_MAX: Final = 2.0
_CHANGE_SECONDS_MAX: Final = 20.0

_EVERYDAY: Final = frozenset(
    {"create_twin", "update_twin", "record", "put_content", "relate", "unrelate", "retire_twin"}
)
_ENDING_RULES: Final = frozenset({"migrate_twin", "transfer_twin", "accept_rule"})
_WITHOUT_RULES: Final = _ENDING_RULES.union(
    {"add_rule", "put_sign_off", "delete_sign_off", "put_fleet_rule"}
)
"""The changes that have consequences also on a ledger without rules."""
_RESTRICTING: Final = frozenset({"revoke_access", "delete_access_rule", "delete_fleet_rule"})
_CHANGES: Final = _WITHOUT_RULES.union(
    _RESTRICTING, {"disable_rule", "end_rule", "register_model", "remove_member"}
)
_GOVERNING: Final = frozenset(
    {"propose", "remove_member", "vote", "revoke_identity", "update_node", "replace_node"}
)
_WITH_READERS: Final = frozenset({"put_content", "put_file", "share_content"})
_GRANTING: Final = _CHANGES | {"put_access_rule"}
"""Beside these, the present policy may not be the one that decides."""
_RULE_EVENTS: Final = (EventKind.RULE_ACCEPTED, EventKind.RULE_DISABLED)
_TWIN_EVENTS: Final = (
    EventKind.TWIN_CREATED,
    EventKind.TWIN_MIGRATED,
    EventKind.TWIN_TRANSFERRED,
    EventKind.RULE_ENDED,
)
_NO_ANSWER: Final = "No node said in time which rules this ends, starts or keeps from working."


class Lookout:
    """Warns about the transactions of one client."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self.cache: RuleCache = RuleCache(session, PlainReads(session))

    async def before(
        self,
        operations: Sequence[Operation],
        member: str,
        timeout_seconds: float | None,
        *,
        pipelined: bool = False,
        refuses: bool = True,
        dry_run: bool = False,
        is_thorough: bool = False,
        since: float = math.inf,
    ) -> list[Finding]:
        """Returns the findings about a member's transaction. A read that fails stops nothing.

        Rules that were read after `since`, by the monotonic clock, are not read again.

        Raises:
            LedgerError: if it `refuses`, as `governance.examine` does.
        """
        is_thorough = dry_run or (
            is_thorough and not all(operation.HasField("record") for operation in operations)
        )
        if not is_thorough and self.is_idle(operations):
            return []
        cache = self.cache
        kinds = {*map(_kind_of, operations)}
        findings: list[Finding] = []
        if not kinds.isdisjoint(_GOVERNING):
            findings = await governance.examine(
                self._session, operations, timeout_seconds, refuses=refuses
            )
        is_due = is_thorough or ("share_content" in kinds and not pipelined)
        if is_due and kinds & _WITH_READERS and not kinds & _GRANTING:
            findings += await readers.left_out(self._session, operations, member, timeout_seconds)
        is_change = not kinds.isdisjoint(_CHANGES)
        if not (is_change or kinds & _EVERYDAY or "put_access_rule" in kinds):
            return findings
        in_stream = not (is_change or is_thorough)
        is_patient = is_change or dry_run
        age = _cache_age_seconds(in_stream=in_stream, pipelined=pipelined)
        may_lock_out = not (in_stream or pipelined) and any(map(_may_lock_out, operations))
        notes_failure = bool(kinds & _ENDING_RULES) or (dry_run and cache.has_rules)
        seconds = min(_CHANGE_SECONDS_MAX, self._session.seconds(timeout_seconds))
        brief = min(seconds, _STREAM_SECONDS_MAX)
        try:
            async with asyncio.timeout(brief if in_stream else seconds):
                if not (in_stream and cache.is_fresh(age)):
                    async with asyncio.timeout(None if is_patient else brief):
                        await cache.refresh(age, since)
                notes_failure = not in_stream
                if cache.has_rules or kinds & _WITHOUT_RULES or may_lock_out:
                    findings += await self._compare(operations, member, in_stream=in_stream)
                if kinds & cache.unseen_kinds:
                    findings += await new_data.unseen(cache, operations, self._session.time.now_us)
        except (LedgerError, TimeoutError) as error:
            # Any other error is about the transaction or its sender, and the ledger will report it.
            if notes_failure and (not isinstance(error, LedgerError) or error.code in RETRYABLE):
                findings.append(Finding(UNCHECKED, _NO_ANSWER, Weight.NOTE))
            cache.give_up()
        # Otherwise each write of an operator, who sees few grants, would get a note.
        kept = (x for x in findings if is_patient or x.weight is Weight.WARN or x.code == UNCHECKED)
        return [*dict.fromkeys(kept)]

    def read_ahead(self, operations: Sequence[Operation]) -> float:
        """Begins the read that a thorough `before` will need, and returns its `since`."""
        since = time.monotonic()
        if _EVERYDAY.intersection(map(_kind_of, operations)) - {"record"}:
            self.cache.reading()
        return since

    def is_idle(self, operations: Sequence[Operation]) -> bool:
        """Returns whether a write of a stream concerns no rule. Each of them pays for this."""
        cache = self.cache
        for operation in operations:
            if (kind := operation.WhichOneof("kind")) not in _EVERYDAY:
                return False
            if cache.rules and (kind in cache.unseen_kinds or self._concerns(operation, kind)):
                return False
        return cache.is_fresh(STREAM_AGE_SECONDS)

    def _concerns(self, operation: Operation, kind: str) -> bool:
        """Returns whether an operation may change what works, without reading anything."""
        cache = self.cache
        match kind:
            case "update_twin" | "record":
                return bool(cache.related_names) and self._may_be_read(operation, kind)
            case "create_twin":
                twin_id, model = operation.create_twin.twin_id, operation.create_twin.model
                return model.startswith(CHECKED_PREFIX) or bool(cache.scopes & {twin_id, model})
            case "relate" | "unrelate":
                return getattr(operation, kind).name in cache.following
            case "retire_twin":
                return bool(cache.following)
            case "put_access_rule":  # a grant replaces the earlier one, which may have been wider
                subject = operation.put_access_rule.rule.subject
                return _may_lock_out(operation) or not subject.endswith(":device")
        return kind in _CHANGES

    def _may_be_read(self, operation: Operation, kind: str) -> bool:
        """Returns whether another twin's `require` may read one of the values that it writes."""
        body = getattr(operation, kind)
        is_record = kind == "record"
        for batch in body.batches[:] if is_record else body.changes[:]:
            path = batch.series if is_record else batch.path
            if path.partition("/")[0] in self.cache.related_names:
                return body.twin_id not in self.cache.unreached
        return False

    async def _compare(
        self, operations: Sequence[Operation], member: str, *, in_stream: bool
    ) -> list[Finding]:
        """In a stream, the first new twin of a model stands for the others."""
        cache = self.cache
        concerned = []
        findings = list[Finding]()
        if not in_stream:
            cache.unreached = set()
            cache.creating = {}
        for operation in (
            operation for operation in operations if self._concerns(operation, _kind_of(operation))
        ):
            cache.unreached.discard(operation.relate.target_id)
            known = cache.creating.get((member, operation.create_twin.model))
            if known is None or operation.create_twin.twin_id in cache.scopes:
                concerned.append(operation)
            findings += known or ()
        if concerned and (cache.stream_reads_left > 0 or not in_stream):
            cache.stream_reads_left -= in_stream
            models = {operation.create_twin.model for operation in concerned if in_stream} - {""}
            cache.creating |= {(member, name): [] for name in models}  # so no other call reads too
            reads = survey.Survey(self._session, cache, member, in_stream=in_stream)
            findings += await reads.findings(operations, concerned)
            for model in models:
                about = [
                    finding
                    for finding in findings
                    if model in finding.fields.get("model", "").split()
                ]
                cache.creating[member, model] = about
        return findings

    async def after(self, receipt: TransactionReceipt, *, simulated: bool = False) -> None:
        """Forgets what a transaction has outdated, and warns of each rule that failed after it."""
        for event in receipt.events:
            if event.kind in _RULE_EVENTS:
                self.cache.expire()
            elif event.kind in _TWIN_EVENTS:
                self.cache.writing.pop(event.subject, None)
        if receipt.firings:
            rest = await firings.without_judged(self._session, self.cache, receipt.firings)
            warn(firings.failures(rest, simulated=simulated), may_raise=simulated)

    async def after_firings(self, receipt: TransactionReceipt) -> None:
        """Warns of the actions on each related twin that a transaction has only begun."""
        texts = await firings.unfinished(self._session, receipt, self.cache.fanning_out)
        warn(texts, may_raise=False)

    async def of_acceptance(self, member: str, rule: "rule_records.RuleRecord") -> list[Finding]:
        """Returns the findings for a member that accepts a version, or has accepted it."""
        await self.cache.refresh(0.0)
        acceptance = Operation(accept_rule=AcceptRule(rule=rule.name, version=rule.version))
        return [*dict.fromkeys(await self._compare([acceptance], member, in_stream=False))]


def _may_lock_out(operation: Operation) -> bool:
    if (kind := _kind_of(operation)) == "put_access_rule":
        return PERMISSION_WRITE not in operation.put_access_rule.rule.permissions
    return kind in _RESTRICTING


def _kind_of(operation: Operation) -> str:
    """Returns an operation's kind, with names of their own for three that are examined apart."""
    match kind := operation.WhichOneof("kind"):
        case "put_access_rule" if operation.put_access_rule.rule.effect == EFFECT_REVOKE:
            return "revoke_access"
        case "propose" if operation.propose.remove_member.member:
            return "remove_member"
        case "put_content" if is_file(operation.put_content.path):
            return "put_file"
    return kind or ""


def _cache_age_seconds(*, in_stream: bool, pipelined: bool) -> float:
    """Returns how old the cached rules may be for a write."""
    if in_stream:
        return STREAM_AGE_SECONDS
    return _PIPELINE_AGE_SECONDS if pipelined else 0.0

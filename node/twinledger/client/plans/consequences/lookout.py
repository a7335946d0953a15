"""Decides which transactions are examined for warnings, and bounds what that costs."""

import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from twinledger.client.connection.failures import RETRYABLE
from twinledger.client.connection.session import Session
from twinledger.client.connection.warning import warn
from twinledger.client.operations import Operation
from twinledger.client.plans.consequences.cache import RuleCache
from twinledger.client.plans.consequences.governance import GOVERNING, examine
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.sending.transactions import SignedTransaction, TransactionInput, read_body
from twinledger.inputs.findings import Finding, findings
from twinledger.ledger.content.reference import is_file
from twinledger.ledger.deferred import deferred
from twinledger.ledger.errors import LedgerError
from twinledger.ledger.receipt import EventKind
from twinledger.ledger.untrusted import printable
from twinledger.twins.models.records import CHECKED_PREFIX

if TYPE_CHECKING:
    from twinledger.client.plans.consequences import (
        firings,
        fleets,
        new_data,
        open_approvals,
        rights,
        rule_changes,
        targets,
        twin_changes,
    )
    from twinledger.client.records import rules as rule_records
else:
    rule_records = deferred("twinledger.client.records.rules")
    firings = deferred("twinledger.client.plans.consequences.firings")
    fleets = deferred("twinledger.client.plans.consequences.fleets")
    new_data = deferred("twinledger.client.plans.consequences.new_data")
    open_approvals = deferred("twinledger.client.plans.consequences.open_approvals")
    rights = deferred("twinledger.client.plans.consequences.rights")
    rule_changes = deferred("twinledger.client.plans.consequences.rule_changes")
    targets = deferred("twinledger.client.plans.consequences.targets")
    twin_changes = deferred("twinledger.client.plans.consequences.twin_changes")

_STREAM_AGE_SECONDS: Final = 60.0
"""For so long, the operations of streams are compared with the rules that were read last."""
_PIPELINE_AGE_SECONDS: Final = 1.0
"""The same for the other operations in `submit_many`. A single call reads the rules anew."""
_STREAM_SECONDS_MAX: Final = 2.0
_CHANGE_SECONDS_MAX: Final = 20.0

_IN_STREAMS: Final = frozenset(
    {"create_twin", "record", "put_content", "relate", "unrelate", "retire_twin"}
)
_ENDING_RULES: Final = frozenset({"migrate_twin", "transfer_twin", "accept_rule"})
_EXAMINED: Final = (
    _IN_STREAMS
    | _ENDING_RULES
    | GOVERNING
    | {"add_rule", "disable_rule", "end_rule", "register_model"}
    | {"put_access_rule", "delete_access_rule", "put_sign_off", "delete_sign_off"}
    | {"put_fleet_rule", "delete_fleet_rule"}
)
_RULE_EVENTS: Final = (EventKind.RULE_ACCEPTED, EventKind.RULE_DISABLED)
_TWIN_EVENTS: Final = (
    EventKind.TWIN_CREATED,
    EventKind.TWIN_MIGRATED,
    EventKind.TWIN_TRANSFERRED,
    EventKind.RULE_ENDED,
)
_UNCHECKED: Final = "No node said in time which rules this ends, starts or keeps from working."


class Lookout:
    """Warns about the transactions of one client."""

    def __init__(self, session: Session) -> None:
        reads = PlainReads(session)
        self._session = session
        self._cache = RuleCache(session, reads)

    @property
    def cache(self) -> RuleCache:
        """The rules that it has read. It outdates them when this client changes one."""
        return self._cache

    async def before(
        self,
        operations: Sequence[Operation],
        member: str,
        timeout_seconds: float | None,
        *,
        pipelined: bool = False,
        refuses: bool = True,
    ) -> list[Finding]:
        """Returns the findings about a member's transaction. A read that fails stops nothing.

        Raises:
            LedgerError: if it `refuses`, as `consequences.examine` does.
        """
        examined = [each for each in operations if _is_examined(each)]
        if not examined:
            return []
        first: list[Finding] = []
        if governing := [each for each in examined if each.WhichOneof("kind") in GOVERNING]:
            first = findings(
                "GOVERNANCE",
                await examine(self._session, governing, timeout_seconds, refuses=refuses),
            )
            examined = [e for e in examined if e not in governing or e.propose.remove_member.member]
            if not examined:
                return first
        cache, kinds = self._cache, {each.WhichOneof("kind") for each in examined}
        age, seconds = _PIPELINE_AGE_SECONDS if pipelined else 0.0, _CHANGE_SECONDS_MAX
        is_fresh = False
        if kinds <= _IN_STREAMS:
            age, seconds = _STREAM_AGE_SECONDS, _STREAM_SECONDS_MAX
            is_fresh = cache.is_fresh(age)
            on_samples = cache.on_series or cache.on_durations
            if is_fresh and not (on_samples if kinds == {"record"} else cache.rules):
                return first
        try:
            async with asyncio.timeout(min(seconds, self._session.seconds(timeout_seconds))):
                if not is_fresh:
                    await cache.refresh(age)
                warnings = await self._warnings(operations, examined, member)
        except (LedgerError, TimeoutError) as error:
            # Any other error is about the transaction or its sender, and the ledger will report it.
            is_unanswered = not isinstance(error, LedgerError) or error.code in RETRYABLE
            warnings = [_UNCHECKED] if is_unanswered and kinds & _ENDING_RULES else []
            cache.give_up()
        return first + findings("RULES", dict.fromkeys(warnings))

    async def before_item(
        self, item: TransactionInput, timeout_seconds: float | None, *, pipelined: bool = False
    ) -> None:
        """Does the same for an item of `submit_many`, or for a transaction that is signed."""
        author = self._session.identity.name if self._session.identity else ""
        if isinstance(item, SignedTransaction):
            body = read_body(item)
            author, item = body.authors[0].identity if body.authors else "", body.operations
        operations = [item] if isinstance(item, Operation) else item
        member = author.partition("/")[0]
        warn(
            await self.before(
                operations, member, timeout_seconds, pipelined=pipelined, refuses=False
            )
        )

    async def _warnings(
        self, operations: Sequence[Operation], examined: Sequence[Operation], member: str
    ) -> list[str]:
        cache, now_us = self._cache, self._session.time.now_us
        warnings = await rule_changes.of_rules(cache, member, operations, now_us)
        warnings += await open_approvals.of_acceptances(self._session, cache, member, operations)
        warnings += await rule_changes.of_endings(cache, member, examined)
        for twin_id in filter(None, dict.fromkeys(map(twin_changes.affected_twin, examined))):
            warnings += await twin_changes.of_twin(cache, twin_id, operations, now_us)
        warnings += await fleets.of_operations(cache, member, operations, now_us)
        for removed in filter(None, (each.propose.remove_member.member for each in examined)):
            warnings += await rule_changes.of_removal(cache, removed)
        if models := [e.register_model.model for e in examined if e.HasField("register_model")]:
            warnings += await new_data.of_models(cache, models)
        for model_id in filter(None, dict.fromkeys(each.create_twin.model for each in examined)):
            warnings += await new_data.of_creation(cache, member, model_id)
        warnings += await targets.of_relationships(cache, operations)
        puts = [each.put_content for each in examined if each.HasField("put_content")]
        warnings += await new_data.of_private_values(cache, puts)
        records = [each.record for each in examined if each.HasField("record")]
        warnings += await new_data.of_late_samples(cache, records, now_us)
        return warnings + await new_data.of_samples(cache, records, now_us)

    def after(self, receipt: TransactionReceipt, *, simulated: bool = False) -> None:
        """Forgets what a transaction has outdated, and warns of each rule that failed after it."""
        for event in receipt.events:
            if event.kind in _RULE_EVENTS:
                self._cache.expire()
            elif event.kind in _TWIN_EVENTS:
                self._cache.writing.pop(event.subject, None)
        if receipt.firings:
            warn(firings.failures(receipt.firings, simulated=simulated), may_raise=simulated)

    async def after_firings(self, receipt: TransactionReceipt) -> None:
        """Warns of the actions on each related twin that a transaction has only begun."""
        texts = await firings.unfinished(self._session, receipt, self._cache.fanning_out)
        warn(texts, may_raise=False)

    async def of_acceptance(self, member: str, rule: "rule_records.RuleRecord") -> list[str]:
        """Returns the warnings for a member that accepts a version, or has accepted it."""
        await self._cache.refresh(0.0)
        outlook = rights.Outlook(self._cache, self._session.time.now_us)
        warnings = await rule_changes.of_acceptance(self._cache, member, rule, outlook)
        return [*map(printable, warnings)]


def _is_examined(operation: Operation) -> bool:
    kind = operation.WhichOneof("kind")
    if kind not in _EXAMINED:
        return False
    if kind == "create_twin":
        return operation.create_twin.model.startswith(CHECKED_PREFIX)
    if kind == "put_content":
        return not is_file(operation.put_content.path)
    return kind != "put_access_rule" or bool(twin_changes.affected_twin(operation))

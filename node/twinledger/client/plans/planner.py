"""Makes plans. It reads, and signs nothing.

A client's first writes, and two in each minute after them, are *thorough*: they trust no memory of
models, objects or rules. So a command or a person gets the present state, while a device that
writes every second hardly pays for that. All other writes are a *stream*.
"""

import math
import time
from collections.abc import Collection, Sequence
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING, Final

from twinledger.client.connection.failures import Rejected, rejected
from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.plans.order import Ticket
from twinledger.client.plans.plan import WritePlan, stopped
from twinledger.client.plans.twin_models import TwinModels
from twinledger.client.reading.best_effort import best_effort
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.sending.guards import check_operations
from twinledger.client.sending.plain_values import SERIES
from twinledger.client.sending.sender import Sender
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.receipt import Outcome
from twinledger.system.consent import current_consent
from twinledger.system.credentials.identity import Identity
from twinledger.system.warning import LedgerWarning, warn
from twinledger.v1.transaction_pb2 import TransactionBody

if TYPE_CHECKING:
    from twinledger.client.plans import doubts, model_names
    from twinledger.client.plans import forms as forms_module
    from twinledger.client.plans import time_checks as time_checks_module
    from twinledger.client.plans.consequences import blind_rules
    from twinledger.client.plans.consequences import lookout as lookout_module
    from twinledger.client.plans.rehearsing import history_guard
else:
    forms_module = deferred("twinledger.client.plans.forms")
    time_checks_module = deferred("twinledger.client.plans.time_checks")
    lookout_module = deferred("twinledger.client.plans.consequences.lookout")
    history_guard = deferred("twinledger.client.plans.rehearsing.history_guard")
    blind_rules = deferred("twinledger.client.plans.consequences.blind_rules")
    model_names = deferred("twinledger.client.plans.model_names")
    doubts = deferred("twinledger.client.plans.doubts")

THOROUGH_WRITES: Final = 16
_THOROUGH_EVERY_SECONDS: Final = 30.0
_BLINDING: Final = frozenset({"bind_series", "set_private_model", "accept_rule"})
_WITH_MODELS: Final = frozenset(
    {
        "register_model",
        "create_twin",
        "migrate_twin",
        "put_fleet_rule",
        "delete_fleet_rule",
        "set_private_model",
    }
)


class Planner:
    """Plans the writes of one client.

    `plan` takes every step for one transaction. A call with many transactions takes `history` and
    `of_values` once for all of them, before any is sent, then `fit` and `consequences` for each.
    Its parts are loaded when they are first used, so a command that only reads starts sooner.
    """

    def __init__(self, session: Session, reads: Reads, sender: Sender) -> None:
        self._session = session
        self._reads = reads
        self._sender = sender
        self._member = session.identity.member if session.identity else ""
        self._paid_until = float("-inf")
        """When the thorough writes so far are paid off, by the monotonic clock."""
        self.private_time_checks: time_checks_module.TimeChecks | None = None
        """Made by ``delivery.private.repeats``, since it reads from holders."""
        self.queues: dict[str, Ticket] = {}
        self.models: TwinModels = TwinModels(session, reads)

    @cached_property
    def forms(self) -> "forms_module.Forms":
        """Fits values and objects."""
        return forms_module.Forms(self._session, self.models, self._sender)

    @cached_property
    def time_checks(self) -> "time_checks_module.TimeChecks":
        """Finds late values and repeated samples."""
        return time_checks_module.TimeChecks(self._session)

    @cached_property
    def lookout(self) -> "lookout_module.Lookout":
        """Finds consequences."""
        return lookout_module.Lookout(self._session)

    @cached_property
    def history(self) -> "history_guard.HistoryGuard":
        """Stops old samples that would command a machine."""
        return history_guard.HistoryGuard(
            self._session, self._reads, self.lookout.cache, self.models.get
        )

    @cached_property
    def resolver(self) -> "model_names.ModelResolver":
        """Finds the models that short names stand for."""
        return model_names.ModelResolver(self._session, self._reads)

    async def plan(
        self,
        operations: Sequence[Operation],
        timeout_seconds: float | None,
        authors: Sequence[Identity] = (),
        *,
        dry_run: bool = False,
        is_thorough: bool = False,
        refuses_misfits: bool = True,
    ) -> WritePlan:
        """Returns the plan of a transaction, which then counts as written unless it is a dry run.

        Raises:
            LedgerError: a time or position is impossible, or a model's name is ambiguous; as
                `Lookout.before`.
        """
        meant = tuple(operations)
        member = authors[0].member if authors else self._member
        plan = WritePlan(meant, (), tuple(authors), current_consent().public, None, meant)
        if dry_run:  # otherwise it is checked when it is signed
            check_operations(meant, self._session.time.now_us)
        is_thorough = is_thorough or self._may_be_thorough()
        is_routine = not (is_thorough or dry_run) and all(map(self.forms.is_routine, meant))
        if is_routine and self.lookout.is_idle(meant):  # as nearly all of a device's writes are
            return plan
        if names_models(meant):
            meant = await self.resolver.resolved(meant, member, is_thorough=is_thorough)
            plan = replace(plan, operations=meant, meant=meant)
        since = self.lookout.read_ahead(meant) if is_thorough and member else math.inf
        try:
            findings = await self.of_values(meant, timeout_seconds, dry_run=dry_run)
            if twin_ids := (
                await self.forms.doubts([meant], timeout_seconds, is_thorough=is_thorough)
            )[0]:
                check_operations(meant, self._session.time.now_us)
                plan = await self.refit(plan, twin_ids, timeout_seconds, refuses=refuses_misfits)
            if plan.refusal is None and member:
                findings += await self.lookout.before(
                    plan.operations,
                    member,
                    timeout_seconds,
                    dry_run=dry_run,
                    is_thorough=is_thorough,
                    since=since,
                )
                if _has_samples(meant) and (
                    error := await self.history.refusal([plan.operations], timeout_seconds, member)
                ):
                    plan = stopped(plan, error)
                plan = await self.with_blind_rules(plan, timeout_seconds)
        except BaseException:
            self.forget(meant)
            raise
        if dry_run:
            self.forms.forget(meant)
        return replace(plan, findings=(*plan.findings, *findings)) if findings else plan

    async def with_blind_rules(self, plan: WritePlan, timeout_seconds: float | None) -> WritePlan:
        """Stops a plan after which a rule would read a private series, unless that is confirmed."""
        if _BLINDING.isdisjoint([operation.WhichOneof("kind") for operation in plan.operations]):
            return plan
        findings, error = await blind_rules.examine(self._session, plan.operations, timeout_seconds)
        plan = replace(plan, findings=(*plan.findings, *findings))
        return stopped(plan, error) if error else plan

    async def screened(self, plan: WritePlan, timeout_seconds: float | None) -> WritePlan:
        """Stops a plan with a plain value for a private path. Sending finds that in any case."""
        async with best_effort(self._session, timeout_seconds):
            try:
                if plan.refusal is None:
                    await self._sender.simulate(plan.operations, timeout_seconds)
            except Rejected as error:
                if error.code is Code.PROPERTY_IS_PRIVATE:
                    error.receipt = replace(error.receipt, height=0)
                    return stopped(plan, error)
        return plan

    def _may_be_thorough(self) -> bool:
        now = time.monotonic()
        if self._paid_until + _THOROUGH_EVERY_SECONDS > now:
            return False
        earliest = now - THOROUGH_WRITES * _THOROUGH_EVERY_SECONDS
        self._paid_until = max(self._paid_until, earliest) + _THOROUGH_EVERY_SECONDS
        return True

    async def fit(
        self, operations: Sequence[Operation], timeout_seconds: float | None
    ) -> WritePlan:
        """Returns a plan with the right form, and with no finding unless a value cannot fit."""
        meant = tuple(operations)
        plan = WritePlan(meant, public=current_consent().public, meant=meant)
        (twin_ids,) = await self.forms.doubts(
            [meant], timeout_seconds, is_thorough=len(meant) == 1 and self._may_be_thorough()
        )
        return await self.refit(plan, twin_ids, timeout_seconds) if twin_ids else plan

    async def refit(
        self,
        plan: WritePlan,
        twin_ids: Collection[str],
        timeout_seconds: float | None,
        *,
        refuses: bool = True,
    ) -> WritePlan:
        """Does as `Forms.plan`. If there is no form, the ledger's rejection will say why."""
        try:
            return await self.forms.plan(plan, twin_ids, timeout_seconds, refuses=refuses)
        except LedgerError as error:
            if error.code is not Code.BAD_VALUE:
                return plan
            receipt = TransactionReceipt(
                bytes(32), 0, 0, Outcome.REJECTED, (), 0, error.code.value, 0, error.detail
            )
            return stopped(plan, rejected(receipt))

    async def of_values(
        self,
        operations: Sequence[Operation],
        timeout_seconds: float | None,
        *,
        dry_run: bool = False,
        is_backlog: bool = False,
    ) -> list[Finding]:
        """Returns the findings about times, and forgets those of the series that are erased."""
        findings = list[Finding]()
        has_times = False
        for operation in operations:
            kind = operation.WhichOneof("kind")
            if kind == "erase_series" and not dry_run:
                self._forget_erased(operation)
            has_times |= kind != "update_twin" or operation.update_twin.HasField("observed_at_us")
        findings += doubts.doubts(operations, self._session.time.now_us if has_times else 0)
        if has_times:
            late = await self.time_checks.warnings(
                operations, timeout_seconds, dry_run=dry_run, is_backlog=is_backlog
            )
            findings += late.values()
        return findings

    def _forget_erased(self, operation: Operation) -> None:
        """An erased sample's time is free again. If the erasure fails, the checks read it anew."""
        if self.private_time_checks:
            erasure = operation.erase_series
            parts = [(erasure.twin_id, SERIES + series) for series in erasure.series]
            self.private_time_checks.forget_parts(parts)

    async def consequences(
        self,
        operations: Sequence[Operation],
        timeout_seconds: float | None,
        member: str = "",
        *,
        dry_run: bool = False,
    ) -> list[Finding]:
        """Returns what a member's transaction does to rules, sign-offs and writers."""
        if not (member := member or self._member):
            return []
        return await self.lookout.before(operations, member, timeout_seconds, dry_run=dry_run)

    async def of_bodies(
        self,
        bodies: Sequence[TransactionBody],
        timeout_seconds: float | None,
        *,
        pipelined: bool = False,
    ) -> list[Finding]:
        """Returns the findings of transactions that are built already. They share their reads."""
        findings = []
        all_operations = list[Operation]()
        is_thorough = not pipelined and self._may_be_thorough()
        for body in bodies:
            all_operations += (operations := body.operations[:])
            member = body.authors[0].identity.partition("/")[0] if body.authors else ""
            findings += await self.lookout.before(
                operations,
                member,
                timeout_seconds,
                pipelined=pipelined,
                refuses=False,
                is_thorough=is_thorough,
            )
        if self._session.allows_private_series:
            async with best_effort(self._session, timeout_seconds):
                plan = await self.with_blind_rules(WritePlan((*all_operations,)), timeout_seconds)
                findings += [Finding(finding.code, finding) for finding in plan.findings]
        return findings + await self.of_values(all_operations, timeout_seconds)

    async def check_signed(self, body: TransactionBody) -> None:
        """Refuses a signed transaction that would store the short name of a model as a label."""
        if body.authors and names_models(operations := body.operations[:]):
            member = body.authors[0].identity.partition("/")[0]
            await self.resolver.check_signed(operations, member)

    def forget(self, operations: Sequence[Operation]) -> None:
        """Notes that operations were not written after all."""
        self.time_checks.forget(operations)
        self.forms.forget(operations)

    def announce(self, findings: Sequence[Finding], operations: Sequence[Operation]) -> None:
        """Warns of the findings of operations. A program may make a warning end the write."""
        try:
            warn(findings)
        except LedgerWarning:
            self.forget(operations)
            raise


def names_models(transaction: Sequence[Operation]) -> bool:
    """Returns whether a transaction names or registers a model."""
    return not _WITH_MODELS.isdisjoint([operation.WhichOneof("kind") for operation in transaction])


def _has_samples(transaction: Sequence[Operation]) -> bool:
    """Returns whether a transaction records or corrects samples."""
    return not {"record", "correct_samples"}.isdisjoint(
        [operation.WhichOneof("kind") for operation in transaction]
    )

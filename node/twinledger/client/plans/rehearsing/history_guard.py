"""Stops a write whose old samples would make a rule send a command or set a desired value."""

import asyncio
import time
from collections.abc import Iterable, Mapping, Sequence
from itertools import chain
from typing import TYPE_CHECKING, Final

from twinledger.client.connection.attempts import Deadline
from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.plans.consequences.cache import RuleCache
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import TwinSummary
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import LedgerError
from twinledger.system.consent import OLD_US, current_consent
from twinledger.system.rpc import RETRYABLE
from twinledger.system.warning import warn

if TYPE_CHECKING:
    from twinledger.client.plans.rehearsing import casting, stand_in, tally
    from twinledger.client.plans.rehearsing import rehearsal as rehearsal_module
    from twinledger.client.records import rules as rule_records
    from twinledger.core.twins.rules import expressions, old_data, well_formed
else:
    rule_records = deferred("twinledger.client.records.rules")
    casting = deferred("twinledger.client.plans.rehearsing.casting")
    rehearsal_module = deferred("twinledger.client.plans.rehearsing.rehearsal")
    stand_in = deferred("twinledger.client.plans.rehearsing.stand_in")
    tally = deferred("twinledger.client.plans.rehearsing.tally")
    expressions = deferred("twinledger.core.twins.rules.expressions")
    old_data = deferred("twinledger.core.twins.rules.old_data")
    well_formed = deferred("twinledger.core.twins.rules.well_formed")

_RULES_AGE_SECONDS: Final = 1.0
"""For so long, a stream of old samples is compared with the rules that were read last."""
_PAUSE_SECONDS: Final = 0.2


class HistoryGuard:
    """Checks the writes of one client. A write of recent samples costs no read."""

    def __init__(
        self, session: Session, reads: Reads, cache: RuleCache, resolve: "casting.Resolve"
    ) -> None:
        self._session = session
        self._reads = reads
        self._cache = cache
        self._resolve = resolve
        self._commanding: tuple[Sequence[rule_records.RuleRecord], bool] = (), False
        """The rules that were examined last, and whether one of them commands."""
        self._read_at = float("-inf")
        self._read: set[str] = set()
        """The paths that they read, of any twin."""

    async def check(
        self,
        transactions: Sequence[Sequence[Operation]],
        timeout_seconds: float | None,
        *,
        dry_run: bool = False,
    ) -> None:
        """Raises OLD_SAMPLES_WOULD_COMMAND unless the call allows it; a dry run only warns."""
        old_before_us = self._session.time.now_us - OLD_US
        stop(await self._harm(transactions, old_before_us, timeout_seconds), dry_run=dry_run)

    async def refusal(
        self,
        transactions: Sequence[Sequence[Operation]],
        timeout_seconds: float | None,
        member: str,
    ) -> LedgerError | None:
        """Returns the error that `check` would raise for a member's transactions."""
        harm = await self._harm(
            transactions, self._session.time.now_us - OLD_US, timeout_seconds, member
        )
        return tally.refusal(harm) if harm else None

    async def refusals(
        self,
        transactions: Sequence[Sequence[Operation]],
        old_before_us: int,
        timeout_seconds: float | None,
    ) -> dict[str, LedgerError]:
        """Returns the error of each twin for whose samples `check` would raise."""
        harm = await self._harm(transactions, old_before_us, timeout_seconds)
        return {
            twin_id: error
            for firings in harm
            if (error := tally.refusal([firings]))
            for twin_id in firings.twins
        }

    async def firings(
        self, transactions: Iterable[Sequence[Operation]], known: Mapping[str, TwinSummary]
    ) -> "tuple[rule_records.RuleFirings, ...]":
        """Returns what each rule would do. Without rules, no transaction is built."""
        await self._cache.refresh(0.0)
        if not self._cache.has_unlisted and all(
            rule.kind == "require" for rule in self._cache.rules
        ):
            return ()
        rehearsal = await self._begin(self._session.time.now_us - OLD_US, known)
        return await _through(rehearsal, transactions)

    async def begin(self, *, accepts_rules: bool) -> "rehearsal_module.Rehearsal | None":
        """Begins the rehearsal of a write that comes in parts; None if nothing could stop it."""
        if current_consent().allow_commands or not (await self.may_command(0.0) or accepts_rules):
            return None
        return await self._begin(self._session.time.now_us - OLD_US, {})

    def actions(self, rule_id: str) -> tuple[str, ...]:
        """Returns what a rule does when it fires; nothing if it was not among those read last."""
        rules = (
            well_formed.read_definition(rule.definition)
            for rule in self._cache.rules
            if rule.id == rule_id
        )
        return tuple(action for rule in rules for action in tally.actions_of(rule))

    async def may_command(self, age_seconds: float) -> bool:
        """Returns whether any rule may command a machine, by rules read at most so long ago."""
        await self._cache.refresh(age_seconds)
        rules = self._cache.rules
        if self._commanding[0] is not rules:
            definitions = [well_formed.read_definition(rule.definition) for rule in rules]
            paths = {
                path
                for definition in definitions
                for path in (*definition.paths, *definition.watched_paths)
            }
            related = (
                expressions.related_path(path)[1]
                for path in paths
                if path.startswith(expressions.RELATED)
            )
            self._read = {*expressions.own_paths(paths), *related}
            self._commanding = rules, any(map(tally.is_commanding, definitions))
        return self._commanding[1] or self._cache.has_unlisted

    async def _harm(
        self,
        transactions: Sequence[Sequence[Operation]],
        old_before_us: int,
        timeout_seconds: float | None,
        member: str = "",
    ) -> "Sequence[rule_records.RuleFirings]":
        """Rehearses, and waits for the ledger as long as a transaction of the call would."""
        operations = chain.from_iterable(transactions)
        old = {
            stand_in.SERIES + name
            for operation in operations
            for name in old_series(operation, old_before_us)
        }
        if not old or current_consent().allow_commands:
            return ()
        deadline = Deadline(self._session.seconds(timeout_seconds))
        while True:
            try:
                # Another kind of write may have read the rules just before one was added.
                if (now := time.monotonic()) > self._read_at + _RULES_AGE_SECONDS:
                    self._read_at = now
                may_command = await self.may_command(now - self._read_at)
                is_seen = self._cache.has_unlisted or any(
                    stand_in.is_read(path, self._read) for path in old
                )
                if any(map(has_acceptance, transactions)):
                    await self._cache.refresh(0.0)
                elif not (may_command and is_seen):
                    return ()
                return await _through(await self._begin(old_before_us, {}, member), transactions)
            except LedgerError as error:
                if error.code not in RETRYABLE or deadline.remaining <= _PAUSE_SECONDS:
                    raise
            await asyncio.sleep(_PAUSE_SECONDS)

    async def _begin(
        self, old_before_us: int, known: Mapping[str, TwinSummary], member: str = ""
    ) -> "rehearsal_module.Rehearsal":
        own = self._session.identity.member if self._session.identity else ""
        context = stand_in.Context(self._session.time.now_us, old_before_us, member or own)
        if await self._cache.has(Feature.OLD_DATA):
            context.protocol = Feature.OLD_DATA.since
        simulated = casting.SimulatedTwins(
            self._session, self._cache, self._resolve, context, known
        )
        return rehearsal_module.Rehearsal(self._session, self._reads, simulated, context)


def stop(firings: "Sequence[rule_records.RuleFirings]", *, dry_run: bool) -> None:
    """Raises if old samples would command a machine; a dry run only warns."""
    if firings and (error := tally.refusal(firings)):
        if not dry_run:
            raise error
        text = f"This needs --allow-commands, because of its old samples: {error.detail}."
        warn([Finding(error.code, text, Weight.STOP, **error.fields)])


def has_acceptance(transaction: Iterable[Operation]) -> bool:
    """Returns whether a transaction accepts a rule."""
    return any(operation.HasField("accept_rule") for operation in transaction)


def old_series(operation: Operation, old_before_us: int) -> list[str]:
    """Returns the series that an operation corrects, or gives an old sample."""
    kind = operation.WhichOneof("kind")
    if kind == "record":
        batches = operation.record.batches
        return [
            batch.series
            for batch in batches
            if batch.times_us and batch.times_us[0] < old_before_us
        ]
    return [operation.correct_samples.series] if kind == "correct_samples" else []


async def _through(
    rehearsal: "rehearsal_module.Rehearsal", transactions: Iterable[Sequence[Operation]]
) -> "tuple[rule_records.RuleFirings, ...]":
    for operations in transactions:
        await rehearsal.take(operations)
        await asyncio.sleep(0)  # Ctrl-C arrives through the event loop
    return rehearsal.firings()

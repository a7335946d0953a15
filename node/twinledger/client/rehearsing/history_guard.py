"""Stops a write whose old samples would make a rule send a command or set a desired value."""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.connection.warning import warn
from twinledger.client.operations import Operation
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.rules import RuleFirings, RuleRecord
from twinledger.client.records.twins import TwinSummary
from twinledger.client.rehearsing import tally
from twinledger.client.rehearsing.rehearsal import Rehearsal
from twinledger.client.rule_warnings.cache import RuleCache
from twinledger.client.sending.consent import OLD_US, current_consent
from twinledger.ledger.errors import LedgerError
from twinledger.twins.rules.well_formed import read_definition

_RULES_AGE_SECONDS: Final = 1.0
"""For so long, a stream of old samples is compared with the rules that were read last."""


class HistoryGuard:
    """Checks the writes of one client. A write of recent samples costs no read."""

    def __init__(self, session: Session, reads: Reads, cache: RuleCache) -> None:
        self._session = session
        self._reads = reads
        self._cache = cache
        self._commanding: tuple[Sequence[RuleRecord], bool] = (), False
        """The rules that were examined last, and whether one of them commands."""

    async def check(
        self, transactions: Sequence[Sequence[Operation]], *, dry_run: bool = False
    ) -> None:
        """Raises OLD_SAMPLES_WOULD_COMMAND unless the call allows it; a dry run only warns."""
        harm = await self._harm(transactions, self._session.time.now_us - OLD_US)
        if error := tally.refusal(harm):
            if not dry_run:
                raise error
            warn([f"This needs --allow-commands, because of its old samples: {error.detail}."])

    async def refusals(
        self, transactions: Sequence[Sequence[Operation]], old_before_us: int
    ) -> dict[str, LedgerError]:
        """Returns the error of each twin for which `check` would raise."""
        harm = await self._harm(transactions, old_before_us)
        return {it: error for each in harm if (error := tally.refusal([each])) for it in each.twins}

    async def _harm(
        self, transactions: Sequence[Sequence[Operation]], old_before_us: int
    ) -> Sequence[RuleFirings]:
        is_old = any(_has_history(it, old_before_us) for each in transactions for it in each)
        is_checked = is_old and not current_consent().allow_commands
        if not (is_checked and await self.may_command(_RULES_AGE_SECONDS)):
            return ()
        firings = await self._rehearse(transactions, old_before_us, {})
        return [each for each in firings if each.old_commands]

    async def firings(
        self, transactions: Iterable[Sequence[Operation]], known: Mapping[str, TwinSummary]
    ) -> tuple[RuleFirings, ...]:
        """Returns what each rule would do. Without rules, no transaction is built."""
        await self._cache.refresh(0.0)
        if not self._cache.has_unlisted and all(it.kind == "require" for it in self._cache.rules):
            return ()
        return await self._rehearse(transactions, self._session.time.now_us - OLD_US, known)

    def actions(self, rule_id: str) -> tuple[str, ...]:
        """Returns what a rule does when it fires; nothing if it was not among those read last."""
        rules = (read_definition(it.definition) for it in self._cache.rules if it.id == rule_id)
        return tuple(action for each in rules for action in tally.actions_of(each))

    async def may_command(self, age_seconds: float) -> bool:
        """Returns whether any rule may command a machine, by rules read at most so long ago."""
        await self._cache.refresh(age_seconds)
        rules = self._cache.rules
        if self._commanding[0] is not rules:
            definitions = (read_definition(each.definition) for each in rules)
            self._commanding = rules, any(map(tally.is_commanding, definitions))
        return self._commanding[1] or self._cache.has_unlisted

    async def _rehearse(
        self,
        transactions: Iterable[Sequence[Operation]],
        old_before_us: int,
        known: Mapping[str, TwinSummary],
    ) -> tuple[RuleFirings, ...]:
        rehearsal = Rehearsal(self._session, self._reads, self._cache, old_before_us, known)
        for operations in transactions:
            await rehearsal.take(operations)
            await asyncio.sleep(0)  # Ctrl-C arrives through the event loop
        return tally.by_rule(rehearsal.finish())


def _has_history(operation: Operation, old_before_us: int) -> bool:
    kind = operation.WhichOneof("kind")
    if kind == "record":
        return any(
            it.times_us and it.times_us[0] < old_before_us for it in operation.record.batches
        )
    return kind == "correct_samples"

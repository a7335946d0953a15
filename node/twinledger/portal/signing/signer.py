"""Signs and submits actions. It is the only way to the mirror's keys.

An action is planned with the actor's own client, so it has all the SDK's checks and warnings. For
each request that client gets a sender of its own, which checks, logs and stores what it signs.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final, NoReturn
from weakref import WeakValueDictionary

from twinledger.client import (
    Ledger,
    Operation,
    Rejected,
    SignedTransaction,
    Simulation,
    TransactionReceipt,
    TransactionStatus,
    WritePlan,
)
from twinledger.client.internal.connection import session_of
from twinledger.client.internal.writing import Journal, Sender, conclude, sender_of, with_sender
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import IdentityName
from twinledger.mirror.reading.mirror import Mirror
from twinledger.portal import access_log
from twinledger.portal.signing.actions import Action, has_segment
from twinledger.portal.signing.actions.patches import NothingToChange
from twinledger.portal.signing.clients import Clients
from twinledger.portal.signing.drafts import Draft, deciding
from twinledger.portal.signing.idempotency import Idempotency, RequestJournal, Store, Unchanged
from twinledger.portal.signing.keys import Keys
from twinledger.portal.signing.lookups import Lookups
from twinledger.portal.signing.outcomes import is_erased, outcome_of, wait_for_block
from twinledger.system.consent import consenting
from twinledger.system.warning import redirected, warn

FOLLOWING_S: Final = 5.0
"""How long `followed` waits for the mirror to store a receipt's block."""
_TIDY_INTERVAL_S: Final = 5.0
_BODIES_NOT_COMPARED: Final = Finding(
    "NOT_CHECKED",
    "This is the receipt of the first request with this Idempotency-Key, and nothing was written"
    " now. Its private values are erased, so the two bodies could not be compared.",
)

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Actor:
    """Somebody for whom the mirror may sign.

    Attributes:
        identity: The identity whose key signs.
        account: The name of the login or token, for the log of access.
        check: Raises once that login has ended. It is called before each signature.
        address: Where its request came from, for the log of access; None if that is unknown.
    """

    identity: IdentityName
    account: str
    check: Callable[[], object]
    address: str | None = None


@dataclass(frozen=True, slots=True)
class Result:
    """An action that took effect.

    Attributes:
        receipt: Its receipt.
        warnings: Why it may not have done what was meant.
        is_repetition: Whether an earlier request with the same key had the effect.
    """

    receipt: TransactionReceipt
    warnings: tuple[Finding, ...] = ()
    is_repetition: bool = False


class _PlanningSender(Sender):
    """The sender of a client that only plans and simulates."""

    def __init__(self, ledger: Ledger) -> None:
        super().__init__(session_of(ledger), like=sender_of(ledger))

    def draft(self, *_: object, **__: object) -> NoReturn:
        raise LedgerError(Code.INTERNAL, "a signature was asked for outside an action")


class _ActorSender(Sender):
    """Signs for one request. `transaction` is the last that it signed, apart from recounts."""

    def __init__(
        self,
        ledger: Ledger,
        actor: Actor,
        confirmed: Draft | None = None,
        journal: Journal | None = None,
    ) -> None:
        """`journal` stores that transaction before it is sent."""
        super().__init__(session_of(ledger), like=sender_of(ledger))
        self._actor = actor
        self._journal = journal
        self._confirmed = confirmed
        self._ledger = ledger
        self.transaction: SignedTransaction | None = None

    async def sign(
        self, operations: Sequence[Operation], *terms: Any, **named: Any
    ) -> SignedTransaction:
        is_deciding = bool(deciding(operations))
        if is_deciding and self._confirmed:
            operations = self._confirmed.confirmed(operations)
        self._actor.check()
        transaction = await super().sign(operations, *terms, **named)
        _log_signature(self._actor, transaction, operations)
        if is_deciding:
            self.transaction = transaction
        return transaction

    async def commit(
        self, operations: Sequence[Operation], timeout_seconds: float | None = None
    ) -> TransactionReceipt:
        # A repetition must not take the binding that samples need for those samples.
        if self._journal and all(operation.HasField("bind_series") for operation in operations):
            sender = _ActorSender(self._ledger, self._actor, self._confirmed)
            return await sender.commit(operations, timeout_seconds)
        return await super().commit(operations, timeout_seconds)

    async def submit(
        self, transaction: SignedTransaction, *terms: Any, **named: Any
    ) -> TransactionStatus:
        if self._journal is None or transaction is not self.transaction:
            return await super().submit(transaction, *terms, **named)
        await self._journal.begin(transaction)
        submission = super().submit(transaction, *terms, **named)
        return await conclude(self._journal, transaction, submission)


class Signer:
    """Signs for the actors of one mirror. Used by the event loop only.

    Attributes:
        is_trial: Whether it has a devnet's keys, among which the devnet's owner may choose.
        identities: Returns the names of the identities that have a key file.
        lookups: Answers what the actions of `actions.patches` must know of a twin.
    """

    def __init__(self, mirror: Mirror, keys: Keys, folder: Path) -> None:
        """`folder` is the mirror's. Raises CONFIG_INVALID if the stored requests cannot be used."""
        self.is_trial: bool = keys.is_trial
        self.identities: Callable[[], list[str]] = keys.identities
        self.lookups: Lookups = Lookups(mirror)
        self._mirror = mirror
        self._store = Store(folder)
        self._clients = Clients(mirror, keys)
        self._turns = WeakValueDictionary[bytes, asyncio.Lock]()

    async def draft(self, actor: Actor, action: Action) -> Draft:
        """Checks and simulates an action. Nothing is signed, and no content is staged.

        Raises:
            Rejected: it would have no effect.
            LedgerError: as `submit`.
        """
        warnings: dict[Finding, None] = {}
        async with self._lent(actor, signs=False) as ledger:
            with redirected(warnings.setdefault), consenting(*action.consent):
                meant = tuple(deciding(await action.build(ledger, True)))
                plan = WritePlan(meant)
                simulation = None
                if action.trial is None and not has_segment(meant):
                    plan = await ledger.plan(*meant)
                    simulation = await _simulated(ledger, plan)
        plan = replace(plan, findings=tuple(warnings), meant=meant)
        return Draft(actor.identity, plan, simulation, action)

    async def effect(self, actor: Actor, draft: Draft) -> Simulation | None:
        """Returns a draft's effect; for an approval, that of executing it. Raises like `draft`."""
        if draft.action.trial is None:
            return draft.simulation
        async with self._lent(actor, signs=False) as ledger:
            with consenting(*draft.action.consent):
                return await draft.action.trial(ledger)

    async def confirm(self, actor: Actor, draft: Draft) -> Result:
        """Submits exactly a draft's operations, once however often it is confirmed.

        Raises:
            LedgerError: as `submit`; CONFIRMATION_OUTDATED if they are no longer the action's.
        """
        if draft.identity != actor.identity:
            raise LedgerError(Code.CONFIRMATION_OUTDATED, f"it was made for {draft.identity}")
        return await self.submit(actor, draft.action, Idempotency(draft.key, b""), draft)

    async def submit(
        self,
        actor: Actor,
        action: Action,
        once: Idempotency | None = None,
        draft: Draft | None = None,
    ) -> Result:
        """Signs and sends an action, and returns when it is in a block.

        With `once`, a repetition gets the first receipt. After an attempt without effect, it is a
        new attempt. With a `draft`, nothing else is signed.

        Raises:
            Rejected: it had no effect. Its receipt has height 0 if it is in no block.
            OutcomeUnknown: it may yet take effect. With `once` it is safe to call again.
            LedgerError: NO_SIGNING_KEY, ADMIN_KEY_REFUSED, IDEMPOTENCY_KEY_REUSED,
                IDEMPOTENCY_UNAVAILABLE, the actor's own error, or one of the action's call.
        """
        actor.check()
        async with self._clients.of(actor.identity) as ledger:
            if once is None:
                return await _act(action, ledger, _ActorSender(ledger, actor))
            name = once.name(actor.identity)
            async with self._turns.setdefault(name, asyncio.Lock()):
                if stored := self._store.find(name):
                    if not once.matches(stored.fingerprint):
                        raise LedgerError(Code.IDEMPOTENCY_KEY_REUSED)
                    if isinstance(stored, Unchanged):
                        raise NothingToChange(stored.version, is_repetition=True)
                    if receipt := await outcome_of(stored, actor.identity, ledger, self._mirror):
                        warnings = (
                            (_BODIES_NOT_COMPARED,) if stored.is_erased and once.request else ()
                        )
                        return Result(receipt, warnings, is_repetition=True)
                    await self._store.remove(name)
                return await self._act_once(actor, action, ledger, once, draft)

    @asynccontextmanager
    async def _lent(self, actor: Actor, *, signs: bool) -> AsyncIterator[Ledger]:
        """Yields an actor's client, also to `imports`. It is private, so no page can get a key."""
        actor.check()
        async with self._clients.of(actor.identity) as ledger:
            # Its warnings are in the plan already, and would otherwise go to the mirror's log.
            with redirected(lambda _warning: None):
                yield with_sender(
                    ledger, _ActorSender(ledger, actor) if signs else _PlanningSender(ledger)
                )

    async def followed(self, receipt: TransactionReceipt) -> bool:
        """Waits until the mirror's answers include a receipt's block; False if that takes long."""
        return await wait_for_block(self._mirror, receipt.height, FOLLOWING_S)

    async def run(self) -> NoReturn:
        """Closes idle clients and forgets old requests, until it is cancelled."""
        has_warned = False
        if self.is_trial:
            _logger.warning("it signs as any identity of the devnet, admins too")
        while True:
            await asyncio.sleep(_TIDY_INTERVAL_S)
            await self._clients.close_idle()
            try:
                await self._store.forget_old()
                await self.forget_erased()
            except LedgerError as error:
                if not has_warned:
                    _logger.warning("cannot forget old requests: %s", error.summary)
                has_warned = True

    async def forget_erased(self) -> None:
        """Destroys the hashes of a batch of requests whose private values are erased or expired."""
        mirror = self._mirror
        erased = []
        if stored := self._store.next_transactions():
            with suppress(LedgerError):  # their turn comes again
                erased = await mirror.ask(
                    mirror.follower.identity,
                    lambda view: [request for request in stored if is_erased(view, request[1])],
                )
        await self._store.destroy_fingerprints(erased)

    async def close(self) -> None:
        """Closes the clients and the stored requests."""
        await self._clients.close()
        await self._store.close()

    async def _act_once(
        self, actor: Actor, action: Action, ledger: Ledger, once: Idempotency, draft: Draft | None
    ) -> Result:
        name = once.name(actor.identity)
        height = self._mirror.follower.progress.height or 0
        journal = RequestJournal(self._store, name, once.fingerprint, height)
        try:
            return await _act(action, ledger, _ActorSender(ledger, actor, draft, journal))
        except NothingToChange as unchanged:  # a repetition must not find something to change
            await self._store.put(name, Unchanged(once.fingerprint, unchanged.version))
            raise


async def _act(action: Action, client: Ledger, sender: _ActorSender) -> Result:
    ledger = with_sender(client, sender)
    warnings = dict[Finding, None]()
    with redirected(warnings.setdefault), consenting(*action.consent):
        try:
            if action.send:
                receipt = await action.send(ledger)
            else:
                receipt = await ledger.submit(*await action.build(ledger, False))
        except Rejected as error:
            last = sender.transaction
            if last is None or last.id != error.receipt.transaction_id:  # as of a simulation
                error.receipt = replace(error.receipt, height=0)
            raise
    return Result(receipt, tuple(warnings))


async def _simulated(ledger: Ledger, plan: WritePlan) -> Simulation | None:
    """Returns a plan's effect, if that may be seen."""
    plan.check()
    try:
        return await ledger.simulate(plan)
    except LedgerError as error:
        if isinstance(error, Rejected) or error.code is not Code.ACCESS_DENIED:
            raise
    text = "Its effect was not tried out: you may not read all that it changes."
    warn([Finding("NOT_CHECKED", text, Weight.NOTE)])
    return None


def _log_signature(
    actor: Actor, transaction: SignedTransaction, operations: Sequence[Operation]
) -> None:
    if not access_log.is_on():
        return
    access_log.record(
        access_log.SIGNED,
        account=actor.account,
        identity=actor.identity,
        address=actor.address,
        transaction=transaction.id.hex(),
        **access_log.subjects_of(operations),
    )

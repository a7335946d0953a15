"""The one entrance to the mirror's keys.

An action is a call of the SDK, made with the actor's own client, so it has all the SDK's checks and
warnings. Each transaction of such a client passes the gate of the current call before it is signed.
The gate of a draft ends the call instead. Without a gate, nothing is signed.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, nullcontext
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final, NoReturn, TypeAlias
from weakref import WeakValueDictionary

from twinledger.client.connection.failures import KeptOut, Rejected
from twinledger.client.connection.warning import redirected
from twinledger.client.ledger import Ledger, sender_of, writer_of
from twinledger.client.operations import Operation
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.simulations import Simulation
from twinledger.client.sending.consent import consenting
from twinledger.client.sending.sender import Sign
from twinledger.client.sending.transactions import SignedTransaction
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.names import IdentityName
from twinledger.mirror.reading.mirror import Mirror
from twinledger.portal import access_log
from twinledger.portal.signing.actions import Action
from twinledger.portal.signing.actions.patches import NothingToChange
from twinledger.portal.signing.clients import Clients
from twinledger.portal.signing.drafts import Draft, deciding
from twinledger.portal.signing.idempotency import Idempotency, Store, Stored, Unchanged
from twinledger.portal.signing.keys import Keys
from twinledger.portal.signing.lookups import Lookups
from twinledger.portal.signing.outcomes import outcome_of, wait_for_block

FOLLOWING_S: Final = 5.0
"""How long `followed` waits for the mirror to store a receipt's block."""
_TIDYING_S: Final = 5.0

_Gate: TypeAlias = Callable[[Sequence[Operation], Sign], Awaitable[SignedTransaction]]
_gate: Final = ContextVar[_Gate | None]("gate", default=None)

_logger = logging.getLogger("twinledger.mirror.signing.signer")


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
    warnings: tuple[str, ...] = ()
    is_repetition: bool = False


class _Drafted(BaseException):
    """Ends a call at its first transaction. No handler of errors may stop it."""

    def __init__(self, operations: Sequence[Operation]) -> None:
        self.operations = operations


@dataclass(slots=True)
class _Request:
    """One action on its way. `transaction` is the last that was signed, apart from recounts."""

    actor: Actor
    once: Idempotency | None
    draft: Draft | None
    transaction: SignedTransaction | None = None
    warnings: dict[str, None] = field(default_factory=dict)


class Signer:
    """Signs for the actors of one mirror. Used by the event loop only.

    Attributes:
        is_trial: Whether it has a devnet's keys, among which the machine's own user may choose.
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
        self._clients = Clients(mirror, keys, _prepare_client)
        self._turns = WeakValueDictionary[bytes, asyncio.Lock]()

    async def draft(self, actor: Actor, action: Action) -> Draft:
        """Checks and simulates an action. Nothing is signed, and no content is staged.

        Raises:
            Rejected: it would have no effect.
            LedgerError: as `submit`.
        """
        actor.check()
        warnings: dict[str, None] = {}
        async with self._clients.of(actor.identity) as ledger:
            with redirected(warnings.setdefault), consenting(*action.consent):
                transaction = await _first_transaction(ledger, action)
                sent, simulation = transaction, None
                if action.is_simulated:
                    sent, simulation = await _simulated(ledger, transaction, warnings)
        operations, meant = tuple(deciding(sent)), tuple(deciding(transaction))
        return Draft(actor.identity, operations, simulation, tuple(warnings), action, meant)

    async def effect(self, actor: Actor, draft: Draft) -> Simulation | None:
        """Returns a draft's effect; for an approval, that of executing it. Raises like `draft`."""
        if draft.action.trial is None:
            return draft.simulation
        async with self._clients.of(actor.identity) as ledger:
            # The draft has these warnings.
            with redirected(lambda _text: None), consenting(*draft.action.consent):
                return await draft.action.trial(ledger)

    async def confirm(self, actor: Actor, draft: Draft) -> Result:
        """Submits exactly a draft's operations, once however often it is confirmed.

        Raises:
            LedgerError: as `submit`; CONFIRMATION_OUTDATED if they are no longer the action's.
        """
        if draft.identity != actor.identity:
            raise LedgerError(Code.CONFIRMATION_OUTDATED, f"it was made for {draft.identity}")
        return await self._submit(_Request(actor, Idempotency(draft.key, b""), draft), draft.action)

    async def submit(self, actor: Actor, action: Action, once: Idempotency | None = None) -> Result:
        """Signs and sends an action, and returns when it is in a block.

        With `once`, a repetition gets the first receipt. After an attempt without effect, it is a
        new attempt.

        Raises:
            Rejected: it had no effect. Its receipt has height 0 if it is in no block.
            OutcomeUnknown: it may yet take effect. With `once` it is safe to call again.
            LedgerError: NO_SIGNING_KEY, ADMIN_KEY_REFUSED, IDEMPOTENCY_KEY_REUSED,
                IDEMPOTENCY_UNAVAILABLE, the actor's own error, or one of the action's call.
        """
        return await self._submit(_Request(actor, once, None), action)

    @asynccontextmanager
    async def _lent(self, actor: Actor, *, signs: bool) -> AsyncIterator[Ledger]:
        """Yields an actor's client to `imports`. It is private, so that no page can get a key."""

        async def gate(operations: Sequence[Operation], sign: Sign) -> SignedTransaction:
            actor.check()
            transaction = await sign(operations)
            _log_signature(actor, transaction, operations)
            return transaction

        actor.check()
        async with self._clients.of(actor.identity) as ledger:
            # Its warnings are in the plan already, and would otherwise go to the mirror's log.
            with _gated(gate) if signs else nullcontext(), redirected(lambda _warning: None):
                yield ledger

    async def followed(self, receipt: TransactionReceipt) -> bool:
        """Waits until the mirror's answers include a receipt's block; False if that takes long."""
        return await wait_for_block(self._mirror, receipt.height, FOLLOWING_S)

    async def run(self) -> NoReturn:
        """Closes idle clients and forgets old requests, until it is cancelled."""
        has_warned = False
        if self.is_trial:
            _logger.warning("it signs as any identity of the devnet, admins too")
        while True:
            await asyncio.sleep(_TIDYING_S)
            await self._clients.close_idle()
            try:
                await self._store.forget_old()
            except LedgerError as error:
                if not has_warned:
                    _logger.warning("cannot forget old requests: %s", error.summary)
                has_warned = True

    async def close(self) -> None:
        """Closes the clients and the stored requests."""
        await self._clients.close()
        await self._store.close()

    async def _submit(self, request: _Request, action: Action) -> Result:
        actor, once = request.actor, request.once
        actor.check()
        async with self._clients.of(actor.identity) as ledger:
            if once is None:
                return await self._call(request, action, ledger)
            name = once.name(actor.identity)
            async with self._turns.setdefault(name, asyncio.Lock()):
                if stored := self._store.find(name):
                    if stored.fingerprint != once.fingerprint:
                        raise LedgerError(Code.IDEMPOTENCY_KEY_REUSED)
                    if isinstance(stored, Unchanged):
                        raise NothingToChange(stored.version, is_repetition=True)
                    if receipt := await outcome_of(stored, actor.identity, ledger, self._mirror):
                        return Result(receipt, is_repetition=True)
                    await self._store.remove(name)
                return await self._call_once(request, action, ledger, once)

    async def _call_once(
        self, request: _Request, action: Action, ledger: Ledger, once: Idempotency
    ) -> Result:
        name = once.name(request.actor.identity)
        try:
            return await self._call(request, action, ledger)
        except NothingToChange as unchanged:  # a repetition must not find something to change
            await self._store.put(name, Unchanged(once.fingerprint, unchanged.version))
            raise
        except LedgerError as error:
            if request.transaction and _had_no_effect(request.transaction, error):
                await self._store.remove(name)
            raise

    async def _call(self, request: _Request, action: Action, ledger: Ledger) -> Result:
        async def gate(operations: Sequence[Operation], sign: Sign) -> SignedTransaction:
            is_deciding = bool(deciding(operations))
            if is_deciding and request.draft:
                operations = request.draft.confirmed(operations)
            request.actor.check()
            transaction = await sign(operations)
            _log_signature(request.actor, transaction, operations)
            if is_deciding:
                rejected, request.transaction = request.transaction, transaction
                if once := request.once:
                    name = once.name(request.actor.identity)
                    if rejected:
                        await self._store.remove(name)
                    height = self._mirror.follower.progress.height or 0
                    await self._store.put(name, Stored(once.fingerprint, height, transaction))
            return transaction

        with _gated(gate), redirected(request.warnings.setdefault), consenting(*action.consent):
            try:
                receipt = await action.call(ledger, False)
            except Rejected as error:
                last = request.transaction
                if last is None or last.id != error.receipt.transaction_id:  # as of a simulation
                    error.receipt = replace(error.receipt, height=0)
                raise
        return Result(receipt, tuple(request.warnings))


def _prepare_client(ledger: Ledger) -> None:
    async def pass_gate(operations: Sequence[Operation], sign: Sign) -> SignedTransaction:
        if (gate := _gate.get()) is None:
            raise LedgerError(Code.INTERNAL, "a signature was asked for outside an action")
        return await gate(operations, sign)

    sender_of(ledger).around_sign = pass_gate
    writer_of(ledger).refuses_misfits = True  # a program does not read warnings


@contextmanager
def _gated(gate: _Gate) -> Iterator[None]:
    token = _gate.set(gate)
    try:
        yield
    finally:
        _gate.reset(token)


async def _first_transaction(ledger: Ledger, action: Action) -> Sequence[Operation]:
    async def stop(operations: Sequence[Operation], _sign: Sign) -> NoReturn:
        raise _Drafted(operations)

    try:
        with _gated(stop):
            await action.call(ledger, True)
    except _Drafted as drafted:
        if deciding(drafted.operations):
            return drafted.operations
    detail = "it needs several transactions before it can be shown; use the command line"
    raise LedgerError(Code.TOO_LARGE, detail)


async def _simulated(
    ledger: Ledger, transaction: Sequence[Operation], warnings: dict[str, None]
) -> tuple[Sequence[Operation], Simulation | None]:
    """Returns a transaction in the form that its twins need, and its effect if that may be seen."""
    sender, sent = sender_of(ledger), transaction

    async def attempt(operations: Sequence[Operation]) -> Simulation:
        nonlocal sent
        sent = operations
        return await sender.simulate_once(operations, None)

    try:
        simulation = await sender.write(transaction, attempt, None, dry_run=True)
    except LedgerError as error:
        if isinstance(error, Rejected) or error.code is not Code.ACCESS_DENIED:
            raise
        warnings["Its effect was not tried out: you may not read all that it changes."] = None
        return sent, None
    return sent, simulation


def _had_no_effect(transaction: SignedTransaction, error: LedgerError) -> bool:
    """Returns whether it is certain that a request's last transaction never takes effect."""
    if isinstance(error, KeptOut) or not transaction.deliveries.open:
        return True
    return isinstance(error, Rejected) and error.receipt.transaction_id == transaction.id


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
